//! The turns that the large uploads of a tenant take while it has a rival.
//!
//! Nodes do not know tenants, so each upload that is being written or synced stands in the disk's queues ahead of
//! the rivals. Only a few uploads of a tenant therefore pass data on at a time.
//!
//! An upload queues only with data in hand, and keeps its turn only while it is fast, so a slow client or a slow
//! remote store does not block the others. No upload is refused for lack of a turn.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use holdfast_cluster::router::REPLAY_BYTES;
use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use super::cost::upload_units;
use super::gate::{FairGate, Permit};
use super::share::Amounts;

/// An upload needs a turn once it has received this many bytes without one, and for its last piece.
const BYTES_BETWEEN_TURNS: u64 = 256 << 10;
/// A turn lasts a microsecond for this many bytes, so it ends when the upload falls behind 64 MB/s.
const BYTES_PER_MICROSECOND: u64 = 64;
/// The longest time for which a turn passes data on.
const TRANSFER_TERM: Duration = Duration::from_millis(100);
/// How long a turn lasts after the last piece, for the sync and the commit.
const COMMIT_TERM: Duration = Duration::from_millis(50);
/// After this time in the queue, an upload continues without a turn, so that its client does not time out.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The turns of one upload. Dropping it ends the current one.
pub struct UploadTurns {
    gate: Arc<FairGate>,
    tenant: Arc<str>,
    wanted: Amounts,
    /// The bytes that have passed without a turn since the upload last needed one.
    bytes_without_turn: u64,
    passed_bytes: u64,
    waiting: Option<Waiting>,
    turn: Option<Turn>,
    /// The task that [ends turns](Self::end_if_due). Another task may read the body.
    watcher: Option<Waker>,
}

struct Waiting {
    /// Dropped before `granted`, which wakes the task that waits.
    permit: Permit,
    granted: oneshot::Receiver<()>,
    timeout: Pin<Box<Sleep>>,
}

struct Turn {
    _permit: Permit,
    began: Instant,
    end: Pin<Box<Sleep>>,
}

impl UploadTurns {
    /// `length` is the most that the body can have, in bytes.
    pub fn new(gate: Arc<FairGate>, tenant: Arc<str>, length: u64) -> Self {
        let wanted = Amounts::upload(upload_units(length));
        Self { gate, tenant, wanted, bytes_without_turn: 0, passed_bytes: 0, waiting: None, turn: None, watcher: None }
    }

    /// Resolves when a piece of `bytes` that has been received may be passed on.
    pub fn poll_pass(&mut self, cx: &mut Context<'_>, bytes: u64, is_last: bool) -> Poll<()> {
        // The router collects the beginning of a body, so all of that reaches the disks with one piece.
        let total = self.passed_bytes + bytes;
        let releases_beginning = (self.passed_bytes..total).contains(&(REPLAY_BYTES as u64));
        let unpaid = if releases_beginning { total } else { bytes + self.bytes_without_turn };

        if self.turn.is_none() {
            if unpaid < BYTES_BETWEEN_TURNS && !is_last {
                self.bytes_without_turn = unpaid;
                self.passed_bytes = total;
                return Poll::Ready(());
            }

            let Poll::Ready(permit) = self.poll_permit(cx) else { return Poll::Pending };
            self.bytes_without_turn = 0;
            self.turn = permit.map(Turn::new);
            if self.turn.is_some()
                && let Some(watcher) = self.watcher.as_ref().filter(|watcher| !watcher.will_wake(cx.waker()))
            {
                watcher.wake_by_ref();
            }
        }

        if let Some(turn) = &mut self.turn {
            turn.extend(unpaid, is_last);
        }
        self.passed_bytes = total;
        Poll::Ready(())
    }

    /// Ends a turn whose time is over. Otherwise the task is woken when this has to be called again.
    pub fn end_if_due(&mut self, cx: &mut Context<'_>) {
        self.watcher.get_or_insert_with(|| cx.waker().clone()).clone_from(cx.waker());
        self.turn.take_if(|turn| turn.end.as_mut().poll(cx).is_ready());
    }

