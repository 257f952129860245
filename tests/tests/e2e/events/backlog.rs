//! Events that cannot be delivered: parked keys, the deletion of their bucket, and the limit of a backlog.

use std::collections::BTreeSet;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use holdfast_tests::webhook::{ARRIVES_WITHIN, Record, Webhook, configuration};
use http::Method;
use serde_json::Value;

use super::pull::Puller;
use super::{attempt, changes, delete, drained, gap, lines, notifying, put, readers, run, single, until_readers};
use crate::remote::{Test, done, refused};

/// Far more changes with [`long_key`]s than fit into the limit.
const WRITES_MAX: usize = 5000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_key_holds_up_only_itself_and_a_backlog_protects_its_bucket() {
    on_cluster(single(1, &[]), async |cluster| -> Test {
        tokio::try_join!(parking(cluster), deletion(cluster)).map(drop)
    })
    .await;
}

async fn parking(cluster: &Cluster) -> Test {
    const B: &str = "poisoned";
    let (mut s3, webhook) = notifying(cluster, B, &[]).await?;
    webhook.refuse(&["dropped", "retried"]);
    for call in [put(B, "dropped"), put(B, "retried"), delete(B, "retried")] {
        done(&mut s3, call).await?;
    }
    // Failures count against a key only while other keys succeed.
    let mut others = 0;
    let probe = async || {
        others += 1;
        done(&mut s3, put(B, &format!("other/{others}"))).await.map_err(|failure| failure.to_string())?;
        let reader = readers(cluster, B).await?.remove(0);
        if reader["parked"] == 3 { Ok(()) } else { Err(reader.to_string()) }
    };
    wait::until("three parked events", ARRIVES_WITHIN, probe).await?;
    done(&mut s3, put(B, "retried")).await?;
    until_readers(cluster, B, "four parked events", |reader| reader["backlog"] == 0 && reader["parked"] == 4).await?;
    assert_eq!(keys(&webhook, B), (1..=others).map(|number| format!("other/{number}")).collect());

    let listed: Value = serde_json::from_str(&run(cluster, "parked poisoned -o json").await?)?;
    let events = listed["events"].as_array().cloned().unwrap_or_default();
    let found: Vec<_> =
        events.iter().map(|it| [&it["key"], &it["change"]].map(|text| text.as_str().unwrap())).collect();
    assert_eq!(found, [["dropped", "put"], ["retried", "put"], ["retried", "removed"], ["retried", "put"]]);
    assert!(events[0]["error"].as_str().is_some_and(|error| error.contains("500")), "{listed}");

    webhook.refuse(&["dropped"]);
    run(cluster, "parked poisoned --retry").await?;
    until_readers(cluster, B, "one parked event", |reader| reader["parked"] == 1).await?;
    let mut retried = changes(&webhook, B);
    retried.retain(|record| record.key() == "retried");
    let [created, removed] = ["retried ObjectCreated:Put", "retried ObjectRemoved:Delete"];
    assert_eq!(lines(&retried), [created, removed, created]);
    assert!(!webhook.records(B).iter().any(Record::is_gap));

    run(cluster, "parked poisoned --drop --key dropped --yes").await?;
    assert_eq!(gap(&webhook, B).await?, "dropped");
    webhook.refuse(&[]);
    done(&mut s3, delete(B, "dropped")).await?;
    drained(cluster, B).await?;
    assert_eq!(webhook.until_key(B, "dropped").await?.name(), "ObjectRemoved:Delete");
    until_readers(cluster, B, "one lost event", |reader| reader["lost"] == 1).await.map(drop)
}

async fn deletion(cluster: &Cluster) -> Test {
    const B: &str = "doomed";
    let (mut s3, webhook) = notifying(cluster, B, &[]).await?;
    webhook.down().await;
    done(&mut s3, put(B, "k")).await?;
    done(&mut s3, delete(B, "k")).await?;
    refused(&mut s3, Call::bucket(Method::DELETE, B), 409, "BucketHasUndeliveredEvents").await?;
    until_readers(cluster, B, "an unchanged backlog", |reader| reader["backlog"] == 2).await?;
    done(&mut s3, configuration(B, &[])).await?;
    done(&mut s3, Call::bucket(Method::DELETE, B)).await?;

    // With a working target, the deletion waits for the last events.
    let (mut s3, webhook) = notifying(cluster, "emptied", &[]).await?;
    for call in [put("emptied", "k"), delete("emptied", "k")] {
        done(&mut s3, call).await?;
    }
    let probe = async || done(&mut s3, Call::bucket(Method::DELETE, "emptied")).await.map_err(|it| it.to_string());
    wait::until("the deletion of the bucket", ARRIVES_WITHIN, probe).await?;
    assert_eq!(lines(&changes(&webhook, "emptied")), ["k ObjectCreated:Put", "k ObjectRemoved:Delete"]);
    Ok(())
}

