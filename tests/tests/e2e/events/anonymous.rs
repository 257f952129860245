//! An anonymous client can be the first to use a feature that the bucket's policy allows.

use holdfast_tests::client::raw::{Call, Signing};
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::on_cluster;
use holdfast_tests::webhook;
use http::Method;
use serde_json::json;
use tokio::sync::Notify;

use super::put;
use crate::identities::policy;
use crate::remote::{Test, client, done, must, one, works};
use crate::replication::kms::with_keys;

const KMS_DEFAULT: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
    <SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>red</KMSMasterKeyID>\
    </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
const REPLICATION: &str = "<ReplicationConfiguration><Role></Role><Rule><Status>Enabled</Status><Prefix></Prefix>\
    <Destination><Bucket>arn:aws:s3:::copy</Bucket></Destination></Rule></ReplicationConfiguration>";
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter></Filter>\
    <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
const TAGS: &str = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";

fn anonymous(call: Call) -> Call {
    Call { signing: Signing::Anonymous, ..call }
}

fn configure(what: &str, document: impl Into<String>) -> Call {
    Call::bucket(Method::PUT, "open").query(what, "").body(document.into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_anonymous_client_is_the_first_to_listen_and_to_set_a_kms_default() {
    on_cluster(with_keys('A', &["red"]), async |cluster: &mut Cluster| -> Test {
        let mut s3 = client(cluster);
        let everything = json!({
            "Effect": "Allow",
            "Principal": "*",
            "Action": "s3:*",
            "Resource": ["arn:aws:s3:::open", "arn:aws:s3:::open/*"],
            "Condition": { "Null": { "s3:ExistingObjectTag/secret": "true" } },
        });
        done(&mut s3, Call::bucket(Method::PUT, "open")).await?;
        done(&mut s3, configure("policy", policy(&[everything]))).await?;

        let listen = Call::bucket(Method::GET, "open").query("events", "s3:ObjectCreated:*");
        for call in [webhook::all_writes("open", "hook"), configure("replication", REPLICATION)] {
            let reply = s3.call(anonymous(call)).await?;
            must(reply.status.is_client_error(), reply.text())?;
        }
        for call in [configure("tagging", TAGS), put("open", "a"), put("open", "a").query("tagging", "").body(TAGS)] {
            done(&mut s3, anonymous(call)).await?;
        }

        done(&mut s3, anonymous(configure("encryption", KMS_DEFAULT))).await?;
        let heartbeat = Notify::new();
        let take = |chunk: &[u8]| {
            if chunk.starts_with(b"{\"Records\"") {
                heartbeat.notify_one();
            }
        };
        tokio::select! {
            ended = s3.stream(anonymous(listen), take) => must(false, format!("the stream ended: {ended:?}")),
            () = heartbeat.notified() => Ok(()),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_anonymous_request_can_combine_lifecycle_and_replication() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        let mut s3 = client(cluster);
        let everything =
            json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::open" });
        for call in [Call::bucket(Method::PUT, "open"), Call::bucket(Method::PUT, "copy")] {
            done(&mut s3, call).await?;
        }
        done(&mut s3, configure("policy", policy(&[everything]))).await?;
        let (endpoint, keys) = (format!("http://{}", cluster.gateways()[0]), cluster.keys().clone());
        let add = format!("remote add store --endpoint {endpoint} --access-key {} --secret-key-file -", keys.access);
        works(cluster, &add.split(' ').chain(["--for", "open=copy"]).collect::<Vec<_>>(), &keys.secret).await?;

        let (lifecycle, replication) = (("lifecycle", LIFECYCLE), ("replication", REPLICATION));
        for (first, second) in [(lifecycle, replication), (replication, lifecycle)] {
            done(&mut s3, configure(first.0, first.1)).await?;
            done(&mut s3, anonymous(configure(second.0, second.1))).await?;
            for (what, _) in [first, second] {
                done(&mut s3, Call::bucket(Method::DELETE, "open").query(what, "")).await?;
            }
        }
        Ok(())
    })
    .await;
}
