//! The one rule by which a shard knows that replication is done with a version. It decides both when the version is
//! `COMPLETED`, and when a lifecycle rule may expire it.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{Document, Versioning};
use holdfast_wire::feed::{ChangeKind, ParkedChange};
use holdfast_wire::id::{BucketId, GroupId, ObjectKey};
use holdfast_wire::object::Object;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{DeliveryState, Era, IN_PROGRESS, READER, ReplicationLink, SiteRole};

use super::feed::{Cursor, Feed};
use super::key::{self, ExpiryKind, Table};
use super::rows::{GroupRows, decode};
use super::site::bucket_with_feed;
use super::{IndexError, versions};

/// The longest backlog that is searched for the changes of a key. A longer one may concern any key.
const SEARCHED_MAX: u64 = 500;

/// The replication of one bucket, in one view of a shard.
pub(super) struct Deliveries<'a> {
    rows: GroupRows<'a>,
    bucket: Arc<Bucket>,
    link: ReplicationLink,
    reader: Option<(Feed, Cursor)>,
    /// The keys for which the backlog may send a version whose own change has passed, once it has been searched.
    revisited: Option<BTreeSet<ObjectKey>>,
}

impl<'a> Deliveries<'a> {
    /// Returns `None` if the bucket is not replicated.
    pub fn of(rows: GroupRows<'a>, id: BucketId) -> Result<Option<Self>, IndexError> {
        let Some((bucket, feed)) = bucket_with_feed(rows, id)? else { return Ok(None) };
        let Some(link) = ReplicationLink::of(&bucket) else { return Ok(None) };
        let reader = feed.and_then(|feed| feed.readers.cursors.get(READER).copied().map(|cursor| (feed, cursor)));
        Ok(Some(Self { rows, bucket, link, reader, revisited: None }))
    }

    /// The revision of the shard's copy of the bucket.
    pub fn revision(&self) -> u64 {
        self.bucket.revision
    }

    /// What clients are told. `None` means that the version will not be sent, and that it may never have been.
    pub fn status(&mut self, key: &ObjectKey, object: &Object) -> Result<Option<DeliveryState>, IndexError> {
        let ReplicationLink { role, odd, .. } = self.link;
        if role == SiteRole::Standby || role.is_paired() && object.summary.seq.era().is_odd() != odd {
            return Ok(Some(DeliveryState::Replica));
        }
        let state = self.state(key, object)?;
        let is_passed_over = object.detail.noncurrent_ms.is_some() && self.is_sent_only_if_current(object);
        Ok(Some(state).filter(|state| !(*state == DeliveryState::Completed && is_passed_over)))
    }

    /// `Completed` means that nothing is left to send for the version, which includes one that no rule selects.
    fn state(&mut self, key: &ObjectKey, object: &Object) -> Result<DeliveryState, IndexError> {
        let Some((feed, cursor)) = &self.reader else { return Ok(DeliveryState::Pending) };
        if feed.parked(cursor.id).rows > 0
            && let Some(row) = self.rows.under(&key::feed::parked_of(self.bucket.id, cursor.id, Some(key))).next()
        {
            let ParkedChange { error, .. } = decode(row)?;
            let has_failed = !error.is_empty() && error != IN_PROGRESS;
            return Ok(if has_failed { DeliveryState::Failed } else { DeliveryState::Pending });
        }
        let index = self.written_at(object);
        let awaits_pass = !self.link.complete && index <= cursor.round_index
            || cursor.unannounced().is_some_and(|gap| index <= gap.index);
        if index > cursor.index || awaits_pass && !PlantedBug::CompletedEarly.is_planted() {
            return Ok(DeliveryState::Pending);
        }
        // Findings of a round's own pass concern only what awaits that pass.
        let may_be_missing = self.link.complete && cursor.index < feed.extent.last_difference;
        let may_be_selected_late = object.detail.noncurrent_ms.is_none()
            && self.is_sent_only_if_current(object)
            && (self.bucket.versioning() != Versioning::Off || self.depends_on_tags(object));
        let is_pending = (may_be_missing || may_be_selected_late) && self.is_revisited(key)?;
        Ok(if is_pending { DeliveryState::Pending } else { DeliveryState::Completed })
    }

