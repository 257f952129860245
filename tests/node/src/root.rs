//! Changes and reads the state of the root group without a gateway: buckets, identities, remotes and replication.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::{BucketName, RequestId};
use holdfast_wire::identity::IdentityChange;
use holdfast_wire::placement::Placement;
use holdfast_wire::remote::{Remote, RemoteSetting};
use holdfast_wire::replication::ReplicationChange;
use holdfast_wire::request::{Request, Response, RootRequest};
use holdfast_wire::service::Body;

use crate::{BUCKET, OWNER, TestNode};

/// A remote store that cannot be reached.
pub fn store() -> Remote {
    Remote {
        endpoint: "http://remote.test".to_owned(),
        region: String::new(),
        access_key: String::new(),
        sealed: Vec::new(),
        settings: Default::default(),
    }
}

/// A webhook that cannot be reached, for the events of the buckets that match the pattern `buckets`.
pub fn webhook(buckets: &str) -> Remote {
    let settings = [(RemoteSetting::Kind, "webhook".to_owned()), (RemoteSetting::Buckets, buckets.to_owned())];
    Remote { settings: settings.into(), ..store() }
}

impl TestNode {
    /// The current record of [`BUCKET`].
    pub async fn bucket(&self) -> Arc<Bucket> {
        self.own_router.bucket_now(&bucket_name()).await.expect("the bucket exists")
    }

    /// Replaces [`BUCKET`], which must be empty, by one with these documents. Only a new bucket can be remote or a standby.
    pub async fn recreate_bucket(&self, documents: Vec<(Document, String)>) {
        self.own_router.delete_bucket(bucket_name()).await.expect("the bucket is empty");
        self.create_bucket(documents).await;
    }

    /// Makes [`BUCKET`] the bucket `name` of the remote store `remote`, which must exist.
    pub async fn make_bucket_remote(&self, remote: &str, name: &str) {
        self.recreate_bucket(vec![(Document::Remote, format!("{remote}/{name}"))]).await;
    }

    /// Changes the replication of [`BUCKET`]. The gateway's cached record is not updated.
    pub async fn change_replication(&self, change: ReplicationChange) -> Arc<Bucket> {
        self.own_router.change_replication(self.bucket().await.id, change).await.expect("a valid transition")
    }

    pub async fn set_remote(&self, name: &str, remote: Remote) {
        self.change_remote(name.to_owned(), Some(remote)).await;
    }

    pub async fn change_identities(&self, changes: Vec<IdentityChange>) {
        let expect = self.own_router.current_identities().await.expect("the root group responds").version;
        let request = RequestId(self.seams.random.next_u128());
        let change = Request::Root(RootRequest::ChangeIdentities { request, expect, changes });
        let (response, _) = self.node.service().call(change, Body::empty()).await.expect("the root group responds");
        assert!(!matches!(response, Response::RootRefused(_)), "unexpected response: {response:?}");
    }

    pub(crate) async fn buckets(&self) -> Vec<Bucket> {
        self.own_router.buckets().await.expect("the root group responds")
    }

    pub(crate) async fn create_bucket(&self, documents: Vec<(Document, String)>) {
        let (name, owner) = (bucket_name(), OWNER.to_owned());
        let creating = self.own_router.create_bucket(name, owner, Placement::default(), Vec::new(), (false, documents));
        creating.await.expect("a valid bucket");
        self.gateway_router.forget_buckets();
    }

    /// Removes all remotes, and leaves only a [`BUCKET`] without settings. All buckets must be empty.
    pub(crate) async fn reset_root(&self) {
        let buckets = self.buckets().await;
        let is_plain = |bucket: &Bucket| bucket.tags.is_empty() && bucket.configuration == Default::default();
        if !matches!(&buckets[..], [only] if only.name == bucket_name() && only.owner == OWNER && is_plain(only)) {
            for bucket in buckets {
                self.own_router.delete_bucket(bucket.name).await.expect("the bucket is empty");
            }
            self.create_bucket(Vec::new()).await;
        }
        let remotes = self.own_router.remotes(0).await.expect("the root group responds");
        for name in remotes.unwrap_or_default().stores.into_keys() {
            self.change_remote(name, None).await;
        }
    }

    async fn change_remote(&self, name: String, remote: Option<Remote>) {
        let expect = self.own_router.remotes(0).await.expect("the root group responds").unwrap_or_default().version;
        let request = RequestId(self.seams.random.next_u128());
        let change = Request::Root(RootRequest::ChangeRemote { request, expect, name, remote });
        let (response, _) = self.node.service().call(change, Body::empty()).await.expect("the root group responds");
        assert!(matches!(response, Response::Done), "unexpected response: {response:?}");
    }
}

fn bucket_name() -> BucketName {
    BUCKET.parse().expect("a valid name")
}
