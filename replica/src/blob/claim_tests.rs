//! Replacing copies and fragments by one another, on a simulated disk.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::seam::SystemClock;

use super::format::{BLOCK, FooterBuilder};
use super::fragment::code;
use super::tests::fixtures::{GROUP, body, bytes, kind, read};
use super::writer::BATCH;
use super::{BlobContent, BlobError, BlobForm, BlobStore, Damage, FragmentReader, HeldBlob, StoredBlob};
use crate::file::{self, IoFault, PowerCut, SimulatedFiles};

const ID: BlobId = BlobId(1);

/// A store that has a copy of one blob.
struct ClaimRig {
    disk: SimulatedFiles,
    store: BlobStore,
    data: Bytes,
}

async fn open(disk: &SimulatedFiles) -> BlobStore {
    BlobStore::open(Arc::new(disk.process()), "/blobs".into(), Arc::new(SystemClock)).await.unwrap()
}

fn fragment(k: u8, seat: u8) -> BlobForm {
    BlobForm::Fragment(kind(k, seat))
}

impl ClaimRig {
    async fn new(len: usize) -> Self {
        let (disk, data) = (SimulatedFiles::new(1), bytes(len, 1));
        let store = open(&disk).await;
        let mut writer = store.create_copy(GROUP, ID, 7).unwrap();
        writer.write(data.clone()).await.unwrap();
        writer.finish().await.unwrap();
        Self { disk, store, data }
    }

    fn content(&self) -> BlobContent {
        let mut sums = FooterBuilder::new(ID);
        sums.update(&self.data);
        let table = sums.footer(GROUP, 7).table().to_vec();
        BlobContent { len: self.data.len() as u64, created_ms: 7, table, bytes: body(&self.data, 100_000) }
    }

    async fn write(&self, form: BlobForm) -> Result<(), BlobError> {
        self.store.claim(GROUP, ID)?.write(form, self.content()).await
    }

    async fn form(&self, group: GroupId) -> Option<BlobForm> {
        self.store.verify_stored(group, ID).await.unwrap().map(|held| held.form)
    }

    async fn reader(&self) -> FragmentReader {
        let Ok(Some(StoredBlob::Fragment(reader))) = self.store.open_stored(GROUP, ID).await else {
            panic!("there is no fragment")
        };
        reader
    }

    fn path(&self) -> PathBuf {
        self.store.0.path(GROUP, ID)
    }

    fn file(&self) -> Vec<u8> {
        file::read(&self.disk, &self.path()).unwrap().unwrap()
    }
}

#[tokio::test]
async fn every_way_to_a_fragment_gives_the_same_file_and_back_the_same_copy() {
    for len in [0, BLOCK + 1, 3 * BLOCK, BATCH + 3 * BLOCK + 5] {
        let rig = ClaimRig::new(len).await;
        let (original, copy) = (rig.file(), rig.store.open_blob(GROUP, ID).await.unwrap().unwrap());
        let blocks: Vec<_> = rig.data.chunks(BLOCK).map(|block| rig.data.slice_ref(block)).collect();
        for kind in [kind(2, 0), kind(3, 2), kind(4, 5)] {
            rig.write(BlobForm::Fragment(kind)).await.unwrap();
            let (written, reader) = (rig.file(), rig.reader().await);
            let expected = blocks.chunks(usize::from(kind.k.0)).map(|stripe| code::encode(kind, stripe));
            let found: Vec<_> = reader.read(0..u64::MAX).try_collect().await.unwrap();
            assert!(expected.eq(found.iter().cloned()), "{len} bytes, {kind:?}");

            let claim = rig.store.claim(GROUP, ID).unwrap();
            claim.reduce(kind, &copy).await.unwrap();
            assert!(rig.file() == written, "reduced: {len} bytes, {kind:?}");
            claim.write(BlobForm::Copy, rig.content()).await.unwrap();
            assert!(rig.file() == original, "back: {len} bytes");
            claim.write_fragment_file(reader.footer().clone(), body(&found.concat().into(), 50_000)).await.unwrap();
            assert!(rig.file() == written, "copied: {len} bytes, {kind:?}");
        }
    }
}

