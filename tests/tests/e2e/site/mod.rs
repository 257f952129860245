//! Two real clusters that are paired as whole sites.

mod access;
mod buckets;
mod check;
mod cost;
mod forced;
mod held;
mod planned;
mod provision;
mod restored;
mod start;

use std::time::Duration;

use holdfast_tests::client::checked;
use holdfast_tests::client::raw::{Call, Raw, Signing};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::Options;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Site, Sites};
use holdfast_tests::wait;
use http::Method;
use serde_json::{Value, json};

use crate::identities::{allow, policy};
use crate::remote::{Test, done, must};
use crate::replication::put;

pub const BUCKET: &str = "photos";
pub const SECRET_FILE: &str = "site.secret";
/// How long a change may take to reach every gateway on a loaded machine.
/// `make suite NAME=interop ARGS=failover` measures it.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(20);

/// Starts two empty sites, runs a test on them, and panics if it fails, while the clusters can still show their logs.
async fn on_sites(east: Options, mut west: Options, test: impl AsyncFnOnce(&mut Sites) -> Test) {
    // With equal cluster secrets, a secret key that was not encrypted again would work all the same.
    west.env.push(("HOLDFAST_CLUSTER_SECRET".to_owned(), "another-cluster-secret-at-west".to_owned()));
    let mut sites = Sites::start_empty(east, west).await.unwrap_or_else(|failure| panic!("{failure}"));
    share_secret(&sites).unwrap_or_else(|failure| panic!("{failure}"));
    if let Err(failure) = test(&mut sites).await {
        panic!("{failure}");
    }
}

/// Stands for the operator who copies the file that `site accept` generates at west.
pub fn share_secret(sites: &Sites) -> Test {
    let [east, west] = [&sites.east, &sites.west].map(|site| site.cluster.dir().join(SECRET_FILE));
    Ok(std::os::unix::fs::symlink(west, east)?)
}

fn accept_command(sites: &Sites) -> String {
    format!("site accept east --endpoint {} --secret-file {SECRET_FILE}", sites.east.relay.endpoint())
}

fn start_command(sites: &Sites, flags: &str) -> String {
    format!("site start --to west --endpoint {} --secret-file {SECRET_FILE} {flags}", sites.west.relay.endpoint())
}

/// Makes east the primary, and waits until west has everything.
pub async fn pair(sites: &Sites, flags: &str) -> Test {
    sites.west.run(&accept_command(sites)).await?;
    sites.east.run(&start_command(sites, flags)).await?;
    in_sync(&sites.east).await.map(drop)
}

async fn until(site: &Site, what: &str, holds: impl Fn(&Value) -> bool) -> Result<Value, Failure> {
    let probe = async || {
        let status = site.admin("/v1/site").await?;
        if holds(&status) { Ok(status) } else { Err(status.to_string()) }
    };
    Ok(wait::until(&format!("{what} at {}", site.name), SETTLES_WITHIN, probe).await?)
}

/// Waits until a primary reports a lag of zero.
pub async fn in_sync(primary: &Site) -> Result<Value, Failure> {
    let is_zero = |lag: &Value| lag.is_null() || lag.as_f64() == Some(0.0);
    let holds = |status: &Value| {
        status["role"] == "primary"
            && status["complete"] == true
            && status["settings_lag_seconds"].as_f64() == Some(0.0)
            && is_zero(&status["objects_lag_seconds"])
    };
    until(primary, "a lag of zero", holds).await
}

/// Runs a command that must exit with `code` and print all of `parts`, and returns its output.
async fn says(site: &Site, command: &str, code: i32, parts: &[&str]) -> Result<String, Failure> {
    let (found, output) = site.attempt(command).await?;
    let is_expected = found == Some(code) && parts.iter().all(|part| output.contains(part));
    must(
        is_expected,
        format!("`{command}` at {} exited with {found:?}; expected {code} and {parts:?}: {output}", site.name),
    )?;
    Ok(output)
}

pub async fn switch(primary: &Site, standby: &Site) -> Test {
    in_sync(primary).await?;
    primary.run("site demote").await?;
    standby.run("site promote").await.map(drop)
}

async fn restart(site: &mut Site) -> Test {
    site.cluster.node(0).kill();
    site.cluster.node(0).start()?;
    Ok(site.cluster.node_ready(0).await?)
}

/// Creates a user with a policy of the same name, and returns a key.
pub async fn add_user(site: &Site, name: &str, statements: &[Value]) -> Result<Keys, Failure> {
    set_policy(site, name, statements).await?;
    site.run(&format!("user set {name} --policies {name}")).await?;
    site.create_key(name).await
}

async fn set_policy(site: &Site, name: &str, statements: &[Value]) -> Test {
    std::fs::write(site.cluster.dir().join("policy.json"), policy(statements))?;
    site.run(&format!("policy set {name} policy.json")).await.map(drop)
}

pub fn everything() -> [Value; 1] {
    [allow("s3:*", "*")]
}

/// `PutBucketPolicy` with one statement about everybody's reads under a prefix.
fn bucket_policy(bucket: &str, effect: &str, prefix: &str) -> Call {
    let resource = format!("arn:aws:s3:::{bucket}/{prefix}*");
    let statement = json!({ "Effect": effect, "Principal": "*", "Action": "s3:GetObject", "Resource": resource });
    checked::document(Method::PUT, bucket, "policy", policy(&[statement]))
}

fn anonymous(call: Call) -> Call {
    Call { signing: Signing::Anonymous, ..call }
}

fn create(bucket: &str) -> Call {
    Call::bucket(Method::PUT, bucket)
}

fn list(bucket: &str) -> Call {
    Call::bucket(Method::GET, bucket)
}

/// Creates a bucket with the object `k`, whose data is `body`.
async fn create_filled(s3: &mut Raw, bucket: &str, body: &'static str) -> Test {
    done(s3, create(bucket)).await?;
    done(s3, put(bucket, "k", body)).await.map(drop)
}

/// Repeats a request until it gets this status and its body contains `text`.
pub async fn comes_to(s3: &mut Raw, call: Call, status: u16, text: &str) -> Test {
    let what = format!("{status} {text:?} for {} {} at {}", call.method, call.path, s3.authority());
    let probe = async || match s3.call(call.clone()).await {
        Ok(reply) if reply.status == status && reply.text().contains(text) => Ok(()),
        Ok(reply) => Err(format!("{} {}", reply.status, reply.text())),
        Err(error) => Err(error.to_string()),
    };
    Ok(wait::until(&what, FOLLOWS_WITHIN, probe).await?)
}

/// Waits until a site does not know a key.
pub async fn is_revoked(site: &Site, keys: &Keys) -> Test {
    comes_to(&mut site.client_with(keys), list(BUCKET), 403, "InvalidAccessKeyId").await
}
