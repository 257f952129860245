//! Checks the invariant *durable copies*: every blob that a committed entry references is on the disks of a majority of
//! its shard's voters (of both sets during joint consensus), and after `ack=all` on all remaining voters.
//!
//! Once an entry has coded a blob, a fragment counts as a voter's file, and *majority rebuilds* must hold too: any
//! majority of each set of voters has a copy, or `k` fragments of different seats.
//!
//! Both are checked in each tick in which a blob is first referenced, the voters change, a blob file is deleted, a
//! fragment is written or `ack=all` is acknowledged. A file counts if it would survive a power cut and its node would
//! serve it for that shard. A disk that the simulator removed counts with the files that it had; one that a command
//! declared safe to remove does not.
//!
//! A blob whose files the simulator has damaged unnoticed has too few copies for that. At the same moments it is checked
//! for *last copy*: the intact files on all disks together must still rebuild it.

mod shares;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_replica::blob::BlobForm;
use holdfast_replica::index::BlobRow;
use holdfast_wire::erasure::ShardCoding;
use holdfast_wire::id::{BlobId, GroupId, NodeId};

use super::cluster::{Cluster, name};
use super::coding::contents::UploadedBlobs;
use super::coding::file::SimBlobFile;
use super::coding::history::CodingHistory;
use super::coding::rules;
use super::plan::Kind;

/// A group as of the highest entry that any member has ever applied.
#[derive(Default)]
pub struct Shard {
    /// The index of that entry.
    pub applied: u64,
    /// One set, or two during a joint change.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// The parent shard, and the entry that split it.
    pub born: Option<(GroupId, u64)>,
    /// The referenced blobs.
    pub blobs: BTreeMap<BlobId, BlobRow>,
    pub coding: Arc<ShardCoding>,
}

impl Shard {
    /// Whether a node is in any set of voters.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.iter().any(|voters| voters.contains(&node))
    }
}

/// Tracks the committed blobs and the nodes that must store them.
#[derive(Default)]
pub struct Custody {
    /// Every group that has applied an entry.
    pub groups: BTreeMap<GroupId, Shard>,
    pub(super) uploads: UploadedBlobs,
    pub(super) history: CodingHistory,
    acked_by_all: BTreeSet<BlobId>,
    /// The files that each machine had of a new shard's blobs at its split. A fetch may add one later, as an orphan.
    pub(super) links: BTreeSet<(usize, GroupId, BlobId)>,
}

impl Custody {
    /// The voter sets of all groups.
    pub fn voter_sets(&self) -> impl Iterator<Item = &BTreeSet<NodeId>> {
        self.groups.values().flat_map(|shard| &shard.voters)
    }

    /// The referenced blobs of all shards.
    pub fn blobs(&self) -> impl Iterator<Item = (GroupId, BlobId, BlobRow)> {
        self.groups.iter().flat_map(|(group, shard)| shard.blobs.iter().map(|(blob, row)| (*group, *blob, *row)))
    }

    /// Checks the changes of the last tick. `furthest` has each group's highest applied index and a machine that has
    /// reached it. `acked_by_all` has the blobs just acknowledged with `ack=all`.
    pub fn check(
        &mut self,
        cluster: &Cluster,
        furthest: &BTreeMap<GroupId, (u64, usize)>,
        acked_by_all: Vec<BlobId>,
    ) -> Result<(), String> {
        let fragments = self.uploads.check(cluster)?;
        for (&group, &(applied, at)) in furthest {
            if self.groups.get(&group).map_or(0, |shard| shard.applied) == applied {
                continue;
            }
            let shard = read(cluster, at, group, applied)?;
            let before = self.groups.insert(group, shard).unwrap_or_default();
            if cluster.erasure {
                self.check_coding(cluster, group, &before)?;
            }
            let shard = &self.groups[&group];
            let moved = shard.voters != before.voters;
            if moved {
                cluster.journal.note(format!("group {group} has the voters {:?} at entry {applied}", shard.voters));
            }
            for at in (0..cluster.machines.len()).filter(|_| before.applied == 0) {
                let files = cluster.blob_files(at).into_iter().filter(|(_, blob)| shard.blobs.contains_key(blob));
                self.links.extend(files.map(|(directory, blob)| (at, directory, blob)));
            }
            let when = match before.applied {
                0 => "when the shard began",
                _ if moved => "when the voters changed",
                _ => "when it was committed",
            };
            for blob in shard.blobs.keys().filter(|blob| moved || !before.blobs.contains_key(blob)) {
                self.check_blob(cluster, group, *blob, when)?;
            }
        }
        for fragment in fragments {
            self.check_fragment(cluster, &fragment)?;
            self.check_blobs(cluster, &[fragment.blob], &format!("when {} wrote a fragment", name(fragment.at)))?;
        }
        self.acked_by_all.extend(&acked_by_all);
        self.check_blobs(cluster, &acked_by_all, "when ack=all was acknowledged")?;
        for (at, machine) in cluster.machines.iter().enumerate() {
            let deleted = machine.device.take_deleted();
            if !deleted.is_empty() {
                self.check_blobs(cluster, &deleted, &format!("when {} deleted a file", name(at)))?;
            }
        }
        Ok(())
    }

