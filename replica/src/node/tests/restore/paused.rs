//! The pause of expiry, after a restore, a salvage or an operator's request.

use holdfast_wire::configuration::BucketChange;
use holdfast_wire::format::EXPIRY_PAUSE_FORMAT;
use holdfast_wire::history::{HistoryChange, HistoryWindow};
use holdfast_wire::lifecycle::{Expiration, Lifecycle, Rule};

use super::*;
use crate::coordinator::propose;
use crate::index::command::RootCommand;
use crate::node::restore::RestorePlan;

const DAY_MS: u64 = 3000;
const DAY: Duration = Duration::from_millis(DAY_MS);
const KEYS: u64 = 8;

fn with_short_windows(config: NodeConfig) -> NodeConfig {
    NodeConfig { undelete: DAY, gc_every: Duration::from_secs(1), ..config }
}

/// A node with the last format that has no pause.
async fn older_cluster() -> Cluster {
    let secret = NodeConfig::default().secret.speaking(EXPIRY_PAUSE_FORMAT - 1);
    let cluster = Cluster::start(1, with_short_windows(NodeConfig { replicas: 1, secret, ..Default::default() })).await;
    cluster.write_expiring().await;
    assert_eq!(cluster.group(0).unwrap().index().format(), EXPIRY_PAUSE_FORMAT - 1);
    cluster
}

impl Cluster {
    /// Leaves [`KEYS`] objects each under a lifecycle rule, in the undelete window and in a history, all for a day.
    async fn write_expiring(&self) {
        let rule = Rule { enabled: true, expiration: Some(Expiration::Days(1)), ..Rule::default() };
        let rules = BucketChange::Lifecycle(Some(Lifecycle { rules: vec![rule], day_ms: DAY_MS, size_varies: false }));
        let history = BucketChange::History(HistoryChange::Extend(HistoryWindow { days: 1, day_ms: DAY_MS }));
        let dumps = self.create_bucket("dumps").await;
        let docs = self.create_bucket("docs").await;
        for (name, change) in [(dumps.name, rules), (docs.name, history)] {
            self.ask(Request::Root(RootRequest::ChangeBucket { request: request_id(), name, change })).await;
        }

        for key in (0..KEYS).map(|number| format!("d{number}/k")) {
            self.put(dumps.id, &key, b"overwritten").await;
            self.put(dumps.id, &key, b"current").await;
            self.put(docs.id, &key, b"deleted").await;
            self.delete(docs.id, &key).await;
        }
    }

    /// How many objects of each of those kinds a node has.
    fn unexpired(&self, at: usize) -> [u64; 3] {
        let sum = |count: fn(&Index) -> u64| self.host(at).groups().iter().map(|group| count(group.index())).sum();
        [sum(|it| it.total_usage().objects), sum(|it| it.kept().objects), sum(|it| it.history_usage().objects)]
    }

    async fn keeps_everything_until_resumed(&self, at: usize) {
        let applied = || self.host(at).groups().iter().map(|group| group.applied()).sum::<u64>();
        sleep(2 * DAY).await;
        let before = applied();
        sleep(DAY).await;
        assert_eq!(self.unexpired(at), [KEYS; 3]);
        assert_eq!(applied(), before, "a paused shard proposes nothing");

        self.ask(Request::Root(RootRequest::SwitchExpiry { request: request_id(), paused: false })).await;
        self.until("everything has expired", || self.unexpired(at) == [0; 3]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_backup_of_an_older_format_keeps_everything_across_a_split_and_a_power_cut() {
    let backup = older_cluster().await.keep(0).await;
    sleep(40 * DAY).await;

    let mut new = Cluster::empty(1, 1);
    new.config = with_short_windows(new.config.clone());
    new.restore(0, &backup).await.unwrap();
    new.start_node(0).await;
    new.whole_again(1).await;

    new.order_split(GroupId(1)).await.unwrap();
    new.until("the shard is split", || new.host(0).member().layout().map.shards().count() == 3).await;
    new.cut_power(0);
    new.start_node(0).await;
    new.wait_ready().await;

    new.keeps_everything_until_resumed(0).await;
}

#[tokio::test(start_paused = true)]
async fn a_salvaged_cluster_of_an_older_format_keeps_everything() {
    let mut cluster = older_cluster().await;
    cluster.cut_power(0);
    sleep(40 * DAY).await;

    cluster.config.secret = NodeConfig::default().secret;
    cluster.salvage(0).await;
    let stamped = cluster.disks[0].durable_bytes_of("/data/format".as_ref()).unwrap();
    assert_eq!(&stamped[..], format!("{EXPIRY_PAUSE_FORMAT}\n").as_bytes(), "older releases must refuse it");
    cluster.start_node(0).await;
    cluster.wait_ready().await;

    cluster.keeps_everything_until_resumed(0).await;
}

#[tokio::test(start_paused = true)]
async fn the_next_root_leader_completes_a_pause() {
    let mut cluster = Cluster::start(3, with_short_windows(NodeConfig::default())).await;
    cluster.write_expiring().await;

    let leader = cluster.leading(GroupId::ROOT).await;
    let pause = RootCommand::SwitchExpiry { paused: true };
    propose(cluster.host(leader).member(), None, pause, Instant::now() + DAY).await.unwrap();
    cluster.kill(leader);

    cluster.keeps_everything_until_resumed((leader + 1) % 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_that_an_older_release_has_begun_is_not_continued() {
    let mut backup = older_cluster().await.keep(0).await;
    let whole = backup.clone();
    backup.groups.get_mut(&GroupId(2)).unwrap().1.pop();
    let new = Cluster::empty(1, 1);
    new.restore(0, &backup).await.unwrap_err();

    let files = new.disks[0].process();
    let plan = RestorePlan::load(&files, "/data".as_ref(), "n1").unwrap().unwrap();
    RestorePlan { pauses_expiry: TrailingField(None), ..plan }.save(&files, "/data".as_ref(), "n1").unwrap();

    let continued = new.restore(0, &whole).await;
    assert!(matches!(continued, Err(RestoreError::OlderPlan)), "{continued:?}");
}
