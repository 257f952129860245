//! An in-memory copy of the small tables that every entry and every read needs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::erasure::{ErasureSetting, ShardCoding};
use holdfast_wire::expiry::ExpirySwitch;
use holdfast_wire::history::HistoryState;
use holdfast_wire::id::{BucketId, BucketName};
use holdfast_wire::identity::Identities;
use holdfast_wire::remote::Remotes;
use holdfast_wire::replication::{LeaderRun, ReplicationProgress};
use holdfast_wire::site::{SiteLink, SiteProgress};
use holdfast_wire::split::Split;

use super::feed::Feed;
use super::identities::{self, IdentityLayout};
use super::key::{self, Table};
use super::record::{self, Lineage, RetainedUsage, RootRecord, ShardRecord, Splits, Usage};
use super::rows::{GroupRows, StoredBuckets, decode, read};
use super::site::{ChangeLog, MemberIndex, ProgressIndex, ProgressKeys, TermRecord};
use super::{IndexError, history};

/// A group's buckets, usage and metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resident {
    /// The stored records. [`bucket`](Self::bucket) applies the term.
    /// Readers share them, so a change copies the map while one is open.
    pub buckets: Arc<StoredBuckets>,
    pub names: BTreeMap<BucketName, BucketId>,
    pub usage: BTreeMap<BucketId, Usage>,
    /// The sum of `usage`.
    pub total_usage: Usage,
    /// The number and size of retained deleted objects.
    pub kept: RetainedUsage,
    /// The shard's hash range and epoch. `None` means that it accepts every key.
    pub shard: Option<ShardRecord>,
    /// The state of the root group. `None` before genesis and in shards.
    pub root: Option<Arc<RootRecord>>,
    /// Empty in shards.
    pub identities: Arc<Identities>,
    pub identity_layout: IdentityLayout,
    /// The format version that the rows require.
    pub format: u8,
    /// The shard's planned split.
    pub split: Option<Split>,
    /// The shard's parent and its latest child.
    pub lineage: Lineage,
    /// The root group's record of splits. Empty in shards.
    pub splits: Splits,
    /// Empty in shards.
    pub remotes: Arc<Remotes>,
    /// Empty in the root group.
    pub feeds: BTreeMap<BucketId, Feed>,
    /// Those that are not [idle](Feed::is_idle).
    pub active_feeds: BTreeSet<BucketId>,
    /// All feeds but those of [quiet members](super::feed::ClassifiedFeeds::quiet_members).
    pub notable_feeds: BTreeSet<BucketId>,
    /// Empty in the root group.
    pub histories: BTreeMap<BucketId, HistoryState>,
    /// Empty in the root group.
    pub coding: Arc<ShardCoding>,
    /// Off in shards.
    pub erasure: ErasureSetting,
    pub expiry: ExpirySwitch,
    /// The link to another site. `None` in shards.
    pub site: Option<Arc<SiteLink>>,
    pub site_progress: Arc<SiteProgress>,
    pub term: TermRecord,
    /// The end of the timeline. `None` until a paired bucket changes in a shard with format 6.
    pub run: Option<LeaderRun>,
    /// Empty in shards.
    pub members: MemberIndex,
    /// Empty in shards.
    pub replications: ProgressIndex,
    /// It differs between replicas, so `apply` must not read it.
    pub site_changes: ChangeLog,
}

/// An entry's changes to [`Resident`]. A field that is `None` is unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResidentChanges {
    /// Changed buckets; `None` removes one.
    pub buckets: BTreeMap<BucketId, Option<Arc<Bucket>>>,
    /// Changed usage counters; `None` removes a bucket's counters.
    pub usage: BTreeMap<BucketId, Option<Usage>>,
    pub kept: Option<RetainedUsage>,
    pub shard: Option<ShardRecord>,
    pub root: Option<Arc<RootRecord>>,
    pub identities: Option<(Arc<Identities>, IdentityLayout)>,
    pub format: Option<u8>,
    /// `Some(None)` clears the planned split.
    pub split: Option<Option<Split>>,
    pub lineage: Option<Lineage>,
    pub splits: Option<Splits>,
    pub remotes: Option<Arc<Remotes>>,
    /// Changed feeds; `None` removes one.
    pub feeds: BTreeMap<BucketId, Option<Feed>>,
    /// Changed histories; `None` removes one.
    pub histories: BTreeMap<BucketId, Option<HistoryState>>,
    pub coding: Option<ShardCoding>,
    pub erasure: Option<ErasureSetting>,
    pub expiry: Option<ExpirySwitch>,
    /// `Some(None)` removes the link.
    pub site: Option<Option<Arc<SiteLink>>>,
    pub site_progress: Option<Arc<SiteProgress>>,
    pub term: Option<TermRecord>,
    pub run: Option<LeaderRun>,
    /// The changed progress of replicated buckets; `None` removes it.
    pub replications: BTreeMap<BucketId, Option<ProgressKeys>>,
}

