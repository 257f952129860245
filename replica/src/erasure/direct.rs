//! Decides whether an upload is stored directly as fragments, and whether its write may be committed as coded.
//!
//! The [`plan`] is only a guess at what will succeed. Safety rests on the leader's count (`service/admission.rs`),
//! on its permit, and on `apply`.

pub use holdfast_fragments::direct::DirectPlan;
use holdfast_fragments::direct::{CopyReason, is_codable};
use holdfast_wire::erasure::CodeWidth;
use holdfast_wire::id::NodeId;
use holdfast_wire::planted::PlantedBug;
use tokio::time::Instant;

use super::Erasure;
use crate::blob::{BlobForm, HeldBlob};
use crate::custody::{Custody, share};
use crate::group::RaftGroup;

/// The voters of `plan` that have their fragment or a copy, among nodes that have these files.
pub fn served_by(plan: &DirectPlan, found: &[(NodeId, HeldBlob)]) -> Vec<NodeId> {
    let serves = |node: &NodeId, form: BlobForm| {
        plan.seats.get(node).is_some_and(|seat| share::serves(form, share::called_for(plan.k, Some(*seat))))
    };
    found.iter().filter(|(node, held)| serves(node, held.form)).map(|(node, _)| *node).collect()
}

/// The fragments in which to store an upload of `len` bytes.
///
/// # Errors
/// The reason for copies. There is none if erasure coding is off or the blob is too short for it.
pub fn plan(erasure: &Erasure, group: &RaftGroup, len: Option<u64>) -> Result<DirectPlan, Option<CopyReason>> {
    if erasure.coding.switch() != Some(true) || len.is_some_and(|len| !is_codable(len)) {
        return Err(None);
    }
    len.ok_or(CopyReason::UnknownLength)?;

    let member = &erasure.custody.member;
    let plan = seated(erasure, group).ok_or(CopyReason::NoSeats)?;
    let voters = plan.voters();
    check_steady(group, &voters)?;
    let stays = |wanted: &[NodeId]| wanted.len() == voters.len() && wanted.iter().all(|voter| voters.contains(voter));
    if !member.layout().map.group(group.id()).is_some_and(|place| stays(&place.voters)) {
        return Err(Some(CopyReason::Moving));
    }

    check_health(&erasure.custody, &voters)?;
    if erasure.outcomes.is_cooling(group.id(), Instant::now()) {
        return Err(Some(CopyReason::Cooldown));
    }
    Ok(plan)
}

/// The fragments with which the leader may commit a write as coded at present.
pub fn admissible(erasure: &Erasure, group: &RaftGroup) -> Option<DirectPlan> {
    seated(erasure, group)
        .filter(|plan| check_steady(group, &plan.voters()).is_ok() || PlantedBug::SeatsUnchecked.is_planted())
}

fn seated(erasure: &Erasure, group: &RaftGroup) -> Option<DirectPlan> {
    if erasure.coding.switch() != Some(true) {
        return None;
    }
    let coding = group.index().coding();
    Some(DirectPlan { k: CodeWidth::for_voters(coding.seats.len())?, seats: coding.seats.clone() })
}

/// Checks that `voters` are the only members, and that neither a voter change nor a split is under way.
fn check_steady(group: &RaftGroup, voters: &[NodeId]) -> Result<(), CopyReason> {
    // Read the barrier first: it becomes invalid as soon as the membership reflects the change.
    if group.sealed_barrier().is_some() || !group.has_only(voters) {
        return Err(CopyReason::Moving);
    }
    if group.index().planned().is_some() { Err(CopyReason::Splitting) } else { Ok(()) }
}

/// Checks that all `voters` are alive, and that none is full or slow. Even slow reads would delay the count.
fn check_health(custody: &Custody, voters: &[NodeId]) -> Result<(), CopyReason> {
    let view = custody.member.view();
    let now = Instant::now();
    voters.iter().try_for_each(|&voter| match view.alive(voter, now) {
        None if voter == custody.member.id() => Ok(()),
        None => Err(CopyReason::VoterDown),
        Some(heartbeat) if heartbeat.full => Err(CopyReason::DiskFull),
        Some(_) if view.slow_resource(voter, now).is_some() => Err(CopyReason::SlowDisk),
        Some(_) => Ok(()),
    })
}
