use holdfast_wire::id::{BlobId, ClusterId, GroupId, NodeId};
use holdfast_wire::seam::OsRandom;

use super::*;
use crate::blob::BlobError;
use crate::file::{PowerCut, SimulatedFiles};

const HDD: &str = "/srv/hdd";

fn config(blobs: Option<&str>) -> NodeConfig {
    NodeConfig { data: "/data".into(), blobs: blobs.map(PathBuf::from), ..NodeConfig::default() }
}

fn machine(seed: u64) -> SimulatedFiles {
    let disk = SimulatedFiles::new(seed);
    disk.mount_empty(HDD.as_ref());
    disk
}

async fn start(disk: &SimulatedFiles, blobs: Option<&str>) -> Result<BlobStore, String> {
    let (files, config): (Arc<dyn Files>, _) = (Arc::new(disk.process()), config(blobs));
    files.create_dir_all(&config.data).map_err(|error| error.to_string())?;
    let format = Format::open(files.clone(), config.data.clone(), config.secret.clone()).map_err(|e| e.to_string())?;
    open(&config, &Seams::real(), &files, &format, BlobOptions::default()).await.map_err(|error| error.to_string())
}

/// A machine whose node has an identity and three blobs.
async fn node(blobs: Option<&str>) -> (SimulatedFiles, BlobStore) {
    let disk = machine(1);
    let store = start(&disk, blobs).await.unwrap();
    NodeIdentity::joined(ClusterId(7), NodeId(2), "n1".into()).save(&disk, "/data".as_ref()).unwrap();
    store.set_owner(ClusterId(7), NodeId(2)).await.unwrap();
    for id in 1..=3 {
        let mut writer = store.create(GroupId(1), BlobId(id << 120)).unwrap();
        writer.write(vec![id as u8; 5000].into()).await.unwrap();
        writer.finish().await.unwrap();
    }
    (disk, store)
}

async fn assert_whole(store: &BlobStore) {
    for id in 1..=3 {
        assert_eq!(store.verify_stored(GroupId(1), BlobId(id << 120)).await.unwrap().unwrap().len, 5000);
    }
}

/// The verdict, which must have written nothing.
fn verdict(disk: &SimulatedFiles, blobs: Option<&str>) -> Result<BlobDirState, BlobDirError> {
    let before = disk.operations();
    let state = inspect(disk, "/data".as_ref(), blobs.map(Path::new));
    assert_eq!(disk.operations(), before);
    state
}

#[test]
fn a_new_directory_must_be_empty_and_on_a_disk_of_its_own() {
    let disk = machine(1);
    for accepted in [HDD, "/srv/hdd/blobs"] {
        assert_eq!(verdict(&disk, Some(accepted)).unwrap(), BlobDirState::New);
    }
    disk.create_dir_all("/srv/other".as_ref()).unwrap();
    for refused in ["/srv/other", "/srv/missing", "/srv/hdd/disk1/blobs"] {
        assert!(matches!(verdict(&disk, Some(refused)), Err(BlobDirError::Unmounted { .. })), "{refused}");
    }
    let on_one_disk = inspect(&disk, "/srv/hdd/data".as_ref(), Some("/srv/hdd/blobs".as_ref()));
    assert!(matches!(on_one_disk, Err(BlobDirError::Unmounted { .. })));
    disk.create_dir_all("/srv/hdd/lost+found".as_ref()).unwrap();
    assert_eq!(verdict(&disk, Some(HDD)).unwrap(), BlobDirState::New);
    for (content, is_empty) in [("a foreign file", false), (PROBE, true)] {
        file::replace(&disk, "/srv/hdd/probe".as_ref(), content.as_bytes()).unwrap();
        assert_eq!(verdict(&disk, Some(HDD)).is_ok(), is_empty);
    }
    disk.create_dir_all("/srv/hdd/1".as_ref()).unwrap();
    assert!(matches!(verdict(&disk, Some(HDD)), Err(BlobDirError::NotEmpty { .. })));
}

