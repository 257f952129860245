//! The `cache` setting: a list of cache tiers.

use std::path::PathBuf;

use holdfast_replica::index::engine::check_url;
use redis::IntoConnectionInfo;

use super::Secret;
use crate::text::size;

/// Minimum size of a memory or directory tier, in bytes.
const TIER_BYTES_MIN: u64 = 16 << 20;

/// A tier of the object body cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CacheTier {
    /// Process memory, with its size in bytes.
    Memory(u64),
    /// A directory, with its size in bytes.
    Folder(PathBuf, u64),
    Redis(Secret),
}

/// An invalid `cache` setting. The messages never quote the value, which may contain a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CacheConfigError {
    #[error("expected a comma-separated list of memory:SIZE, FOLDER:SIZE (a path starting with / or .) and redis://…")]
    Form,
    #[error("memory and folder tiers must be at least 16MiB")]
    Small,
    #[error("each kind of tier (memory, folder, Redis) may be listed only once")]
    Twice,
    /// An index must never be evicted.
    #[error("this Redis holds the node's index, which cached blocks could evict; use a separate Redis")]
    OfIndex,
}

/// Parses the tiers in `text`. None of them may be the Redis server in `index`.
pub fn parse(text: &str, index: Option<&Secret>) -> Result<Vec<CacheTier>, CacheConfigError> {
    let mut tiers: Vec<CacheTier> = Vec::new();
    for text in text.split(',').map(str::trim).filter(|text| !text.is_empty()) {
        let tier = tier(text)?;
        if matches!((&tier, index), (CacheTier::Redis(url), Some(index)) if same_redis(url.reveal(), index.reveal())) {
            return Err(CacheConfigError::OfIndex);
        }
        let alike = |other: &CacheTier| std::mem::discriminant(other) == std::mem::discriminant(&tier);
        if tiers.iter().any(alike) {
            return Err(CacheConfigError::Twice);
        }
        tiers.push(tier);
    }
    Ok(tiers)
}

fn tier(text: &str) -> Result<CacheTier, CacheConfigError> {
    if text.starts_with("redis://") || text.starts_with("rediss://") {
        check_url(text).map_err(|_| CacheConfigError::Form)?;
        return Ok(CacheTier::Redis(Secret::new(text)));
    }
    let (place, bytes) = text.rsplit_once(':').ok_or(CacheConfigError::Form)?;
    let bytes = size::bytes(bytes.trim()).ok_or(CacheConfigError::Form)?;
    let tier = match place {
        "memory" => CacheTier::Memory(bytes),
        path if path.starts_with(['/', '.']) => CacheTier::Folder(PathBuf::from(path), bytes),
        _ => return Err(CacheConfigError::Form),
    };
    if bytes < TIER_BYTES_MIN { Err(CacheConfigError::Small) } else { Ok(tier) }
}

/// Whether two URLs point to the same server.
fn same_redis(one: &str, other: &str) -> bool {
    let server = |url: &str| url.into_connection_info().ok().map(|info| info.addr().to_string());
    server(one).is_some() && server(one) == server(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_each_kind_once() {
        let redis = "redis://:pass@r:6379/1";
        let row = format!("memory:256MiB, /var/cache/holdfast:20GiB,{redis}");
        let folder = CacheTier::Folder("/var/cache/holdfast".into(), 20 << 30);
        let expected = [CacheTier::Memory(256 << 20), folder, CacheTier::Redis(Secret::new(redis))];
        assert_eq!(parse(&row, None).unwrap(), expected);
        assert_eq!(parse("", None), Ok(vec![]));
        let index = |url| Some(Secret::new(url));
        assert_eq!(parse(&row, index("redis://r:6379").as_ref()), Err(CacheConfigError::OfIndex));
        assert_eq!(parse(&row, index("redis://r:6380").as_ref()), Ok(expected.to_vec()));
        for (text, error) in [
            ("memory", CacheConfigError::Form),
            ("memory:much", CacheConfigError::Form),
            ("memoir:1GiB", CacheConfigError::Form),
            ("http://r:6379", CacheConfigError::Form),
            ("memory:1MiB", CacheConfigError::Small),
            ("memory:1GiB,memory:1GiB", CacheConfigError::Twice),
        ] {
            assert_eq!(parse(text, None), Err(error), "{text}");
        }
    }
}
