//! Tests the conditions that the Kubernetes manifests create: starts with missing peers, drains, restarts under load,
//! arbitrary user ids and read-only root file systems.

use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_tests::client::raw::{Call, Raw, expect};
use holdfast_tests::cluster::node::Node;
use holdfast_tests::cluster::ports::Ports;
use holdfast_tests::cluster::{Cluster, Options, binary};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::skip::{Need, skip};
use holdfast_tests::wait;
use http::{Method, StatusCode};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

type Test = Result<(), Failure>;

const WITHIN: Duration = Duration::from_secs(40);

/// Runs `holdfast cluster …` against a node; its output.
async fn operate(cluster: &Cluster, through: usize, args: &[&str]) -> Result<String, Failure> {
    let node = cluster.nodes().nth(through).ok_or_else(|| Failure::new("no such node"))?;
    let admin = format!("http://127.0.0.1:{}", node.ports.admin);
    let mut command = Command::new(cluster.binary());
    command.arg("cluster").args(args).env_clear().env("HOLDFAST_ADMIN", admin).kill_on_drop(true);
    command.env("HOLDFAST_ADMIN_TOKEN", "an-admin-token-for-tests").env("HOLDFAST_NAME", &node.name);
    let output =
        tokio::time::timeout(WITHIN, command.output()).await.map_err(|_| Failure::new(format!("{args:?}")))??;
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said).into_owned();
    // The status is printed whatever the health: 3 means degraded, and 4 unavailable.
    let told = args == ["status"] && matches!(output.status.code(), Some(3 | 4));
    if output.status.success() || told { Ok(said) } else { Err(Failure::new(format!("{args:?}: {said}"))) }
}

/// Stores object `number` with a single request.
async fn put(gateway: &str, cluster: &Cluster, number: usize) -> Test {
    let mut s3 = Raw::new(gateway, cluster.keys().clone(), Duration::from_secs(15));
    let call = Call::object(Method::PUT, "load", &format!("d{}/{number}", number % 16)).body("x");
    expect(&mut s3, call, StatusCode::OK).await.map(drop)
}

/// Puts as an SDK would: up to three times, at another gateway after a failure. Returns the number of retries.
async fn put_with_retries(gateways: &[String], cluster: &Cluster, number: usize) -> Result<usize, Failure> {
    let mut retries = 0;
    while let Err(failure) = put(&gateways[(number + retries) % gateways.len()], cluster, number).await {
        if retries == 2 {
            return Err(Failure::new(format!("put {number} failed three times: {failure}")));
        }
        tokio::time::sleep(Duration::from_millis(100 << retries)).await;
        retries += 1;
    }
    Ok(retries)
}

/// Puts one object after another until `work` is over, and prints how many retries that took. Each must be stored.
async fn under_load<T>(
    cluster: &Cluster,
    gateways: Vec<String>,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let mut puts = 0;
    let mut retries = 0;
    let load = async {
        loop {
            retries += put_with_retries(&gateways, cluster, puts).await?;
            puts += 1;
        }
    };
    let outcome = tokio::select! {
        failed = load => failed,
        done = work => done,
    };

    println!("{puts} puts needed {retries} retries");
    outcome
}

async fn bucket(cluster: &Cluster) -> Test {
    let mut s3 = Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(15));
    assert_eq!(s3.call(Call::bucket(Method::PUT, "load")).await?.status, StatusCode::OK);
    Ok(())
}

