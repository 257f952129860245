//! Decides the next step of an upload from the state of its copies. Pure: the time is a parameter.
//!
//! A follower is *on pace* while its backlog is at most [`WINDOW`] bytes; otherwise it blocks the upload. While the
//! nodes on pace are a majority, it may block for [`IDLE`] without accepting data, and for half of the upload's
//! duration in total (at least [`FOLLOWER_WAIT_MAX`]). Then it is dropped, so it never much more than doubles the
//! duration. If the majority needs the follower, the client waits for as long as it accepts any data within
//! [`STALL_TIMEOUT`].
//!
//! While a shard moves, its new voters are *awaited*: they are dropped only if they accept no data for [`IDLE`], or do
//! not respond that long after the majority. Otherwise a slow disk would never catch up with steady uploads.

use std::time::Duration;

use holdfast_wire::error::CallError;
use tokio::time::Instant;

/// The backlog in bytes above which a follower blocks the upload.
pub const WINDOW: usize = 512 << 10;
/// How long in total one follower may block an upload that does not need it, or half of the upload's duration if that
/// is longer.
pub const FOLLOWER_WAIT_MAX: Duration = Duration::from_secs(1);
/// How long such a follower may accept no data.
pub const IDLE: Duration = Duration::from_secs(2);
/// Replaces [`IDLE`] for a follower that has accepted no data yet, because its node is probably down.
pub const IDLE_AT_FIRST: Duration = Duration::from_millis(250);
/// A follower with a backlog that accepts no data for this long has failed.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The response timeout for a follower that has received all data.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Once a majority has the blob, the other followers get a grace period: as long as the majority took to sync, or half
/// of the upload's duration if that is longer. This is its minimum.
pub const GRACE_MIN: Duration = Duration::from_millis(50);
/// Replaces [`GRACE_MIN`] in an upload of fragments, because going on without a follower then means restoring copies.
pub const FRAGMENT_GRACE_MIN: Duration = Duration::from_secs(1);
/// The maximum of the grace period described at [`GRACE_MIN`].
pub const GRACE_MAX: Duration = Duration::from_secs(5);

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
    /// How long the upload waited for it.
    held_up: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum TransferState {
    Going,
    Holds,
    Out(CallError),
}

/// The state of an upload.
#[derive(Clone, Debug)]
pub(super) struct FanoutState {
    /// The number of copies required, including this node's.
    majority: usize,
    grace_min: Duration,
    began: Instant,
    followers: Vec<Follower>,
    /// When the last byte came in.
    ended: Option<Instant>,
    /// Whether this node's copy is on disk.
    own: bool,
    /// When a majority had the blob.
    enough: Option<Instant>,
    /// Since when the upload has been blocked by followers.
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
        };
        Self {
            majority,
            grace_min: GRACE_MIN,
            began: now,
            followers: followers.into_iter().map(follower).collect(),
            ended: None,
            own: false,
            enough: None,
            holding: None,
        }
    }

    /// Makes this the state of an upload of fragments.
    pub fn for_fragments(self) -> Self {
        Self { grace_min: FRAGMENT_GRACE_MIN, ..self }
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
                Err(error) => TransferState::Out(error),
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

    fn leave_out(&mut self, index: usize, error: CallError) -> FanoutStep {
        self.followers[index].state = TransferState::Out(error);
        FanoutStep::Drop(index)
    }

    /// What to do at `now`.
    pub fn next(&mut self, now: Instant) -> FanoutStep {
        self.charge(now);
        if 1 + self.count_voters(|f| !matches!(f.state, TransferState::Out(_))) < self.majority {
            return FanoutStep::Fail(self.why());
        }
        match self.ended {
            None => self.next_while_open(now),
            Some(ended) => self.next_after(ended, now),
        }
    }

    fn next_while_open(&mut self, now: Instant) -> FanoutStep {
        if let Some(late) = self.find(|f| f.is_in_progress() && f.behind > 0 && now >= f.moved + STALL_TIMEOUT) {
            return self
                .leave_out(late, CallError::Unavailable { reason: format!("accepted no data for {STALL_TIMEOUT:?}") });
        }
        if self.find(Follower::lags).is_none() {
            self.holding = None;
            return FanoutStep::Take(self.stall_at());
        }
        let can_do_without = 1 + self
            .count_voters(|f| f.state == TransferState::Holds || f.is_in_progress() && !f.lags() && !f.part.stalls)
            >= self.majority;
        let patience = FOLLOWER_WAIT_MAX.max(now.saturating_duration_since(self.began) / 2);
        let patient_until = |f: &Follower| match f.part.awaited {
            true => f.moved + IDLE,
            false => (now + patience.saturating_sub(f.held_up)).min(f.moved + f.idle()),
        };
        let too_late = self.find(|f| f.lags() && now >= patient_until(f));
        if let Some(late) = too_late.filter(|_| can_do_without) {
            return self.leave_out(late, CallError::Unavailable { reason: "fell behind".to_owned() });
        }
        self.holding.get_or_insert(now);
        let patient = self.followers.iter().filter(|f| f.lags()).map(patient_until).min();
        let look = self.stall_at().into_iter().chain(patient.filter(|_| can_do_without)).min();
        FanoutStep::Hold(look.unwrap_or(now + STALL_TIMEOUT))
    }

    fn next_after(&mut self, ended: Instant, now: Instant) -> FanoutStep {
        let late = |f: &Follower| {
            f.is_in_progress()
                && now >= if f.behind > 0 { f.moved + STALL_TIMEOUT } else { f.moved.max(ended) + RESPONSE_TIMEOUT }
        };
        if let Some(late) = self.find(late) {
            return self.leave_out(late, CallError::Unavailable { reason: "did not respond in time".to_owned() });
        }
        let holders = self.followers.iter().enumerate().filter(|(_, f)| f.state == TransferState::Holds);
        let holders: Vec<usize> = holders.map(|(index, _)| index).collect();
        let going = self.find(Follower::is_in_progress).is_some();
        let deadline = now + STALL_TIMEOUT;
        if !self.own || 1 + self.count_voters(|f| f.state == TransferState::Holds) < self.majority {
            return FanoutStep::Hold(self.answer_at(ended).unwrap_or(deadline).min(deadline));
        }
        let enough = *self.enough.get_or_insert(now);
        let (syncs, all) = (enough.saturating_duration_since(ended), enough.saturating_duration_since(self.began));
        let least = if self.find(|f| f.is_in_progress() && f.part.awaited).is_some() { IDLE } else { self.grace_min };
        let grace = enough + syncs.max(all / 2).clamp(least, GRACE_MAX);
        if going && now < grace { FanoutStep::Hold(grace) } else { FanoutStep::Done(holders) }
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

    fn count_voters(&self, which: impl Fn(&Follower) -> bool) -> usize {
        self.followers.iter().filter(|f| f.part.votes && which(f)).count()
    }

    fn find(&self, which: impl Fn(&Follower) -> bool) -> Option<usize> {
        self.followers.iter().position(which)
    }

    /// The error for an unreachable majority. A full disk takes precedence, because the client should know about it.
    fn why(&self) -> CallError {
        let errors = self.followers.iter().filter(|f| f.part.votes).filter_map(|f| match &f.state {
            TransferState::Out(error) => Some(error),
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
