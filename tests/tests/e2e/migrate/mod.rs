//! Buckets that move in while clients use them: from a second Holdfast, from moto, and through a front that stalls and
//! lies.

mod endings;
mod failures;
pub mod front;
mod kms;
mod load;
mod objects;
mod twin;

use std::time::Duration;

use bytes::Bytes;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::Failure;
use holdfast_tests::wait;
use http::Method;
use serde_json::Value;

use self::front::Front;
use crate::remote::{Test, add, client, done, holdfast, must, one, works};

/// The bucket's name on both sides.
const B: &str = "moved";
const WITHIN: Duration = Duration::from_secs(90);

fn get(key: &str) -> Call {
    Call::object(Method::GET, B, key)
}

fn put(key: &str, body: impl Into<Bytes>) -> Call {
    Call::object(Method::PUT, B, key).body(body)
}

fn delete(key: &str) -> Call {
    Call::object(Method::DELETE, B, key)
}

fn list() -> Call {
    Call::bucket(Method::GET, B).query("list-type", 2)
}

pub fn versioning(bucket: &str, status: &str) -> Call {
    let document = format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
    Call::bucket(Method::PUT, bucket).query("versioning", "").body(document)
}

async fn reads(client: &mut Raw, call: Call, body: impl AsRef<[u8]>) -> Test {
    let what = format!("{} {:?}", call.path, call.query);
    let got = done(client, call).await?.body;
    must(got == body.as_ref(), format!("{what}: {} other bytes: {:?}", got.len(), got.slice(..got.len().min(40))))
}

/// A second Holdfast with an empty bucket, as the remote `old` behind a front that holds the background copy up.
async fn other_store(here: &mut Cluster) -> Result<(Cluster, Front), Failure> {
    let there = Cluster::start_with(one()).await?;
    let front = Front::before(&there.endpoint(0)).await?;
    add(here, &front.endpoint, there.keys()).await?;
    done(&mut client(&there), Call::bucket(Method::PUT, B)).await?;
    Ok((there, front))
}

async fn migrate(here: &mut Cluster, arguments: &[&str]) -> Result<Value, Failure> {
    let arguments = [&["migrate"], arguments].concat();
    let ended = tokio::time::timeout(WITHIN, works(here, &arguments, "")).await;
    match ended {
        Ok(report) => report,
        Err(_) => Err(Failure::new(format!(
            "{arguments:?} does not end: {:?}",
            here.holdfast(0, &["migrate", "status", B]).await
        ))),
    }
}

/// The command fails, and says this.
async fn is_refused(here: &mut Cluster, arguments: &[&str], why: &str) -> Test {
    let said = holdfast(here, arguments, "").await?;
    must(said.as_ref().is_err_and(|said| said.contains(why)), format!("{arguments:?}: {said:?}"))
}

async fn report_says(here: &mut Cluster, bucket: &str, holds: impl Fn(&Value) -> bool) -> Test {
    let probe = async || match migrate(here, &["status", bucket]).await {
        Ok(report) if holds(&report) => Ok(()),
        other => Err(format!("{other:?}")),
    };
    Ok(wait::until("the move to get there", WITHIN, probe).await?)
}

/// Until clients write here.
async fn begin(here: &mut Cluster) -> Test {
    migrate(here, &[B, "--from", "old", "--no-wait"]).await?;
    report_says(here, B, |report| report["stage"] == "copying").await
}

async fn finish(here: &mut Cluster, bucket: &str) -> Result<Value, Failure> {
    migrate(here, &[bucket]).await?;
    let report = migrate(here, &["finish", bucket]).await?;
    must(report["stage"] == "finished", report.to_string()).map(|()| report)
}

/// All pages of a listing, one behind the other.
pub async fn pages(client: &mut Raw, first: Call) -> Result<String, Failure> {
    let markers = [
        ("NextContinuationToken", "continuation-token"),
        ("NextKeyMarker", "key-marker"),
        ("NextVersionIdMarker", "version-id-marker"),
    ];
    let (mut all, mut call) = (String::new(), first.clone());
    for _ in 0..1000 {
        let page = done(client, call).await?.text();
        all += &page;
        if xml::text(&page, "IsTruncated").as_deref() == Some("false") {
            return Ok(all);
        }
        call = first.clone();
        call.query
            .extend(markers.iter().filter_map(|(element, name)| Some((name.to_string(), xml::text(&page, element)?))));
    }
    Err(Failure::new("a listing that does not end"))
}
