//! Remembers something that is derived from the documents of every bucket. A reader lists only summaries, and fetches
//! the documents of the buckets that have changed, so its result is as current as the root group.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter, BucketPage, BucketQuery, BucketSummary, NAMES_MAX};
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use parking_lot::Mutex;
use tokio::task::coop;

use super::{RouteError, Router};

type Facts<T> = BTreeMap<BucketName, (BucketSummary, Arc<T>)>;

/// All reads of one instance must use the same filter, documents and derivation.
pub struct BucketFacts<T> {
    known: Mutex<Facts<T>>,
    /// Held while documents are fetched, so that concurrent readers do not all fetch the same.
    fetching: tokio::sync::Mutex<()>,
}

impl<T> Default for BucketFacts<T> {
    fn default() -> Self {
        Self { known: Mutex::default(), fetching: tokio::sync::Mutex::default() }
    }
}

impl<T: Send + Sync> BucketFacts<T> {
    /// One page of buckets with their facts. `derive` gets a record that has only these `documents`.
    pub async fn page(
        &self,
        router: &Router,
        query: &BucketQuery,
        documents: &[Document],
        derive: fn(&Bucket) -> T,
    ) -> Result<BucketPage<(BucketSummary, Arc<T>)>, RouteError> {
        let page = router.summary_page(query).await?;
        self.forget_missing(query, &page);

        let mut found = Facts::new();
        let mut outdated = self.look_up(page.buckets, &mut found);
        if !outdated.is_empty() {
            let _fetching = self.fetching.lock().await;
            outdated = self.look_up(outdated, &mut found);
            let detail = BucketDetail::Only(documents.to_vec());
            for batch in outdated.chunks(NAMES_MAX) {
                self.fetch(router, batch, &detail, derive, &mut found).await?;
            }
        }
        Ok(BucketPage { buckets: found.into_values().collect(), next: page.next })
    }

    /// Adds the buckets that are known in this state to `found`, and returns the others.
    fn look_up(&self, summaries: Vec<BucketSummary>, found: &mut Facts<T>) -> Vec<BucketSummary> {
        let known = self.known.lock();
        let mut outdated = Vec::new();
        for summary in summaries {
            match known.get(&summary.name).filter(|(stored, _)| *stored == summary) {
                Some((_, fact)) => drop(found.insert(summary.name.clone(), (summary, fact.clone()))),
                None => outdated.push(summary),
            }
        }
        outdated
    }

    /// A bucket that has been deleted meanwhile is left out. What was derived is kept even if the caller gives up.
    async fn fetch(
        &self,
        router: &Router,
        outdated: &[BucketSummary],
        detail: &BucketDetail,
        derive: fn(&Bucket) -> T,
        found: &mut Facts<T>,
    ) -> Result<(), RouteError> {
        let names = outdated.iter().map(|summary| summary.name.clone()).collect();
        let mut query = BucketQuery::from(BucketFilter::Named(names));
        loop {
            let page = router.bucket_page(&query, detail).await?;
            for bucket in &page.buckets {
                let entry = (BucketSummary::of(bucket), Arc::new(derive(bucket)));
                self.known.lock().insert(bucket.name.clone(), entry.clone());
                found.insert(bucket.name.clone(), entry);
                coop::consume_budget().await;
            }

            query.after = page.next;
            if query.after.is_none() {
                return Ok(());
            }
        }
    }

    /// Forgets the buckets that the page would list if they still existed.
    fn forget_missing(&self, query: &BucketQuery, page: &BucketPage<BucketSummary>) {
        self.known.lock().retain(|name, _| {
            let is_in_page = query.covers(name) && page.next.as_ref().is_none_or(|last| name <= last);
            !is_in_page || page.buckets.binary_search_by(|summary| summary.name.cmp(name)).is_ok()
        });
    }
}
