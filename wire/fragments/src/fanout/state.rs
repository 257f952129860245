//! Decides the next step of an upload from the state of its copies. Pure: the time is a parameter.
//!
//! A follower is *on pace* while its backlog is at most [`WINDOW`] bytes; otherwise it blocks the upload. That time is
//! charged to it only while a majority and the local file are on pace, and it is dropped when it has used up the
//! upload's [`patience`](super::patience). If the majority needs the follower, the client waits for as long as it accepts
//! any data within [`STALL_TIMEOUT`].
//!
//! While a shard moves, its new voters are *awaited*: they are dropped only if they accept no data for [`IDLE`], or do
//! not respond that long after the majority. Otherwise a slow disk would never catch up with steady uploads.

use std::time::Duration;

use holdfast_wire::error::CallError;
use tokio::time::Instant;

use super::patience::{
    FOLLOWER_WAIT_MAX, FRAGMENT_GRACE_MIN, GRACE_MAX, GRACE_MIN, IDLE, IDLE_AT_FIRST, fragment_blocking, fragment_wait,
};
use crate::direct::CopyReason;

/// The backlog in bytes above which a follower blocks the upload.
pub const WINDOW: usize = 512 << 10;
/// A follower with a backlog that accepts no data for this long has failed.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The response timeout for a follower that has received all data.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// A follower's role in an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerRole {
    /// Whether its copy counts towards the majority.
    pub votes: bool,
    /// Whether the upload waits for it even when a majority is faster.
    pub awaited: bool,
    /// Whether it has an older release, which accepts only hashed frames.
    pub needs_hash: bool,
    /// Whether its disk has stalled. Its buffers still accept data, so no other follower is dropped in its favor.
    pub stalls: bool,
}

impl FollowerRole {
    /// A voter of a shard that is not moving.
    pub const VOTER: Self = Self { votes: true, awaited: false, needs_hash: false, stalls: false };
}

/// The state of one follower's copy.
#[derive(Clone, Debug)]
pub(super) struct Follower {
    part: FollowerRole,
    state: TransferState,
    /// The backlog in bytes.
    behind: usize,
    /// When the follower last accepted data or had no backlog.
    moved: Instant,
    /// Whether the follower has accepted any data.
    begun: bool,
    /// How long the upload waited for it while it could have gone on.
    held_up: Duration,
    /// Whether heartbeats show that it is down, or much slower than the others.
    is_suspect: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum TransferState {
    Going,
    Holds,
    Out(CallError, CopyReason),
}

/// The state of an upload.
#[derive(Clone, Debug)]
pub(super) struct FanoutState {
    /// The number of copies required, including the local file.
    majority: usize,
    /// The blob's length, if the nodes get fragments.
    coded_len: Option<u64>,
    /// The number of bytes that have been passed on.
    passed: u64,
    began: Instant,
    followers: Vec<Follower>,
    /// When the last byte came in.
    ended: Option<Instant>,
    has_local_file: bool,
    /// Whether the local file has no room for more bytes.
    is_local_full: bool,
    /// Whether the local file, if any, is on disk.
    own: bool,
    /// When a majority had the blob.
    enough: Option<Instant>,
    /// Since when the upload has been blocked by followers that it could do without.
    holding: Option<Instant>,
}

/// What to do now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FanoutStep {
    /// Read the client's next bytes, if there are more. Re-evaluate at the given time or on the next event.
    Take(Option<Instant>),
    /// Do not read from the client. Re-evaluate at the given time or on the next event.
    Hold(Instant),
    /// Drop this follower and re-evaluate.
    Drop(usize),
    /// The upload is complete. Lists the followers that have the blob.
    Done(Vec<usize>),
    /// A majority is out of reach.
    Fail(CallError),
}

impl FanoutState {
    pub fn new(majority: usize, followers: impl IntoIterator<Item = FollowerRole>, now: Instant) -> Self {
        let follower = |part| Follower {
            part,
            state: TransferState::Going,
            behind: 0,
            moved: now,
            begun: false,
            held_up: Duration::ZERO,
            is_suspect: false,
        };
        Self {
            majority,
            coded_len: None,
            passed: 0,
            began: now,
            followers: followers.into_iter().map(follower).collect(),
            ended: None,
            has_local_file: true,
            is_local_full: false,
            own: false,
            enough: None,
            holding: None,
        }
    }

    /// Makes this the state of an upload of `len` bytes in fragments.
    pub fn for_fragments(self, len: u64) -> Self {
        Self { coded_len: Some(len), ..self }
    }

