//! Reads the switch of erasure coding from the root group.

use holdfast_wire::erasure::ErasureSetting;
use holdfast_wire::request::{Response, RootRequest};

use super::{RouteError, Router};

impl Router {
    /// Fails while the root group is down or runs a release without erasure coding.
    pub async fn erasure(&self) -> Result<ErasureSetting, RouteError> {
        match self.core.ask_root(RootRequest::Erasure, self.core.deadline()).await? {
            Response::Erasure(setting) => Ok(setting),
            other => Err(self.core.unexpected_response(&other)),
        }
    }
}
