//! A node that runs out of descriptors, threads, memory or ports keeps running, names the lack, and damages nothing.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw, expect};
use holdfast_tests::cluster::strace::Strace;
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::skip::{Need, skip};
use holdfast_tests::{body, wait};
use http::{Method, StatusCode};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

type Test = Result<(), Failure>;

const TIMEOUT: Duration = Duration::from_secs(60);
const BUCKET: &str = "scarce";
/// The objects with lower numbers have files of their own. The others are stored in the log and the index.
const LARGE_OBJECTS: u64 = 8;
/// A limit of open files that leaves a node only descriptors of its reserve.
const ONLY_RESERVE: u64 = 44;

fn one_node() -> Options {
    let env = vec![("HOLDFAST_MEMORY".to_owned(), "256MiB".to_owned())];
    Options { nodes: 1, shards: 1, env, ..Options::default() }
}

fn client(cluster: &Cluster) -> Raw {
    Raw::new(&cluster.gateways()[0], cluster.keys().clone(), TIMEOUT)
}

fn put(number: u64) -> Call {
    let len = if number < LARGE_OBJECTS { 200_000 } else { 60_000 };
    Call::object(Method::PUT, BUCKET, &number.to_string()).body(body::make(number, len))
}

fn get(number: u64) -> Call {
    Call::object(Method::GET, BUCKET, &number.to_string())
}

/// Creates the bucket and its large objects.
async fn filled(cluster: &Cluster) -> Result<Raw, Failure> {
    let mut s3 = client(cluster);
    expect(&mut s3, Call::bucket(Method::PUT, BUCKET), StatusCode::OK).await?;
    for number in 0..LARGE_OBJECTS {
        expect(&mut s3, put(number), StatusCode::OK).await?;
    }
    Ok(s3)
}

fn pid(cluster: &mut Cluster) -> u32 {
    cluster.node(0).pid().expect("the node runs")
}

/// Sets the first node's soft limit of open files. `None` restores it.
fn limit_descriptors(cluster: &mut Cluster, count: Option<u64>) -> Test {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let limit = Rlimit { current: count.or(maximum), maximum };
    prlimit(Pid::from_raw(pid(cluster) as i32), Resource::Nofile, limit).map_err(std::io::Error::from)?;
    Ok(())
}

/// Makes system calls of the first node fail, or reports a skip.
fn inject(cluster: &mut Cluster, calls: &str, error: &str) -> Option<Strace> {
    let arguments = ["-e", &format!("trace={calls}"), "-e", &format!("inject={calls}:error={error}")];
    let log = cluster.dir().join(format!("strace-{error}"));
    Strace::attach(pid(cluster), &arguments, &log).inspect_err(|reason| skip(Need::Ptrace, error, reason)).ok()
}

async fn until_problems(cluster: &Cluster, what: &str, are_expected: impl Fn(&[String]) -> bool) -> Test {
    let probe = async || {
        let problems = cluster.status(0).await.map_err(|error| error.to_string())?.problems;
        if are_expected(&problems) { Ok(()) } else { Err(format!("{problems:?}")) }
    };
    Ok(wait::until(what, TIMEOUT, probe).await?)
}

async fn until_named(cluster: &Cluster, resource: &str) -> Test {
    let names_it = |problem: &String| problem.starts_with("node n1") && problem.contains(&format!("out of {resource}"));
    until_problems(cluster, "the status to name the resource", |problems| problems.iter().any(names_it)).await
}

/// Waits for the recovery, and reads the first `objects`.
async fn check_undamaged(cluster: &mut Cluster, objects: u64) -> Test {
    until_problems(cluster, "the recovery", <[String]>::is_empty).await?;
    let mut s3 = client(cluster);
    for number in 0..objects {
        let reply = expect(&mut s3, get(number), StatusCode::OK).await?;
        assert_eq!(body::verify(number, &reply.body), Ok(()));
    }

    expect(&mut s3, put(0), StatusCode::OK).await?;
    assert_eq!(cluster.metric(0, "holdfast_blob_corrupt_blocks_total").await?, Some(0.0));
    Ok(())
}

