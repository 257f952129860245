//! Disks that fail and machines that lose power under load, on three machines with two real disks each and 4+2.

use std::time::Instant;

use holdfast_tests::fault;
use holdfast_tests::storm::{Storm, line, rounds};

use super::*;

const MACHINES: usize = 3;
const DISKS: usize = 2;
const SHARDS: u32 = 2;
const DISK_BYTES: u64 = 4 << 30;

/// The fields are dropped in this order, so that the processes end before their disks go.
struct Machines {
    cluster: Cluster,
    /// The disks of each machine.
    disks: Vec<Vec<Disk>>,
    images: tempfile::TempDir,
}

fn make_disk(images: &Path, machine: usize, number: usize) -> std::io::Result<Disk> {
    let directory = images.join(machine.to_string());
    fs::create_dir_all(&directory)?;
    Disk::make(&directory, &format!("disk{number}"), Kind::Ext4, DISK_BYTES)
}

impl Machines {
    async fn start(images: tempfile::TempDir, disks: Vec<Vec<Disk>>) -> Result<Self, Failure> {
        let mut cluster = Cluster::lay_out(Options { nodes: MACHINES, shards: SHARDS, ..Options::default() })?;
        for (at, own) in disks.iter().enumerate() {
            set(&mut cluster, at, "DISKS", list(&own.iter().map(Disk::path).collect::<Vec<_>>()));
            set(&mut cluster, at, "REPLICAS", (MACHINES * DISKS).to_string());
            set(&mut cluster, at, "ERASURE_DELAY", "0");
            cluster.node(at).start()?;
        }
        cluster.ready().await?;
        cluster.turn_erasure_on("4+2", CHANGE_WITHIN).await?;
        Ok(Self { cluster, disks, images })
    }

    /// Lets a disk fail, and replaces it with an empty one as an operator would. Returns the longest write outage.
    async fn replace_a_disk(&mut self, storm: &Storm, at: usize, number: usize) -> Result<Duration, Failure> {
        let (began, dead) = (Instant::now(), self.disks[at].remove(number));
        dead.cut()?;
        until_failed(&self.cluster, (at + 1) % MACHINES, dead.path(), "").await?;
        storm.goes_on(Instant::now(), 100).await?;
        drop(dead);
        // The old loop device may still be open, so the new disk must not reuse its file.
        fs::remove_file(self.images.path().join(format!("{at}/disk{number}.img")))?;
        self.disks[at].insert(number, make_disk(self.images.path(), at, number)?);
        self.cluster.ready().await?;
        Ok(storm.longest_gap(began))
    }

    /// Cuts the power of a machine, and brings it back. The others serve everything meanwhile, without a spare fragment.
    async fn cut_power(&mut self, storm: &Storm, at: usize) -> Result<Duration, Failure> {
        let (began, nodes) = (Instant::now(), children(&mut self.cluster, at));
        self.disks[at].iter().try_for_each(Disk::cut)?;
        self.cluster.node(at).kill();
        until_ended(&nodes).await?;
        storm.goes_on(began + Duration::from_millis(100), 100).await?;
        read_objects(&mut self.client((at + 1) % MACHINES)).await?;
        self.disks[at].iter_mut().try_for_each(Disk::restore)?;
        self.cluster.node(at).start()?;
        self.cluster.ready().await?;
        Ok(storm.longest_gap(began))
    }

    fn client(&self, at: usize) -> Raw {
        Raw::new(&self.cluster.gateways()[at], self.cluster.keys().clone(), Duration::from_secs(30))
    }

    async fn survive_faults(&mut self) -> Result<(), Failure> {
        write_objects(&mut self.client(0)).await?;
        self.cluster.settled(Some("4+2"), CHANGE_WITHIN).await?;
        let storm = Storm::start(&self.cluster, SHARDS as usize, |plan| plan.seed = 72).await?;
        let (mut replaced, mut cut) = (Vec::new(), Vec::new());
        for round in 0..rounds(2) {
            replaced.push(self.replace_a_disk(&storm, round % MACHINES, round % DISKS).await?);
            // Without another machine, every read of a coded object needs the fragments that were just rebuilt.
            cut.push(self.cut_power(&storm, (round + 1) % MACHINES).await?);
        }
        fault::counted("disk-loss", "disks of a machine failed and replaced", replaced.len() as u64, "disks")?;
        fault::counted("power-cut", "power cuts of a machine", (DISKS * cut.len()) as u64, "disks cut")?;
        println!("{}\n{}", line("disk failed", &replaced), line("power of a machine cut", &cut));
        storm.judge(&mut self.cluster).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: `make prove` runs it"]
async fn nothing_acknowledged_is_lost_when_disks_fail_and_machines_lose_power() {
    let images = tempfile::TempDir::with_prefix("holdfast-machines-").unwrap();
    let of_machine = |at| (0..DISKS).map(|number| make_disk(images.path(), at, number)).collect();
    let disks = match (0..MACHINES).map(of_machine).collect::<std::io::Result<_>>() {
        Ok(disks) => disks,
        Err(error) => return fault::skipped(Need::Loop("ext4"), "disk-loss, power-cut", "disks of machines", &error),
    };
    let mut machines = Machines::start(images, disks).await.unwrap_or_else(|failure| panic!("{failure}"));
    if let Err(failure) = machines.survive_faults().await {
        panic!("{failure}");
    }
}
