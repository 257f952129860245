//! `holdfast cluster workers` shows what the background workers of every node are doing.

use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::{body, wait};
use http::Method;
use serde_json::Value;

/// The nodes in the command's JSON output.
async fn nodes(cluster: &Cluster) -> Vec<Value> {
    let (code, printed) = cluster.holdfast(0, &["cluster", "workers", "-o", "json"]).await.expect("the command starts");
    assert_eq!(code, Some(0), "{printed}");
    let all: Value = serde_json::from_str(&printed).expect("the output is JSON");
    all["nodes"].as_array().expect("it lists nodes").clone()
}

fn worker<'a>(node: &'a Value, name: &str) -> &'a Value {
    let found = node["workers"].as_array().into_iter().flatten().find(|worker| worker["name"] == name);
    found.unwrap_or_else(|| panic!("no worker {name} in {node}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_show_their_progress_and_a_node_that_is_down_is_reported() {
    let env = vec![("HOLDFAST_SCRUB_BYTES".to_owned(), (1 << 20).to_string())];
    on_cluster(Options { env, ..Options::default() }, async |cluster| -> Result<(), Failure> {
        let mut s3 = Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(30));
        assert!(s3.call(Call::bucket(Method::PUT, "slow")).await?.status.is_success());
        let written = s3.call(Call::object(Method::PUT, "slow", "large").body(body::make(1, 20 << 20))).await?;
        cluster.everywhere(&[written]).await?;

        let all = nodes(cluster).await;
        assert_eq!(all.iter().map(|node| node["state"].as_str()).collect::<Vec<_>>(), [Some("up"); 3]);
        for node in &all {
            let scrub = worker(node, "scrub");
            assert_eq!((scrub["busy"].as_bool(), scrub["throttle"].as_str()), (Some(false), Some("1.0 MiB/s")));
            assert!(worker(node, "membership")["last_run_age_ms"].is_u64(), "{node}");
        }

        // After the one blob, the throttle keeps the scrub busy for 20 seconds.
        assert_eq!(cluster.holdfast(0, &["scrub", "start"]).await?.0, Some(0));
        wait::until("the scrub reports its progress", Duration::from_secs(15), async || {
            let all = nodes(cluster).await;
            let scrub = worker(&all[0], "scrub");
            (scrub["busy"] == true && scrub["progress"] == "verified 20 of 20 MiB")
                .then_some(())
                .ok_or(scrub.to_string())
        })
        .await?;

        cluster.node(2).kill();
        let all = nodes(cluster).await;
        assert_eq!(all.iter().map(|node| node["state"].as_str()).collect::<Vec<_>>(), ["up", "up", "down"].map(Some));
        let (code, printed) = cluster.holdfast(0, &["cluster", "workers"]).await?;
        assert_eq!(code, Some(0), "{printed}");
        assert!(printed.lines().any(|line| line.split_whitespace().take(2).eq(["n2", "repair"])), "{printed}");
        assert!(printed.contains("\nn3 is down"), "{printed}");
        Ok(())
    })
    .await;
}
