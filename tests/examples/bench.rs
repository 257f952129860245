//! `make bench`: starts three nodes on loopback, applies load, and prints its cost beside the machine's baselines.
//! Build both this program and the server in release mode.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "it measures the real thing")]

use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use holdfast_tests::bench::cache;
use holdfast_tests::bench::compare::{self, Comparison};
use holdfast_tests::bench::floor;
use holdfast_tests::bench::load::{self, Case, Kind};
use holdfast_tests::bench::report::{Cost, HEAD, Idle, Report, Row};
use holdfast_tests::bench::subject::Subject;
use holdfast_tests::bench::{
    blobs, erasure, events, folder, identities, kms, meter, peers, rebuild, replication, rewind, scale, sites,
    training, used,
};
use holdfast_tests::cluster::{Cluster, Options, binary};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// The load generator of Holdfast.
#[derive(Parser)]
struct Arguments {
    /// Run this benchmark instead of the standard cases.
    #[arg(value_enum)]
    figure: Option<Figure>,
    /// File to write the chart to.
    #[arg(long, default_value = "docs/results/cache.svg")]
    plot: PathBuf,
    /// Seconds per case.
    #[arg(
        long,
        default_value_t = 5.0,
        default_value_ifs = [
            ("figure", "events", "2"),
            ("figure", "erasure", "1"),
            ("figure", "kms", "0.75"),
            ("figure", "peers", "1"),
            ("figure", "rewind", "1"),
        ]
    )]
    seconds: f64,
    /// Only cases whose name contains one of these (`put-4KiB`, `get`, `-32`; for `events`: `cpu`, `latency`,
    /// `backlog`; for `replication`: `lag`, `distant`, `large`, `switch`; for `erasure`: `disk`, `get`, `down`, `put`,
    /// `latency`, `refill`; for `scale`: `blobs` or a row's name; for `rebuild`: `6`, `12`, `24`; for `identities`: `cluster`, `sites`; for `peers`
    /// a row's name, or `cp-http`, `cp-tls`, `cp-sse`, `tls-user`, `network`, `prefixes`, `parts`, `aws`).
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Also write the figures as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Sign bodies (SHA-256 at both ends) instead of UNSIGNED-PAYLOAD.
    #[arg(long)]
    sign_body: bool,
    /// `x-holdfast-read` of every request: strong, eventual or session.
    #[arg(long)]
    read: Option<String>,
    /// `x-holdfast-ack` of every request: majority, leader or all.
    #[arg(long)]
    ack: Option<String>,
    /// Number of shards.
    #[arg(long, default_value_t = 4)]
    shards: u32,
    /// Environment of the servers, `NAME=VALUE`.
    #[arg(long = "env")]
    environment: Vec<String>,
    /// Skip the cases with 64 MiB objects.
    #[arg(long)]
    no_large: bool,
    /// Skip measuring the machine's baseline speeds.
    #[arg(long)]
    no_floors: bool,
    /// Compare with another `holdfast` binary, alternating between the two for each case. `identities` measures it instead.
    #[arg(long)]
    against: Option<PathBuf>,
    /// The stores that `peers` compares with, if they are installed.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "minio,seaweedfs,garage,ceph")]
    peers: Vec<peers::Peer>,
    /// The size in MiB of the file that `aws s3 cp` copies in the main workloads of `peers`.
    #[arg(long, default_value_t = 512, value_parser = clap::value_parser!(u64).range(1..))]
    file_mib: u64,
    /// Rounds per binary or store in a comparison. Without `--only`, the minor workloads of `peers` get a third.
    #[arg(long, default_value_t = 10, default_value_ifs = [("figure", "peers", "7"), ("figure", "scale", "3")])]
    turns: usize,
    /// Seconds between filling and measuring in the first table of `scale`. CPU time in this pause counts as filling.
    #[arg(long, default_value_t = 60)]
    settle: u64,
    /// Rows that are created and deleted for the second table of `scale`.
    #[arg(long, default_value_t = 1_000_000)]
    deleted: u64,
    /// Blobs on the larger node in the third table of `scale`. The smaller one has 1,000.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    blobs: u64,
    /// How many of those blobs are uploaded through S3. The others are written into the data directory.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..))]
    uploads: u64,
    /// Seconds for which those two nodes are measured while idle.
    #[arg(long, default_value_t = 3600)]
    idle: u64,
    /// Keep their data directories here, and use them again in later runs.
    #[arg(long)]
    keep: Option<PathBuf>,
    /// Events in the backlog that `events` drains.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    backlog: u64,
    /// Objects that `rewind` deletes and restores.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(100..))]
    keys: u64,
}

