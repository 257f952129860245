//! Lists buckets and their usage in [pages](holdfast_wire::bucket_query).

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{
    BucketDetail, BucketFilter, BucketPage, BucketQuery, BucketSummary, NAMES_MAX, PAGE_BUCKETS,
};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketId, GroupId};
use holdfast_wire::request::{Read, Response, RootRequest};
use holdfast_wire::usage::{BucketUsage, Usage};

use super::{RouteError, Router};

impl Router {
    /// All buckets with all their documents, sorted by name. Routine work asks for less.
    pub async fn buckets(&self) -> Result<Vec<Bucket>, RouteError> {
        self.select_buckets(BucketFilter::All, BucketDetail::Whole).await
    }

    /// The buckets that pass the filter, sorted by name.
    pub async fn select_buckets(&self, filter: BucketFilter, detail: BucketDetail) -> Result<Vec<Bucket>, RouteError> {
        let mut query = BucketQuery::from(filter);
        let mut buckets = Vec::new();
        loop {
            let page = self.bucket_page(&query, &detail).await?;
            buckets.extend(page.buckets);
            query.after = page.next;
            if query.after.is_none() {
                return Ok(buckets);
            }
        }
    }

    pub async fn bucket_page(
        &self,
        query: &BucketQuery,
        detail: &BucketDetail,
    ) -> Result<BucketPage<Bucket>, RouteError> {
        let request = RootRequest::BucketPage(query.clone(), detail.clone());
        match Box::pin(self.core.ask_root(request, self.core.deadline())).await? {
            Response::BucketPage(page) => Ok(page),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    pub async fn summary_page(&self, query: &BucketQuery) -> Result<BucketPage<BucketSummary>, RouteError> {
        match Box::pin(self.core.ask_root(RootRequest::BucketSummaries(query.clone()), self.core.deadline())).await? {
            Response::BucketSummaries(page) => Ok(page),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    /// The usage of every bucket that has any, summed over the shards. Each page of them has `within`.
    pub async fn usages(&self, within: Duration) -> Result<BTreeMap<BucketId, Usage>, (GroupId, CallError)> {
        let mut sums = BTreeMap::new();
        let mut next = Some(BucketId(0));
        while let Some(first) = next {
            let lists = self.usage_lists(&Read::UsagePage { first }, within).await?;
            next = first_unreported(&lists);
            add_usages(&mut sums, &lists, next);
        }
        Ok(sums)
    }

    /// Like [`usages`](Self::usages), at the cost of only these buckets.
    pub async fn usages_of(
        &self,
        buckets: &[BucketId],
        within: Duration,
    ) -> Result<BTreeMap<BucketId, Usage>, (GroupId, CallError)> {
        let mut sums = BTreeMap::new();
        for batch in buckets.chunks(NAMES_MAX) {
            add_usages(&mut sums, &self.usage_lists(&Read::UsageOf(batch.to_vec()), within).await?, None);
        }
        Ok(sums)
    }

    async fn usage_lists(&self, read: &Read, within: Duration) -> Result<Vec<Vec<BucketUsage>>, (GroupId, CallError)> {
        let mut lists = Vec::new();
        for response in self.every_shard(read, within).await? {
            let Response::Usage(usages) = response else {
                let reason = "a shard returned an unexpected response type".to_owned();
                return Err((GroupId::ROOT, CallError::Malformed { reason }));
            };
            lists.push(usages);
        }
        Ok(lists)
    }
}

/// The lowest ID that some shard may have left out of its page.
fn first_unreported(lists: &[Vec<BucketUsage>]) -> Option<BucketId> {
    let full = lists.iter().filter(|list| list.len() >= PAGE_BUCKETS);
    full.filter_map(|list| Some(BucketId(list.last()?.bucket.0 + 1))).min()
}

/// Adds the buckets below `end`. The next page has the others again.
fn add_usages(sums: &mut BTreeMap<BucketId, Usage>, lists: &[Vec<BucketUsage>], end: Option<BucketId>) {
    for one in lists.iter().flatten().filter(|one| end.is_none_or(|end| one.bucket < end)) {
        let sum = sums.entry(one.bucket).or_default();
        *sum = sum.plus(one.usage);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_whose_pages_end_at_different_buckets_count_once_for_each() {
        let count = 2 * PAGE_BUCKETS as u64 + 2;
        // The first shard has an object of every bucket, and the second of every other one.
        let page = |first: BucketId, step: u64| -> Vec<BucketUsage> {
            let ids = (first.0..count).filter(|id| id.is_multiple_of(step)).take(PAGE_BUCKETS);
            ids.map(|id| BucketUsage { bucket: BucketId(id), usage: Usage { objects: 1, ..Usage::default() } })
                .collect()
        };

        let mut sums = BTreeMap::new();
        let mut next = Some(BucketId(0));
        while let Some(first) = next {
            let lists = [page(first, 1), page(first, 2)];
            next = first_unreported(&lists);
            add_usages(&mut sums, &lists, next);
        }
        assert_eq!(sums.len() as u64, count);
        assert!(sums.iter().all(|(id, usage)| usage.objects == 2 - id.0 % 2));
    }
}
