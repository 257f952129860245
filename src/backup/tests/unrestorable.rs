//! Backups whose files all match their checksums, and that still cannot be restored.

use holdfast_wire::id::Epoch;
use holdfast_wire::placement::HashRange;

use super::rows::{BUCKET_TABLE, FORMAT_TABLE, SHARD_TABLE, applied, row};
use super::*;

async fn verdict(store: &MemoryStore, manifest: &Manifest) -> String {
    manifest.save(store).await.unwrap();
    verify(store, None, 0.0, &store.seams).await.map_or_else(|error| error.to_string(), |_| "valid".to_owned())
}

#[tokio::test(start_paused = true)]
async fn a_manifest_must_describe_every_group_correctly() {
    type Change = fn(&mut Vec<manifest::ManifestGroup>);
    let store = &MemoryStore::new(1).await;
    let intact = back_up(store, &FakeCluster::of(0..3)).await.unwrap().manifest;

    let cases: [(Change, &str); 8] = [
        (|groups| groups.reverse(), "valid"),
        (|groups| groups.retain(|group| group.id != 1), "no snapshot of group 1"),
        (|groups| groups.retain(|group| group.id != 0), "no snapshot of group 0"),
        (|groups| groups.clear(), "no snapshot of group 0"),
        (|groups| groups[0].index = u64::MAX, "group-1 is not"),
        (|groups| groups[0].rows_bytes = u64::MAX, "group-1 is not"),
        (|groups| groups[0].blobs = u64::MAX, "group-1 is not"),
        (|groups| groups[0].blob_bytes = u64::MAX, "group-1 is not"),
    ];
    for (change, expected) in cases {
        let mut manifest = intact.clone();
        change(&mut manifest.groups);
        let verdict = verdict(store, &manifest).await;
        assert!(verdict.contains(expected), "{expected}: {verdict}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_rows_must_be_a_whole_snapshot_of_their_group() {
    let range = |last| row(&[SHARD_TABLE], &(HashRange { first: 0, last }, Epoch(1)));
    for (group, content, expected) in [
        (1, vec![range(u64::MAX), applied()], "valid"),
        (1, vec![range(u64::MAX)], "incomplete"),
        (1, vec![range(77), applied()], "group-1 is not"),
        (1, vec![row(&[BUCKET_TABLE, 1], &()), applied()], "table 0x05"),
        (1, vec![row(&[FORMAT_TABLE], &200_u8), applied()], "group-1 is not"),
        (0, vec![applied()], "no snapshot of group 0"),
    ] {
        let store = &MemoryStore::new(1).await;
        let mut backup = back_up(store, &FakeCluster::of([])).await.unwrap().manifest;
        let content = rows::framed(&content);
        backup.groups.iter_mut().find(|listed| listed.id == group).unwrap().rows_bytes = content.len() as u64;
        trailer::write(store, &manifest::group_path(&backup.name, group), content).await.unwrap();

        let verdict = verdict(store, &backup).await;
        assert!(verdict.contains(expected), "{expected}: {verdict}");
    }
}
