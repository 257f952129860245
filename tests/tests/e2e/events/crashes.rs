//! No event is lost or reordered by crashes, splits, a drain, or a target that is down.

use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::on_cluster;
use holdfast_tests::webhook::{self, ARRIVES_WITHIN, Record};
use holdfast_tests::{fault, wait};
use http::Method;

use super::load::Load;
use super::pull::Puller;
use super::{changes, drained, lines, notifying, put, run, single, until_readers};
use crate::remote::{Test, done};

const B: &str = "ledger";
const SHARDS: usize = 2;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_survive_kills_a_split_and_a_drain() {
    on_cluster(Options { shards: SHARDS as u32, ..Options::default() }, async |cluster| storm(cluster, 2, 1).await)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: `make prove` runs it"]
async fn events_survive_a_hundred_kills_and_ten_splits() {
    on_cluster(Options { shards: SHARDS as u32, ..Options::default() }, async |cluster| storm(cluster, 100, 10).await)
        .await;
}

/// Kills leaders, whose gateways are also the senders. The webhook is down during every second kill, and during the
/// splits, so that both meet a backlog. A client that pulls must see the same changes.
async fn storm(cluster: &mut Cluster, kills: usize, splits: usize) -> Test {
    let (_, webhook) = notifying(cluster, B, &[]).await?;
    run(cluster, "bucket changes ledger --keep 1d").await?;
    run(cluster, "cluster rebalance pause").await?;
    let mut puller = Puller::from_now(cluster, B, "").await?;
    puller.expects_faults = true;
    let (load, mut pulled, mut shards) = (Load::start(cluster, B), Vec::new(), SHARDS);
    load.goes_on().await?;
    for kill in 1..=kills {
        if kill.is_multiple_of(2) {
            webhook.down().await;
            load.goes_on().await?;
        }
        let leader = cluster.leader((kill % shards + 1) as u32, ARRIVES_WITHIN).await?;
        cluster.node(leader).kill();
        load.goes_on().await?;
        cluster.node(leader).start()?;
        cluster.ready().await?;
        if kill.is_multiple_of(kills / splits) {
            // The initial shards split first, and then their children.
            run(cluster, &format!("cluster split {}", (shards - SHARDS) % 4 + 1)).await?;
            shards += 1;
        }
        webhook.up().await?;
        pulled.extend(puller.catch_up().await?);
    }
    cluster.add("n4").await?;
    run(cluster, "cluster drain n2").await?;
    load.goes_on().await?;
    let history = load.stop().await;

    drained(cluster, B).await?;
    let (arrived, all) = (changes(&webhook, B), webhook.records(B));
    history.check(&arrived)?;
    assert_eq!(all.iter().find(|record| record.is_gap()), None);
    pulled.extend(puller.catch_up().await?);
    history.check(&pulled)?;
    assert_eq!(pulled.len(), arrived.len());
    let acknowledged = history.acknowledged();
    let repeats = all.len() - arrived.len();
    println!("FIGURE events of {acknowledged} acknowledged writes over {kills} kills: none lost, {repeats} repeated");
    fault::counted("leader-kill", "leaders killed while events are delivered", kills as u64, "kills")?;
    fault::counted("split", "shards split while they have a backlog", splits as u64, "splits")
}

/// The node's own gateway takes no background work, so only the standalone gateways deliver.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_gateway_repeats_what_a_killed_one_was_sending() {
    let mut options = single(1, &[]);
    options.env_of.push((0, "HOLDFAST_BACKGROUND".into(), "false".into()));
    on_cluster(options, async |cluster| -> Test {
        let (mut s3, webhook) = notifying(cluster, B, &[]).await?;
        done(&mut s3, put(B, "k")).await?;
        done(&mut s3, Call::object(Method::DELETE, B, "k")).await?;
        let waited = |reader: &serde_json::Value| reader["backlog"] == 2 && reader["lag_ms"].as_u64() > Some(1000);
        until_readers(cluster, B, "a second of lag", waited).await?;
        assert_eq!(webhook.records(B), []);

        webhook.hang();
        let [mut first, mut second] = [1, 2].map(|at| cluster.gateway(at));
        first.start()?;
        let sent = async || webhook.arrivals().into_iter().find(|it| !it.confirmed).ok_or_else(|| "none".to_owned());
        let unconfirmed = wait::until("a request that hangs", ARRIVES_WITHIN, sent).await?;
        first.kill();
        webhook.up().await?;
        second.start()?;
        drained(cluster, B).await?;
        assert_eq!(lines(&changes(&webhook, B)), ["k ObjectCreated:Put", "k ObjectRemoved:Delete"]);

        // A consumer can recognize the repeat by its ID.
        let is_repeat = |it: &webhook::Arrival| it.confirmed && it.records().eq(unconfirmed.records());
        let repeat = webhook.arrivals().into_iter().find(is_repeat).expect("the same record is sent again");
        assert_eq!(repeat.headers["webhook-id"], unconfirmed.headers["webhook-id"]);
        assert!(!webhook.records(B).iter().any(Record::is_gap));
        fault::counted("gateway-kill", "a gateway killed while it sends an event", 1, "kills")
    })
    .await;
}
