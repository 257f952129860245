use holdfast_gateway_protocol::fixtures::replication::{configuration, link, rule};
use holdfast_test_node::{BUCKET, store};
use holdfast_wire::configuration::Document;
use holdfast_wire::remote::{Remote, RemoteSetting};
use holdfast_wire::replication::{Era, ReplicationChange, ReplicationLink, SiteRole};

use super::*;

const PATH: &str = "/bucket?replication";

const PROMOTE: ReplicationChange = ReplicationChange::Promote { from: Era(0), to: Era(1), granted: true };

async fn make_standby(node: &TestNode) {
    let link = ReplicationLink { role: SiteRole::Standby, ..link() };
    node.set_remote(&link.other.remote, store()).await;
    node.recreate_bucket(vec![(Document::Link, link.to_string())]).await;
}

/// A node whose bucket was a source before the node was salvaged.
async fn suspended_node() -> TestNode {
    let (node, to) = (TestNode::start().await, link().other);
    let settings = [(RemoteSetting::Buckets, format!("{BUCKET}={}", to.bucket))].into();
    node.set_remote(&to.remote, Remote { settings, ..store() }).await;
    let document = configuration(&rule(1, "", "Enabled", ""));
    node.change_replication(ReplicationChange::Start { to, document, standby: None, resume: false }).await;
    node.salvage().await
}

#[tokio::test]
async fn a_promoted_bucket_reports_that_it_replicates_everything() {
    let gateway = Gateway::start().await;
    assert_eq!(gateway.send("DELETE", PATH, &[], "").await.status, 204);
    make_standby(&gateway.node).await;
    assert_eq!(gateway.send("GET", PATH, &[], "").await.element("Code"), "ReplicationConfigurationNotFoundError");
    gateway.node.change_replication(PROMOTE).await;
    assert_eq!(gateway.send("GET", PATH, &[], "").await.element("Bucket"), "arn:aws:s3:::copy");
}

#[tokio::test]
async fn only_an_operator_ends_a_pairing_or_a_suspension() {
    let assert_refused = async |gateway: &Gateway, role: SiteRole| {
        assert_eq!(SiteRole::of(&*gateway.node.bucket().await), Some(role));
        let reply = gateway.send("DELETE", PATH, &[], "").await;
        assert!(reply.status == 409 && reply.text().contains("holdfast replicate stop"), "{role}: {}", reply.text());
    };
    assert_refused(&Gateway::start_on(suspended_node().await, |_| {}, None).await, SiteRole::Suspended).await;

    let gateway = Gateway::start().await;
    make_standby(&gateway.node).await;
    gateway.node.change_replication(PROMOTE).await;
    assert_refused(&gateway, SiteRole::Primary).await;
    let demoting = gateway.node.change_replication(ReplicationChange::BeginDemote).await;
    assert_refused(&gateway, SiteRole::Demoting).await;
    let until_ms = ReplicationLink::of(&demoting).unwrap().until_ms;
    gateway.node.change_replication(ReplicationChange::EndDemote { until_ms }).await;
    assert_refused(&gateway, SiteRole::Standby).await;
    gateway.node.change_replication(ReplicationChange::Fence).await;
    assert_refused(&gateway, SiteRole::Fenced).await;
}

#[tokio::test]
async fn invalid_rules_and_remote_buckets_are_rejected() {
    let gateway = Gateway::start().await;
    let put = async |priority| gateway.send("PUT", PATH, &[], configuration(&rule(priority, "", "Enabled", ""))).await;
    assert_eq!(put(-1).await.element("Code"), "InvalidRequest");
    gateway.node.set_remote("old", store()).await;
    gateway.node.make_bucket_remote("old", "bucket").await;
    let reply = put(1).await;
    assert!(reply.status == 501 && reply.text().contains("remote bucket"), "{}", reply.text());
}

/// The clock is paused, so that the cached record stays fresh and the lookup cannot time out.
#[tokio::test(start_paused = true)]
async fn a_standby_refuses_an_upload_but_a_cached_role_does_not() {
    let gateway = Gateway::start().await;
    make_standby(&gateway.node).await;
    let reply = gateway.send("PUT", "/bucket/key", &[], "data").await;
    assert!(reply.status == 403 && reply.text().contains("standby"), "{}", reply.text());
    assert_eq!(gateway.node.writes(), 0, "the gateway refuses it without asking the shard");
    gateway.node.change_replication(PROMOTE).await;
    assert_eq!(gateway.send("PUT", "/bucket/key", &[], "data").await.status, 200);
}

#[tokio::test(start_paused = true)]
async fn the_retry_of_an_applied_upload_gets_its_outcome_after_a_demotion() {
    let gateway = Gateway::start().await;
    make_standby(&gateway.node).await;
    gateway.node.change_replication(PROMOTE).await;
    let put = async |path: &str, invocation: &str| {
        gateway.as_root("PUT", path, &[("amz-sdk-invocation-id", invocation)], pattern(100_001)).await
    };

    let upload = gateway.send("POST", "/bucket/key?uploads", &[], "").await.element("UploadId");
    let paths = ["/bucket/key".to_owned(), format!("/bucket/key?partNumber=1&uploadId={upload}")];
    for path in &paths {
        assert_eq!(put(path, "applied").await.status, 200);
    }

    let demoting = gateway.node.change_replication(ReplicationChange::BeginDemote).await;
    let until_ms = ReplicationLink::of(&demoting).unwrap().until_ms;
    gateway.node.change_replication(ReplicationChange::EndDemote { until_ms }).await;
    // The gateway's record of the bucket expires.
    tokio::time::sleep(Duration::from_secs(30)).await;

    for path in &paths {
        assert_eq!(put(path, "new").await.status, 403, "{path}");
        assert_eq!(put(path, "applied").await.status, 200, "{path}");
    }
}
