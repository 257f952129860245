//! Measures bucket notifications: what they add to a PUT, how soon they arrive, and how fast a backlog drains. The
//! clients and the webhook run in this process, on the same cores as the nodes; only the nodes' CPU time is counted.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::compare::quartiles;
use super::load::{Case, Kind};
use super::paced::{self, PacedPuts, RATE, TOTAL};
use super::subject::Subject;
use super::{Measured, meter};
use crate::client::checked;
use crate::cluster::{Cluster, Options};
use crate::webhook::{self, ARRIVES_WITHIN, Arrival, Webhook};

/// The object size in bytes.
const SIZE: u64 = 4096;
/// The object size of the backlog. An event's cost does not depend on it.
const SMALL: u64 = 100;
const CLIENTS: u32 = 32;
const TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster with the bucket of the load.
struct Side {
    cluster: Cluster,
    subject: Subject,
}

impl Side {
    async fn of(cluster: Cluster) -> Measured<Self> {
        let subject = Subject::of(&cluster, SIZE);
        subject.make_buckets().await?;
        Ok(Self { cluster, subject })
    }

    async fn start(options: &Options) -> Measured<Self> {
        Self::of(Cluster::start_with(options.clone()).await?).await
    }

    async fn keeping(options: &Options) -> Measured<Self> {
        let side = Self::start(options).await?;
        let command = ["bucket", "changes", &side.subject.target.bucket, "--keep", "1d"];
        let (code, said) = side.cluster.holdfast(0, &command).await?;
        if code == Some(0) { Ok(side) } else { Err(said.into()) }
    }

    async fn notifying(options: &Options, webhook: &Webhook) -> Measured<Self> {
        let side = Self::start(options).await?;
        let bucket = &side.subject.target.bucket;
        webhook.add_to(&side.cluster, "hook", bucket, &[]).await?;
        checked::send(&mut paced::client(&side.cluster, 0), webhook::all_writes(bucket, "hook")).await?;
        Ok(side)
    }

    fn cpu_ms(&self) -> Measured<u64> {
        Ok(self.subject.usage()?.iter().map(|usage| usage.cpu_ms).sum())
    }

    /// The highest resident memory of any node since the last call, in MiB.
    fn take_peak_mib(&self) -> Measured<u64> {
        let peak = self.subject.usage()?.iter().map(|usage| usage.peak_rss >> 20).max().unwrap_or(0);
        self.subject.pids.iter().try_for_each(|&pid| meter::reset_peak(pid))?;
        Ok(peak)
    }
}

/// Prints the CPU time of a PUT without a feed, with one, and with a webhook, each on its own cluster. The clusters
/// take turns. Ratios are to the first row, which is the binary `against` if there is one.
pub async fn cpu(options: &Options, against: Option<PathBuf>, span: Duration, turns: usize) -> Measured<()> {
    let arrived = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&arrived);
    let count = move |arrival: Arrival| {
        counter.fetch_add(arrival.json["Records"].as_array().map_or(0, Vec::len) as u64, Ordering::Relaxed);
    };
    let webhook = Webhook::observed_by(count).await?;
    let mut sides = Vec::new();
    if let Some(program) = against {
        sides.push(("the other binary", Side::of(Cluster::start_of(program, options.clone()).await?).await?));
    }
    sides.push(("no feed", Side::start(options).await?));
    sides.push(("a feed", Side::keeping(options).await?));
    sides.push(("a feed and a webhook", Side::notifying(options, &webhook).await?));

    let case = Case { kind: Kind::Put, size: SIZE, clients: CLIENTS, objects: 4000, span, operations: None };
    let (count, mut sent) = (sides.len(), 0);
    let (mut costs, mut rates) = (vec![Vec::new(); count], vec![Vec::new(); count]);
    // The first turn is a warm-up, and each turn begins with another cluster.
    for turn in 0..=turns {
        for at in (0..count).map(|step| (turn + step) % count) {
            let side = &mut sides[at].1;
            let before = side.cpu_ms()?;
            let row = side.subject.run(&case).await?;
            // The delivery of a turn's events counts towards that turn.
            sent += if at == count - 1 { row.operations } else { 0 };
            until_arrived(sent, || arrived.load(Ordering::Relaxed)).await?;
            if turn > 0 {
                costs[at].push((side.cpu_ms()? - before) as f64 * 1e3 / row.operations as f64);
                rates[at].push(row.ops_per_s);
            }
        }
    }
    println!("| {} | µs of CPU (quartiles) | ratio (quartiles) | PUTs a second |\n|---|---|---|---|", case.name());
    for (at, (name, _)) in sides.iter().enumerate() {
        let [low, cost, high] = quartiles(costs[at].clone());
        let [least, ratio, most] = quartiles(costs[at].iter().zip(&costs[0]).map(|(own, first)| own / first).collect());
        let [_, rate, _] = quartiles(rates[at].clone());
        println!("| {name} | {cost:.0} ({low:.0}-{high:.0}) | {ratio:.3} ({least:.3}-{most:.3}) | {rate:.0} |");
    }
    Ok(())
}

