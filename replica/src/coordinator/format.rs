//! Decides whether the format version may be raised: every process of the cluster must read the new one, and the client
//! that needs it must not be anonymous.

use holdfast_wire::bucket::AckMode;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::Actor;
use holdfast_wire::format::KMS_FORMAT;
use holdfast_wire::heartbeat::NodeInfo;
use holdfast_wire::id::GroupId;
use holdfast_wire::request::{FORMAT_NEEDS_SIGNATURE, Request, Response, RootRefusal, RootRequest};
use tokio::time::Instant;

use super::Coordinator;
use crate::group::RaftGroup;
use crate::index::command::Command;

/// Why a format version cannot be used yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatUpgradeBlocked {
    /// A node that is down may run an older release.
    #[error("node {0} does not respond, so its version may be too old for this operation")]
    Silent(String),
    /// A node or gateway of an older release is connected.
    #[error("nodes or gateways of an older version are still connected: upgrade all of them first")]
    Connected,
    /// A new format version ends the option to downgrade, which a caller without credentials must not decide.
    #[error("{FORMAT_NEEDS_SIGNATURE}")]
    Anonymous,
}

/// Checks that every node and gateway reads `format`, and that the current client may raise the cluster
/// to it. Call it on the root leader: every process subscribes to its heartbeats and reports its protocol version in
/// the handshake.
pub fn read_by_all(coordinator: &Coordinator, format: u8) -> Result<(), FormatUpgradeBlocked> {
    if coordinator.format.version() >= u32::from(format) {
        // No older release has been admitted since the version was raised.
        return Ok(());
    }
    if Actor::is_current_anonymous() {
        return Err(FormatUpgradeBlocked::Anonymous);
    }
    if !coordinator.secret.versions().all_support(format) {
        return Err(FormatUpgradeBlocked::Connected);
    }
    let silent = |node: &&NodeInfo| node.id != coordinator.member.id() && coordinator.member.peer(node.id).is_none();
    match coordinator.member.layout().nodes.iter().find(silent) {
        Some(node) => Err(FormatUpgradeBlocked::Silent(node.name.clone())),
        None => Ok(()),
    }
}

/// Has the root leader raise the format version for keys in a KMS, unless this node is at that version already. Returns
/// the reason if that is not possible yet.
pub async fn raise_for_kms(coordinator: &Coordinator, deadline: Instant) -> Result<Option<String>, CallError> {
    raise(coordinator, KMS_FORMAT, RootRequest::RaiseKmsFormat, deadline).await
}

/// Raises the format version of the cluster, and then that of a shard which this node leads, to `format`, which is at
/// least 4. Returns the reason if that is not possible yet.
pub async fn raise_shard(
    coordinator: &Coordinator,
    shard: &RaftGroup,
    format: u8,
    deadline: Instant,
) -> Result<Option<String>, CallError> {
    match raise(coordinator, format, RootRequest::RaiseFormat { format }, deadline).await? {
        None => propose_raise(shard, format, deadline).await.map(|()| None),
        blocked => Ok(blocked),
    }
}

/// Raises the format version of one group. Every process must be known to read it.
pub(super) async fn propose_raise(group: &RaftGroup, format: u8, deadline: Instant) -> Result<(), CallError> {
    if group.index().reader().format().map_err(CallError::unavailable)? < format {
        match group.propose(None, Command::RaiseFormat { format }, AckMode::Majority, deadline).await {
            Ok(_) => {}
            Err(error @ CallError::NotLeader { .. }) => return Err(error),
            // An unknown outcome is not that of the write which needs the format.
            Err(error) => return Err(CallError::unavailable(error)),
        }
    }
    Ok(())
}

async fn raise(
    coordinator: &Coordinator,
    format: u8,
    request: RootRequest,
    deadline: Instant,
) -> Result<Option<String>, CallError> {
    if coordinator.format.version() >= u32::from(format) {
        return Ok(None);
    }
    match coordinator.member.router().ask_leader(GroupId::ROOT, &Request::root_for_client(request), deadline).await {
        Ok(Response::Done) => Ok(None),
        Ok(Response::RootRefused(RootRefusal::KmsTooEarly(reason))) => Ok(Some(reason)),
        Ok(_) => Err(CallError::Malformed { reason: "unexpected response type".to_owned() }),
        // The root leader runs a release that does not know the request.
        Err(CallError::Malformed { .. }) => Ok(Some(FormatUpgradeBlocked::Connected.to_string())),
        // Whatever happened to this request, the write that caused it was not applied.
        Err(error) => Err(CallError::unavailable(error)),
    }
}
