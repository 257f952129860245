//! A sender's requests to its shard's leader, and the rules by which the pages are judged.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_wire::error::CallError;
use holdfast_wire::feed::{Assignment, BacklogPage, FeedRequest, FeedResponse, ParkedPage, SenderId};
use holdfast_wire::planted::PlantedBug;
use tokio::time::{Instant, sleep};

use super::outlet::{BucketRules, Outlet};
use super::window::Request;

const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A sender ends if one request fails for this long. Its lease has then expired, and the reader is assigned again.
const GIVE_UP_AFTER: Duration = Duration::from_secs(20);

/// The connection between a sender and its reader.
pub struct Leader<'a, O> {
    pub router: &'a Router,
    pub sender: SenderId,
    pub assignment: &'a Assignment,
    pub outlet: &'a O,
}

/// The outcome of a [`Request`]. A page comes with rules that are at least as new as its changes.
pub enum Reply<O: Outlet> {
    Backlog {
        after: u64,
        page: BacklogPage,
        rules: Arc<BucketRules<O>>,
    },
    Parked {
        page: ParkedPage,
        rules: Arc<BucketRules<O>>,
    },
    Advanced,
    /// The reader is released, gone, out of reach, or has another sender.
    Ended,
}

#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error(transparent)]
    Shard(#[from] CallError),
    #[error("cannot read the bucket: {0}")]
    Bucket(#[from] RouteError),
    #[error("cannot store the receipts: {0}")]
    Receipts(RouteError),
}

impl<O: Outlet> Leader<'_, O> {
    /// Repeats a request until its outcome is known. `known` are the rules that came with the last page.
    pub async fn complete(&self, request: Request, known: Option<Arc<BucketRules<O>>>) -> Reply<O> {
        let (request, began) = (self.to_wire(request), Instant::now());
        loop {
            let error = match self.attempt(&request, known.as_ref()).await {
                Ok(reply) => return reply,
                Err(RequestError::Bucket(RouteError::NoSuchBucket)) => return Reply::Ended,
                Err(error) => error,
            };
            let Assignment { reader, bucket_name: bucket } = self.assignment;
            tracing::debug!(%bucket, reader = reader.name, group = %reader.group, %error, "a feed request failed");
            // A repeated release could end the lease of this gateway's next assignment.
            if began.elapsed() >= GIVE_UP_AFTER || matches!(request, FeedRequest::Release { .. }) {
                return Reply::Ended;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    fn to_wire(&self, request: Request) -> FeedRequest {
        let (reader, sender) = (self.assignment.reader.clone(), self.sender);
        match request {
            Request::Backlog { after, limit, wait } => {
                // Rounded up, so that the time that the window waits for has come when the request returns.
                let wait_ms = wait.as_micros().div_ceil(1000) as u32;
                FeedRequest::Backlog { reader, sender, after, limit, wait_ms }
            }
            Request::Parked { after, limit } => FeedRequest::Parked { reader, after, limit },
            Request::Advance { progress, error } => FeedRequest::Advance { reader, sender, progress, error },
            Request::Release { failing } => FeedRequest::Release { reader, sender, failing },
        }
    }

    async fn attempt(
        &self,
        request: &FeedRequest,
        known: Option<&Arc<BucketRules<O>>>,
    ) -> Result<Reply<O>, RequestError> {
        if matches!(request, FeedRequest::Advance { .. }) {
            self.outlet.store_receipts().await.map_err(RequestError::Receipts)?;
        }

        Ok(match (request, self.router.ask_feed(self.assignment.reader.group, request).await?) {
            (FeedRequest::Backlog { after, .. }, FeedResponse::Backlog(page)) => {
                Reply::Backlog { after: *after, rules: self.rules(known, page.revision).await?, page }
            }
            (FeedRequest::Parked { .. }, FeedResponse::Parked(page)) => {
                Reply::Parked { rules: self.rules(known, page.revision).await?, page }
            }
            (FeedRequest::Advance { .. }, FeedResponse::Done) => Reply::Advanced,
            _ => Reply::Ended,
        })
    }

    /// Returns `known`, unless the shard has a newer revision of the bucket.
    async fn rules(
        &self,
        known: Option<&Arc<BucketRules<O>>>,
        revision: u64,
    ) -> Result<Arc<BucketRules<O>>, RouteError> {
        let current = known.filter(|known| known.bucket.revision >= revision || PlantedBug::StaleRules.is_planted());
        if let Some(current) = current {
            return Ok(current.clone());
        }
        let bucket = self.router.bucket_now(&self.assignment.bucket_name).await?;
        if bucket.id != self.assignment.reader.bucket {
            return Err(RouteError::NoSuchBucket);
        }
        let unknown = || RouteError::SlowDown("the cluster's ID is not known yet".to_owned());
        let cluster = self.router.cluster().ok_or_else(unknown)?;
        Ok(Arc::new(BucketRules { rules: self.outlet.rules(&bucket), bucket, cluster }))
    }
}
