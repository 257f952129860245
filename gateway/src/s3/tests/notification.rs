use holdfast_test_node::{store, webhook};

use super::*;

const PATH: &str = "/bucket?notification";
const UNTESTED: &[(&str, &str)] = &[("x-amz-skip-destination-validation", "true")];

fn configuration(arn: &str, event: &str) -> String {
    let filter = "<Filter><S3Key><FilterRule><Name>prefix</Name><Value>a+b</Value></FilterRule></S3Key></Filter>";
    let queue = format!("<QueueConfiguration><Queue>{arn}</Queue><Event>{event}</Event>{filter}</QueueConfiguration>");
    format!("<NotificationConfiguration>{queue}</NotificationConfiguration>")
}

async fn start() -> Gateway {
    let gateway = Gateway::start().await;
    for (name, buckets) in [("ours", "buck*"), ("theirs", "other")] {
        gateway.node.set_remote(name, webhook(buckets)).await;
    }
    gateway
}

#[tokio::test]
async fn a_configuration_is_returned_as_it_was_put_and_can_be_removed() {
    let (gateway, arn) = (start().await, "arn:minio:sqs::ours:webhook");
    let empty = "<NotificationConfiguration></NotificationConfiguration>";
    assert_eq!(gateway.send("PUT", PATH, &[], empty).await.status, 200);
    assert_eq!(gateway.node.requests().root_changes, 0, "an empty configuration must not change the bucket");
    assert_eq!(gateway.send("PUT", PATH, UNTESTED, configuration(arn, "s3:ObjectCreated:*")).await.status, 200);
    let stored = gateway.send("GET", PATH, &[], "").await;
    assert_eq!(["Queue", "Event", "Value"].map(|name| stored.element(name)), [arn, "s3:ObjectCreated:*", "a+b"]);
    assert!(!stored.element("Id").is_empty());
    assert_eq!(gateway.send("PUT", PATH, &[], empty).await.status, 200);
    assert_eq!(gateway.send("GET", PATH, &[], "").await.element("Queue"), "");
}

#[tokio::test]
async fn a_rejected_configuration_changes_nothing_and_reveals_no_target() {
    let gateway = start().await;
    let put = async |arn: &str, event: &str| {
        let reply = gateway.send("PUT", PATH, &[], configuration(arn, event)).await;
        (reply.status.as_u16(), reply.element("Message"))
    };
    let (status, message) = put("arn:minio:sqs::theirs:redis", "s3:ObjectCreated:*").await;
    let missing = put("arn:minio:sqs::missing:redis", "s3:ObjectCreated:*").await;
    assert_eq!((status, missing), (400, (400, message.replace("theirs", "missing"))));
    let (status, message) = put("arn:minio:sqs::ours:redis", "s3:ObjectCreated:*").await;
    assert!(status == 400 && message.contains("ours:webhook"), "{message}");
    assert_eq!(put("arn:aws:sqs:::ours", "s3:ObjectRestore:*").await.0, 501);
    gateway.node.set_remote("old", store()).await;
    gateway.node.make_bucket_remote("old", "bucket").await;
    assert_eq!(put("arn:aws:sqs:::ours", "s3:ObjectCreated:*").await.0, 501);
    assert_eq!(gateway.node.requests().root_changes, 0);
}

/// The first attempt may have reached the root group but not the shards, which would then go on with the old settings.
#[tokio::test]
async fn a_request_that_changes_nothing_still_waits_for_the_shards() {
    let (gateway, rules) = (start().await, configuration("arn:minio:sqs::ours:webhook", "s3:ObjectCreated:*"));
    assert_eq!(gateway.send("PUT", PATH, UNTESTED, rules.clone()).await.status, 200);
    assert_eq!(gateway.send("PUT", PATH, UNTESTED, rules).await.status, 200);
    let settings = ["lifecycle", "policy", "encryption", "tagging", "cors", "publicAccessBlock", "replication"];
    for setting in settings {
        assert_eq!(gateway.send("DELETE", &format!("/bucket?{setting}"), &[], "").await.status, 204, "{setting}");
    }
    let requests = gateway.node.requests();
    assert_eq!((requests.root_changes, requests.confirmations), (1, 1 + settings.len() as u64));
}