fn files_in(cluster: &mut Cluster, folder: &str) -> BTreeSet<PathBuf> {
    let paths = cluster.node(0).files().into_iter().map(|(path, _)| path);
    paths.filter(|path| path.parent().is_some_and(|parent| parent.ends_with(folder))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_descriptors_requests_get_503_while_the_log_and_the_index_use_their_reserve() {
    on_cluster(one_node(), async |cluster| -> Test {
        let mut s3 = filled(cluster).await?;
        limit_descriptors(cluster, Some(ONLY_RESERVE))?;
        until_named(cluster, "descriptors").await?;
        assert!(cluster.metric(0, "holdfast_resource_exhausted_total").await? > Some(0.0));
        let (code, printed) = cluster.holdfast(0, &["scrub", "start"]).await?;
        assert_eq!(code, Some(0), "{printed}");

        expect(&mut client(cluster), get(0), StatusCode::SERVICE_UNAVAILABLE).await?;
        expect(&mut s3, get(0), StatusCode::SERVICE_UNAVAILABLE).await?;

        // These writes fill several segments of the log, and the index's buffer.
        let (segments, tables) = (files_in(cluster, "log"), files_in(cluster, "tables"));
        let objects = 80;
        for number in LARGE_OBJECTS..objects {
            expect(&mut s3, put(number), StatusCode::OK).await?;
        }
        let has_flushed = async || if files_in(cluster, "tables") == tables { Err(String::new()) } else { Ok(()) };
        wait::until("a flush", TIMEOUT, has_flushed).await?;
        assert!(files_in(cluster, "log").difference(&segments).count() > 1);

        limit_descriptors(cluster, None)?;
        let has_scrubbed = async || {
            let (_, printed) = cluster.holdfast(0, &["scrub", "status", "-o", "json"]).await.unwrap();
            let status: serde_json::Value = serde_json::from_str(&printed).map_err(|error| error.to_string())?;
            if status["nodes"][0]["last"]["blobs"] == LARGE_OBJECTS { Ok(()) } else { Err(printed) }
        };
        wait::until("the scrub to find every blob intact", TIMEOUT, has_scrubbed).await?;
        check_undamaged(cluster, objects).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lack_of_descriptors_that_open_connections_cause_passes_by_itself() {
    on_cluster(one_node(), async |cluster| -> Test {
        filled(cluster).await?;
        let mut pool = Vec::from_iter((0..300).map(|_| client(cluster)));
        for s3 in &mut pool {
            expect(s3, Call::bucket(Method::HEAD, BUCKET), StatusCode::OK).await?;
        }

        limit_descriptors(cluster, Some(300))?;
        // A few numbers below the limit may be unused. The lack can pass between two requests, so none has to fail.
        while !cluster.node(0).log_tail(100).contains("out of descriptors") {
            let mut s3 = client(cluster);
            if !s3.call(get(0)).await.is_ok_and(|reply| reply.status == StatusCode::OK) {
                break;
            }
            pool.push(s3);
            assert!(pool.len() < 350, "there are descriptors to spare");
        }

        // Their idle timeout is longer than this wait.
        let mut newcomer = client(cluster);
        let is_served = async || match newcomer.call(get(0)).await {
            Ok(reply) if reply.status == StatusCode::OK => Ok(()),
            other => Err(format!("{other:?}")),
        };
        wait::until("a download", TIMEOUT / 2, is_served).await?;
        check_undamaged(cluster, LARGE_OBJECTS).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_even_the_reserve_the_log_waits_and_writes_get_503() {
    on_cluster(one_node(), async |cluster| -> Test {
        let mut s3 = filled(cluster).await?;
        limit_descriptors(cluster, Some(0))?;

        let mut objects = LARGE_OBJECTS;
        let refusal = loop {
            let reply = s3.call(put(objects)).await?;
            if reply.status != StatusCode::OK {
                break reply;
            }
            objects += 1;
            assert!(objects < 200, "the log has needed no new file");
        };
        assert_eq!(refusal.status, StatusCode::SERVICE_UNAVAILABLE, "{}", refusal.text());

        limit_descriptors(cluster, None)?;
        check_undamaged(cluster, objects).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lack_of_threads_or_memory_passes_but_a_failed_sync_is_fatal() {
    on_cluster(one_node(), async |cluster| -> Test {
        let mut s3 = filled(cluster).await?;

        let Some(tracer) = inject(cluster, "clone,clone3", "EAGAIN") else { return Ok(()) };
        until_named(cluster, "threads").await?;
        expect(&mut s3, put(1), StatusCode::OK).await?;
        drop(tracer);
        check_undamaged(cluster, LARGE_OBJECTS).await?;

        let Some(tracer) = inject(cluster, "pread64,preadv2,pwrite64", "ENOMEM") else { return Ok(()) };
        expect(&mut client(cluster), get(0), StatusCode::SERVICE_UNAVAILABLE).await?;
        until_named(cluster, "memory").await?;
        drop(tracer);
        check_undamaged(cluster, LARGE_OBJECTS).await?;

        let Some(_tracer) = inject(cluster, "fdatasync", "ENOMEM") else { return Ok(()) };
        assert!(!cluster.node(0).ended(TIMEOUT).await?.success());
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lack_of_ports_is_named_and_passes() {
    on_cluster(Options { shards: 1, ..Options::default() }, async |cluster| -> Test {
        filled(cluster).await?;
        let Some(tracer) = inject(cluster, "connect", "EADDRNOTAVAIL:when=1+2") else { return Ok(()) };

        // The first node now connects again and again.
        cluster.node(2).kill();
        until_named(cluster, "ports").await?;

        drop(tracer);
        cluster.node(2).start()?;
        check_undamaged(cluster, LARGE_OBJECTS).await
    })
    .await;
}
