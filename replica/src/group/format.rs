//! The one gate for the data format: a group is raised to the cluster's format before any other proposal, and no other
//! command may need more.

use holdfast_wire::error::CallError;
use holdfast_wire::format::BASELINE;
use tokio::time::Instant;

use super::RaftGroup;
use crate::index::command::Command;

impl RaftGroup {
    /// The format that the group should have: the cluster's, or at least the one that every possible peer reads.
    pub fn due_format(&self) -> u8 {
        self.format.cluster().unwrap_or_default().max(BASELINE)
    }

    /// Makes a format that the root group has committed due at once, without waiting for a heartbeat to report it.
    pub fn adopt_format(&self, committed: Option<u8>) -> Result<(), CallError> {
        committed.map_or(Ok(()), |format| self.format.adopt(format)).map_err(CallError::unavailable)
    }

    /// Raises the group to at least `format`, which every process must read. This member must lead unless the group has
    /// that format already.
    pub async fn raise_format(&self, format: u8, deadline: Instant) -> Result<(), CallError> {
        if self.index.format() < format {
            let leadership = self.leadership()?;
            let command = Command::raising_to(format);
            self.timers.wake().await?;

            // The append would raise the directory too, but the leader would send no heartbeats during those syncs.
            self.format.need_on(&self.index_syncs, command.format().into()).await.map_err(CallError::unavailable)?;
            self.submit(leadership, None, command, deadline).await?;
        }
        Ok(())
    }

    /// Must pass before `command` is proposed. After an error, the command has not been applied.
    pub(super) async fn admit_format(&self, command: &Command, deadline: Instant) -> Result<(), CallError> {
        let due = self.due_format();
        let format = self.index.format();
        if format < due {
            Box::pin(self.raise_format(due, deadline)).await.map_err(|error| match error {
                CallError::NotLeader { .. } => error,
                // An unknown outcome is that of the raise, and not that of the command.
                error => CallError::unavailable(error),
            })?;
        }

        let needed = command.format();
        let format = format.max(due);
        if needed > format {
            return Err(CallError::unavailable(format!(
                "this request needs data format {needed}, and the cluster has format {format}: run `holdfast cluster \
                 finalize`"
            )));
        }
        Ok(())
    }
}