#[tokio::test]
async fn a_node_is_drained_under_load_removed_and_comes_back_on_its_old_disk() {
    on_cluster(Options::default(), async |cluster| -> Test {
        bucket(cluster).await?;
        let refused = operate(cluster, 0, &["drain", "n2"]).await.expect_err("three copies need three nodes");
        assert!(refused.to_string().contains("too few nodes"), "{refused}");
        cluster.add("n4").await?;
        let gateways: Vec<String> = [0, 2, 3].map(|at| cluster.gateways()[at].clone()).to_vec();
        // What a pod's preStop would do meanwhile, on the node itself: wait for the same.
        let both = async {
            let drained = operate(cluster, 0, &["drain", "n2"]).await?;
            let waited = operate(cluster, 1, &["drained", "--wait"]).await?;
            Ok((drained, waited))
        };
        let (drained, waited) = under_load(cluster, gateways, both).await?;
        assert!(drained.contains("n2 is drained"), "{drained}");
        assert!(waited.contains("n2 is drained"), "{waited}");
        let status = cluster.status(0).await?;
        let n2 = status.nodes.iter().find(|node| node.name == "n2").map(|node| node.id);
        assert!(status.groups.iter().all(|group| !group.voters.iter().any(|id| Some(*id) == n2)));
        let stays = operate(cluster, 0, &["drained", "--wait"]).await?;
        assert!(stays.contains("n1 is not being drained"), "{stays}");
        let never = operate(cluster, 0, &["drained"]).await.expect_err("n1 is a voter");
        assert!(never.to_string().contains("n1 is not being drained: keep its disk"), "{never}");
        operate(cluster, 0, &["drained", "n2"]).await?;

        let ended = cluster.node(1).terminate(Duration::from_secs(20)).await?;
        assert_eq!(ended.code(), Some(0), "{}", cluster.node(1).log_tail(20));
        operate(cluster, 0, &["remove", "n2"]).await?;
        // After scaling up again, the pod finds its old PVC and rejoins under a new id.
        cluster.node(1).start()?;
        let probe = || async {
            let status = cluster.status(0).await.map_err(|error| error.to_string())?;
            match status.nodes.iter().find(|node| node.name == "n2").map(|node| node.id) {
                Some(id) if Some(id) != n2 => Ok(()),
                found => Err(format!("{found:?}")),
            }
        };
        wait::until("n2 under a new id", WITHIN, probe).await?;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn two_of_three_start_while_the_third_has_no_name() {
    on_cluster(Options::default(), async |cluster| -> Test {
        bucket(cluster).await?;
        put(&cluster.gateways()[1], cluster, 1).await?;
        for at in 0..3 {
            cluster.node(at).kill();
        }
        let third = cluster.node(2);
        let third = format!("n3={}", third.at(third.ports.peer));
        for at in 0..2 {
            let node = cluster.node(at);
            let peers = node.args.iter_mut().find(|arg| arg.contains(&third));
            let peers = peers.ok_or_else(|| Failure::new("no list of peers"))?;
            *peers = peers.replace(&third, "n3=holdfast-2.holdfast-peers.invalid:9003");
            // All at once, as `podManagementPolicy: Parallel` does.
            node.start()?;
        }
        for at in 0..2 {
            cluster.node_ready(at).await?;
        }
        let gateways = cluster.gateways()[..2].to_vec();
        // Two of three are a majority, but the shard may not have a leader yet.
        let retries = put_with_retries(&gateways, cluster, 2).await?;
        println!("the first put after the restart needed {retries} retries");
        // The write went to one shard; others may still elect.
        let probe = || async {
            let said = operate(cluster, 0, &["status"]).await.map_err(|failure| failure.to_string())?;
            let told =
                said.contains("degraded") && said.contains("to do: check the process, machine and network of n3");
            if told { Ok(()) } else { Err(said) }
        };
        Ok(wait::until("the status to name n3 alone", WITHIN, probe).await?)
    })
    .await;
}

#[tokio::test]
async fn a_stop_hands_leaders_over_first_then_finishes_what_is_under_way() {
    on_cluster(Options::default(), async |cluster| -> Test {
        bucket(cluster).await?;
        // A half-finished upload.
        let body = Bytes::from(vec![5; 300_000]);
        let mut s3 = Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(15));
        let head = s3.head(Call::object(Method::PUT, "load", "slow/upload"), body.len() as u64);
        let mut stream = tokio::net::TcpStream::connect(&cluster.gateways()[0]).await?;
        stream.write_all(head.as_bytes()).await?;
        stream.write_all(&body[..150_000]).await?;
        let pid = cluster.node(0).pid().ok_or_else(|| Failure::new("it has ended"))?;
        let pid = rustix::process::Pid::from_raw(pid as i32).ok_or_else(|| Failure::new("no pid"))?;
        let probe = || async {
            let text =
                cluster.metrics(0, |name| name.contains("in_flight")).await.map_err(|error| error.to_string())?;
            if text.is_some_and(|count| count >= 1.0) { Ok(()) } else { Err(format!("{text:?}")) }
        };
        wait::until("the upload to be under way", WITHIN, probe).await?;
        rustix::process::kill_process(pid, rustix::process::Signal::TERM)?;
        let probe = || async {
            let led = cluster.leaderships(1).await.map_err(|error| error.to_string())?;
            if led[0] == 0 && led.iter().sum::<usize>() == 5 { Ok(()) } else { Err(format!("{led:?}")) }
        };
        wait::until("the leaderships to be elsewhere while the upload stands", Duration::from_secs(10), probe).await?;
        assert!(cluster.node(0).is_running(), "it waits for the upload");
        stream.write_all(&body[150_000..]).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        let ended = cluster.node(0).ended(Duration::from_secs(20)).await?;
        assert_eq!(ended.code(), Some(0), "{}", cluster.node(0).log_tail(20));
        Ok(())
    })
    .await;
}

/// As `docker run --read-only --user 123456:0 --cap-drop ALL` and restricted-v2 do it.
#[tokio::test]
async fn any_user_id_with_group_0_and_a_read_only_root_will_do() {
    if !rustix::process::getuid().is_root() {
        return skip(Need::Root, "running as another user", &"not root");
    }
    if !Path::new("/usr/bin/setpriv").exists() {
        return skip(Need::Package("util-linux"), "running as another user", &"setpriv is not installed");
    }
    let test = async || -> Test {
        let (dir, ports) = (TempDir::new()?, Ports::take()?);
        let ports = ports.of(0);
        let data = dir.path().join("data");
        std::fs::create_dir(&data)?;
        // Like a mounted volume: owned by root, and group-writable.
        std::fs::set_permissions(&data, std::os::unix::fs::PermissionsExt::from_mode(0o770))?;
        std::fs::set_permissions(dir.path(), std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
        let binary = binary::find()?;
        let mut node = Node::new(Path::new("/usr/bin/unshare"), "n1", data.clone(), ports);
        node.log = dir.path().join("n1.log");
        let script = format!(
            "mount --make-rprivate / && mount --bind {data} {data} && mount -o remount,bind,ro / \
             && ! touch /probe 2>/dev/null \
             && exec setpriv --reuid 123456 --regid 0 --clear-groups --inh-caps=-all --bounding-set=-all --no-new-privs \
             {binary} server --data {data} --s3-listen 127.0.0.1:{} --admin-listen 127.0.0.1:{} --ops-listen 127.0.0.1:{} \
             --peer-listen 127.0.0.1:{}",
            ports.s3,
            ports.admin,
            ports.ops,
            ports.peer,
            data = data.display(),
            binary = binary.display(),
        );
        node.args = vec!["--mount".into(), "sh".into(), "-c".into(), script];
        node.env = vec![
            ("HOLDFAST_ROOT_ACCESS_KEY".into(), "holdfastroot".into()),
            ("HOLDFAST_ROOT_SECRET_KEY".into(), "a-root-secret-for-tests".into()),
            ("HOLDFAST_DEFAULT_BUCKETS".into(), "first".into()),
        ];
        node.start()?;
        let probe = || async {
            let ops = format!("127.0.0.1:{}", ports.ops);
            let output = Command::new(&binary).args(["health", "--ops-listen", &ops]).output().await;
            let output = output.map_err(|error| error.to_string())?;
            let said = String::from_utf8_lossy(&output.stderr).into_owned();
            if output.status.success() { Ok(()) } else { Err(said) }
        };
        let healthy = wait::until("a healthy node", WITHIN, probe).await;
        healthy.map_err(|error| Failure::new(format!("{error}; {}", node.log_tail(20))))?;
        let keys = holdfast_tests::client::sign::Keys {
            access: "holdfastroot".into(),
            secret: "a-root-secret-for-tests".into(),
        };
        let mut s3 = Raw::new(format!("127.0.0.1:{}", ports.s3), keys, Duration::from_secs(15));
        // A node is ready before its first bucket is made.
        let deadline = Instant::now() + WITHIN;
        loop {
            let reply = s3.call(Call::object(Method::PUT, "first", "d/k").body(vec![7; 200_000])).await?;
            if reply.status == StatusCode::OK {
                break;
            }
            assert!(Instant::now() < deadline, "{}", reply.text());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        use std::os::unix::fs::MetadataExt;
        assert_eq!(std::fs::metadata(data.join("identity"))?.uid(), 123_456);
        let ended = node.terminate(Duration::from_secs(20)).await?;
        assert_eq!(ended.code(), Some(0), "{}", node.log_tail(20));
        Ok(())
    };
    if let Err(failure) = test().await {
        panic!("{failure}");
    }
}
