//! A node with its blobs on a file system of their own.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::disk::{Disk, Kind};
use holdfast_tests::cluster::{Cluster, Options, READY_WITHIN};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::skip::{Need, skip};
use holdfast_tests::{body, wait};
use http::Method;

type Test = Result<(), Failure>;

/// The node that gets the second disk.
const AT: usize = 2;
const BLOBS: &str = "HOLDFAST_BLOBS";

fn set_blobs(cluster: &mut Cluster, blobs: Option<&Path>) {
    let env = &mut cluster.node(AT).env;
    env.retain(|(name, _)| name != BLOBS);
    env.extend(blobs.map(|blobs| (BLOBS.to_owned(), blobs.display().to_string())));
}

async fn exits(cluster: &mut Cluster, code: i32, text: &str) -> Test {
    let node = cluster.node(AT);
    let (ended, said) = (node.ended(READY_WITHIN).await?, node.log_tail(3));
    assert!(ended.code() == Some(code) && said.contains(text), "{ended}: {said}");
    Ok(())
}

async fn is_refused(cluster: &mut Cluster, text: &str) -> Test {
    cluster.node(AT).start()?;
    exits(cluster, 2, text).await
}

/// Runs an offline command on the node's data directory, and expects `code` and `text`.
async fn offline(cluster: &mut Cluster, args: &[&str], code: i32, text: &str) -> Test {
    let data = cluster.node(AT).data.display().to_string();
    let (ended, said) = cluster.holdfast(0, &[args, &["--data", &data]].concat()).await?;
    assert!(ended == Some(code) && said.contains(text), "{args:?}: {ended:?}: {said}");
    Ok(())
}

/// Waits until the node has the blob, stops it, and verifies it.
async fn stop_whole(cluster: &mut Cluster, blobs: &Path) -> Test {
    let has_a_blob = || async {
        let found = Command::new("find").arg(blobs).args(["-size", "+900k", "-not", "-name", "*.part"]).output();
        found.is_ok_and(|found| !found.stdout.is_empty()).then_some(()).ok_or_else(|| "no file".to_owned())
    };
    wait::until("the blob", READY_WITHIN, has_a_blob).await?;
    cluster.ready().await?;
    cluster.node(AT).terminate(READY_WITHIN).await?;
    offline(cluster, &["verify"], 0, "1 blobs of 1048576 bytes").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blobs_move_to_a_disk_that_dies_and_is_replaced_and_then_move_back() {
    on_cluster(Options { shards: 1, ..Options::default() }, async |cluster| -> Test {
        let dir = cluster.dir().to_owned();
        let make = || Disk::make(&dir, "hdd", Kind::Ext4, 64 << 20);
        let disk = match make() {
            Ok(disk) => disk,
            Err(error) => {
                skip(Need::Loop("ext4"), "a separate blob disk", &error);
                return Ok(());
            }
        };
        let (hdd, inside) = (disk.path().to_owned(), cluster.node(AT).data.join("blobs"));
        let shown = &hdd.display().to_string();
        let mut s3 = Raw::new(cluster.gateways().remove(0), cluster.keys().clone(), Duration::from_secs(20));
        s3.call(Call::bucket(Method::PUT, "photos")).await?;
        let written = s3.call(Call::object(Method::PUT, "photos", "large").body(body::make(1, 1 << 20))).await?;
        cluster.everywhere(&[written]).await?;
        stop_whole(cluster, &inside).await?;

        set_blobs(cluster, Some(&hdd));
        is_refused(cluster, "holdfast move-blobs").await?;
        offline(cluster, &["move-blobs", "--blobs", shown], 0, "copied 1.00 MiB").await?;
        std::fs::remove_dir_all(&inside)?;
        offline(cluster, &["verify"], 0, "1 blobs of 1048576 bytes").await?;
        set_blobs(cluster, None);
        is_refused(cluster, "the setting `blobs` is not set").await?;
        set_blobs(cluster, Some(&hdd));
        cluster.node(AT).start()?;
        cluster.ready().await?;
        assert_eq!(cluster.id_of("n3", 0).await?, 3);
        let size = |name: &'static str| cluster.samples(AT, move |it| it.starts_with(name) && it.contains("\"n3\""));
        let both = || async {
            let sizes =
                (size("holdfast_node_disk_size_bytes").await, size("holdfast_node_index_disk_size_bytes").await);
            match sizes {
                (Ok(Some(blobs)), Ok(Some(index))) if blobs < f64::from(64 << 20) && index > blobs => Ok(()),
                other => Err(format!("{other:?}")),
            }
        };
        wait::until("the sizes of both disks", READY_WITHIN, both).await?;

        let second = cluster.prepare("n4");
        cluster.node(second).env.push((BLOBS.to_owned(), shown.clone()));
        cluster.node(second).start()?;
        cluster.node(second).ended(READY_WITHIN).await?;
        assert!(cluster.node(second).log_tail(1).contains("in use by another process"));
        assert!(!cluster.node(second).data.exists(), "nothing is written");

        disk.cut()?;
        exits(cluster, 1, &format!("blobs directory {shown}")).await?;
        disk.take_off()?;
        is_refused(cluster, "no disk is mounted there").await?;
        // A sandbox makes a mount point of the empty directory.
        let bind = r#"mount --bind "$0" "$0" && exec "$@""#;
        cluster.node(AT).wrap = ["unshare", "--mount", "sh", "-c", bind, shown].map(str::to_owned).to_vec();
        is_refused(cluster, "no disk is mounted there").await?;
        cluster.node(AT).wrap.clear();
        assert_eq!(std::fs::read_dir(&hdd)?.count(), 0, "nothing is written");

        let _new = make()?;
        cluster.node(AT).start()?;
        cluster.joined("n3", 3, 0).await?;
        stop_whole(cluster, &hdd).await?;

        offline(cluster, &["move-blobs"], 0, "copied 1.00 MiB").await?;
        set_blobs(cluster, None);
        cluster.node(AT).start()?;
        stop_whole(cluster, &inside).await
    })
    .await;
}