    /// Checks every blob.
    pub fn check_all(&self, cluster: &Cluster, when: &str) -> Result<(), String> {
        self.blobs().try_for_each(|(group, blob, _)| self.check_blob(cluster, group, blob, when))
    }

    fn check_blobs(&self, cluster: &Cluster, blobs: &[BlobId], when: &str) -> Result<(), String> {
        for (group, shard) in &self.groups {
            let mut named = blobs.iter().filter(|blob| shard.blobs.contains_key(blob));
            named.try_for_each(|blob| self.check_blob(cluster, *group, *blob, when))?;
        }
        Ok(())
    }

    fn check_blob(&self, cluster: &Cluster, group: GroupId, blob: BlobId, when: &str) -> Result<(), String> {
        if cluster.decayed.contains(&blob) {
            return check_readable(cluster, group, blob, when);
        }

        let shard = &self.groups[&group];
        let form = |node: NodeId| {
            let file = SimBlobFile::on(cluster, node, group, blob);
            file.filter(|file| file.len == shard.blobs[&blob].len).map(|file| file.form)
        };
        let nodes = || cluster.machines.iter().filter_map(|machine| machine.id).chain(cluster.lost.keys().copied());
        let by_all = self.acked_by_all.contains(&blob);
        // The fragments that a fallback leaves behind are no copies.
        let counts = |form: &BlobForm| *form == BlobForm::Copy || self.history.was_coded(blob);
        let is_enough = |voters: &BTreeSet<NodeId>| {
            // A committed joint change can only end in its new set, and the leader may have appended that already.
            let needed =
                if by_all && Some(voters) == shard.voters.last() { voters.len() } else { voters.len() / 2 + 1 };
            voters.iter().filter_map(|voter| form(*voter)).filter(counts).take(needed).count() == needed
        };
        let rebuilds = |voters: &BTreeSet<NodeId>| {
            rules::every_majority_rebuilds(&voters.iter().map(|voter| form(*voter)).collect::<Vec<_>>())
        };
        let invariant = match cluster.plan.has(Kind::OldLeaders) {
            false if !shard.voters.iter().all(is_enough) => "durable copies",
            false if self.uploads.is_coded(blob) && !shard.voters.iter().all(rebuilds) => "majority rebuilds",
            // During a rolling upgrade, older leaders promote learners that lack blobs.
            true if nodes().all(|node| form(node).is_none()) => "last copy",
            _ => return Ok(()),
        };
        let files: Vec<_> = nodes().filter_map(|node| Some(format!("node {node} had {}", form(node)?))).collect();
        Err(format!(
            "{invariant}: {when}, blob {blob}{} of group {group} at entry {} had the voters {:?}, and {files:?}",
            if by_all { " (ack=all)" } else { "" },
            shard.applied,
            shard.voters
        ))
    }
}

fn check_readable(cluster: &Cluster, group: GroupId, blob: BlobId, when: &str) -> Result<(), String> {
    let files: Vec<_> = cluster.machines.iter().flat_map(|machine| machine.intact_files(group, blob)).collect();
    if rules::rebuilds(files.clone()) {
        return Ok(());
    }
    Err(format!("last copy: {when}, blob {blob} of group {group} became unreadable; its intact files are {files:?}"))
}

/// Reads a group's state from the machine `at`, which has just applied the entry `applied`.
fn read(cluster: &Cluster, at: usize, group: GroupId, applied: u64) -> Result<Shard, String> {
    let unreadable = |why: &str| format!("group {group} cannot be read on {}: {why}", name(at));
    let node = cluster.machines[at].node.lock();
    let node = node.as_ref().ok_or_else(|| unreadable("the node is not running"))?;
    let blobs = node.named_blobs(group).map_err(|error| unreadable(&error.to_string()))?;
    let voters = node.applied_voters(group).ok_or_else(|| unreadable("it has no membership"))?;
    let coding = node.coding_of(group).unwrap_or_default();
    Ok(Shard { applied, voters, born: node.born_of(group), blobs: blobs.into_iter().collect(), coding })
}
