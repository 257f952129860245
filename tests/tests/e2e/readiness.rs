//! Tests readiness and address announcements. Like pods, nodes return under new IP addresses while their names still
//! resolve to the old ones: each process has a private `/etc/hosts`, which stands in for a DNS cache.

use std::io::Write;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_tests::client::plain;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::node::Node;
use holdfast_tests::cluster::tool::run;
use holdfast_tests::cluster::{Cluster, Options, READY_WITHIN};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::skip::{Need, skip};
use holdfast_tests::wait;
use http::Method;
use tokio::task::JoinSet;

type Test = Result<(), Failure>;

/// The address of every node at its first start.
const FIRST_IP: &str = "127.0.0.1";

/// Three nodes that address each other by name, with mTLS.
struct Pods {
    cluster: Cluster,
    /// The current IP address of each node.
    ips: [String; 3],
    /// The IP address to which each node's name resolves for the other nodes.
    records: [String; 3],
    /// Listeners that never answer, at the addresses that nodes have left.
    abandoned: Vec<TcpListener>,
}

impl Pods {
    /// Returns `None` if this machine cannot give a process its own `/etc/hosts`.
    async fn start() -> Result<Option<Self>, Failure> {
        if let Err(error) = run("unshare", &["--mount", "mount", "--bind", "/etc/hosts", "/etc/hosts"]) {
            skip(Need::Mount, "outdated DNS records", &error);
            return Ok(None);
        }
        let ips = [FIRST_IP; 3].map(str::to_owned);
        let cluster = Cluster::lay_out(Options { shards: 2, ..Options::default() })?;
        let mut pods = Self { cluster, records: ips.clone(), ips, abandoned: Vec::new() };
        let (binary, certs) = (pods.cluster.binary().display().to_string(), pods.path("certs").display().to_string());
        run(&binary, &["certs", "init", &certs, "--name", "n1", "--name", "n2", "--name", "n3"])?;
        pods.refresh(0)?;
        let (hosts, peers) = (pods.path("hosts"), pods.peers());
        for at in 0..3 {
            let node = pods.cluster.node(at);
            use_names(node, &hosts, &peers, &format!("n{}", at + 1));
            node.start()?;
        }
        pods.cluster.ready().await?;
        Ok(Some(pods))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.dir().join(name)
    }

