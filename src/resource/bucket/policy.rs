//! Bucket policies.

use holdfast_gateway_iam::policy::{Policy, PolicyKind};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::id::RequestId;
use holdfast_wire::request::{RootRefusal, RootRequest};

use crate::admin::{Admin, AdminError, MAX_ATTEMPTS};
use crate::cluster::OperationError;

/// Sets or deletes a bucket's policy. Returns whether it has changed.
pub async fn set(admin: &Admin, name: &str, policy: Option<String>) -> Result<bool, AdminError> {
    let bucket = admin.bucket(name).await?;
    if bucket.document(Document::Policy) == policy.as_deref() {
        return admin.confirm_bucket(&bucket).await.map(|()| false);
    }
    let checked = policy
        .as_deref()
        .map(|text| Policy::parse_replacing(text, PolicyKind::Bucket, name, bucket.document(Document::Policy)))
        .transpose();
    checked.map_err(|error| AdminError::Policy { name: name.to_owned(), error })?;
    admin.change_bucket(name, BucketChange::Document(Document::Policy, policy)).await?;
    Ok(true)
}

/// Replaces a bucket's policy with the result of `change`, without losing a concurrent change. Returns whether it has
/// changed.
pub async fn edit(
    admin: &Admin,
    name: &str,
    change: impl Fn(Option<&str>) -> Option<String>,
) -> Result<bool, AdminError> {
    for _ in 0..MAX_ATTEMPTS {
        let bucket = admin.bucket(name).await?;
        if let Some(changed) = replace(admin, &bucket, change(bucket.document(Document::Policy))).await? {
            return Ok(changed);
        }
    }
    Err(OperationError::Refused(RootRefusal::Changed).into())
}

/// Sets or deletes the policy if it is still the one in `read`. Returns whether it has changed, or `None` after a
/// concurrent change.
async fn replace(admin: &Admin, read: &Bucket, policy: Option<String>) -> Result<Option<bool>, AdminError> {
    let name = read.name.as_str();
    // The remaining statements were accepted earlier, and must not block this change.
    let checked = policy.as_deref().map(|text| Policy::bucket(text, name)).transpose();
    checked.map_err(|error| AdminError::Policy { name: name.to_owned(), error })?;
    let before = read.document(Document::Policy);
    if before == policy.as_deref() {
        return admin.confirm_bucket(read).await.map(|()| Some(false));
    }
    let request = RootRequest::ReplaceDocument {
        request: RequestId(admin.seams.random.next_u128()),
        name: read.name.clone(),
        kind: Document::Policy,
        from: before.map(str::to_owned),
        to: policy,
    };
    match admin.bucket_request(name, request).await {
        Err(AdminError::Operation(OperationError::Refused(RootRefusal::Changed))) => Ok(None),
        answer => answer.map(|_| Some(true)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use futures::future::{BoxFuture, ready};
    use futures::stream::{self, BoxStream};
    use futures::{FutureExt, StreamExt};
    use holdfast_cluster::membership::{Dial, Membership};
    use holdfast_wire::bucket::BucketState;
    use holdfast_wire::handshake::ClusterSecret;
    use holdfast_wire::heartbeat::{CLOCK_UNKNOWN, Heartbeat};
    use holdfast_wire::id::{BucketId, GroupId};
    use holdfast_wire::placement::Placement;
    use holdfast_wire::request::{Request, Response};
    use holdfast_wire::seam::{MemoryNet, Seams};
    use holdfast_wire::service::{Body, Service, ServiceResponse};
    use holdfast_wire::transport::{Client, PeerTarget};
    use tokio::time::{Instant, sleep, timeout};

    use super::*;
    use crate::cluster::Cluster;
    use crate::cluster::status::tests::healthy;

    /// The nodes of [`healthy`], with buckets that have no policy.
    struct FakeCluster {
        confirmations: Arc<AtomicU64>,
    }

    impl Dial for FakeCluster {
        fn dial(&self, target: PeerTarget) -> Arc<dyn Service> {
            let mut heartbeats = healthy().heartbeats.into_iter().map(|(heartbeat, _)| heartbeat);
            let heartbeat = heartbeats.find(|heartbeat| heartbeat.node.address == target.address).unwrap();
            let heartbeat = Heartbeat { clock_ms: CLOCK_UNKNOWN, ..heartbeat };
            Arc::new(FakeNode { heartbeat, confirmations: self.confirmations.clone() })
        }
    }

    struct FakeNode {
        heartbeat: Heartbeat,
        confirmations: Arc<AtomicU64>,
    }

    impl Service for FakeNode {
        fn call(&self, request: Request, _: Body) -> BoxFuture<'static, ServiceResponse> {
            let name = match request {
                Request::Root(RootRequest::Bucket { name }) => name,
                Request::Root(RootRequest::ConfirmBucket { name }) => {
                    self.confirmations.fetch_add(1, Ordering::Relaxed);
                    name
                }
                other => panic!("unexpected request: {other:?}"),
            };
            let bucket = Bucket {
                id: BucketId(1),
                name,
                owner: "owner".to_owned(),
                created_ms: 0,
                revision: 1,
                state: BucketState::Active,
                placement: Placement::RootDirectory,
                tags: Vec::new(),
                configuration: Default::default(),
            };
            ready(Ok((Response::Bucket(Box::new(bucket)), Body::empty()))).boxed()
        }

        fn heartbeats(&self) -> BoxStream<'static, Heartbeat> {
            let delayed = |heartbeat: Heartbeat| async move {
                sleep(Duration::from_millis(100)).await;
                heartbeat
            };
            stream::repeat(self.heartbeat.clone()).then(delayed).boxed()
        }
    }

    /// The first attempt may have reached the root group but not the shards.
    #[tokio::test(start_paused = true)]
    async fn deleting_a_policy_again_waits_for_the_shards() {
        let seams = Seams { net: MemoryNet::default().host("operator"), ..Seams::real() };
        let confirmations = Arc::new(AtomicU64::new(0));
        let nodes = Arc::new(FakeCluster { confirmations: confirmations.clone() });
        let seeds = healthy().layout.nodes.iter().map(|node| node.address.clone()).collect();
        let membership = Membership::start_with(nodes, None, seeds, seams.clone());
        let has_quorum = membership.until(|view| view.can_lead(GroupId::ROOT, Instant::now()));
        timeout(Duration::from_secs(10), has_quorum).await.expect("the nodes send heartbeats");
        let cluster = Cluster::new(membership, Client::new(seams.clone(), ClusterSecret::new("")), &seams);
        let admin = Admin::new(cluster, &ClusterSecret::new(""), seams);

        assert!(!set(&admin, "photos", None).await.unwrap());
        assert_eq!(confirmations.load(Ordering::Relaxed), 1);
        assert!(!edit(&admin, "photos", |_| None).await.unwrap());
        assert_eq!(confirmations.load(Ordering::Relaxed), 2);
    }
}
