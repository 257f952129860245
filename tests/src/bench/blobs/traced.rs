//! A single node that runs under strace(1), which records its file operations.

use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::request::Request;
use holdfast_wire::seam::Seams;
use holdfast_wire::service::{Body, Service};
use holdfast_wire::transport::{Client, PeerTarget, RemoteReplica};

use crate::bench::Measured;
use crate::bench::meter::{self, Usage};
use crate::cluster::{Cluster, Options, READY_WITHIN, SECRET};

/// The system calls that take a path, and those on open files. `write` and `writev` mostly serve sockets and wake-ups;
/// a file that is written with them counts by its opening and its sync.
const FILE_CALLS: &str = "trace=%file,%fstat,%fstatfs,getdents64,read,pread64,preadv,pwrite64,pwritev,fsync,\
    fdatasync,syncfs,ftruncate,fallocate,fadvise64";
/// A node is at rest in a second in which it uses no more CPU time than this.
const REST_CPU_MS: f64 = 80.0;
/// A node that has not come to rest by then fails the benchmark.
const REST_TIMEOUT: Duration = Duration::from_secs(3600);

/// What a piece of work has used.
#[derive(Clone, Copy)]
pub struct Cost {
    pub file_operations: f64,
    pub cpu_ms: f64,
    /// The highest resident memory of the process meanwhile.
    pub peak_mib: f64,
}

/// The counters of the process at one moment.
#[derive(Default)]
struct Reading {
    usage: Usage,
    trace_len: u64,
}

pub struct TracedNode {
    cluster: Cluster,
    trace: PathBuf,
    peer: RemoteReplica,
}

impl TracedNode {
    /// Prepares a node on `data` that keeps every object in a file and never splits a shard.
    pub fn new(data: &Path, trace: PathBuf, options: &Options) -> Measured<Self> {
        let mut options = Options { nodes: 1, data: vec![(0, data.into())], ..options.clone() };
        options.env.extend(["HOLDFAST_INLINE_MAX", "HOLDFAST_SPLIT_ROWS"].map(|name| (name.into(), "0".into())));
        let mut cluster = Cluster::lay_out(options)?;
        let node = cluster.node(0);
        let target = PeerTarget { address: node.at(node.ports.peer), cluster: None, node: None };
        let peer = RemoteReplica::new(Client::new(Seams::real(), ClusterSecret::new(SECRET)), target);
        Ok(Self { cluster, trace, peer })
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub async fn start_untraced(&mut self) -> Measured<()> {
        self.start(Vec::new()).await
    }

    async fn start(&mut self, wrap: Vec<String>) -> Measured<()> {
        self.cluster.node(0).wrap = wrap;
        self.cluster.node(0).start()?;
        Ok(self.cluster.node_ready(0).await?)
    }

    pub async fn stop(&mut self) -> Measured<()> {
        let status = self.cluster.node(0).terminate(READY_WITHIN).await?;
        if status.success() { Ok(()) } else { Err(format!("the node has ended with {status}").into()) }
    }

    pub fn kill(&mut self) {
        self.cluster.node(0).kill();
    }

    /// Starts the node, traced. The cost includes what it does after it is ready, until it comes to rest.
    pub async fn start_traced(&mut self) -> Measured<Cost> {
        // With `-D` the node keeps the process ID, and with the filter no other system call stops it.
        let strace =
            ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-s", "0", "-e", "signal=none", "-e", FILE_CALLS, "-o"];
        self.start(strace.map(str::to_owned).into_iter().chain([self.trace.display().to_string()]).collect()).await?;
        self.settle(1).await?;
        Ok(self.cost_since(&Reading::default())?)
    }

    /// Waits until the node has been at rest for `seconds`, and reports that it has all its blobs.
    pub async fn settle(&self, seconds: u32) -> Measured<()> {
        let mut resting = 0;
        for _ in 0..REST_TIMEOUT.as_secs() {
            let before = meter::read(self.pid()?)?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            resting = if cpu_ms(before, meter::read(self.pid()?)?) > REST_CPU_MS { 0 } else { resting + 1 };
            if resting >= seconds {
                let status = self.cluster.status(0).await?;
                let mut members = status.groups.iter().flat_map(|group| &group.members);
                if members.all(|member| member.whole_to > 0 && member.missing_blobs == 0) {
                    return Ok(());
                }
            }
        }
        Err(format!("the node is still busy or lacks blobs after {REST_TIMEOUT:?}").into())
    }

    /// The cost of one of `times` runs of `work`.
    pub async fn repeat(&self, times: u32, work: impl AsyncFn(&Self) -> Measured<()>) -> Measured<Cost> {
        meter::reset_peak(self.pid()?)?;
        let before = Reading { usage: meter::read(self.pid()?)?, trace_len: std::fs::metadata(&self.trace)?.len() };
        for _ in 0..times {
            work(self).await?;
        }
        let (all, times) = (self.cost_since(&before)?, f64::from(times));
        Ok(Cost { file_operations: all.file_operations / times, cpu_ms: all.cpu_ms / times, ..all })
    }

    /// Asks for the node's view, for which it builds a new heartbeat.
    pub async fn heartbeat(&self) -> Measured<()> {
        Ok(self.peer.call(Request::View, Body::empty()).await.map(drop)?)
    }

    pub async fn status(&self) -> Measured<()> {
        let (code, output) = self.cluster.holdfast(0, &["cluster", "status"]).await?;
        if code == Some(0) { Ok(()) } else { Err(output.into()) }
    }

    pub async fn scrape(&self) -> Measured<()> {
        self.cluster.metric(0, "holdfast_blob_missing").await?.ok_or("the node exports no metrics")?;
        Ok(())
    }

    fn pid(&self) -> io::Result<u32> {
        self.cluster.nodes().find_map(|node| node.pid()).ok_or_else(|| io::Error::other("the node is not running"))
    }

    fn cost_since(&self, before: &Reading) -> io::Result<Cost> {
        let usage = meter::read(self.pid()?)?;
        let mut trace = std::fs::File::open(&self.trace)?;
        trace.seek(SeekFrom::Start(before.trace_len))?;
        let mut calls = 0_u64;
        for line in BufReader::new(trace).lines() {
            // A call that another thread has interrupted takes two lines.
            calls += u64::from(!line?.contains(" resumed>"));
        }
        let peak_mib = usage.peak_rss as f64 / f64::from(1 << 20);
        Ok(Cost { file_operations: calls as f64, cpu_ms: cpu_ms(before.usage, usage), peak_mib })
    }
}

/// The precise counter forgets threads that have ended, and the other one has steps of 10 ms.
fn cpu_ms(before: Usage, after: Usage) -> f64 {
    let precise = after.cpu_us.saturating_sub(before.cpu_us) as f64 / 1e3;
    precise.max((after.cpu_ms - before.cpu_ms).saturating_sub(20) as f64)
}
