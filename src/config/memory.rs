//! The `memory` setting: one budget for the process, divided among caches and buffers.

use std::time::Duration;

use holdfast_gateway_protocol::limits::Limits;
use holdfast_replica::index::engine::LsmOptions;
use holdfast_replica::log::LogOptions;

use super::cgroup::MemoryLimit;
use super::layer::is_default;
use super::reader::ConfigReader;
use super::{CacheTier, ConfigError};
use crate::text::size;

/// The budget for which the defaults of all components are sized.
const DEFAULT_BUDGET: u64 = 1 << 30;
/// Memory that does not scale with the budget: the binary, threads and connection buffers.
const FIXED: u64 = 128 << 20;
/// The minimum budget, excluding caches whose size is set.
const BUDGET_MIN: u64 = 256 << 20;
/// The minimum and the default for the process of one of `disks`, which has no gateway.
const NODE_MIN: u64 = 128 << 20;
const NODE_DEFAULT: u64 = 512 << 20;
/// One request may be in flight for this many bytes of the budget for bodies, which is a quarter of the whole. Any
/// request can turn out to be a download, which holds about 350 KiB.
const BODIES_PER_REQUEST: u64 = 128 << 10;
/// A larger write buffer would take long to flush, and a split waits for that.
const BUFFER_MAX: u64 = 32 << 20;

/// Memory limits of the components of a process, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryBudget {
    /// The total budget.
    pub budget: u64,
    /// Block cache and write buffer of the index.
    pub index: LsmOptions,
    /// Cache of the newest log entries.
    pub log: u64,
    /// Bodies of requests in flight. A large body counts as one window, and uses about as much again for each copy.
    bodies: u64,
}

impl MemoryBudget {
    /// Caches with an explicit size are subtracted from an explicit budget, but added to the default budget.
    fn new(budget: Option<u64>, index_cache: Option<u64>, body_cache: u64) -> Result<Self, u64> {
        let caches = body_cache.saturating_add(index_cache.unwrap_or(0));
        let rest = budget.map_or(DEFAULT_BUDGET, |budget| budget.saturating_sub(caches));
        if rest < BUDGET_MIN {
            return Err(BUDGET_MIN.saturating_add(caches));
        }
        let share =
            |usual: u64| (u128::from(usual) * u128::from(rest - FIXED) / u128::from(DEFAULT_BUDGET - FIXED)) as u64;
        let index = LsmOptions::default();
        Ok(Self {
            budget: rest.saturating_add(caches),
            index: LsmOptions {
                cache_bytes: index_cache.unwrap_or(share(index.cache_bytes)),
                buffer_bytes: share(index.buffer_bytes).min(BUFFER_MAX),
            },
            log: share(LogOptions::default().cache_bytes),
            bodies: share(Limits::default().max_in_flight_bytes),
        })
    }

    /// The budget derived from the cgroup limit. A limit shared with other processes can only lower the default budget.
    /// A limit that is too low does not prevent startup; `holdfast doctor` warns about it.
    fn default_budget(limit: MemoryLimit, caches: u64) -> Option<u64> {
        let lowest =
            limit.lowest.filter(|lowest| limit.own.is_some() || *lowest < DEFAULT_BUDGET.saturating_add(caches))?;
        Some(lowest.max(BUDGET_MIN.saturating_add(caches)))
    }

    /// The gateway's limits, from this budget and the timeout settings.
    pub(super) fn limits(&self, from: &ConfigReader<'_>) -> Result<Limits, ConfigError> {
        let seconds = |key| from.number(key, 1, 86_400).map(Duration::from_secs);
        Ok(Limits {
            max_in_flight: (self.bodies / BODIES_PER_REQUEST).min(Limits::default().max_connections as u64),
            max_in_flight_bytes: self.bodies,
            header_timeout: seconds("header-timeout-seconds")?,
            idle_timeout: seconds("idle-timeout-seconds")?,
            upload_timeout: seconds("upload-timeout-seconds")?,
            download_timeout: seconds("download-timeout-seconds")?,
            ..Limits::default()
        })
    }

    /// The sizes of the index's block cache, if that is set, and of the body caches in memory.
    fn caches(from: &ConfigReader<'_>, cache: &[CacheTier]) -> Result<(Option<u64>, u64), ConfigError> {
        let index_cache = match from.set("cache-bytes") {
            Some(_) => Some(from.number("cache-bytes", 1 << 20, 1 << 40)?),
            None => None,
        };
        let body_cache: u64 =
            cache.iter().map(|tier| if let CacheTier::Memory(bytes) = tier { *bytes } else { 0 }).sum();
        Ok((index_cache, body_cache))
    }

