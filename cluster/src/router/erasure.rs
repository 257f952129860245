//! Reads the switch of erasure coding from the root group.

use std::time::Duration;

use holdfast_wire::erasure::ErasureSetting;
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::request::{Request, Response, RootRequest};
use holdfast_wire::service::Body;

use super::Router;

const SWITCH_ATTEMPT: Duration = Duration::from_secs(1);

impl Router {
    /// Makes one short attempt at the root leader. No client waits for it, so the router's metrics do not count it.
    pub async fn erasure(&self) -> Result<ErasureSetting, CallError> {
        let view = self.core.view();
        let link = view.leader(GroupId::ROOT).and_then(|leader| view.link(leader.node).cloned());
        let link = link.ok_or(CallError::NotLeader { leader: None })?;
        let (answer, _) = link.call(Request::Root(RootRequest::Erasure), Body::empty());
        match tokio::time::timeout(SWITCH_ATTEMPT, answer).await {
            Ok(Ok((Response::Erasure(setting), _))) => Ok(setting),
            Ok(Ok(_)) => Err(CallError::Malformed { reason: "unexpected response type".to_owned() }),
            // A release that does not know the request has no erasure coding.
            Ok(Err(CallError::Malformed { .. })) => Ok(ErasureSetting::default()),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(CallError::Unknown { reason: format!("no response within {SWITCH_ATTEMPT:?}") }),
        }
    }
}
