//! Bucket notifications and the change feed, with a webhook in the test's process.

mod anonymous;
mod backlog;
mod configuration;
mod crashes;
mod load;
mod names;
mod pull;
mod recovery;
mod types;

use std::collections::BTreeSet;

use holdfast_tests::client::plain;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::Failure;
use holdfast_tests::wait;
use holdfast_tests::webhook::{self, ARRIVES_WITHIN, Record, Webhook};
use http::Method;
use serde_json::Value;
use tokio::time::timeout;

use crate::identities::{create_key, create_user};
use crate::remote::{Test, client, done};

/// One node with this many shards and these settings.
pub fn single(shards: u32, env: &[(&str, &str)]) -> Options {
    let env = env.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    Options { nodes: 1, shards, env, ..Options::default() }
}

fn put(bucket: &str, key: &str) -> Call {
    Call::object(Method::PUT, bucket, key).body("data")
}

fn delete(bucket: &str, key: &str) -> Call {
    Call::object(Method::DELETE, bucket, key)
}

/// Runs `holdfast COMMAND`, whose arguments contain no spaces. Returns its exit code and output.
async fn attempt(cluster: &Cluster, command: &str) -> Result<(Option<i32>, String), Failure> {
    let arguments: Vec<&str> = command.split(' ').collect();
    let ended = timeout(ARRIVES_WITHIN, cluster.holdfast(0, &arguments)).await;
    Ok(ended.map_err(|_| Failure::new(format!("`{command}` did not end")))??)
}

/// Runs a command that must succeed, and returns its output.
async fn run(cluster: &Cluster, command: &str) -> Result<String, Failure> {
    match attempt(cluster, command).await? {
        (Some(0), said) => Ok(said),
        (code, said) => Err(Failure::new(format!("`{command}` exited with {code:?}: {said}"))),
    }
}

/// Creates a user with these policy statements, and returns a client once the gateway knows the user's key.
async fn user(cluster: &mut Cluster, name: &str, statements: &[Value]) -> Result<Raw, Failure> {
    create_user(cluster, name, statements).await?;
    let keys = create_key(cluster, name, None).await?;
    let mut s3 = Raw::new(&cluster.gateways()[0], keys, ARRIVES_WITHIN);
    let probe = async || match s3.call(Call::bucket(Method::GET, "no-such-bucket")).await {
        Ok(reply) if ["NoSuchBucket", "AccessDenied"].iter().any(|code| reply.text().contains(code)) => Ok(()),
        other => Err(format!("{other:?}")),
    };
    wait::until("the gateway to know the key", ARRIVES_WITHIN, probe).await?;
    Ok(s3)
}

/// Creates a bucket that sends its writes and deletions to a new webhook. The target has the bucket's name.
async fn notifying(cluster: &Cluster, bucket: &str, flags: &[&str]) -> Result<(Raw, Webhook), Failure> {
    let (mut s3, webhook) = (client(cluster), Webhook::start().await?);
    done(&mut s3, Call::bucket(Method::PUT, bucket)).await?;
    webhook.add_to(cluster, bucket, bucket, flags).await?;
    done(&mut s3, webhook::all_writes(bucket, bucket)).await?;
    Ok((s3, webhook))
}

/// The JSON of `holdfast cluster status`. It comes from the admin API, which is cheaper to poll than the command.
async fn status(cluster: &Cluster) -> Result<Value, String> {
    let node = cluster.nodes().next().expect("a cluster has a node");
    let token = node.env.iter().find(|(name, _)| name == "HOLDFAST_ADMIN_TOKEN").map(|(_, token)| token.as_str());
    let response = plain::get(&node.at(node.ports.admin), "/v1/cluster?feeds=true", token).await;
    let (_, body) = response.map_err(|error| error.to_string())?;
    serde_json::from_str(&body).map_err(|_| body)
}

/// The status of each target of a bucket.
async fn readers(cluster: &Cluster, bucket: &str) -> Result<Vec<Value>, String> {
    let status = status(cluster).await?;
    let feed = status["feeds"].as_array().into_iter().flatten().find(|feed| feed["bucket"] == bucket);
    let readers = feed.and_then(|feed| feed["readers"].as_array()).filter(|readers| !readers.is_empty());
    readers.cloned().ok_or_else(|| format!("{bucket} has no target in {}", status["feeds"]))
}

/// Waits until the status of every target of a bucket satisfies `holds`, and returns that of the first.
async fn until_readers(
    cluster: &Cluster,
    bucket: &str,
    what: &str,
    holds: impl Fn(&Value) -> bool,
) -> Result<Value, Failure> {
    let probe = async || {
        let mut readers = readers(cluster, bucket).await?;
        if readers.iter().all(&holds) { Ok(readers.remove(0)) } else { Err(Value::from(readers).to_string()) }
    };
    Ok(wait::until(&format!("{what} in {bucket}"), ARRIVES_WITHIN, probe).await?)
}

/// Waits until the targets of a bucket have confirmed everything. An event that has not arrived by then never will.
async fn drained(cluster: &Cluster, bucket: &str) -> Test {
    let is_idle = |reader: &Value| reader["backlog"] == 0 && reader["parked"] == 0;
    until_readers(cluster, bucket, "an empty backlog", is_idle).await.map(drop)
}

/// The first arrival of each of a bucket's changes, sorted by key and then by arrival.
fn changes(webhook: &Webhook, bucket: &str) -> Vec<Record> {
    let (mut records, mut seen) = (webhook.records(bucket), BTreeSet::new());
    records.retain(|record| !record.is_gap() && seen.insert((record.key(), record.sequencer().to_owned())));
    records.sort_by_cached_key(Record::key);
    records
}

/// `KEY NAME` for each record.
fn lines(records: &[Record]) -> Vec<String> {
    records.iter().map(|record| format!("{} {}", record.key(), record.name())).collect()
}

/// Waits for `holdfast:ChangesLost`, and returns its cause.
async fn gap(webhook: &Webhook, bucket: &str) -> Result<String, Failure> {
    Ok(webhook.until(bucket, "a gap", Record::is_gap).await?.text("/changesLost/cause").to_owned())
}
