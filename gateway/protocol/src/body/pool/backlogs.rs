//! The bytes that each body has received but not yet hashed, and the choice of the bodies that are hashed together.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::task::Waker;

use bytes::{Buf, Bytes};
use holdfast_gateway_lanes::{Hashes, LANES_MAX};

/// The bytes that a body may leave unhashed, and the most that it contributes to one batch.
pub const BACKLOG_MAX: usize = 256 << 10;
/// The chunks that a body may leave unhashed. Even a short one can pin a whole read buffer.
pub const CHUNKS_MAX: usize = 16;
/// Fewer bytes are not worth a lane.
const SHARE_MIN: usize = 16 << 10;
/// A body is hashed like a lone one once it has received this many bytes while all others together received less than
/// [`BACKLOG_MAX`].
pub const SOLO_MAX: u64 = 2 << 20;

/// Identifies a body in its pool. It is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BodyId(u64);

/// Which other bodies a batch includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    None,
    /// Only those within their limits. The others are about to hash on threads of their own.
    NotDue,
    All,
}

/// One body's part of a batch: its state, which exists only here until it is returned, and its next bytes.
pub struct Share {
    id: BodyId,
    pub hashes: Hashes,
    pub pieces: Vec<Bytes>,
    len: usize,
}

#[derive(Default)]
pub struct Backlogs {
    bodies: BTreeMap<BodyId, Backlog>,
    opened: u64,
    /// The bytes that all bodies have received.
    received: u64,
    /// How many of those were hashed by the batch of another body.
    shared: u64,
}

#[derive(Default)]
struct Backlog {
    /// The hashes of everything before `chunks`. `None` while a batch has it, and while the body is alone and keeps
    /// it; `chunks` is empty then.
    hashes: Option<Hashes>,
    /// Includes the bytes that a batch is hashing, so that they count towards the limits.
    chunks: VecDeque<Bytes>,
    len: usize,
    /// The body's task, if it waits for `hashes`.
    waiter: Option<Waker>,
    /// The pool's `received` when the other bodies were last seen to be active.
    mark: u64,
    /// The bytes that this body has received since then.
    solo: u64,
}

impl Backlogs {
    /// Adds a body, which keeps its state until its first [`Self::push`].
    pub fn open(&mut self) -> BodyId {
        self.opened += 1;
        let id = BodyId(self.opened);
        self.bodies.insert(id, Backlog { mark: self.received, ..Backlog::default() });
        id
    }

    pub fn close(&mut self, id: BodyId) {
        self.bodies.remove(&id);
    }

    /// Counts `len` new bytes of a body, and returns whether it is alone: whether there are no other bodies, or only ones
    /// too slow to fill a lane beside it.
    pub fn count(&mut self, id: BodyId, len: usize) -> bool {
        let is_only = self.bodies.len() == 1;
        let Some(body) = self.bodies.get_mut(&id) else { return true };
        if self.received - body.mark - body.solo >= BACKLOG_MAX as u64 {
            (body.mark, body.solo) = (self.received, 0);
        }
        self.received += len as u64;
        body.solo += len as u64;
        is_only || body.solo > SOLO_MAX
    }

    /// Appends `chunk` to a body's backlog. `kept` is its state, if the body has kept that so far.
    pub fn push(&mut self, id: BodyId, kept: Option<Hashes>, chunk: Bytes) {
        let Some(body) = self.bodies.get_mut(&id) else { return };
        if kept.is_some() {
            body.hashes = kept;
        }
        if !chunk.is_empty() {
            body.len += chunk.len();
            body.chunks.push_back(chunk);
        }
    }

    /// Returns the state to its body, but only if it covers every byte that was pushed.
    pub fn withdraw(&mut self, id: BodyId) -> Option<Hashes> {
        self.bodies.get_mut(&id).filter(|body| body.len == 0)?.hashes.take()
    }

