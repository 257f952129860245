//! What the membership worker knows about a group during one leadership.
//!
//! Only that worker proposes seats, codes and members, one step at a time. So the applied state has all earlier steps,
//! unless they came from another leader or their outcome is unknown. In both cases an empty entry settles them first.

use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::BlobId;
use tokio::time::Instant;

use crate::group::RaftGroup;
use crate::index::command::{Command, CommandOutcome};
use crate::raft::types::LeaderId;

const TIMEOUT: Duration = Duration::from_secs(3);

/// The state of one leadership.
pub struct GroupLead {
    pub leadership: LeaderId,
    knowledge: LogKnowledge,
    /// When coding takes its next step.
    pub next_step: Instant,
    /// The last blob that was considered for decoding.
    pub decoded_to: Option<BlobId>,
    /// The blobs that were decoded for another code, and have not been offered to the voters again.
    pub decoded: Vec<BlobId>,
}

/// How much of the log the applied state is known to cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LogKnowledge {
    Nothing,
    /// The entries of earlier leaders are applied.
    Inherited,
    /// A step may still be on its way into the log.
    InDoubt,
    Settled,
}

impl GroupLead {
    pub fn new(leadership: LeaderId) -> Self {
        let knowledge = LogKnowledge::Nothing;
        Self { leadership, knowledge, next_step: Instant::now(), decoded_to: None, decoded: Vec::new() }
    }

    /// Makes sure that the applied state has all seats and codes that the log will ever have from earlier steps. A
    /// shard without seats gets no entry for that, unless the caller `will_code`.
    pub async fn settle(&mut self, group: &RaftGroup, will_code: bool) -> Result<(), CallError> {
        let deadline = Instant::now() + TIMEOUT;
        if self.knowledge == LogKnowledge::Nothing {
            group.wait_applied(group.log().state().last.map_or(0, |last| last.index), deadline).await?;
            self.knowledge = LogKnowledge::Inherited;
        }
        let involved = will_code || !group.index().coding().seats.is_empty();
        if self.knowledge == LogKnowledge::InDoubt || self.knowledge == LogKnowledge::Inherited && involved {
            self.propose(group, Command::Collect { before_ms: 0 }).await?;
        }
        Ok(())
    }

    pub fn is_in_doubt(&self) -> bool {
        self.knowledge == LogKnowledge::InDoubt
    }

    /// Notes that a change of members has failed, perhaps after it was submitted.
    pub fn doubt(&mut self) {
        if self.knowledge == LogKnowledge::Settled {
            self.knowledge = LogKnowledge::InDoubt;
        }
    }

    /// Commits and applies `command` within this leadership. Cancel safe.
    pub async fn propose(&mut self, group: &RaftGroup, command: Command) -> Result<(), CallError> {
        self.knowledge = LogKnowledge::InDoubt;
        let proposed = group.propose_in(self.leadership, None, command, Instant::now() + TIMEOUT).await?;
        self.knowledge = LogKnowledge::Settled;
        match proposed.outcome {
            CommandOutcome::Done => Ok(()),
            _ => Err(CallError::Unavailable { reason: "the shard has rejected the seats or the code".to_owned() }),
        }
    }
}
