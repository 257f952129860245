//! The settings of a process's replica, in the form that a node takes.

use std::sync::Arc;
use std::time::Duration;

use holdfast_replica::group::Timings;
use holdfast_replica::log::LogOptions;
use holdfast_replica::node::NodeConfig;
use holdfast_replica::plan::Cooldowns;

use super::Config;
use super::cgroup::MemoryLimit;
use crate::host;

/// The configuration of the one replica of a `server` or `replica`.
pub fn node_config(config: &Config) -> NodeConfig {
    NodeConfig {
        name: config.name.clone(),
        data: config.data.clone(),
        blobs: config.blobs.clone(),
        peers: config.peers.iter().map(|peer| (peer.name.clone(), peer.address.clone())).collect(),
        bootstrap: config.bootstrap,
        bootstrap_wait: config.bootstrap_wait,
        listen: config.peer_listen.clone(),
        address: config.peer_address.clone(),
        secret: config.shared_secret(),
        shards: config.shards,
        replicas: config.replicas,
        timings: Timings {
            heartbeat_ms: config.raft.heartbeat_ms,
            election_min_ms: config.raft.election_min_ms,
            election_max_ms: config.raft.election_max_ms,
        },
        version: config.release.version.to_owned(),
        commit: config.release.commit.map(str::to_owned),
        undelete: Duration::from_secs(config.undelete_minutes * 60),
        scrub_every: Duration::from_secs(config.scrub_hours * 3600),
        scrub_bytes_per_second: config.scrub_bytes,
        erasure_delay: config.erasure_delay,
        log: LogOptions { cache_bytes: config.memory.log, ..LogOptions::default() },
        // A gateway gives up on its client within two timeouts.
        upload_silence: 2 * config.limits.upload_timeout + Duration::from_secs(10),
        zone: config.zone.clone(),
        machine: config.machine.clone(),
        weight: config.weight,
        cpu_millis: std::thread::available_parallelism().map_or(0, |cores| cores.get() as u32 * 1000),
        memory_limit: MemoryLimit::read(&host::read).lowest,
        rests: Cooldowns::after(config.rebalance_rest),
        replace_after: config.replace_after,
        // A split temporarily stores both halves next to the shard, and Redis may not have the memory for that.
        split_rows: if config.index.is_some() { 0 } else { config.split_rows },
        changes_max: config.changes_max,
        faults: config.enable_faults.then(Arc::default),
        ..NodeConfig::default()
    }
}
