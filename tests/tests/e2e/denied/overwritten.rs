//! A permission that depends on an object's tags does not carry over to an object that replaces it meanwhile.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::{Failure, on_cluster};
use http::Method;
use serde_json::json;

use crate::identities::{allow, create_key, create_user};
use crate::remote::{Test, client, done, must, one};

const ROUNDS: usize = 30;

fn object(method: Method) -> Call {
    Call::object(method, "data", "d/a")
}

fn tag(team: &str) -> Call {
    let tags = format!("<Tagging><TagSet><Tag><Key>team</Key><Value>{team}</Value></Tag></TagSet></Tagging>");
    object(Method::PUT).query("tagging", "").body(tags)
}

/// Alternates between an open and a secret object, and checks that nobody has touched the secret one.
async fn alternate(root: &mut Raw) -> Test {
    let put = |team: &str| object(Method::PUT).header("x-amz-tagging", format!("team={team}")).body("same");
    for round in 0..ROUNDS {
        done(root, put("open")).await?;
        // The object may have been renamed, and then cannot be tagged.
        if round % 2 == 0 || !root.call(tag("secret")).await?.status.is_success() {
            done(root, put("secret")).await?;
        }
        // A write that was authorized before has been applied once a later one is acknowledged.
        done(root, Call::object(Method::PUT, "data", "d/later")).await?;
        let tags = done(root, object(Method::GET).query("tagging", "")).await?.text();
        must(tags.contains("secret"), format!("round {round}: {tags}"))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tagging_and_renaming_apply_only_to_the_object_whose_tags_allowed_them() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        let mut root = client(cluster);
        done(&mut root, Call::bucket(Method::PUT, "data")).await?;
        let secret = json!({
            "Effect": "Deny",
            "Action": "s3:*",
            "Resource": "*",
            "Condition": { "StringEquals": { "s3:ExistingObjectTag/team": "secret" } },
        });
        create_user(cluster, "ann", &[allow("s3:*", "*"), secret]).await?;
        let (keys, gateway) = (create_key(cluster, "ann", None).await?, cluster.gateways()[0].clone());
        let ann = || Raw::new(&gateway, keys.clone(), Duration::from_secs(60));
        let rename = Call::object(Method::PUT, "data", "d/b").query("renameObject", "");
        let rename = rename.header("x-amz-rename-source", "d/a");
        for call in [tag("open"), object(Method::DELETE).query("tagging", ""), rename] {
            done(&mut root, object(Method::PUT)).await?;
            done(&mut ann(), call.clone()).await?;
            let is_over = AtomicBool::new(false);
            let repeat = async || {
                let mut ann = ann();
                while !is_over.load(Ordering::Relaxed) {
                    ann.call(call.clone()).await?;
                }
                Ok::<_, Failure>(())
            };
            let owner = async { alternate(&mut root).await.map(|()| is_over.store(true, Ordering::Relaxed)) };
            tokio::try_join!(owner, repeat(), repeat())?;
        }
        Ok(())
    })
    .await;
}