#[tokio::test]
async fn a_data_seat_reads_only_its_own_blocks() {
    let rig = ClaimRig::new(6 * BLOCK).await;
    let copy = rig.store.open_blob(GROUP, ID).await.unwrap().unwrap();
    rig.store.claim(GROUP, ID).unwrap().reduce(kind(3, 1), &copy).await.unwrap();
    assert_eq!(rig.store.stats().bytes_read, 2 * BLOCK as u64);
}

#[tokio::test]
async fn a_fragment_is_not_a_copy_and_a_claimed_file_does_not_count() {
    let rig = ClaimRig::new(2 * BLOCK).await;
    let (store, claim) = (&rig.store, rig.store.claim(GROUP, ID).unwrap());
    assert_eq!(store.durable(GROUP, ID).await.unwrap(), None);
    assert!(matches!(store.claim(GROUP, ID), Err(BlobError::Exists { .. })));
    claim.write(fragment(2, 2), rig.content()).await.unwrap();
    assert!(store.is_claimed(GROUP, ID));
    drop(claim);
    assert_eq!(store.durable(GROUP, ID).await.unwrap(), Some(HeldBlob { len: 2 * BLOCK as u64, form: fragment(2, 2) }));
    assert_eq!(store.durable_len(GROUP, ID).await.unwrap(), None);
    assert!(store.open_blob(GROUP, ID).await.unwrap().is_none() && store.holds(GROUP, ID).await.unwrap());
    assert!(matches!(store.create_copy(GROUP, ID, 7).unwrap().finish().await, Err(BlobError::Exists { .. })));
}

#[tokio::test]
async fn content_that_does_not_fit_its_table_replaces_nothing() {
    let rig = ClaimRig::new(3 * BLOCK).await;
    let (before, claim) = (rig.file(), rig.store.claim(GROUP, ID).unwrap());
    let differs = |result| matches!(result, Err(BlobError::Corrupt { damage: Damage::Differs, .. }));
    let mut flipped = rig.data.to_vec();
    flipped[BLOCK] ^= 1;
    for wrong in [flipped.into(), rig.data.slice(..2 * BLOCK), Bytes::from([&rig.data[..], &b"x"[..]].concat())] {
        for form in [BlobForm::Copy, fragment(2, 0), fragment(2, 2)] {
            assert!(differs(claim.write(form, BlobContent { bytes: body(&wrong, BLOCK), ..rig.content() }).await));
        }
    }
    let broken = BlobContent { bytes: futures::stream::iter([Err(CallError::NotHeld)]).boxed(), ..rig.content() };
    assert!(matches!(claim.write(BlobForm::Copy, broken).await, Err(BlobError::Source(CallError::NotHeld))));
    assert!(matches!(claim.write(fragment(2, 7), rig.content()).await, Err(BlobError::Unencodable { .. })));
    assert!(rig.file() == before && !rig.store.is_damaged(GROUP, ID));

    claim.write(fragment(2, 2), rig.content()).await.unwrap();
    let (before, footer) = (rig.file(), rig.reader().await.footer().clone());
    assert!(differs(claim.write_fragment_file(footer.clone(), body(&bytes(2 * BLOCK, 9), BLOCK)).await));
    let other = rig.store.claim(GROUP, BlobId(2)).unwrap();
    let foreign = other.write_fragment_file(footer, body(&before[..2 * BLOCK].to_vec().into(), BLOCK)).await;
    assert!(matches!(foreign, Err(BlobError::Corrupt { damage: Damage::Foreign { .. }, .. })));
    assert!(rig.file() == before);
}

#[tokio::test]
async fn a_bad_block_costs_only_its_own_stripe_until_the_file_is_replaced() {
    let rig = ClaimRig::new(16 * BLOCK).await;
    rig.write(fragment(2, 1)).await.unwrap();
    rig.disk.corrupt(&rig.path(), |file| file[2 * BLOCK] ^= 1).unwrap();
    let reader = rig.reader().await;
    let found: Vec<_> = reader.read(0..8).collect().await;
    assert!(matches!(found[..], [Ok(_), Ok(_), Err(BlobError::Corrupt { damage: Damage::Block(2), .. })]));
    let rest: Vec<_> = reader.read(3..8).try_collect().await.unwrap();
    assert!(rest.iter().map(|block| &block[..]).eq(rig.data.chunks(BLOCK).skip(7).step_by(2)));
    assert!(rig.store.is_damaged(GROUP, ID));
    rig.write(fragment(2, 1)).await.unwrap();
    assert!(!rig.store.is_damaged(GROUP, ID));
}

