//! Walks over all buckets and access keys, with a fixed amount of work in each round.
//!
//! The key ring and the cluster secret change only at a start, so the first round is the large one. The buckets take
//! turns, and those with default encryption come first, so that a large bucket hides no other.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter};
use holdfast_wire::configuration::Document;
use holdfast_wire::id::GroupId;
use tokio::time::Instant;

use super::{BucketScan, KeyCheck};
use crate::cluster::{Cluster, OperationError, WATCH_INTERVAL};

const INTERVAL: Duration = Duration::from_secs(30);
/// The interval while there are findings, so that they end soon after their cause.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
/// A walk over the buckets begins at most this often.
const WALK_INTERVAL: Duration = Duration::from_secs(600);
/// The number of records after which the first round ends, and a later one.
const FIRST_ROUND_RECORDS: u64 = 50_000;
const ROUND_RECORDS: u64 = 2000;
/// A request counts as this many records.
const REQUEST_RECORDS: u64 = 100;

pub struct KeySampler {
    cluster: Cluster,
    check: Arc<KeyCheck>,
    /// The buckets that the current walk has not finished.
    scans: VecDeque<BucketScan>,
    next_walk: Instant,
    next_access_key: String,
    /// The records that are left of the current round. A round that fails is continued by the next.
    budget: u64,
}

impl KeySampler {
    /// `None` if the process has no gateway.
    pub fn new(cluster: &Cluster) -> Option<Self> {
        Some(Self {
            cluster: cluster.clone(),
            check: cluster.key_check.clone()?,
            scans: VecDeque::new(),
            next_walk: Instant::now(),
            next_access_key: String::new(),
            budget: FIRST_ROUND_RECORDS,
        })
    }

    async fn sample(&mut self) -> Result<(), OperationError> {
        self.next_access_key = self.check.sample_secrets(&self.cluster, &self.next_access_key).await?;
        self.sample_objects().await.map_err(|error| OperationError::Unanswered(error.to_string()))
    }

    async fn sample_objects(&mut self) -> Result<(), RouteError> {
        let router = self.cluster.router();
        if self.check.review_master_keys(router).await? {
            // The examples may only have been deleted, so the search for others starts again.
            self.scans.clear();
            self.next_walk = Instant::now();
            self.budget = FIRST_ROUND_RECORDS;
        }

        if self.scans.is_empty() && Instant::now() >= self.next_walk {
            let detail = BucketDetail::Only(vec![Document::Encryption]);
            let mut buckets = router.select_buckets(BucketFilter::All, detail).await?;
            buckets.sort_by_key(|bucket| bucket.document(Document::Encryption).is_none());
            self.scans =
                buckets.iter().map(|bucket| BucketScan::new(bucket.id, self.cluster.random.next_u64())).collect();
            self.next_walk = Instant::now() + WALK_INTERVAL;
        }

        while self.budget > 0
            && let Some(scan) = self.scans.pop_front()
        {
            let trial = self.check.try_page(router, &scan).await.inspect_err(|_| self.scans.push_back(scan.clone()))?;
            self.budget = self.budget.saturating_sub(REQUEST_RECORDS + trial.records);
            if trial.is_partial {
                // The status reports the outage of the KMS meanwhile.
                self.scans.push_back(scan);
                self.budget = self.budget.max(ROUND_RECORDS);
                return Ok(());
            }
            self.scans.extend(trial.next);
        }
        self.budget = ROUND_RECORDS;
        Ok(())
    }
}

impl Worker for KeySampler {
    const NAME: &'static str = "status-keys";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        if self.cluster.require_quorum(GroupId::ROOT).is_err() {
            return Next::After(WATCH_INTERVAL);
        }
        if let Err(error) = self.sample().await {
            tracing::debug!(%error, "failed to check that stored data can be decrypted; will retry");
            activity.failed(error);
            return Next::After(REVIEW_INTERVAL);
        }

        self.check.is_sampled.send_replace(true);
        if self.cluster.undecryptable().is_empty() { Next::Interval } else { Next::After(REVIEW_INTERVAL) }
    }

    async fn wait(&mut self) {
        self.check.wake.notified().await;
    }
}
