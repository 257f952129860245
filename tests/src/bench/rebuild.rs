//! Measures how long a dead disk takes to be rebuilt, in clusters of several sizes whose disks are equally slow and
//! equally full. Each node keeps its blobs on a loop device that a cgroup throttles, so this needs root.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use http::Method;
use tokio::time::sleep;

use super::Measured;
use super::load::{Case, Kind};
use super::subject::Subject;
use super::throttled::ThrottledDisks;
use crate::client::raw::{Call, Raw};
use crate::cluster::status::Status;
use crate::cluster::throttle::DiskThrottle;
use crate::cluster::{Cluster, Options};

const MIB: f64 = (1 << 20) as f64;
const OBJECT: u64 = 256 << 10;
/// With 2+1, a disk gets three fragments of 128 KiB for each of these: 24 MiB.
const OBJECTS_PER_NODE: u64 = 64;
/// Each disk holds three times as many.
const SHARDS_PER_NODE: u32 = 4;
/// The limit of each disk's reads, and of its writes. It is so low that the CPU is no limit.
const BYTES_PER_SECOND: u64 = 512 << 10;
const WITHIN: Duration = Duration::from_secs(150);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Prints a row for each of 6, 12 and 24 nodes whose number is `asked` for.
pub async fn table(options: &Options, asked: impl Fn(&str) -> bool) -> Measured<()> {
    println!("| Nodes | Lost | Disks that read | Disks that wrote | Most read from one | Time | Rate | Nodes' CPU |");
    println!("|---|---|---|---|---|---|---|---|");
    let mut rates = Vec::new();
    for nodes in [6, 12, 24].into_iter().filter(|nodes: &usize| asked(&nodes.to_string())) {
        let dir = tempfile::TempDir::with_prefix("holdfast-rebuild-")?;
        let throttled = ThrottledDisks::make(dir.path(), nodes)?;
        let mut options = Options { shards: SHARDS_PER_NODE * nodes as u32, ..throttled.options(options) };
        options.env.insert(0, ("HOLDFAST_ERASURE_DELAY".to_owned(), "0".to_owned()));
        let mut cluster = Cluster::start_with(options).await?;
        rates.push(measure(&mut cluster, &throttled).await?);
    }
    println!(
        "\nEach disk reads and writes at most {} KiB/s. The time begins with `cluster rebuild`.",
        BYTES_PER_SECOND >> 10
    );
    if rates.is_sorted() { Ok(()) } else { Err("a larger cluster was slower".into()) }
}

/// Prints a row, and returns the rate of the rebuild.
async fn measure(cluster: &mut Cluster, throttled: &ThrottledDisks) -> Measured<f64> {
    let ThrottledDisks { disks, throttles } = throttled;
    let mut subject = fill(cluster).await?;
    let before: Vec<u64> = disks.iter().map(|disk| uncached_bytes(disk.path())).collect::<Result<_, _>>()?;
    // The victim is the most average of the nodes without a vote in the root group, whose election would be timed too.
    let (status, mean) = (cluster.status(0).await?, before.iter().sum::<u64>() / before.len() as u64);
    let names: Vec<String> = cluster.nodes().map(|node| node.name.clone()).collect();
    let id = |at: usize| status.nodes.iter().find(|node| node.name == names[at]).map_or(0, |node| node.id);
    let candidates = (1..names.len()).filter(|at| !status.groups[0].voters.contains(&id(*at)));
    let victim = candidates.min_by_key(|at| before[*at].abs_diff(mean)).ok_or("there is no node to kill")?;
    let lost = id(victim);
    throttled.limit(&subject.pids, BYTES_PER_SECOND)?;
    cluster.node(victim).kill();
    subject.pids.remove(victim);
    until(cluster, "new leaders", |status| {
        let is_down = status.nodes.iter().any(|node| node.id == lost && !node.alive);
        is_down && status.groups.iter().all(|group| group.leader.is_some())
    })
    .await?;

    let cpu_ms = || Measured::Ok(subject.usage()?.iter().map(|usage| usage.cpu_ms).sum::<u64>());
    let (began, cpu_before) = (Instant::now(), cpu_ms()?);
    run(cluster, &["rebuild", &names[victim]]).await?;
    until(cluster, "the rebuild", |status| status.groups.iter().all(|group| !group.voters.contains(&lost))).await?;
    let (seconds, cpu_ms) = (began.elapsed().as_secs_f64(), cpu_ms()? - cpu_before);

    let read: Vec<u64> = throttles.iter().map(DiskThrottle::bytes_read).collect::<Result<_, _>>()?;
    let after: Vec<u64> = disks.iter().map(|disk| uncached_bytes(disk.path())).collect::<Result<_, _>>()?;
    let written: Vec<u64> = after.iter().zip(&before).map(|(after, before)| after.saturating_sub(*before)).collect();
    if written.iter().sum::<u64>() < before[victim] {
        return Err(format!("{} bytes were lost, but the disks have gained only {written:?}", before[victim]).into());
    }
    let active = |bytes: &[u64]| bytes.iter().filter(|bytes| **bytes >= OBJECT / 2).count();
    let (mib, most_read) = (before[victim] as f64 / MIB, read.iter().copied().max().unwrap_or(0) as f64 / MIB);
    println!(
        "| {} | {mib:.1} MiB | {} | {} | {most_read:.1} MiB | {seconds:.1} s | {:.2} MiB/s | {:.2} cores |",
        names.len(),
        active(&read),
        active(&written),
        mib / seconds,
        cpu_ms as f64 / 1e3 / seconds
    );
    Ok(mib / seconds)
}

