//! The uncommitted changes of one log entry, overlaid on the stored rows while the entry is being applied.

mod blobs;
mod history;
mod identities;
mod site;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::erasure::ErasureSetting;
use holdfast_wire::expiry::ExpirySwitch;
use holdfast_wire::feed::Actor;
use holdfast_wire::id::{BlobId, BucketId, ClusterId, GroupId, NodeId, ObjectKey, Seq};
use holdfast_wire::object::{Object, Piece, PieceSource};
use holdfast_wire::remote::Remotes;
use holdfast_wire::replication::Era;
use holdfast_wire::site::SiteLink;
use holdfast_wire::split::Split;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::overlay::Overlay;
use crate::index::IndexError;
use crate::index::engine::{KeySpace, behind};
use crate::index::feed::{Amount, Feed};
use crate::index::key::{self, Suffix, Table};
use crate::index::purged::Purge;
use crate::index::record::{
    self, BlobRow, DeletionRecord, Lineage, MARK, RetainedUsage, RootRecord, ShardRecord, Splits, Usage,
};
use crate::index::resident::{Resident, ResidentChanges};
use crate::index::rows::{GroupRow, GroupRows, read};
use crate::position::Position;

/// A bucket before and after an entry.
type ChangedBucket = (Option<Arc<Bucket>>, Option<Arc<Bucket>>);

/// The context of a log entry: the only input of `apply` besides the state and the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryContext {
    pub group: GroupId,
    /// The entry's position in the group's log.
    pub position: Position,
    /// The leader's clock, in Unix milliseconds.
    pub now_ms: u64,
}

impl EntryContext {
    /// The entry's shard and log index.
    pub fn seq(&self) -> Seq {
        Seq { group: self.group, index: self.position.index }
    }
}

/// What an applied entry changed outside the index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// Blobs that are referenced now and were not before.
    pub referenced: Vec<BlobId>,
    /// The one among `referenced` that was uploaded as fragments, and is coded from the start.
    pub arrived_coded: Option<BlobId>,
    /// Blobs that lost their last reference, or that a rejected or duplicate write uploaded but did not use.
    pub released: Vec<BlobId>,
    /// Referenced blobs that were kept in copies and are coded now.
    pub coded: Vec<BlobId>,
    /// Referenced blobs that were coded and are kept in copies now.
    pub uncoded: Vec<BlobId>,
    /// The seats have changed.
    pub seats: bool,
    /// The nodes that have got, lost or changed a seat while blobs were coded. Each has to check all its files.
    pub reseated: Vec<NodeId>,
    /// The node list or the shard map has changed.
    pub layout: bool,
    /// The child shard, if the shard was split and this node holds the child.
    pub born: Option<GroupId>,
    /// Anything may have changed: a snapshot was installed.
    pub everything: bool,
}

impl Effects {
    /// The effects of installing a snapshot.
    pub fn everything() -> Self {
        Self { layout: true, everything: true, ..Self::default() }
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The changes that one log entry makes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct EntryChanges {
    /// Changed records; `None` removes one.
    pub records: BTreeMap<Suffix, Option<Bytes>>,
    /// Changed inline bodies; `None` removes one.
    pub bodies: BTreeMap<u64, Option<Bytes>>,
    /// The changes to the small in-memory tables, as decoded values.
    pub resident: ResidentChanges,
    pub effects: Effects,
    /// The blobs whose rows change, with the rows before and after.
    pub blobs: Vec<(BlobId, Option<BlobRow>, BlobRow)>,
    /// The split to perform, and the quota round before which all rounds are obsolete.
    pub split: Option<(Split, u64)>,
    /// The retained objects that the entry purges.
    pub purge: Option<Purge>,
}

/// The changes of an entry that is being applied. Reads see these changes on top of the stored rows.
pub struct Draft<'a> {
    pub place: EntryContext,
    /// The client that the entry's changes are attributed to.
    pub actor: Option<Arc<Actor>>,
    /// The number of changes that the entry has added to feeds.
    pub recorded: u16,
    rows: GroupRows<'a>,
    resident: &'a Resident,
    changes: EntryChanges,
    /// For each blob: its row before the entry, and its row with the current reference count.
    blobs: BTreeMap<BlobId, (Option<BlobRow>, BlobRow)>,
    named: BTreeSet<BlobId>,
    new_bodies: u64,
    /// For the version prefix of a key: a suffix below which no version is left. Without it, each deletion in a batch
    /// would scan past all earlier ones.
    newest: RefCell<BTreeMap<Suffix, Suffix>>,
}

impl<'a> Draft<'a> {
    pub fn new(place: EntryContext, rows: GroupRows<'a>, resident: &'a Resident) -> Self {
        Self {
            place,
            actor: None,
            recorded: 0,
            rows,
            resident,
            changes: EntryChanges::default(),
            blobs: BTreeMap::new(),
            named: BTreeSet::new(),
            new_bodies: 0,
            newest: RefCell::default(),
        }
    }