fn keys(webhook: &Webhook, bucket: &str) -> BTreeSet<String> {
    changes(webhook, bucket).iter().map(Record::key).collect()
}

/// A key that makes a change take about a kilobyte.
fn long_key(number: usize) -> String {
    format!("{number:05}{}", "x".repeat(900))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn at_the_limit_a_gap_is_announced_or_a_strict_target_refuses_writes() {
    on_cluster(single(1, &[("HOLDFAST_CHANGES_MAX", "256KiB")]), async |cluster| -> Test {
        strict(cluster).await?;
        overflow(cluster).await
    })
    .await;
}

async fn overflow(cluster: &Cluster) -> Test {
    const B: &str = "lossy";
    let (mut s3, webhook) = notifying(cluster, B, &[]).await?;
    run(cluster, "bucket changes lossy --keep 1d").await?;
    let mut puller = Puller::from_now(cluster, B, "").await?;
    webhook.down().await;
    let written = 400;
    for number in 0..written {
        done(&mut s3, put(B, &long_key(number))).await?;
    }
    until_readers(cluster, B, "lost events", |reader| reader["lost"].as_u64() > Some(0)).await?;
    let (code, said) = attempt(cluster, "cluster status").await?;
    assert!(code == Some(3) && said.contains("target lossy of bucket lossy has lost events"), "{code:?}: {said}");
    assert_eq!(puller.request().await?.status, 410);

    webhook.up().await?;
    assert_eq!(gap(&webhook, B).await?, "overflow");
    let is_told = |reader: &Value| reader["backlog"] == 0 && reader["gap"]["announced"] == true;
    let lost = until_readers(cluster, B, "an announced gap", is_told).await?["lost"].as_u64().unwrap_or(0) as usize;
    // The oldest are lost. A sender may still deliver those that it had read before.
    let arrived = keys(&webhook, B);
    assert!(arrived.len() + lost >= written, "{} arrived and {lost} are lost", arrived.len());
    assert!((written - 100..written).all(|number| arrived.contains(&long_key(number))), "{lost} are lost");

    let mut puller = Puller::from_now(cluster, B, "").await?;
    done(&mut s3, put(B, "later")).await?;
    assert_eq!(lines(&puller.catch_up().await?), ["later ObjectCreated:Put"]);
    Ok(())
}

/// Writes until a write is refused, and returns the number of those before it.
async fn fill(s3: &mut Raw, bucket: &str) -> Result<usize, Failure> {
    for number in 0..WRITES_MAX {
        let reply = s3.call(put(bucket, &long_key(number))).await?;
        if !reply.status.is_success() {
            assert!(reply.status == 503 && reply.text().contains("strict"), "{} {}", reply.status, reply.text());
            return Ok(number);
        }
    }
    Err(Failure::new("no write was refused"))
}

async fn strict(cluster: &Cluster) -> Test {
    const B: &str = "strict";
    let (mut s3, webhook) = notifying(cluster, B, &["--strict"]).await?;
    done(&mut s3, Call::bucket(Method::PUT, "unrelated")).await?;
    webhook.down().await;
    let written = fill(&mut s3, B).await?;
    assert!(written > 10, "only {written} writes were accepted");
    refused(&mut s3, Call::object(Method::GET, B, &long_key(written)), 404, "NoSuchKey").await?;
    done(&mut s3, Call::object(Method::GET, B, &long_key(0))).await?;
    done(&mut s3, put("unrelated", "k")).await?;
    let (code, said) = attempt(cluster, "cluster status").await?;
    assert!(code == Some(3) && said.contains("bucket strict refuses writes"), "{code:?}: {said}");

    webhook.up().await?;
    let probe = async || done(&mut s3, put(B, &long_key(written))).await.map_err(|failure| failure.to_string());
    wait::until("an accepted write", ARRIVES_WITHIN, probe).await?;
    let reader = until_readers(cluster, B, "an empty backlog", |reader| reader["backlog"] == 0).await?;
    assert!(reader["lost"] == 0 && reader["gap"].is_null(), "{reader}");
    assert!(keys(&webhook, B) == (0..=written).map(long_key).collect(), "{} of {written}", keys(&webhook, B).len());
    Ok(())
}