/// Prints the time from a PUT's response to the arrival of its event, at a fixed rate of PUTs. An event that overtakes
/// the response counts as zero.
pub async fn latency(options: &Options) -> Measured<()> {
    let webhook = Webhook::start().await?;
    let side = Side::notifying(options, &webhook).await?;
    let puts = PacedPuts::run(&side.cluster, &side.subject.target.bucket).await?;

    // Of a repeated event, the first arrival counts.
    let arrivals = || -> HashMap<String, Instant> {
        let keys = |arrival: &Arrival| arrival.records().map(|it| (it.key(), arrival.time)).collect::<Vec<_>>();
        webhook.arrivals().iter().rev().flat_map(keys).collect()
    };
    // Copying the arrivals takes CPU time, so let the last events arrive first.
    tokio::time::sleep(Duration::from_secs(1)).await;
    until_arrived(TOTAL.into(), || arrivals().len() as u64).await?;
    let ([p50, p99, max], rate) = (puts.delays(&arrivals())?, puts.rate);
    println!(
        "From the 200 to the webhook, {TOTAL} PUTs at {rate:.0} a second: p50 {p50:.1} ms, p99 {p99:.1} ms, max {max:.1} ms"
    );
    Ok(())
}

/// The objects of a backlog whose events have arrived.
struct Seen {
    by_number: Vec<bool>,
    distinct: u64,
}

impl Seen {
    fn add(&mut self, arrival: &Arrival) {
        for record in arrival.json["Records"].as_array().into_iter().flatten() {
            let number = record["s3"]["object"]["key"].as_str().and_then(|key| key.rsplit('-').next()?.parse().ok());
            if let Some(seen) = number.and_then(|number: usize| self.by_number.get_mut(number)) {
                self.distinct += u64::from(!std::mem::replace(seen, true));
            }
        }
    }
}

/// Writes `events` objects while the webhook is down, and prints how fast and in how much memory their events drain.
pub async fn backlog(options: &Options, events: u64) -> Measured<()> {
    let seen = Arc::new(Mutex::new(Seen { by_number: vec![false; events as usize], distinct: 0 }));
    let shared = Arc::clone(&seen);
    let webhook = Webhook::observed_by(move |arrival| shared.lock().add(&arrival)).await?;
    let side = Side::notifying(options, &webhook).await?;
    webhook.down().await;
    let case =
        Case { kind: Kind::Create, size: SMALL, clients: CLIENTS, objects: events, span: TIMEOUT, operations: None };
    let put_rate = side.subject.fill(&case).await?.ops_per_s;
    let filling = side.take_peak_mib()?;

    webhook.up().await?;
    let up = Instant::now();
    until_arrived(1, || seen.lock().distinct).await?;
    let (began, cpu_before, mut peaks) = (Instant::now(), side.cpu_ms()?, Vec::new());
    for quarter in 1..=4 {
        until_arrived(events * quarter / 4, || seen.lock().distinct).await?;
        peaks.push(side.take_peak_mib()?);
    }
    let (took, cpu_us) = (began.elapsed(), (side.cpu_ms()? - cpu_before) as f64 * 1e3 / events as f64);
    let rate = events as f64 / took.as_secs_f64();
    println!(
        "A backlog of {events} began to drain {:.0?} after the webhook returned, and took {took:.1?}: {rate:.0} events a \
         second, {cpu_us:.0} µs of CPU each.\nThat is {:.1} times the {put_rate:.0} PUTs a second ({SMALL} bytes, as \
         fast as possible) that built it, and {:.0} times {RATE} a second.\nPeak memory of a node: {filling} MiB while \
         filling, {peaks:?} MiB in the four quarters of draining.",
        began - up,
        rate / put_rate,
        rate / f64::from(RATE),
    );
    Ok(())
}

/// Waits until `arrived` reaches `wanted`, for as long as it keeps rising.
async fn until_arrived(wanted: u64, arrived: impl Fn() -> u64) -> Measured<()> {
    let (mut count, mut rose) = (arrived(), Instant::now());
    while count < wanted {
        tokio::time::sleep(Duration::from_millis(10)).await;
        match arrived() {
            now if now > count => (count, rose) = (now, Instant::now()),
            _ if rose.elapsed() > ARRIVES_WITHIN => return Err(format!("{count} of {wanted} events arrived").into()),
            _ => {}
        }
    }
    Ok(())
}
