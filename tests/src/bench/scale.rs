//! Measures whether operations cost more in a cluster with a hundred times as much data, alternating between two
//! clusters.

use futures::future::try_join;
use hdrhistogram::Histogram;
use std::cell::Cell;
use std::time::{Duration, Instant};

use super::Measured;
use super::compare::quartiles;
use super::load::{self, Case, Kind, Target};
use super::subject::Subject;
use crate::cluster::{Cluster, Options, READY_WITHIN};

/// Object size in bytes. It is small because the number of rows is what matters.
const SIZE: u64 = 100;
/// Size of the objects that are written during a split.
const PUT: u64 = 4096;
/// A cluster is idle in a second in which its nodes together use no more CPU time than this.
const IDLE_CPU_MS: u64 = 80;

/// The contents of the larger cluster. Each bucket has one prefix and so uses one shard, which is the worst case.
pub struct Shape {
    /// The dimension that is scaled up.
    pub name: &'static str,
    objects: u64,
    buckets: u64,
}

pub const SHAPES: [Shape; 3] = [
    Shape { name: "100,000 objects in a folder", objects: 100_000, buckets: 1 },
    Shape { name: "10,000 buckets", objects: 100_000, buckets: 10_000 },
    Shape { name: "a million objects", objects: 1_000_000, buckets: 1 },
];

pub const HEAD: &str = "µs of CPU per operation: 1 % of the data → all data (ratio)\n\n\
    | | filling | get | list | put | delete | start, ms | memory, MiB |\n|---|---|---|---|---|---|---|---|";

/// How long each measurement lasts, and how often it is taken.
#[derive(Clone, Copy)]
pub struct Schedule {
    pub span: Duration,
    pub turns: usize,
    /// The pause after filling. Without one, the first measurements include the compactions that the fill has left, and
    /// startup loads the IDs of the last minute's requests. Both follow the write rate, not the amount of data.
    pub settle: Duration,
}

/// Prints the row of a shape and, if it has one bucket, the cost of splitting its shard.
pub async fn print(shape: &Shape, Schedule { span, turns, settle }: Schedule, options: &Options) -> Measured<()> {
    let large = Cluster::start_with(options.clone()).await?;
    let mut clusters = [Cluster::start_with(options.clone()).await?, large];
    let mut subjects = clusters.each_ref().map(|cluster| Subject::of(cluster, PUT));
    let parts = [100, 1];
    let case = |kind, at: usize| Case {
        kind,
        size: SIZE,
        clients: if kind == Kind::List { 1 } else { 32 },
        objects: shape.objects / parts[at],
        span,
        // Use most of the smaller cluster's objects.
        operations: (kind == Kind::Delete).then_some(shape.objects / parts[0] / (turns as u64 + 1)),
    };
    let mut filling = [0.0; 2];
    for (at, subject) in subjects.iter_mut().enumerate() {
        (subject.target.buckets, subject.target.directories) = (shape.buckets.div_ceil(parts[at]), 1);
        subject.make_buckets().await?;
        filling[at] = subject.fill(&case(Kind::Create, at)).await?.cpu_us_per_op;
    }
    let deferred = busy_cpu_us(&subjects, settle).await?;
    let mut figures = vec![[0, 1].map(|at| filling[at] + deferred[at] / (shape.objects / parts[at]) as f64)];
    for kind in [Kind::Get, Kind::List, Kind::Put, Kind::Delete] {
        figures.push(medians(turns, async |at| Ok(subjects[at].run(&case(kind, at)).await?.cpu_us_per_op)).await?);
    }
    let peak =
        |at: usize| subjects[at].usage().map(|all| all.iter().map(|usage| usage.peak_rss >> 20).max().unwrap_or(0));
    let memory = [peak(0)? as f64, peak(1)? as f64];
    figures.extend([medians(turns, async |at| restart(&mut clusters[at]).await).await?, memory]);
    let cells: Vec<_> =
        figures.iter().map(|[small, large]| format!("{small:.0} → {large:.0} ({:.1})", large / small)).collect();
    println!("| {} | {} |", shape.name, cells.join(" | "));
    if shape.buckets == 1 {
        for (cluster, subject) in clusters.iter_mut().zip(&mut subjects) {
            cluster.ready().await?;
            println!("{}", split(cluster, options.shards, &mut subject.target).await?);
        }
    }
    Ok(())
}

