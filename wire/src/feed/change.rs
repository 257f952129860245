//! One change to one key.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Actor, ChangeExtension, ChangeMetadata, Sequence};
use crate::id::{ObjectKey, VersionId};
use crate::replication::Era;

/// The position of a change. A child shard continues its parent's log, so the IDs of one key only rise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChangeId {
    /// The log index of the entry that made the change.
    pub index: u64,
    /// The change's number among those of its entry.
    pub number: u16,
}

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    /// An object was written or undeleted.
    Put,
    /// An object was copied or renamed to the key.
    Copied,
    /// A multipart upload was completed.
    Completed,
    /// An object, version or delete marker was removed.
    Removed,
    /// A delete marker was created.
    Covered,
    /// Like `Removed`, by a lifecycle rule.
    Expired,
    /// Like `Covered`, by a lifecycle rule.
    ExpiredCovered,
    /// The tags were replaced.
    Tagged,
    /// All tags were removed.
    Untagged,
    AclChanged,
    RetentionChanged,
    LegalHoldChanged,
    /// Nothing has changed, but a pass has found that the version differs at the destination of replication.
    Differs,
    /// Like `Differs`, if only its data differs.
    Damaged,
}

impl ChangeKind {
    /// Whether it is a finding of a pass, which only replication reads.
    pub fn is_difference(self) -> bool {
        matches!(self, Self::Differs | Self::Damaged)
    }
}

/// A change. It holds no object data and keeps none alive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EncodedChange", into = "EncodedChange")]
pub struct Change {
    pub id: ChangeId,
    pub kind: ChangeKind,
    /// The bucket's era at the time.
    pub era: Era,
    /// The time of the log entry, in Unix milliseconds. For a difference, it is the time of the version.
    pub time_ms: u64,
    pub key: ObjectKey,
    /// The version that was created, changed or removed; `None` if the bucket has never had versioning.
    pub version: Option<VersionId>,
    /// The size of that version in bytes; 0 for a delete marker.
    pub size: u64,
    /// Its ETag without quotes; empty for a delete marker and for the finding of a pass. An expiry's marker that replaces a
    /// primary's `null` version has that version's, and the difference that a rewrap causes has the rewrapped one's.
    pub etag: String,
    /// `None` for lifecycle rules, operator commands, and the first writes after a feed was enabled.
    pub actor: Option<Arc<Actor>>,
    /// It must not be sent to another cluster, which may run a release that cannot read it.
    pub extension: Option<Arc<ChangeExtension>>,
}

impl Change {
    /// The `sequencer` of an S3 event: 20 hexadecimal digits that sort by era and then by position.
    pub fn sequencer(&self) -> String {
        let sequence = self.extension.as_ref().and_then(|extension| extension.sequence);
        let Sequence { era, position } = sequence.unwrap_or(Sequence { era: self.era, position: self.id.index });
        format!("{:03X}{position:013X}{:04X}", era.0, self.id.number)
    }

    /// The metadata that the version had at the time, if the feed records it.
    pub fn metadata(&self) -> Option<&ChangeMetadata> {
        self.extension.as_ref()?.metadata.as_ref()
    }
}

/// A change as it is stored and sent. Without an extension, it has the bytes of format version 3.
#[derive(Serialize, Deserialize)]
struct EncodedChange(ChangeId, ChangeKind, Era, u64, ObjectKey, Option<VersionId>, u64, String, EncodedEnd);

/// The first two variants are encoded like an `Option` of the actor.
#[derive(Serialize, Deserialize)]
enum EncodedEnd {
    Nothing,
    Actor(Arc<Actor>),
    Extended(Option<Arc<Actor>>, Arc<ChangeExtension>),
}

impl From<Change> for EncodedChange {
    fn from(Change { id, kind, era, time_ms, key, version, size, etag, actor, extension }: Change) -> Self {
        let end = match (actor, extension) {
            (None, None) => EncodedEnd::Nothing,
            (Some(actor), None) => EncodedEnd::Actor(actor),
            (actor, Some(extension)) => EncodedEnd::Extended(actor, extension),
        };
        Self(id, kind, era, time_ms, key, version, size, etag, end)
    }
}

impl From<EncodedChange> for Change {
    fn from(EncodedChange(id, kind, era, time_ms, key, version, size, etag, end): EncodedChange) -> Self {
        let (actor, extension) = match end {
            EncodedEnd::Nothing => (None, None),
            EncodedEnd::Actor(actor) => (Some(actor), None),
            EncodedEnd::Extended(actor, extension) => (actor, Some(extension)),
        };
        Self { id, kind, era, time_ms, key, version, size, etag, actor, extension }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_extension_changes_the_released_encoding() {
        for actor in [None, Some(Arc::new(Actor { principal: "ann".to_owned(), ..Actor::default() }))] {
            let (id, key) = (ChangeId { index: 31, number: 2 }, "k".parse::<ObjectKey>().unwrap());
            let released = (id, ChangeKind::Put, Era(1), 5u64, key, Some(VersionId::Null), 3u64, "e", actor.clone());
            let bytes = postcard::to_vec(&released).unwrap();
            let change: Change = postcard::from_bytes(&bytes).unwrap();
            assert_eq!((&change.actor, change.sequencer().as_str()), (&actor, "001000000000001F0002"));
            assert_eq!(postcard::to_vec(&change).unwrap(), bytes);

            let sequence = Some(Sequence { era: Era(2), position: 0xABC });
            let extension = Some(Arc::new(ChangeExtension { sequence, metadata: Some(ChangeMetadata::default()) }));
            let page = vec![Change { extension, ..change.clone() }, change];
            assert_eq!(postcard::from_bytes::<Vec<Change>>(&postcard::to_vec(&page).unwrap()).unwrap(), page);
            assert_eq!(page[0].sequencer(), "0020000000000ABC0002");
        }
    }
}