    /// The log index of the version's own change. Migrated versions and those of earlier eras have none in this log.
    fn written_at(&self, object: &Object) -> u64 {
        let seq = object.summary.seq;
        if seq.era() == Era::of(&self.bucket) && seq.position().group != GroupId::ROOT { seq.index } else { 0 }
    }

    /// Whether the version's own change may have sent nothing to an ordinary bucket, because it was lost or met other
    /// rules or tags. A pass or a later change makes up for that only while the version is current.
    fn is_sent_only_if_current(&self, object: &Object) -> bool {
        let precedes_round = self.reader.as_ref().is_none_or(|(_, it)| self.written_at(object) <= it.round_index);
        !self.link.role.is_paired() && (precedes_round || self.depends_on_tags(object))
    }

    /// Only gateways evaluate the rules, so any tag filter counts.
    fn depends_on_tags(&self, object: &Object) -> bool {
        !object.detail.tags.is_empty()
            && self.bucket.document(Document::Replication).is_some_and(|rules| rules.contains("<Tag>"))
    }

    /// Whether the backlog may have a change of the key that sends a version which it has not written.
    fn is_revisited(&mut self, key: &ObjectKey) -> Result<bool, IndexError> {
        let Some((feed, cursor)) = &self.reader else { return Ok(true) };
        if self.revisited.is_none() {
            let mut keys = BTreeSet::new();
            for (searched, row) in (0..).zip(feed.changes(self.rows, self.bucket.id, cursor.index)) {
                let (stored, _) = row?;
                // Ordinals overstate a backlog that reaches back to before a split, but the stored rows limit it.
                let left = (feed.extent.recorded - stored.ordinal).min(feed.extent.stored.rows);
                if searched == 0 && left > SEARCHED_MAX {
                    return Ok(true);
                }
                let kind = stored.change.kind;
                if kind.is_difference() || matches!(kind, ChangeKind::Tagged | ChangeKind::Removed) {
                    keys.insert(stored.change.key);
                }
            }
            self.revisited = Some(keys);
        }
        Ok(self.revisited.as_ref().is_some_and(|keys| keys.contains(key)))
    }
}

/// Decides which expiry rows wait for replication, in one view of a shard.
pub(super) struct ExpiryHolds<'a> {
    rows: GroupRows<'a>,
    buckets: BTreeMap<BucketId, Option<Deliveries<'a>>>,
}

impl<'a> ExpiryHolds<'a> {
    pub fn new(rows: GroupRows<'a>) -> Self {
        Self { rows, buckets: BTreeMap::new() }
    }

    /// Whether the row's version exists and may still have to be sent. A version that came from the other site is no
    /// exception, because that site may have lost it.
    pub fn holds(&mut self, bucket: BucketId, what: &ExpiryKind) -> Result<bool, IndexError> {
        let ExpiryKind::Version(name, seq) = what else { return Ok(false) };
        let deliveries = match self.buckets.entry(bucket) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => place.insert(Deliveries::of(self.rows, bucket)?),
        };
        // A standby's rows are left over from its time as the primary, and expire nothing.
        let sending = deliveries.as_mut().filter(|it| it.link.role != SiteRole::Standby);
        let Some(deliveries) = sending.filter(|_| !PlantedBug::ExpiresUnsent.is_planted()) else { return Ok(false) };
        let Some(object) = versions::by_seq(self.rows, bucket, name, *seq)? else { return Ok(false) };
        let key: Option<ObjectKey> = String::from_utf8(name.clone()).ok().and_then(|name| name.try_into().ok());
        let key = key.ok_or(IndexError::Corrupt { table: Table::Expiry as u8 })?;
        Ok(deliveries.state(&key, &object)? != DeliveryState::Completed)
    }
}
