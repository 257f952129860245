//! Secrets are changed while the cluster serves, by the steps of `docs/operations.md`.

use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use http::{Method, StatusCode};

type Test = Result<(), Failure>;

const OLD: &str = "a-cluster-secret-for-tests";
const NEW: &str = "another-cluster-secret-for-tests";
const WITHIN: Duration = Duration::from_secs(20);

fn set(cluster: &mut Cluster, at: usize, name: &str, value: &str) {
    let env = &mut cluster.node(at).env;
    env.retain(|(known, _)| known != name);
    env.push((name.to_owned(), value.to_owned()));
}

/// Restarts each node with these variables, waits for it, and checks that `ann` can still read her object everywhere.
async fn roll(cluster: &mut Cluster, variables: &[(&str, &str)], ann: &Keys) -> Test {
    for at in 0..cluster.len() {
        for (name, value) in variables {
            set(cluster, at, name, value);
        }
        let ended = cluster.node(at).terminate(WITHIN).await?;
        assert!(ended.success(), "{}", cluster.node(at).log_tail(20));
        cluster.node(at).start()?;
        cluster.ready().await?;
        for gateway in cluster.gateways() {
            let mut s3 = Raw::new(gateway, ann.clone(), WITHIN);
            let reply = s3.call(Call::object(Method::PUT, "bucket", &format!("key-{at}")).body("bytes")).await?;
            assert_eq!(reply.status, StatusCode::OK, "{variables:?} {at}: {}", reply.text());
        }
    }
    Ok(())
}

async fn ann(cluster: &Cluster) -> Result<Keys, Failure> {
    let mut root = Raw::new(cluster.gateways()[0].clone(), cluster.keys().clone(), WITHIN);
    assert_eq!(root.call(Call::bucket(Method::PUT, "bucket")).await?.status, StatusCode::OK);
    let policy = cluster.dir().join("all.json");
    std::fs::write(
        &policy,
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*"}]}"#,
    )?;
    let policy = policy.display().to_string();
    let mut printed = String::new();
    for command in [
        &["policy", "set", "all", &policy][..],
        &["user", "set", "ann", "--policies", "all"],
        &["key", "create", "ann", "-o", "json"],
    ] {
        let (code, said) = cluster.holdfast(0, command).await?;
        assert_eq!(code, Some(0), "{command:?}: {said}");
        printed = said;
    }
    let made: serde_json::Value = serde_json::from_str(&printed)?;
    let half = |name: &str| made[name].as_str().unwrap_or_default().to_owned();
    Ok(Keys { access: half("access_key"), secret: half("secret_key") })
}

