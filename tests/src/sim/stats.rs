//! The counters of a run, which show what it has exercised.

use std::fmt;

/// The counters of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct RunStats {
    pub simulated_ms: u64,
    /// The number of injected faults.
    pub faults: u64,
    /// The number of client operations.
    pub operations: u64,
    /// Acknowledged writes among them.
    pub acknowledged: u64,
    /// Logs of groups that were purged on some machine.
    pub purged: u64,
    /// Shards at the end.
    pub shards: u64,
    pub power_cuts: PowerCutStats,
    /// Set in a run with erasure coding.
    pub coding: Option<SimCodingStats>,
    /// Set in a run of two sites.
    pub sites: Option<SitesStats>,
}

impl fmt::Display for RunStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { simulated_ms, faults, operations, acknowledged, purged, shards, power_cuts, coding, sites } = self;
        let seconds = *simulated_ms as f64 / 1000.0;
        write!(f, "{seconds:.1} s simulated, {faults} faults, {operations} operations, ")?;
        write!(f, "{acknowledged} acknowledged writes, {purged} logs purged, {shards} shards")?;
        sites.map_or(Ok(()), |sites| write!(f, ", {sites}"))?;
        if let PowerCutStats { total: total @ 1.., before_sync, torn } = *power_cuts {
            write!(f, ", {total} power cuts, {before_sync} before a sync of the log, {torn} torn logs")?;
        }
        let Some(SimCodingStats { blobs, fragments, paths }) = coding else { return write!(f, ", no erasure coding") };
        write!(f, ", {blobs} blobs coded, {fragments} fragments written, {paths}")
    }
}

/// How often a machine has lost power.
#[derive(Clone, Copy, Debug, Default)]
pub struct PowerCutStats {
    pub total: u64,
    /// The cuts between a write to the log and the end of its sync.
    pub before_sync: u64,
    /// The cuts that have left only a part of that write.
    pub torn: u64,
}

/// The further counters of a run with erasure coding.
#[derive(Clone, Copy, Debug, Default)]
pub struct SimCodingStats {
    /// The blobs of which at least one fragment was written.
    pub blobs: u64,
    /// The fragment files that were written, on all machines.
    pub fragments: u64,
    pub paths: CodingPaths,
}

/// How many large blobs took each path to fragments or back.
#[derive(Clone, Copy, Debug, Default)]
pub struct CodingPaths {
    /// Blobs that were coded at their first reference.
    pub in_put: u64,
    /// Blobs that were uploaded as fragments, and first referenced as copies.
    pub fallbacks: u64,
    /// Blobs that were first referenced as copies, and coded later.
    pub background: u64,
}

impl fmt::Display for CodingPaths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { in_put, fallbacks, background } = self;
        write!(
            f,
            "{in_put} stored as fragments in the PUT, {fallbacks} fallbacks, {background} coded in the background"
        )
    }
}

/// The further counters of a run of two sites.
#[derive(Clone, Copy, Debug, Default)]
pub struct SitesStats {
    /// Requests between the sites that were delayed, repeated or lost.
    pub disturbed: u64,
    pub planned: u64,
    pub forced: u64,
    /// Restores and salvages.
    pub recoveries: u64,
    /// Acknowledged versions that a forced promotion has left behind.
    pub named: u64,
    /// Changes of users, keys and buckets while whole sites were paired.
    pub settings: u64,
}

impl fmt::Display for SitesStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { disturbed, planned, forced, recoveries, named, settings } = self;
        write!(
            f,
            "{disturbed} disturbed requests, {planned} planned switches, {forced} forced promotions, \
             {recoveries} recoveries, {named} named versions, {settings} changes of settings"
        )
    }
}
