//! Backups of a cluster that has bad copies and lost objects.

use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use super::*;

const WITHIN: Duration = Duration::from_secs(60);

/// Waits until every node has the blob of this length, and returns the files.
async fn copies(cluster: &Cluster, len: u64) -> Result<Vec<PathBuf>, Failure> {
    let probe = || async {
        let blobs = (0..cluster.len()).flat_map(|at| cluster.blobs(at));
        let files: Vec<_> = blobs.filter(|blob| blob.len == len).map(|blob| blob.path).collect();
        if files.len() == cluster.len() { Ok(files) } else { Err(format!("{files:?}")) }
    };
    Ok(wait::until("a copy on every node", WITHIN, probe).await?)
}

pub async fn backup(cluster: &Cluster, args: &str, expected_code: i32) -> Result<String, Failure> {
    let args: Vec<&str> = ["backup"].into_iter().chain(args.split(' ')).collect();
    let (code, output) = cluster.holdfast(0, &args).await?;
    assert_eq!(code, Some(expected_code), "{args:?}: {output}");
    Ok(output)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_reads_around_bad_blocks_and_names_what_it_cannot_save() {
    on_cluster(Options { shards: 1, ..Options::default() }, async |cluster| -> Test {
        let mut s3 = client(cluster, 0);
        let mut objects = Objects::new();
        s3.call(Call::bucket(Method::PUT, "photos")).await?;
        backup(cluster, "create saved", 0).await?;

        // No copy is intact, but every block is somewhere.
        put(&mut s3, &mut objects, "photos", "ledger".to_owned(), b"the earlier content".to_vec()).await?;
        put(&mut s3, &mut objects, "photos", "large".to_owned(), Rng::new(1).bytes(4_000_000)).await?;
        for (file, at) in copies(cluster, 4_000_000).await?.iter().zip([1_200_000, 2_400_000, 3_600_000]) {
            std::fs::OpenOptions::new().write(true).open(file)?.write_all_at(b"rotten", at)?;
        }
        let complete = backup(cluster, "create saved", 0).await?;
        let saved = std::fs::read(&walk(&cluster.dir().join("saved/blobs"))[0])?;
        assert!(saved.starts_with(&objects[&("photos", "large".to_owned())]));

        // The object's new content is damaged in the same block everywhere, but one node cannot tell yet.
        put(&mut s3, &mut objects, "photos", "ledger".to_owned(), vec![7; 300_000]).await?;
        put(&mut s3, &mut objects, "photos", "other".to_owned(), vec![8; 200_000]).await?;
        let files = copies(cluster, 300_000).await?;
        cluster.node(2).kill();
        for file in files {
            std::fs::OpenOptions::new().write(true).open(file)?.write_all_at(b"rotten", 250_000)?;
        }
        let output = backup(cluster, "create saved", 3).await?;
        assert!(output.contains("s3://photos/ledger: not saved") && !output.contains("lost"), "{output}");

        cluster.node(2).start()?;
        cluster.node_ready(2).await?;
        let is_lost = || async {
            let problems = format!("{:?}", cluster.status(0).await.map_err(|error| error.to_string())?.problems);
            if problems.contains("LOST") && !problems.contains("unreadable") { Ok(()) } else { Err(problems) }
        };
        wait::until("the loss is known", WITHIN, is_lost).await?;
        for (args, code) in [
            ("create saved --allow-incomplete", 0),
            ("verify saved --read-data", 3),
            ("verify saved --allow-incomplete", 0),
            ("restore saved --name n1 --data restored --replicas 1", 0),
        ] {
            let output = backup(cluster, args, code).await?;
            assert!(output.contains("s3://photos/ledger: not saved, because it was lost"), "{args}: {output}");
            assert_eq!(output.matches("s3://photos/other").count(), 0, "{args}: {output}");
        }

        // Of four backups, the newest stays, and the last one with the earlier content.
        backup(cluster, "prune saved --keep 1", 0).await?;
        let listed = backup(cluster, "list saved", 0).await?;
        assert_eq!(listed.lines().map(|line| line.contains("INCOMPLETE")).collect::<Vec<_>>(), [false, true]);
        assert_eq!(listed.split(' ').next(), complete.split(' ').next());

        put(&mut s3, &mut objects, "photos", "ledger".to_owned(), b"uploaded again".to_vec()).await?;
        backup(cluster, "create saved --allow-incomplete", 0).await?;
        backup(cluster, "prune saved --keep 1", 0).await?;
        assert_eq!(backup(cluster, "list saved", 0).await?.lines().count(), 1);

        walk(&cluster.dir().join("saved/blobs")).into_iter().try_for_each(std::fs::remove_file)?;
        let output = backup(cluster, "verify saved --allow-incomplete", 1).await?;
        assert!(output.contains("s3://photos/other: its data is missing or damaged"), "{output}");
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exchanged_files_of_equal_length_are_neither_verified_nor_restored() {
    on_cluster(Options { nodes: 1, shards: 1, ..Options::default() }, async |cluster| -> Test {
        let mut s3 = client(cluster, 0);
        s3.call(Call::bucket(Method::PUT, "photos")).await?;
        for byte in [1_u8, 2] {
            put(&mut s3, &mut Objects::new(), "photos", byte.to_string(), vec![byte; 100_003]).await?;
        }
        backup(cluster, "create saved", 0).await?;

        let files = walk(&cluster.dir().join("saved/blobs"));
        let first = std::fs::read(&files[0])?;
        std::fs::rename(&files[1], &files[0])?;
        std::fs::write(&files[1], first)?;

        let output = backup(cluster, "restore saved --name n1 --data restored --replicas 1", 1).await?;
        assert!(output.contains("damaged"), "{output}");
        let output = backup(cluster, "verify saved --read-data", 1).await?;
        assert!(output.contains("s3://photos/1") && output.contains("s3://photos/2"), "{output}");

        backup(cluster, "create saved", 0).await?;
        backup(cluster, "verify saved --read-data", 0).await.map(drop)
    })
    .await;
}
