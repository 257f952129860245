//! The verifications that handover tests demand of this node: it reads all of a group's data, and what it finds bad goes
//! to repair. `task::scrub::handover` does the reading.
//!
//! A result is not a property of the group. It belongs to one demand, so each handover finds all damage that is older
//! than the change of members. It lasts while the test is repeated, and expires when the test waits for something else.
//! Nothing is stored, so a restart begins again.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::handover::{Requester, Unverified};
use holdfast_wire::id::{GroupId, NodeId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::Custody;
use super::report;
use crate::protocol::{Demand, VERIFY, VerifiedReport};

/// How long a request waits for the reading to end.
const WAIT: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_millis(1200);
/// A result that nobody asks for expires after this time, or after as long as it took if that is longer. A failure
/// expires then even if it is asked for.
const IDLE_MIN: Duration = Duration::from_secs(90);
/// A command needs the results of many groups at once, and is held up by any of them. Its results therefore outlast this
/// multiple of the time that they took, up to [`AGE_MAX`].
const COMMAND_IDLE_FACTOR: u32 = 1000;
/// A result that is older than this is no longer renewed for a node that is about to delete.
const AGE_MAX: Duration = Duration::from_secs(24 * 3600);

/// One reading of a group. It also serves the demands for the same membership that arrive while it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pass {
    pub group: GroupId,
    membership: u64,
}

#[derive(Default)]
pub struct Verifications {
    state: Mutex<VerificationState>,
    /// Notified when there is a new demand.
    pub work: Notify,
    finished: Notify,
}

#[derive(Default)]
struct VerificationState {
    demands: BTreeMap<Demand, DemandState>,
    /// The pass that is under way, and the number of blobs that it has read.
    running: Option<(Pass, u64)>,
    /// The groups whose last pass has failed, and why.
    failures: BTreeMap<GroupId, String>,
}

enum DemandState {
    Waiting { since: Instant },
    Finished { result: Result<(), String>, at: Instant, lifetime: Duration, expires: Instant },
}

impl Verifications {
    /// Registers or renews a demand on a group that has `blobs` blobs, and returns how far it is.
    fn poll(&self, demand: Demand, blobs: u64) -> Result<(), Unverified> {
        let now = Instant::now();
        let mut state = self.state.lock();
        state.demands.retain(|_, state| !matches!(state, DemandState::Finished { expires, .. } if *expires <= now));

        let read = state.running.filter(|(pass, _)| pass.group == demand.group).map_or(0, |(_, read)| read);
        match state.demands.entry(demand).or_insert(DemandState::Waiting { since: now }) {
            DemandState::Waiting { .. } => {
                self.work.notify_one();
                Err(Unverified::Reading(blobs.saturating_sub(read)))
            }
            DemandState::Finished { result: Ok(()), at, lifetime, expires } => {
                if demand.requester == Requester::Command || at.elapsed() < AGE_MAX {
                    *expires = now + *lifetime;
                }
                Ok(())
            }
            DemandState::Finished { result: Err(error), .. } => Err(Unverified::Failed(error.clone())),
        }
    }

    /// Begins a pass over the group that has waited longest.
    pub fn begin(&self) -> Option<Pass> {
        let mut state = self.state.lock();
        let waiting = state.demands.iter().filter_map(|(demand, state)| match state {
            DemandState::Waiting { since } => Some((*since, demand.group)),
            DemandState::Finished { .. } => None,
        });
        let (_, group) = waiting.min()?;

        let of_group = state.demands.keys().filter(|demand| demand.group == group);
        let pass = Pass { group, membership: of_group.map(|demand| demand.membership).max()? };
        state.running = Some((pass, 0));
        Some(pass)
    }

    /// Counts a blob that the pass has read. Returns their number, or `None` if this node has left the group.
    pub fn count_blob(&self) -> Option<u64> {
        let mut state = self.state.lock();
        let (_, read) = state.running.as_mut()?;
        *read += 1;
        Some(*read)
    }

    /// Ends the pass. Repair must know of all its findings by now.
    pub fn finish(&self, result: Result<(), String>) {
        let mut state = self.state.lock();
        let Some((pass, _)) = state.running.take() else { return };
        match &result {
            Ok(()) => state.failures.remove(&pass.group),
            Err(error) => state.failures.insert(pass.group, error.clone()),
        };

        for (demand, state) in &mut state.demands {
            if demand.group == pass.group
                && demand.membership <= pass.membership
                && let DemandState::Waiting { since } = *state
            {
                let at = Instant::now();
                let is_for_command = demand.requester == Requester::Command && result.is_ok();
                let factor = if is_for_command { COMMAND_IDLE_FACTOR } else { 1 };
                let lifetime = (factor * (at - since)).clamp(IDLE_MIN, AGE_MAX);
                *state = DemandState::Finished { result: result.clone(), at, lifetime, expires: at + lifetime };
            }
        }
        self.finished.notify_waiters();
    }

