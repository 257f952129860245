//! Reads and changes the state of replication in the root group and the shards. Reads are always strong.

use std::cmp::Reverse;
use std::iter::repeat;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{BucketId, ObjectKey, Seq, VersionId};
use holdfast_wire::replication::{
    DatedRecords, KeyView, ListRecords, ProgressSelection, RecordPage, ReplicaContent, ReplicaStep, ReplicaVersion,
    ReplicaWrite, ReplicationBacklog, ReplicationChange, ReplicationLink, ReplicationProgress, TimelinePosition,
};
use holdfast_wire::request::{Read, Response, RootRequest, TrailingField, Write, WriteOutcome};
use holdfast_wire::usage::Usage;
use tokio::time::Instant;

use super::read::strong;
use super::{RequestModes, RouteError, Router};

/// How long the shards' leaders have to report a backlog.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(3);

impl Router {
    /// The progress of replicated buckets.
    pub async fn replications(&self, selection: ProgressSelection) -> Result<Vec<ReplicationProgress>, RouteError> {
        if selection != ProgressSelection::All {
            return self.ask_for_progress(selection).await;
        }

        let mut records = Vec::new();
        let mut next = Some(BucketId(0));
        while let Some(first) = next {
            let page = self.ask_for_progress(ProgressSelection::PageFrom(first)).await?;
            next =
                page.last().filter(|_| page.len() >= ProgressSelection::PAGE).map(|last| BucketId(last.bucket.0 + 1));
            records.extend(page);
        }
        Ok(records)
    }

    /// Like [`replications`](Self::replications), at the cost of only these buckets.
    pub async fn replications_of(&self, buckets: &[BucketId]) -> Result<Vec<ReplicationProgress>, RouteError> {
        if let [only] = buckets {
            return self.ask_for_progress(ProgressSelection::Of(*only)).await;
        }

        let mut records = Vec::new();
        for batch in buckets.chunks(ProgressSelection::PAGE) {
            records.extend(self.ask_for_progress(ProgressSelection::Among(batch.to_vec())).await?);
        }
        Ok(records)
    }

    async fn ask_for_progress(&self, selection: ProgressSelection) -> Result<Vec<ReplicationProgress>, RouteError> {
        match self.core.ask_root(RootRequest::Replications(selection), self.core.deadline()).await? {
            Response::Replications(records) => Ok(records),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    /// Changes a bucket's replication, and returns the bucket once every shard has it.
    pub async fn change_replication(
        &self,
        bucket: BucketId,
        change: ReplicationChange,
    ) -> Result<Arc<Bucket>, RouteError> {
        let request = self.core.request_id();
        self.core.changed_bucket(RootRequest::ChangeReplication { request, bucket, change }).await
    }

    /// What the bucket has yet to send; `None` if a shard does not respond, or `bucket` is of an earlier round.
    pub async fn replication_backlog(&self, bucket: &Bucket) -> Option<ReplicationBacklog> {
        let shards = self.feed_statuses(&[bucket.id], BACKLOG_TIMEOUT).await;
        ReplicationBacklog::of(bucket, shards.iter().filter_map(|(_, feeds)| feeds.as_ref().ok()))
    }

    /// Reads the newest version of a key and the named ones.
    pub async fn key_view(&self, bucket: &Bucket, key: &ObjectKey, named: &[VersionId]) -> Result<KeyView, RouteError> {
        let (core, modes) = (&self.core, strong(RequestModes::default()));
        // A bucket that was recreated under the same name is not the one that is replicated, so the ID stays.
        let read = |_: &Bucket| Read::KeyView { bucket: bucket.id, key: key.clone(), named: named.to_vec() };
        match core.read_key(bucket, key, modes, core.deadline(), read).await?.0.response {
            Response::KeyView(view) => Ok(*view),
            other => Err(core.unexpected_response(&other)),
        }
    }

    /// Lists at most `limit` versions, ordered by key and then newest first.
    pub async fn records(
        &self,
        bucket: &Bucket,
        after: Option<(String, Seq)>,
        limit: u32,
    ) -> Result<RecordPage, RouteError> {
        self.dated_records(bucket, after, limit).await.map(RecordPage::from)
    }

    /// Like [`records`](Self::records), with the times at which the versions became noncurrent.
    pub async fn dated_records(
        &self,
        bucket: &Bucket,
        after: Option<(String, Seq)>,
        limit: u32,
    ) -> Result<DatedRecords, RouteError> {
        let round = ReplicationLink::of(bucket).map_or(0, |link| link.round);
        let list = ListRecords { bucket: bucket.id, round, after, limit: limit.max(1) };
        let read = |_: &Bucket| Read::Records(list.clone());
        let mut all = Vec::new();
        let mut more = false;
        for answer in self.core.ask_shards_again(bucket, "", strong(RequestModes::default()), read).await? {
            let Response::Records(some) = answer else { return Err(self.core.unexpected_response(&answer)) };
            more |= some.more;
            all.extend(some.records.into_iter().zip(some.noncurrent_ms.0.into_iter().flatten().chain(repeat(None))));
        }
        all.sort_by(|(a, _), (b, _)| (&a.key, Reverse(a.summary.seq)).cmp(&(&b.key, Reverse(b.summary.seq))));
        more |= all.len() > list.limit as usize;
        let (records, times): (Vec<_>, Vec<_>) = all.into_iter().take(list.limit as usize).unzip();
        Ok(DatedRecords { records, more, noncurrent_ms: TrailingField(Some(times)) })
    }

    /// Adds up a bucket's usage. The shards are not read at exactly the same time.
    pub async fn usage(&self, bucket: &Bucket) -> Result<Usage, RouteError> {
        let read = |_: &Bucket| Read::Usage { bucket: Some(bucket.id) };
        let mut sum = Usage::default();
        for answer in self.core.ask_shards_again(bucket, "", strong(RequestModes::default()), read).await? {
            let Response::Usage(held) = answer else { return Err(self.core.unexpected_response(&answer)) };
            sum = held.iter().fold(sum, |sum, one| sum.plus(one.usage));
        }
        Ok(sum)
    }

    /// Applies a step to a standby. `by` is the deadline that the [upload](Self::upload) of its blob has set, if any.
    /// Returns a position that includes the step, if the shard has a timeline.
    pub async fn replicate(
        &self,
        bucket: &Bucket,
        mut write: ReplicaWrite,
        mut by: Option<Instant>,
    ) -> Result<Option<TimelinePosition>, RouteError> {
        loop {
            let (request, deadline) = (Box::new(write.clone()), by.take().unwrap_or_else(|| self.core.deadline()));
            let written =
                self.write_by(deadline, bucket, &write.key, RequestModes::default(), Write::Replicate(request)).await?;
            if matches!(written.outcome, WriteOutcome::Stored { .. }) {
                return Ok(written.position.map(|position| *position));
            }
            // The version is stored, but there were too many newer ones to remove at once.
            if let ReplicaStep::Newest(Some(ReplicaVersion { content, damaged, .. })) = &mut write.step {
                (*content, *damaged) = (ReplicaContent::Known, false);
            }
        }
    }
}