#[tokio::test]
async fn a_replacement_changes_only_its_own_shards_name() {
    let rig = ClaimRig::new(2 * BLOCK).await;
    let (linked, inheriting) = (GroupId(3), GroupId(2));
    rig.store.share(linked, vec![ID]).await.unwrap();
    rig.write(fragment(2, 0)).await.unwrap();
    assert_eq!((rig.form(linked).await, rig.form(inheriting).await), (Some(BlobForm::Copy), Some(fragment(2, 0))));
    rig.store.claim(inheriting, ID).unwrap().write(fragment(2, 1), rig.content()).await.unwrap();
    assert_eq!((rig.form(GROUP).await, rig.form(inheriting).await), (Some(fragment(2, 0)), Some(fragment(2, 1))));
}

#[tokio::test]
async fn only_a_fragment_that_replaces_a_file_uses_the_reserve_and_only_half() {
    let rig = ClaimRig::new(8 * BLOCK).await;
    // The reserve is a twentieth of the disk.
    let leave_percent = |free: u64| rig.disk.set_capacity(rig.disk.used() * 100 / (100 - free));
    let ballast = vec![0; 8 << 20];
    file::replace(&rig.disk, "/ballast".as_ref(), &ballast).unwrap();
    leave_percent(2);
    assert!(matches!(rig.write(fragment(4, 0)).await, Err(BlobError::NoSpace)));
    leave_percent(4);
    assert!(matches!(rig.write(BlobForm::Copy).await, Err(BlobError::NoSpace)));
    let first = rig.store.claim(GroupId(2), ID).unwrap().write(fragment(4, 0), rig.content()).await;
    assert!(matches!(first, Err(BlobError::NoSpace)));
    rig.write(fragment(4, 0)).await.unwrap();
}

#[tokio::test]
async fn a_name_that_failed_to_sync_stays_and_counts_only_after_a_start_has_synced_it() {
    let rig = ClaimRig::new(2 * BLOCK).await;
    rig.disk.fail_after(IoFault::Sync, 1);
    assert!(matches!(rig.write(fragment(2, 2)).await, Err(BlobError::SyncFailed)));
    rig.disk.heal();
    assert!(rig.store.has_failed());
    assert_eq!((rig.form(GROUP).await, rig.store.durable(GROUP, ID).await.unwrap()), (Some(fragment(2, 2)), None));

    let restarted = open(&rig.disk).await;
    restarted.sync_earlier_names().await.unwrap();
    let counted = restarted.durable(GROUP, ID).await.unwrap();
    assert_eq!(counted.map(|held| held.form), Some(fragment(2, 2)));
    rig.disk.power_cut(PowerCut::Clean);
    assert_eq!(open(&rig.disk).await.verify_stored(GROUP, ID).await.unwrap(), counted);
}

#[tokio::test]
async fn after_a_power_cut_at_any_step_the_name_has_the_old_file_or_the_new_one() {
    let rig = ClaimRig::new(BATCH + 3 * BLOCK + 5).await;
    for (old, new) in [(BlobForm::Copy, fragment(2, 2)), (fragment(2, 2), BlobForm::Copy)] {
        rig.write(old).await.unwrap();
        for cut in [PowerCut::Clean, PowerCut::Torn] {
            for count in 0.. {
                let disk = rig.disk.fork();
                let store = open(&disk).await;
                store.0.prepare(GROUP).unwrap();
                disk.crash_after(count);
                let reported = store.claim(GROUP, ID).unwrap().write(new, rig.content()).await.is_ok();
                let crashed = disk.has_crashed();
                disk.power_cut(cut);

                let store = open(&disk).await;
                let form = store.verify_stored(GROUP, ID).await.unwrap().expect("a file has the name").form;
                assert!(form == new || (form == old && !reported), "{form} after {count} operations");
                if form == BlobForm::Copy {
                    assert!(read(&store, ID, 0..u64::MAX).await.unwrap() == rig.data);
                }
                if !crashed {
                    assert!(reported && count > 4, "{count}");
                    break;
                }
            }
        }
    }
}