impl Resident {
    pub fn load(rows: GroupRows<'_>) -> Result<Self, IndexError> {
        let (identities, layout) = identities::load(rows)?;
        let mut changes = ResidentChanges {
            kept: rows.record(&key::table(Table::Kept))?,
            shard: rows.record(&key::table(Table::Shard))?,
            root: rows.record(&key::table(Table::Root))?.map(Arc::new),
            identities: Some((Arc::new(identities), layout)),
            format: rows.record(&key::table(Table::Format))?,
            split: rows.record(&key::table(Table::Split))?.map(Some),
            lineage: rows.record(&key::table(Table::Lineage))?,
            splits: rows.record(&key::table(Table::Splits))?,
            remotes: rows.record(&key::table(Table::Remotes))?.map(Arc::new),
            coding: rows.record(&key::table(Table::Coding))?,
            erasure: rows.record(&key::table(Table::Erasure))?,
            expiry: rows.record(&key::table(Table::ExpirySwitch))?,
            site: Some(rows.record(&key::table(Table::Site))?.map(Arc::new)),
            site_progress: rows.record(&key::table(Table::SiteProgress))?.map(Arc::new),
            term: rows.record(&key::table(Table::SiteTerm))?,
            run: rows.record(&key::table(Table::Timeline))?,
            ..ResidentChanges::default()
        };
        for row in rows.under(&key::table(Table::Buckets)) {
            let bucket: Bucket = decode(row)?;
            changes.buckets.insert(bucket.id, Some(Arc::new(bucket)));
        }
        for row in rows.under(&key::table(Table::Usage)) {
            let (suffix, value) = row?;
            let bucket = key::read_number(&suffix).ok_or(IndexError::Corrupt { table: Table::Usage as u8 })?;
            changes.usage.insert(BucketId(bucket), Some(read(&suffix, record::decode(&value))?));
        }
        for row in rows.under(&key::table(Table::Feeds)) {
            let bucket = key::read_bucket(&row?.0).ok_or(IndexError::Corrupt { table: Table::Feeds as u8 })?;
            changes.feeds.insert(bucket, Feed::load(rows, bucket)?);
        }
        for (bucket, history) in history::states(rows, None)? {
            changes.histories.insert(bucket, Some(history));
        }
        for row in rows.under(&key::table(Table::Replications)) {
            let progress: ReplicationProgress = decode(row)?;
            changes.replications.insert(progress.bucket, Some(ProgressKeys::of(&progress)));
        }
        let mut resident = Self::default();
        resident.adopt(changes);
        Ok(resident)
    }

    pub fn bucket(&self, id: BucketId) -> Option<Arc<Bucket>> {
        self.buckets.get(&id).map(|stored| self.term.bucket(stored))
    }

    pub fn outline(&self, id: BucketId, kept: &[Document]) -> Option<Bucket> {
        Some(self.term.outline(self.buckets.get(&id)?, kept))
    }

    pub fn bucket_named(&self, name: &BucketName) -> Option<Arc<Bucket>> {
        self.bucket(*self.names.get(name)?)
    }

    /// Updates the root group's indexes for changes that are about to be applied.
    fn index_members(&mut self, changes: &ResidentChanges) {
        let version = changes.site.as_ref().and_then(|link| Some(link.as_ref()?.changed));
        let new_version = match &self.site {
            Some(before) => version.filter(|version| *version != before.changed),
            None => {
                self.site_changes = ChangeLog::beginning_at(version.unwrap_or(0));
                None
            }
        };

        for (id, after) in &changes.buckets {
            let before = self.buckets.get(id);
            if let Some(before) = before {
                self.members.remove(before);
            }
            if let Some(after) = after {
                self.members.add(after);
            }
            if let Some((index, bucket)) = new_version.zip(after.as_ref().or(before)) {
                self.site_changes.record(index, bucket.name.clone());
            }
        }
    }

    /// Applies an entry's changes.
    pub fn adopt(&mut self, changes: ResidentChanges) {
        if self.root.is_some() || changes.root.is_some() {
            self.index_members(&changes);
        }
        for (id, bucket) in changes.buckets {
            let buckets = Arc::make_mut(&mut self.buckets);
            if let Some(old) = buckets.remove(&id) {
                self.names.remove(&old.name);
            }
            if let Some(bucket) = bucket {
                self.names.insert(bucket.name.clone(), id);
                buckets.insert(id, bucket);
            }
            self.index_feed(id);
        }
        for (id, usage) in changes.usage {
            let before = match usage {
                Some(usage) => self.usage.insert(id, usage),
                None => self.usage.remove(&id),
            };
            self.total_usage = self.total_usage.less(before.unwrap_or_default()).plus(usage.unwrap_or_default());
        }
        for (id, keys) in changes.replications {
            self.replications.set(id, keys);
        }
        for (id, feed) in changes.feeds {
            match feed {
                Some(feed) => self.feeds.insert(id, feed),
                None => self.feeds.remove(&id),
            };
            self.index_feed(id);
        }
        for (id, history) in changes.histories {
            match history {
                Some(history) => self.histories.insert(id, history),
                None => self.histories.remove(&id),
            };
        }
        self.kept = changes.kept.unwrap_or(self.kept);
        self.shard = changes.shard.or(self.shard);
        self.format = changes.format.unwrap_or(self.format);
        self.split = changes.split.unwrap_or(self.split);
        self.lineage = changes.lineage.unwrap_or(self.lineage);
        if let Some(splits) = changes.splits {
            self.splits = splits;
        }
        self.erasure = changes.erasure.unwrap_or(self.erasure);
        self.expiry = changes.expiry.unwrap_or(self.expiry);
        if let Some(coding) = changes.coding {
            self.coding = Arc::new(coding);
        }
        self.root = changes.root.or(self.root.take());
        if let Some(identities) = changes.identities {
            (self.identities, self.identity_layout) = identities;
        }
        if let Some(site) = changes.site {
            self.site = site;
        }
        self.term = changes.term.unwrap_or(self.term);
        self.run = changes.run.or(self.run);
        if let Some(progress) = changes.site_progress {
            self.site_progress = progress;
        }
        if let Some(remotes) = changes.remotes {
            self.remotes = remotes;
        }
    }
}
