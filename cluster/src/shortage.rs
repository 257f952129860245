//! When a node is short of a resource, whatever its peers measure. Pure.

use holdfast_wire::heartbeat::Load;
use holdfast_wire::pressure::{CallLoad, DiskCalls, Resource, Waits};

/// Causes come before their effects: a lack of CPU lengthens every call, and reads can queue behind writes.
pub const RESOURCES: [Resource; 4] = [Resource::Cpu, Resource::DiskWrites, Resource::DiskReads, Resource::Network];

/// A slow node takes at least this many times as long as its peers.
pub const SLOWDOWN: u32 = 4;
/// Shorter waits for a disk or the network are normal.
pub const WAIT_LIMIT_MS: u32 = 100;
/// A request waits for a processor many times, so this limit is lower.
const CPU_WAIT_LIMIT_MS: u32 = 20;
/// How many waits for a processor may be hidden in another measurement.
const CPU_WAITS_PER_CALL: u32 = 6;
/// A disk that is busy for fewer milliseconds of each second keeps up.
const BUSY_MS_MIN: u32 = 500;

/// How long a node waits for `resource`. Of two disks, the slower one counts.
pub fn wait_ms(waits: &Waits, resource: Resource) -> u32 {
    match resource {
        Resource::Cpu => waits.cpu_ms,
        Resource::Network => waits.network_ms,
        Resource::DiskWrites | Resource::DiskReads => {
            disks(waits, resource).map(|calls| calls.wait_ms).max().unwrap_or(0)
        }
    }
}

/// The shortest wait for `resource` that is not normal, and that waits of `cpu_ms` for a processor do not explain.
pub fn limit_ms(resource: Resource, cpu_ms: u32) -> u32 {
    if resource == Resource::Cpu {
        return CPU_WAIT_LIMIT_MS;
    }
    WAIT_LIMIT_MS.max(cpu_ms.saturating_mul(CPU_WAITS_PER_CALL))
}

/// The shortest wait for a disk that makes a node slow beside faster peers. An upload waits for two syncs in a row.
pub fn slow_disk_limit_ms(cpu_ms: u32) -> u32 {
    (WAIT_LIMIT_MS / 2).max(cpu_ms.saturating_mul(CPU_WAITS_PER_CALL))
}

/// Whether a node has waited long for `resource` during the last few seconds.
pub fn is_short_of(waits: &Waits, resource: Resource) -> bool {
    let limit_ms = limit_ms(resource, waits.cpu_ms);
    match resource {
        Resource::Cpu | Resource::Network => wait_ms(waits, resource) >= limit_ms,
        Resource::DiskWrites | Resource::DiskReads => {
            disks(waits, resource).any(|calls| calls.wait_ms >= limit_ms && calls.busy_ms >= BUSY_MS_MIN)
        }
    }
}

/// Whether a node is slow or short of any resource. An older release reports only its syncs.
pub fn is_strained(load: &Load) -> bool {
    holdfast_wire::needed_for_protocol!(5);
    let Some(pressure) = &load.pressure else { return load.sync_us / 1000 >= WAIT_LIMIT_MS };
    pressure.slow.is_some() || RESOURCES.iter().any(|resource| is_short_of(&pressure.waits, *resource))
}

/// The reads of a disk for [`Resource::DiskReads`], and otherwise its writes.
pub fn calls_of(disk: DiskCalls, resource: Resource) -> CallLoad {
    if resource == Resource::DiskReads { disk.reads } else { disk.writes }
}

fn disks(waits: &Waits, resource: Resource) -> impl Iterator<Item = CallLoad> {
    std::iter::once(waits.data_disk).chain(waits.blob_disk).map(move |disk| calls_of(disk, resource))
}
