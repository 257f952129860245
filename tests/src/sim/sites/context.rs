//! What the clients, the relays and the operator share: their access to both sites, and the log of the run.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use holdfast::Admin;
use holdfast_cluster::router::Router;
use holdfast_gateway::auth::directory::KEYS;
use holdfast_gateway::s3::{S3Config, S3Service};
use holdfast_gateway_store::remote::RemoteRegistry;
use holdfast_gateway_sync::replication::Replicator;
use holdfast_gateway_sync::site::SiteReplicator;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::replication::{ListedRecord, ReplicationLink};
use holdfast_wire::seam::Seams;
use parking_lot::Mutex;
use tokio::sync::{RwLock, oneshot};
use tokio::time::sleep;

use super::model::BucketModel;
use super::plan::{SimSide, SitesPlan};
use crate::client::raw::{Raw, Wire};
use crate::client::sign::Keys;
use crate::sim::cluster::{Cluster, SECRET, Volume, admin_with_remotes, keys};
use crate::sim::gateway::remote_shared;
use crate::sim::net::SimNet;
use crate::sim::run::Simulation;
use crate::sim::stats::SitesStats;

/// Longer than a gateway's deadline.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// A run writes far fewer versions, so that one page shows every key at one moment.
pub const RECORDS_MAX: u32 = 1000;

/// The phases of a run, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SitesPhase {
    #[default]
    Preparing,
    Faults,
    /// The rest of the script runs without faults.
    Calm,
    Finished,
}

type SitesAction = Box<dyn FnOnce(&mut Simulation) + Send>;

#[derive(Default)]
pub struct SitesLog {
    pub phase: SitesPhase,
    pub model: BucketModel,
    /// The site to which clients write.
    pub primary: SimSide,
    /// Since when each site must refuse writes, as a moment of the model.
    pub closed_since: [Option<u64>; 2],
    /// Whether the relays fail every request.
    pub severed: bool,
    /// The key that was written last.
    pub recent: usize,
    /// What the operator waits for, for the message of a timeout.
    pub waiting: String,
    /// Lines for the trace.
    pub events: Vec<String>,
    /// What is done to the sites before the next tick.
    pub actions: Vec<(SimSide, SitesAction)>,
    pub violation: Option<String>,
    pub operations: u64,
    pub acknowledged: u64,
    pub stats: SitesStats,
}

impl SitesLog {
    pub fn advance(&mut self, phase: SitesPhase) {
        self.phase = self.phase.max(phase);
    }

    /// From now on, a write that `side` acknowledges violates *one writer*.
    pub fn close(&mut self, side: SimSide) {
        self.closed_since[side as usize] = Some(self.model.now());
    }

    pub fn open(&mut self, side: SimSide) {
        self.closed_since[side as usize] = None;
    }
}

/// The operator's connection to one cluster.
pub struct SiteHandle {
    pub router: Router,
    pub admin: Admin,
    pub replicator: Replicator,
    pub whole: SiteReplicator,
    pub seams: Seams,
    pub gateways: Vec<String>,
    /// Whether the site uses erasure coding.
    pub erasure: bool,
}

impl SiteHandle {
    pub fn connect(cluster: &Cluster) -> impl Future<Output = Self> + Send + use<> {
        let (connect, gateways, erasure) = (cluster.connect(), cluster.gateways(), cluster.erasure);
        async move {
            let (router, cluster, seams) = connect.await;
            let secret = ClusterSecret::new(SECRET);
            let remotes = RemoteRegistry::new(Arc::new(router.clone()), &secret, remote_shared(&seams));
            let service = S3Service::new(router.clone(), seams.random.clone(), S3Config::new(keys().access));
            let replicator = service.with_remotes(Arc::new(remotes), &seams).replicator().expect("it has remotes");
            let whole = SiteReplicator::new(replicator.clone(), Seal::new(&secret, KEYS), keys().access);
            Self {
                router,
                admin: admin_with_remotes(cluster, seams.clone()),
                replicator,
                whole,
                seams,
                gateways,
                erasure,
            }
        }
    }

    /// All versions of a bucket, ordered by key and then newest first.
    pub async fn records(&self, bucket: &Bucket) -> Result<Vec<ListedRecord>, String> {
        let page = self.router.records(bucket, None, RECORDS_MAX).await.map_err(text)?;
        if page.more { Err(format!("the bucket has more than {RECORDS_MAX} versions")) } else { Ok(page.records) }
    }
}

