//! The metrics of the whole cluster, derived from the status that this process sees.

use std::collections::BTreeMap;
use std::fmt;

use holdfast_wire::metrics::{MetricsPage, unlabeled};

use crate::cluster::status::clocks::TimeState;
use crate::cluster::status::disks::{DiskState, DiskView};
use crate::cluster::status::expiry::ExpiryState;
use crate::cluster::status::pressure::NodeResource;
use crate::cluster::status::rebuild::RebuildView;
use crate::cluster::status::storage::StorageStatus;
use crate::cluster::status::{ClusterStatus, Health, MemberView, NodeView, RaftGroupView};

/// The name of a gauge, its help text, and a function that reads its value.
type Gauge<Read> = (&'static str, &'static str, Read);
/// Returns `None` if the node has not reported the value.
type OfNode = fn(&NodeView) -> Option<u64>;
/// Returns `None` while the value is unknown.
type OfRebuild = fn(&RebuildView) -> Option<u64>;
type OfGroup = fn(&RaftGroupView) -> u64;
type OfMember = fn(&RaftGroupView, &MemberView) -> u64;

const NODES: &[Gauge<OfNode>] = &[
    ("holdfast_node_alive", "Whether the node sent a heartbeat in the last 1.5 seconds.", |node| {
        Some(node.alive.into())
    }),
    ("holdfast_node_ready", "Whether the node is alive and reports ready.", |node| {
        Some((node.alive && node.not_ready.is_none()).into())
    }),
    ("holdfast_node_disk_hung", "Whether the node counts as down because it has reported a hung disk.", |node| {
        Some(node.has_hung_disk().into())
    }),
    ("holdfast_node_full", "Whether the node rejects new objects because its disk is full.", |node| {
        Some(node.full.into())
    }),
    ("holdfast_node_disk_free_bytes", "Free bytes on the file system of the node's blobs.", |node| {
        Some(node.load.as_ref().filter(|load| load.disk_total_bytes > 0)?.disk_free_bytes)
    }),
    ("holdfast_node_disk_size_bytes", "Size of the file system of the node's blobs.", |node| {
        Some(node.load.as_ref()?.disk_total_bytes).filter(|total| *total > 0)
    }),
    ("holdfast_node_index_disk_free_bytes", "Free bytes for the log and index of a node that has `blobs`.", |node| {
        node.load.as_ref()?.index_disk_free_bytes
    }),
    ("holdfast_node_index_disk_size_bytes", "Size of the log and index disk of a node that has `blobs`.", |node| {
        node.load.as_ref()?.index_disk_total_bytes
    }),
    ("holdfast_node_resident_memory_bytes", "Resident memory of the node's process.", |node| {
        Some(node.load.as_ref()?.memory_bytes)
    }),
    ("holdfast_node_clock_skew_seconds", "Distance from the time of most machines.", |node| {
        Some(node.clock_ahead_ms?.unsigned_abs() / 1000)
    }),
    ("holdfast_node_in_flight", "Requests in flight on the node.", |node| Some(node.load.as_ref()?.in_flight.into())),
];

const REBUILDS: &[Gauge<OfRebuild>] = &[
    ("holdfast_rebuild_bytes", "Size of the copies of a node that is down or was replaced.", |it| Some(it.bytes)),
    ("holdfast_rebuild_remaining_bytes", "Bytes of those copies that are not rebuilt yet.", |it| Some(it.bytes_left)),
    ("holdfast_rebuild_remaining_copies", "Groups in which that node still votes.", |it| Some(it.copies_left.into())),
    ("holdfast_rebuild_expected_end_timestamp_seconds", "When the rebuild ends at its present rate, if known.", |it| {
        Some(it.expected_end_ms? / 1000)
    }),
];

const GROUPS: &[Gauge<OfGroup>] = &[
    ("holdfast_group_copies", "Active copies of the Raft group.", |group| group.copies as u64),
    ("holdfast_group_copies_wanted", "Target number of copies of the Raft group.", |group| group.copies_wanted as u64),
    ("holdfast_group_has_leader", "Whether a live node leads the group.", |group| group.leader.is_some().into()),
    ("holdfast_group_term", "Raft term of the group.", |group| group.term),
];

const MEMBERS: &[Gauge<OfMember>] = &[
    ("holdfast_group_applied_index", "Log index that the node has applied in the group.", |_, member| member.applied),
    ("holdfast_group_committed_index", "Commit index of the group as known to the node.", |_, member| member.committed),
    ("holdfast_group_leader", "Whether the node leads the group.", |group, member| {
        (group.leader == Some(member.node)).into()
    }),
    ("holdfast_group_lag_entries", "Committed entries that the node has yet to apply.", |group, member| {
        let newest = group.members.iter().map(|member| member.committed).max().unwrap_or_default();
        newest.saturating_sub(member.applied)
    }),
    ("holdfast_group_missing_blobs", "Blobs that the node lacks, including unreadable ones.", |_, member| {
        member.missing_blobs
    }),
];

