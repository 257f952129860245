//! Writes and reads the objects of the bucket without a gateway.

use bytes::Bytes;
use futures::TryStreamExt;
use holdfast_cluster::router::RequestModes;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::ObjectKey;
use holdfast_wire::object::NewBody;
use holdfast_wire::request::{
    DeleteKey, GetObject, ListFrom, ListUploads, ListVersions, ListedVersion, PutObject, RangeSpec, Write, WriteOutcome,
};

use crate::{OWNER, TestNode};

/// The most entries of a listing.
const PAGE: u32 = 1000;

impl TestNode {
    /// Stores an object whose ETag is 32 zeros, and returns its modification time in Unix milliseconds.
    pub async fn put(&self, key: &str, text: &'static str) -> u64 {
        let bucket = self.bucket().await;
        let key: ObjectKey = key.parse().expect("a valid key");
        let put = PutObject {
            bucket: bucket.id,
            key: key.clone(),
            condition: Default::default(),
            owner: OWNER.to_owned(),
            attributes: Default::default(),
            etag: "0".repeat(32),
            checksum: None,
            body: NewBody::Inline(Bytes::from_static(text.as_bytes())),
        };
        match self.write(&bucket, &key, Write::Put(put)).await {
            WriteOutcome::Stored { modified_ms, .. } => modified_ms,
            other => panic!("unexpected outcome: {other:?}"),
        }
    }

    /// The keys of the current objects in all buckets, in order within each.
    pub async fn keys(&self) -> Vec<String> {
        let mut keys = Vec::new();
        for bucket in self.buckets().await {
            let versions = self.versions(&bucket).await.into_iter();
            keys.extend(versions.filter(|version| version.latest && !version.summary.marker).map(|it| it.key));
        }
        keys
    }

    /// An object's bytes as the node stores them, which may be encrypted.
    pub async fn stored(&self, key: &str) -> Bytes {
        let bucket = self.bucket().await;
        let get = GetObject {
            bucket: bucket.id,
            key: key.parse().expect("a valid key"),
            head: false,
            range: RangeSpec::All,
            condition: Default::default(),
            version: None,
            seq: None,
        };
        let fetched = self.own_router.get(&bucket, RequestModes::default(), get).await.expect("the object exists");
        let chunks: Vec<Bytes> = fetched.body.try_collect().await.expect("the body is intact");
        chunks.concat().into()
    }

    /// Deletes all versions and uploads in all buckets.
    pub(crate) async fn delete_objects(&self) {
        for bucket in self.buckets().await {
            for ListedVersion { key, summary, .. } in self.versions(&bucket).await {
                let key: ObjectKey = key.parse().expect("a valid key");
                let version = Some(summary.version());
                let keys = vec![DeleteKey { key: key.clone(), version, condition: Default::default() }];
                self.write(&bucket, &key, Write::Delete { bucket: bucket.id, keys, bypass_governance: true }).await;
            }
            let list =
                ListUploads { bucket: bucket.id, prefix: String::new(), delimiter: None, after: None, limit: PAGE };
            let (uploads, _, more) = self.own_router.list_uploads(&bucket, list).await.expect("a listing");
            assert!(!more, "the uploads exceed one page");
            for upload in uploads {
                let abort = Write::AbortUpload { bucket: bucket.id, key: upload.key.clone(), upload: upload.id };
                self.write(&bucket, &upload.key, abort).await;
            }
        }
    }

    async fn versions(&self, bucket: &Bucket) -> Vec<ListedVersion> {
        let list = ListVersions {
            bucket: bucket.id,
            prefix: String::new(),
            delimiter: None,
            after: ListFrom::Start,
            after_version: None,
            limit: PAGE,
        };
        let page = self.own_router.list_versions(bucket, RequestModes::default(), list).await.expect("a listing");
        assert!(!page.more, "the versions exceed one page");
        page.versions
    }

    async fn write(&self, bucket: &Bucket, key: &ObjectKey, write: Write) -> WriteOutcome {
        self.own_router.write(bucket, key, RequestModes::default(), write).await.expect("a valid write").outcome
    }
}
