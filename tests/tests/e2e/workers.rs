//! `holdfast cluster workers` shows what the background workers of every node and gateway are doing.

use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::{body, wait};
use http::Method;
use serde_json::Value;

/// The command's JSON output.
async fn listing(cluster: &Cluster) -> Value {
    let (code, printed) = cluster.holdfast(0, &["cluster", "workers", "-o", "json"]).await.expect("the command starts");
    assert_eq!(code, Some(0), "{printed}");
    serde_json::from_str(&printed).expect("the output is JSON")
}

async fn nodes(cluster: &Cluster) -> Vec<Value> {
    listing(cluster).await["nodes"].as_array().expect("it lists nodes").clone()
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_workers_of_a_separate_gateway_are_listed_with_their_errors_as_of_its_last_report() {
    on_cluster(Options { nodes: 1, shards: 1, ..Options::default() }, async |cluster| -> Result<(), Failure> {
        let mut separate = cluster.gateway(1);
        let token = tempfile::NamedTempFile::new()?;
        std::fs::write(&token, "a-token")?;
        // The peer port is reserved for this gateway, which does not listen on it.
        let kms = format!("http://{}", separate.at(separate.ports.peer));
        let env = [
            ("HOLDFAST_KMS_URL", kms),
            ("HOLDFAST_KMS_TOKEN_FILE", token.path().display().to_string()),
            ("HOLDFAST_DEFAULT_BUCKETS", "first".to_owned()),
        ];
        separate.env.extend(env.map(|(name, value)| (name.to_owned(), value)));
        separate.start()?;
        let address = separate.at(separate.ports.s3);
        let find = |all: &Value| {
            let mut gateways = all["gateways"].as_array().into_iter().flatten();
            gateways.find(|it| it["instance"].as_str().is_some_and(|instance| instance.starts_with(&address))).cloned()
        };

        let (all, reported) = wait::until("the gateway reports its work", Duration::from_secs(40), async || {
            let all = listing(cluster).await;
            let has_run = |gateway: &Value| {
                let names = [
                    "delivery",
                    "migration",
                    "replication",
                    "site",
                    "site-check",
                    "identities",
                    "default-buckets",
                    "kms",
                ];
                names.iter().all(|name| worker(gateway, name)["last_run_age_ms"].is_u64())
            };
            match find(&all).filter(has_run) {
                Some(gateway) if all["gateways_complete"] == true => Ok((all, gateway)),
                _ => Err(all.to_string()),
            }
        })
        .await?;
        let kms = worker(&reported, "kms");
        assert!(kms["errors"].as_u64() > Some(0) && kms["last_error"].is_string(), "{kms}");

        // The gateway in the node's process has its own workers, and they are not among those of the node.
        let has = |process: &Value, name: &str| {
            process["workers"].as_array().into_iter().flatten().any(|worker| worker["name"] == name)
        };
        let combined = all["gateways"].as_array().into_iter().flatten().find(|gateway| gateway["gateway"] == "n1");
        let combined = combined.expect("the node's gateway is listed");
        assert!(has(combined, "migration") && !has(combined, "kms") && !has(&all["nodes"][0], "migration"), "{all}");

        let (code, printed) = cluster.holdfast(0, &["cluster", "workers"]).await?;
        assert_eq!(code, Some(0), "{printed}");
        assert!(printed.lines().any(|line| line.starts_with("n1 ") && line.contains(" migration ")), "{printed}");
        assert!(printed.contains(" kms: last error ") && !printed.contains("may be missing"), "{printed}");

        // The report of a dead gateway only ages.
        separate.kill();
        let before = find(&listing(cluster).await).expect("the gateway stays listed");
        let aged_ms = before["report_age_ms"].as_u64().expect("a report has an age") + 500;
        wait::until("the report ages", Duration::from_secs(10), async || {
            let after = find(&listing(cluster).await).expect("the gateway stays listed");
            (after["report_age_ms"].as_u64() > Some(aged_ms) && after["workers"] == before["workers"])
                .then_some(())
                .ok_or(after.to_string())
        })
        .await?;
        Ok(())
    })
    .await;
}
