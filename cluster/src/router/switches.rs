//! Reads the switches of erasure coding and of expiry from the root group.

use std::time::Duration;

use holdfast_wire::erasure::ErasureSetting;
use holdfast_wire::error::CallError;
use holdfast_wire::expiry::ExpirySwitch;
use holdfast_wire::id::GroupId;
use holdfast_wire::request::{Request, Response, RootRequest};
use holdfast_wire::service::Body;

use super::Router;

const SWITCH_ATTEMPT: Duration = Duration::from_secs(1);

impl Router {
    pub async fn erasure(&self) -> Result<ErasureSetting, CallError> {
        match self.read_switch(RootRequest::Erasure).await? {
            Response::Erasure(setting) => Ok(setting),
            _ => Err(unexpected_response()),
        }
    }

    pub async fn expiry(&self) -> Result<ExpirySwitch, CallError> {
        holdfast_wire::needed_for_protocol!(5);
        match self.read_switch(RootRequest::Expiry).await {
            Ok(Response::Expiry(switch)) => Ok(switch),
            Ok(_) => Err(unexpected_response()),
            // A release that does not know the request cannot be part of a paused cluster.
            Err(CallError::OlderPeer { .. }) => Ok(ExpirySwitch::default()),
            Err(error) => Err(error),
        }
    }

    /// Makes one short attempt at the root leader. No client waits for it, so the router's metrics do not count it.
    async fn read_switch(&self, request: RootRequest) -> Result<Response, CallError> {
        let view = self.core.view();
        let link = view.leader(GroupId::ROOT).and_then(|leader| view.link(leader.node).cloned());
        let link = link.ok_or(CallError::NotLeader { leader: None })?;

        let (answer, _) = link.call(Request::Root(request), Body::empty());
        match tokio::time::timeout(SWITCH_ATTEMPT, answer).await {
            Ok(answer) => answer.map(|(response, _)| response),
            Err(_) => Err(CallError::Unknown { reason: format!("no response within {SWITCH_ATTEMPT:?}") }),
        }
    }
}

fn unexpected_response() -> CallError {
    CallError::Malformed { reason: "unexpected response type".to_owned() }
}
