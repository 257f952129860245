//! Checks that every process of the cluster reads a format version before anything is stored in it.

use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::NodeInfo;
use holdfast_wire::id::GroupId;
use holdfast_wire::kms_format;
use holdfast_wire::request::{Request, Response, RootRefusal, RootRequest};
use tokio::time::Instant;

use super::Coordinator;

/// Why a format version cannot be used yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatUpgradeBlocked {
    /// A node that is down may run an older release.
    #[error("node {0} does not respond, so its version may be too old for this operation")]
    Silent(String),
    /// A node or gateway of an older release is connected.
    #[error("nodes or gateways of an older version are still connected: upgrade all of them first")]
    Connected,
}

/// Checks that every node and gateway reads format version `form`. Call it on the root leader: every process
/// subscribes to its heartbeats and reports its protocol version in the handshake.
pub fn read_by_all(coordinator: &Coordinator, form: u8) -> Result<(), FormatUpgradeBlocked> {
    if coordinator.format.form() >= u32::from(form) {
        // No older release has been admitted since the version was raised.
        return Ok(());
    }
    if !coordinator.secret.versions().all_support(form) {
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
    if coordinator.format.form() >= u32::from(kms_format::FORMAT) {
        return Ok(None);
    }
    let request = Request::Root(RootRequest::RaiseKmsFormat);
    match coordinator.member.router().ask_leader(GroupId::ROOT, &request, deadline).await {
        Ok(Response::Done) => Ok(None),
        Ok(Response::RootRefused(RootRefusal::KmsTooEarly(reason))) => Ok(Some(reason)),
        Ok(_) => Err(CallError::Malformed { reason: "unexpected response type".to_owned() }),
        // The root leader runs a release that does not know the request.
        Err(CallError::Malformed { .. }) => Ok(Some(FormatUpgradeBlocked::Connected.to_string())),
        // Whatever happened to this request, the write that caused it was not applied.
        Err(error) => Err(CallError::unavailable(error)),
    }
}
