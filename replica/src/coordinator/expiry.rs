//! Pauses and resumes expiry. The root group commits the change, every shard gets a copy, and the root group then records
//! that it is no longer pending.

use holdfast_wire::bucket::AckMode;
use holdfast_wire::error::CallError;
use holdfast_wire::expiry::ExpirySwitch;
use holdfast_wire::id::{GroupId, RequestId};
use holdfast_wire::request::Response;
use tokio::time::Instant;

use super::buckets::everywhere;
use super::reads::fresh;
use super::{Coordinator, propose};
use crate::index::command::{Command, RootCommand};

pub async fn read(coordinator: &Coordinator, deadline: Instant) -> Result<Response, CallError> {
    Ok(Response::Expiry(fresh(coordinator, deadline).await?.index().expiry()))
}

pub async fn switch(
    coordinator: &Coordinator,
    request: RequestId,
    paused: bool,
    deadline: Instant,
) -> Result<Response, CallError> {
    propose(&coordinator.member, Some(request), RootCommand::SwitchExpiry { paused }, deadline).await?;
    coordinator.install_expiry(deadline).await.map(Response::Expiry)
}

impl Coordinator {
    /// Completes a pending change, and returns the switch that has reached every shard.
    pub async fn install_expiry(&self, deadline: Instant) -> Result<ExpirySwitch, CallError> {
        let root = self.member.group(GroupId::ROOT)?;
        let decided = root.index().expiry();
        let installed = ExpirySwitch { is_pending: false, ..decided };

        if decided.is_pending {
            let command = Command::InstallExpiry(installed);
            everywhere(self, &command, deadline).await?;
            root.propose(None, command, AckMode::Majority, deadline).await?;
        }
        Ok(installed)
    }
}