#[tokio::test]
async fn every_wrong_combination_of_disks_and_settings_is_told_apart() {
    let (disk, store) = node(Some(HDD)).await;
    assert_eq!(file::read(&disk, "/data/format".as_ref()).unwrap().unwrap(), b"4\n");
    let earlier = disk.fork();
    store.checkpoint().await.unwrap();
    let with = |data: &SimulatedFiles, blobs: &SimulatedFiles| {
        let mixed = data.fork();
        mixed.mount_from(HDD.as_ref(), blobs);
        verdict(&mixed, Some(HDD))
    };
    assert_eq!(with(&disk, &disk).unwrap(), BlobDirState::Paired);
    assert_eq!(with(&disk, &machine(2)).unwrap(), BlobDirState::Emptied);
    assert!(matches!(with(&disk, &earlier), Err(BlobDirError::BlobsRolledBack { .. })));
    assert!(matches!(with(&earlier, &disk), Err(BlobDirError::DataRolledBack { .. })));
    assert!(matches!(with(&disk, &node(Some(HDD)).await.0), Err(BlobDirError::Foreign { .. })));
    let said = with(&machine(2), &disk).unwrap_err().to_string();
    assert!(said.contains("holds the blobs of node n1 (id 2) of cluster 0000"), "{said}");

    disk.mount_empty("/srv/new".as_ref());
    for (node, setting) in [(&disk, None), (&disk, Some("/srv/new")), (&node(None).await.0, Some(HDD))] {
        assert!(matches!(verdict(node, setting), Err(BlobDirError::Elsewhere { .. })), "{setting:?}");
    }
    let (inside, _) = node(Some("/srv/hdd/blobs")).await;
    let as_ordinary_node = inspect(&inside, HDD.as_ref(), None);
    assert!(matches!(as_ordinary_node, Err(BlobDirError::DataMissing { .. })));

    disk.unmount(HDD.as_ref());
    assert!(matches!(verdict(&disk, Some(HDD)), Err(BlobDirError::Unmounted { .. })));
    disk.mount_empty("/srv".as_ref());
    disk.create_dir_all(HDD.as_ref()).unwrap();
    assert!(matches!(verdict(&disk, Some(HDD)), Err(BlobDirError::Unmounted { .. })), "/srv is not the root");
}

#[tokio::test]
async fn no_crash_between_the_writes_of_the_markers_looks_like_a_fault() {
    for (seed, step) in (0..4).flat_map(|seed| (0..).map(move |step| (seed, step)).take(40)) {
        let disk = machine(seed);
        disk.crash_after(step);
        if let Ok(store) = start(&disk, Some(HDD)).await {
            while store.checkpoint().await.is_ok() {}
        }
        disk.power_cut(PowerCut::Torn);
        let interrupted = disk.fork();
        start(&disk, Some(HDD)).await.unwrap_or_else(|error| panic!("after {step} operations: {error}"));
        if read(&interrupted, PairSide::Blobs, HDD.as_ref()).unwrap().is_some() {
            disk.mount_from(HDD.as_ref(), &interrupted);
            assert!(matches!(verdict(&disk, Some(HDD)), Err(BlobDirError::BlobsRolledBack { .. })), "step {step}");
        }
    }
}

#[tokio::test]
async fn a_checkpoint_needs_no_free_space_and_fails_for_good_on_another_disk() {
    let (disk, store) = node(Some(HDD)).await;
    disk.set_capacity(disk.used());
    store.checkpoint().await.unwrap();
    let own = disk.fork();
    disk.mount_from(HDD.as_ref(), &node(Some(HDD)).await.0);
    assert!(matches!(store.checkpoint().await, Err(BlobError::SyncFailed)));
    disk.mount_from(HDD.as_ref(), &own);
    assert!(store.checkpoint().await.is_err());
    assert!(store.failure().unwrap().ends_with("another disk is mounted there"));
}

fn move_to(disk: &SimulatedFiles, blobs: Option<&str>) -> Result<(), BlobMoveError> {
    BlobMove::plan(Arc::new(disk.process()), config(blobs))?.map_or(Ok(()), |planned| planned.run(&OsRandom, &drop))
}

