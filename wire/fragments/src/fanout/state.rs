//! Decides the next step of an upload from the state of its copies. Pure: the time is a parameter.
//!
//! A follower is *on pace* while its backlog is at most [`WINDOW`] bytes; otherwise it blocks the upload. That time is
//! charged to it only while a majority and the local file are on pace, and it is dropped when it has used up the
//! upload's [`patience`](super::patience). If the majority needs the follower, the client waits for as long as the
//! [rule of progress](crate::progress) allows.
//!
//! While a shard moves, its new voters are *awaited*: they are dropped only if they accept no data for [`IDLE`], or do
//! not respond that long after the majority. Otherwise a slow disk would never catch up with steady uploads.

use std::time::Duration;

use holdfast_wire::error::CallError;
use tokio::time::Instant;

use super::patience::{FOLLOWER_WAIT_MAX, FRAGMENT_GRACE_MIN, FollowerPace, GRACE_MAX, GRACE_MIN, IDLE, IDLE_AT_FIRST};
use crate::direct::CopyReason;

/// The backlog in bytes above which a follower blocks the upload.
pub const WINDOW: usize = 512 << 10;

/// A follower's role in an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerRole {
    /// Whether its copy counts towards the majority.
    pub votes: bool,
    /// Whether the upload waits for it even when a majority is faster.
    pub awaited: bool,
}

impl FollowerRole {
    /// A voter of a shard that is not moving.
    pub const VOTER: Self = Self { votes: true, awaited: false };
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
    pace: FollowerPace,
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
    /// Whether the nodes get fragments.
    is_coded: bool,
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
    /// Read the client's next bytes, if there are more.
    Take,
    /// Do not read from the client. Re-evaluate on the next event.
    Wait,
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
            pace: FollowerPace::Normal,
        };
        Self {
            majority,
            is_coded: false,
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

    /// Makes this the state of an upload in fragments.
    pub fn for_fragments(self) -> Self {
        Self { is_coded: true, ..self }
    }

    /// Makes this the state of a sender that stores nothing itself.
    pub fn without_local_file(self) -> Self {
        Self { has_local_file: false, own: true, ..self }
    }

    /// Records whether the local file has no room for more bytes.
    pub fn saw_sender(&mut self, is_local_full: bool) {
        self.is_local_full = is_local_full;
    }

    pub fn saw_pace(&mut self, index: usize, pace: FollowerPace) {
        self.followers[index].pace = pace;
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

    /// Records that a follower has failed by the rule of progress.
    pub fn stalled(&mut self, index: usize, error: CallError) {
        let reason = if self.is_ended() { CopyReason::LateResponse } else { CopyReason::FellBehind };
        if self.followers[index].is_in_progress() {
            self.followers[index].state = TransferState::Out(error, reason);
        }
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
        if !self.followers.iter().any(Follower::lags) {
            self.holding = None;
            return FanoutStep::Take;
        }
        let can_do_without = !self.is_local_full && self.is_majority(Follower::is_on_pace);
        self.holding = can_do_without.then_some(now);
        if !can_do_without {
            return FanoutStep::Wait;
        }

        let dispensable = self.followers.iter().enumerate().filter(|(_, f)| f.lags() && !self.waits_for(f));
        match dispensable.map(|(index, f)| (self.patient_until(f, now), index)).min() {
            None => FanoutStep::Wait,
            Some((until, _)) if now < until => FanoutStep::Hold(until),
            Some((_, index)) => {
                let error = CallError::unavailable("fell behind");
                self.followers[index].state = TransferState::Out(error, CopyReason::FellBehind);
                FanoutStep::Drop(index)
            }
        }
    }

    /// Whether only the rule of progress ends the wait for a follower, because going on without it would add work.
    fn waits_for(&self, follower: &Follower) -> bool {
        match follower.pace {
            FollowerPace::Normal => self.is_coded,
            FollowerPace::Busy => follower.part.votes || follower.part.awaited,
            FollowerPace::Slow | FollowerPace::Down => false,
        }
    }

    /// When a follower is dropped if it goes on blocking the upload.
    fn patient_until(&self, follower: &Follower, now: Instant) -> Instant {
        if follower.part.awaited {
            return follower.moved + IDLE;
        }
        if follower.pace == FollowerPace::Slow && !self.is_coded {
            return now;
        }
        let allowed = FOLLOWER_WAIT_MAX.max(now.saturating_duration_since(self.began) / 2);
        (now + allowed.saturating_sub(follower.held_up)).min(follower.moved + follower.idle())
    }

    fn next_after(&mut self, ended: Instant, now: Instant) -> FanoutStep {
        if !self.own || !self.is_majority(|f| f.state == TransferState::Holds) {
            return FanoutStep::Wait;
        }
        let enough = *self.enough.get_or_insert(now);
        let unfinished = || self.followers.iter().filter(|f| f.is_in_progress());
        if unfinished().any(|f| self.waits_for(f)) {
            return FanoutStep::Wait;
        }

        let holders = self.followers.iter().enumerate().filter(|(_, f)| f.state == TransferState::Holds);
        match unfinished().map(|f| self.grace_until(f, ended, enough)).max() {
            Some(grace) if now < grace => FanoutStep::Hold(grace),
            Some(_) | None => FanoutStep::Done(holders.map(|(index, _)| index).collect()),
        }
    }

    /// Until when a follower is waited for, although a majority has had the blob since `enough`.
    fn grace_until(&self, follower: &Follower, ended: Instant, enough: Instant) -> Instant {
        let syncs = enough.saturating_duration_since(ended);
        let all = enough.saturating_duration_since(self.began);
        let at_least = |least: Duration| enough + syncs.max(all / 2).clamp(least, GRACE_MAX);
        match follower.pace {
            _ if self.is_coded => at_least(FRAGMENT_GRACE_MIN),
            _ if follower.part.awaited => at_least(IDLE),
            FollowerPace::Slow => enough,
            FollowerPace::Normal | FollowerPace::Busy | FollowerPace::Down => at_least(GRACE_MIN),
        }
    }

    /// Charges the time that the upload was blocked to the followers that lagged until `now`.
    fn charge(&mut self, now: Instant) {
        if let Some(since) = self.holding.replace(now).filter(|_| self.ended.is_none()) {
            let waited = now.saturating_duration_since(since);
            let blocking = self.followers.iter_mut().filter(|f| f.lags() && f.pace != FollowerPace::Busy);
            blocking.for_each(|f| f.held_up += waited);
        } else {
            self.holding = None;
        }
    }

    /// Whether these followers and the local file are a majority.
    fn is_majority(&self, which: impl Fn(&Follower) -> bool) -> bool {
        let voters = self.followers.iter().filter(|f| f.part.votes && which(f)).count();
        usize::from(self.has_local_file) + voters >= self.majority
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

    /// The buffers of a slow follower still accept data, but no other follower is dropped in its favor.
    fn is_on_pace(&self) -> bool {
        self.state == TransferState::Holds || self.is_in_progress() && !self.lags() && self.pace != FollowerPace::Slow
    }

    fn idle(&self) -> Duration {
        if self.begun { IDLE } else { IDLE_AT_FIRST }
    }
}
