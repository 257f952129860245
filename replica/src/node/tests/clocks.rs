//! Wrong clocks on a minority of the machines.

use std::sync::atomic::AtomicI64;

use holdfast_wire::configuration::{BucketChange, Versioning};
use holdfast_wire::history::{HistoryQuery, RewindQuery};
use holdfast_wire::lock::{BucketLock, DefaultRetention, LockMode, Period};
use holdfast_wire::request::Refusal;

use super::*;

const YEAR_MS: i64 = 365 * 86_400_000;

struct SkewedClock(Arc<dyn Clock>, Arc<AtomicI64>);

impl Clock for SkewedClock {
    fn unix_millis(&self) -> u64 {
        self.0.unix_millis().saturating_add_signed(self.1.load(Ordering::Relaxed))
    }
}

/// A cluster with one version under compliance retention.
struct Vault {
    cluster: Cluster,
    /// One letter for each node.
    machines: &'static str,
    skews_ms: Vec<Arc<AtomicI64>>,
    bucket: BucketId,
    shard: GroupId,
    locked: DeleteKey,
}

impl Vault {
    async fn start(machines: &'static str) -> Self {
        let mut vault = Self {
            cluster: Cluster::prepare(machines.len(), NodeConfig::default()),
            machines,
            skews_ms: machines.chars().map(|_| Arc::default()).collect(),
            bucket: BucketId::default(),
            shard: GroupId::ROOT,
            locked: DeleteKey::current("key".parse().unwrap(), Default::default()),
        };
        for at in 0..machines.len() {
            vault.start_node(at, 0).await;
        }
        vault.cluster.wait_ready().await;

        vault.bucket = vault.cluster.create_bucket("vault").await.id;
        vault.shard = vault.cluster.shard_of(vault.bucket, &vault.locked.key);
        let default = Some(DefaultRetention { mode: LockMode::Compliance, period: Period::Days(30) });
        vault.change(BucketChange::Versioning(Versioning::Enabled)).await;
        vault.change(BucketChange::Lock(BucketLock { default })).await;
        let Ok(WriteOutcome::Stored { version, .. }) = vault.put().await else { panic!("the write has failed") };
        vault.locked.version = version;
        vault
    }

    async fn start_node(&mut self, at: usize, skew_ms: i64) {
        self.skews_ms[at].store(skew_ms, Ordering::Relaxed);
        self.cluster.config.machine = self.machines[at..=at].to_owned();
        self.cluster.clock = Arc::new(SkewedClock(clock(), self.skews_ms[at].clone()));
        self.cluster.start_node(at).await;
    }

    /// Cuts the power of all nodes, and starts two voters of the shard. Returns the third.
    async fn restart_quorum(&mut self, skews_ms: [i64; 2]) -> usize {
        let mut voters: Vec<usize> = (0..self.machines.len()).collect();
        voters.retain(|at| self.cluster.host(*at).group(self.shard).is_ok());
        (0..self.machines.len()).for_each(|at| self.cluster.cut_power(at));

        for (at, skew_ms) in voters.iter().zip(skews_ms) {
            self.start_node(*at, skew_ms).await;
        }
        voters[2]
    }

    async fn change(&self, change: BucketChange) {
        let request = RootRequest::ChangeBucket { request: request_id(), name: "vault".parse().unwrap(), change };
        let response = self.cluster.ask(Request::Root(request)).await;
        assert!(matches!(response, Response::Bucket(_)), "{response:?}");
    }

    /// Sends one request as soon as the shard has a leader.
    async fn write(&self, write: Write) -> Result<WriteOutcome, CallError> {
        let leader = self.cluster.nodes[self.cluster.leading(self.shard).await].as_ref().unwrap();
        match leader.service().call(Request::Write(write_request(self.shard, write)), Body::empty()).await? {
            (Response::Written { outcome, .. }, _) => Ok(outcome),
            (other, _) => panic!("{other:?}"),
        }
    }

    async fn put(&self) -> Result<WriteOutcome, CallError> {
        self.write(Write::Put(put(self.bucket, self.locked.key.clone(), NewBody::Inline("body".into())))).await
    }

    async fn delete_locked(&self) -> Result<WriteOutcome, CallError> {
        self.write(Write::Delete { bucket: self.bucket, keys: vec![self.locked.clone()], bypass_governance: false })
            .await
    }