pub fn collect(page: &mut MetricsPage<'_>, status: &ClusterStatus) -> fmt::Result {
    let health: u64 = match status.health {
        Health::Ok => 0,
        Health::Degraded => 1,
        Health::Unavailable => 2,
    };
    page.gauge(
        "holdfast_cluster_health",
        "Cluster health as seen by this process: 0 ok, 1 degraded, 2 unavailable.",
        unlabeled(health),
    )?;
    page.gauge(
        "holdfast_cluster_format",
        "Data format of the cluster, which `holdfast cluster finalize` raises.",
        status.format.iter().flat_map(|format| unlabeled(u64::from(format.current))),
    )?;
    let doubt = status.time.map(|time| match time {
        TimeState::Agreed => 0_u64,
        TimeState::Unconfirmed => 1,
        TimeState::Disputed => 2,
    });
    page.gauge(
        "holdfast_cluster_time_doubt",
        "The cluster time: 0 agreed, 1 unconfirmed, 2 disputed.",
        doubt.into_iter().flat_map(unlabeled),
    )?;
    page.gauge(
        "holdfast_expiry_paused",
        "Whether expiry and history trimming are paused, at least in some shards.",
        status.expiry.iter().flat_map(|expiry| unlabeled(u64::from(expiry.state != ExpiryState::Running))),
    )?;
    for (name, help, read) in NODES {
        page.gauge(
            name,
            help,
            status.nodes.iter().filter_map(|node| Some((vec![("node", node.name.clone())], read(node)?))),
        )?;
    }
    pressure(page, status)?;
    disks(page, &status.disks)?;
    // A disk that replaced another may fail before the rebuild has ended. A name must have only one sample.
    let newest: BTreeMap<&String, &RebuildView> = status.rebuilds.iter().map(|it| (&it.name, it)).collect();
    for (name, help, read) in REBUILDS {
        page.gauge(name, help, newest.values().filter_map(|it| Some((vec![("node", it.name.clone())], read(it)?))))?;
    }
    for (name, help, read) in GROUPS {
        page.gauge(name, help, status.groups.iter().map(|group| (vec![("group", group.id.to_string())], read(group))))?;
    }
    let label = |group: &RaftGroupView| vec![("group", group.id.to_string())];
    page.gauge(
        "holdfast_group_lost_blobs",
        "Blobs that no node can supply or rebuild.",
        status.groups.iter().map(|group| (label(group), status.lost_blobs(group))),
    )?;
    page.gauge(
        "holdfast_group_unreachable_blobs",
        "Unreadable blobs that a node that is down may still save.",
        status.groups.iter().map(|group| (label(group), status.unreachable_blobs(group))),
    )?;
    let node =
        |id: u64| status.nodes.iter().find(|node| node.id == id).map_or(id.to_string(), |node| node.name.clone());
    for (name, help, read) in MEMBERS {
        let members = status.groups.iter().flat_map(|group| group.members.iter().map(move |member| (group, member)));
        let samples = members.map(|(group, member)| {
            (vec![("group", group.id.to_string()), ("node", node(member.node))], read(group, member))
        });
        page.gauge(name, help, samples)?;
    }
    storage(page, status.storage.as_ref())
}

/// A node that is down, or does not measure its waits, has no samples.
fn pressure(page: &mut MetricsPage<'_>, status: &ClusterStatus) -> fmt::Result {
    let label = |resource: NodeResource| ("resource", resource.as_str().to_owned());
    let is_overloaded = |resource| status.overloaded.iter().any(|overload| overload.resource == resource);
    page.gauge(
        "holdfast_cluster_overloaded",
        "Whether the cluster is short of `cpu`, `disk_writes`, `disk_reads` or `network`.",
        NodeResource::all().map(|resource| (vec![label(resource)], u64::from(is_overloaded(resource)))),
    )?;

    let mut verdicts = Vec::new();
    let mut waits = Vec::new();
    let mut delays = Vec::new();
    for node in &status.nodes {
        let Some(measured) = node.waits else { continue };
        for resource in NodeResource::all() {
            let labels = vec![("node", node.name.clone()), label(resource)];
            verdicts.push((labels.clone(), u64::from(node.slow == Some(resource))));
            waits.push((labels, f64::from(measured.ms(resource)) / 1000.0));
        }
        delays.push((vec![("node", node.name.clone())], f64::from(measured.disk_delay_ms) / 1000.0));
    }

    page.gauge("holdfast_node_slow", "Whether the resource makes the node much slower than its peers.", verdicts)?;
    page.gauge("holdfast_node_wait_seconds", "Recent wait of the node for the resource.", waits)?;
    page.gauge("holdfast_node_disk_delay_seconds", "How long a new write would wait for earlier ones.", delays)
}

