//! A cluster of three turns erasure coding on and off, and meets every kind of repair and recovery on the way.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use holdfast_tests::cluster::erasure::{BlobOnDisk, TRAILER};
use holdfast_tests::cluster::{CHANGE_WITHIN, Cluster};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::{fault, wait};
use serde_json::Value;

use super::load::{BLOCK, KnownObjects, client, put};
use super::{Test, WITHIN, command, options, refused, run, turn_on};
use crate::backup::holdfast;
use crate::salvage::salvage;

/// The node that fails. Its seat keeps data, so that the others have to use the parity.
const VICTIM: usize = 1;
/// The length of the one object that the load does not read, so that only a scrub finds its damage.
const COLD: usize = 6 * BLOCK - 7;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_halve_their_disk_use_and_lose_nothing() {
    let ring = format!("of-a-test:{}=", "A".repeat(43));
    let env = [("HOLDFAST_ENCRYPTION_KEYS", &ring[..]), ("HOLDFAST_SCRUB_BYTES", "1073741824")];
    on_cluster(options(3, &env), async |cluster| -> Test {
        let mut raw = client(cluster, 0);
        let (objects, cold) = (KnownObjects::create(&mut raw).await?, KnownObjects::default());
        objects.add(&mut raw, put("d1/encrypted").header("x-amz-server-side-encryption", "AES256"), 300_000).await?;
        objects.add_multipart(&mut raw, "d2/parts").await?;
        cold.add(&mut raw, put("d3/cold"), COLD).await?;
        until_copies(cluster).await?;

        let clients = vec![client(cluster, 0), client(cluster, 2)];
        let story = async {
            turn_on(cluster).await?;
            disks_shrink(cluster).await?;
            lose_a_disk(cluster, &objects).await?;
            scrub_repairs(cluster).await?;
            for line in ["cluster remove n3 --yes", "cluster drain n3"] {
                refused(cluster, line, "no live node can take over its fragments").await?;
            }
            run(cluster, "cluster split 1").await?;
            assert!(cluster.settled(Some("2+1"), WITHIN).await?.coded_bytes > 0);
            objects.read_all(&mut client(cluster, VICTIM)).await?;
            run(cluster, "cluster erasure off").await?;
            assert_eq!(cluster.settled(None, WITHIN).await?.coded_bytes, 0);
            until_copies(cluster).await
        };
        objects.under_load(clients, Box::pin(story)).await?;

        turn_on(cluster).await?;
        let place = cluster.dir().join("backups").display().to_string();
        holdfast(cluster, 0, &["backup", "create", &place]).await?;
        salvage_needs_two_directories(cluster).await?;
        for known in [&objects, &cold] {
            known.read_all(&mut client(cluster, 0)).await?;
        }
        restore(cluster, &place).await?;
        for known in [&objects, &cold] {
            known.read_all(&mut client(cluster, 0)).await?;
        }
        Ok(())
    })
    .await;
}

/// Waits until every node has a copy of every blob. After a split, an obsolete link to a fragment may lie beside it.
async fn until_copies(cluster: &Cluster) -> Test {
    let name = |blob: &BlobOnDisk| blob.path.file_name().unwrap_or_default().to_owned();
    let probe = || async {
        let nodes = [0, 1, 2].map(|at| cluster.blobs(at));
        let all: BTreeSet<_> = nodes.iter().flatten().map(name).collect();
        let copies = nodes.map(|blobs| BTreeSet::from_iter(blobs.iter().filter(|it| !it.is_fragment).map(name)).len());
        match !all.is_empty() && copies == [all.len(); 3] {
            true => Ok(()),
            false => Err(format!("{copies:?} copies of {} blobs", all.len())),
        }
    };
    Ok(wait::until("whole copies everywhere", CHANGE_WITHIN, probe).await?)
}

/// Compares the directories with the status.
async fn disks_shrink(cluster: &Cluster) -> Test {
    // The load's latest object may be in copies.
    let probe = || async {
        let blobs = [0, 1, 2].map(|at| cluster.blobs(at));
        let bytes = blobs[0].iter().map(|blob| blob.len).sum::<u64>() as f64;
        let disk = blobs.iter().flatten().map(|blob| blob.size).sum::<u64>() as f64;
        let (_, said) = command(cluster, "cluster status --json").await.map_err(|error| error.to_string())?;
        let status: Value = serde_json::from_str(&said).map_err(|error| format!("{error}: {said}"))?;
        let storage = &status["storage"];
        let is_near = |field: &str, to: f64| storage[field].as_f64().is_some_and(|it| (it / to - 1.0).abs() < 0.03);
        let agrees =
            is_near("coded_bytes", bytes) && is_near("disk_bytes", disk) && is_near("disk_per_byte", disk / bytes);
        match agrees && (1.5..1.55).contains(&(disk / bytes)) && blobs.iter().flatten().all(|blob| blob.is_fragment) {
            true => Ok(disk / bytes),
            false => Err(format!("{disk} bytes of files for {bytes} bytes of blobs, and the status has {storage}")),
        }
    };
    let ratio = wait::until("half the disk use", CHANGE_WITHIN, probe).await?;
    println!("FIGURE erasure coding 2+1: {ratio:.3} bytes of disk for a byte");
    assert!(cluster.storage(0).await?.no_spare.is_empty());
    Ok(())
}