    async fn assert_right_time(&self) {
        let stored = self.put().await;
        let is_right = |time_ms: u64| time_ms.abs_diff(clock().unix_millis()) < 2000;
        assert!(matches!(stored, Ok(WriteOutcome::Stored { modified_ms, .. }) if is_right(modified_ms)), "{stored:?}");
    }
}

#[track_caller]
fn assert_in_doubt(result: Result<WriteOutcome, CallError>) {
    assert!(result.as_ref().is_err_and(|error| error.to_string().contains("the time is in doubt")), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn two_clocks_that_disagree_date_no_write_until_a_third_decides() {
    for skews_ms in [[-YEAR_MS, 0], [0, -120_000], [YEAR_MS, 0]] {
        let mut vault = Vault::start("abc").await;
        let third = vault.restart_quorum(skews_ms).await;
        assert_in_doubt(vault.put().await);
        assert_in_doubt(vault.delete_locked().await);

        vault.cluster.wait_ready().await;
        assert!(vault.cluster.get(0, vault.bucket, "key", ReadMode::Strong).await.unwrap().is_some());
        vault.change(BucketChange::Lock(BucketLock { default: None })).await;

        vault.start_node(third, 0).await;
        sleep(Duration::from_secs(2)).await;
        vault.assert_right_time().await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_rewind_is_planned_while_a_clock_that_is_behind_could_pass_for_a_setback() {
    let mut vault = Vault::start("abc").await;
    vault.restart_quorum([0, -120_000]).await;
    vault.cluster.wait_ready().await;

    let query = RewindQuery { bucket: vault.bucket, to_ms: 0, prefix: String::new(), keep_new: false, after: None };
    let read = Read::History(HistoryQuery::Plan(query));
    let freshness = Freshness::Mode(ReadMode::Strong);
    let read = ReadRequest { group: vault.shard, freshness, deadline_ms: 2000, read, range: Default::default() };
    let leader = vault.cluster.running_node(vault.cluster.leading(vault.shard).await);
    let answer = leader.service().call(Request::Read(read), Body::empty()).await;

    let answer = answer.map(|(response, _)| response);
    assert!(matches!(&answer, Err(CallError::Unavailable { reason }) if reason.contains("in doubt")), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn a_machine_with_most_disks_has_one_vote() {
    let vault = Vault::start("abccc").await;
    for skew_ms in [YEAR_MS, -YEAR_MS] {
        vault.skews_ms[2..].iter().for_each(|skew| skew.store(skew_ms, Ordering::Relaxed));
        sleep(Duration::from_secs(3)).await;

        let deleted = vault.delete_locked().await;
        assert!(
            matches!(&deleted, Ok(WriteOutcome::Deleted { keys, .. }) if *keys == [Err(Refusal::Locked)]),
            "{deleted:?}"
        );
        vault.assert_right_time().await;
    }
}

#[tokio::test(start_paused = true)]
async fn two_of_five_machines_neither_start_nor_end_a_lock() {
    for skew_ms in [0, -YEAR_MS, YEAR_MS] {
        let mut vault = Vault::start("abcde").await;
        let plain = vault.cluster.create_bucket("plain").await.id;
        let mut keys = (0..).map(|number| format!("{number}/key").parse().unwrap());
        let key = keys.find(|key| vault.cluster.shard_of(plain, key) == vault.shard).unwrap();
        vault.restart_quorum([skew_ms; 2]).await;

        assert_in_doubt(vault.put().await);
        assert_in_doubt(vault.delete_locked().await);

        let written = vault.write(Write::Put(put(plain, key, NewBody::Inline("body".into())))).await;
        assert_eq!(matches!(written, Ok(WriteOutcome::Stored { .. })), skew_ms >= 0, "{written:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_orphan_that_is_dated_in_the_future_is_deleted() {
    let second = Duration::from_secs(1);
    let config =
        NodeConfig { gc_every: second, orphan_search_every: second, upload_max: second, ..NodeConfig::default() };
    let mut stand = custody::Stand::start(4, config).await;
    let ahead = SkewedClock(clock(), Arc::new(YEAR_MS.into()));
    drop(stand.cluster.disks[2].clone().with_clock(Arc::new(ahead)));

    stand.blob = stand.cluster.upload(stand.bucket.id, &stand.key, custody::body()).await;
    stand.cluster.until("the node has the file", || stand.has(2, custody::SHARD)).await;
    // The upload has pinned it.
    sleep(20 * second).await;
    stand.cluster.until("the orphan is gone", || !stand.has(2, custody::SHARD)).await;
}
