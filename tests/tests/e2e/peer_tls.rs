//! Tests `peer-tls`: mTLS with certificates derived from the cluster secret, enabled and disabled by rolling restarts.

use std::time::Duration;

use holdfast_tests::client::meanwhile::meanwhile;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use http::{Method, StatusCode};

type Test = Result<(), Failure>;

const MODE: &str = "HOLDFAST_PEER_TLS";
const SECRET: &str = "HOLDFAST_CLUSTER_SECRET";
const OTHER_SECRET: &str = "HOLDFAST_OTHER_CLUSTER_SECRET";
const OLD: &str = "a-cluster-secret-for-tests";
const NEW: &str = "another-cluster-secret-for-tests";
const WITHIN: Duration = Duration::from_secs(30);

fn options(mode: &str) -> Options {
    Options { shards: 1, env: vec![(MODE.to_owned(), mode.to_owned())], ..Options::default() }
}

async fn restart(cluster: &mut Cluster, at: usize, variables: &[(&str, &str)]) -> Test {
    let node = cluster.node(at);
    // A later entry overrides an earlier one.
    node.env.extend(variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    assert!(node.terminate(WITHIN).await?.success(), "{}", node.log_tail(20));
    Ok(node.start()?)
}

/// Does a rolling restart for each step, while clients without retries write and read through the other nodes.
async fn roll(cluster: &mut Cluster, steps: &[&[(&str, &str)]]) -> Test {
    let keys = cluster.keys().clone();
    let mut s3 = Raw::new(&cluster.gateways()[0], keys.clone(), WITHIN);
    assert_eq!(s3.call(Call::bucket(Method::PUT, "bucket")).await?.status, StatusCode::OK);
    for variables in steps {
        for at in 0..cluster.len() {
            let mut others = cluster.gateways();
            others.remove(at);
            let restarting = async {
                restart(cluster, at, variables).await?;
                Ok::<_, Failure>(cluster.ready().await?)
            };
            let (restarted, requests) = meanwhile(&others, &keys, "bucket", restarting).await;
            restarted?;
            assert_eq!(requests.failed, Vec::<String>::new(), "{variables:?} on node {at}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mtls_is_enabled_and_disabled_without_a_failed_request() {
    on_cluster(options("off"), async |cluster| -> Test {
        roll(cluster, &[&[(MODE, "prefer")], &[(MODE, "require")], &[(MODE, "prefer")], &[(MODE, "off")]]).await?;
        let log = cluster.node(0).log_tail(usize::MAX);
        assert!(log.contains("connecting without encryption") && log.contains("still allows plaintext"), "{log}");
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mtls_with_certificate_files_is_enabled_without_a_failed_request() {
    on_cluster(options("off"), async |cluster| -> Test {
        let (code, said) = cluster.holdfast(0, &["certs", "init", "certs", "--name", "all"]).await?;
        assert_eq!(code, Some(0), "{said}");
        let prefer = [
            (MODE, "prefer"),
            ("HOLDFAST_PEER_CERT", "certs/all.crt"),
            ("HOLDFAST_PEER_KEY", "certs/all.key"),
            ("HOLDFAST_PEER_CA", "certs/ca.crt"),
        ];
        roll(cluster, &[&prefer, &[(MODE, "require")]]).await?;
        assert!(cluster.metric(0, "holdfast_certificate_expiry_timestamp_seconds").await?.is_some());
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_secret_is_rotated_under_mtls_without_a_failed_request() {
    on_cluster(options("require"), async |cluster| -> Test {
        roll(cluster, &[&[(OTHER_SECRET, NEW)], &[(SECRET, NEW), (OTHER_SECRET, OLD)], &[(OTHER_SECRET, "")]]).await
    })
    .await;
}

#[tokio::test]
async fn require_refuses_plaintext_and_other_secrets_and_says_why() {
    on_cluster(options("require"), async |cluster| -> Test {
        assert_eq!(cluster.metric(0, "holdfast_certificate_expiry_timestamp_seconds").await?, None);
        for (variables, reason) in [
            (&[(MODE, "off")][..], "the peer does not speak TLS"),
            (&[(MODE, "prefer"), (SECRET, NEW)], "the cluster secrets differ"),
        ] {
            restart(cluster, 2, variables).await?;
            let probe = || async {
                let problems = cluster.status(0).await.map_err(|error| error.to_string())?.problems;
                let named = problems.iter().any(|problem| problem.contains("node n3") && problem.contains(reason));
                let log = cluster.nodes().next().map(|node| node.log_tail(usize::MAX)).unwrap_or_default();
                let rejected = log.lines().any(|line| line.contains("rejected a TLS") && line.contains(reason));
                if named && rejected { Ok(()) } else { Err(format!("{problems:?}\n{log}")) }
            };
            wait::until("the refusal in both directions", WITHIN, probe).await?;

            let node = cluster.node(0);
            let (args, env) = (node.args[1..].to_vec(), node.env.clone());
            let mut doctor = tokio::process::Command::new(cluster.binary());
            let output = doctor.args(["doctor", "--role", "server"]).args(args).env_clear().envs(env).output().await?;
            let said = String::from_utf8_lossy(&output.stdout);
            for finding in [reason, "accepts connections with TLS", "derived from the cluster secret"] {
                assert!(said.contains(finding), "{finding}: {output:?}");
            }
        }
        Ok(())
    })
    .await;
}
