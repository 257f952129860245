//! What arrives at a standby, and what its clients see.

use holdfast_tests::body;
use holdfast_tests::client::checked;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::failure::Failure;
use holdfast_tests::proxy::LinkConditions;
use holdfast_tests::sites::{SETTLES_WITHIN, Sites};
use holdfast_tests::wait;
use http::Method;

use super::{
    PRIMARY, STANDBY, access, delete, equal_versions, get, on_sites, put, reads, replication_status, tag,
    with_customer_key, write,
};
use crate::events::single;
use crate::remote::{MIB, Test, done, must, put_in_parts, refused};

/// It has no versioning, and a standby of the same name.
const PLAIN: &str = "plain";
/// More than one request to a standby carries.
const STAGED_MIB: u8 = 65;
const CUSTOMER_KEY: &str = "sse-c/object";

/// The response headers that must be the same at both sites.
const HEADERS: [&str; 13] = [
    "etag",
    "content-type",
    "last-modified",
    "x-amz-checksum-crc32",
    "x-amz-checksum-crc64nvme",
    "x-amz-meta-colour",
    "x-amz-object-lock-legal-hold",
    "x-amz-object-lock-mode",
    "x-amz-object-lock-retain-until-date",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-tagging-count",
    "x-amz-version-id",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_gets_everything_and_admits_only_its_primary() {
    let options = |shards, ring| {
        let (customer_keys, day) = (("HOLDFAST_CUSTOMER_KEYS_OVER", "any"), ("HOLDFAST_LIFECYCLE_DAY_SECONDS", "1"));
        single(shards, &[("HOLDFAST_ENCRYPTION_KEYS", ring), customer_keys, day])
    };
    let east = options(2, "east:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=");
    let west = options(1, "west:AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=");
    on_sites(east, west, async |sites| -> Test {
        let mut east = sites.east.client();
        done(&mut east, Call::bucket(Method::PUT, PRIMARY).header("x-amz-bucket-object-lock-enabled", "true")).await?;
        let removed = existing_objects(&mut east).await?;
        sites.connect("photos=photos-dr,plain,empty").await?;
        sites.pair(PRIMARY, STANDBY).await?;
        sites.east.drained(PRIMARY).await?;
        assert_eq!(equal_versions(sites, PRIMARY, STANDBY).await?.len(), 6);

        pending_until_it_arrives(sites).await?;
        later_changes(&mut east, &removed).await?;
        settings_and_expiry(sites).await?;
        sites.east.drained(PRIMARY).await?;
        equal_objects(sites).await?;
        writes_are_refused(sites).await?;
        without_versioning(sites).await?;
        access::check(sites).await
    })
    .await;
}

/// Writes five versions and a marker, and returns the ID of a version of `versions/k` that is not the newest.
async fn existing_objects(east: &mut Raw) -> Result<String, Failure> {
    let oldest = write(east, put(PRIMARY, "versions/k", "first")).await?;
    done(east, put(PRIMARY, "versions/k", "second").header("x-amz-tagging", "a=b")).await?;
    done(east, put(PRIMARY, "deleted/k", body::make(1, 100_000))).await?;
    done(east, delete(PRIMARY, "deleted/k")).await?;
    done(east, put(PRIMARY, "locks/held", "held").header("x-amz-object-lock-legal-hold", "ON")).await?;
    done(east, retained("locks/governed", "GOVERNANCE")).await?;
    Ok(oldest)
}

fn retained(key: &str, mode: &str) -> Call {
    let call = put(PRIMARY, key, "retained").header("x-amz-object-lock-mode", mode);
    call.header("x-amz-object-lock-retain-until-date", "2090-01-01T00:00:00Z")
}

fn amend(key: &str, subresource: &str, document: &str) -> Call {
    Call { path: get(PRIMARY, key).path, ..checked::document(Method::PUT, PRIMARY, subresource, document.to_owned()) }
}

async fn pending_until_it_arrives(sites: &Sites) -> Test {
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    sites.west.relay.set(LinkConditions::SHUT);
    done(&mut east, put(PRIMARY, "pending", "data")).await?;
    assert_eq!(replication_status(&mut east, get(PRIMARY, "pending")).await?, "PENDING");
    refused(&mut west, get(STANDBY, "pending"), 404, "NoSuchKey").await?;
    sites.heal();
    let probe = async || match replication_status(&mut east, get(PRIMARY, "pending")).await {
        Ok(status) if status == "COMPLETED" => Ok(()),
        other => Err(format!("{other:?}")),
    };
    wait::until("the status COMPLETED", SETTLES_WITHIN, probe).await?;
    reads(&mut west, get(STANDBY, "pending"), "data").await
}

async fn later_changes(east: &mut Raw, removed: &str) -> Test {
    let described = put(PRIMARY, "a dir/ünïcode +&%.txt", "text").header("content-type", "text/x-log");
    let staged = (0..STAGED_MIB).map(|block| vec![block; MIB]).collect::<Vec<_>>().concat();
    let hold_off = "<LegalHold><Status>OFF</Status></LegalHold>";
    let longer =
        "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2091-01-01T00:00:00Z</RetainUntilDate></Retention>";
    for call in [
        described.header("x-amz-meta-colour", "gold"),
        put(PRIMARY, "empty", ""),
        put(PRIMARY, "staged", staged),
        put(PRIMARY, "copy", "").header("x-amz-copy-source", "photos/versions/k"),
        put(PRIMARY, "sse-s3/small", "secret").header("x-amz-server-side-encryption", "AES256"),
        put(PRIMARY, "sse-s3/large", body::make(2, 150_000)).header("x-amz-server-side-encryption", "AES256"),
        with_customer_key(put(PRIMARY, CUSTOMER_KEY, body::make(3, 70_000))),
        retained("locks/compliant", "COMPLIANCE"),
        amend("locks/held", "legal-hold", hold_off),
        amend("locks/governed", "retention", longer),
        tag(PRIMARY, "versions/k", "changed", "later"),
        delete(PRIMARY, "versions/k").query("versionId", removed),
        delete(PRIMARY, "pending"),
    ] {
        done(east, call).await?;
    }
    put_in_parts(east, PRIMARY, "multipart", &[5 * MIB, 100]).await.map(drop)
}

/// The standby takes the primary's settings, but only the primary's lifecycle rules make delete markers.
async fn settings_and_expiry(sites: &Sites) -> Test {
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    let lifecycle = "<LifecycleConfiguration><Rule><ID>r</ID><Filter><Prefix>tmp/</Prefix></Filter>\
                     <Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    let encryption = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
                      <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>\
                      </Rule></ServerSideEncryptionConfiguration>";
    for (name, document) in [("lifecycle", lifecycle), ("encryption", encryption)] {
        done(&mut east, checked::document(Method::PUT, PRIMARY, name, document.to_owned())).await?;
    }
    for name in ["versioning", "object-lock", "lifecycle", "encryption"] {
        let expected = done(&mut east, Call::bucket(Method::GET, PRIMARY).query(name, "")).await?.text();
        let call = Call::bucket(Method::GET, STANDBY).query(name, "");
        let probe = async || reads(&mut west, call.clone(), &expected).await.map_err(|failure| failure.to_string());
        wait::until("a setting at the standby", SETTLES_WITHIN, probe).await?;
    }
    done(&mut east, put(PRIMARY, "tmp/k", "expires")).await?;
    let probe = async || refused(&mut east, get(PRIMARY, "tmp/k"), 404, "NoSuchKey").await.map_err(|it| it.to_string());
    Ok(wait::until("the expiration", SETTLES_WITHIN, probe).await?)
}

/// Reads every version at both sites.
async fn equal_objects(sites: &Sites) -> Test {
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    let listed = equal_versions(sites, PRIMARY, STANDBY).await?;
    let (objects, markers): (Vec<_>, Vec<_>) = listed.iter().partition(|entry| entry.etag.is_some());
    assert_eq!(markers.iter().map(|marker| &marker.key).collect::<Vec<_>>(), ["deleted/k", "pending", "tmp/k"]);
    assert_eq!(objects.len(), 15, "{objects:#?}");
    for entry in objects {
        let version = |bucket| get(bucket, &entry.key).query("versionId", &entry.id);
        let read = |bucket| {
            let call = version(bucket).header("x-amz-checksum-mode", "ENABLED");
            if entry.key == CUSTOMER_KEY { with_customer_key(call) } else { call }
        };
        let (ours, theirs) = (done(&mut east, read(PRIMARY)).await?, done(&mut west, read(STANDBY)).await?);
        must(ours.body == theirs.body, format!("the data of {entry:?} differs"))?;
        assert_eq!(HEADERS.map(|name| ours.header(name)), HEADERS.map(|name| theirs.header(name)), "{entry:?}");
        let statuses = [&ours, &theirs].map(|reply| reply.header("x-amz-replication-status"));
        assert_eq!(statuses, [Some("COMPLETED"), Some("REPLICA")], "{entry:?}");
        let tags = done(&mut east, version(PRIMARY).query("tagging", "")).await?.text();
        reads(&mut west, version(STANDBY).query("tagging", ""), &tags).await?;
    }
    let last_part = done(&mut west, get(STANDBY, "multipart").query("partNumber", 2)).await?;
    assert_eq!((last_part.body.len(), last_part.header("x-amz-mp-parts-count")), (100, Some("2")));
    let uploads = done(&mut west, Call::bucket(Method::GET, STANDBY).query("uploads", "")).await?.text();
    must(!uploads.contains("<Upload>"), uploads)?;
    sites.east.run("replicate verify photos --bytes 100%").await.map(drop)
}

async fn writes_are_refused(sites: &Sites) -> Test {
    let before = equal_versions(sites, PRIMARY, STANDBY).await?;
    let mut west = sites.west.client();
    for call in [
        put(STANDBY, "new", "data"),
        put(STANDBY, "new", "").header("x-amz-copy-source", "photos-dr/empty"),
        Call::object(Method::POST, STANDBY, "new").query("uploads", ""),
        tag(STANDBY, "empty", "a", "b"),
        delete(STANDBY, "empty"),
        delete(STANDBY, &before[0].key).query("versionId", &before[0].id),
    ] {
        refused(&mut west, call, 403, "AccessDenied").await?;
    }
    assert_eq!(equal_versions(sites, PRIMARY, STANDBY).await?, before);
    Ok(())
}

async fn without_versioning(sites: &Sites) -> Test {
    let mut east = sites.east.client();
    done(&mut east, Call::bucket(Method::PUT, PLAIN)).await?;
    for key in ["deleted", "replaced"] {
        done(&mut east, put(PLAIN, key, "old")).await?;
    }
    sites.pair(PLAIN, PLAIN).await?;
    sites.east.drained(PLAIN).await?;
    done(&mut east, put(PLAIN, "replaced", "new")).await?;
    done(&mut east, delete(PLAIN, "deleted")).await?;
    sites.east.drained(PLAIN).await?;
    assert_eq!(equal_versions(sites, PLAIN, PLAIN).await?.len(), 1);
    reads(&mut sites.west.client(), get(PLAIN, "replaced"), "new").await
}
