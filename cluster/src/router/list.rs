//! Listings query every shard that can hold the prefix and merge their pages, with one request for
//! [each node](super::node_list) where that is possible. If a shard fails, the whole listing fails, so a listing is never
//! silently incomplete.

use std::sync::Arc;

use futures::future::try_join_all;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::object::Upload;
use holdfast_wire::placement::{self, HashRange};
use holdfast_wire::request::{
    ListObjects, ListPage, ListUploads, ListVersions, NotRead, Read, ReadRequest, Request, Response, TrailingField,
    VersionPage,
};
use tokio::time::Instant;

use super::core::{LatencyClass, RouterCore};
use super::leader::ATTEMPT_MIN;
use super::merge::merge_pages;
use super::metrics::RetryCause;
use super::query::ReplicaQuery;
use super::read::{freshness, strong};
use super::{RequestModes, RouteError, Router};
use crate::membership::MembershipView;

/// The shards that can hold keys with this prefix, with their ranges.
fn shards_of(view: &MembershipView, bucket: &Bucket, prefix: &str) -> Vec<(GroupId, HashRange)> {
    let asked = placement::range_of_prefix(bucket.id, bucket.placement, prefix);
    let ranges = view.map().groups.iter().filter_map(|place| Some((place.group, place.range?)));
    ranges.filter(|(_, range)| range.meets(&asked)).collect()
}

impl RouterCore {
    /// The responses of every shard that can hold the prefix, all under the same shard map. `None` if a shard does not
    /// know the bucket.
    async fn ask_shards(
        self: &Arc<Self>,
        bucket: &Bucket,
        prefix: &str,
        modes: RequestModes,
        read: &Read,
        deadline: Instant,
    ) -> Result<Option<Vec<Response>>, RouteError> {
        loop {
            let shards = shards_of(&self.view(), bucket, prefix);
            let outdated = |view: &MembershipView| shards_of(view, bucket, prefix) != shards;
            if shards.is_empty() {
                self.pause(deadline, outdated).await;
            } else {
                // A shard responds only if it holds exactly the expected range, so the responses cover the request
                // without gaps or overlaps. The first failure cancels the other requests.
                let asked = async {
                    if shards.len() > 1 && read.page_limit().is_some() {
                        Box::pin(self.ask_nodes(&shards, modes, read, deadline)).await
                    } else {
                        self.ask_each_shard(&shards, modes, read, &[], deadline).await
                    }
                };
                tokio::select! {
                    biased;
                    () = self.membership.until(outdated) => {}
                    answers = asked => {
                        let answers = answers?;
                        let unknown = |answer: &Response| matches!(answer, Response::NotRead(NotRead::NoSuchBucket));
                        return Ok(if answers.iter().any(unknown) { None } else { Some(answers) });
                    }
                }
            }
            if deadline.saturating_duration_since(Instant::now()) < ATTEMPT_MIN {
                return Err(self.slow_down(RetryCause::NoLeader, "the shard map is unknown or keeps changing"));
            }
        }
    }

    /// Sends a request for each shard, at first to other replicas than those in `avoid`.
    pub(super) async fn ask_each_shard(
        self: &Arc<Self>,
        shards: &[(GroupId, HashRange)],
        modes: RequestModes,
        read: &Read,
        avoid: &[NodeId],
        deadline: Instant,
    ) -> Result<Vec<Response>, RouteError> {
        try_join_all(shards.iter().map(|&shard| self.ask_shard(shard, modes, read, avoid, deadline))).await
    }

    async fn ask_shard(
        self: &Arc<Self>,
        (shard, range): (GroupId, HashRange),
        modes: RequestModes,
        read: &Read,
        avoid: &[NodeId],
        deadline: Instant,
    ) -> Result<Response, RouteError> {
        let ask = ReplicaQuery {
            group: &|_| Some(shard),
            request: &|group, deadline_ms| {
                let freshness = freshness(modes, group);
                let range = TrailingField(Some(range));
                Request::Read(ReadRequest { group, freshness, deadline_ms, read: read.clone(), range })
            },
            pace: LatencyClass::Page,
            avoid,
            deadline,
        };
        Ok(self.ask(ask).await?.response)
    }

    /// Like [`ask_shards`](Self::ask_shards). If a shard does not know the bucket, resolves its name again and retries
    /// once with a strong read.
    pub(super) async fn ask_shards_again(
        self: &Arc<Self>,
        bucket: &Bucket,
        prefix: &str,
        modes: RequestModes,
        read: impl Fn(&Bucket) -> Read,
    ) -> Result<Vec<Response>, RouteError> {
        let deadline = self.deadline();
        if let Some(answers) = self.ask_shards(bucket, prefix, modes, &read(bucket), deadline).await? {
            return Ok(answers);
        }
        let bucket = self.resolve_again(bucket, deadline).await?;
        let answers = self.ask_shards(&bucket, prefix, strong(modes), &read(&bucket), deadline).await?;
        answers.ok_or(RouteError::NoSuchBucket)
    }

    /// The merged page, or a response of an unexpected type.
    fn merged(&self, read: &Read, answers: Vec<Response>) -> Result<Response, RouteError> {
        match merge_pages(read, answers).map_err(|error| self.slow_down(RetryCause::Malformed, error))? {
            Response::NotRead(not) => Err(RouteError::NotRead(not)),
            page => Ok(page),
        }
    }
}

impl Router {
    /// A page of a listing, merged over every shard that can hold the prefix.
    pub async fn list(&self, bucket: &Bucket, modes: RequestModes, list: ListObjects) -> Result<ListPage, RouteError> {
        if list.limit == 0 {
            return Ok(ListPage::default());
        }
        let read = |bucket: &Bucket| Read::List(ListObjects { bucket: bucket.id, ..list.clone() });
        let answers = self.core.ask_shards_again(bucket, &list.prefix, modes, read).await?;
        match self.core.merged(&read(bucket), answers)? {
            Response::Listed(page) => Ok(page),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    /// A page of versions, merged over every shard that can hold the prefix.
    pub async fn list_versions(
        &self,
        bucket: &Bucket,
        modes: RequestModes,
        list: ListVersions,
    ) -> Result<VersionPage, RouteError> {
        if list.limit == 0 {
            return Ok(VersionPage::default());
        }
        let read = |bucket: &Bucket| Read::ListVersions(ListVersions { bucket: bucket.id, ..list.clone() });
        let answers = self.core.ask_shards_again(bucket, &list.prefix, modes, read).await?;
        match self.core.merged(&read(bucket), answers)? {
            Response::ListedVersions(page) => Ok(page),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    /// A merged page of open multipart uploads: the uploads and common prefixes in order, and whether the page is
    /// truncated. Always a strong read.
    pub async fn list_uploads(
        &self,
        bucket: &Bucket,
        list: ListUploads,
    ) -> Result<(Vec<Upload>, Vec<String>, bool), RouteError> {
        if list.limit == 0 {
            return Ok((Vec::new(), Vec::new(), false));
        }
        let read = |bucket: &Bucket| Read::ListUploads(ListUploads { bucket: bucket.id, ..list.clone() });
        let modes = strong(RequestModes::default());
        let answers = self.core.ask_shards_again(bucket, &list.prefix, modes, read).await?;
        match self.core.merged(&read(bucket), answers)? {
            Response::Uploads { uploads, prefixes, more } => Ok((uploads, prefixes, more)),
            other => Err(self.core.unexpected_response(&other)),
        }
    }
}
