//! Notification configurations and their targets: the test event, invalid input, and `--for`.

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::webhook::{WRITES, Webhook, all_writes, configuration, rule};
use http::Method;

use super::{attempt, changes, drained, lines, notifying, put, run, single, status};
use crate::remote::{Test, client, done};

const B: &str = "photos";

async fn stored(s3: &mut Raw, bucket: &str) -> Result<String, Failure> {
    Ok(done(s3, Call::bucket(Method::GET, bucket).query("notification", "")).await?.text())
}

/// Checks the status of a configuration that must be rejected, and returns the error message.
async fn rejected(s3: &mut Raw, call: Call, status: u16) -> Result<String, Failure> {
    let reply = s3.call(call.clone()).await?;
    assert_eq!(reply.status, status, "{:?}: {}", call.body, reply.text());
    Ok(xml::text(&reply.text(), "Message").unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_configuration_is_validated_before_it_changes_anything() {
    on_cluster(single(1, &[]), async |cluster| -> Test {
        invalid_configurations(cluster).await?;
        buckets_of_a_target(cluster).await
    })
    .await;
}

async fn invalid_configurations(cluster: &Cluster) -> Test {
    let (mut s3, webhook) = notifying(cluster, B, &[]).await?;
    let [test] = &webhook.arrivals()[..] else { panic!("expected one test event: {:?}", webhook.arrivals()) };
    let json = &test.json;
    assert!(json["Event"] == "s3:TestEvent" && json["Bucket"] == B && json.get("Records").is_none(), "{json}");
    assert!(test.path == "/events" && test.headers.contains_key("webhook-signature"), "{test:?}");
    let before = stored(&mut s3, B).await?;
    assert_eq!(xml::texts(&before, "Event"), WRITES);

    let down = Webhook::start().await?;
    down.add_to(cluster, "down", B, &[]).await?;
    down.down().await;
    let valid = rule("valid", B, &["s3:ObjectRemoved:*"], &[]);
    for (invalid, status, cause) in [
        (rule("r", "unknown", &WRITES, &[]), 400, "unknown"),
        (rule("r", "down", &WRITES, &[]), 400, "Unable to validate"),
        (rule("r", B, &WRITES, &[]).replace("arn:aws:sqs", &down.url()), 400, "ARN"),
        (rule("r", B, &["s3:ObjectCreated:Putt"], &[]), 400, "s3:ObjectCreated:Putt"),
        (rule("r", B, &WRITES, &[("infix", "a")]), 400, "infix"),
        (rule("r", B, &WRITES, &[("prefix", "a"), ("prefix", "b")]), 400, "only one prefix"),
        (rule("r", B, &WRITES, &[("suffix", "%FF")]), 400, "%FF"),
        (rule("valid", B, &WRITES, &[]), 400, "valid"),
        (rule("r", B, &[], &[]), 400, ""),
        ("<QueueConfiguration>".to_owned(), 400, ""),
        (rule("r", B, &["s3:ObjectRestore:Post"], &[]), 501, "s3:ObjectRestore:Post"),
        ("<EventBridgeConfiguration/>".to_owned(), 501, "EventBridge"),
    ] {
        let message = rejected(&mut s3, configuration(B, &[valid.clone(), invalid]), status).await?;
        assert!(message.contains(cause), "{message:?} does not name {cause:?}");
        assert!(cause == "ARN" || !message.contains("127.0.0.1"), "the owner learns an address: {message}");
        assert_eq!(stored(&mut s3, B).await?, before, "after {message:?}");
    }
    done(&mut s3, put(B, "k")).await?;
    drained(cluster, B).await?;
    assert_eq!(lines(&changes(&webhook, B)), ["k ObjectCreated:Put"]);

    // Neither a target that the bucket already has nor one whose validation is skipped gets a test event.
    let both = configuration(B, &[valid.clone(), rule("r", "down", &WRITES, &[])]);
    done(&mut s3, both.header("x-amz-skip-destination-validation", true)).await?;
    done(&mut s3, configuration(B, &[valid])).await?;
    assert_eq!(webhook.arrivals().iter().filter(|arrival| arrival.json.get("Records").is_none()).count(), 1);

    done(&mut s3, configuration(B, &[])).await?;
    assert!(!stored(&mut s3, B).await?.contains("QueueConfiguration"));
    let status = status(cluster).await.map_err(Failure::new)?;
    assert!(status["feeds"].is_null(), "a bucket without listeners has no feed: {status}");
    Ok(())
}

async fn buckets_of_a_target(cluster: &Cluster) -> Test {
    let (mut s3, webhook) = (client(cluster), Webhook::start().await?);
    for bucket in ["team-a", "other-team-a"] {
        done(&mut s3, Call::bucket(Method::PUT, bucket)).await?;
    }
    // An owner cannot tell a target that is closed to the bucket from one that does not exist.
    let missing = rejected(&mut s3, all_writes("other-team-a", "teams"), 400).await?;
    webhook.add_to(cluster, "teams", "photos,team-*", &[]).await?;
    let unvalidated = all_writes("other-team-a", "teams").header("x-amz-skip-destination-validation", true);
    for call in [all_writes("other-team-a", "teams"), unvalidated] {
        assert_eq!(rejected(&mut s3, call, 400).await?, missing);
    }
    assert!(webhook.arrivals().is_empty());

    done(&mut s3, all_writes("team-a", "teams")).await?;
    for command in [&format!("remote add teams --webhook {} --for photos", webhook.url()), "remote remove teams"] {
        let (code, said) = attempt(cluster, command).await?;
        assert!(code != Some(0) && said.contains("team-a"), "`{command}`: {said}");
    }
    done(&mut s3, put("team-a", "k")).await?;
    webhook.until_key("team-a", "k").await?;
    done(&mut s3, configuration("team-a", &[])).await?;
    run(cluster, "remote remove teams").await.map(drop)
}
