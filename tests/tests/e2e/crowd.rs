//! Thousands of clients that send nothing, send too little or never read must not affect other clients.

use std::time::Duration;

use holdfast_tests::bench::load::{self, Case, Kind, Target};
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::fault;
use holdfast_tests::wait;
use http::{Method, StatusCode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

type Test = Result<(), Failure>;

const IDLE: usize = 5_000;
const SLOW: usize = 300;
/// The limit on a node's resident memory in MiB, for a debug build with one shard. A leak per client would far exceed
/// it.
const MEMORY: u64 = 600;

/// The most memory that a node has had, MiB.
fn peak(cluster: &mut Cluster, at: usize) -> Result<u64, Failure> {
    let pid = cluster.node(at).pid().ok_or_else(|| Failure::new("it does not run"))?;
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|line| line.trim().split(' ').next()?.parse::<u64>().ok());
    kib.map(|kib| kib / 1024).ok_or_else(|| Failure::new("no VmHWM"))
}

/// The terms of all groups: they rise with every election.
async fn terms(cluster: &Cluster) -> Result<Vec<u64>, Failure> {
    Ok(cluster.status(0).await?.groups.iter().map(|group| group.term).collect())
}

/// Connections that the first gateway has open.
async fn open(cluster: &Cluster) -> Result<u64, Failure> {
    let open = cluster.metric(0, "holdfast_gateway_connections").await?;
    Ok(open.ok_or_else(|| Failure::harness("no count of connections"))? as u64)
}

async fn served(cluster: &Cluster, at: usize) -> Test {
    let target = Target::new(vec![cluster.gateways()[at].clone()], cluster.keys().clone(), "crowd", 4096);
    for kind in [Kind::Put, Kind::Get] {
        let case =
            Case { kind, size: 4096, clients: 8, objects: 50, span: Duration::from_secs(30), operations: Some(400) };
        let done = load::run(&target, &case).await;
        if (done.operations, done.errors, done.wrong) != (400, 0, 0) {
            return Err(Failure::new(format!("{kind:?}: {} done, {:?}", done.operations, done.first_error)));
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: `make prove` runs it, and CI in turn"]
async fn five_thousand_idle_connections_and_slow_heads_do_no_harm() {
    on_cluster(Options { shards: 1, ..Options::default() }, async |cluster| -> Test {
        let address = cluster.gateways()[0].clone();
        let mut raw = Raw::new(&address, cluster.keys().clone(), Duration::from_secs(15));
        let made = raw.call(Call::bucket(Method::PUT, "crowd")).await?;
        assert_eq!(made.status, StatusCode::OK, "{}", made.text());
        let create = Case {
            kind: Kind::Create,
            size: 4096,
            clients: 8,
            objects: 50,
            span: Duration::from_secs(30),
            operations: Some(50),
        };
        let target = Target::new(vec![address.clone()], cluster.keys().clone(), "crowd", 4096);
        load::run(&target, &create).await;
        let before = terms(cluster).await?;

        let mut idle = Vec::with_capacity(IDLE);
        for _ in 0..IDLE {
            idle.push(TcpStream::connect(&address).await?);
        }
        served(cluster, 0).await?;
        let quiet = open(cluster).await?;
        assert!(quiet >= IDLE as u64, "{quiet} of {IDLE} connections are open");
        fault::counted("low-resources", "idle connections", quiet, "connections open")?;

        // Incomplete request heads are closed after ten seconds, with or without a response.
        let mut slow = Vec::with_capacity(SLOW);
        for _ in 0..SLOW {
            let mut stream = TcpStream::connect(&address).await?;
            stream.write_all(b"GET /crowd/a HTTP/1.1\r\nhost: x\r\nx-slow: ").await?;
            slow.push(stream);
        }
        let heads = open(cluster).await?.saturating_sub(quiet);
        fault::counted("slow-client", "heads that never end", heads, "connections more")?;
        served(cluster, 0).await?;
        let cut = async {
            for stream in &mut slow {
                let mut rest = Vec::new();
                // A reset also counts as closed.
                let _ = stream.read_to_end(&mut rest).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), cut)
            .await
            .map_err(|_| Failure::new("slow heads stay".to_owned()))?;

        let figure = peak(cluster, 0)?;
        println!("{IDLE} idle connections and {SLOW} slow heads: at most {figure} MiB");
        assert!(figure < MEMORY, "{figure} MiB");
        assert_eq!(terms(cluster).await?, before, "an election because of a crowd");
        drop(idle);
        let gone = || async { served(cluster, 0).await.map_err(|error| error.to_string()) };
        Ok(wait::until("service after the crowd", Duration::from_secs(20), gone).await?)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_uploads_than_fit_into_the_budget_of_memory_are_told_to_slow_down() {
    const BUDGET: u64 = 256;
    let env = vec![("HOLDFAST_MEMORY".into(), format!("{BUDGET}Mi"))];
    on_cluster(Options { shards: 1, env, ..Options::default() }, async |cluster| -> Test {
        let size = 2 << 20;
        let target = Target::new(cluster.gateways(), cluster.keys().clone(), "crowd", size);
        Raw::new(&target.gateways[0], target.keys.clone(), Duration::from_secs(15))
            .call(Call::bucket(Method::PUT, "crowd"))
            .await?;
        let span = Duration::from_secs(120);
        let case = Case { kind: Kind::Create, size, clients: 450, objects: 450, span, operations: Some(450) };
        let done = load::run(&target, &case).await;
        let peaks = [peak(cluster, 0)?, peak(cluster, 1)?, peak(cluster, 2)?];
        println!(
            "FIGURE 450 uploads with {BUDGET} MiB: {} done, {} refused, peaks {peaks:?} MiB",
            done.operations, done.errors
        );
        assert!(done.operations > 0 && done.errors > 0, "{done:?}");
        assert!(peaks.iter().all(|peak| *peak <= BUDGET), "{peaks:?}");
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_never_take_the_descriptors_that_storage_needs() {
    const HARD_LIMIT: usize = 600;
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    let raised = rustix::process::Rlimit { current: limit.maximum, ..limit };
    rustix::process::setrlimit(rustix::process::Resource::Nofile, raised).expect("a soft limit can always be raised");
    let script = format!("ulimit -Sn 100 && ulimit -Hn {HARD_LIMIT} && exec \"$@\"");
    let wraps = vec![(0, ["sh", "-c", &script, "-"].map(str::to_owned).into())];
    on_cluster(Options { nodes: 1, shards: 1, wraps, ..Options::default() }, async |cluster| -> Test {
        assert_eq!(cluster.metric(0, "process_max_fds").await?, Some(HARD_LIMIT as f64));
        let address = cluster.gateways()[0].clone();
        let mut raw = Raw::new(&address, cluster.keys().clone(), Duration::from_secs(15));
        assert_eq!(raw.call(Call::bucket(Method::PUT, "crowd")).await?.status, StatusCode::OK);
        let mut silent = Vec::new();
        for number in 0..HARD_LIMIT + 100 {
            silent.push(TcpStream::connect(&address).await?);
            if number % 10 == 0 {
                let put =
                    raw.call(Call::object(Method::PUT, "crowd", &number.to_string()).body(vec![7; 70_000])).await?;
                assert_eq!(put.status, StatusCode::OK, "beside {number} connections: {}", put.text());
            }
        }
        Ok(())
    })
    .await;
}
