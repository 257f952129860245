//! Real processes restore a backup onto file systems of which none could hold it.

use holdfast_tests::client::plain;
use holdfast_tests::skip::{Need, skip};

use super::*;
use crate::disk::Small;

const NODES: usize = 6;
/// The log reserves 192 MiB of each, which leaves at most 32 MiB for data.
const DISK_MIB: u32 = 224;
const WITHIN: Duration = Duration::from_secs(60);

/// Waits until the readiness probe of node `at` gives this reason.
async fn until_reported(cluster: &mut Cluster, at: usize, text: &str) -> Test {
    let node = cluster.node(at);
    let ops = node.at(node.ports.ops);
    let probe = || async {
        let (_, body) = plain::get(&ops, "/health/ready", None).await.map_err(|error| error.to_string())?;
        if body.contains(text) { Ok(()) } else { Err(body) }
    };
    wait::until(text, WITHIN, probe).await?;
    assert!(plain::get(&ops, "/health/live", None).await?.0.is_success());
    Ok(())
}

/// Fills one top-level directory, and so one shard, with more than twice the room of a node, and backs it up.
async fn back_up(place: &str) -> Result<Objects, Failure> {
    let old = &mut Cluster::start_with(Options { nodes: 1, shards: 2, ..Options::default() }).await?;
    let (mut objects, mut s3, bytes) = (Objects::new(), client(old, 0), Rng::new(3).bytes(1 << 20));
    s3.call(Call::bucket(Method::PUT, "photos")).await?;
    for number in 0..66 {
        put(&mut s3, &mut objects, "photos", format!("all/large-{number}"), bytes[number..].to_vec()).await?;
        put(&mut s3, &mut objects, "photos", format!("all/small-{number}"), bytes[..100 * number].to_vec()).await?;
    }
    // The copies share a blob, but not a shard after the split.
    for key in (0..6).map(|number| format!("all/copy-{number}")) {
        let copy = Call::object(Method::PUT, "photos", &key).header("x-amz-copy-source", "photos/all/large-0");
        assert_eq!(s3.call(copy).await?.status, 200);
        objects.insert(("photos", key), bytes.clone().into());
    }
    holdfast(old, 0, &["backup", "create", place]).await?;
    Ok(objects)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_nodes_restore_a_large_shard_with_erasure_coding_and_resume() -> Test {
    let disks: Option<Vec<Small>> = (0..NODES).map(|_| Small::mount(DISK_MIB)).collect::<Result<_, _>>()?;
    let Some(disks) = disks else {
        skip(Need::Mount, "a restore onto small disks", &"mounting a tmpfs takes root");
        return Ok(());
    };
    let backups = tempfile::tempdir()?;
    let place = backups.path().display().to_string();
    let objects = back_up(&place).await?;
    let env = [("HOLDFAST_RESTORE_FROM", &place[..]), ("HOLDFAST_ERASURE_DELAY", "0")];
    let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
    let data = disks.iter().map(|disk| disk.0.path().join("data")).enumerate().collect();
    let cluster = &mut Cluster::lay_out(Options { nodes: NODES, env, data, ..Options::default() })?;
    let alone = disks[0].0.path().join("alone");
    let refused = holdfast(cluster, 0, &["backup", "restore", &place, "--data", &alone.display().to_string()]).await;
    assert!(refused.is_err_and(|error| error.to_string().contains("onto several nodes")));
    std::fs::remove_dir_all(alone)?;

    (0..NODES).try_for_each(|at| cluster.node(at).start())?;
    until_reported(cluster, NODES - 1, "set `restore-erasure = on`").await?;
    assert!((0..NODES).all(|at| cluster.blobs(at).is_empty()));

    // A missing file keeps the restore from ending, so that it is certainly interrupted.
    let (blob, aside) = (walk(&backups.path().join("blobs")).remove(0), backups.path().join("aside"));
    std::fs::rename(&blob, &aside)?;
    (0..NODES).for_each(|at| cluster.node(at).kill());
    for at in 0..NODES {
        cluster.node(at).env.push(("HOLDFAST_RESTORE_ERASURE".to_owned(), "on".to_owned()));
        cluster.node(at).start()?;
    }
    until_reported(cluster, 0, "damaged or missing blobs").await?;
    (0..NODES).for_each(|at| cluster.node(at).kill());
    let files: Vec<_> = (0..NODES).flat_map(|at| cluster.blobs(at)).collect();
    assert!(!files.is_empty() && files.iter().all(|blob| blob.is_fragment));
    std::fs::rename(&aside, &blob)?;
    (0..NODES).try_for_each(|at| cluster.node(at).start())?;
    cluster.ready().await?;

    assert!(cluster.status(0).await?.groups.len() > 3, "the shard was split");
    cluster.settled(Some("2+1"), WITHIN).await?;
    let (mut objects, mut s3) = (objects, client(cluster, 1));
    put(&mut s3, &mut objects, "photos", "all/new".to_owned(), vec![7; 200_000]).await?;
    cluster.node(0).kill();
    check(&mut s3, &objects).await
}
