//! What arrives with an object: versions and their old ids, headers, tags, parts, locks, encryption.

use bytes::Bytes;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::rng::Rng;
use http::Method;

use super::front::Front;
use super::{B, WITHIN, begin, delete, finish, get, is_refused, list, other_store, pages, put, reads};
use crate::remote::{MIB, Test, add, client, done, moto, must, one, put_in_parts, refused, works};

const ODD: &str = "a dir/ünïcode +&%.txt";

/// What a client can learn of a version, but for its id.
async fn facts(client: &mut Raw, call: &Call) -> Result<(String, Bytes), Failure> {
    let reply = done(client, call.clone()).await?;
    let names =
        ["etag", "last-modified", "content-type", "cache-control", "x-amz-meta-owner", "x-amz-object-lock-mode"];
    let until = reply.header("x-amz-object-lock-retain-until-date").map(|date| &date[..19]);
    let held = reply.header("x-amz-object-lock-legal-hold") == Some("ON");
    let tags = xml::texts(&done(client, call.clone().query("tagging", "")).await?.text(), "Value");
    Ok((format!("{:?} {until:?} {held} {tags:?}", names.map(|name| reply.header(name))), reply.body))
}

async fn everything_arrives(here: &mut Cluster, endpoint: &str) -> Test {
    let (front, keys) = (Front::before(endpoint).await?, here.keys().clone());
    let (mut ours, mut theirs) = (client(here), Raw::new(endpoint.trim_start_matches("http://"), keys.clone(), WITHIN));
    done(&mut theirs, Call::bucket(Method::PUT, B).header("x-amz-bucket-object-lock-enabled", "true")).await?;
    // Some stores want a checksum with a lock; this is that of "x".
    let locked = |key| put(key, "x").header("content-md5", "ndTkYSaMgDT1yFZOFVxnpg==");
    let writes = [
        (ODD, put(ODD, "first").header("x-amz-meta-owner", "ann").header("cache-control", "no-cache")),
        (ODD, delete(ODD)),
        (ODD, put(ODD, Rng::new(1).bytes(70_000)).header("x-amz-tagging", "team=a")),
        ("empty", put("empty", "")),
        ("held", locked("held").header("x-amz-object-lock-legal-hold", "ON")),
        (
            "kept",
            locked("kept")
                .header("x-amz-object-lock-mode", "COMPLIANCE")
                .header("x-amz-object-lock-retain-until-date", "2099-01-02T03:04:05Z"),
        ),
        ("gone", put("gone", "below its marker")),
        ("gone", delete("gone")),
    ];
    let mut known = Vec::new();
    for (key, write) in writes {
        let reply = done(&mut theirs, write.header("content-type", "text/x-log")).await?;
        if reply.status == 200 {
            let call = get(key).query("versionId", reply.header("x-amz-version-id").unwrap_or_default());
            known.push((facts(&mut theirs, &call).await?, call));
        }
    }
    let whole = put_in_parts(&mut theirs, B, "parts", &[5 * MIB, 17]).await?;
    let etag = done(&mut theirs, Call::object(Method::HEAD, B, "parts")).await?.headers["etag"].clone();

    let token =
        xml::texts(&done(&mut theirs, list().query("max-keys", 3)).await?.text(), "NextContinuationToken").concat();

    add(here, &front.endpoint, &keys).await?;
    begin(here).await?;
    let rest = done(&mut ours, list().query("continuation-token", token)).await?.text();
    must(xml::texts(&rest, "Key") == ["kept", "parts"], rest)?;
    let listed = xml::texts(&pages(&mut ours, list().query("max-keys", 2)).await?, "Key");
    must(listed == [ODD, "empty", "held", "kept", "parts"], format!("{listed:?}"))?;
    reads(&mut ours, known[0].1.clone(), "first").await?;
    refused(&mut ours, Call { method: Method::DELETE, ..known[4].1.clone() }, 403, "AccessDenied").await?;
    done(&mut ours, locked("new").header("x-amz-object-lock-legal-hold", "ON")).await?;
    is_refused(here, &["migrate", "abort", B, "--accept"], "\"new\" is protected by Object Lock").await?;
    front.play(&[]);
    let report = finish(here, B).await?;
    must(report["keys"] == 6 && report["versions"] == 9, report.to_string())?;
    works(here, &["remote", "remove", "old"], "").await?;
    drop(front);

    for (wanted, call) in &known {
        let got = facts(&mut ours, call).await?;
        must(got == *wanted, format!("{}: {} instead of {}", call.path, got.0, wanted.0))?;
    }
    refused(&mut ours, Call { method: Method::DELETE, ..known[3].1.clone() }, 403, "AccessDenied").await?;
    refused(&mut ours, get("gone"), 404, "NoSuchKey").await?;
    // The marker stands between the two versions.
    done(&mut ours, Call { method: Method::DELETE, ..known[1].1.clone() }).await?;
    refused(&mut ours, get(ODD), 404, "NoSuchKey").await?;
    reads(&mut ours, get("parts").header("if-match", String::from_utf8_lossy(etag.as_bytes())), &whole).await?;
    reads(&mut ours, get("parts").query("partNumber", 2), &whole[5 * MIB..]).await
}