/// The disks of a machine that does not respond have no samples.
fn disks(page: &mut MetricsPage<'_>, disks: &[DiskView]) -> fmt::Result {
    let labels = |disk: &DiskView| {
        vec![("machine", disk.machine.clone()), ("path", disk.path.clone()), ("node", disk.node.clone())]
    };
    let known = disks.iter().filter(|disk| disk.state != DiskState::Unknown);
    page.gauge(
        "holdfast_disk_failed",
        "Whether the machine cannot run a node on the disk.",
        known.map(|disk| (labels(disk), u64::from(disk.state == DiskState::Failed))),
    )?;
    let failed = disks.iter().filter(|disk| disk.state == DiskState::Failed);
    let cause = |disk: &DiskView| vec![("cause", disk.detail.clone().unwrap_or_default())];
    page.gauge(
        "holdfast_disk_failure_info",
        "The cause of a disk's failure, while it lasts.",
        failed.map(|disk| ([labels(disk), cause(disk)].concat(), 1_u64)),
    )
}

/// Sizes have no samples as long as erasure coding has never been on.
fn storage(page: &mut MetricsPage<'_>, storage: Option<&StorageStatus>) -> fmt::Result {
    let usage = storage.and_then(|storage| storage.usage);
    page.gauge(
        "holdfast_erasure_enabled",
        "Whether erasure coding is on.",
        storage.into_iter().flat_map(|storage| unlabeled(u64::from(storage.erasure))),
    )?;
    page.gauge(
        "holdfast_storage_object_bytes",
        "Size of all objects, before replication or coding.",
        usage.into_iter().flat_map(|usage| unlabeled(usage.object_bytes)),
    )?;
    page.gauge(
        "holdfast_storage_coded_bytes",
        "Size of the erasure-coded objects, before coding.",
        usage.into_iter().flat_map(|usage| unlabeled(usage.coded_bytes)),
    )?;
    page.gauge(
        "holdfast_storage_disk_ratio",
        "Bytes of copies and fragments for each byte of objects.",
        usage.into_iter().flat_map(|usage| unlabeled(usage.disk_per_byte)),
    )?;
    let shards = storage.into_iter().flat_map(|storage| &storage.shards);
    page.gauge(
        "holdfast_group_spare_fragments",
        "Disks that a shard with erasure-coded objects can still lose without losing objects.",
        shards.filter_map(|shard| Some((vec![("group", shard.shard.to_string())], shard.spare?))),
    )
}

#[cfg(test)]
mod tests {
    use holdfast_wire::metrics::MetricsRegistry;
    use holdfast_wire::pressure::Resource;

    use super::*;
    use crate::cluster::status::pressure::tests::{WatchedCluster, short_of, slow};
    use crate::cluster::status::storage::tests::CodedCluster;
    use crate::cluster::status::tests::healthy;

    #[test]
    fn a_coded_shard_with_a_node_down_has_no_spare_fragment() {
        let (mut registry, mut cluster) = (MetricsRegistry::default(), CodedCluster::new(3, 3));
        cluster.stop(3);
        registry.register(move |page| collect(page, &cluster.status()));
        let text = registry.render();
        for expected in ["holdfast_storage_disk_ratio 1.5", r#"holdfast_group_spare_fragments{group="1"} 0"#] {
            assert!(text.lines().any(|line| line == expected), "{expected}:\n{text}");
        }
    }

    #[test]
    fn a_slow_node_and_an_overload_name_their_resources() {
        let mut cluster = WatchedCluster::healthy();
        cluster.report(&[1, 2], short_of(Resource::DiskReads));
        cluster.report(&[3], slow(Resource::Network));
        let status = cluster.after(10);

        let mut registry = MetricsRegistry::default();
        registry.register(move |page| collect(page, &status));
        let text = registry.render();
        for expected in [
            r#"holdfast_cluster_overloaded{resource="disk_reads"} 1"#,
            r#"holdfast_cluster_overloaded{resource="network"} 0"#,
            r#"holdfast_node_slow{node="n1",resource="disk_reads"} 0"#,
            r#"holdfast_node_slow{node="n3",resource="network"} 1"#,
            r#"holdfast_node_wait_seconds{node="n3",resource="network"} 0.8"#,
        ] {
            assert!(text.lines().any(|line| line == expected), "{expected}:\n{text}");
        }
    }

    #[test]
    fn nodes_groups_and_members_are_labeled() {
        let mut registry = MetricsRegistry::default();
        registry.register(|page| collect(page, &ClusterStatus::of(&healthy())));
        let text = registry.render();
        for expected in [
            "holdfast_cluster_health 0",
            r#"holdfast_node_alive{node="n3"} 1"#,
            r#"holdfast_group_term{group="0"} 2"#,
            r#"holdfast_group_lost_blobs{group="1"} 0"#,
            r#"holdfast_group_applied_index{group="1",node="n2"} 10"#,
            r#"holdfast_group_leader{group="1",node="n1"} 0"#,
            r#"holdfast_group_leader{group="1",node="n2"} 1"#,
        ] {
            assert!(text.lines().any(|line| line == expected), "{expected}:\n{text}");
        }
    }
}