/// A benchmark other than the standard cases.
#[derive(Clone, Copy, ValueEnum)]
enum Figure {
    /// Plot the read latency of each cache tier.
    Cache,
    /// Compare fragments with copies. With `PLOT=FILE`, plot disk use and latency while a cluster is coded.
    Erasure,
    /// Measure the CPU time and latency of bucket notifications, and how fast a backlog drains.
    Events,
    /// Compare the write rate into one folder on twelve throttled disks with three, and plot it. Requires root.
    Folder,
    /// Compare the cost of a change of the identities, and of a request, between 100 and 10,000 users.
    Identities,
    /// Compare the CPU time of SSE-KMS with that of SSE-S3. Requires `vault` in PATH.
    Kms,
    /// Compare CPU time, throughput and memory with MinIO, SeaweedFS, Garage and Ceph. With `PLOT=FILE`, plot them.
    Peers,
    /// Measure the time to rebuild a dead disk with 6, 12 and 24 nodes on throttled disks. Requires root.
    Rebuild,
    /// Measure the lag and speed of replication to a second cluster, and the write pause of a planned switch.
    Replication,
    /// Measure what a history adds to the CPU time of a PUT, and how many keys a rewind changes in a second.
    Rewind,
    /// Compare the cost of requests and of routine work with a cluster that holds far more data. Requires `strace`.
    Scale,
    /// Compare the cost of an idle pair of sites, of one change and of a planned switch with 10 and 10,000 buckets.
    Sites,
    /// Send the fixed load that `packaging/optimize` records for profile-guided optimization.
    Training,
}

fn cases(span: Duration) -> Vec<Case> {
    let case = |kind, size, clients, objects| Case { kind, size, clients, objects, span, operations: None };
    let mut all = Vec::new();
    for clients in [1, 32, 64] {
        all.push(case(Kind::Put, 4 * KIB, clients, 4000));
    }
    for kind in [Kind::Get, Kind::Head] {
        for clients in [1, 32, 64] {
            all.push(case(kind, 4 * KIB, clients, 4000));
        }
    }
    all.push(case(Kind::Mixed, 4 * KIB, 32, 4000));
    for (size, objects) in [(64 * KIB, 1000), (MIB, 200)] {
        for clients in [1, 32] {
            all.push(case(Kind::Put, size, clients, objects));
            all.push(case(Kind::Get, size, clients, objects));
        }
    }
    for clients in [1, 4] {
        all.push(case(Kind::Put, 64 * MIB, clients, 8));
        all.push(case(Kind::Get, 64 * MIB, clients, 8));
    }
    all.push(Case { operations: Some(128), span: span * 12, ..case(Kind::Put, 64 * MIB, 64, 64) });
    all.push(Case { operations: Some(50_000), span: span * 12, ..case(Kind::Create, KIB, 32, 50_000) });
    all.push(case(Kind::List, KIB, 1, 50_000));
    all.push(case(Kind::Parts, 8 * MIB, 10, 0));
    all
}

struct Bench {
    cluster: Cluster,
    subject: Subject,
    /// Object sizes that have been preloaded.
    filled: Vec<u64>,
}

impl Bench {
    /// Creates a bucket on `cluster` for the load that the arguments describe.
    async fn new(cluster: Cluster, arguments: &Arguments, largest: u64) -> Result<Self, Box<dyn Error>> {
        let mut subject = Subject::of(&cluster, largest);
        let target = &mut subject.target;
        target.sign_body = arguments.sign_body;
        target.headers.extend(arguments.read.clone().map(|mode| ("x-holdfast-read", mode)));
        target.headers.extend(arguments.ack.clone().map(|mode| ("x-holdfast-ack", mode)));
        subject.make_buckets().await?;
        Ok(Self { cluster, subject, filled: Vec::new() })
    }

