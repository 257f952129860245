//! A bucket's feed settings, which are among its [`Relations`](crate::relations::Relations).
//!
//! ```text
//! keep=604800000 listen=1798311000000 reader=thumbs strict=ledger start=0/1798310000000 metadata=on
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::SequenceStart;
use crate::bucket::Bucket;

/// Every feed keeps its changes at least this long, in milliseconds. A listener also enables a feed for this long.
pub const KEEP_MIN_MS: u64 = 10 * 60 * 1000;
/// The maximum number of targets of one bucket.
pub const READERS_MAX: usize = 16;

/// The reasons why a bucket has a feed. When none is left, the document is removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeedSettings {
    /// How long changes are kept for clients that pull, in milliseconds.
    pub keep_ms: Option<u64>,
    /// Until when listeners need the feed, in Unix milliseconds.
    pub listen_until_ms: Option<u64>,
    /// The targets of the bucket's notifications, by the name of their remote, and the
    /// [reader of replication](crate::replication::READER).
    pub readers: BTreeMap<String, ReaderSettings>,
    /// Set if the bucket may have had a predecessor. Like `metadata`, it is no reason to have a feed.
    pub start: Option<SequenceStart>,
    /// Whether changes record their [metadata](super::ChangeMetadata).
    pub metadata: bool,
}

/// What a shard must know about a target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReaderSettings {
    /// Whether writes are refused, instead of changes being dropped, when the backlog reaches its limit.
    pub strict: bool,
}

impl FeedSettings {
    /// Returns `None` if the bucket has no feed.
    pub fn of(bucket: &Bucket) -> Option<Self> {
        bucket.configuration.relations.feed.clone()
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        let mut settings = Self::default();
        for word in text.split(' ') {
            match word.split_once('=')? {
                ("keep", ms) => settings.keep_ms = Some(ms.parse().ok()?),
                ("listen", ms) => settings.listen_until_ms = Some(ms.parse().ok()?),
                ("start", start) => settings.start = Some(SequenceStart::decode(start)?),
                ("metadata", "on") => settings.metadata = true,
                (kind @ ("reader" | "strict"), name) => {
                    settings.readers.insert(name.to_owned(), ReaderSettings { strict: kind == "strict" });
                }
                _ => return None,
            }
        }
        Some(settings)
    }

    /// How long a change is kept after every reader has passed it, in milliseconds from the time of the change.
    pub fn retention_ms(&self) -> u64 {
        self.keep_ms.unwrap_or(0).max(KEEP_MIN_MS)
    }

    /// Whether changes get a [`ChangeExtension`](super::ChangeExtension).
    pub fn is_extended(&self) -> bool {
        self.start.is_some() || self.metadata
    }

    /// Stores the settings in the bucket, or removes its feed if nobody needs it.
    pub fn store_in(&self, bucket: &mut Bucket) {
        let is_needed = self.keep_ms.is_some() || self.listen_until_ms.is_some() || !self.readers.is_empty();
        bucket.configuration.relations.feed = is_needed.then(|| self.clone());
    }
}

/// The format of the stored document. Names of remotes contain no spaces.
impl fmt::Display for FeedSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let times = [("keep", self.keep_ms), ("listen", self.listen_until_ms)];
        let times = times.into_iter().filter_map(|(name, ms)| Some(format!("{name}={}", ms?)));
        let readers = self.readers.iter().map(|(name, ReaderSettings { strict })| match strict {
            true => format!("strict={name}"),
            false => format!("reader={name}"),
        });
        let start = self.start.map(|start| format!("start={start}"));
        let metadata = self.metadata.then(|| "metadata=on".to_owned());
        f.write_str(&times.chain(readers).chain(start).chain(metadata).collect::<Vec<_>>().join(" "))
    }
}

/// A change to a bucket's feed settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedChange {
    /// Sets how long changes are kept for clients that pull, in milliseconds; `None` stops keeping them.
    Keep(Option<u64>),
    /// Enables the feed for the next [`KEEP_MIN_MS`].
    Listen,
    /// Clears the listeners' claim if its time has passed.
    EndListening,
    /// Replaces the notification document and the readers atomically. A reader that is removed gives up its backlog.
    Notify {
        document: Option<String>,
        /// The names of the remotes that the document refers to.
        targets: BTreeSet<String>,
    },
    /// Sets [`FeedSettings::start`] and [`FeedSettings::metadata`] as the feed's users need them. Only the root leader
    /// proposes it.
    Extend,
}

/// The reason why the root group rejects a change that concerns feeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum FeedRefusal {
    /// Bucket owners are not told whether the target exists.
    #[error("there is no target {0:?} that this bucket may use; an operator adds one with `holdfast remote add --for`")]
    NoSuchTarget(String),
    #[error("a bucket can have at most {READERS_MAX} notification targets")]
    TooManyTargets,
    /// A connected process is too old to read the record.
    #[error("{0}")]
    TooEarly(String),
    /// The bucket cannot be deleted yet.
    #[error(
        "the bucket has undelivered changes; wait for them, or remove its notification and replication configurations"
    )]
    Undelivered,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::BucketState;
    use crate::id::BucketId;

    #[test]
    fn settings_are_stored_as_text_and_removed_when_empty() {
        let mut bucket = Bucket {
            id: BucketId(1),
            name: "photos".to_owned().try_into().unwrap(),
            owner: String::new(),
            created_ms: 0,
            revision: 1,
            state: BucketState::Active,
            placement: Default::default(),
            tags: Vec::new(),
            configuration: Default::default(),
        };
        let readers =
            [("ledger", true), ("thumbs", false)].map(|(name, strict)| (name.into(), ReaderSettings { strict }));
        let (keep_ms, listen_until_ms) = (Some(7), Some(9));
        let settings = FeedSettings { keep_ms, listen_until_ms, readers: readers.into(), start: None, metadata: false };
        settings.store_in(&mut bucket);
        assert_eq!(settings.to_string(), "keep=7 listen=9 strict=ledger reader=thumbs");
        assert_eq!(FeedSettings::of(&bucket), Some(settings));
        let extended = FeedSettings::decode("keep=7 start=2/5 metadata=on").unwrap();
        assert_eq!(extended.to_string(), "keep=7 start=2/5 metadata=on");
        FeedSettings { keep_ms: None, ..extended }.store_in(&mut bucket);
        assert_eq!(FeedSettings::of(&bucket), None);
    }
}
