//! Reads the root group's buckets in pages, so that no message holds all of them, and no caller gets documents that it
//! does not need. Pure.
//!
//! Each page is linearizable, but several pages are not one snapshot. A bucket that exists throughout is listed once.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::bucket::{Bucket, BucketState};
use crate::configuration::Document;
use crate::id::{BucketId, BucketName};
use crate::relations::Relations;

/// The maximum number of buckets that one page looks at, whether or not the filter selects them.
pub const PAGE_BUCKETS: usize = 4096;
/// A page ends with the record that brings it to this many bytes.
pub const PAGE_BYTES: usize = 1 << 20;
/// The maximum number of buckets that one request should name, for example in [`BucketFilter::Named`].
pub const NAMES_MAX: usize = 1024;

/// Selects buckets in the order of their names. Those that are still being created do not exist yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketQuery {
    pub after: Option<BucketName>,
    pub prefix: String,
    pub filter: BucketFilter,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum BucketFilter {
    #[default]
    All,
    Named(BTreeSet<BucketName>),
    /// Those that have any of the [`Relations`].
    Related,
    Having(Document),
    /// Those that were created at or after this time, in Unix milliseconds.
    CreatedSince(u64),
    /// Like `Related`, without those that are [only members](Relations::is_only_member) of a pair of sites.
    RelatedBeyondSite,
}

/// How much of each record is returned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BucketDetail {
    Whole,
    /// No tags, no lifecycle rules, and only these documents. Such a record must not be cached or stored as the bucket.
    Only(Vec<Document>),
}

/// What identifies a bucket and the state of its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketSummary {
    pub id: BucketId,
    pub name: BucketName,
    pub owner: String,
    /// In Unix milliseconds.
    pub created_ms: u64,
    pub revision: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketPage<T> {
    /// It may be empty although more follow.
    pub buckets: Vec<T>,
    /// The [`after`](BucketQuery::after) of the next page; `None` at the end.
    pub next: Option<BucketName>,
}

impl From<BucketFilter> for BucketQuery {
    fn from(filter: BucketFilter) -> Self {
        Self { filter, ..Self::default() }
    }
}

impl BucketQuery {
    /// Whether the name is in the query's range.
    pub fn covers(&self, name: &BucketName) -> bool {
        self.after.as_ref().is_none_or(|after| name > after) && name.as_str().starts_with(&self.prefix)
    }

    pub fn selects(&self, bucket: &Bucket) -> bool {
        let relations = &*bucket.configuration.relations;
        let passes = match &self.filter {
            BucketFilter::All => true,
            BucketFilter::Named(names) => names.contains(&bucket.name),
            BucketFilter::Related => *relations != Relations::default(),
            BucketFilter::RelatedBeyondSite => *relations != Relations::default() && !relations.is_only_member(),
            BucketFilter::Having(kind) => bucket.document(*kind).is_some(),
            BucketFilter::CreatedSince(time_ms) => bucket.created_ms >= *time_ms,
        };
        passes && bucket.state != BucketState::Creating && self.covers(&bucket.name)
    }

    /// Builds one page from the buckets of the query's range, in order. `convert` also returns the size of its result.
    pub fn page<T>(
        &self,
        in_range: impl IntoIterator<Item = Arc<Bucket>>,
        convert: impl Fn(&Bucket) -> (T, usize),
    ) -> BucketPage<T> {
        let mut buckets = Vec::new();
        let mut bytes = 0;
        let mut last = None;
        for (seen, bucket) in in_range.into_iter().enumerate() {
            if seen == PAGE_BUCKETS || bytes >= PAGE_BYTES {
                return BucketPage { buckets, next: last };
            }

            if self.selects(&bucket) {
                let (converted, size) = convert(&bucket);
                buckets.push(converted);
                bytes += size;
            }
            last = Some(bucket.name.clone());
        }
        BucketPage { buckets, next: None }
    }
}

impl<T> BucketPage<T> {
    /// The same page with other records.
    pub fn with<U>(self, buckets: Vec<U>) -> BucketPage<U> {
        BucketPage { buckets, next: self.next }
    }
}

impl BucketDetail {
    /// Without any document. The quota, versioning, Object Lock and the relations are always included.
    pub const BARE: Self = Self::Only(Vec::new());

    pub fn of(&self, bucket: &Bucket) -> Bucket {
        match self {
            Self::Whole => bucket.clone(),
            Self::Only(kinds) => bucket.outline(kinds),
        }
    }
}

impl BucketSummary {
    pub fn of(bucket: &Bucket) -> Self {
        let Bucket { id, name, owner, created_ms, revision, .. } = bucket;
        Self { id: *id, name: name.clone(), owner: owner.clone(), created_ms: *created_ms, revision: *revision }
    }
}

/// The size of a value in a message or a log entry, in bytes.
pub fn encoded_len(value: &impl Serialize) -> usize {
    postcard::serialized_size(value).expect("records are encodable")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::Configuration;
    use crate::placement::Placement;

    fn bucket(number: usize, policy_len: usize) -> Arc<Bucket> {
        let policy = (policy_len > 0).then(|| (Document::Policy, "p".repeat(policy_len)));
        Arc::new(Bucket {
            id: BucketId(number as u64),
            name: format!("b{number:05}").parse().unwrap(),
            owner: "ann".to_owned(),
            created_ms: 0,
            revision: 1,
            state: BucketState::Active,
            placement: Placement::RootDirectory,
            tags: Vec::new(),
            configuration: Configuration { documents: policy.into_iter().collect(), ..Configuration::default() },
        })
    }

    /// The number of buckets in each page.
    fn pages(all: &[Arc<Bucket>], filter: BucketFilter, detail: &BucketDetail) -> Vec<usize> {
        let mut query = BucketQuery::from(filter);
        let mut counts = Vec::new();
        loop {
            let in_range = all.iter().filter(|bucket| query.covers(&bucket.name)).cloned();
            let page = query.page(in_range, |bucket| ((), encoded_len(&detail.of(bucket))));
            counts.push(page.buckets.len());
            query.after = page.next;
            if query.after.is_none() {
                return counts;
            }
        }
    }

    #[test]
    fn a_page_is_bounded_by_what_it_looks_at_and_by_what_it_holds() {
        let many: Vec<_> = (0..=PAGE_BUCKETS).map(|number| bucket(number, number / PAGE_BUCKETS)).collect();
        assert_eq!(pages(&many, BucketFilter::All, &BucketDetail::BARE), [PAGE_BUCKETS, 1]);
        assert_eq!(pages(&many[1..], BucketFilter::All, &BucketDetail::BARE), [PAGE_BUCKETS]);
        assert_eq!(pages(&many, BucketFilter::Having(Document::Policy), &BucketDetail::BARE), [0, 1]);

        let large: Vec<_> = (0..5).map(|number| bucket(number, PAGE_BYTES / 2)).collect();
        assert_eq!(pages(&large, BucketFilter::All, &BucketDetail::Whole), [2, 2, 1]);
        assert_eq!(pages(&large, BucketFilter::All, &BucketDetail::Only(vec![Document::Cors])), [5]);
    }
}
