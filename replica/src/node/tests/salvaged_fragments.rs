//! Tests salvaging blobs of which the surviving node has only a fragment.

use std::path::{Path, PathBuf};

use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat, ShardCoding};
use holdfast_wire::id::{ClusterId, NodeId};

use super::*;
use crate::blob::{BlobForm, BlobStore};
use crate::erasure::assemble;
use crate::file;
use crate::index::command::{Command, CommandOutcome, Envelope};
use crate::index::{CommittedEntry, Index};
use crate::node::{NodeIdentity, Salvage, SalvageError};
use crate::position::Position;

const SHARD: GroupId = GroupId(1);
const K: CodeWidth = CodeWidth(2);

fn content() -> Bytes {
    (0..300_000u32).map(|i| (i % 251) as u8).collect()
}

/// Three stopped nodes with one object, of which each has the fragment of its seat.
struct CodedRemains {
    cluster: Cluster,
    bucket: BucketId,
    key: String,
    blob: BlobId,
}

impl CodedRemains {
    /// The index does not know that the blob is coded.
    async fn new() -> Self {
        let mut cluster = Cluster::start(3, NodeConfig::default()).await;
        let bucket = cluster.create_bucket("photos").await.id;
        let mut keys = (0..).map(|i| format!("d{i}/large"));
        let key = keys.find(|key| cluster.shard_of(bucket, &key.parse().unwrap()) == SHARD).unwrap();
        let blob = cluster.put_blob(bucket, &key, content()).await;
        let knows = |at| cluster.group(at).is_some_and(|group| group.index().references(blob).unwrap() == 1);
        cluster.until("every node has applied the write", || (0..3).all(knows)).await;
        cluster.whole_again(3).await;
        for at in 0..3 {
            cluster.stop_node(at).await;
        }
        let remains = Self { cluster, bucket, key, blob };
        for at in 0..3 {
            let blobs = remains.blobs(at).await;
            let copy = blobs.open_blob(SHARD, blob).await.unwrap().expect("every voter has a copy");
            let form = BlobForm::Fragment(FragmentKind { k: K, seat: Seat(at as u8) });
            blobs.claim(SHARD, blob).unwrap().write(form, copy.content()).await.unwrap();
        }
        remains
    }

    async fn blobs(&self, at: usize) -> BlobStore {
        let files = Arc::new(self.cluster.disks[at].process());
        BlobStore::open(files, "/data/blobs".into(), clock()).await.unwrap()
    }

    fn index(&self) -> Index {
        Index::open(self.cluster.engines[0].clone(), SHARD).unwrap()
    }

    fn record_code(&self) {
        let (index, seats) = (self.index(), (0..3).map(|seat| (NodeId(u64::from(seat) + 1), Seat(seat))).collect());
        for command in [Command::Seat(seats), Command::Code { blobs: vec![self.blob], k: K }] {
            let last = index.applied().position.unwrap();
            let entry = Envelope { request: None, now_ms: 1, command }.encode();
            let applied = index.apply(Position { index: last.index + 1, ..last }, CommittedEntry::Command(&entry));
            assert_eq!(applied.unwrap().0, CommandOutcome::Done);
        }
    }

    fn path(&self) -> PathBuf {
        let name = self.blob.to_string();
        format!("/data/blobs/{SHARD}/{}/{name}", &name[..2]).into()
    }

    fn read(&self, path: &Path) -> Option<Vec<u8>> {
        file::read(&self.cluster.disks[0].process(), path).unwrap()
    }

    async fn open_with(&self, others: &[usize]) -> Salvage {
        let mut salvage = self.cluster.open(0).await.unwrap();
        for at in others {
            salvage.add_directory(Arc::new(self.cluster.disks[*at].process()), "/data".as_ref()).unwrap();
        }
        salvage
    }

    async fn refusal(&self, others: &[usize]) -> SalvageError {
        let (salvage, before) = (self.open_with(others).await, self.read(&self.path()));
        let preview = salvage.look().await.unwrap();
        let refusal = salvage.found(&preview, false).await.unwrap_err();
        assert_eq!((self.read("/data/salvage".as_ref()), self.read(&self.path())), (None, before));
        refusal
    }

