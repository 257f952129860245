//! What the clients, the relays and the operator share: their access to both sites, and the state of the pair.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use holdfast::remote::{self, RemoteSpec};
use holdfast_gateway::s3::{S3Config, S3Service};
use holdfast_gateway_store::remote::RemoteRegistry;
use holdfast_gateway_sync::replication::Replicator;
use holdfast_gateway_sync::site::SiteReplicator;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::replication::{ListedRecord, ReplicationLink};
use parking_lot::Mutex;
use tokio::sync::RwLock;
use tokio::time::sleep;

use super::SCRIPT;
use super::model::BucketModel;
use super::plan::{SimSide, SitesPlan};
use super::relay::{RELAY_ADDRESS, SiteRelay};
use super::whole::WholeSiteOperator;
use super::writer::outcome_of;
use crate::client::raw::{Call, Raw, Reply};
use crate::client::sign::Keys;
use crate::rng::Rng;
use crate::sim::cluster::{SECRET, Volume, keys};
use crate::sim::coding;
use crate::sim::gateway::remote_shared;
use crate::sim::handle::{Handle, bucket_name, remote_spec, text};
use crate::sim::journal::{ACKNOWLEDGED, Journal, OPERATIONS, Stage};
use crate::sim::net::SimNet;
use crate::sim::plan::Kind;
use crate::sim::retry::SimOutcome;

/// Longer than a gateway's deadline.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// A run writes far fewer versions, so that one page shows every key at one moment.
pub const RECORDS_MAX: u32 = 1000;

// The figures of a run.
pub const PLANNED: &str = "planned switches";
pub const FORCED: &str = "forced promotions";
/// Acknowledged versions that a forced promotion has left behind.
pub const NAMED: &str = "named versions";

#[derive(Default)]
pub struct SitesLog {
    pub model: BucketModel,
    /// The site to which clients write.
    pub primary: SimSide,
    /// Since when each site must refuse writes, as a moment of the model.
    pub closed_since: [Option<u64>; 2],
    /// Whether the relays fail every request.
    pub severed: bool,
    /// The key that was written last.
    pub recent: usize,
}

impl SitesLog {
    /// From now on, a write that `side` acknowledges violates *one writer*.
    pub fn close(&mut self, side: SimSide) {
        self.closed_since[side as usize] = Some(self.model.now());
    }

    /// Records that `side` has every write that was ever acknowledged.
    pub fn caught_up(&mut self, side: SimSide, invariant: &'static str) {
        let now = self.model.now();
        self.model.arrived(side, now, u64::MAX, invariant);
    }
}

/// A connection to one cluster, with the logic of the commands for replication.
pub struct SiteHandle {
    handle: Handle,
    pub replicator: Replicator,
    pub whole: SiteReplicator,
}

impl SiteHandle {
    pub fn new(handle: Handle) -> Arc<Self> {
        let Handle { router, admin, .. } = &handle;
        let seams = &admin.seams;
        let remotes = RemoteRegistry::new(Arc::new(router.clone()), &ClusterSecret::new(SECRET), remote_shared(seams));
        let service = S3Service::new(router.clone(), seams.random.clone(), S3Config::new(keys().access));
        let replicator = service.with_remotes(Arc::new(remotes), seams).replicator().expect("it has remotes");
        let whole = SiteReplicator::new(replicator.clone(), admin.seal.clone(), keys().access);
        Arc::new(Self { handle, replicator, whole })
    }

    /// Reads a bucket from the root group.
    pub async fn bucket(&self, name: &str) -> Result<Arc<Bucket>, String> {
        self.router.bucket_now(&bucket_name(name)).await.map_err(text)
    }

    /// All versions of a bucket, ordered by key and then newest first.
    pub async fn records(&self, name: &str) -> Result<Vec<ListedRecord>, String> {
        let page = self.router.records(&*self.bucket(name).await?, None, RECORDS_MAX).await.map_err(text)?;
        if page.more { Err(format!("the bucket has more than {RECORDS_MAX} versions")) } else { Ok(page.records) }
    }

    /// Succeeds if a bucket has sent everything.
    pub async fn has_sent(&self, bucket: &Bucket) -> Result<(), String> {
        let link = ReplicationLink::of(bucket);
        let backlog = self.router.replication_backlog(bucket).await;
        if link.as_ref().is_none_or(|link| !link.complete) || backlog.as_ref().is_none_or(|rest| !rest.is_empty()) {
            return Err(format!("{} has the link {link:?}, and the backlog {backlog:?}", bucket.name));
        }
        Ok(())
    }
}

impl Deref for SiteHandle {
    type Target = Handle;

    fn deref(&self) -> &Handle {
        &self.handle
    }
}

pub struct SitesContext {
    pub plan: SitesPlan,
    pub nets: [SimNet; 2],
    /// That of the first site.
    pub journal: Journal,
    pub log: Mutex<SitesLog>,
    /// Writers share it during each write, so the operator can pause them.
    pub writing: RwLock<()>,
    handles: Mutex<[Arc<SiteHandle>; 2]>,
    /// The choices of the operator and the relays.
    rng: Mutex<Rng>,
}

impl SitesContext {
    pub fn new(nets: [SimNet; 2], handles: [Handle; 2]) -> Arc<Self> {
        let Handle { plan, journal, .. } = &handles[0];
        Arc::new(Self {
            plan: SitesPlan::draw(plan),
            nets,
            journal: journal.clone(),
            log: Mutex::default(),
            writing: RwLock::new(()),
            rng: Mutex::new(plan.rng("sites operator")),
            handles: Mutex::new(handles.map(SiteHandle::new)),
        })
    }

