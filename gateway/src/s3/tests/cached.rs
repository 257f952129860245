//! Large bodies behind the cache. Clients must get the same responses as without it.

use std::sync::atomic::Ordering;

use super::*;

async fn start() -> (Gateway, Arc<BodyCache>) {
    let cache = Arc::new(BodyCache::new(Some(64 << 20), Vec::new(), None, Seams::real().random));
    (Gateway::start_cached(|_| {}, Some(cache.clone())).await, cache)
}

fn hits(cache: &BodyCache) -> u64 {
    cache.counts()[0].1.hits.load(Ordering::Relaxed)
}

/// A body of three blocks that differs for each number.
fn body(number: usize) -> Bytes {
    (0..2 * MIB + 77_777).map(|at| (at / 5 * number % 251) as u8).collect()
}

#[tokio::test]
async fn a_replaced_object_is_never_served_old() {
    let (gateway, cache) = start().await;
    for number in 1..4 {
        let body = body(number);
        assert_eq!(gateway.put("d/k", &[], body.clone()).await.status, StatusCode::OK);
        let before = hits(&cache);
        let (first, second) = (gateway.get("d/k", &[]).await, gateway.get("d/k", &[]).await);
        assert!(first.body == body && second.body == body, "{number}");
        assert!(hits(&cache) >= before + 3, "the second time all blocks are here");
        assert_eq!(first.headers, second.headers);
    }
    assert_eq!(gateway.send("DELETE", "/bucket/d/k", &[], "").await.status, StatusCode::NO_CONTENT);
    assert_eq!(gateway.get("d/k", &[]).await.status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn ranges_conditions_and_new_tags_are_as_without_a_cache() {
    let (gateway, cache) = start().await;
    let body = body(7);
    let put = gateway.put("d/k", &[], body.clone()).await;
    gateway.get("d/k", &[]).await;
    let len = body.len();
    for (first, last) in [(0, 0), (MIB - 1, MIB), (MIB, len - 1), (5, 2 * MIB + 1), (len - 1, len - 1)] {
        let before = hits(&cache);
        let got = gateway.get("d/k", &[("range", &format!("bytes={first}-{last}"))]).await;
        assert_eq!(got.header("content-range"), format!("bytes {first}-{last}/{len}"));
        assert!(got.body == body.slice(first..=last) && hits(&cache) > before, "{first}-{last}");
    }
    let got = gateway.get("d/k", &[("range", "bytes=-100000")]).await;
    assert!(got.body == body.slice(len - 100_000..));
    let stale = [("range", "bytes=5-9"), ("if-range", "\"other\"")];
    assert!(gateway.get("d/k", &stale).await.body == body, "it was replaced, as the client has it");
    assert_eq!(gateway.get("d/k", &[("if-none-match", put.header("etag"))]).await.status, StatusCode::NOT_MODIFIED);
    assert_eq!(gateway.get("d/k", &[("if-match", "\"other\"")]).await.status, StatusCode::PRECONDITION_FAILED);
    assert_eq!(gateway.get("d/k", &[("range", "bytes=99999999-")]).await.status, StatusCode::RANGE_NOT_SATISFIABLE);
    let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
    assert_eq!(gateway.put("d/k?tagging", &[], tags).await.status, StatusCode::OK);
    assert_eq!(gateway.get("d/k", &[]).await.header("x-amz-tagging-count"), "1");
}

#[tokio::test]
async fn encrypted_bodies_stay_so_in_the_cache() {
    let (gateway, cache) = start().await;
    let body = body(3);
    let sealed = [("x-amz-server-side-encryption", "AES256")];
    assert_eq!(gateway.put("d/k", &sealed, body.clone()).await.status, StatusCode::OK);
    assert!(gateway.get("d/k", &[]).await.body == body);
    for (first, last) in [(0, body.len() - 1), (MIB - 1, MIB + 70_000), (2 * MIB, 2 * MIB + 5)] {
        let before = hits(&cache);
        let got = gateway.get("d/k", &[("range", &format!("bytes={first}-{last}"))]).await;
        assert!(got.body == body.slice(first..=last) && hits(&cache) > before, "{first}-{last}");
    }
    let stored = gateway.node.stored("d/k").await;
    let plain = &body[MIB..MIB + 32];
    assert!(!stored.windows(32).any(|window| window == plain));
}

#[tokio::test]
async fn small_bodies_are_left_to_the_shard() {
    let (gateway, cache) = start().await;
    gateway.put("d/k", &[], pattern(64 << 10)).await;
    for _ in 0..3 {
        assert_eq!(gateway.get("d/k", &[]).await.body.len(), 64 << 10);
    }
    assert_eq!(hits(&cache), 0);
}