#[tokio::test]
async fn an_interrupted_move_leaves_the_blobs_whole_in_one_place_and_can_be_repeated() {
    for (from, to) in [(None, Some(HDD)), (Some(HDD), None), (Some(HDD), Some("/srv/new"))] {
        let (before, _) = node(from).await;
        before.mount_empty("/srv/new".as_ref());
        for step in 0.. {
            let disk = before.fork();
            disk.crash_after(step);
            let finished = move_to(&disk, to).is_ok();
            disk.power_cut(PowerCut::Torn);
            let stores = [start(&disk, from).await, start(&disk, to).await];
            let usable: Vec<_> = stores.into_iter().flatten().collect();
            assert_eq!(usable.len(), 1, "{from:?} to {to:?}, step {step}");
            assert_whole(&usable[0]).await;
            move_to(&disk, to).unwrap();
            assert_whole(&start(&disk, to).await.unwrap()).await;
            if finished {
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_move_fails_if_the_new_disk_has_other_bytes_than_its_cache() {
    let (disk, _) = node(None).await;
    let part = Path::new(HDD).join("staging/move-0.part");
    let rot = |_| disk.corrupt(&part, |bytes| bytes[4999] ^= 1).and_then(|()| disk.hide_damage(&part)).unwrap();

    let planned = BlobMove::plan(Arc::new(disk.process()), config(Some(HDD))).unwrap().unwrap();
    assert!(planned.run(&OsRandom, &rot).is_err());
    assert_whole(&start(&disk, None).await.unwrap()).await;
}

#[tokio::test]
async fn a_move_takes_no_disk_that_is_in_use_absent_or_too_small() {
    let (disk, _) = node(None).await;
    let refusal = |to| move_to(&disk, Some(to)).unwrap_err().to_string();
    assert!(refusal("/srv/missing").contains("no disk is mounted"));
    disk.set_capacity(disk.used() + 10_000);
    assert!(refusal(HDD).contains("MiB are available"));
    let other = machine(2);
    start(&other, Some(HDD)).await.unwrap();
    disk.mount_from(HDD.as_ref(), &other);
    assert!(refusal(HDD).contains("belongs to another data directory"));
}

#[tokio::test]
async fn a_data_directory_from_before_a_move_is_not_paired_again() {
    let (disk, _) = node(None).await;
    let earlier = disk.fork();
    move_to(&disk, Some(HDD)).unwrap();
    earlier.mount_from(HDD.as_ref(), &disk);
    assert!(matches!(verdict(&earlier, Some(HDD)), Err(BlobDirError::DataRolledBack { .. })));
    let again = move_to(&earlier, Some(HDD));
    assert!(matches!(again, Err(BlobMoveError::Directory(BlobDirError::DataRolledBack { .. }))));

    for to in [None, Some(HDD)] {
        move_to(&disk, to).unwrap();
        assert_whole(&start(&disk, to).await.unwrap()).await;
    }
}

#[tokio::test]
async fn a_data_directory_from_before_a_deletion_is_refused() {
    let (disk, store) = node(Some(HDD)).await;
    let earlier = disk.fork();
    store.delete(crate::custody::proof::assumed(GroupId(1))).await.unwrap();
    earlier.mount_from(HDD.as_ref(), &disk);
    assert!(matches!(verdict(&earlier, Some(HDD)), Err(BlobDirError::DataRolledBack { .. })));
}

#[tokio::test]
async fn a_much_smaller_empty_file_system_is_not_taken_for_a_new_disk() {
    let (disk, _) = node(Some(HDD)).await;
    disk.mount_empty(HDD.as_ref());
    disk.set_capacity(900 << 30);
    assert_eq!(verdict(&disk, Some(HDD)).unwrap(), BlobDirState::Emptied);
    disk.set_capacity(100 << 30);
    assert!(matches!(verdict(&disk, Some(HDD)), Err(BlobDirError::Smaller { .. })));
}