    /// Divides a machine's budget: a quarter for the supervisor with its gateway, and equal shares for the nodes. The
    /// error is the minimum budget.
    fn shares(budget: u64, nodes: u64, index_cache: Option<u64>, body_cache: u64) -> Result<(Self, Self), u64> {
        let caches = body_cache.saturating_add(nodes * index_cache.unwrap_or(0));
        let rest = budget.saturating_sub(caches);
        if rest < BUDGET_MIN + nodes * NODE_MIN {
            return Err(caches.saturating_add(BUDGET_MIN + nodes * NODE_MIN));
        }
        let own = (rest / 4).clamp(BUDGET_MIN, rest - nodes * NODE_MIN);
        let node = (rest - own) / nodes + index_cache.unwrap_or(0);
        // The smallest node has the caches of the smallest server.
        let sized = Self::new(Some(node + BUDGET_MIN - NODE_MIN), index_cache, 0)?;
        Ok((Self::new(Some(own + body_cache), None, body_cache)?, Self { budget: node, ..sized }))
    }

    /// The budgets of a supervisor and of each of its `nodes`.
    pub(super) fn read_shares(
        from: &ConfigReader<'_>,
        cache: &[CacheTier],
        nodes: u64,
    ) -> Result<(Self, Self), ConfigError> {
        let (index_cache, body_cache) = Self::caches(from, cache)?;
        let shares = |budget| Self::shares(budget, nodes, index_cache, body_cache);
        let (name, found) = from.set("memory").unwrap_or_default();
        let divided = if is_default(from.layer, "memory") {
            let added = body_cache.saturating_add(nodes * (NODE_DEFAULT + index_cache.unwrap_or(0)));
            let (limit, usual) = (MemoryLimit::read(from.read), DEFAULT_BUDGET.saturating_add(added));
            shares(limit.lowest.filter(|lowest| limit.own.is_some() || *lowest < usual).unwrap_or(usual))
                .or_else(shares)
        } else {
            shares(size::quantity(found).unwrap_or(0))
        };
        divided.map_err(|least| ConfigError::Memory {
            name,
            least_mib: least.div_ceil(1 << 20),
            found: found.to_owned(),
        })
    }

    pub(super) fn read(from: &ConfigReader<'_>, cache: &[CacheTier]) -> Result<Self, ConfigError> {
        let (index_cache, body_cache) = Self::caches(from, cache)?;
        let (name, found) = from.set("memory").unwrap_or_default();
        let bytes = size::quantity(found);
        let budget = match is_default(from.layer, "memory") {
            true => {
                Self::default_budget(MemoryLimit::read(from.read), body_cache.saturating_add(index_cache.unwrap_or(0)))
            }
            false => Some(bytes.unwrap_or(0)),
        };
        Self::new(budget, index_cache, body_cache).map_err(|least| ConfigError::Memory {
            name,
            least_mib: least.div_ceil(1 << 20),
            found: found.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn mib(memory: MemoryBudget) -> [u64; 5] {
        let MemoryBudget { budget, index, log, bodies } = memory;
        [budget, index.cache_bytes, index.buffer_bytes, log, bodies].map(|bytes| bytes / MIB)
    }

    #[test]
    fn shares_follow_the_budget() {
        for shares in [[256, 4, 1, 4, 36], [1024, 32, 8, 32, 256], [8192, 288, 32, 288, 2304]] {
            assert_eq!(MemoryBudget::new(Some(shares[0] * MIB), None, 0).map(mib), Ok(shares));
        }
    }

    #[test]
    fn the_shares_of_a_machine_add_up_to_its_budget() {
        let shares = |budget: u64, nodes, caches: u64| {
            let divided = MemoryBudget::shares(budget * MIB, nodes, None, caches * MIB).map_err(|least| least / MIB);
            divided.map(|(own, node)| (own.budget / MIB, node.budget / MIB))
        };
        assert_eq!([shares(16384, 12, 0), shares(2048, 4, 1024)], [Ok((4096, 1024)), Ok((1280, 192))]);
        assert_eq!([shares(1792, 12, 0), shares(1791, 12, 0)], [Ok((256, 128)), Err(1792)]);
    }

    #[test]
    fn the_default_budget_follows_the_cgroup() {
        let budget = |own: Option<u64>, lowest: Option<u64>| {
            let limit = MemoryLimit { own: own.map(|mib| mib * MIB), lowest: lowest.map(|mib| mib * MIB) };
            MemoryBudget::default_budget(limit, 0).map(|bytes| bytes / MIB)
        };
        assert_eq!([budget(Some(4096), Some(4096)), budget(Some(128), Some(128))], [Some(4096), Some(256)]);
        assert_eq!([budget(None, None), budget(None, Some(4096)), budget(None, Some(512))], [None, None, Some(512)]);
    }

    #[test]
    fn caches_of_a_set_size_must_fit_only_into_a_budget_that_is_set() {
        let with =
            |budget: Option<u64>| MemoryBudget::new(budget.map(|mib| mib * MIB), Some(100 * MIB), 2000 * MIB).map(mib);
        assert_eq!(with(None), Ok([3124, 100, 8, 32, 256]));
        assert_eq!(with(Some(3124)), with(None));
        assert_eq!(with(Some(2355)), Err(2356 * MIB));
    }
}
