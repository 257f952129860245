//! What a read knows about one source, and how far that source is with the current stripe.

use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::StreamExt;
use holdfast_wire::erasure::{CodeWidth, Seat};
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::transport::{Client, PeerTarget, RemoteReplica};

use super::choice::{HolderCandidate, HolderOffer};
use super::link::HolderLink;
use super::local::LocalFile;
use super::outline::BlobOutline;
use super::source::{HolderRequest, ShareEvent, ShareSource, ShareStream};
use super::stripe::StripeShares;
use crate::form::BlobForm;

/// After this many ticks without progress a holder is late, and a spare one is asked in addition.
pub(super) const LATE_TICKS: u32 = 4;
/// A local holder gets longer, because its substitute sends the rest of the blob over the network.
const LOCAL_TICKS: u32 = 16;
/// The wait if the spare holders are late too. All are busy then, and a further request would only add work.
const BUSY_TICKS: u32 = 60;
/// After this many ticks without progress, another node is given up for the stripe. A local holder never is.
const TIMEOUT_TICKS: u32 = 200;
/// A holder that reports long waits gets this many times [`BUSY_TICKS`] and [`TIMEOUT_TICKS`].
const STRAINED_FACTOR: u32 = 4;

/// A file or a node that may have a copy or a fragment of a blob.
pub struct BlobHolder {
    pub(super) source: ShareSource,
    /// What it had when it last responded.
    pub(super) form: Option<BlobForm>,
    /// The seat to expect while `form` is unknown.
    seat: Option<Seat>,
    /// Whether it is believed to be down, or failed when it was last asked.
    pub(super) doubtful: bool,
    /// Whether its heartbeats report long waits.
    is_strained: bool,
    /// An open stream, and the stripe before which it ends.
    stream: Option<(ShareStream, u64)>,
    attempt: StripeAttempt,
}

/// A holder's part in the current stripe.
#[derive(Clone, Copy, Default)]
struct StripeAttempt {
    /// While it is being waited for: the ticks since its last progress.
    waited: Option<u32>,
    /// Whether it has been waited for so long that the stripe no longer counts on it.
    silent: bool,
    /// Whether a request has failed. A stream can break because of a later block, so the stripe is then requested alone.
    retrying: bool,
    delivered: bool,
    finished: bool,
}

impl BlobHolder {
    pub fn file(file: impl LocalFile) -> Self {
        let form = Some(file.held().form);
        Self { form, ..Self::new(ShareSource::File(Arc::new(file)), None) }
    }

    /// A node. `seat` is only a hint for whom to ask.
    pub fn node(link: Arc<HolderLink>, group: GroupId, seat: Option<Seat>) -> Self {
        Self::new(ShareSource::Node(link, group), seat)
    }

    /// As [`node`](Self::node), for another node of which nothing is known from earlier reads.
    pub fn peer(client: &Client, target: PeerTarget, group: GroupId, seat: Option<Seat>) -> Self {
        Self::node(HolderLink::new(Arc::new(RemoteReplica::new(client.clone(), target)), false), group, seat)
    }

    fn new(source: ShareSource, seat: Option<Seat>) -> Self {
        Self {
            source,
            form: None,
            seat,
            doubtful: false,
            is_strained: false,
            stream: None,
            attempt: StripeAttempt::default(),
        }
    }

    /// Makes this holder a last resort, because it is believed to be down, or is slow.
    pub fn presumed_down(self) -> Self {
        Self { doubtful: true, ..self }
    }

    /// Makes a read wait longer for this holder, because it is alive and reports long waits.
    pub fn strained(self) -> Self {
        Self { is_strained: true, ..self }
    }

    /// Records what it has just reported to have, from which a read takes its code.
    pub fn known_to_have(self, form: BlobForm) -> Self {
        Self { form: Some(form), ..self }
    }

    /// The code of the fragment that it is known to have.
    pub(super) fn code(&self) -> Option<CodeWidth> {
        match self.form? {
            BlobForm::Copy => None,
            BlobForm::Fragment(kind) => Some(kind.k),
        }
    }

    /// `None` if it cannot be counted on for the current stripe.
    pub(super) fn candidate(&self, index: usize, k: CodeWidth) -> Option<HolderCandidate> {
        let other_code = self.code().is_some_and(|code| code != k);
        (!self.attempt.finished && !self.attempt.silent).then(|| HolderCandidate {
            index,
            offer: self.offer(k),
            local: self.source.is_local(),
            doubtful: self.doubtful || other_code,
            streaming: self.stream.is_some(),
            late: self.stream.is_none() && self.source.is_late(),
        })
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.attempt.waited.is_some()
    }

    /// Starts to wait for the stripe of the first of `blocks`. A new request covers the holder's part of all of them.
    pub(super) fn ask(&mut self, outline: &Arc<BlobOutline>, k: CodeWidth, blocks: &Range<u64>) {
        self.attempt.waited.get_or_insert(0);
        if self.stream.is_some() {
            return;
        }
        let width = u64::from(k.0);
        let stripe = blocks.start / width;
        let request = if self.attempt.retrying {
            HolderRequest { k, stripes: stripe..stripe + 1, blocks: stripe * width..(stripe + 1) * width, singly: true }
        } else {
            // A stream that is not read to its end costs its connection. A partial last stripe may do without parity,
            // so another node's stream of parity ends where that of the last data seat does.
            let column = match self.offer(k) {
                HolderOffer::Seat(seat) if seat.0 < k.0 => u64::from(seat.0),
                HolderOffer::Seat(_) if !self.source.is_local() => width - 1,
                _ => 0,
            };
            let end = blocks.end.saturating_sub(column).div_ceil(width).max(stripe + 1);
            HolderRequest { k, stripes: stripe..end, blocks: blocks.clone(), singly: false }
        };
        let end = request.stripes.end;
        self.stream = Some((self.source.clone().shares(outline.clone(), request), end));
    }