fn sealing() -> Options {
    let env = [
        ("HOLDFAST_ENCRYPTION_KEYS", "one:MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="),
        ("HOLDFAST_CUSTOMER_KEYS_OVER", "any"),
    ];
    let mut options = one();
    options.env.extend(env.map(|(name, value)| (name.to_owned(), value.to_owned())));
    options
}

fn with_key(call: Call) -> Call {
    call.header("x-amz-server-side-encryption-customer-algorithm", "AES256")
        .header("x-amz-server-side-encryption-customer-key", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=")
        .header("x-amz-server-side-encryption-customer-key-md5", "hRasmdxgYDKV3nvbahU1MA==")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_arrives_from_another_holdfast() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let there = Cluster::start_with(one()).await?;
        everything_arrives(here, &there.endpoint(0)).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_arrives_from_moto() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (_server, endpoint) = moto().await?;
        everything_arrives(here, &endpoint).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encrypted_source_objects_stay_encrypted() {
    on_cluster(sealing(), async |here: &mut Cluster| -> Test {
here.holdfast(0, &["certs", "init", "certs", "--name", "n1"]).await?;
let [cert, key, ca] = ["n1.crt", "n1.key", "ca.crt"].map(|name| here.dir().join("certs").join(name).display().to_string());
let mut options = sealing();
let tls = [("CERT", cert), ("KEY", key), ("PLAIN", "admin,ops".to_owned())];
options.env.extend(tls.map(|(name, value)| (format!("HOLDFAST_TLS_{name}"), value)));
let (mut there, mut keyless) = (Cluster::start_with(options).await?, Cluster::start_with(one()).await?);
let (endpoint, keys) = (there.endpoint(0).replace("http:", "https:"), there.keys().clone());
let remote = ["remote", "add", "old", "--endpoint", &endpoint, "--endpoint-ca", &ca, "--access-key", &keys.access, "--secret-key-file", "-"];
works(here, &remote, &keys.secret).await?;
works(here, &["bucket", "create", B, "--on", "old"], "").await?;
let mut ours = client(here);
done(&mut ours, with_key(put("customer", "theirs alone"))).await?;
let rule = "<ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>";
let rule = format!("<ServerSideEncryptionConfiguration><Rule>{rule}</Rule></ServerSideEncryptionConfiguration>");
done(&mut ours, Call::bucket(Method::PUT, B).query("encryption", "").body(rule)).await?;
done(&mut ours, put("small", "sealed")).await?;
let whole = put_in_parts(&mut ours, B, "parts", &[200_000]).await?;
works(&mut keyless, &remote, &keys.secret).await?;
is_refused(&mut keyless, &["migrate", B, "--from", "old"], "no encryption-keys").await?;

is_refused(here, &["migrate", B], "1 keys are missing").await?;
reads(&mut ours, with_key(get("customer")), "theirs alone").await?;
finish(here, B).await?;
there.node(0).kill();
reads(&mut ours, with_key(get("customer")), "theirs alone").await?;
refused(&mut ours, get("customer"), 400, "InvalidRequest").await?;
done(&mut ours, put("new", "sealed")).await?;
for (key, body) in [("small", &b"sealed"[..]), ("new", b"sealed"), ("parts", &whole)] {
    let reply = done(&mut ours, get(key)).await?;
    must(reply.body == body && reply.header("x-amz-server-side-encryption") == Some("AES256"), key)?;
}
Ok(())
})
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tag_based_denial_applies_to_unmigrated_objects() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (there, _front) = other_store(here).await?;
        let (mut ours, mut theirs) = (client(here), client(&there));
        done(&mut theirs, put("open", "open")).await?;
        done(&mut theirs, put("secret", "secret").header("x-amz-tagging", "class=secret")).await?;
        works(here, &["user", "set", "ann"], "").await?;
        let key = works(here, &["key", "create", "ann"], "").await?;
        let [access, secret] =
            ["access_key", "secret_key"].map(|half| key[half].as_str().unwrap_or_default().to_owned());
        let mut ann = Raw::new(&here.gateways()[0], holdfast_tests::client::sign::Keys { access, secret }, WITHIN);
        begin(here).await?;
        let policy = serde_json::json!({"Version": "2012-10-17", "Statement": {
            "Effect": "Allow", "Principal": {"AWS": "arn:aws:iam:::user/ann"},
            "Action": "s3:GetObject", "Resource": "arn:aws:s3:::moved/*",
            "Condition": {"StringNotEquals": {"s3:ExistingObjectTag/class": "secret"}},
        }});
        done(&mut ours, Call::bucket(Method::PUT, B).query("policy", "").body(policy.to_string())).await?;
        done(&mut ann, Call::object(Method::HEAD, B, "open")).await?;
        reads(&mut ann, get("open"), "open").await?;
        refused(&mut ann, get("secret"), 403, "AccessDenied").await
    })
    .await;
}
