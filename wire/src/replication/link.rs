//! A bucket's link to another bucket, which is among its [`Relations`](crate::relations::Relations).
//!
//! ```text
//! primary other=west/photos-dr since=1798311000000 round=41 complete=true odd=false until=0 partner=CLUSTER/7 key=AKIA…
//! ```

use std::fmt;

use serde::{Deserialize, Serialize};

use super::READER;
use crate::bucket::Bucket;
use crate::feed::{FeedSettings, ReaderSettings};
use crate::id::{BucketId, ClusterId};
use crate::remote::RemoteBucket;

/// How long a demotion may pause writes, in milliseconds.
pub const DEMOTE_TIMEOUT_MS: u64 = 30_000;

/// What a bucket does in its link.
///
/// ```text
/// Source ◀─▶ Suspended            Primary ◀─▶ Demoting ─▶ Standby ─▶ Primary
///                                 any of these ─▶ Fenced ─▶ Standby or Primary
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteRole {
    /// It takes writes and copies them to an ordinary S3 bucket.
    Source,
    /// A source after a restore or salvage. It takes writes, but sends nothing until an operator starts it again.
    Suspended,
    /// It takes writes and sends them to its standby.
    Primary,
    /// A primary that has paused writes in order to send the rest.
    Demoting,
    /// It takes only the primary's versions, and clients can read it.
    Standby,
    /// A paired bucket that was restored, salvaged or superseded. It neither takes nor sends anything.
    Fenced,
}

impl SiteRole {
    const ALL: [Self; 6] = [Self::Source, Self::Suspended, Self::Primary, Self::Demoting, Self::Standby, Self::Fenced];

    /// Returns `None` if the bucket is not replicated.
    pub fn of(bucket: &Bucket) -> Option<Self> {
        bucket.configuration.relations.link.as_ref().map(|link| link.role)
    }

    /// The name that is stored and displayed.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Source => "source",
            Self::Suspended => "suspended",
            Self::Primary => "primary",
            Self::Demoting => "demoting",
            Self::Standby => "standby",
            Self::Fenced => "fenced",
        }
    }

    /// Whether the other bucket is in a second Holdfast cluster, with which this one can switch roles.
    pub fn is_paired(self) -> bool {
        !matches!(self, Self::Source | Self::Suspended)
    }

    pub fn sends(self) -> bool {
        matches!(self, Self::Source | Self::Primary | Self::Demoting)
    }

    pub fn sends_to_standby(self) -> bool {
        self.sends() && self.is_paired()
    }

    /// Whether clients may change the bucket's objects.
    pub fn takes_writes(self) -> bool {
        matches!(self, Self::Source | Self::Suspended | Self::Primary)
    }
}

impl fmt::Display for SiteRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Identifies one side of a pair. It changes when a bucket is recreated, and when its cluster is restored or salvaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteId {
    pub cluster: ClusterId,
    pub bucket: BucketId,
}

/// A bucket's link. Only the root group changes it, through a [`ReplicationChange`](super::ReplicationChange).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationLink {
    pub role: SiteRole,
    /// The remote and the name of the bucket there.
    pub other: RemoteBucket,
    /// When the link was made, in Unix milliseconds. Older objects count as existing objects.
    pub since_ms: u64,
    /// The root log index at which the other side last became incomplete: at a start, a gap or a change of rules.
    pub round: u64,
    /// Whether a pass has ended since then.
    pub complete: bool,
    /// Whether this site takes the odd eras.
    pub odd: bool,
    /// When a demotion is given up, in Unix milliseconds.
    pub until_ms: u64,
    /// The paired bucket; `None` for a source, and for a standby that has not heard from its primary yet.
    pub partner: Option<SiteId>,
    /// The only access key with which the partner may call this bucket; empty if there is none.
    pub key: String,
}

impl ReplicationLink {
    /// Creates a link that is not complete and knows no partner.
    pub fn new(role: SiteRole, other: RemoteBucket, since_ms: u64) -> Self {
        let key = String::new();
        Self { role, other, since_ms, round: 0, complete: false, odd: false, until_ms: 0, partner: None, key }
    }

    /// Returns `None` if the bucket is not replicated.
    pub fn of(bucket: &Bucket) -> Option<Self> {
        bucket.configuration.relations.link.clone()
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        let (role, rest) = text.split_once(" other=")?;
        let role = SiteRole::ALL.into_iter().find(|known| known.as_str() == role)?;
        // The other store decides which characters its bucket's name may have.
        rest.match_indices(" since=").find_map(|(at, _)| {
            let (words, key) = rest[at + 1..].split_once(" key=")?;
            let mut words = words.split(' ');
            let mut value = |name: &str| words.next()?.strip_prefix(name);
            let link = Self {
                role,
                other: RemoteBucket::decode(&rest[..at])?,
                since_ms: value("since=")?.parse().ok()?,
                round: value("round=")?.parse().ok()?,
                complete: value("complete=")?.parse().ok()?,
                odd: value("odd=")?.parse().ok()?,
                until_ms: value("until=")?.parse().ok()?,
                partner: match value("partner=").and_then(|text| text.split_once('/')) {
                    Some((cluster, id)) => Some(SiteId { cluster: cluster.parse().ok()?, bucket: id.parse().ok()? }),
                    None => None,
                },
                key: key.to_owned(),
            };
            (link.to_string() == text).then_some(link)
        })
    }

    pub fn store_in(&self, bucket: &mut Bucket) {
        bucket.configuration.relations.link = Some(self.clone());
    }

    /// Sets or removes the reader through which a bucket sends.
    pub fn set_reader(bucket: &mut Bucket, reader: Option<ReaderSettings>) {
        let mut settings = FeedSettings::of(bucket).unwrap_or_default();
        settings.readers.remove(READER);
        settings.readers.extend(reader.map(|reader| (READER.to_owned(), reader)));
        settings.store_in(bucket);
    }

    /// Stops a restored or salvaged bucket from sending and, if it is paired, from taking anything. Every group changes
    /// its own copy of the bucket alike, so the revision stays. Returns whether the bucket is replicated.
    pub fn suspend(bucket: &mut Bucket) -> bool {
        let Some(link) = Self::of(bucket) else { return false };
        let role = if link.role.is_paired() { SiteRole::Fenced } else { SiteRole::Suspended };
        Self { role, complete: false, ..link }.store_in(bucket);
        true
    }
}

/// The format of the stored document. The key comes last, because it may contain any character.
impl fmt::Display for ReplicationLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { role, other, since_ms, round, complete, odd, until_ms, partner, key } = self;
        write!(
            f,
            "{role} other={other} since={since_ms} round={round} complete={complete} odd={odd} until={until_ms}"
        )?;
        if let Some(SiteId { cluster, bucket }) = partner {
            write!(f, " partner={cluster}/{bucket}")?;
        }
        write!(f, " key={key}")
    }
}
