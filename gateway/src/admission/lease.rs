//! The time for which a request keeps its work.
//!
//! Work stands for CPU time, but a request may also wait for a disk, a peer or a remote store. It therefore gives its
//! work back after about the time that the work should take, unless the CPU is the reason why it is slow.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::gate::Permit;

const TERM_PER_UNIT: Duration = Duration::from_micros(500);
const TERM_MIN: Duration = Duration::from_millis(2);
/// Longer than a commit usually takes, so that a tenant's backlog of writes waits here and not in a shard's log.
const WRITE_TERM: Duration = Duration::from_millis(100);
/// A timer that is served later than this shows that tasks are queueing for the CPU.
const CONGESTED_AFTER: Duration = Duration::from_millis(2);
/// No lease is renewed after this time, so that requests that hang do not block their tenant.
const RENEWALS_END: Duration = Duration::from_secs(1);

pub struct WorkLease {
    _work: Permit,
    term: Duration,
    began: Instant,
    end: Pin<Box<Sleep>>,
}

impl WorkLease {
    pub fn new(work: Permit, units: u64) -> Self {
        Self::with_term(work, (TERM_PER_UNIT * units as u32).max(TERM_MIN))
    }

    /// The lease of a small write whose tenant has rivals. Most of its work is done in the log, where their writes and
    /// strong reads would wait behind it.
    pub fn for_write(work: Permit) -> Self {
        Self::with_term(work, WRITE_TERM)
    }

    fn with_term(work: Permit, term: Duration) -> Self {
        Self { _work: work, term, began: Instant::now(), end: Box::pin(sleep(term)) }
    }

    /// Unless the lease has ended, the task is woken at the end of its term.
    pub fn has_ended(&mut self, cx: &mut Context<'_>) -> bool {
        while self.end.as_mut().poll(cx).is_ready() {
            let now = Instant::now();
            let is_congested = now > self.end.deadline() + CONGESTED_AFTER;
            if !is_congested || now > self.began + RENEWALS_END {
                return true;
            }
            self.end.as_mut().reset(now + self.term);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use holdfast_gateway_protocol::limits::Limits;
    use holdfast_wire::seam::Scheduler;
    use tokio::time::advance;

    use super::*;
    use crate::admission::{Amounts, Capacity, FairGate};

    #[tokio::test(start_paused = true)]
    async fn a_lease_ends_with_its_term_unless_its_timer_is_late() {
        let gate = FairGate::new(Capacity::new(&Limits::default(), Some(2)), Scheduler::default());
        let endings = async |pauses: [u64; 3]| {
            let mut lease = WorkLease::new(gate.try_take(&"ann".into(), Amounts::work(64)).unwrap(), 64);
            let mut ended = Vec::new();
            for pause in pauses {
                advance(Duration::from_millis(pause)).await;
                ended.push(lease.has_ended(&mut Context::from_waker(Waker::noop())));
            }
            ended
        };

        assert_eq!(endings([0, 20, 13]).await, [false, false, true]);
        assert_eq!(endings([0, 50, 33]).await, [false, false, true]);
        assert_eq!(endings([0, 600, 600]).await, [false, false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_keeps_its_work_during_a_commit_but_not_while_it_hangs() {
        let gate = FairGate::new(Capacity::new(&Limits::default(), Some(2)), Scheduler::default());
        let work = || gate.try_take(&"ann".into(), Amounts::work(1)).unwrap();
        let mut read = WorkLease::new(work(), 1);
        let mut write = WorkLease::for_write(work());
        let mut cx = Context::from_waker(Waker::noop());
        assert!(!read.has_ended(&mut cx) && !write.has_ended(&mut cx));

        advance(TERM_MIN + Duration::from_millis(1)).await;
        assert!(read.has_ended(&mut cx));
        assert!(!write.has_ended(&mut cx));

        advance(WRITE_TERM - TERM_MIN).await;
        assert!(write.has_ended(&mut cx));
    }
}
