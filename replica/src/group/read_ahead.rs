//! Lets the leader [load the rows](crate::raft::read_ahead) of a command before it proposes it.

use holdfast_wire::error::CallError;
use holdfast_wire::request::Write;
use tokio::time::Instant;

use super::RaftGroup;
use crate::index::Lookup;
use crate::index::command::Command;

impl RaftGroup {
    /// Precedes the leader's checks of a client's write, which read the same rows.
    pub(crate) async fn read_ahead_of_write(&self, write: &Write, deadline: Instant) -> Result<(), CallError> {
        if !self.read_ahead.is_due(matches!(write, Write::Delete { keys, .. } if keys.len() > 1)) {
            return Ok(());
        }
        Box::pin(self.read_ahead.before_proposal(Lookup::of_write(write), deadline)).await
    }

    /// Does nothing unless the command is an expiry or a purge.
    pub(super) async fn read_ahead_of_cleanup(&self, command: &Command, deadline: Instant) -> Result<(), CallError> {
        if !command.is_cleanup() || !self.read_ahead.is_due(true) {
            return Ok(());
        }
        let lookups = self.index.lookups(command, self.clock.time().earliest_ms());
        Box::pin(self.read_ahead.before_proposal(lookups, deadline)).await
    }
}
