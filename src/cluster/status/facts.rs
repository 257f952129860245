//! Builds the nodes and groups of the status from heartbeats.

use std::collections::BTreeMap;

use holdfast_wire::erasure::VOTERS_MIN;
use holdfast_wire::heartbeat::{ClusterView, GroupStatus, Heartbeat, Load, RaftRole};
use holdfast_wire::id::{Epoch, GroupId, NodeId};
use holdfast_wire::placement::GroupPlacement;
use holdfast_wire::planted::PlantedBug;

use super::{MemberView, NodeLoad, NodeView, RaftGroupView, is_alive, leaving};

impl From<Load> for NodeLoad {
    fn from(load: Load) -> Self {
        let Load { in_flight, cpu_millis, read_us, memory, disk_free, disk_total, sync_us, index_disk, .. } = load;
        let (memory_bytes, disk_free_bytes, disk_total_bytes) = (memory, disk_free, disk_total);
        Self {
            in_flight,
            cpu_millis,
            read_us,
            sync_us,
            memory_bytes,
            disk_free_bytes,
            disk_total_bytes,
            index_disk_free_bytes: index_disk.map(|disk| disk.free),
            index_disk_total_bytes: index_disk.map(|disk| disk.total),
        }
    }
}

/// All nodes, sorted by id.
pub fn nodes(view: &ClusterView) -> Vec<NodeView> {
    let mut nodes: Vec<NodeView> = view
        .layout
        .nodes
        .iter()
        .map(|info| {
            let heard = view.heartbeats.iter().find(|(heartbeat, _)| heartbeat.node.id == info.id);
            let said = heard.map(|(heartbeat, _)| heartbeat);
            let build = said.and_then(|said| said.build.as_ref());
            let pressure = heard.filter(|(_, age)| is_alive(*age)).and_then(|(heartbeat, _)| heartbeat.load.pressure);
            NodeView {
                id: info.id.0,
                name: info.name.clone(),
                address: said.map_or(&info.address, |said| &said.node.address).clone(),
                zone: None,
                machine: None,
                alive: heard.is_some_and(|(_, age)| is_alive(*age)),
                heartbeat_age_ms: heard.map(|(_, age)| *age),
                unreachable: None,
                not_ready: said.and_then(|said| said.not_ready.clone()),
                full: said.is_some_and(|said| said.full),
                full_since_ms: None,
                draining: view.layout.draining.contains(&info.id),
                version: said.map_or(&info.version, |said| &said.node.version).clone(),
                commit: build.and_then(|build| build.commit.clone()),
                format: build.map(|build| build.format),
                custody: said.is_some_and(|said| said.custody),
                kept_shards: said.iter().flat_map(|said| &said.files.kept).map(|shard| shard.0).collect(),
                damage: said.and_then(|said| said.files.damage.clone()),
                scrub_found_damage: said.is_some_and(|said| said.files.scrub_found_damage),
                slow_scrub: said.and_then(|said| said.files.slow_scrub).map(Into::into),
                file_system: said.and_then(|said| said.files.file_system).map(|id| format!("{id:016x}")),
                clock_ahead_ms: None,
                slow: pressure.and_then(|pressure| pressure.slow).map(Into::into),
                waits: pressure.map(Into::into),
                load: said.map(|said| said.load.into()),
            }
        })
        .collect();
    nodes.sort_by_key(|node| node.id);
    nodes
}

/// A node's heartbeat, its status of one group, and whether the node is alive.
type Report<'a> = (&'a Heartbeat, &'a GroupStatus, bool);

/// The reports of the current nodes on all their groups, and of leaving nodes on those in which they still vote.
fn reports(view: &ClusterView) -> impl Iterator<Item = Report<'_>> {
    let leaving = leaving::nodes(view);
    view.heartbeats.iter().flat_map(move |(by, age)| {
        let is_current = view.layout.nodes.iter().any(|node| node.id == by.node.id);
        let votes = leaving.iter().find(|node| node.id == by.node.id.0).map_or(Vec::new(), |node| node.groups.clone());
        let counted = by.groups.iter().filter(move |status| is_current || votes.binary_search(&status.group.0).is_ok());
        counted.map(move |status| (by, status, is_alive(*age)))
    })
}

/// The leader of a group: the live member that claims leadership in the highest term.
pub fn leader(view: &ClusterView, group: GroupId) -> Option<NodeId> {
    leader_among(reports(view).filter(|(_, status, _)| status.group == group))
}

