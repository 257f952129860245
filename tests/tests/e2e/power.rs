//! Power cuts on real file systems: `FS_IOC_SHUTDOWN` without a flush of the journal, under a node's process, on a disk
//! of its own. Needs root and loop devices; where they are missing, the test says `skipped` and proves nothing.
//! `TEST_ROUNDS=200` produces the published results.

use std::time::{Duration, Instant};

use holdfast_tests::cluster::disk::{Disk, Kind};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::Failure;
use holdfast_tests::fault;
use holdfast_tests::history::gap::percentile;
use holdfast_tests::skip::Need;
use holdfast_tests::storm::{Storm, line, rounds};
use tempfile::TempDir;

type Test = Result<(), Failure>;

const SHARDS: usize = 4;
const BYTES: u64 = 4 << 30;
pub const KINDS: &str = "power-cut, cluster-power-cut";

/// A cluster whose nodes each have a disk that can lose power. The fields are dropped in this order.
pub struct ClusterOnDisks {
    pub cluster: Cluster,
    disks: Vec<Disk>,
    _images: TempDir,
}

impl ClusterOnDisks {
    /// Returns `None`, and reports the fault as skipped, if this machine cannot make such disks.
    pub async fn start(kind: Kind, options: Options) -> Result<Option<Self>, Failure> {
        let images = TempDir::with_prefix("holdfast-power-")?;
        let make = |at| Disk::make(images.path(), &format!("disk{at}"), kind, BYTES);
        let disks: Vec<Disk> = match (0..options.nodes).map(make).collect() {
            Ok(disks) => disks,
            Err(error) => {
                fault::skipped(Need::Loop(kind.name()), KINDS, &format!("power cuts on {kind:?}"), &error);
                return Ok(None);
            }
        };
        let data = disks.iter().enumerate().map(|(at, disk)| (at, disk.path().join("data"))).collect();
        let mut cluster = Cluster::lay_out(Options { data, ..options })?;
        for at in 0..disks.len() {
            let log = cluster.dir().join(format!("n{}.log", at + 1));
            cluster.node(at).log = log;
            cluster.node(at).start()?;
        }
        cluster.ready().await?;
        Ok(Some(Self { cluster, disks, _images: images }))
    }

    /// Cuts the power of `victims` at once, lets the rest go on if they are a majority, and brings the victims back.
    /// Returns the longest write outage.
    pub async fn cut(&mut self, storm: &Storm, victims: &[usize]) -> Result<Duration, Failure> {
        let began = Instant::now();
        for &at in victims {
            self.disks[at].cut()?;
            self.cluster.node(at).kill();
        }
        if victims.len() * 2 < self.disks.len() {
            storm.goes_on(began + Duration::from_millis(100), 100).await?;
        }
        for &at in victims {
            self.disks[at].restore()?;
            self.cluster.node(at).start()?;
        }
        self.cluster.ready().await?;
        storm.goes_on(Instant::now(), 100).await?;
        Ok(storm.longest_gap(began))
    }
}

async fn power_cuts(kind: Kind) -> Test {
    let Some(mut powered) = ClusterOnDisks::start(kind, Options::default()).await? else { return Ok(()) };
    let storm = Storm::start(&powered.cluster, SHARDS, |plan| plan.seed = 31).await?;
    let (mut one, mut all) = (Vec::new(), Vec::new());
    for round in 0..rounds(2) {
        let victim = match round % 2 {
            0 => powered.cluster.leader(1 + (round / 2 % SHARDS) as u32, Duration::from_secs(10)).await?,
            _ => round / 2 % 3,
        };
        one.push(powered.cut(&storm, &[victim]).await?);
        all.push(powered.cut(&storm, &[0, 1, 2]).await?);
    }
    fault::counted(KINDS, &format!("power cuts on {kind:?}"), (one.len() + 3 * all.len()) as u64, "disks cut")?;
    println!("{}", line(&format!("power of one node cut on {kind:?}"), &one));
    println!("{}", line(&format!("power of all nodes cut on {kind:?}"), &all));
    storm.judge(&mut powered.cluster).await?;
    assert!(percentile(&one, 99) < Duration::from_secs(6), "{one:?}");
    assert!(percentile(&all, 99) < Duration::from_secs(10), "{all:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_acknowledged_is_lost_when_ext4_loses_its_power() {
    if let Err(failure) = power_cuts(Kind::Ext4).await {
        panic!("{failure}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_acknowledged_is_lost_when_xfs_loses_its_power() {
    if let Err(failure) = power_cuts(Kind::Xfs).await {
        panic!("{failure}");
    }
}
