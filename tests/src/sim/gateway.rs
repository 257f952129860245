//! The process of a simulated gateway.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_cluster::membership::Membership;
use holdfast_cluster::membership::time::ClusterClock;
use holdfast_cluster::router::{Router, RouterOptions};
use holdfast_gateway::assembly::{AssembledGateway, GatewaySettings, assemble};
use holdfast_gateway::auth::RootKey;
use holdfast_gateway::http::GatewayConfig;
use holdfast_gateway_protocol::limits::Limits;
use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_gateway_store::cache::BodyCache;
use holdfast_gateway_store::cache::tier::{BlockName, Tier, TierError};
use holdfast_gateway_store::remote::{RemoteNets, RemoteShared};
use holdfast_gateway_sync::feed::delivery::Delivery;
use holdfast_gateway_sync::migration::MigrationJob;
use holdfast_gateway_sync::replication::job::ReplicationJob;
use holdfast_gateway_sync::site::SiteJob;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seam::{Net, Seams, SystemClock};
use holdfast_wire::transport::Client;
use parking_lot::Mutex;

use super::cluster::keys;
use super::objects;
use super::plan::{Kind, Plan, Setting};
use crate::rng::Rng;

#[derive(Clone)]
pub struct GatewayPlan {
    pub name: String,
    /// The cluster secret.
    pub secret: &'static str,
    pub seeds: Vec<String>,
    /// With a cache tier, the gateway also works on migrations.
    pub tier: Option<Arc<FaultyTier>>,
    pub plan: Plan,
}

impl GatewayPlan {
    /// Runs the gateway forever. In the process of a node, it shares that node's `membership`.
    pub async fn run(self, membership: Option<Arc<Membership>>, seams: Seams) {
        let secret = ClusterSecret::new(self.secret);
        let membership = membership.unwrap_or_else(|| {
            Membership::start(Client::new(seams.clone(), secret.clone()), None, self.seeds, seams.clone())
        });
        // As in the program, the nodes vote with the machine's clock, and the gateway uses the result.
        let seams = Seams { clock: Arc::new(ClusterClock::new(membership.clone())), ..seams };
        let replicates = self.plan.has(Kind::Sites);
        let router = Router::new(membership, seams.clone(), RouterOptions::default());
        let keys = keys();
        let root = RootKey::new(keys.access, SigningSecret::new(keys.secret)).expect("a valid key");
        let listener = GatewayConfig::new(format!("{}:9000", self.name), root);
        let cache = self.tier.map(|tier| {
            // Only one gateway also caches in memory, so that many reads reach the tier.
            let memory = self.name.ends_with('1').then_some(8 << 20);
            Arc::new(BodyCache::new(memory, vec![tier], Some(&secret), seams.random.clone()))
        });
        let workers = listener.workers.clone();
        let migrates = cache.is_some();
        let remotes = remote_shared(&seams);
        let mut settings = GatewaySettings { secret, remotes, cache, ..GatewaySettings::new(listener, &seams) };
        settings.s3.inline_max = self.plan[Setting::InlineMax];
        settings.s3.keys = Some(objects::key_provider());
        if replicates || self.plan.has(Kind::Tenants) {
            settings.identities = Some(Arc::new(router.clone()));
        }
        let (region, day_ms) = (settings.s3.region.clone(), settings.s3.lifecycle_day_ms);
        let AssembledGateway { server: _server, service, metrics, .. } =
            assemble(settings, router.clone(), seams.clone()).await.expect("the simulated port is free");
        if migrates {
            let job = MigrationJob::new(service.stores().clone(), seams.clock.clone(), day_ms);
            workers.spawn(job.worker(seams.clone()));
        }
        if let Some((targets, replicator)) = service.targets().cloned().zip(service.replicator()) {
            if replicates {
                workers.spawn(ReplicationJob::new(replicator.clone()).worker(seams.clone()));
            }
            if let Some(site) = service.site_replicator().filter(|_| replicates) {
                workers.spawn(SiteJob::new(site).worker(seams.clone()));
            }
            if replicates || self.plan.has(Kind::Feed) {
                let metrics = metrics.deliveries().clone();
                workers.spawn(Delivery::new(router, targets, replicator, region, metrics, seams.clone()).worker());
            }
        }
        std::future::pending().await
    }
}

/// Connects to remotes over the simulated network.
pub fn remote_shared(seams: &Seams) -> Arc<RemoteShared> {
    // `s3s` compares the time of a signature with the real clock.
    let (nets, clock) = (Arc::new(TrustedNets(seams.net.clone())), Arc::new(SystemClock));
    Arc::new(RemoteShared::new(nets, clock, seams.turns.clone(), Limits::default()))
}

/// Nobody listens in on the simulated network, so an `https` endpoint needs no TLS.
struct TrustedNets(Arc<dyn Net>);

impl RemoteNets for TrustedNets {
    fn plain(&self) -> Arc<dyn Net> {
        self.0.clone()
    }

    fn secure(&self, _: Option<&str>) -> Result<Arc<dyn Net>, String> {
        Ok(self.0.clone())
    }
}

/// A cache tier that all gateways share. It sometimes fails, flips a bit, or returns a different block.
pub struct FaultyTier(Mutex<TierState>);

struct TierState {
    blocks: BTreeMap<[u8; 32], Vec<u8>>,
    rng: Rng,
    hits: u64,
}

impl FaultyTier {
    pub fn new(seed: u64) -> Self {
        Self(Mutex::new(TierState { blocks: BTreeMap::new(), rng: Rng::new(seed), hits: 0 }))
    }

    /// The number of blocks that it has returned intact.
    pub fn hits(&self) -> u64 {
        self.0.lock().hits
    }
}

#[async_trait::async_trait]
impl Tier for FaultyTier {
    fn label(&self) -> &'static str {
        "simulated"
    }

    async fn get(&self, name: BlockName) -> Result<Option<Vec<u8>>, TierError> {
        let TierState { blocks, rng, hits } = &mut *self.0.lock();
        let mut block = blocks.get(&name.0).cloned();
        match (rng.below(20), &mut block) {
            (0, _) => return Err(TierError("an injected failure".to_owned())),
            (1, _) => block = blocks.values().nth(rng.below(blocks.len().max(1) as u64) as usize).cloned(),
            (2, Some(bytes)) => {
                let at = rng.below(bytes.len() as u64) as usize;
                bytes[at] ^= 1;
            }
            (_, found) => *hits += u64::from(found.is_some()),
        }
        Ok(block)
    }

    async fn put(&self, name: BlockName, sealed: Vec<u8>) -> Result<(), TierError> {
        self.0.lock().blocks.insert(name.0, sealed);
        Ok(())
    }
}
