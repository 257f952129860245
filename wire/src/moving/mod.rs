//! Buckets that move here from another store while clients use them.
//!
//! Root keeps a [`Move`] per bucket. Its [`Origin`] is also a document of the bucket, which is how shards and gateways learn the [`Stage`].
//! Shards keep a [`KeyState`] per key, and take versions by [`Bring`].

mod key;
mod record;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::key::{Bring, Content, KeyState, KeyStates, Keys, Rank, STAGING, Standing, VERSIONS_MAX, had_id, seq_of};
pub use self::record::{Counts, Cursor, Findings, Move, MoveChange, Settings};
use crate::bucket::Bucket;
use crate::configuration::Document;
use crate::elsewhere::Elsewhere;

/// How far a move is.
///
/// ```text
/// Announced ─▶ Draining ─▶ Opening ─▶ Copying ─▶ Comparing ─▶ Compared ◀─▶ Finishing ─▶ Finished
///     │           │                      └───────────┴─────┬─────┴─────────────┘
///     └───────────┴─▶ Aborted ◀─ Closing ◀─ Frozen ◀─ Reviewing
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// Still elsewhere. Gateways ask root before each request, and register their writes.
    Announced,
    /// New writes wait until the registered ones have ended.
    Draining,
    /// Nothing is written there any more. Writes wait until every shard knows.
    Opening,
    /// Clients write here, and the other store's objects are fetched.
    Copying,
    /// Both sides are compared; what could not be fetched is tried again.
    Comparing,
    /// The report is ready.
    Compared,
    /// Both sides are compared for the last time.
    Finishing,
    /// A bucket like any other, in which the other store's version ids still work.
    Finished,
    /// An abort was asked for: what would it lose?
    Reviewing,
    /// The same again while shards refuse writes, so that the answer is complete.
    Frozen,
    /// Elsewhere again. Writes wait until no shard answers from its copies.
    Closing,
    /// A bucket elsewhere like any other.
    Aborted,
}

impl Stage {
    /// As they are stored and shown.
    const NAMES: [(Self, &str); 12] = [
        (Self::Announced, "announced"),
        (Self::Draining, "draining"),
        (Self::Opening, "opening"),
        (Self::Copying, "copying"),
        (Self::Comparing, "comparing"),
        (Self::Compared, "compared"),
        (Self::Finishing, "finishing"),
        (Self::Finished, "finished"),
        (Self::Reviewing, "reviewing"),
        (Self::Frozen, "frozen"),
        (Self::Closing, "closing"),
        (Self::Aborted, "aborted"),
    ];

    /// Of a bucket; `None`: it never moved, or the move was aborted.
    pub fn of(bucket: &Bucket) -> Option<Self> {
        let word = bucket.document(Document::Origin)?.split(' ').next()?;
        Self::NAMES.into_iter().find(|(_, name)| *name == word).map(|(stage, _)| stage)
    }

    /// Its name.
    pub fn as_str(self) -> &'static str {
        Self::NAMES[self as usize].1
    }

    /// Whether gateways send requests to the other store.
    pub fn is_elsewhere(self) -> bool {
        matches!(self, Self::Announced | Self::Draining | Self::Opening | Self::Closing | Self::Aborted)
    }

    /// Whether the move is over.
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Finished | Self::Aborted)
    }

    /// Whether gateways show both sides as one.
    pub fn is_moving(self) -> bool {
        !self.is_elsewhere() && !self.has_ended()
    }
}

/// Where a bucket comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// How far it is.
    pub stage: Stage,
    /// Tells this move from earlier ones of the bucket.
    pub id: u64,
    /// Whether objects have versions there.
    pub versioned: bool,
    /// The store, and the bucket there.
    pub at: Elsewhere,
}

impl Origin {
    /// Of a bucket; `None`: it never moved, or the move was aborted.
    pub fn of(bucket: &Bucket) -> Option<Self> {
        let mut words = bucket.document(Document::Origin)?.splitn(4, ' ').skip(1);
        let (id, versioned) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let (remote, name) = words.next()?.split_once('/')?;
        let at = Elsewhere { remote: remote.to_owned(), bucket: name.to_owned() };
        Some(Self { stage: Stage::of(bucket)?, id, versioned, at })
    }
}

/// As the document has it.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} {}", self.stage.as_str(), self.id, self.versioned, self.at)
    }
}
