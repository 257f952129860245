//! Replication between two real clusters: to a standby, to an ordinary bucket, and the switch of sites.

mod access;
mod damaged;
mod destination;
mod drill;
mod forced;
pub mod kms;
mod locked;
mod outage;
pub mod page;
mod provision;
mod rehearsal;
mod restore;
mod rollback;
mod rollback_brief;
mod rollback_hidden;
mod rollback_standby;
pub mod snapshot;
mod standby;
mod store;
mod storm;

use bytes::Bytes;
use holdfast_tests::client::checked;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::Options;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::Sites;
use http::Method;

use crate::events::single;
use crate::migrate::{pages, versioning};
use crate::remote::{Test, done, must};

/// A bucket at east, and a standby of another name at west. The documentation uses the first name at both sites.
const PRIMARY: &str = "photos";
const STANDBY: &str = "photos-dr";
const FOR: &str = "photos=photos-dr";

/// Starts two sites, runs a test on them, and panics if it fails, while the clusters can still show their logs.
async fn on_sites(east: Options, west: Options, test: impl AsyncFnOnce(&mut Sites) -> Test) {
    let mut sites = Sites::start(east, west).await.unwrap_or_else(|failure| panic!("{failure}"));
    if let Err(failure) = test(&mut sites).await {
        panic!("{failure}");
    }
}

pub fn small() -> Options {
    single(1, &[])
}

pub fn put(bucket: &str, key: &str, body: impl Into<Bytes>) -> Call {
    Call::object(Method::PUT, bucket, key).body(body)
}

pub fn get(bucket: &str, key: &str) -> Call {
    Call::object(Method::GET, bucket, key)
}

pub fn delete(bucket: &str, key: &str) -> Call {
    Call::object(Method::DELETE, bucket, key)
}

fn tag(bucket: &str, key: &str, name: &str, value: &str) -> Call {
    let tags = format!("<Tagging><TagSet><Tag><Key>{name}</Key><Value>{value}</Value></Tag></TagSet></Tagging>");
    put(bucket, key, tags).query("tagging", "")
}

/// Adds the headers of SSE-C. The key is 32 zero bytes.
fn with_customer_key(call: Call) -> Call {
    call.header("x-amz-server-side-encryption-customer-algorithm", "AES256")
        .header("x-amz-server-side-encryption-customer-key", "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=")
        .header("x-amz-server-side-encryption-customer-key-md5", "cLyPS3KoaSFGi/joRB3OUQ==")
}

/// An enabled rule with these further elements.
fn rule(priority: u32, destination: &str, elements: &str) -> String {
    let destination = format!("<Destination><Bucket>arn:aws:s3:::{destination}</Bucket></Destination>");
    format!("<Rule><Priority>{priority}</Priority><Status>Enabled</Status>{elements}{destination}</Rule>")
}

/// The elements of a rule that takes the objects and deletes under a prefix.
fn under(prefix: &str) -> String {
    let deletes = "<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>";
    format!("<Filter><Prefix>{prefix}</Prefix></Filter>{deletes}")
}

/// `PutBucketReplication`.
fn configuration(bucket: &str, rules: &str) -> Call {
    let role = "<Role>arn:aws:iam::000000000000:role/unused</Role>";
    let document = format!("<ReplicationConfiguration>{role}{rules}</ReplicationConfiguration>");
    checked::document(Method::PUT, bucket, "replication", document)
}

pub async fn create_versioned(s3: &mut Raw, bucket: &str) -> Test {
    done(s3, Call::bucket(Method::PUT, bucket)).await?;
    done(s3, versioning(bucket, "Enabled")).await.map(drop)
}

/// Sends a write to a versioned bucket, and returns the ID of the version or delete marker.
pub async fn write(s3: &mut Raw, call: Call) -> Result<String, Failure> {
    let reply = done(s3, call).await?;
    reply.header("x-amz-version-id").map(str::to_owned).ok_or_else(|| Failure::new("the response has no version ID"))
}

/// The `x-amz-replication-status` of an object, or an empty string.
async fn replication_status(s3: &mut Raw, mut read: Call) -> Result<String, Failure> {
    read.method = Method::HEAD;
    Ok(done(s3, read).await?.header("x-amz-replication-status").unwrap_or_default().to_owned())
}

/// A version or a delete marker in a listing. A marker has no ETag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedEntry {
    key: String,
    id: String,
    is_latest: bool,
    modified: String,
    etag: Option<String>,
    size: Option<String>,
    owner: Option<String>,
}

/// All versions of a bucket in the order of the listing, followed by its delete markers.
pub async fn versions(s3: &mut Raw, bucket: &str) -> Result<Vec<ListedEntry>, Failure> {
    let listing = pages(s3, Call::bucket(Method::GET, bucket).query("versions", "")).await?;
    let entry = |element: &str| {
        let text = |name| xml::text(element, name);
        ListedEntry {
            key: text("Key").unwrap_or_default(),
            id: text("VersionId").unwrap_or_default(),
            is_latest: text("IsLatest").as_deref() == Some("true"),
            modified: text("LastModified").unwrap_or_default(),
            etag: text("ETag"),
            size: text("Size"),
            owner: text("ID"),
        }
    };
    Ok(["Version", "DeleteMarker"].iter().flat_map(|name| xml::elements(&listing, name)).map(entry).collect())
}

/// Checks that a bucket at east and one at west list the same versions, and returns them.
pub async fn equal_versions(sites: &Sites, at_east: &str, at_west: &str) -> Result<Vec<ListedEntry>, Failure> {
    let east = versions(&mut sites.east.client(), at_east).await?;
    let west = versions(&mut sites.west.client(), at_west).await?;
    let first = east.iter().zip(&west).take_while(|(east, west)| east == west).count();
    let (counts, entries) = ([east.len(), west.len()], [east.get(first), west.get(first)]);
    must(east == west, format!("east and west list {counts:?} entries, and first differ in {entries:#?}"))?;
    Ok(east)
}

pub async fn reads(s3: &mut Raw, call: Call, expected: &str) -> Test {
    let what = format!("{} {:?}", call.path, call.query);
    let found = done(s3, call).await?.text();
    must(found == expected, format!("{what} is {found:?}, not {expected:?}"))
}
