//! Opens the tiers of the body cache that the settings name.

use std::sync::Arc;

use holdfast_gateway_cache::{FolderTier, RedisTier};
use holdfast_gateway_store::cache::BodyCache;
use holdfast_gateway_store::cache::tier::Tier;
use holdfast_replica::file::Files;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seam::Random;

use crate::config::CacheTier;

/// Opens the cache, if any tiers are configured. A tier that cannot be opened is skipped: that slows reads down, but
/// does not prevent startup.
pub async fn open(
    tiers: &[CacheTier],
    secret: Option<&ClusterSecret>,
    random: Arc<dyn Random>,
    files: &Arc<dyn Files>,
) -> Option<Arc<BodyCache>> {
    let (mut memory, mut beyond) = (None, Vec::<Arc<dyn Tier>>::new());
    for tier in tiers {
        match tier {
            CacheTier::Memory(bytes) => memory = Some(*bytes),
            CacheTier::Folder(path, bytes) => match FolderTier::open(files.clone(), path.clone(), *bytes).await {
                Ok(folder) => beyond.push(Arc::new(folder)),
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "failed to open the cache directory; skipping")
                }
            },
            CacheTier::Redis(url) => match RedisTier::new(url.reveal(), &**files) {
                Ok(redis) => beyond.push(Arc::new(redis)),
                Err(error) => tracing::warn!(%error, "failed to set up the Redis cache; skipping this tier"),
            },
        }
    }
    (!tiers.is_empty()).then(|| Arc::new(BodyCache::new(memory, beyond, secret, random)))
}
