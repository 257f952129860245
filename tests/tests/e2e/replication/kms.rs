//! SSE-KMS objects at a standby and at an ordinary destination. Names in the key rings serve as key IDs.

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::Options;
use holdfast_tests::sites::{PARTNER_USER, Sites};
use serde_json::json;

use super::{
    PRIMARY, STANDBY, configuration, create_versioned, delete, get, on_sites, put, reads, replication_status, rule,
    under,
};
use crate::events::single;
use crate::remote::{Test, done, must, refused};

const METHOD: &str = "x-amz-server-side-encryption";
const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";

/// A cluster whose ring has these keys. Their bytes differ from each other, and from those of another `letter`.
pub fn with_keys(letter: char, names: &[&str]) -> Options {
    let key = |(at, name): (usize, &&str)| format!("{name}:{letter}{at}{}=", "A".repeat(41));
    let ring = names.iter().enumerate().map(key).collect::<Vec<_>>().join(",");
    single(1, &[("HOLDFAST_ENCRYPTION_KEYS", &ring)])
}

pub fn under_key(call: Call, id: &str) -> Call {
    call.header(METHOD, "aws:kms").header(KEY_ID, id)
}

/// Checks an object's data, and its encryption as `METHOD` or `METHOD KEY-ID`.
pub async fn is_encrypted(s3: &mut Raw, read: Call, data: &str, expected: &str) -> Test {
    let (path, reply) = (read.path.clone(), done(s3, read).await?);
    let found = [METHOD, KEY_ID].iter().filter_map(|name| reply.header(name)).collect::<Vec<_>>().join(" ");
    must(reply.text() == data && found == expected, format!("{path} is {:?} with {found:?}", reply.text()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sse_kms_objects_are_encrypted_with_the_keys_of_the_other_site() {
    let (east, west) = (with_keys('E', &["east", "hr", "lonely"]), with_keys('W', &["west", "hr", "copies"]));
    on_sites(east, west, async |sites| -> Test {
        sites.connect("photos=photos-dr,docs").await?;
        // The standby comes first, because its partner needs no permission for keys.
        to_a_standby(sites).await?;
        to_an_ordinary_bucket(sites).await
    })
    .await;
}

async fn to_a_standby(sites: &Sites) -> Test {
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    create_versioned(&mut east, PRIMARY).await?;
    // The context is {"a":"b"}.
    let named = under_key(put(PRIMARY, "named", "secret"), "alias/hr");
    done(&mut east, named.header("x-amz-server-side-encryption-context", "eyJhIjoiYiJ9")).await?;
    done(&mut east, put(PRIMARY, "default", "").header(METHOD, "aws:kms")).await?;
    sites.pair(PRIMARY, STANDBY).await?;
    sites.east.drained(PRIMARY).await?;
    is_encrypted(&mut west, get(STANDBY, "named"), "secret", "aws:kms alias/hr").await?;
    is_encrypted(&mut west, get(STANDBY, "default"), "", "aws:kms west").await?;
    sites.east.run("replicate verify photos --bytes 100%").await?;

    done(&mut east, under_key(put(PRIMARY, "stranded", "secret"), "lonely")).await?;
    done(&mut east, put(PRIMARY, "next", "data")).await?;
    let names_key = |status: &serde_json::Value| status["parked"] == 1 || status.to_string().contains("lonely");
    sites.east.until(PRIMARY, "a failure to send", names_key).await?;
    refused(&mut west, get(STANDBY, "stranded"), 404, "NoSuchKey").await?;
    assert_ne!(replication_status(&mut east, get(PRIMARY, "stranded")).await?, "COMPLETED");
    Ok(())
}

async fn to_an_ordinary_bucket(sites: &Sites) -> Test {
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    let statement = json!({ "Effect": "Allow", "Action": ["kms:GenerateDataKey", "kms:Decrypt"], "Resource": "*" });
    let policy = json!({ "Version": "2012-10-17", "Statement": [statement] });
    std::fs::write(sites.west.cluster.dir().join("keys.json"), policy.to_string())?;
    sites.west.run("policy set keys keys.json").await?;
    sites.west.run(&format!("user set {PARTNER_USER} --policies {PARTNER_USER},keys")).await?;
    create_versioned(&mut east, "docs").await?;
    create_versioned(&mut west, "docs").await?;
    for key in ["mapped/k", "same/k", "skipped/k"] {
        done(&mut east, under_key(put("docs", key, "secret"), "hr")).await?;
    }
    done(&mut east, put("docs", "skipped/plain", "data")).await?;
    let kms = "<SourceSelectionCriteria><SseKmsEncryptedObjects><Status>Enabled</Status></SseKmsEncryptedObjects>\
        </SourceSelectionCriteria>";
    let key = "</Bucket><EncryptionConfiguration><ReplicaKmsKeyID>copies</ReplicaKmsKeyID></EncryptionConfiguration>";
    let rules = [
        rule(3, "docs", &(under("mapped/") + kms)).replace("</Bucket>", key),
        rule(2, "docs", &(under("same/") + kms)),
        rule(1, "docs", &under("skipped/")),
    ];
    done(&mut east, configuration("docs", &rules.concat())).await?;
    assert_eq!(sites.east.drained("docs").await?["skipped_objects"], 1);
    is_encrypted(&mut west, get("docs", "mapped/k"), "secret", "aws:kms copies").await?;
    is_encrypted(&mut west, get("docs", "same/k"), "secret", "aws:kms hr").await?;
    reads(&mut west, get("docs", "skipped/plain"), "data").await?;
    refused(&mut west, get("docs", "skipped/k"), 404, "NoSuchKey").await?;
    for (key, status) in [("same/k", "COMPLETED"), ("skipped/k", "FAILED")] {
        assert_eq!(replication_status(&mut east, get("docs", key)).await?, status, "{key}");
    }
    let (code, output) = sites.east.attempt("replicate verify docs").await?;
    must(code == Some(1) && output.contains("skipped/k") && !output.contains("same/k"), output)?;

    // An object that is written between two passes shows too.
    done(&mut east, delete("docs", "skipped/k")).await?;
    sites.east.run("replicate verify docs").await?;
    assert_eq!(sites.east.drained("docs").await?["skipped_objects"], 0);
    done(&mut east, under_key(put("docs", "skipped/later", "secret"), "hr")).await?;
    sites.east.until("docs", "a skipped object", |status| status["skipped_objects"] == 1).await.map(drop)
}