    /// Runs the relays, the clients and the script.
    pub async fn run(self: Arc<Self>) -> Result<(), String> {
        for side in SimSide::BOTH {
            tokio::spawn(SiteRelay::serve(self.clone(), side));
            let site = self.site(side);
            if site.plan.has(Kind::Erasure) {
                coding::turn_on(site.admin.cluster.clone(), Duration::ZERO).await;
            }
        }
        match self.plan.is_whole {
            true => WholeSiteOperator::run(self).await,
            false => self.operate().await,
        }
    }

    pub fn site(&self, side: SimSide) -> Arc<SiteHandle> {
        self.handles.lock()[side as usize].clone()
    }

    /// Gives a site its credentials for the other one.
    pub async fn add_remote(&self, side: SimSide, keys: Keys, buckets: Option<String>) {
        let spec = RemoteSpec { buckets, ..remote_spec(format!("https://{RELAY_ADDRESS}"), keys) };
        let site = self.site(side);
        let add = || async { remote::set(&site.admin, side.other().remote(), &spec, false).await.map_err(text) };
        self.until(&format!("add the remote at {side:?}"), add).await;
    }

    /// Replaces a site's cluster by a single node on `volume`, and connects to it.
    pub async fn replace(&self, side: SimSide, volume: Volume) {
        let site = self.site(side);
        let replaced = site.with_run(move |run| {
            run.cluster.replace_with(volume);
            run.forget_history();
            Handle::connect(&run.cluster)
        });
        let handle = SiteHandle::new(replaced.await.await);
        self.handles.lock()[side as usize] = handle;
        self.journal.count("recoveries", 1);
    }

    /// An S3 client with the root user's keys.
    pub fn client(&self, side: SimSide, number: usize) -> Raw {
        self.site(side).client(number, keys(), CLIENT_TIMEOUT)
    }

    pub async fn bucket(&self, side: SimSide) -> Result<(Arc<Bucket>, ReplicationLink), String> {
        let bucket = self.site(side).bucket(side.bucket()).await?;
        let link = ReplicationLink::of(&bucket).ok_or("the bucket is not replicated")?;
        Ok((bucket, link))
    }

    /// Sends a write of the operator once. Returns `None` if the site refuses it.
    pub async fn send(&self, side: SimSide, write: Call) -> Result<Option<Reply>, String> {
        let outcome = outcome_of(self.client(side, 0).call(write).await);
        self.journal.count(OPERATIONS, 1);
        match outcome.inspect_err(|violation| self.journal.report(Err(violation.clone())))? {
            SimOutcome::Acknowledged(reply) => {
                self.count_acknowledged();
                Ok(Some(reply))
            }
            SimOutcome::Refused => Ok(None),
            SimOutcome::NotSent | SimOutcome::Unknown => Err("it is unavailable".to_owned()),
        }
    }

    pub fn with_log<T>(&self, action: impl FnOnce(&mut SitesLog) -> T) -> T {
        action(&mut self.log.lock())
    }

    /// Repeats a step of the operator until it succeeds. The run's deadline catches one that never does.
    pub async fn until<T, F: Future<Output = Result<T, String>>>(&self, what: &str, attempt: impl Fn() -> F) -> T {
        self.journal.wait(SCRIPT, what);
        loop {
            match attempt().await {
                Ok(value) => {
                    self.journal.note(format!("operator: {what}: done"));
                    return value;
                }
                Err(error) if self.journal.wait(SCRIPT, format!("{what}: {error}")) => {
                    self.journal.note(format!("operator: {what}: {error}"));
                }
                Err(_) => {}
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Waits between two steps of a client. Without faults there is less to find, so clients save CPU time then.
    pub async fn think(&self, ms: u64) {
        let factor = if self.journal.stage() > Stage::Faults { 3 } else { 1 };
        sleep(Duration::from_millis(ms * factor)).await;
    }

    /// Repeats a check of a site for ever, with the first pause while that is the primary, and otherwise the second. A
    /// round that a fault prevents is skipped.
    pub async fn watch<F: Future>(&self, side: SimSide, pauses_ms: [u64; 2], check: impl Fn() -> F) {
        loop {
            self.think(pauses_ms[usize::from(side != self.primary())]).await;
            check().await;
        }
    }

    /// Lets the clients work for a time between these numbers of milliseconds.
    pub async fn rest(&self, min_ms: u64, max_ms: u64) {
        sleep(Duration::from_millis(min_ms + self.draw(max_ms - min_ms))).await;
    }

    pub fn draw(&self, bound: u64) -> u64 {
        self.rng.lock().below(bound)
    }

    pub fn percent(&self, percent: u64) -> bool {
        self.draw(100) < percent
    }

    /// The true time, in Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.site(SimSide::East).now_ms()
    }

    pub fn rng(&self, salt: &str) -> Rng {
        self.site(SimSide::East).plan.rng(salt)
    }

    pub fn primary(&self) -> SimSide {
        self.log.lock().primary
    }

    pub fn count_acknowledged(&self) {
        self.journal.count(ACKNOWLEDGED, 1);
        self.journal.record(Kind::Sites);
    }
}

/// Runs endless clients until the script has ended.
pub async fn beside<T>(script: impl Future<Output = T>, clients: impl Future) -> T {
    tokio::select! {
        biased;
        outcome = script => outcome,
        _ = clients => unreachable!("clients do not end"),
    }
}