/// Waits for `span`, and returns the CPU time that each side used in the seconds in which it was not idle.
async fn busy_cpu_us(subjects: &[Subject; 2], span: Duration) -> Measured<[f64; 2]> {
    let used_ms = |at: usize| subjects[at].usage().map(|all| all.iter().map(|usage| usage.cpu_ms).sum::<u64>());
    let mut busy = [0.0; 2];
    for _ in 0..span.as_secs() {
        let before = [used_ms(0)?, used_ms(1)?];
        tokio::time::sleep(Duration::from_secs(1)).await;
        for at in 0..2 {
            let ms = used_ms(at)? - before[at];
            busy[at] += if ms > IDLE_CPU_MS { ms as f64 * 1e3 } else { 0.0 };
        }
    }
    Ok(busy)
}

/// Splits the shard that holds the data, while clients write to it continuously.
async fn split(cluster: &Cluster, shards: u32, target: &mut Target) -> Measured<String> {
    let command = async |words: &[&str]| -> Measured<String> {
        let (code, said) = cluster.holdfast(0, &[&["cluster", "split"], words].concat()).await?;
        if code == Some(0) { Ok(said) } else { Err(said.into()) }
    };
    let mut holder = None;
    for shard in (1..=shards).map(|shard| shard.to_string()) {
        let said = command(&[&shard, "--dry-run"]).await?;
        holder = holder.or((!said.contains("about 0 ")).then_some((shard, said)));
    }
    let (shard, halves) = holder.ok_or("all shards are empty")?;
    let rest = async {
        tokio::time::sleep(Duration::from_secs(10)).await;
        Ok(())
    };
    let before = p99_ms(target, rest).await?;
    let began = Instant::now();
    let during = p99_ms(target, command(&[&shard])).await?;
    Ok(format!(
        "  {}: {:.0?}, cutover {:?} ms; p99 of a 4 KiB PUT {during:.1} ms, before {before:.1}",
        halves.trim(),
        began.elapsed(),
        cluster.cuts()
    ))
}

/// The p99 latency of PUTs from one client per gateway, until `event` completes.
async fn p99_ms<T>(target: &mut Target, event: impl Future<Output = Measured<T>>) -> Measured<f64> {
    let (clients, span) = (target.gateways.len() as u32, Duration::from_millis(500));
    let case = Case { kind: Kind::Create, size: PUT, clients, objects: 0, span, operations: None };
    let over = Cell::new(false);
    let putting = async {
        let mut latency = Histogram::<u64>::new(3)?;
        while !over.get() {
            let outcome = load::run(target, &case).await;
            outcome.first_error.map_or(Ok(()), Err)?;
            target.first += outcome.operations;
            latency += outcome.latency;
        }
        Ok(latency.value_at_quantile(0.99) as f64 / 1e3)
    };
    Ok(try_join(putting, async { event.await.map(|_| over.set(true)) }).await?.0)
}

/// The median of `turns` measurements of each of two sides, taken alternately.
pub(super) async fn medians(turns: usize, mut measure: impl AsyncFnMut(usize) -> Measured<f64>) -> Measured<[f64; 2]> {
    let mut figures = [Vec::new(), Vec::new()];
    for at in [0, 1, 1, 0].into_iter().cycle().take(2 * turns) {
        figures[at].push(measure(at).await?);
    }
    Ok(figures.map(|figures| quartiles(figures)[1]))
}

/// Milliseconds from a node's start until it is ready.
async fn restart(cluster: &mut Cluster) -> Measured<f64> {
    cluster.node(2).terminate(READY_WITHIN).await?;
    let began = Instant::now();
    cluster.node(2).start()?;
    cluster.node_ready(2).await?;
    Ok(began.elapsed().as_secs_f64() * 1e3)
}