    /// Takes the next event of an awaited holder, and adds its block to `shares`.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, shares: &mut StripeShares<'_>) -> Poll<()> {
        let (Some(_), Some((stream, end))) = (self.attempt.waited, &mut self.stream) else { return Poll::Pending };
        let event = std::task::ready!(stream.poll_next_unpin(cx));
        self.attempt.waited = Some(0);
        self.attempt.silent = false;
        match event {
            Some(Ok(ShareEvent::Form(form))) => {
                if form == BlobForm::Copy && !self.attempt.retrying {
                    *end = u64::MAX;
                }
                self.form = Some(form);
            }
            // The rest of a stripe that was completed without it.
            Some(Ok(ShareEvent::Share { stripe, .. })) if stripe != shares.number => {}
            Some(Ok(ShareEvent::Share { seat, block, .. })) => match shares.add(seat, block, self.source.is_local()) {
                true => self.delivered(),
                false => self.sent_a_bad_block(),
            },
            Some(Err(error)) => {
                tracing::debug!(%error, stripe = shares.number, "failed to read from a holder of a blob");
                self.failed(matches!(error, CallError::Unreachable { .. }));
            }
            None => self.close(),
        }
        Poll::Ready(())
    }

    /// Counts a tick for the holders that are being waited for.
    pub(super) fn tick_all(holders: &mut [Self]) {
        holders.iter_mut().filter_map(|holder| holder.attempt.waited.as_mut()).for_each(|waited| *waited += 1);

        let late = holders.iter().filter(|holder| holder.needs_substitute()).count();
        let spare = holders.iter().filter(|holder| holder.is_prompt_spare()).count();
        holders.iter_mut().for_each(|holder| holder.judge_wait(late <= spare));
    }

    /// Whether it is late. A silent holder does not count, because it has been replaced already.
    fn needs_substitute(&self) -> bool {
        self.attempt.waited >= Some(LATE_TICKS) && !self.attempt.silent
    }

    /// Whether it could take the place of a late holder, and is not known to be late itself.
    fn is_prompt_spare(&self) -> bool {
        !self.is_awaited() && !self.attempt.finished && !self.doubtful && !self.source.is_late()
    }

    fn judge_wait(&mut self, has_substitute: bool) {
        let Some(waited) = self.attempt.waited.filter(|waited| *waited >= LATE_TICKS) else { return };
        self.source.mark_late();

        let usual_patience = if self.source.is_local() { LOCAL_TICKS } else { LATE_TICKS };
        let factor = if self.is_strained { STRAINED_FACTOR } else { 1 };
        self.attempt.silent |= waited >= if has_substitute { usual_patience } else { BUSY_TICKS * factor };
        if waited >= TIMEOUT_TICKS * factor && !self.source.is_local() {
            self.failed(true);
        }
    }

    /// Prepares for stripe `next`. The stream stays open only if it has kept pace and has more to send.
    pub(super) fn advance(&mut self, next: u64) {
        // This includes a substitute that was no faster than the holder for which it stood in.
        if self.is_awaited() && !self.attempt.delivered {
            self.source.mark_late();
        }

        self.doubtful |= self.attempt.silent;
        let attempt = std::mem::take(&mut self.attempt);
        self.stream.take_if(|(_, end)| !attempt.delivered || *end <= next);
    }

    /// Forgets the stripe and the stream, to start again with another code.
    pub(super) fn reset(&mut self) {
        (self.attempt, self.stream) = (StripeAttempt::default(), None);
    }

    fn delivered(&mut self) {
        (self.attempt.delivered, self.doubtful) = (true, false);
        if self.form != Some(BlobForm::Copy) {
            (self.attempt.finished, self.attempt.waited) = (true, None);
        }
    }

    fn sent_a_bad_block(&mut self) {
        // In a retry, the other blocks of a copy may still be of use.
        if !self.attempt.retrying {
            self.failed(false);
        }
    }

    fn failed(&mut self, unreachable: bool) {
        let finished = unreachable || self.attempt.retrying;
        self.attempt = StripeAttempt { finished, retrying: true, ..StripeAttempt::default() };
        (self.doubtful, self.stream) = (true, None);
    }

    fn close(&mut self) {
        (self.attempt.finished, self.attempt.waited, self.stream) = (true, None, None);
    }

    fn offer(&self, k: CodeWidth) -> HolderOffer {
        match (self.form, self.seat) {
            (Some(BlobForm::Copy), _) => HolderOffer::Copy,
            (Some(BlobForm::Fragment(kind)), _) if kind.k == k => HolderOffer::Seat(kind.seat),
            (None, Some(seat)) if k.is_coded() => HolderOffer::Seat(seat),
            _ => HolderOffer::Unknown,
        }
    }
}
