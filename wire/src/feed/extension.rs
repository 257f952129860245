//! What a change records only if its bucket's [`FeedSettings`](super::FeedSettings) ask for it, from format version
//! [4](crate::format::EXTENDED_FEED_FORMAT) on.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::encryption::SealedBy;
use crate::id::POSITIONS_PER_MS;
use crate::object::{Object, SystemHeaders};
use crate::replication::Era;
use crate::trailing::OmittedField;

/// A position takes 13 hexadecimal digits of a sequencer. Half of them are left for the changes after the start.
const START_MAX: u64 = 1 << 51;

/// The position of a feed's latest change, if that is not its log index.
pub type LastPosition = OmittedField<u64>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeExtension {
    pub sequence: Option<Sequence>,
    pub metadata: Option<ChangeMetadata>,
}

/// What a change's sequencer has in place of its era and its log index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sequence {
    pub era: Era,
    pub position: u64,
}

/// Where the sequencers of a bucket begin that may have had a predecessor of the same name. A key of the new bucket is
/// usually in another shard, whose log index can be lower.
///
/// The positions start at the root leader's clock, like the log of a restored shard, and rise more slowly than it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequenceStart {
    /// The highest era of the deleted buckets of this name.
    pub era: Era,
    /// In Unix milliseconds.
    pub time_ms: u64,
}

impl SequenceStart {
    /// The sequence of the changes of the log entry at `index`. Its position is at least `next`.
    pub fn sequence(self, era: Era, index: u64, next: u64) -> Sequence {
        let start = self.time_ms.saturating_mul(POSITIONS_PER_MS).min(START_MAX);
        Sequence { era: era.max(self.era), position: start.max(index).max(next) }
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        let (era, time_ms) = text.split_once('/')?;
        Some(Self { era: Era::decode(era)?, time_ms: time_ms.parse().ok()? })
    }
}

impl fmt::Display for SequenceStart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.era, self.time_ms)
    }
}

/// The headers and user metadata of a version, for events in MinIO's format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeMetadata {
    pub headers: SystemHeaders,
    /// Names are in lower case and without `x-amz-meta-`.
    pub user: Vec<(String, String)>,
}

impl ChangeMetadata {
    /// `None` for a delete marker, and for an SSE-C object, whose metadata is shown only to those who send its key.
    pub fn of(object: &Object) -> Option<Self> {
        let needs_key = object.detail.seal.as_ref().is_some_and(|seal| seal.by == SealedBy::Customer);
        let metadata = || Self { headers: object.detail.headers.clone(), user: object.detail.metadata.clone() };
        (!object.summary.marker && !needs_key).then(metadata)
    }
}