    /// Preloads the objects that a case reads, unless they exist.
    async fn fill(&mut self, case: &Case) {
        if case.kind == Kind::Put || self.filled.contains(&case.size) {
            return;
        }
        self.filled.push(case.size);
        if case.kind != Kind::Create {
            let outcome = load::fill(&self.subject.target, case.size, case.objects).await;
            if outcome.errors > 0 {
                println!("filling for {}: {} errors, {:?}", case.name(), outcome.errors, outcome.first_error);
            }
        }
    }

    /// The total syncs of all nodes, if they export that metric.
    async fn syncs(&self) -> Option<f64> {
        let mut sum = None;
        for at in 0..self.subject.pids.len() {
            for name in ["holdfast_log_syncs_total", "holdfast_blob_syncs_total"] {
                if let Ok(Some(count)) = self.cluster.metric(at, name).await {
                    sum = Some(sum.unwrap_or(0.0) + count);
                }
            }
        }
        sum
    }

    async fn run(&self, case: &Case) -> Result<Row, Box<dyn Error>> {
        let warm = Case { span: Duration::from_millis(500), operations: Some(200), ..case.clone() };
        if case.kind != Kind::Create && case.size < MIB {
            load::run(&self.subject.target, &warm).await;
        }
        for &pid in &self.subject.pids {
            meter::reset_peak(pid)?;
        }
        let (before, syncs) = (self.subject.usage()?, self.syncs().await);
        let device = meter::device_written(self.cluster.dir());
        let outcome = load::run(&self.subject.target, case).await;
        let after = self.subject.usage()?;
        let syncs = self.syncs().await.zip(syncs).map(|(after, before)| after - before);
        let written = meter::device_written(self.cluster.dir()).zip(device).map(|(after, before)| after - before);
        Ok(Row::new(case, &outcome, &Cost { before, after, written, syncs }))
    }
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Arguments::parse();
    let environment = arguments.environment.iter().filter_map(|pair| pair.split_once('='));
    let options = Options {
        shards: arguments.shards,
        env: environment.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        ..Options::default()
    };
    let span = Duration::try_from_secs_f64(arguments.seconds)?;
    let asked = |name: &str| arguments.only.is_empty() || arguments.only.iter().any(|part| name.contains(part));
    let is_chosen = |name: &str, size: u64| asked(name) && (!arguments.no_large || size < 64 * MIB);
    let plot = std::env::var_os("PLOT").map(PathBuf::from);
    let chosen: Vec<Case> = match arguments.figure {
        None => cases(span).into_iter().filter(|case| is_chosen(&case.name(), case.size)).collect(),
        Some(Figure::Cache) => return cache::draw(&arguments.plot).await,
        Some(Figure::Erasure) => return erasure::table(&options, span, plot.as_deref(), asked).await,
        Some(Figure::Events) => {
            if asked("cpu") {
                events::cpu(&options, arguments.against.clone(), span, arguments.turns).await?;
            }
            if asked("latency") {
                events::latency(&options).await?;
            }
            if asked("backlog") {
                events::backlog(&options, arguments.backlog).await?;
            }
            return Ok(());
        }
        Some(Figure::Folder) => {
            return folder::table(&options, &plot.unwrap_or_else(|| "docs/results/folder.svg".into())).await;
        }
        Some(Figure::Identities) => {
            let measured = arguments.against.clone().map_or_else(binary::find, Ok)?;
            return identities::table(&measured, &options, arguments.turns, asked).await;
        }
        Some(Figure::Kms) => return kms::table(&options, span, arguments.turns).await,
        Some(Figure::Peers) => {
            let plan = peers::Plan {
                options,
                old: arguments.against.clone(),
                peers: arguments.peers.clone(),
                span,
                file_mib: arguments.file_mib,
                turns: arguments.turns,
                minor_turns: if arguments.only.is_empty() { arguments.turns.div_ceil(3) } else { arguments.turns },
                has_floors: !arguments.no_floors,
                plot,
            };
            return peers::table(&plan, is_chosen).await;
        }
        Some(Figure::Rebuild) => return rebuild::table(&options, asked).await,
        Some(Figure::Replication) => return replication::table(&options, asked).await,
        Some(Figure::Rewind) => return rewind::table(&options, span, arguments.turns, arguments.keys).await,
        Some(Figure::Sites) => return sites::table(&options).await,
        Some(Figure::Training) => return training::run(options).await,
        Some(Figure::Scale) => {
            let schedule =
                scale::Schedule { span, turns: arguments.turns, settle: Duration::from_secs(arguments.settle) };
            for (row, shape) in scale::SHAPES.iter().filter(|shape| asked(shape.name)).enumerate() {
                if row == 0 {
                    println!("{}", scale::HEAD);
                }
                scale::print(shape, schedule, &options).await?;
            }
            for (row, history) in used::HISTORIES.into_iter().filter(|(name, _)| asked(name)).enumerate() {
                if row == 0 {
                    println!("\n{}", used::HEAD);
                }
                used::print(history, arguments.deleted, arguments.turns, &options).await?;
            }
            if asked("blobs") {
                let plan = blobs::Plan {
                    blobs: arguments.blobs,
                    uploads: arguments.uploads,
                    idle: Duration::from_secs(arguments.idle),
                    turns: arguments.turns,
                    keep: arguments.keep.clone(),
                };
                blobs::table(&plan, &options).await?;
            }
            return Ok(());
        }
    };

