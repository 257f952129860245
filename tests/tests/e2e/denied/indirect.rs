//! Denials hold where a request needs a permission only because of its input, or of the object that it touches.

use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::{Failure, on_cluster};
use http::Method;
use serde_json::{Value, json};

use crate::identities::{allow, create_key, create_user, policy};
use crate::remote::{Test, add, client, done, must, one, works};
use crate::replication::kms::{under_key, with_keys};

fn deny(action: &str, resource: &str) -> Value {
    json!({ "Effect": "Deny", "Action": action, "Resource": resource })
}

fn when(mut statement: Value, operator: &str, key: &str, value: &str) -> Value {
    statement["Condition"] = json!({ operator: { key: value } });
    statement
}

async fn user(cluster: &mut Cluster, name: &str, statements: &[Value], limit: Option<&str>) -> Result<Raw, Failure> {
    create_user(cluster, name, statements).await?;
    let keys = create_key(cluster, name, limit).await?;
    Ok(Raw::new(cluster.gateways()[0].clone(), keys, Duration::from_secs(60)))
}

/// Expects success, or else a denial whose message names the `missing` action. Returns that message.
async fn expect(client: &mut Raw, call: Call, missing: Option<&str>) -> Result<String, Failure> {
    // A fresh connection, because the gateway closes one on which it has refused a body.
    client.turn_to(client.authority().to_owned());
    let reply = client.call(call.clone()).await?;
    let message = xml::text(&reply.text(), "Message").unwrap_or_default();
    let is_expected = match missing {
        None => reply.status.is_success() && message.is_empty(),
        Some(action) => reply.status == 403 && message.contains(&format!("perform: {action} ")),
    };
    must(is_expected, format!("{call:?}: {} {}", reply.status, reply.text())).map(|()| message)
}

fn put(bucket: &str, key: &str) -> Call {
    Call::object(Method::PUT, bucket, key)
}

fn copy(from: &str, bucket: &str, key: &str) -> Call {
    put(bucket, key).header("x-amz-copy-source", from)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tags_are_neither_set_nor_revealed_against_a_policy() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        new_buckets(cluster).await?;
        let mut root = client(cluster);
        done(&mut root, Call::bucket(Method::PUT, "data")).await?;
        for key in ["d/hidden", "d/open"] {
            done(&mut root, put("data", key).header("x-amz-tagging", "salary=915")).await?;
        }
        done(&mut root, put("data", "d/hidden-untagged")).await?;
        inherited_tags(cluster).await?;
        let mut messages = Vec::new();
        for (name, guess) in [("right", "9*"), ("wrong", "8*")] {
            let probe = policy(&[when(deny("s3:GetObject", "*"), "StringLike", "s3:ExistingObjectTag/salary", guess)]);
            let mut prober = user(cluster, name, &[], Some(&probe)).await?;
            let message =
                expect(&mut prober, Call::object(Method::GET, "data", "d/open"), Some("s3:GetObject")).await?;
            messages.push(message.replace(name, ""));
        }
        must(messages[0] == messages[1], format!("{messages:?}"))
    })
    .await;
}

async fn new_buckets(cluster: &mut Cluster) -> Test {
    let tagged = "<CreateBucketConfiguration><Tags><Tag><Key>holdfast.ack</Key><Value>leader</Value></Tag></Tags>\
        </CreateBucketConfiguration>";
    let (aws, older) = ("s3:TagResource", "s3:PutBucketTagging");
    let no_leader = when(deny(aws, "*"), "StringEquals", "aws:RequestTag/holdfast.ack", "leader");
    for (name, more, missing) in [
        ("neither", vec![], Some(aws)),
        ("by-aws-name", vec![allow(aws, "*")], None),
        ("by-older-name", vec![allow(older, "*")], None),
        ("denied-by-tag", vec![allow(older, "*"), no_leader], Some(aws)),
        ("denied-by-older-name", vec![allow(aws, "*"), deny(older, "*")], Some(older)),
    ] {
        let mut creator = user(cluster, name, &[vec![allow("s3:CreateBucket", "*")], more].concat(), None).await?;
        expect(&mut creator, Call::bucket(Method::PUT, name).body(tagged), missing).await?;
        if missing.is_some() {
            expect(&mut creator, Call::bucket(Method::PUT, name), None).await?;
        }
    }
    Ok(())
}