    /// Makes this the state of a sender that stores nothing itself.
    pub fn without_local_file(self) -> Self {
        Self { has_local_file: false, own: true, ..self }
    }

    /// Records how many bytes have been passed on, and whether the local file has no room for more.
    pub fn saw_sender(&mut self, passed: u64, is_local_full: bool) {
        self.passed = passed;
        self.is_local_full = is_local_full;
    }

    /// Records whether heartbeats show that a follower is down, or much slower than the others.
    pub fn suspect(&mut self, index: usize, is_suspect: bool) {
        self.followers[index].is_suspect = is_suspect;
    }

    /// Records that a follower has a backlog of `behind` bytes and last accepted data at `taken`.
    pub fn saw(&mut self, index: usize, behind: usize, taken: Option<Instant>, now: Instant) {
        self.charge(now);
        let follower = &mut self.followers[index];
        if follower.behind == 0 {
            follower.moved = now;
        }
        if let Some(taken) = taken {
            follower.moved = follower.moved.max(taken);
            follower.begun = true;
        }
        follower.behind = behind;
    }

    /// Records a follower's response, or the failure of its request.
    pub fn answered(&mut self, index: usize, answer: Result<(), CallError>) {
        let state = &mut self.followers[index].state;
        if *state == TransferState::Going {
            *state = match answer {
                Ok(()) => TransferState::Holds,
                Err(error) => TransferState::Out(error, CopyReason::VoterError),
            };
        }
    }

    /// Records that the client's last byte has arrived.
    pub fn ended(&mut self, now: Instant) {
        self.ended = Some(now);
        self.holding = None;
    }

    /// Whether the client's last byte has arrived. Only then can any node have stored the blob.
    pub fn is_ended(&self) -> bool {
        self.ended.is_some()
    }

    /// Records that this node's copy is on disk.
    pub fn own_done(&mut self) {
        self.own = true;
    }

    /// Why the first follower that does not have the blob is left out.
    pub fn left_out(&self) -> Option<CopyReason> {
        self.followers.iter().find_map(|f| match f.state {
            TransferState::Going => Some(CopyReason::LateResponse),
            TransferState::Holds => None,
            TransferState::Out(_, reason) => Some(reason),
        })
    }

    fn leave_out(&mut self, index: usize, reason: CopyReason, message: &str) -> FanoutStep {
        self.followers[index].state = TransferState::Out(CallError::unavailable(message), reason);
        FanoutStep::Drop(index)
    }

    /// What to do at `now`.
    pub fn next(&mut self, now: Instant) -> FanoutStep {
        self.charge(now);
        if !self.is_majority(|f| !matches!(f.state, TransferState::Out(..))) {
            return FanoutStep::Fail(self.why());
        }
        match self.ended {
            None => self.next_while_open(now),
            Some(ended) => self.next_after(ended, now),
        }
    }

    fn next_while_open(&mut self, now: Instant) -> FanoutStep {
        if let Some(late) = self.find(|f| f.is_in_progress() && f.behind > 0 && now >= f.moved + STALL_TIMEOUT) {
            return self.leave_out(late, CopyReason::FellBehind, &format!("accepted no data for {STALL_TIMEOUT:?}"));
        }
        if self.find(Follower::lags).is_none() {
            self.holding = None;
            return FanoutStep::Take(self.stall_at());
        }
        let is_on_pace =
            |f: &Follower| f.state == TransferState::Holds || f.is_in_progress() && !f.lags() && !f.part.stalls;
        let can_do_without = !self.is_local_full && self.is_majority(is_on_pace);
        self.holding = can_do_without.then_some(now);

        let too_late = self.find(|f| f.lags() && now >= self.patient_until(f, now));
        if let Some(late) = too_late.filter(|_| can_do_without) {
            return self.leave_out(late, CopyReason::FellBehind, "fell behind");
        }
        let patient = self.followers.iter().filter(|f| f.lags()).map(|f| self.patient_until(f, now)).min();
        let look = self.stall_at().into_iter().chain(patient.filter(|_| can_do_without)).min();
        FanoutStep::Hold(look.unwrap_or(now + STALL_TIMEOUT))
    }

    /// When a follower is dropped if it goes on blocking the upload.
    fn patient_until(&self, follower: &Follower, now: Instant) -> Instant {
        let elapsed = now.saturating_duration_since(self.began);
        if let Some(len) = self.coded_len.filter(|_| !follower.is_suspect) {
            let allowed = fragment_blocking(len, self.passed, elapsed.saturating_sub(follower.held_up));
            return now + allowed.saturating_sub(follower.held_up);
        }
        if follower.part.awaited {
            return follower.moved + IDLE;
        }
        let allowed = FOLLOWER_WAIT_MAX.max(elapsed / 2);
        (now + allowed.saturating_sub(follower.held_up)).min(follower.moved + follower.idle())
    }

