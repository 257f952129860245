//! Tests who may use which SSE-KMS key. The keys are those of the key ring, and the bucket policy allows every object
//! action to everybody, so only the permissions on keys decide.

use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_gateway::auth::session::{SessionClaims, SessionIssuer};
use holdfast_tests::client::raw::{Call, Raw, Reply, Signing};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::client::{form, xml};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seam::OsRandom;
use http::Method;
use serde_json::{Value, json};

type Test = Result<(), Failure>;

const BUCKET: &str = "data";
const METHOD: &str = "x-amz-server-side-encryption";
const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const RED: [&str; 4] = ["red", "alias/red", "arn:aws:kms:red", "arn:aws:kms:eu-west-1:444455556666:key/red"];
const TIMEOUT: Duration = Duration::from_secs(20);

fn must(holds: bool, what: impl Into<String>) -> Test {
    if holds { Ok(()) } else { Err(Failure::new(what)) }
}

fn policy(statements: &Value) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

fn keys_of(user: &str) -> Keys {
    Keys { access: format!("AKIA{:X<16}", user.to_uppercase()), secret: format!("a-secret-that-{user}-knows") }
}

/// Ann may use `red` and encrypt with `blue`. Bob may use `blue`; his grant of everything does not include keys.
/// Objects under `only-red/` must have the key `red`, and those under `no-red/` must not.
fn provision() -> String {
    let ann = policy(&json!([
        { "Effect": "Allow", "Action": ["kms:Decrypt", "kms:DescribeKey", "kms:GenerateDataKey*", "kms:ReEncrypt*"],
          "Resource": "arn:aws:kms:us-west-2:111122223333:key/red" },
        { "Effect": "Allow", "Action": "kms:GenerateDataKey", "Resource": "arn:aws:kms:*:*:key/blue" },
    ]));
    let bob = policy(&json!([
        { "Effect": "Allow", "Action": "*", "Resource": "*" },
        { "Effect": "Allow", "Action": "kms:*", "Resource": "arn:aws:kms:*:*:alias/blue" },
    ]));
    let deny = |prefix: &str, operator: &str| {
        let condition = json!({ operator: { format!("s3:{KEY_ID}"): "arn:aws:kms:us-west-2:111122223333:key/red" } });
        json!({ "Effect": "Deny", "Principal": "*", "Action": "s3:PutObject",
                "Resource": format!("arn:aws:s3:::{BUCKET}/{prefix}/*"), "Condition": condition })
    };
    let public = json!({ "Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "arn:aws:s3:::data/*" });
    let bucket = policy(&json!([public, deny("only-red", "ArnNotEquals"), deny("no-red", "StringEquals")]));
    let mut text = format!("[[buckets]]\nname = '{BUCKET}'\npolicy = '{bucket}'\n");
    for (user, document) in [("ann", ann), ("bob", bob)] {
        let Keys { access, secret } = keys_of(user);
        text += &format!("[[policies]]\nname = '{user}'\ndocument = '{document}'\n");
        text += &format!("[[users]]\nname = '{user}'\npolicies = ['{user}']\n");
        text += &format!("[[keys]]\nuser = '{user}'\naccess_key = '{access}'\nsecret_key = '{secret}'\n");
    }
    let trust = json!({ "Effect": "Allow", "Principal": { "AWS": "arn:aws:iam:::user/ann" }, "Action": "sts:*" });
    text + &format!("[[roles]]\nname = 'app'\npolicies = ['ann']\ntrust = '{}'\n", policy(&trust))
}

fn get(key: &str) -> Call {
    Call::object(Method::GET, BUCKET, key)
}

fn with_key(call: Call, id: &str) -> Call {
    call.header(METHOD, "aws:kms").header(KEY_ID, id)
}

fn put(key: &str, id: &str) -> Call {
    with_key(Call::object(Method::PUT, BUCKET, key).body("bytes"), id)
}

/// Sends a request, and checks the status of the response.
async fn expect(cluster: &Cluster, keys: &Keys, call: Call, status: u16) -> Result<Reply, Failure> {
    let reply = Raw::new(cluster.gateways()[0].clone(), keys.clone(), TIMEOUT).call(call.clone()).await?;
    must(reply.status == status, format!("{} {call:?}: {} {}", keys.access, reply.status, reply.text()))?;
    Ok(reply)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policies_decide_who_may_use_which_key() {
    let dir = tempfile::TempDir::with_prefix("holdfast-kms-access-").unwrap();
    let (file, audit) = (dir.path().join("provision.toml"), dir.path().join("audit.jsonl"));
    std::fs::write(&file, provision()).unwrap();
    let ring = [("first", 1_u8), ("red", 2), ("blue", 3)];
    let ring = ring.map(|(name, byte)| format!("{name}:{}", STANDARD.encode([byte; 32])));
    let env = [
        ("HOLDFAST_AUDIT_LOG", audit.display().to_string()),
        // Without a cluster secret, the test can derive sessions from the root key's secret.
        ("HOLDFAST_CLUSTER_SECRET", String::new()),
        ("HOLDFAST_ENCRYPTION_KEYS", ring.join(",")),
        ("HOLDFAST_PROVISION", file.display().to_string()),
    ];
    let env = env.map(|(name, value)| (name.to_owned(), value)).to_vec();
    on_cluster(Options { nodes: 1, shards: 1, env, ..Options::default() }, async |cluster| -> Test {
        let (ann, bob) = (keys_of("ann"), keys_of("bob"));
        wait::until("the users and the bucket policy", TIMEOUT, || async {
            expect(cluster, &ann, put("red", "red"), 200).await.map_err(|failure| failure.to_string())
        })
        .await?;
        objects(cluster, &ann, &bob).await?;
        spellings(cluster, &ann, &bob).await?;
        uploads(cluster, &ann, &bob).await?;
        sessions(cluster).await?;
        explanations(cluster, &bob, &audit).await
    })
    .await;
}

async fn objects(cluster: &Cluster, ann: &Keys, bob: &Keys) -> Test {
    let presigned = |call| Call { signing: Signing::Query, ..call };
    let anonymous = |call| Call { signing: Signing::Anonymous, ..call };
    let plain = |key: &str| Call::object(Method::PUT, BUCKET, key);
    let copy = || plain("copy").header("x-amz-copy-source", "data/red");
    let rename = || plain("d/new").query("renameObject", "").header("x-amz-rename-source", "d/old");
    let head = || Call::object(Method::HEAD, BUCKET, "red");
    for (keys, call, status) in [
        (ann, get("red"), 200),
        (cluster.keys(), get("red"), 200),
        (bob, get("red"), 403),
        (bob, head(), 200),
        (bob, head().header("x-amz-checksum-mode", "ENABLED"), 403),
        (ann, put("blue", "blue"), 200),
        (ann, get("blue"), 403),
        (bob, get("blue"), 200),
        (bob, copy(), 403),
        (ann, with_key(copy(), "first"), 403),
        (ann, with_key(copy(), "blue"), 200),
        (bob, get("copy"), 200),
        (ann, presigned(get("red")), 200),
        (bob, presigned(get("red")), 403),
        (bob, plain("default").header(METHOD, "aws:kms"), 200),
        (ann, get("default"), 200),
        (ann, put("d/old", "red"), 200),
        (bob, rename(), 403),
        (ann, rename().header("x-amz-rename-source-if-match", "\"0\""), 412),
        (ann, rename().header("x-amz-client-token", "once"), 200),
        (ann, rename().header("x-amz-client-token", "once"), 200),
        (ann, get("d/new"), 200),
        (ann, anonymous(plain("open")), 200),
        (ann, anonymous(get("open")), 200),
        (ann, anonymous(get("red")), 403),
        (ann, anonymous(get("default")), 403),
        (ann, anonymous(plain("open").header(METHOD, "aws:kms")), 403),
    ] {
        expect(cluster, keys, call, status).await?;
    }
    for (keys, key, status) in
        [(Some(ann), "only-red/f", 204), (Some(ann), "no-red/f", 403), (Some(bob), "f", 403), (None, "f", 403)]
    {
        let fields = [("key", key), (METHOD, "aws:kms"), (KEY_ID, "alias/red")];
        let answer = form::post(&cluster.gateways()[0], BUCKET, keys, &fields, "bytes").await?;
        must(answer.status() == status, format!("form for {key}: {} {}", answer.status(), answer.body()))?;
    }
    Ok(())
}

async fn spellings(cluster: &Cluster, ann: &Keys, bob: &Keys) -> Test {
    for id in RED {
        expect(cluster, ann, put("only-red/k", id), 200).await?;
        expect(cluster, ann, put("no-red/k", id), 403).await?;
        expect(cluster, bob, put("k", id), 403).await?;
    }
    expect(cluster, ann, put("only-red/k", "blue"), 403).await?;
    expect(cluster, ann, put("no-red/k", "blue"), 200).await.map(drop)
}

async fn uploads(cluster: &Cluster, ann: &Keys, bob: &Keys) -> Test {
    let create = |key: &str, id: &str| with_key(Call::object(Method::POST, BUCKET, key).query("uploads", ""), id);
    let id_of = |reply: Reply| xml::text(&reply.text(), "UploadId").ok_or_else(|| Failure::new(reply.text()));
    let part = |key: &str, id: &str| {
        Call::object(Method::PUT, BUCKET, key).query("partNumber", 1).query("uploadId", id).body("bytes")
    };
    let key = "only-red/parts";
    expect(cluster, bob, create(key, "red"), 403).await?;
    let id = id_of(expect(cluster, ann, create(key, "alias/red"), 200).await?)?;
    expect(cluster, bob, part(key, &id), 403).await?;
    let sent = expect(cluster, ann, part(key, &id), 200).await?;
    let etag = sent.header("etag").unwrap_or_default();
    let list = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
    let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
    expect(cluster, ann, Call::object(Method::POST, BUCKET, key).query("uploadId", &id).body(list), 200).await?;
    must(expect(cluster, ann, get(key), 200).await?.text() == "bytes", "the upload is complete")?;

    // A part needs kms:Decrypt as well.
    let id = id_of(expect(cluster, ann, create("parts", "blue"), 200).await?)?;
    expect(cluster, ann, part("parts", &id), 403).await.map(drop)
}

/// A session policy narrows the keys of its role, and cannot add any.
async fn sessions(cluster: &Cluster) -> Test {
    let issuer = SessionIssuer::new(&ClusterSecret::new(cluster.keys().secret.as_str()));
    let limit = |actions: &[&str]| Some(policy(&json!({ "Effect": "Allow", "Action": actions, "Resource": "*" })));
    for (policy, key, status) in [
        (None, "red", 200),
        (limit(&["s3:*"]), "red", 403),
        (limit(&["s3:*"]), "default", 200),
        (limit(&["s3:*", "kms:*"]), "red", 200),
        (limit(&["s3:*", "kms:*"]), "blue", 403),
    ] {
        let (role, session) = ("app".to_owned(), "s".to_owned());
        let claims = SessionClaims { role, session, policy, expires_ms: u64::MAX, ..SessionClaims::default() };
        let session = issuer.issue(&OsRandom, &claims);
        let keys = Keys { access: session.access_key, secret: session.secret.expose().to_owned() };
        expect(cluster, &keys, get(key).header("x-amz-security-token", &session.token), status).await?;
    }
    Ok(())
}

/// The audit log names the missing permission in a form that `explain` accepts, which is how the console uses it.
async fn explanations(cluster: &Cluster, bob: &Keys, audit: &Path) -> Test {
    let refused = expect(cluster, bob, get("red"), 403).await?;
    let request = refused.header("x-amz-request-id").unwrap_or("none");
    let line = wait::until("the audit record", TIMEOUT, || async {
        let text = std::fs::read_to_string(audit).map_err(|error| error.to_string())?;
        let line = text.lines().find(|line| line.contains(request)).unwrap_or_default();
        serde_json::from_str::<Value>(line).map_err(|error| error.to_string())
    })
    .await?;
    let arn = "arn:aws:kms:us-east-1:000000000000:key/red";
    must(line["needed"] == json!({ "action": "kms:Decrypt", "resource": arn }), line.to_string())?;
    for (resource, decision) in [(arn, "denied"), ("blue", "allowed")] {
        let args = ["explain", "--key", &bob.access, "--action", "kms:Decrypt", "--resource", resource, "-o", "json"];
        let (_, printed) = cluster.holdfast(0, &args).await?;
        must(serde_json::from_str::<Value>(&printed)?["decision"] == decision, printed)?;
    }
    Ok(())
}