#[tokio::test]
async fn the_cluster_secret_is_changed_and_everybodys_keys_go_on_working() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let ann = ann(cluster).await?;
        let (own, other) = ("HOLDFAST_CLUSTER_SECRET", "HOLDFAST_OTHER_CLUSTER_SECRET");
        roll(cluster, &[(own, OLD), (other, NEW)], &ann).await?;
        roll(cluster, &[(own, NEW), (other, OLD)], &ann).await?;
        roll(cluster, &[(own, NEW), (other, "")], &ann).await?;

        // A node that missed the rotation is reported, with the reason.
        set(cluster, 2, own, OLD);
        cluster.node(2).kill();
        cluster.node(2).start()?;
        let probe = || async {
            let (_, said) = cluster.holdfast(0, &["cluster", "status"]).await.map_err(|error| error.to_string())?;
            let named =
                said.lines().any(|line| line.contains("node n3") && line.contains("the cluster secrets differ"));
            if named { Ok(()) } else { Err(said) }
        };
        wait::until("the wrong secret in the status", WITHIN, probe).await?;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn root_key_and_admin_token_are_changed_node_by_node() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let ann = ann(cluster).await?;
        let (root, token) = ("another-root-secret-for-tests", "another-admin-token-for-tests");
        for at in 0..cluster.len() {
            set(cluster, at, "HOLDFAST_ROOT_SECRET_KEY", root);
            set(cluster, at, "HOLDFAST_ADMIN_TOKEN", token);
            assert!(cluster.node(at).terminate(WITHIN).await?.success());
            cluster.node(at).start()?;
            cluster.node_ready(at).await?;
            for gateway in cluster.gateways() {
                let mut s3 = Raw::new(gateway, ann.clone(), WITHIN);
                assert_eq!(s3.call(Call::object(Method::PUT, "bucket", "key").body("x")).await?.status, StatusCode::OK);
            }
        }
        let changed = Keys { secret: root.to_owned(), ..cluster.keys().clone() };
        for (keys, status) in [(changed, StatusCode::OK), (cluster.keys().clone(), StatusCode::FORBIDDEN)] {
            let mut s3 = Raw::new(cluster.gateways()[1].clone(), keys, WITHIN);
            assert_eq!(s3.call(Call::object(Method::GET, "bucket", "key")).await?.status, status);
        }
        let (code, said) = cluster.holdfast(0, &["cluster", "status"]).await?;
        assert!(code == Some(1) && said.contains("token"), "the old token: {said}");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn each_missing_or_wrong_key_is_reported_until_it_is_supplied_or_not_needed() {
    const RING: &str = "HOLDFAST_ENCRYPTION_KEYS";
    const RIGHT: &str = "first:AwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwM=";
    const NAMESAKE: &str = "first:AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=";
    const OTHER: &str = "other:AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=";
    let env = [(RING, RIGHT), ("HOLDFAST_REPLICAS", "1")].map(|(name, value)| (name.to_owned(), value.to_owned()));
    on_cluster(Options { nodes: 1, env: env.to_vec(), ..Options::default() }, async |cluster| -> Test {
        ann(cluster).await?;
        let root = |cluster: &Cluster| Raw::new(cluster.gateways()[0].clone(), cluster.keys().clone(), WITHIN);
        let put = Call::object(Method::PUT, "bucket", "key").header("x-amz-server-side-encryption", "AES256");
        assert_eq!(root(cluster).call(put.body("bytes")).await?.status, StatusCode::OK);

        for (ring, secret, finding) in [
            (OTHER, OLD, Some("is not in the key ring")),
            ("", OLD, Some("neither encryption-keys nor kms-url")),
            (RIGHT, NEW, Some("another cluster-secret")),
            (RIGHT, OLD, None),
            (NAMESAKE, OLD, Some("another key of that name")),
        ] {
            cluster.node(0).kill();
            set(cluster, 0, RING, ring);
            set(cluster, 0, "HOLDFAST_CLUSTER_SECRET", secret);
            cluster.node(0).start()?;
            cluster.node_ready(0).await?;
            until_only_problem(cluster, finding).await?;
            let (code, said) = cluster.holdfast(0, &["encryption", "status"]).await?;
            assert!(code == Some(finding.is_some().into()) && said.contains(finding.unwrap_or("")), "{said}");
        }

        root(cluster).call(Call::object(Method::DELETE, "bucket", "key")).await?;
        until_only_problem(cluster, None).await
    })
    .await;
}

/// Waits until the status has this finding and no other problem. It must not be `ok` before.
pub async fn until_only_problem(cluster: &Cluster, finding: Option<&str>) -> Test {
    let probe = || async {
        let (code, said) = cluster.holdfast(0, &["cluster", "status"]).await.map_err(|error| error.to_string())?;
        let is_ok = code == Some(0) && !said.contains("checking that");
        assert!(!is_ok || finding.is_none(), "{finding:?}: {said}");
        let is_found = finding.is_some_and(|finding| said.contains(finding)) && said.matches("  ! ").count() == 1;
        if is_ok || is_found { Ok(()) } else { Err(said) }
    };
    Ok(wait::until("the result of the key check", WITHIN, probe).await?)
}