    /// Why the last pass over one of the groups has failed, if any has.
    pub fn failure(&self) -> Option<String> {
        self.state.lock().failures.values().next().cloned()
    }

    /// Drops the demands and the pass of a group that this node has left.
    pub fn forget(&self, group: GroupId) {
        let mut state = self.state.lock();
        state.demands.retain(|demand, _| demand.group != group);
        state.failures.remove(&group);
        state.running.take_if(|(pass, _)| pass.group == group);
    }
}

/// Demands a verification of a member, which may be this node. Returns `None` if it does not respond.
pub(super) async fn ask(custody: &Custody, member: NodeId, demand: Demand) -> Option<VerifiedReport> {
    custody.member.call(member, VERIFY, &demand, TIMEOUT).await.ok()
}

/// Handles [`VERIFY`].
pub async fn respond(custody: &Custody, demand: Demand) -> Result<VerifiedReport, CallError> {
    let verifications = &custody.verifications;
    let blobs = custody.member.group(demand.group)?.index().blob_totals().map_or(0, |totals| totals.blobs);
    let reading = async {
        loop {
            let finished = verifications.finished.notified();
            if !matches!(verifications.poll(demand, blobs), Err(Unverified::Reading(_))) {
                return;
            }
            finished.await;
        }
    };
    let _ = timeout(WAIT, reading).await;

    // The report is made last, so that it has the findings.
    match verifications.poll(demand, blobs) {
        Ok(()) => report::own(custody, demand.group).map(Ok),
        Err(unverified) => Ok(Err(unverified)),
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const DEMAND: Demand =
        Demand { group: GroupId(1), membership: 5, leaving: NodeId(3), requester: Requester::Command };
    const UNREAD: Result<(), Unverified> = Err(Unverified::Reading(9));

    fn begun() -> Verifications {
        let verifications = Verifications::default();
        assert_eq!(verifications.poll(DEMAND, 9), UNREAD);
        verifications.begin().unwrap();
        verifications
    }

    #[tokio::test(start_paused = true)]
    async fn a_pass_serves_neither_a_later_membership_nor_a_later_demand() {
        let verifications = begun();
        let joining = Demand { leaving: NodeId(4), ..DEMAND };
        let changed = Demand { membership: 6, ..DEMAND };
        let late = Demand { requester: Requester::Node { started_ms: 1 }, ..DEMAND };
        assert_eq!([joining, changed].map(|demand| verifications.poll(demand, 9)), [UNREAD, UNREAD]);

        verifications.finish(Ok(()));
        let states = [DEMAND, joining, changed, late].map(|demand| verifications.poll(demand, 9));
        assert_eq!(states, [Ok(()), Ok(()), UNREAD, UNREAD]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_result_lasts_only_while_it_is_asked_for() {
        let verifications = begun();
        verifications.finish(Ok(()));
        for _ in 0..5 {
            advance(IDLE_MIN / 2).await;
            assert_eq!(verifications.poll(DEMAND, 9), Ok(()));
        }

        advance(IDLE_MIN).await;
        assert_eq!(verifications.poll(DEMAND, 9), UNREAD);
    }

    #[tokio::test(start_paused = true)]
    async fn a_command_keeps_a_long_pass_through_an_interruption_and_a_deletion_does_not() {
        let verifications = begun();
        let deletion = Demand { requester: Requester::Node { started_ms: 1 }, ..DEMAND };
        assert_eq!(verifications.poll(deletion, 9), UNREAD);
        advance(Duration::from_secs(60)).await;
        verifications.finish(Ok(()));

        advance(Duration::from_secs(3600)).await;
        assert_eq!([DEMAND, deletion].map(|demand| verifications.poll(demand, 9)), [Ok(()), UNREAD]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pass_does_not_count_for_a_group_that_has_left_and_returned() {
        let verifications = begun();
        verifications.forget(DEMAND.group);
        assert_eq!(verifications.poll(DEMAND, 9), UNREAD);

        verifications.finish(Ok(()));
        assert_eq!(verifications.poll(DEMAND, 9), UNREAD);
    }
}