    /// The number of the body's bytes that are not yet hashed.
    pub fn unhashed(&self, id: BodyId) -> usize {
        self.bodies.get(&id).map_or(0, |body| body.len)
    }

    /// Whether the body is over its limits, and must be hashed before it receives more.
    pub fn is_due(&self, id: BodyId) -> bool {
        self.bodies.get(&id).is_some_and(Backlog::is_due)
    }

    /// Whether a batch would leave lanes empty that other bodies could fill.
    pub fn has_empty_lanes(&self) -> bool {
        let ready = self.bodies.values().filter(|body| body.hashes.is_some() && body.len >= BACKLOG_MAX / 2).count();
        ready < self.bodies.len().min(LANES_MAX)
    }

    /// Whether a batch has the body's state. If so, its return wakes `waker`.
    pub fn is_in_batch(&mut self, id: BodyId, waker: &Waker) -> bool {
        let Some(body) = self.bodies.get_mut(&id).filter(|body| body.hashes.is_none()) else { return false };
        body.waiter = Some(waker.clone());
        true
    }

    /// Starts a batch with the body `id`, and with those that have the longest backlogs. Bodies that need the same
    /// hashes come first, because a lane of SHA-256 costs several times as much as one of MD5. No share is longer than
    /// that of `id`. Every share must come back through [`Self::give_back`].
    pub fn take(&mut self, id: BodyId, sharing: Sharing) -> Vec<Share> {
        let Some(own) = self.bodies.get_mut(&id).and_then(|body| body.share(id, BACKLOG_MAX)) else { return vec![] };
        let limit = own.len;
        let has_sha256 = own.hashes.has_sha256();
        let mut shares = vec![own];
        if sharing != Sharing::None && limit >= SHARE_MIN {
            let mut others: Vec<_> = self.bodies.iter_mut().filter(|(_, body)| body.can_join(sharing)).collect();
            others.sort_by_key(|(_, body)| (body.has_sha256() != has_sha256, Reverse(body.len)));
            others.truncate(LANES_MAX - 1);
            shares.extend(others.into_iter().filter_map(|(id, body)| body.share(*id, limit)));
        }
        self.shared += shares[1..].iter().map(|share| share.len as u64).sum::<u64>();
        shares
    }

    /// Ends a share, and returns the task to wake. If the batch failed, the body is removed and gets no hash.
    pub fn give_back(&mut self, share: &Share, is_hashed: bool) -> Option<Waker> {
        if !is_hashed {
            return self.bodies.remove(&share.id)?.waiter;
        }
        let body = self.bodies.get_mut(&share.id)?;
        for piece in &share.pieces {
            body.chunks[0].advance(piece.len());
            body.chunks.pop_front_if(|chunk| chunk.is_empty());
        }
        body.len -= share.len;
        body.hashes = Some(share.hashes.clone());
        body.waiter.take()
    }

    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.bodies.is_empty()
    }

    /// The mean number of lanes in use, over all bytes so far.
    pub fn mean_lanes(&self) -> f64 {
        self.received as f64 / (self.received - self.shared).max(1) as f64
    }
}

impl Backlog {
    fn is_due(&self) -> bool {
        self.len > BACKLOG_MAX || self.chunks.len() > CHUNKS_MAX
    }

    fn has_sha256(&self) -> bool {
        self.hashes.as_ref().is_some_and(Hashes::has_sha256)
    }

    fn can_join(&self, sharing: Sharing) -> bool {
        self.hashes.is_some() && self.len >= SHARE_MIN && (sharing == Sharing::All || !self.is_due())
    }

    fn share(&mut self, id: BodyId, limit: usize) -> Option<Share> {
        let mut share = Share { id, hashes: self.hashes.take()?, pieces: Vec::new(), len: 0 };
        for chunk in &self.chunks {
            let len = chunk.len().min(limit - share.len);
            if len == 0 {
                break;
            }
            share.pieces.push(chunk.slice(..len));
            share.len += len;
        }
        Some(share)
    }
}