pub struct SitesContext {
    pub plan: SitesPlan,
    pub nets: [SimNet; 2],
    pub log: Arc<Mutex<SitesLog>>,
    /// Writers share it during each write, so the operator can pause them.
    pub writing: RwLock<()>,
    handles: Mutex<[Arc<SiteHandle>; 2]>,
}

impl SitesContext {
    pub fn new(plan: SitesPlan, nets: [SimNet; 2], handles: [SiteHandle; 2], log: Arc<Mutex<SitesLog>>) -> Arc<Self> {
        Arc::new(Self { plan, nets, log, writing: RwLock::new(()), handles: Mutex::new(handles.map(Arc::new)) })
    }

    pub fn site(&self, side: SimSide) -> Arc<SiteHandle> {
        self.handles.lock()[side as usize].clone()
    }

    /// Replaces a site's cluster by a single node on `volume`, and connects to it.
    pub async fn replace(&self, side: SimSide, volume: Volume) {
        let replaced = self.with_site(side, move |site| {
            site.cluster.replace_with(volume);
            site.forget_history();
            SiteHandle::connect(&site.cluster)
        });
        let connect = replaced.await;
        let handle = Arc::new(connect.await);
        self.handles.lock()[side as usize] = handle;
    }

    /// An S3 client. Clients take turns among the gateways.
    pub fn client(&self, side: SimSide, number: usize) -> Raw {
        self.client_with(side, number, keys())
    }

    pub fn client_with(&self, side: SimSide, number: usize, keys: Keys) -> Raw {
        let (site, net) = (self.site(side), Wire(self.nets[side as usize].host("c1")));
        Raw::over(net, &site.gateways[number % site.gateways.len()], keys, CLIENT_TIMEOUT)
    }

    /// Reads a site's bucket from its root group.
    pub async fn bucket(&self, side: SimSide) -> Result<(Arc<Bucket>, ReplicationLink), String> {
        let bucket = self.site(side).router.bucket_now(&side.bucket_name()).await.map_err(text)?;
        let link = ReplicationLink::of(&bucket).ok_or("the bucket is not replicated")?;
        Ok((bucket, link))
    }

    /// Has `action` run before the next tick.
    pub async fn with_site<T: Send + 'static>(
        &self,
        side: SimSide,
        action: impl FnOnce(&mut Simulation) -> T + Send + 'static,
    ) -> T {
        let (done, result) = oneshot::channel();
        self.log.lock().actions.push((side, Box::new(move |site| drop(done.send(action(site))))));
        result.await.expect("the simulation runs every action")
    }

    pub fn with_log<T>(&self, action: impl FnOnce(&mut SitesLog) -> T) -> T {
        action(&mut self.log.lock())
    }

    /// Repeats a step of the operator until it succeeds. The run's deadline catches one that never does.
    pub async fn until<T, F: Future<Output = Result<T, String>>>(&self, what: &str, attempt: impl Fn() -> F) -> T {
        let value = self.until_quietly(what, attempt).await;
        self.note(format!("operator: {what}: done"));
        value
    }

    /// Like [`until`](Self::until), but only failures are traced.
    pub async fn until_quietly<T, F: Future<Output = Result<T, String>>>(
        &self,
        what: &str,
        attempt: impl Fn() -> F,
    ) -> T {
        self.with_log(|log| log.waiting = what.to_owned());
        loop {
            let waiting = match attempt().await {
                Ok(value) => return value,
                Err(error) => format!("{what}: {error}"),
            };
            if self.with_log(|log| std::mem::replace(&mut log.waiting, waiting.clone())) != waiting {
                self.note(format!("operator: {waiting}"));
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Waits between two steps of a client. Without faults there is less to find, so clients save CPU time then.
    pub async fn think(&self, ms: u64) {
        let factor = if self.phase() > SitesPhase::Faults { 3 } else { 1 };
        sleep(Duration::from_millis(ms * factor)).await;
    }

    /// Unix milliseconds. This is the true time.
    pub fn now_ms(&self) -> u64 {
        self.site(SimSide::East).seams.clock.unix_millis()
    }

    pub fn phase(&self) -> SitesPhase {
        self.log.lock().phase
    }

    pub fn primary(&self) -> SimSide {
        self.log.lock().primary
    }

    pub fn note(&self, event: String) {
        self.log.lock().events.push(event);
    }

    /// Ends the run if `result` is a violation.
    pub fn report(&self, result: Result<(), String>) {
        if let Err(violation) = result {
            self.log.lock().violation.get_or_insert(violation);
        }
    }
}

pub fn text(error: impl Display) -> String {
    error.to_string()
}