    fn next_after(&mut self, ended: Instant, now: Instant) -> FanoutStep {
        let late = |f: &Follower| {
            f.is_in_progress()
                && now >= if f.behind > 0 { f.moved + STALL_TIMEOUT } else { f.moved.max(ended) + RESPONSE_TIMEOUT }
        };
        if let Some(late) = self.find(late) {
            return self.leave_out(late, CopyReason::LateResponse, "did not respond in time");
        }
        let holders = self.followers.iter().enumerate().filter(|(_, f)| f.state == TransferState::Holds);
        let holders: Vec<usize> = holders.map(|(index, _)| index).collect();
        let deadline = now + STALL_TIMEOUT;
        if !self.own || !self.is_majority(|f| f.state == TransferState::Holds) {
            return FanoutStep::Hold(self.answer_at(ended).unwrap_or(deadline).min(deadline));
        }
        let enough = *self.enough.get_or_insert(now);
        let unfinished = self.followers.iter().filter(|f| f.is_in_progress());
        match unfinished.map(|f| self.grace_until(f, ended, enough)).max() {
            Some(grace) if now < grace => FanoutStep::Hold(grace),
            Some(_) | None => FanoutStep::Done(holders),
        }
    }

    /// Until when a follower is waited for, although a majority has had the blob since `enough`.
    fn grace_until(&self, follower: &Follower, ended: Instant, enough: Instant) -> Instant {
        let syncs = enough.saturating_duration_since(ended);
        let all = enough.saturating_duration_since(self.began);
        let at_least = |least: Duration| enough + syncs.max(all / 2).clamp(least, GRACE_MAX);
        match self.coded_len {
            Some(_) if follower.is_suspect => at_least(FRAGMENT_GRACE_MIN),
            Some(len) => at_least(FRAGMENT_GRACE_MIN).max(ended + fragment_wait(len)),
            None if follower.part.awaited => at_least(IDLE),
            None => at_least(GRACE_MIN),
        }
    }

    /// Charges the time that the upload was blocked to the followers that lagged until `now`.
    fn charge(&mut self, now: Instant) {
        if let Some(since) = self.holding.replace(now).filter(|_| self.ended.is_none()) {
            let waited = now.saturating_duration_since(since);
            self.followers.iter_mut().filter(|f| f.lags()).for_each(|f| f.held_up += waited);
        } else {
            self.holding = None;
        }
    }

    fn stall_at(&self) -> Option<Instant> {
        self.followers.iter().filter(|f| f.is_in_progress() && f.behind > 0).map(|f| f.moved + STALL_TIMEOUT).min()
    }

    fn answer_at(&self, ended: Instant) -> Option<Instant> {
        let at =
            |f: &Follower| if f.behind > 0 { f.moved + STALL_TIMEOUT } else { f.moved.max(ended) + RESPONSE_TIMEOUT };
        self.followers.iter().filter(|f| f.is_in_progress()).map(at).min()
    }

    /// Whether these followers and the local file are a majority.
    fn is_majority(&self, which: impl Fn(&Follower) -> bool) -> bool {
        let voters = self.followers.iter().filter(|f| f.part.votes && which(f)).count();
        usize::from(self.has_local_file) + voters >= self.majority
    }

    fn find(&self, which: impl Fn(&Follower) -> bool) -> Option<usize> {
        self.followers.iter().position(which)
    }

    /// The error for an unreachable majority. A full disk takes precedence, because the client should know about it.
    fn why(&self) -> CallError {
        let errors = self.followers.iter().filter(|f| f.part.votes).filter_map(|f| match &f.state {
            TransferState::Out(error, _) => Some(error),
            _ => None,
        });
        let errors: Vec<&CallError> = errors.collect();
        if errors.contains(&&CallError::NoSpace) {
            return CallError::NoSpace;
        }
        let reasons: Vec<String> = errors.iter().map(ToString::to_string).collect();
        CallError::Unavailable { reason: format!("too few replicas accepted the blob: {}", reasons.join("; ")) }
    }
}

impl Follower {
    fn is_in_progress(&self) -> bool {
        self.state == TransferState::Going
    }

    fn lags(&self) -> bool {
        self.is_in_progress() && self.behind > WINDOW
    }

    fn idle(&self) -> Duration {
        if self.begun { IDLE } else { IDLE_AT_FIRST }
    }
}