    async fn get_after_start(mut self) -> Option<Bytes> {
        assert_eq!(*self.index().coding(), ShardCoding::default());
        assert_eq!(self.index().reader().unsound().unwrap(), Vec::<String>::new());
        self.cluster.start_node(0).await;
        self.cluster.whole_again(1).await;
        self.cluster.get(0, self.bucket, &self.key, ReadMode::Strong).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_directory_rebuilds_a_coded_blob_if_it_is_intact_and_there_is_room() {
    let remains = CodedRemains::new().await;
    remains.record_code();
    let disks = &remains.cluster.disks;
    disks[1].corrupt(&remains.path(), |bytes| bytes[0] ^= 1).unwrap();
    assert!(matches!(remains.refusal(&[1]).await, SalvageError::CodedLost(1)));

    let salvage = remains.open_with(&[2]).await;
    disks[0].set_capacity(disks[0].used() + 200_000);
    let refusal = salvage.look().await.unwrap().check(true);
    assert!(matches!(refusal, Err(SalvageError::Room(_))), "{refusal:?}");
    disks[0].set_capacity(1 << 40);
    let preview = salvage.look().await.unwrap();
    assert_eq!((preview.rebuild.blobs, preview.rebuild.lost_blobs), (1, 0));
    assert_eq!(salvage.found(&preview, false).await.unwrap(), []);
    assert_eq!(remains.index().reader().blob_row(remains.blob).unwrap().unwrap().k, CodeWidth::COPIES);
    assert_eq!(remains.get_after_start().await, Some(content()));
}

#[tokio::test(start_paused = true)]
async fn a_copy_with_a_bad_block_is_repaired_from_other_directories_or_else_kept() {
    let remains = CodedRemains::new().await;
    let (blobs, mut fragments) = (remains.blobs(0).await, Vec::new());
    for at in [1, 2] {
        fragments.extend(remains.blobs(at).await.open_stored(SHARD, remains.blob).await.unwrap());
    }
    let whole = assemble::from_files(remains.blob, fragments).unwrap();
    blobs.claim(SHARD, remains.blob).unwrap().write(BlobForm::Copy, whole).await.unwrap();
    assert_eq!(remains.open_with(&[1, 2]).await.look().await.unwrap().rebuild.blobs, 0);

    remains.cluster.disks[0].corrupt(&remains.path(), |bytes| bytes[0] ^= 1).unwrap();
    let alone = remains.open_with(&[0]).await.look().await.unwrap();
    assert_eq!((alone.rebuild.blobs, alone.rebuild.lost_blobs), (0, 0));
    assert!(alone.groups.iter().all(|group| group.missing_blobs == 0), "{alone:?}");

    let (salvage, damaged) = (remains.open_with(&[1, 2]).await, remains.read(&remains.path()));
    let preview = salvage.look().await.unwrap();
    assert_eq!((preview.rebuild.blobs, remains.read(&remains.path())), (1, damaged));
    assert_eq!(salvage.found(&preview, false).await.unwrap(), []);
    assert_eq!(remains.get_after_start().await, Some(content()));
}

#[tokio::test(start_paused = true)]
async fn a_lone_fragment_is_given_up_only_with_consent_and_its_file_is_kept() {
    let remains = CodedRemains::new().await;
    assert!(matches!(remains.refusal(&[]).await, SalvageError::CodedLost(1)));
    let mut salvage = remains.open_with(&[]).await;
    let foreign = remains.cluster.disks[1].process();
    NodeIdentity::joined(ClusterId(7), NodeId(2), name(1)).save(&foreign, "/data".as_ref()).unwrap();
    let added = salvage.add_directory(Arc::new(foreign), "/data".as_ref());
    assert!(matches!(added, Err(SalvageError::OtherCluster { .. })), "{added:?}");

    let (preview, fragment) = (salvage.look().await.unwrap(), remains.read(&remains.path()).unwrap());
    let lost = salvage.found(&preview, true).await.unwrap();
    assert_eq!(Vec::from_iter(lost.iter().map(|lost| lost.key.as_str())), [&remains.key]);
    assert_eq!(preview.rebuild.lost, lost);
    let kept = format!("/data/{}/{SHARD}/{}", Salvage::LOST_FRAGMENTS, remains.blob);
    assert_eq!(remains.read(kept.as_ref()), Some(fragment));
    assert_eq!(remains.get_after_start().await, None);
}
