//! What a directory holds from format 3 on: a webhook target with an undelivered backlog, and a bucket that keeps its
//! changes for clients that pull. The cursor from before these changes is kept as `cursor.txt`.

use std::path::Path;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::Failure;
use holdfast_tests::webhook::{self, Record, Webhook};
use http::Method;
use serde_json::Value;

use super::{Test, body, client, done, second, start, stop};
use crate::remote::{must, works};

pub const NOTIFYING: &str = "golden-notifying";
pub const KEEPING: &str = "golden-keeping";
pub const CURSOR: &str = "cursor.txt";
const TARGET: &str = "thumbs";
const KEEP: &str = "3000d";
const BACKGROUND: &str = "HOLDFAST_BACKGROUND";

/// The keys of both buckets. Each is written, and the first is then deleted.
fn keys() -> [String; 8] {
    std::array::from_fn(|directory| format!("f{directory}/key"))
}

/// Checks that `records` have the changes of [`keys`], in order for each key. Repeats are ignored.
fn check_changes(records: &[Record]) -> Test {
    for (at, key) in keys().iter().enumerate() {
        let mut names: Vec<_> = records.iter().filter(|record| record.key() == *key).map(Record::name).collect();
        names.dedup();
        let expected = &["ObjectCreated:Put", "ObjectRemoved:Delete"][..if at == 0 { 2 } else { 1 }];
        must(names == expected, format!("{key}: {names:?}"))?;
    }
    Ok(())
}

/// Returns a page of the changes of [`KEEPING`] and the next cursor. An empty cursor starts at the present.
async fn pull(s3: &mut Raw, cursor: &str) -> Result<(Vec<Record>, String), Failure> {
    let call = Call::bucket(Method::POST, KEEPING).query("changes", "").query("wait", 0).body(cursor.to_owned());
    let page: Value = serde_json::from_slice(&done(s3, call).await?.body)?;
    let records = page["Records"].as_array().into_iter().flatten().cloned().map(Record).collect();
    Ok((records, page["cursor"].as_str().unwrap_or_default().to_owned()))
}

/// Makes changes in both buckets while the target is down. Returns the target, which keeps its port reserved, and the
/// cursor.
pub async fn begin_feeds(cluster: &mut Cluster) -> Result<(Webhook, String), Failure> {
    let (mut s3, webhook) = (client(cluster), Webhook::start().await?);
    for bucket in [NOTIFYING, KEEPING] {
        done(&mut s3, Call::bucket(Method::PUT, bucket)).await?;
    }
    webhook.add_to(cluster, TARGET, NOTIFYING, &[]).await?;
    done(&mut s3, webhook::all_writes(NOTIFYING, TARGET)).await?;
    webhook.down().await;
    works(cluster, &["bucket", "changes", KEEPING, "--keep", KEEP], "").await?;
    let (_, cursor) = pull(&mut s3, "").await?;
    for bucket in [NOTIFYING, KEEPING] {
        for (seed, key) in (100..).zip(keys()) {
            done(&mut s3, Call::object(Method::PUT, bucket, &key).body(body(seed, 100))).await?;
        }
        done(&mut s3, Call::object(Method::DELETE, bucket, &keys()[0])).await?;
    }
    Ok((webhook, cursor))
}

/// Turns off delivery from the node's next start on, because the stored port of the target may be anyone's by now.
pub fn hold_delivery(cluster: &mut Cluster) {
    cluster.node(0).env.push((BACKGROUND.to_owned(), "false".to_owned()));
}

/// Checks the stored settings and the kept changes, then points the target at a new webhook.
pub async fn reconnect(cluster: &mut Cluster, golden: &Path) -> Result<Webhook, Failure> {
    let mut s3 = client(cluster);
    let rules = done(&mut s3, Call::bucket(Method::GET, NOTIFYING).query("notification", "")).await?.text();
    must(rules.contains(&webhook::arn(TARGET)), rules)?;
    let settings = works(cluster, &["bucket", "changes", KEEPING], "").await?;
    must(settings["keep"] == KEEP, settings.to_string())?;
    let (mut pulled, mut cursor) = (Vec::new(), std::fs::read_to_string(golden.join(CURSOR))?);
    // A page may cover only one shard.
    for _ in 0..10 {
        let (records, next) = pull(&mut s3, &cursor).await?;
        pulled.extend(records);
        cursor = next;
    }
    must(pulled.len() == keys().len() + 1, format!("{pulled:?}"))?;
    check_changes(&pulled)?;
    let webhook = Webhook::start().await?;
    webhook.add_to(cluster, TARGET, NOTIFYING, &[]).await?;
    Ok(webhook)
}

/// Checks that no background work has been done so far, and that the backlog arrives after a restart that allows it.
pub async fn deliver(cluster: &mut Cluster, webhook: &Webhook) -> Test {
    let report = works(cluster, &["migrate", "status", second::MIGRATING], "").await?;
    must(report["stage"] == "copying" && report["keys"] == 0, report.to_string())?;
    stop(cluster).await?;
    must(webhook.records(NOTIFYING).is_empty(), "a gateway without background work has delivered events")?;
    cluster.node(0).env.retain(|(name, _)| name != BACKGROUND);
    start(cluster).await?;
    for key in keys() {
        webhook.until_key(NOTIFYING, &key).await?;
    }
    webhook.until(NOTIFYING, "the deletion", |record| record.name() == "ObjectRemoved:Delete").await?;
    check_changes(&webhook.records(NOTIFYING))
}
