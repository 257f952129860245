//! Measures how writes into one folder spread over twelve throttled disks, against three such disks.

use std::cell::Cell;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use http::Method;
use tokio::time::sleep;

use super::Measured;
use super::subject::Subject;
use super::throttled::ThrottledDisks;
use crate::client::raw::{Call, Raw};
use crate::cluster::disk::Disk;
use crate::cluster::{Cluster, Options};
use crate::plot::{self, Line, Panel};

const MIB: f64 = (1 << 20) as f64;
/// The limit of each disk's reads, and of its writes. It is so low that the CPU is no limit.
const BYTES_PER_SECOND: u64 = 512 << 10;
/// A little more than `inline-max`, so that the bodies go to the throttled disks.
const OBJECT: usize = 96 << 10;
/// Clients are added while the slowest PUT of an interval stays within the latency, and removed otherwise. A fixed number
/// would either leave twelve disks idle or run into timeouts on three.
const CLIENTS_MIN: usize = 6;
const CLIENTS_MAX: usize = 48;
const LATENCY_MAX: Duration = Duration::from_secs(3);
const ADJUST_INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(30);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// The length of the runs with three and with twelve disks.
const SHORT_RUN: Duration = Duration::from_secs(90);
const LONG_RUN: Duration = Duration::from_secs(300);
/// The final rate is that of so many samples.
const FINAL_SAMPLES: usize = 6;
/// The final rate of twelve disks must be this multiple of that of three.
const AIM: f64 = 3.0;
/// The best rate is that of so many samples in a row.
const BEST_SAMPLES: usize = 3;

/// The state of a run at one time.
struct Sample {
    seconds: f64,
    /// The PUTs that have succeeded so far.
    stored: u64,
    /// The MiB in use on each disk.
    used: Vec<f64>,
}

struct Run {
    samples: Vec<Sample>,
    failed: u64,
    shards: usize,
    cores: f64,
}

/// The PUTs per second between the first and the last of `samples`.
fn rate(samples: &[Sample]) -> f64 {
    let [first, .., last] = samples else { return 0.0 };
    (last.stored - first.stored) as f64 / (last.seconds - first.seconds)
}

impl Run {
    fn final_rate(&self) -> f64 {
        rate(&self.samples[self.samples.len().saturating_sub(FINAL_SAMPLES + 1)..])
    }

    fn best_rate(&self) -> f64 {
        self.samples.windows(BEST_SAMPLES + 1).map(rate).fold(0.0, f64::max)
    }

    fn rate_line(&self, name: &str, unit: f64) -> Line {
        let points = self.samples.windows(2).map(|pair| (pair[1].seconds, rate(pair) / unit));
        Line { name: name.to_owned(), points: points.collect() }
    }

    fn usage_line(&self, disk: usize) -> Line {
        let points = self.samples.iter().map(|sample| (sample.seconds, sample.used[disk]));
        Line { name: String::new(), points: points.collect() }
    }
}

/// Prints a row for each cluster, and draws both into the file `plot`.
pub async fn table(options: &Options, plot: &Path) -> Measured<()> {
    let three = measure(options, 3, SHORT_RUN).await?;
    let twelve = measure(options, 12, LONG_RUN).await?;
    let unit = three.final_rate();
    if unit == 0.0 {
        return Err("no PUT succeeded on three disks".into());
    }

    println!(
        "| Disks | Write rate in the best 30 s | In the last minute | Shards at the end | Failed PUTs | Nodes' CPU |"
    );
    println!("|---|---|---|---|---|---|");
    for (disks, run) in [(3, &three), (12, &twelve)] {
        let Run { failed, shards, cores, .. } = run;
        let best = run.best_rate() / unit;
        println!(
            "| {disks} | {best:.2} × | {:.2} × | {shards} | {failed} | {cores:.2} cores |",
            run.final_rate() / unit
        );
    }
    let part = 100.0 * unit * OBJECT as f64 / BYTES_PER_SECOND as f64;
    println!("\nEach disk writes at most {} KiB/s. Three disks took {part:.0} % of that.", BYTES_PER_SECOND >> 10);

    let rates = vec![twelve.rate_line("12 disks", unit), three.rate_line("3 disks", unit)];
    let usages = (0..12).map(|disk| twelve.usage_line(disk)).collect();
    let panels = [
        Panel { title: "Write rate into one folder, relative to three disks".to_owned(), lines: rates },
        Panel { title: "Usage of each of the twelve disks, MiB".to_owned(), lines: usages },
    ];
    std::fs::write(plot, plot::svg(&panels, &[]))?;
    if twelve.final_rate() < AIM * unit {
        return Err(format!("twelve disks did not reach {AIM} times the rate of three").into());
    }
    Ok(())
}

