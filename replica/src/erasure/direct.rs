//! Decides whether an upload is stored directly as fragments, and whether its write may be committed as coded.
//!
//! The [`plan`] is only a guess at what will succeed. Safety rests on the leader's count (`service/admission.rs`),
//! on its permit, and on `apply`.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::erasure::{CodeWidth, Seat, UPLOAD_LEN_MAX};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Erasure;
use crate::blob::format::BLOCK;
use crate::blob::{BlobForm, HeldBlob};
use crate::custody::{Custody, share};
use crate::group::RaftGroup;
use crate::log::SLOW_P99_US;

/// After a fallback, this node sends the shard's uploads as copies for this long.
const COOLDOWN: Duration = Duration::from_secs(10);
/// A slow disk is tolerated unless it is this many times slower than the fastest voter's. If all disks are busy, copies
/// would only make them busier.
const SLOWDOWN_MAX: u64 = 4;

/// The fragments of an upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectPlan {
    pub k: CodeWidth,
    /// The seat of every voter.
    pub seats: BTreeMap<NodeId, Seat>,
}

impl DirectPlan {
    pub fn voters(&self) -> Vec<NodeId> {
        self.seats.keys().copied().collect()
    }

    /// The voters that have their fragment or a copy, among nodes that have these files.
    pub fn served_by(&self, found: &[(NodeId, HeldBlob)]) -> Vec<NodeId> {
        let serves = |node: &NodeId, form: BlobForm| {
            self.seats.get(node).is_some_and(|seat| share::serves(form, share::called_for(self.k, Some(*seat))))
        };
        found.iter().filter(|(node, held)| serves(node, held.form)).map(|(node, _)| *node).collect()
    }
}

/// When each shard last fell back to copies on this node.
#[derive(Default)]
pub(super) struct Fallbacks(Mutex<BTreeMap<GroupId, Instant>>);

/// The fragments in which to store an upload of `len` bytes; `None` if it is to be stored in copies.
pub fn plan(erasure: &Erasure, group: &RaftGroup, len: u64) -> Option<DirectPlan> {
    if len <= BLOCK as u64 || len > UPLOAD_LEN_MAX {
        return None;
    }
    let plan = seated(erasure, group)?;
    let (voters, layout) = (plan.voters(), erasure.custody.member.layout());
    let wanted = &layout.map.group(group.id())?.voters;
    let stays = wanted.len() == voters.len() && wanted.iter().all(|voter| voters.contains(voter));
    let cooling = erasure.fallbacks.0.lock().get(&group.id()).is_some_and(|at| at.elapsed() < COOLDOWN);
    (stays && !cooling && is_steady(group, &voters) && are_healthy(&erasure.custody, &voters)).then_some(plan)
}

/// Records that an upload of fragments had to fall back to copies.
pub fn fell_back(erasure: &Erasure, group: GroupId) {
    let mut fallbacks = erasure.fallbacks.0.lock();
    fallbacks.retain(|_, at| at.elapsed() < COOLDOWN);
    fallbacks.insert(group, Instant::now());
}

/// The fragments with which the leader may commit a write as coded at present.
pub fn admissible(erasure: &Erasure, group: &RaftGroup) -> Option<DirectPlan> {
    seated(erasure, group).filter(|plan| is_steady(group, &plan.voters()) || PlantedBug::SeatsUnchecked.is_planted())
}

fn seated(erasure: &Erasure, group: &RaftGroup) -> Option<DirectPlan> {
    if erasure.coding.switch() != Some(true) {
        return None;
    }
    let coding = group.index().coding();
    Some(DirectPlan { k: CodeWidth::for_voters(coding.seats.len())?, seats: coding.seats.clone() })
}

/// Whether `voters` are the only members, and neither a voter change nor a split is under way.
fn is_steady(group: &RaftGroup, voters: &[NodeId]) -> bool {
    // Read the barrier first: it becomes invalid as soon as the membership reflects the change.
    group.sealed_barrier().is_none() && group.has_only(voters) && group.index().planned().is_none()
}

/// Whether all `voters` are alive and upgraded, and no disk is full or would hold up the others.
fn are_healthy(custody: &Custody, voters: &[NodeId]) -> bool {
    let (view, now) = (custody.member.view(), Instant::now());
    let (mut fastest, mut slowest) = (u64::MAX, 0);
    for &voter in voters {
        match view.alive(voter, now) {
            Some(heartbeat) if heartbeat.takes_fragments && !heartbeat.full => {
                let sync_us = u64::from(heartbeat.load.sync_us);
                (fastest, slowest) = (fastest.min(sync_us), sync_us.max(slowest));
            }
            None if voter == custody.member.id() => {}
            Some(_) | None => return false,
        }
    }
    slowest <= SLOW_P99_US.max(fastest.saturating_mul(SLOWDOWN_MAX))
}