    /// Resolves to `None` if the upload may continue without a turn.
    fn poll_permit(&mut self, cx: &mut Context<'_>) -> Poll<Option<Permit>> {
        let mut waiting = match self.waiting.take() {
            Some(waiting) => waiting,
            None if !self.gate.has_rival(&self.tenant) => return Poll::Ready(None),
            None => match self.gate.enqueue(&self.tenant, self.wanted) {
                Some((permit, granted)) => Waiting { permit, granted, timeout: Box::pin(sleep(WAIT_MAX)) },
                None => return Poll::Ready(None),
            },
        };

        if let Poll::Ready(outcome) = Pin::new(&mut waiting.granted).poll(cx) {
            return Poll::Ready(outcome.is_ok().then_some(waiting.permit));
        }
        if waiting.timeout.as_mut().poll(cx).is_ready() {
            return Poll::Ready(None);
        }
        self.waiting = Some(waiting);
        Poll::Pending
    }
}

impl Turn {
    fn new(permit: Permit) -> Self {
        let began = Instant::now();
        Self { _permit: permit, began, end: Box::pin(sleep_until(began)) }
    }

    fn extend(&mut self, bytes: u64, is_last: bool) {
        let earned = self.end.deadline() + Duration::from_micros(bytes / BYTES_PER_MICROSECOND);
        let end = if is_last { Instant::now() + COMMIT_TERM } else { earned.min(self.began + TRANSFER_TERM) };
        self.end.as_mut().reset(end);
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::limits::Limits;
    use holdfast_wire::seam::Scheduler;
    use tokio::time::advance;

    use super::*;
    use crate::admission::Capacity;

    const MIB: u64 = 1 << 20;

    fn gate_with_active(tenant: &str) -> Arc<FairGate> {
        let gate = FairGate::new(Capacity::new(&Limits::default(), Some(2)), Scheduler::default());
        gate.note_active(&tenant.into());
        gate
    }

    fn upload(gate: &Arc<FairGate>, tenant: &str) -> UploadTurns {
        UploadTurns::new(gate.clone(), tenant.into(), 64 * MIB)
    }

    fn passes(upload: &mut UploadTurns, bytes: u64, is_last: bool) -> bool {
        upload.poll_pass(&mut Context::from_waker(Waker::noop()), bytes, is_last).is_ready()
    }

    #[tokio::test(start_paused = true)]
    async fn uploads_queue_only_behind_their_own_tenant_and_only_if_it_has_a_rival() {
        let gate = gate_with_active("noisy");
        let mut uploads = [(); 4].map(|()| upload(&gate, "noisy"));
        assert_eq!(uploads.each_mut().map(|upload| passes(upload, MIB, false)), [true; 4]);
        assert_eq!(gate.held("noisy"), Amounts::default());

        gate.note_active(&"quiet".into());
        assert_eq!(uploads.each_mut().map(|upload| passes(upload, MIB, false)), [true, true, false, false]);
        assert!(passes(&mut upload(&gate, "quiet"), MIB, false));
        assert!(passes(&mut upload(&gate, "noisy"), 1, false), "a trickle needs no turn");
        assert!(!passes(&mut upload(&gate, "noisy"), 1, true), "a sync needs one");

        let [first, _second, mut third, mut fourth] = uploads;
        drop(first);
        assert!(passes(&mut third, MIB, false));
        assert!(!passes(&mut fourth, MIB, false));

        advance(WAIT_MAX + Duration::from_millis(2)).await;
        assert!(passes(&mut fourth, MIB, false), "waiting ends without a refusal");
    }

    #[tokio::test(start_paused = true)]
    async fn the_piece_that_releases_the_first_mib_pays_for_all_of_it() {
        let gate = gate_with_active("quiet");
        let mut upload = upload(&gate, "noisy");
        for (bytes, pause, has_turn) in [(MIB, 20, false), (1, 15, true), (0, 4, false), (1, 0, false)] {
            assert!(passes(&mut upload, bytes, false));
            advance(Duration::from_millis(pause)).await;
            upload.end_if_due(&mut Context::from_waker(Waker::noop()));
            assert_eq!(gate.held("noisy").uploads > 0, has_turn, "{bytes} bytes");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_turn_ends_when_its_upload_is_slow_or_long_or_its_commit_hangs() {
        let cases = [(BYTES_BETWEEN_TURNS, false, 4), (MIB, false, 16), (32 * MIB, false, 100), (1, true, 50)];
        for (bytes, is_last, millis) in cases {
            let gate = gate_with_active("quiet");
            let mut upload = upload(&gate, "noisy");
            assert!(passes(&mut upload, bytes, is_last));

            for (pause, has_turn) in [(millis - 1, true), (4, false)] {
                advance(Duration::from_millis(pause)).await;
                upload.end_if_due(&mut Context::from_waker(Waker::noop()));
                assert_eq!(gate.held("noisy").uploads > 0, has_turn, "{bytes} bytes");
            }
        }
    }
}
