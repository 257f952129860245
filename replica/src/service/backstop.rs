//! Refuses new work when a node's queues are far longer than gateways let them grow. That takes gateways of release
//! 0.3.0, or very many at once.

use std::time::Duration;

use holdfast_cluster::membership::MembershipView;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::object::NewBody;
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use holdfast_wire::request::Write;
use tokio::time::Instant;

use super::Handler;
use crate::group::LEAD_MAX;

/// The most uploads and fallbacks on one node.
const BLOBS_MAX: usize = 4096;
/// The most entries of a group that are not applied yet.
const ENTRIES_MAX: u64 = 2 * LEAD_MAX;

/// Checks an upload before its first byte. Fragments need the disks of all voters.
pub fn check_upload(handler: &Handler, group: GroupId, is_coded: bool) -> Result<(), CallError> {
    if handler.custody.blobs.blobs_in_progress() >= BLOBS_MAX {
        return Err(CallError::Overloaded);
    }
    check_disks(&handler.member.view(), group, is_coded)
}

/// Checks a write before it is proposed. One that ends an upload is never refused, because its data is stored already.
pub fn check_write(handler: &Handler, group: GroupId, write: &Write) -> Result<(), CallError> {
    if matches!(write.new_body(), Some(NewBody::Blob { .. }))
        || matches!(write, Write::CompleteUpload(_) | Write::AbortUpload { .. })
    {
        return Ok(());
    }

    let view = handler.member.view();
    let status = view.node(handler.member.id()).and_then(|node| node.status(group));
    if status.is_some_and(|status| status.last_log > status.applied + ENTRIES_MAX) {
        return Err(CallError::Overloaded);
    }
    check_disks(&view, group, false)
}

fn check_disks(view: &MembershipView, group: GroupId, needs_all: bool) -> Result<(), CallError> {
    let now = Instant::now();
    let voters = view.acting_voters(group);
    let delay_ms = |voter: NodeId| view.pressure(voter, now).map_or(0, |pressure| pressure.backlog.delay_ms);
    let is_overloaded = |voter: &&NodeId| Duration::from_millis(delay_ms(**voter).into()) > PROGRESS_TIMEOUT;
    let overloaded = voters.iter().filter(is_overloaded).count();
    if overloaded == 0 {
        return Ok(());
    }

    let alive = voters.iter().filter(|voter| view.alive(**voter, now).is_some()).count();
    if needs_all || alive - overloaded <= voters.len() / 2 { Err(CallError::Overloaded) } else { Ok(()) }
}
