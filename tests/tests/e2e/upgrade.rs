//! Tests a rolling upgrade under load. Skipping a release and downgrading are refused with a one-line error.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use bytes::Bytes;
use holdfast_tests::client::retries::RetryCounter;
use holdfast_tests::client::sdk;
use holdfast_tests::cluster::balancer::Balancer;
use holdfast_tests::cluster::{Cluster, Options, binary};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::rng::Rng;
use holdfast_tests::{fault, wait};
use tokio::task::JoinSet;

type Test = Result<(), Failure>;

const WITHIN: Duration = Duration::from_secs(40);
const CLIENTS: u64 = 4;
const OBJECTS: u64 = 40;
/// The SDK's default number of attempts.
const ATTEMPTS: u32 = 3;

/// SDK clients that put and get until they are told to stop. The first call that fails, all its retries spent, ends it.
struct Load {
    stop: Arc<AtomicBool>,
    done: Arc<AtomicU64>,
    clients: JoinSet<Result<(), Failure>>,
}

impl Load {
    fn start(s3: &Client) -> Self {
        let (stop, done) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let mut clients = JoinSet::new();
        for number in 0..CLIENTS {
            let (s3, stop, done) = (s3.clone(), stop.clone(), done.clone());
            clients.spawn(async move {
                let mut rng = Rng::new(100 + number);
                let mut round = 0;
                while !stop.load(Ordering::Relaxed) {
                    let key = format!("c{number}/{}", round % OBJECTS);
                    let len = [100, 20_000, 150_000][round as usize % 3];
                    let body = Bytes::from(rng.bytes(len));
                    there_and_back(&s3, &key, body).await?;
                    done.fetch_add(2, Ordering::Relaxed);
                    round += 1;
                }
                Ok(())
            });
        }
        Self { stop, done, clients }
    }

    /// Waits for `calls` more calls, or until one fails.
    async fn goes_on(&mut self, calls: u64) -> Test {
        let wanted = self.done.load(Ordering::Relaxed) + calls;
        let probe = || async {
            let done = self.done.load(Ordering::Relaxed);
            if done >= wanted { Ok(()) } else { Err(format!("{done} of {wanted}")) }
        };
        tokio::select! {
            reached = wait::until("calls to succeed", WITHIN, probe) => Ok(reached?),
            Some(ended) = self.clients.join_next() => Err(ended?.err().unwrap_or_else(|| Failure::new("a client stopped"))),
        }
    }

    /// How many calls there were; none failed.
    async fn end(mut self) -> Result<u64, Failure> {
        self.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = self.clients.join_next().await {
            ended??;
        }
        Ok(self.done.load(Ordering::Relaxed))
    }
}

async fn there_and_back(s3: &Client, key: &str, body: Bytes) -> Test {
    let put = s3.put_object().bucket("load").key(key).body(ByteStream::from(body.clone())).send().await;
    put.map_err(|error| Failure::new(format!("put {key}: {}", aws_sdk_s3::error::DisplayErrorContext(error))))?;
    let got = s3.get_object().bucket("load").key(key).send().await;
    let got =
        got.map_err(|error| Failure::new(format!("get {key}: {}", aws_sdk_s3::error::DisplayErrorContext(error))))?;
    let back = got.body.collect().await.map_err(|error| Failure::new(format!("get {key}: {error}")))?.into_bytes();
    if back == body { Ok(()) } else { Err(Failure::new(format!("{key} came back as something else"))) }
}

fn passing(problem: &str) -> bool {
    problem.contains("run different versions") || problem.contains("is missing") && problem.contains("blobs of")
}

