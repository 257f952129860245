//! Identities that outgrow the one record of the formats 1 to 3.

use std::ops::Range;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::{Cluster, READY_WITHIN};
use holdfast_tests::failure::{Failure, on_cluster};
use http::Method;
use serde_json::{Value, json};

use crate::identities::allow;
use crate::remote::{Test, done, must, one, refused, works};
use crate::salvage::salvage;

const USERS: usize = 1200;

pub fn keys(number: usize) -> Keys {
    Keys { access: format!("AKIA{number:016}"), secret: format!("{number:040}") }
}

/// Creates users with one key each, in a group of their own that may do everything. A request has at most 64 KiB.
pub async fn provision(cluster: &Cluster, numbers: Range<usize>) -> Test {
    let names = Vec::from_iter(numbers.clone().map(|number| format!("user-{number}")));
    let key = |(number, user): (usize, &String)| json!({ "user": user, "access_key": keys(number).access, "secret_key": keys(number).secret });
    let document = json!({ "Version": "2012-10-17", "Statement": [allow("s3:*", "*")] });
    let file = json!({
        "policies": [{ "name": "all", "document": document }],
        "users": Vec::from_iter(names.iter().map(|name| json!({ "name": name }))),
        "groups": [{ "name": format!("from-{}", numbers.start), "members": names, "policies": ["all"] }],
        "keys": Vec::from_iter(numbers.zip(&names).map(key)),
    });
    Ok(cluster.request(0, Method::POST, "/v1/provision", file.to_string()).await?)
}

async fn listings(cluster: &mut Cluster) -> Result<Vec<Value>, Failure> {
    let mut all = Vec::new();
    for kind in ["user", "group", "policy", "key"] {
        all.push(works(cluster, &[kind, "list"], "").await?);
    }
    Ok(all)
}

/// Starts the node, which must have these identities, and must accept the keys of all users but the removed first one.
async fn comes_back(cluster: &mut Cluster, expected: &[Value]) -> Test {
    cluster.node(0).start()?;
    cluster.node_ready(0).await?;
    must(listings(cluster).await? == expected, "the identities have changed")?;
    let [mut removed, mut last] =
        [0, USERS - 1].map(|number| Raw::new(&cluster.gateways()[0], keys(number), READY_WITHIN));
    refused(&mut removed, Call::bucket(Method::GET, ""), 403, "InvalidAccessKeyId").await?;
    done(&mut last, Call::bucket(Method::GET, "")).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_users_survive_a_crash_a_salvage_and_a_restore() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        provision(cluster, 0..USERS / 3).await?;
        provision(cluster, USERS / 3..USERS * 2 / 3).await?;
        provision(cluster, USERS * 2 / 3..USERS).await?;
        // The record has outgrown its limit, so this change stores rows.
        works(cluster, &["user", "remove", "user-0"], "").await?;
        let (expected, place) = (listings(cluster).await?, cluster.dir().join("backups").display().to_string());
        let (code, said) = cluster.holdfast(0, &["backup", "create", &place]).await?;
        must(code == Some(0), said)?;

        cluster.node(0).kill();
        comes_back(cluster, &expected).await?;

        cluster.node(0).kill();
        let (code, said) = salvage(cluster, 0, &["--yes"]).await?;
        must(code == Some(0), said)?;
        comes_back(cluster, &expected).await?;

        let node = cluster.node(0);
        node.kill();
        node.wipe()?;
        let (data, address) = (node.data.display().to_string(), node.at(node.ports.peer));
        let restore = ["backup", "restore", &place, "--name", "n1", "--data", &data, "--peer-address", &address];
        let (code, said) = cluster.holdfast(0, &restore).await?;
        must(code == Some(0), said)?;
        comes_back(cluster, &expected).await
    })
    .await;
}