/// A file without its trailer, which has the time of the upload at the node that received it.
fn content(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    bytes.truncate(bytes.len().saturating_sub(TRAILER));
    Ok(bytes)
}

async fn until_restored(files: &BTreeMap<PathBuf, Vec<u8>>) -> Test {
    let check = |(path, before): (&PathBuf, &Vec<u8>)| match content(path)? == *before {
        true => Ok(()),
        false => Err(format!("{} differs", path.display())),
    };
    Ok(wait::until("the same fragments as before", WITHIN, async || files.iter().try_for_each(check)).await?)
}

/// Everything is read while a node is down. It returns empty, and gets the fragments that it had.
async fn lose_a_disk(cluster: &mut Cluster, objects: &KnownObjects) -> Test {
    let old = cluster.id_of("n2", 0).await?;
    cluster.node(VICTIM).kill();
    let mut raw = client(cluster, 0);
    objects.add_copy(&mut raw, "d4/old", "d4/copy").await?;
    objects.add_copy(&mut raw, "d1/encrypted", "d5/copy").await?;
    objects.add(&mut raw, put("d6/degraded"), 300_000).await?;
    objects.read_all(&mut raw).await?;
    objects.read_ranges(&mut client(cluster, 2)).await?;
    let warns = || async {
        let problems = cluster.status(0).await.map_err(|error| error.to_string())?.problems;
        if problems.iter().any(|it| it.contains("no spare fragment")) { Ok(()) } else { Err(format!("{problems:?}")) }
    };
    wait::until("a warning", CHANGE_WITHIN, warns).await?;

    let mut fragments = BTreeMap::new();
    for blob in cluster.blobs(VICTIM).into_iter().filter(|blob| blob.is_fragment) {
        fragments.insert(blob.path.clone(), content(&blob.path).map_err(Failure::new)?);
    }
    cluster.node(VICTIM).wipe()?;
    fault::counted("disk-loss", "a disk with fragments wiped", fragments.len() as u64, "fragments")?;
    cluster.node(VICTIM).start()?;
    cluster.joined("n2", old, 0).await?;
    until_restored(&fragments).await?;
    cluster.ready().await?;
    let storage = cluster.settled(Some("2+1"), WITHIN).await?;
    assert!(storage.no_spare.is_empty(), "{storage:?}");
    Ok(())
}

async fn scrub_repairs(cluster: &Cluster) -> Test {
    let blob = cluster.blobs(0).into_iter().find(|blob| blob.len == COLD as u64 && blob.is_fragment);
    let path = blob.ok_or_else(|| Failure::new("the unread object has no fragment"))?.path;
    let (intact, at) = (content(&path).map_err(Failure::new)?, BLOCK + 5);
    File::options().write(true).open(&path)?.write_all_at(&[!intact[at]], at as u64)?;
    fault::counted("blob-rot", "a fragment spoilt", 1, "bytes flipped")?;
    run(cluster, "scrub start").await?;
    until_restored(&BTreeMap::from([(path, intact)])).await?;
    let found = || async {
        let (_, said) = command(cluster, "scrub status -o json").await.map_err(|error| error.to_string())?;
        let scrub: Value = serde_json::from_str(&said).map_err(|error| format!("{error}: {said}"))?;
        let nodes = scrub["nodes"].as_array().into_iter().flatten();
        let corrupt: u64 = nodes.filter_map(|node| node["last"]["corrupt"].as_u64()).sum();
        if scrub["state"] == "idle" && corrupt == 1 { Ok(()) } else { Err(said) }
    };
    Ok(wait::until("the scrub to report the fragment", CHANGE_WITHIN, found).await?)
}

/// Leaves the first node running, as a cluster of its own.
async fn salvage_needs_two_directories(cluster: &mut Cluster) -> Test {
    (0..3).for_each(|at| cluster.node(at).kill());
    let (code, said) = salvage(cluster, 0, &["--yes"]).await?;
    let told = ["TOO FEW FRAGMENTS", "would be lost: object coded/d2/parts", "--with DIR", "Nothing was changed"];
    assert!(code == Some(1) && told.iter().all(|text| said.contains(text)), "{code:?} {said}");
    let parity = cluster.node(2).data.display().to_string();
    let (code, said) = salvage(cluster, 0, &["--yes", "--with", &parity]).await?;
    assert!(code == Some(0) && !said.contains("lost:"), "{code:?} {said}");
    cluster.node(0).start()?;
    Ok(cluster.node_ready(0).await?)
}

/// Replaces the first node with the backup's content.
async fn restore(cluster: &mut Cluster, place: &str) -> Test {
    let node = cluster.node(0);
    node.kill();
    node.wipe()?;
    let (data, address) = (node.data.display().to_string(), node.at(node.ports.peer));
    holdfast(cluster, 0, &["backup", "restore", place, "--name", "n1", "--data", &data, "--peer-address", &address])
        .await?;
    cluster.node(0).start()?;
    Ok(cluster.node_ready(0).await?)
}