    pub fn report_purge(&mut self, purge: Purge) {
        self.changes.purge = Some(purge);
    }

    /// Discards all changes.
    pub fn start_over(&mut self) {
        *self = Self::new(self.place, self.rows, self.resident);
    }

    /// The sequence number of a version that the entry writes to `bucket`.
    pub fn version_seq(&self, bucket: &Bucket) -> Seq {
        self.place.seq().in_era(Era::of(bucket))
    }

    /// The rows as they were before the entry.
    pub fn before(&self) -> GroupRows<'a> {
        self.rows
    }

    fn get(&self, suffix: &[u8]) -> Result<Option<Bytes>, IndexError> {
        match self.changes.records.get(suffix) {
            Some(changed) => Ok(changed.clone()),
            None => self.rows.get(suffix),
        }
    }

    /// Reads and decodes a record.
    pub fn record<T: DeserializeOwned>(&self, suffix: &[u8]) -> Result<Option<T>, IndexError> {
        self.get(suffix)?.map(|value| read(suffix, record::decode(&value))).transpose()
    }

    pub fn has(&self, suffix: &[u8]) -> Result<bool, IndexError> {
        Ok(self.get(suffix)?.is_some())
    }

    pub fn put<T: Serialize>(&mut self, suffix: Suffix, record: &T) {
        self.changes.records.insert(suffix, Some(record::encode(record)));
    }

    /// Writes a marker row, whose key carries all of its information.
    pub fn mark(&mut self, suffix: Suffix) {
        self.changes.records.insert(suffix, Some(MARK));
    }

    pub fn remove(&mut self, suffix: Suffix) {
        self.changes.records.insert(suffix, None);
    }

    pub fn bucket(&self, id: BucketId) -> Option<Arc<Bucket>> {
        self.stored_bucket(id).map(|stored| self.term().bucket(&stored))
    }

    /// Like [`bucket`](Self::bucket), without the term applied.
    pub fn stored_bucket(&self, id: BucketId) -> Option<Arc<Bucket>> {
        match self.changes.resident.buckets.get(&id) {
            Some(changed) => changed.clone(),
            None => self.resident.buckets.get(&id).cloned(),
        }
    }

    /// All buckets as they were before the entry, without the term applied.
    pub fn buckets(&self) -> impl ExactSizeIterator<Item = &'a Arc<Bucket>> + use<'a> {
        self.resident.buckets.values()
    }

    /// Looks up a bucket by name, as it was before the entry.
    pub fn bucket_named(&self, name: &holdfast_wire::id::BucketName) -> Option<Arc<Bucket>> {
        self.resident.bucket_named(name)
    }

    pub fn put_bucket(&mut self, bucket: Bucket) {
        self.put(key::bucket(Table::Buckets, bucket.id), &bucket);
        self.changes.resident.buckets.insert(bucket.id, Some(Arc::new(bucket)));
    }

    /// Removes a bucket and its counters.
    pub fn remove_bucket(&mut self, id: BucketId) {
        self.remove(key::bucket(Table::Buckets, id));
        self.changes.resident.buckets.insert(id, None);
        if self.resident.usage.contains_key(&id) {
            self.remove(key::bucket(Table::Usage, id));
            self.changes.resident.usage.insert(id, None);
        }
    }

    pub fn usage(&self, bucket: BucketId) -> Usage {
        match self.changes.resident.usage.get(&bucket) {
            Some(changed) => changed.unwrap_or_default(),
            None => self.resident.usage.get(&bucket).copied().unwrap_or_default(),
        }
    }

    /// Updates the usage counters of a bucket.
    pub fn recount(&mut self, bucket: BucketId, change: impl FnOnce(&mut Usage)) {
        let mut usage = self.usage(bucket);
        change(&mut usage);
        self.changes.resident.usage.insert(bucket, Some(usage));
    }

    /// Updates the counters of deleted objects that are retained for undelete.
    pub fn recount_kept(&mut self, change: impl FnOnce(&mut RetainedUsage)) {
        let kept = self.changes.resident.kept.get_or_insert(self.resident.kept);
        change(kept);
        let row = record::encode(kept);
        self.changes.records.insert(key::table(Table::Kept), Some(row));
    }

    /// The shard's hash range and epoch.
    pub fn shard(&self) -> Option<ShardRecord> {
        self.changes.resident.shard.or(self.resident.shard)
    }

    pub fn put_shard(&mut self, shard: ShardRecord) {
        self.put(key::table(Table::Shard), &shard);
        self.changes.resident.shard = Some(shard);
    }

    /// The split that was planned for the shard before the entry.
    pub fn planned(&self) -> Option<Split> {
        self.resident.split
    }

