//! The process of a simulated gateway.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_cluster::membership::Membership;
use holdfast_cluster::router::{Router, RouterOptions};
use holdfast_gateway::auth::{BucketSource, RootKey};
use holdfast_gateway::http::{Gateway, GatewayConfig};
use holdfast_gateway::metrics::GatewayMetrics;
use holdfast_gateway::s3::{S3Config, S3Service};
use holdfast_gateway_protocol::limits::Limits;
use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_gateway_store::cache::BodyCache;
use holdfast_gateway_store::cache::tier::{BlockName, Tier, TierError};
use holdfast_gateway_store::remote::{RemoteNets, RemoteRegistry, RemoteShared};
use holdfast_gateway_sync::feed::delivery::Delivery;
use holdfast_gateway_sync::migration::MigrationJob;
use holdfast_gateway_sync::replication::job::ReplicationJob;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seam::{Net, Seams, SystemClock};
use holdfast_wire::transport::Client;
use parking_lot::Mutex;

use super::cluster::keys;
use crate::rng::Rng;

/// The largest inline body of a gateway that caches or replicates, in bytes.
pub const SMALL_INLINE_MAX: u64 = 2048;

pub struct GatewayPlan {
    pub name: String,
    /// The cluster secret.
    pub secret: &'static str,
    pub seeds: Vec<String>,
    /// With a cache tier, the gateway also serves remote buckets and works on migrations.
    pub tier: Option<Arc<FaultyTier>>,
    /// Whether the gateway delivers changes to targets and standbys.
    pub delivers: bool,
    /// Whether it also runs the jobs of replicated buckets.
    pub replicates: bool,
}

impl GatewayPlan {
    /// Assembles the product's own components, as the product does, and runs them forever.
    pub async fn run(self, seams: Seams) {
        let secret = ClusterSecret::new(self.secret);
        let client = Client::new(seams.clone(), secret.clone());
        let membership = Membership::start(client, None, self.seeds, seams.clone());
        let router = Router::new(membership.clone(), seams.clone(), RouterOptions::default());
        let keys = keys();
        let root = RootKey::new(keys.access.clone(), SigningSecret::new(keys.secret)).expect("a valid key");
        let mut s3 = S3Config::new(keys.access);
        if self.tier.is_some() || self.replicates {
            // Small bodies then become blobs, which are cached and replicated in their own way.
            s3.inline_max = SMALL_INLINE_MAX;
        }
        let day_ms = s3.lifecycle_day_ms;
        let mut service = S3Service::new(router.clone(), seams.random.clone(), s3);
        if self.tier.is_some() || self.delivers {
            let remotes = RemoteRegistry::new(Arc::new(router.clone()), &secret, remote_shared(&seams));
            service = service.with_remotes(Arc::new(remotes), &seams);
        }
        let serves_all = self.tier.is_some() || self.replicates;
        if let Some(tier) = self.tier {
            // Only one gateway also caches in memory, so that many reads reach the tier.
            let cache =
                BodyCache::new((self.name == "g1").then_some(8 << 20), vec![tier], Some(&secret), seams.random.clone());
            service = service.with_cache(Some(Arc::new(cache)));
            tokio::spawn(MigrationJob::new(service.stores().clone(), seams.clock.clone(), day_ms).run(seams.clone()));
        }
        let buckets: Arc<dyn BucketSource> =
            if serves_all { Arc::new(service.clone()) } else { Arc::new(router.clone()) };
        let config = GatewayConfig::new(format!("{}:9000", self.name), root);
        let metrics = Arc::new(GatewayMetrics::default());
        if let Some((targets, replicator)) = service.targets().cloned().zip(service.replicator()) {
            if self.replicates {
                tokio::spawn(ReplicationJob::new(replicator.clone()).run(seams.clone()));
            }
            if self.delivers {
                let (region, metrics) = (config.region.clone(), metrics.clone());
                tokio::spawn(
                    Delivery::new(router, targets, replicator, region, metrics.deliveries().clone(), seams.clone())
                        .run(),
                );
            }
        }
        let _gateway = Gateway::start(config, seams, service, Some(buckets), Arc::new(|| Ok(())), metrics)
            .await
            .expect("the simulated port is free");
        let _membership = membership;
        std::future::pending().await
    }
}

/// Connects to remotes over the simulated network.
pub fn remote_shared(seams: &Seams) -> Arc<RemoteShared> {
    // `s3s` compares the time of a signature with the real clock.
    let (nets, clock) = (Arc::new(PlainNets(seams.net.clone())), Arc::new(SystemClock));
    Arc::new(RemoteShared::new(nets, clock, seams.turns.clone(), Limits::default()))
}

struct PlainNets(Arc<dyn Net>);

impl RemoteNets for PlainNets {
    fn plain(&self) -> Arc<dyn Net> {
        self.0.clone()
    }

    fn secure(&self, _: Option<&str>) -> Result<Arc<dyn Net>, String> {
        Err("the simulated network has no TLS".to_owned())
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
