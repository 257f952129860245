//! Tests salvaging groups whose newest replicas are in the directories of other nodes.

use super::*;
use crate::index::engine::{Durability, Engine, EngineView, KeySpace, Mutation};
use crate::node::{SalvageError, SurvivingData};

const KEYS: usize = 24;

fn copy_of(engine: &MemoryEngine) -> Arc<MemoryEngine> {
    let copy = MemoryEngine::with_power_cuts();
    for space in KeySpace::ALL {
        let rows = engine.range(space, &[], &[]).map(Result::unwrap);
        copy.write(rows.map(|(key, value)| Mutation::Put(space, key.to_vec(), value)).collect(), Durability::Synced)
            .unwrap();
    }
    Arc::new(copy)
}

async fn salvage_with(cluster: &Cluster, at: usize, others: &[usize]) -> Result<SurvivingData, SalvageError> {
    let mut salvage = cluster.open(at).await?;
    for &other in others {
        let files = Arc::new(cluster.disks[other].process());
        salvage.add_directory(files.clone(), "/data".as_ref())?;
        salvage.add_replicas(files, "/data".as_ref(), copy_of(&cluster.engines[other]))?;
    }
    let preview = salvage.look().await?;
    assert_eq!(salvage.found(&preview, false).await?, []);
    Ok(preview)
}

async fn write_all(cluster: &Cluster, bucket: BucketId, text: &'static str) {
    for number in 0..KEYS {
        let key = format!("d{number}/k");
        if number % 4 == 0 {
            cluster.put_blob(bucket, &key, text.into()).await;
        } else {
            cluster.put(bucket, &key, text.as_bytes()).await;
        }
    }
    sleep(Duration::from_secs(1)).await;
}

/// Starts the salvaged node, and compares each object with the text that is `expected` in its shard.
async fn check(cluster: &mut Cluster, at: usize, bucket: BucketId, expected: impl Fn(GroupId) -> &'static str) {
    cluster.start_node(at).await;
    cluster.whole_again(1).await;
    for key in (0..KEYS).map(|number| format!("d{number}/k")) {
        let shard = cluster.shard_of(bucket, &key.parse().unwrap());
        assert_eq!(cluster.read(at, bucket, &key).await, Some(expected(shard).into()), "{key}");
    }
    cluster.cut_power(at);
}

#[tokio::test(start_paused = true)]
async fn absent_and_outdated_groups_come_from_other_directories_even_after_an_interruption() {
    let mut cluster = Cluster::start(4, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    write_all(&cluster, bucket, "old").await;
    assert!(cluster.host(3).group(GroupId::ROOT).is_err());
    cluster.cut_power(3);
    write_all(&cluster, bucket, "new").await;
    (0..3).for_each(|at| cluster.cut_power(at));

    let disk = cluster.disks[3].fork();
    let engine = copy_of(&cluster.engines[3]);
    for step in (0..).step_by(3) {
        cluster.disks[3] = disk.fork();
        cluster.engines[3] = copy_of(&engine);
        cluster.disks[3].crash_after(step);
        let first = salvage_with(&cluster, 3, &[0, 1]).await;
        cluster.disks[3].power_cut(PowerCut::Clean);
        cluster.engines[3].cut_power(0);
        match &first {
            Ok(preview) => assert!(preview.groups[1..].iter().all(|group| group.source.is_some()), "{preview:?}"),
            Err(_) => drop(salvage_with(&cluster, 3, &[0, 1]).await.unwrap()),
        }
        check(&mut cluster, 3, bucket, |_| "new").await;
        if first.is_ok() {
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_missed_a_split_supplies_only_the_half_that_no_other_has() {
    for (at, other, is_child_lost) in [(2, 0, false), (2, 0, true), (0, 2, false), (0, 2, true)] {
        let child = GroupId(3);
        let mut cluster = Cluster::start(3, NodeConfig::default()).await;
        let bucket = cluster.create_bucket("photos").await.id;
        write_all(&cluster, bucket, "old").await;
        let outdated = cluster.snapshot(2);
        cluster.running_node(cluster.leading(GroupId::ROOT).await).split(GroupId(1)).await.unwrap();
        let is_split = |at: usize| cluster.host(at).member().layout().map.group(child).is_some();
        cluster.until("the shard is split", || (0..3).all(is_split)).await;
        write_all(&cluster, bucket, "new").await;
        (0..3).for_each(|at| cluster.cut_power(at));
        cluster.mount(2, outdated);
        if is_child_lost {
            crate::index::Index::open(cluster.engines[0].clone(), child).unwrap().clear().unwrap();
        }

        salvage_with(&cluster, at, &[other]).await.unwrap();
        check(&mut cluster, at, bucket, |shard| if is_child_lost && shard == child { "old" } else { "new" }).await;
    }
}
