//! Objects as far as access to them is concerned, wherever they are: policies may ask for their tags.

use std::sync::Arc;

use holdfast_cluster::router::Router;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::elsewhere::RemoteBucket;
use holdfast_wire::object::Upload;
use http::{Method, header};
use roxmltree::{Document, Node};

use super::registry::RemoteRegistry;
use super::request::{OutgoingRequest, leads_out};
use super::store::RemoteRequestError;
use crate::auth::{BucketLookup, BucketSource, ObjectAccessRecord, RecordUnavailable};
use crate::call::ObjectFingerprint;

/// Buckets here, and those in other stores.
pub struct AllBuckets {
    /// Knows all buckets, and the objects that are here.
    pub router: Router,
    /// Where the others are.
    pub remotes: Arc<RemoteRegistry>,
}

#[async_trait::async_trait]
impl BucketSource for AllBuckets {
    async fn find(&self, name: &str) -> BucketLookup {
        self.router.find(name).await
    }

    async fn upload(&self, bucket: &Bucket, key: &str, id: &str) -> Result<Option<Upload>, RecordUnavailable> {
        BucketSource::upload(&self.router, bucket, key, id).await
    }

    async fn record(
        &self,
        bucket: &Bucket,
        key: &str,
        version: Option<&str>,
    ) -> Result<Option<ObjectAccessRecord>, RecordUnavailable> {
        let Some(at) = RemoteBucket::of(bucket) else { return self.router.record(bucket, key, version).await };
        if leads_out(key) {
            return Err(RecordUnavailable);
        }
        let store = self.remotes.store(&at.remote).await.map_err(|_| RecordUnavailable)?;
        let of = |method| {
            let outgoing = OutgoingRequest::new(method, &at.bucket, key);
            version.into_iter().fold(outgoing, |outgoing, version| outgoing.with("versionId", version))
        };
        // The tag first: if the object is replaced before its tags are read, what is answered will not be the one that was judged.
        let head = match store.read(&of(Method::HEAD)).await {
            Ok(answer) => answer.head,
            Err(RemoteRequestError::Said(error))
                if matches!(error.status_code().map_or(0, |status| status.as_u16()), 404 | 405) =>
            {
                return Ok(None);
            }
            Err(_) => return Err(RecordUnavailable),
        };
        let etag = head.headers.get(header::ETAG).and_then(|etag| etag.to_str().ok()).ok_or(RecordUnavailable)?;
        let answer = store.read(&of(Method::GET).with("tagging", "")).await.map_err(|_| RecordUnavailable)?;
        let (_, document) = answer.document().await.map_err(|_| RecordUnavailable)?;
        let tags = std::str::from_utf8(&document).ok().and_then(tags).ok_or(RecordUnavailable)?;
        Ok(Some(ObjectAccessRecord {
            basis: ObjectFingerprint::Etag(etag.to_owned()),
            owner: bucket.owner.clone(),
            acl: None,
            tags,
        }))
    }
}

/// The tags in a document; `None`: it is none of tags.
pub(super) fn tags(document: &str) -> Option<Vec<(String, String)>> {
    let parsed = Document::parse(document).ok()?;
    let root = parsed.root_element();
    let text = |node: &Node<'_, '_>, name: &str| {
        let child = node.children().find(|child| child.tag_name().name() == name);
        child.and_then(|child| child.text()).unwrap_or_default().to_owned()
    };
    let tags = root.descendants().filter(|node| node.tag_name().name() == "Tag");
    (root.tag_name().name() == "Tagging").then(|| tags.map(|tag| (text(&tag, "Key"), text(&tag, "Value"))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_read_or_the_document_is_none() {
        let document = "<Tagging xmlns=\"x\"><TagSet><Tag><Key>a</Key><Value>b&amp;c</Value></Tag><Tag><Key>d</Key><Value/></Tag></TagSet></Tagging>";
        let expected = [("a", "b&c"), ("d", "")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert_eq!(tags(document).unwrap(), expected);
        assert_eq!(tags("<Tagging><TagSet/></Tagging>"), Some(Vec::new()));
        assert_eq!(tags("<html></html>"), None);
    }
}
