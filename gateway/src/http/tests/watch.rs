//! Pulling and listening over HTTP: routing, errors, the separate limit, and shutdown.

use std::time::Duration;

use holdfast_gateway_protocol::fixtures::bucket;
use serde_json::Value;

use super::*;
use crate::feed::fixtures::{FeedBuckets, MemoryFeed};

const LISTEN: &str = "/photos?events=s3%3AObjectCreated%3A%2A&events=s3%3AObjectRemoved%3A%2A&ping=10&prefix=&suffix=";

async fn start(limits: Limits) -> (Harness, Arc<MemoryFeed>) {
    let (feed, fake, metrics) = (MemoryFeed::new(bucket(), 2), Fake::default(), Arc::<GatewayMetrics>::default());
    let (buckets, ready) = (Arc::new(FeedBuckets(feed.clone())), Arc::new(|| Ok(())));
    let gateway = Gateway::start(config(limits), Seams::real(), fake.clone(), Some(buckets), ready, metrics.clone());
    (Harness { gateway: gateway.await.unwrap(), fake, metrics }, feed)
}

#[tokio::test]
async fn a_pull_returns_records_and_the_next_cursor_or_a_clear_error() {
    let (harness, feed) = start(Limits::default()).await;
    let pull =
        async |query: &str, cursor: &str| harness.signed("POST", &format!("/photos?changes={query}"), cursor).await;
    let error = |response: Response| (response.status, response.code());
    assert_eq!(error(pull("", "").await), (404, "NoSuchChangeFeed".to_owned()));
    feed.enable();
    let first: Value = serde_json::from_slice(&pull("&wait=20", "").await.body).unwrap();
    let cursor = first["cursor"].as_str().unwrap();
    feed.write("a b");
    let next: Value = serde_json::from_slice(&pull("&wait=20", &format!("{cursor}\n")).await.body).unwrap();
    assert_eq!(next["Records"][0]["s3"]["object"]["key"], "a+b");
    assert!(pull("", next["cursor"].as_str().unwrap()).await.text().starts_with(r#"{"Records":[],"#));
    assert_eq!(error(pull("", "nonsense").await), (400, "InvalidCursor".to_owned()));
    assert_eq!(error(pull("&prefix=a", cursor).await), (400, "InvalidCursor".to_owned()));
    assert_eq!(error(pull("&prefix=&prefix=a", cursor).await), (400, "InvalidArgument".to_owned()));
    feed.overflow();
    assert_eq!(error(pull("", cursor).await), (410, "CursorExpired".to_owned()));
}

#[tokio::test]
async fn listeners_have_their_own_limit_and_do_not_delay_shutdown() {
    let (harness, _) = start(Limits { max_connections: 16, max_in_flight: 1, ..Limits::default() }).await;
    let mut listener = harness.connect().await;
    listener.write(&harness.request("GET", LISTEN).sign().bytes()).await;
    assert_eq!(listener.response(true).await.unwrap().status, 200);
    assert_eq!(harness.signed("GET", LISTEN, "").await.code(), "SlowDown");
    until("only the listener is left", || harness.metrics.in_flight() == 1).await;
    harness.fake.put("key", "bytes");
    assert_eq!(harness.signed("GET", "/bucket/key", "").await.status, 200);
    tokio::time::timeout(Duration::from_secs(4), harness.gateway.stop()).await.expect("the stream ends at once");
    listener.closed().await;
}
