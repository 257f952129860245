//! The circumstances in which a leader may code or decode. A step ends as soon as they change.

use std::collections::BTreeSet;

use holdfast_wire::erasure::{CodeWidth, CodingWait};
use holdfast_wire::id::NodeId;
use holdfast_wire::planted::PlantedBug;

use crate::erasure::{Erasure, seats};
use crate::group::RaftGroup;
use crate::raft::types::{LeaderId, LogId};

/// A shard whose voters all live and are its only members, and in which nothing else is about to change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CodingStanding {
    leadership: LeaderId,
    membership: Option<LogId>,
    pub voters: BTreeSet<NodeId>,
    /// The code that the switch and the number of voters call for.
    pub goal: CodeWidth,
}

impl CodingStanding {
    /// The shard's standing under `leadership` while the switch is `enabled`, or what it is waiting for.
    pub fn of(erasure: &Erasure, group: &RaftGroup, leadership: LeaderId, enabled: bool) -> Result<Self, CodingWait> {
        // Read the barrier first: it becomes invalid as soon as the membership reflects the change.
        if group.sealed_barrier().is_some() || group.leadership().ok() != Some(leadership) {
            return Err(CodingWait::Changing);
        }
        let (member, membership, coding) = (&erasure.custody.member, group.membership(), group.index().coding());
        let [voters] = &membership.sets[..] else { return Err(CodingWait::Changing) };
        let voters: BTreeSet<NodeId> = voters.iter().copied().map(NodeId).collect();
        let layout = member.layout();
        let place = layout.map.group(group.id()).ok_or(CodingWait::Changing)?;
        let wanted: BTreeSet<NodeId> = place.voters.iter().copied().collect();
        match seats::refusal(&coding, &voters, &wanted) {
            Some(refusal) if enabled => return Err(refusal),
            None if wanted != voters => return Err(CodingWait::Changing),
            // Decoding goes on despite a refusal, because the map gets its way once the seats are gone.
            Some(_) | None => {}
        }
        let seated = coding.seats.is_empty() || coding.seats.keys().eq(&voters);
        if membership.nodes != voters || !seated || group.index().planned().is_some() {
            return Err(CodingWait::Changing);
        }
        let goal = match enabled {
            true => CodeWidth::for_voters(voters.len()).ok_or(CodingWait::VoterCount)?,
            false => CodeWidth::COPIES,
        };
        let away = voters.iter().copied().find(|voter| *voter != member.id() && member.peer(*voter).is_none());
        match away.filter(|_| !PlantedBug::CodedOnMajority.is_planted()) {
            Some(voter) => Err(CodingWait::Away(voter)),
            None => Ok(Self { leadership, membership: membership.id, voters, goal }),
        }
    }

    /// Whether nothing has changed since.
    pub fn holds(&self, erasure: &Erasure, group: &RaftGroup) -> bool {
        let now = erasure.coding.switch().map(|enabled| Self::of(erasure, group, self.leadership, enabled));
        matches!(now, Some(Ok(now)) if now == *self)
    }
}
