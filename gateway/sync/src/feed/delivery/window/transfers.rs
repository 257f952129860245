//! Keeps long transfers from holding the cursor back. Such a send is *detached*: it goes on while its change is parked,
//! and the change is unparked when it ends. If the sender dies meanwhile, the next one finds the parked change.

use std::time::Duration;

use holdfast_wire::feed::Change;
use holdfast_wire::replication::IN_PROGRESS;

use super::output::stored_error;
use super::{INTERVAL, Load, Window};
use crate::feed::delivery::outcome::SendResult;
use crate::feed::delivery::policy::SMALL_MAX;

impl Window {
    pub(super) fn detach_long_transfers(&mut self, now: Duration) {
        let Some(limit) = self.policy.detach_after() else { return };
        if now < self.detach_at || self.health.is_down() {
            return;
        }
        self.detach_at = now + INTERVAL;
        // A small send that hangs while nothing else succeeds is the start of an outage, which parks nothing.
        let (policy, succeeded_at) = (self.policy, self.succeeded_at);
        let is_overdue = |sent_at: Duration, change: &Change| {
            now >= sent_at + limit && (policy.data_size(change) > SMALL_MAX || succeeded_at >= sent_at + limit / 2)
        };
        for queue in self.lanes.detach(is_overdue) {
            self.park(queue, IN_PROGRESS, now);
        }
    }

    /// Records the result of a send for its parked change, and returns whether the send was detached.
    pub(super) fn settle_detached(&mut self, load: &Load, result: &SendResult, now: Duration) -> bool {
        let Load::Changes(changes) = load else { return false };
        let Some(change) = changes.first().and_then(|sent| self.lanes.end_detached(&sent.key)) else { return false };
        match result {
            Ok(_) => {
                self.ledger.unpark(change);
                // Later changes of the key are parked behind it.
                self.rounds.hurry(now);
            }
            Err(error) => {
                self.ledger.update_error(change, stored_error(&error.message));
                self.rounds.expect_newcomer(now);
            }
        }
        true
    }
}
