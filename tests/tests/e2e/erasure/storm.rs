//! Power cuts and lost disks under load, while uploads are stored as fragments and older copies are being coded.

use std::time::{Duration, Instant};

use holdfast_tests::cluster::disk::Kind;
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::Failure;
use holdfast_tests::fault;
use holdfast_tests::storm::{Storm, line, rounds};

use super::load::{KnownObjects, client};
use super::{Test, WITHIN, options, turn_on};
use crate::power::{self, ClusterOnDisks};

/// Kills a node, reads `objects` without its fragments, and brings it back with an empty disk. Returns the longest
/// write outage and the number of fragments that were lost.
async fn lose_a_disk(
    cluster: &mut Cluster,
    storm: &Storm,
    objects: &KnownObjects,
    victim: usize,
) -> Result<(Duration, usize), Failure> {
    let (name, witness) = (cluster.node(victim).name.clone(), (victim + 1) % cluster.len());
    let (old, began) = (cluster.id_of(&name, witness).await?, Instant::now());
    cluster.node(victim).kill();
    let fragments = cluster.blobs(victim).iter().filter(|blob| blob.is_fragment).count();
    cluster.node(victim).wipe()?;
    storm.goes_on(began + Duration::from_millis(100), 100).await?;
    objects.read_all(&mut client(cluster, witness)).await?;
    cluster.node(victim).start()?;
    cluster.joined(&name, old, witness).await?;
    // From here on, the status promises that another node may fail. The next round relies on that alone.
    cluster.ready().await?;
    Ok((storm.longest_gap(began), fragments))
}

async fn faults_under_load(options: Options) -> Test {
    let (nodes, shards) = (options.nodes, options.shards as usize);
    let Some(mut powered) = ClusterOnDisks::start(Kind::Ext4, options).await? else { return Ok(()) };
    let objects = KnownObjects::create(&mut client(&powered.cluster, 0)).await?;
    turn_on(&powered.cluster).await?;
    let storm = Storm::start(&powered.cluster, shards, |plan| plan.seed = 71).await?;
    let (mut one, mut all, mut lost, mut fragments) = (Vec::new(), Vec::new(), Vec::new(), 0);
    for round in 0..rounds(2) {
        let leader = powered.cluster.leader(1 + (round % shards) as u32, WITHIN).await?;
        one.push(powered.cut(&storm, &[leader]).await?);
        all.push(powered.cut(&storm, &Vec::from_iter(0..nodes)).await?);
        let (gap, count) = lose_a_disk(&mut powered.cluster, &storm, &objects, round % nodes).await?;
        lost.push(gap);
        fragments += count as u64;
    }
    fault::counted(power::KINDS, "power cuts with 2+1", (one.len() + nodes * all.len()) as u64, "disks cut")?;
    fault::counted("disk-loss", "disks with fragments wiped under load", fragments, "fragments")?;
    for (what, gaps) in [("power of one node cut", one), ("power of all nodes cut", all), ("disk lost", lost)] {
        println!("{}", line(what, &gaps));
    }
    objects.read_all(&mut client(&powered.cluster, 0)).await?;
    storm.judge(&mut powered.cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: `make prove` runs it"]
async fn coded_objects_survive_power_cuts_and_the_loss_of_each_disk_in_turn() {
    if let Err(failure) = faults_under_load(options(3, &[])).await {
        panic!("{failure}");
    }
}