    /// Sets or clears the planned split.
    pub fn plan(&mut self, split: Option<Split>) {
        match &split {
            Some(split) => self.put(key::table(Table::Split), split),
            None => self.remove(key::table(Table::Split)),
        }
        self.changes.resident.split = Some(split);
    }

    /// The shard's lineage before the entry.
    pub fn lineage(&self) -> Lineage {
        self.resident.lineage
    }

    /// Splits the shard when the entry is applied. The draft's changes apply to the parent.
    pub fn split(&mut self, split: Split, round: u64, lineage: Lineage) {
        self.plan(None);
        self.put(key::table(Table::Lineage), &lineage);
        self.changes.resident.lineage = Some(lineage);
        self.changes.split = Some((split, round));
    }

    /// The root group's record of shard splits.
    pub fn splits(&self) -> Splits {
        self.resident.splits.clone()
    }

    pub fn put_splits(&mut self, splits: Splits) {
        self.put(key::table(Table::Splits), &splits);
        self.changes.resident.splits = Some(splits);
    }

    /// The format version that the rows required before the entry.
    pub fn format(&self) -> u8 {
        self.resident.format.max(1)
    }

    /// The state of the root group.
    pub fn root(&self) -> RootRecord {
        self.changes
            .resident
            .root
            .as_ref()
            .or(self.resident.root.as_ref())
            .map_or_else(RootRecord::default, |r| (**r).clone())
    }

    pub fn put_root(&mut self, root: RootRecord) {
        self.put(key::table(Table::Root), &root);
        self.changes.effects.layout |= self.root().layout != root.layout;
        self.changes.resident.root = Some(Arc::new(root));
    }

    /// Each bucket that the entry has changed, before and after.
    pub fn changed_buckets(&self) -> Vec<ChangedBucket> {
        let changed = self.changes.resident.buckets.keys();
        changed.map(|id| (self.resident.bucket(*id), self.bucket(*id))).collect()
    }

