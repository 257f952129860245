//! The root group sends its buckets in pages, and what is derived from their documents follows every change.

use std::sync::atomic::{AtomicUsize, Ordering};

use holdfast_cluster::router::{BucketFacts, Router};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter, BucketQuery, PAGE_BYTES};
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::placement::Placement;

use super::*;

/// Creates a bucket whose logging document, which nothing interprets, has this length.
async fn create(router: &Router, name: &str, len: usize) {
    let documents = vec![(Document::Logging, "x".repeat(len))];
    let name = name.parse().unwrap();
    router
        .create_bucket(name, OWNER.to_owned(), Placement::RootDirectory, Vec::new(), (false, documents))
        .await
        .unwrap();
}

#[tokio::test]
async fn large_documents_are_divided_into_pages_and_left_out_on_request() {
    let node = TestNode::start().await;
    let router = node.router();
    for name in ["large-a", "large-b", "large-c"] {
        create(&router, name, PAGE_BYTES / 2).await;
    }

    let query = BucketQuery { prefix: "large-".to_owned(), ..BucketQuery::default() };
    let whole = router.bucket_page(&query, &BucketDetail::Whole).await.unwrap();
    assert_eq!((whole.buckets.len(), whole.next), (2, "large-b".parse().ok()));
    let bare = router.bucket_page(&query, &BucketDetail::BARE).await.unwrap();
    assert_eq!((bare.buckets.len(), bare.next), (3, None));

    let all = router.select_buckets(BucketFilter::Having(Document::Logging), BucketDetail::Whole).await.unwrap();
    assert_eq!(Vec::from_iter(all.iter().map(|it| it.name.as_str())), ["large-a", "large-b", "large-c"]);
}

#[tokio::test]
async fn a_fact_is_derived_again_only_when_its_bucket_has_changed() {
    static DERIVED: AtomicUsize = AtomicUsize::new(0);
    fn length(bucket: &Bucket) -> usize {
        DERIVED.fetch_add(1, Ordering::Relaxed);
        bucket.document(Document::Logging).map_or(0, str::len)
    }

    let node = TestNode::start().await;
    let router = node.router();
    let facts = BucketFacts::default();
    let query = BucketQuery { prefix: "team-".to_owned(), ..BucketQuery::default() };
    let read = async || {
        let page = facts.page(&router, &query, &[Document::Logging], length).await.unwrap();
        (Vec::from_iter(page.buckets.iter().map(|(_, length)| **length)), DERIVED.swap(0, Ordering::Relaxed))
    };
    create(&router, "team-a", 1).await;
    create(&router, "team-b", 2).await;
    assert_eq!(read().await, (vec![1, 2], 2));
    assert_eq!(read().await, (vec![1, 2], 0));

    let change = BucketChange::Document(Document::Logging, Some("xxx".to_owned()));
    router.change_bucket("team-b".parse().unwrap(), change).await.unwrap();
    assert_eq!(read().await, (vec![1, 3], 1));

    router.delete_bucket("team-a".parse().unwrap()).await.unwrap();
    assert_eq!(read().await, (vec![3], 0));
    create(&router, "team-a", 4).await;
    assert_eq!(read().await, (vec![4, 3], 1));
}