    fn peers(&self) -> String {
        self.cluster
            .nodes()
            .map(|node| format!("{0}={0}:{1}", node.name, node.ports.peer))
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Lets the cached record of one node expire. The file is mounted, so it is overwritten in place.
    fn refresh(&mut self, at: usize) -> Test {
        self.records[at].clone_from(&self.ips[at]);
        let lines: String = self.records.iter().zip(1..).map(|(ip, number)| format!("{ip:15} n{number}\n")).collect();
        let mut file = std::fs::File::options().create(true).write(true).truncate(false).open(self.path("hosts"))?;
        Ok(file.write_all(lines.as_bytes())?)
    }

    /// Starts a stopped node under an IP address that no record has.
    fn start_elsewhere(&mut self, at: usize) -> Test {
        let node = self.cluster.node(at);
        self.abandoned.push(TcpListener::bind((self.ips[at].as_str(), node.ports.peer))?);
        self.ips[at] = format!("127.0.1.{}", self.abandoned.len());
        set_flag(node, "--peer-listen", format!("{}:{}", self.ips[at], node.ports.peer));
        Ok(node.start()?)
    }

    /// Starts a separate gateway whose records never expire.
    async fn gateway(&self) -> Result<Node, Failure> {
        let (mut gateway, hosts) = (self.cluster.gateway(3), self.path("gateway-hosts"));
        std::fs::copy(self.path("hosts"), &hosts)?;
        use_names(&mut gateway, &hosts, &self.peers(), "n1");
        gateway.start()?;
        until_readiness(&gateway, "\"ready\":true").await?;
        Ok(gateway)
    }
}

fn set_flag(node: &mut Node, flag: &str, value: String) {
    let at = node.args.iter().position(|arg| arg == flag).expect("every node has the flag");
    node.args[at + 1] = value;
}

/// Makes a process resolve `peers` through the file `hosts`, and present the certificate of the node `name`.
fn use_names(node: &mut Node, hosts: &Path, peers: &str, name: &str) {
    set_flag(node, "--peers", peers.to_owned());
    let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
    node.wrap = ["unshare", "--mount", "sh", "-c", script, &hosts.display().to_string()].map(str::to_owned).to_vec();
    for (setting, file) in [("CERT", format!("{name}.crt")), ("KEY", format!("{name}.key")), ("CA", "ca.crt".into())] {
        let path = hosts.with_file_name("certs").join(file);
        node.env.push((format!("HOLDFAST_PEER_{setting}"), path.display().to_string()));
    }
}

/// Waits until the body of `/health/ready` contains `text`.
async fn until_readiness(node: &Node, text: &str) -> Test {
    let probe = async || match plain::get(&node.at(node.ports.ops), "/health/ready", None).await {
        Ok((_, body)) if body.contains(text) => Ok(()),
        other => Err(format!("{other:?}")),
    };
    Ok(wait::until(&format!("{} to report {text}", node.name), READY_WITHIN, probe).await?)
}

/// Sends a request once.
async fn succeeds(s3: &mut Raw, call: Call) -> Test {
    let what = format!("{} {}", call.method, call.path);
    match s3.call(call).await? {
        reply if reply.status.is_success() => Ok(()),
        reply => Err(Failure::new(format!("{what}: {} {}", reply.status, reply.text()))),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_with_outdated_dns_fails_no_request() -> Test {
    let Some(mut pods) = Pods::start().await? else { return Ok(()) };
    let gateway = pods.gateway().await?;
    let mut s3 = Raw::new(gateway.at(gateway.ports.s3), pods.cluster.keys().clone(), Duration::from_secs(15));
    succeeds(&mut s3, Call::bucket(Method::PUT, "load")).await?;
    let (finished, rounds) = (AtomicBool::new(false), AtomicU64::new(0));
    let load = async {
        while !finished.load(Ordering::Relaxed) {
            let round = rounds.fetch_add(1, Ordering::Relaxed) as usize;
            let (key, body) = (format!("d{}/key", round % 17), vec![7; [100, 100_000][round % 2]]);
            succeeds(&mut s3, Call::object(Method::PUT, "load", &key).body(body)).await?;
            succeeds(&mut s3, Call::object(Method::GET, "load", &key)).await?;
        }
        Test::Ok(())
    };
    let rollout = async {
        for at in [0, 1, 2, 0, 1, 2] {
            // Only the record of the node that was restarted longest ago is correct.
            pods.refresh((at + 1) % 3)?;
            pods.cluster.node(at).terminate(READY_WITHIN).await?;
            pods.start_elsewhere(at)?;
            pods.cluster.node_ready(at).await?;
        }
        finished.store(true, Ordering::Relaxed);
        Test::Ok(())
    };
    tokio::try_join!(load, rollout)?;
    assert!(rounds.into_inner() > 6, "the client has hardly run");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cold_start_under_new_addresses_needs_one_correct_record() -> Test {
    let Some(mut pods) = Pods::start().await? else { return Ok(()) };
    (0..3).for_each(|at| pods.cluster.node(at).kill());
    (0..3).try_for_each(|at| pods.start_elsewhere(at))?;
    until_readiness(pods.cluster.node(0), "waiting for a quorum of voters to be reachable in groups 0, 1, 2").await?;
    pods.refresh(1)?;
    pods.cluster.ready().await?;

    // A gateway that starts later learns the other addresses from the one node that it can resolve.
    let gateway = pods.gateway().await?;
    until_readiness(&gateway, "\"health\":\"ok\"").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_its_leaders_cannot_reach_is_not_ready() {
    on_cluster(Options { shards: 1, ..Options::default() }, async |cluster| -> Test {
        cluster.node(2).terminate(READY_WITHIN).await?;
        // Each new term adds an entry that n3 lacks, so it cannot win an election and lead instead.
        for group in [0, 1] {
            let other = ["n2", "n1"][cluster.leader(group, READY_WITHIN).await?];
            cluster.transfer(group, other, 0).await?;
        }
        let node = cluster.node(2);
        let (advertised, actual) = (node.at(node.ports.peer), format!("127.0.1.1:{}", node.ports.peer));
        set_flag(node, "--peer-listen", actual.clone());
        node.start()?;
        let reason = "waiting for the leader to reach this node in groups 0, 1";
        let logged = async || Some(node.log_tail(50)).filter(|log| log.contains(reason)).ok_or_else(String::new);
        wait::until("the log to give the reason", READY_WITHIN, logged).await?;
        let (status, body) = plain::get(&node.at(node.ports.ops), "/health/ready", None).await?;
        assert!(status == 503 && body.contains(reason) && body.contains("n1 does not reach this node"), "{body}");
        cluster.node_ready(0).await?;

        let (listener, mut forwarded) = (tokio::net::TcpListener::bind(advertised).await?, JoinSet::new());
        let forward = async {
            while let Ok((mut near, _)) = listener.accept().await {
                let mut far = tokio::net::TcpStream::connect(&actual).await?;
                forwarded.spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
            }
            Test::Err(Failure::harness("the forwarder cannot accept connections"))
        };
        tokio::select! {
            ready = cluster.node_ready(2) => Ok(ready?),
            failed = forward => failed,
        }
    })
    .await;
}