fn leader_among<'a>(reports: impl Iterator<Item = Report<'a>>) -> Option<NodeId> {
    let claims = reports.filter(|(_, status, alive)| *alive && status.role == RaftRole::Leader);
    claims.max_by_key(|(_, status, _)| status.term).map(|(by, _, _)| by.node.id)
}

/// The replication factor, or fewer if the cluster has had fewer nodes since its bootstrap. A split also raises a shard's
/// epoch, so the root group's epoch counts too. A group that tolerates a failure, and only waits for its turn to grow,
/// lacks no copy.
fn copies_wanted(view: &ClusterView, place: &GroupPlacement) -> usize {
    let (copies, staying) =
        (usize::from(view.layout.copies), view.layout.nodes.len().saturating_sub(view.layout.draining.len()));
    if staying >= copies && (VOTERS_MIN..copies).contains(&place.voters.len()) {
        return place.voters.len();
    }
    let mut places = [place].into_iter().chain(view.layout.map.group(GroupId::ROOT));
    let unchanged = places.find(|place| place.epoch == Epoch(1));
    unchanged.map_or(usize::MAX, |place| place.voters.len()).min(copies)
}

/// The status of every group of the shard map.
pub fn groups(view: &ClusterView) -> Vec<RaftGroupView> {
    let mut by_group: BTreeMap<GroupId, Vec<Report<'_>>> = BTreeMap::new();
    for report @ (_, status, _) in reports(view) {
        by_group.entry(status.group).or_default().push(report);
    }
    let places = view.layout.map.groups.iter();
    places.map(|place| group(view, place, by_group.get(&place.group).map_or(&[], Vec::as_slice))).collect()
}

fn group(view: &ClusterView, place: &GroupPlacement, reports: &[Report<'_>]) -> RaftGroupView {
    let live = || reports.iter().filter(|(_, _, alive)| *alive);
    let newest = live().max_by_key(|(_, status, _)| (status.role == RaftRole::Leader, status.term, status.last_log));
    let mut members: Vec<_> = reports.iter().map(|(by, status, _)| member(by, status)).collect();
    members.sort_by_key(|member| member.node);
    // A member with an empty log knows no voters. Only during the bootstrap does that mean that there are none.
    let reported = newest.map(|(_, status, _)| &status.voters);
    let voters = reported.filter(|voters| !voters.is_empty() || place.epoch == Epoch(1)).unwrap_or(&place.voters);
    RaftGroupView {
        id: place.group.0,
        kind: if place.group == GroupId::ROOT { "root" } else { "shard" }.to_owned(),
        range: place.range.map(|range| (format!("{:016x}", range.first), format!("{:016x}", range.last))),
        epoch: place.epoch.0,
        leader: leader_among(reports.iter().copied()).map(|id| id.0),
        term: live().map(|(_, status, _)| status.term).max().unwrap_or(0),
        arriving: place.voters.iter().filter(|id| !voters.contains(id)).map(|id| id.0).collect(),
        copies: 0,
        copies_wanted: copies_wanted(view, place),
        short_since_ms: None,
        voters: voters.iter().map(|id| id.0).collect(),
        members,
    }
}

fn member(by: &Heartbeat, status: &GroupStatus) -> MemberView {
    let unreadable = by.unreadable_in(status.group).filter(|_| !PlantedBug::LostAsFetching.is_planted());
    let doubted = by.files.doubted.iter().find(|(group, _)| *group == status.group);
    let role = match status.role {
        RaftRole::Leader => "leader",
        RaftRole::Follower => "follower",
        RaftRole::Candidate => "candidate",
        RaftRole::Learner => "learner",
    };
    MemberView {
        node: by.node.id.0,
        role: role.to_owned(),
        term: status.term,
        last_log: status.last_log,
        committed: status.committed,
        applied: status.applied,
        behind: false,
        missing_blobs: status.missing_blobs,
        lost_blobs: unreadable.map_or(0, |blobs| blobs.lost),
        unreachable_blobs: unreadable.map_or(0, |blobs| blobs.unreachable),
        unchecked_blobs: doubted.map_or(0, |(_, unchecked)| *unchecked),
        whole_to: status.whole_to,
        obtainable_to: unreadable.map_or(status.whole_to, |blobs| blobs.obtainable_to),
    }
}