async fn measure(options: &Options, nodes: usize, span: Duration) -> Measured<Run> {
    let dir = tempfile::TempDir::with_prefix("holdfast-folder-")?;
    let throttled = ThrottledDisks::make(dir.path(), nodes)?;
    let cluster = Cluster::start_with(throttled.options(options)).await?;
    let subject = Subject::of(&cluster, OBJECT as u64);
    subject.make_buckets().await?;
    throttled.limit(&subject.pids, BYTES_PER_SECOND)?;

    let cpu_ms = || Measured::Ok(subject.usage()?.iter().map(|usage| usage.cpu_ms).sum::<u64>());
    let cpu_before = cpu_ms()?;
    let counts = Counts::default();
    let samples = tokio::select! {
        samples = sample(&throttled.disks, &counts, span) => samples?,
        () = adjust_clients(&counts) => unreachable!("it never stops"),
        _ = join_all((0..CLIENTS_MAX).map(|client| write(&subject, client, &counts))) => unreachable!("clients never stop"),
    };

    let cores = (cpu_ms()? - cpu_before) as f64 / 1e3 / span.as_secs_f64();
    let shards = cluster.status(0).await?.groups.len() - 1;
    Ok(Run { samples, failed: counts.failed.get(), shards, cores })
}

#[derive(Default)]
struct Counts {
    stored: Cell<u64>,
    failed: Cell<u64>,
    /// The number of clients that write.
    clients: Cell<usize>,
    /// The slowest PUT that has ended since that number was adjusted.
    slowest: Cell<Option<Duration>>,
}

async fn adjust_clients(counts: &Counts) {
    loop {
        let has_time_left = counts.slowest.take().is_some_and(|slowest| slowest < LATENCY_MAX);
        let clients = if has_time_left { counts.clients.get() + 2 } else { counts.clients.get().saturating_sub(2) };
        counts.clients.set(clients.clamp(CLIENTS_MIN, CLIENTS_MAX));
        sleep(ADJUST_INTERVAL).await;
    }
}

/// Writes the keys of an image registry, one after the other.
async fn write(subject: &Subject, client: usize, counts: &Counts) {
    let target = &subject.target;
    let mut raw = Raw::new(&target.gateways[client % target.gateways.len()], target.keys.clone(), TIMEOUT);
    let body = Bytes::from(vec![client as u8; OBJECT]);
    for number in 0..u64::MAX {
        while client >= counts.clients.get() {
            sleep(ADJUST_INTERVAL / 4).await;
        }

        let began = Instant::now();
        let key = format!("docker/registry/v2/blobs/{client}-{number}/data");
        let reply = raw.call(Call::object(Method::PUT, &target.bucket_of(0), &key).body(body.clone())).await;
        counts.slowest.set(counts.slowest.get().max(Some(began.elapsed())));
        if reply.is_ok_and(|reply| reply.status.is_success()) {
            counts.stored.set(counts.stored.get() + 1);
        } else {
            counts.failed.set(counts.failed.get() + 1);
            sleep(Duration::from_millis(100)).await;
        }
    }
}

async fn sample(disks: &[Disk], counts: &Counts, span: Duration) -> Measured<Vec<Sample>> {
    let began = Instant::now();
    let mut samples = Vec::new();
    loop {
        let used = disks.iter().map(used_mib).collect::<Result<_, _>>()?;
        samples.push(Sample { seconds: began.elapsed().as_secs_f64(), stored: counts.stored.get(), used });
        if began.elapsed() >= span {
            return Ok(samples);
        }
        sleep(SAMPLE_INTERVAL).await;
    }
}

fn used_mib(disk: &Disk) -> std::io::Result<f64> {
    let space = rustix::fs::statvfs(disk.path())?;
    Ok(((space.f_blocks - space.f_bfree) * space.f_frsize) as f64 / MIB)
}