async fn inherited_tags(cluster: &mut Cluster) -> Test {
    let (read, write) = ("s3:GetObjectTagging", "s3:PutObjectTagging");
    let mut statements = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"].map(|action| allow(action, "*")).to_vec();
    statements.push(deny(read, "arn:aws:s3:::data/d/hidden*"));
    statements.push(when(deny(write, "arn:aws:s3:::data/d/low*"), "StringLike", "s3:RequestObjectTag/salary", "9*"));
    let mut ann = user(cluster, "ann", &statements, None).await?;
    let rename = put("data", "d/new").query("renameObject", "").header("x-amz-rename-source", "d/hidden");
    for (call, missing) in [
        (copy("data/d/open", "data", "d/new"), None),
        (copy("data/d/open", "data", "d/low"), Some(write)),
        (copy("data/d/hidden", "data", "d/new"), Some(read)),
        (rename, Some(read)),
        (copy("data/d/hidden", "data", "d/low").header("x-amz-tagging-directive", "REPLACE"), None),
        (copy("data/d/hidden-untagged", "data", "d/low"), None),
    ] {
        expect(&mut ann, call, missing).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denials_of_keys_hold_in_a_remote_bucket() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let there = Cluster::start_with(with_keys('T', &["first", "red", "blue"])).await?;
        let mut theirs = client(&there);
        add(here, &there.endpoint(0), there.keys()).await?;
        for bucket in ["far", "red-by-default"] {
            done(&mut theirs, Call::bucket(Method::PUT, bucket)).await?;
            works(here, &["bucket", "create", bucket, "--on", "old", "--existing", bucket], "").await?;
        }
        let default = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>\
            aws:kms</SSEAlgorithm><KMSMasterKeyID>red</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule>\
            </ServerSideEncryptionConfiguration>";
        done(&mut theirs, Call::bucket(Method::PUT, "red-by-default").query("encryption", "").body(default)).await?;
        for key in ["red", "blue"] {
            done(&mut theirs, under_key(put("far", key).body("secret"), key)).await?;
        }
        done(&mut client(here), Call::bucket(Method::PUT, "near")).await?;

        let (decrypt, encrypt) = (Some("kms:Decrypt"), Some("kms:GenerateDataKey"));
        let mut ann = user(here, "ann", &[allow("s3:*", "*"), deny("kms:*", "arn:aws:kms:*:*:key/red")], None).await?;
        for (key, is_denied) in [("red", true), ("blue", false)] {
            let (get, source) = (Call::object(Method::GET, "far", key), format!("far/{key}"));
            for (call, missing) in [
                (get.clone(), decrypt),
                (get.query("attributes", "").header("x-amz-object-attributes", "Checksum"), decrypt),
                (Call::object(Method::HEAD, "far", key), None),
                (copy(&source, "far", "copy"), decrypt),
                (copy(&source, "near", "copy"), decrypt),
                (under_key(put("far", "new"), &format!("alias/{key}")), encrypt),
                (under_key(copy("far/blue", "far", "new"), key), encrypt),
                (under_key(Call::object(Method::POST, "far", "new").query("uploads", ""), key), encrypt),
            ] {
                expect(&mut ann, call, missing.filter(|_| is_denied)).await?;
            }
        }
        expect(&mut ann, put("far", "plain"), None).await?;
        expect(&mut ann, put("red-by-default", "new"), encrypt).await?;
        expect(&mut ann, under_key(put("red-by-default", "new"), "blue"), None).await?;

        let mut bob = user(here, "bob", &[allow("s3:*", "*"), deny("kms:*", "*")], None).await?;
        expect(&mut bob, put("far", "new").header("x-amz-server-side-encryption", "aws:kms"), encrypt).await?;
        expect(&mut bob, copy("far/plain", "far", "copy"), None).await.map(drop)
    })
    .await;
}