    /// The cluster ID before the entry.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.resident.root.as_ref()?.cluster
    }

    /// The link to another site as it was before the entry.
    pub fn site(&self) -> Option<&'a SiteLink> {
        self.resident.site.as_deref()
    }

    pub fn put_site(&mut self, link: Option<SiteLink>) {
        match &link {
            Some(link) => self.put(key::table(Table::Site), link),
            None => self.remove(key::table(Table::Site)),
        }
        self.changes.resident.site = Some(link.map(Arc::new));
    }

    /// Raises the format version that the rows require to at least `format`.
    pub fn need(&mut self, format: u8) {
        if format > self.resident.format.max(1) {
            self.date_access_records(format);
            self.put(key::table(Table::Format), &format);
            self.changes.resident.format = Some(format);
        }
    }

    /// The remotes as they were before the entry.
    pub fn remotes(&self) -> &'a Remotes {
        &self.resident.remotes
    }

    pub fn put_remotes(&mut self, remotes: Remotes) {
        self.put(key::table(Table::Remotes), &remotes);
        self.changes.resident.remotes = Some(Arc::new(remotes));
    }

    /// The switch of erasure coding as it was before the entry.
    pub fn erasure(&self) -> ErasureSetting {
        self.resident.erasure
    }

    pub fn put_erasure(&mut self, setting: ErasureSetting) {
        self.put(key::table(Table::Erasure), &setting);
        self.changes.resident.erasure = Some(setting);
    }

    pub fn expiry(&self) -> ExpirySwitch {
        self.changes.resident.expiry.unwrap_or(self.resident.expiry)
    }

    pub fn put_expiry(&mut self, switch: ExpirySwitch) {
        self.put(key::table(Table::ExpirySwitch), &switch);
        self.changes.resident.expiry = Some(switch);
    }

    pub fn feed(&self, bucket: BucketId) -> Option<Feed> {
        match self.changes.resident.feeds.get(&bucket) {
            Some(changed) => changed.clone(),
            None => self.resident.feeds.get(&bucket).cloned(),
        }
    }

    /// Stores a feed. One that is disabled and has no rows left is removed.
    pub fn put_feed(&mut self, bucket: BucketId, feed: Feed) {
        let feed = Some(feed).filter(|feed| feed.extent.enabled || feed.bytes() > 0);
        self.changes.resident.feeds.insert(bucket, feed);
    }

    /// Like [`put`](Self::put), and returns the size of the row.
    pub fn put_measured<T: Serialize>(&mut self, suffix: Suffix, record: &T) -> Amount {
        let value = record::encode(record);
        let amount = Amount::of(&suffix, &value);
        self.changes.records.insert(suffix, Some(value));
        amount
    }

    /// Removes a row and returns its record and size, if it exists.
    pub fn take_measured<T: DeserializeOwned>(&mut self, suffix: &[u8]) -> Result<Option<(T, Amount)>, IndexError> {
        let Some(value) = self.get(suffix)? else { return Ok(None) };
        self.remove(suffix.to_vec());
        Ok(Some((read(suffix, record::decode(&value))?, Amount::of(suffix, &value))))
    }

    /// The object in a row of [`Table::Objects`] or [`Table::Versions`].
    pub fn object_at(&self, suffix: &[u8]) -> Result<Option<Object>, IndexError> {
        self.get(suffix)?.map(|value| read(suffix, record::decode_object(&value))).transpose()
    }

    /// Writes a row of [`Table::Objects`] or [`Table::Versions`].
    pub fn put_object_at(&mut self, suffix: Suffix, object: &Object) {
        if let Some((prefix, from)) = self.newest.get_mut().range_mut::<Suffix, _>(..=&suffix).next_back()
            && suffix.starts_with(prefix)
            && suffix < *from
        {
            from.clone_from(&suffix);
        }
        self.changes.records.insert(suffix, Some(record::encode_object(object)));
    }

    /// The object in a row of [`Table::Deleted`], with the time and cause of its deletion.
    pub fn deleted_at(&self, suffix: &[u8]) -> Result<Option<(DeletionRecord, Object)>, IndexError> {
        self.get(suffix)?.map(|value| read(suffix, record::decode_deleted(&value))).transpose()
    }

    /// Writes a row of [`Table::Deleted`].
    pub fn put_deleted_at(&mut self, suffix: Suffix, leaving: DeletionRecord, object: &Object) {
        self.changes.records.insert(suffix, Some(record::encode_deleted(leaving, object)));
    }

    /// The current object of a key.
    pub fn object(&self, bucket: BucketId, key: &ObjectKey) -> Result<Option<Object>, IndexError> {
        self.object_at(&key::object(bucket, key.as_str().as_bytes()))
    }

    /// The records under `prefix`, with the changes so far, in order.
    pub fn under(&self, prefix: &[u8]) -> impl Iterator<Item = GroupRow> + '_ {
        self.between(prefix.to_vec(), behind(prefix))
    }

    fn between(&self, from: Suffix, to: Suffix) -> impl Iterator<Item = GroupRow> + '_ {
        let rows = self.rows.range(KeySpace::Records, &from, &to);
        Overlay { rows: rows.peekable(), changed: self.changes.records.range(from..to).peekable() }
    }

    /// The newest of a key's rows in [`Table::Versions`].
    pub fn newest_version(&self, bucket: BucketId, key: &ObjectKey) -> Result<Option<Object>, IndexError> {
        let prefix = key::versions_of(bucket, key.as_str().as_bytes());
        let from = self.newest.borrow().get(&prefix).unwrap_or(&prefix).clone();
        let Some((suffix, value)) = self.between(from, behind(&prefix)).next().transpose()? else { return Ok(None) };
        self.newest.borrow_mut().insert(prefix, suffix.to_vec());
        read(&suffix, record::decode_object(&value)).map(Some)
    }

    /// Stores an inline body under a new number, which is the log index. Further bodies of the same entry have their
    /// ordinal in the top 16 bits.
    pub fn add_body(&mut self, body: Bytes) -> Piece {
        let number = self.place.position.index | self.new_bodies << 48;
        self.new_bodies += 1;
        let len = body.len() as u64;
        self.changes.bodies.insert(number, Some(body));
        Piece { source: PieceSource::Inline(number), len }
    }

    /// Reads an inline body. A missing body means that the index is corrupt.
    pub fn body(&self, number: u64) -> Result<Bytes, IndexError> {
        let body = match self.changes.bodies.get(&number) {
            Some(changed) => changed.clone(),
            None => self.rows.body(number)?,
        };
        body.ok_or(IndexError::Corrupt { table: Table::Bodies as u8 })
    }

    /// Writes the blob, usage and feed rows, and returns all changes.
    pub fn finish(mut self) -> EntryChanges {
        self.finish_blobs();
        self.finish_histories();
        for (bucket, usage) in &self.changes.resident.usage {
            if let Some(usage) = usage {
                self.changes.records.insert(key::bucket(Table::Usage, *bucket), Some(record::encode(usage)));
            }
        }
        for (bucket, feed) in &self.changes.resident.feeds {
            let (records, feed) = (&mut self.changes.records, feed.as_ref());
            records.insert(key::bucket(Table::Feeds, *bucket), feed.map(|feed| record::encode(&feed.extent)));
            if feed.map(|feed| &feed.readers) != self.resident.feeds.get(bucket).map(|feed| &feed.readers) {
                records.insert(key::bucket(Table::Cursors, *bucket), feed.map(|feed| record::encode(&*feed.readers)));
            }
        }
        self.changes
    }
}