/// Waits until the only problems are those of an upgrade under load: differing versions, and data still being copied.
async fn settled(cluster: &Cluster, at: usize) -> Test {
    let probe = || async {
        let status = cluster.status(at).await.map_err(|error| error.to_string())?;
        let other: Vec<_> = status.problems.iter().filter(|what| !passing(what)).collect();
        let led = status.groups.iter().all(|group| group.leader.is_some());
        if led && other.is_empty() { Ok(()) } else { Err(format!("{other:?}")) }
    };
    Ok(wait::until("a cluster in which only versions differ", WITHIN, probe).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_upgrade_works_under_load_and_downgrade_is_refused() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let present = cluster.binary().to_owned();
        let later = binary::later(&present)?;
        let balancer = Balancer::start(cluster.nodes().map(|node| node.ports).collect()).await?;
        let options = sdk::Options { attempts: ATTEMPTS, ..sdk::Options::default() };
        let s3 = sdk::client(&balancer.endpoint(), cluster.keys(), &options);
        let again = RetryCounter::default();
        let counting = again.attach(&s3);
        let made = async || s3.create_bucket().bucket("load").send().await.map_err(|error| error.to_string());
        wait::until("a bucket, through the balancer", WITHIN, made).await?;

        // Skipping a release is refused, and both sides log that.
        let far = cluster.prepare("n4");
        cluster.node(far).becomes(&later);
        cluster.node(far).env.push(("RELEASES_LATER".into(), "2".into()));
        cluster.node(far).start()?;
        let said = || async {
            let log = cluster.nodes().nth(far).map(|node| node.log_tail(200)).unwrap_or_default();
            let wanted = "uses protocol version 4 and this process uses version 6: upgrade by one version at a time";
            if log.contains(wanted) { Ok(()) } else { Err(log) }
        };
        wait::until("a word on the version", WITHIN, said).await?;
        cluster.node(far).kill();
        assert_eq!(cluster.status(0).await?.nodes.len(), 3, "it is no node of this cluster");

        let mut load = Load::start(&counting);
        load.goes_on(40).await?;
        for at in 0..3 {
            let ended = cluster.node(at).terminate(Duration::from_secs(30)).await?;
            assert_eq!(ended.code(), Some(0), "{}", cluster.node(at).log_tail(20));
            cluster.node(at).becomes(&later);
            cluster.node(at).start()?;
            cluster.node_ready(at).await?;
            settled(cluster, at).await?;
            load.goes_on(20).await?;
            let problems = cluster.status(0).await?.problems.join(" ");
            assert_eq!(problems.contains("different versions: 0.2.0, 0.3.0"), at < 2, "{problems}");
        }
        let calls = load.end().await?;
        let again = again.retried_calls();
        println!(
            "FIGURE releases beside each other: {calls} calls, {again} of them needed another attempt, none failed"
        );
        let nodes = cluster.status(0).await?.nodes;
        let replaced = nodes.iter().filter(|node| node.version == "0.3.0").count() as u64;
        fault::counted("mixed-versions", "mixed versions", replaced, "nodes replaced by the other release")?;

        // The old release leaves the new one's data alone.
        let ended = cluster.node(0).terminate(Duration::from_secs(30)).await?;
        assert_eq!(ended.code(), Some(0), "{}", cluster.node(0).log_tail(20));
        let before = cluster.node(0).files();
        cluster.node(0).becomes(&present);
        cluster.node(0).start()?;
        let ended = cluster.node(0).ended(WITHIN).await?;
        let last = cluster.node(0).log_tail(1);
        assert_eq!(ended.code(), Some(2), "{last}");
        assert!(
            last.contains("a newer version of Holdfast wrote it (format 5, this version supports up to 4)"),
            "{last}"
        );
        assert_eq!(cluster.node(0).files(), before, "nothing was touched");
        cluster.node(0).becomes(&later);
        cluster.node(0).start()?;
        cluster.ready().await?;
        for number in 0..CLIENTS {
            let got = s3.get_object().bucket("load").key(format!("c{number}/0")).send().await;
            got.map_err(|error| Failure::new(aws_sdk_s3::error::DisplayErrorContext(error).to_string()))?;
        }
        Ok(())
    })
    .await;
}