/// Stores the objects as fragments, evenly over all shards.
async fn fill(cluster: &Cluster) -> Measured<Subject> {
    run(cluster, &["rebalance", "pause"]).await?;
    cluster.turn_erasure_on("2+1", WITHIN).await?;
    let subject = Subject::of(cluster, OBJECT);
    let create = Call::bucket(Method::PUT, &subject.target.bucket).header("x-holdfast-placement", "key");
    let created = Raw::new(&subject.target.gateways[0], cluster.keys().clone(), WITHIN).call(create).await?;
    if !created.status.is_success() {
        return Err(format!("cannot create a bucket: {}", created.text()).into());
    }
    let objects = OBJECTS_PER_NODE * cluster.len() as u64;
    subject.fill(&Case { kind: Kind::Get, size: OBJECT, clients: 1, objects, span: WITHIN, operations: None }).await?;
    let began = Instant::now();
    while cluster.settled(Some("2+1"), WITHIN).await?.coded_bytes < objects * OBJECT && began.elapsed() < WITHIN {
        sleep(POLL_INTERVAL).await;
    }
    Ok(subject)
}

async fn run(cluster: &Cluster, words: &[&str]) -> Measured<()> {
    match cluster.holdfast(0, &[&["cluster"], words].concat()).await? {
        (Some(0), _) => Ok(()),
        (_, said) => Err(said.into()),
    }
}

/// Polls seldom, because a status costs the first node CPU time. Prints the progress that it reports.
async fn until(cluster: &Cluster, what: &str, holds: impl Fn(&Status) -> bool) -> Measured<()> {
    let (began, mut printed) = (Instant::now(), BTreeSet::new());
    loop {
        let status = cluster.status(0).await?;
        if holds(&status) {
            return Ok(());
        }
        if let Some(line) = status.doing.iter().find(|line| line.starts_with("rebuilding"))
            && printed.insert(line.split(';').next().map(str::to_owned))
        {
            eprintln!("after {:.0} s: {line}", began.elapsed().as_secs_f64());
        }
        if began.elapsed() > WITHIN {
            return Err(format!("waited in vain for {what}: {:?}", status.problems).into());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The size of the blob files on a disk. They are evicted from the page cache, so that reads have to go to the device.
fn uncached_bytes(mount: &Path) -> std::io::Result<u64> {
    let entries = |dir: PathBuf| std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut bytes = 0;
    for path in entries(mount.to_owned()).filter(|dir| !dir.ends_with("staging")).flat_map(entries).flat_map(entries) {
        let file = std::fs::File::open(path)?;
        holdfast_replica::file::File::forget_cached(&file)?;
        bytes += file.metadata()?.len();
    }
    Ok(bytes)
}