    let cluster = Cluster::start_with(options.clone()).await?;
    let floors = match arguments.no_floors {
        true => None,
        false => Some(floor::measure(cluster.dir())?),
    };
    if let Some(floors) = &floors {
        println!("{floors}");
    }
    let largest = chosen.iter().map(|case| case.size).max().unwrap_or(0);
    if let Some(program) = &arguments.against {
        let other = Cluster::start_of(program.clone(), options).await?;
        let other = Bench::new(other, &arguments, largest).await?;
        return against(Bench::new(cluster, &arguments, largest).await?, other, &chosen, arguments.turns).await;
    }
    let mut bench = Bench::new(cluster, &arguments, largest).await?;

    // Groups quiesce a few seconds after their last write.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let (before, span) = (bench.subject.usage()?, Duration::from_secs(10));
    tokio::time::sleep(span).await;
    let idle = Idle::new(&before, &bench.subject.usage()?, span);
    println!("{idle}\n{HEAD}");

    let mut rows = Vec::new();
    for case in &chosen {
        bench.fill(case).await;
        let row = bench.run(case).await?;
        println!("{row}");
        rows.push(row);
    }
    let wrong: u64 = rows.iter().map(|row| row.wrong).sum();
    if let (Some(path), Some(floors)) = (arguments.json, floors) {
        std::fs::write(path, serde_json::to_vec_pretty(&Report { floors, idle, rows })?)?;
    }
    if wrong > 0 {
        return Err(format!("{wrong} bodies with wrong bytes").into());
    }
    Ok(())
}

/// Runs every case on both binaries, alternating which goes first.
async fn against(mut own: Bench, mut other: Bench, cases: &[Case], turns: usize) -> Result<(), Box<dyn Error>> {
    println!("{}", compare::HEAD);
    for case in cases {
        own.fill(case).await;
        other.fill(case).await;
        let mut rows = Vec::new();
        for turn in 0..turns {
            rows.push(if turn % 2 == 0 {
                let row = own.run(case).await?;
                (row, other.run(case).await?)
            } else {
                let row = other.run(case).await?;
                (own.run(case).await?, row)
            });
        }
        if let Some(row) = rows.iter().flat_map(|(own, other)| [own, other]).find(|row| row.wrong + row.errors > 0) {
            println!("{}: some responses were wrong: {:?}", case.name(), row.first_error);
        }
        println!("{}", Comparison::new(case.name(), rows));
    }
    Ok(())
}
