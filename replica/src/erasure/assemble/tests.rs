//! Reads over real connections on loopback.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use holdfast_fragments::assemble::BlobAssembler;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::error::CallError;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use super::rpc::probe;
use super::*;
use crate::blob::format::BLOCK;
use crate::blob::tests::fixtures::{self, BlobTestNode, GROUP, bytes, client};
use crate::blob::{BlobForm, HeldBlob, StoredBlob, format, peer};
use crate::file::{Files, OpenMode, RealFiles};
use crate::task::repair::rebuild;

const ID: BlobId = BlobId(0xabc << 100);
const B: u64 = BLOCK as u64;
/// For each `k`, the last stripe has one short block.
const LEN: u64 = 12 * B + 1000;
const COPY: BlobForm = BlobForm::Copy;

fn kind(k: u8, seat: u8) -> FragmentKind {
    FragmentKind { k: CodeWidth(k), seat: Seat(seat) }
}

fn part(k: u8, seat: u8) -> BlobForm {
    BlobForm::Fragment(kind(k, seat))
}

/// Nothing can listen on this port.
fn nowhere() -> PeerTarget {
    PeerTarget { address: "127.0.0.1:0".to_owned(), cluster: None, node: None }
}

/// Nodes whose numbers are their seats.
struct SeatedNodes {
    nodes: Vec<BlobTestNode>,
    data: Bytes,
    client: Client,
}

impl SeatedNodes {
    async fn new(forms: &[BlobForm]) -> Self {
        let (tasks, mut all) =
            (TaskTracker::new(), Self { nodes: Vec::new(), data: bytes(LEN as usize, 1), client: client() });
        for (number, form) in forms.iter().enumerate() {
            all.nodes.push(BlobTestNode::new(&tasks).await);
            all.write(number, *form, &all.data).await;
        }
        all
    }

    async fn coded(k: u8, voters: u8) -> Self {
        Self::new(&(0..voters).map(|seat| part(k, seat)).collect::<Vec<_>>()).await
    }

    async fn write(&self, node: usize, form: BlobForm, data: &Bytes) {
        let sums = (0..).zip(data.chunks(BLOCK)).map(|(number, block)| format::block_sum(ID, number, block));
        let table = sums.flat_map(u32::to_le_bytes).collect();
        let content = BlobContent { len: LEN, created_ms: 7, table, bytes: fixtures::body(data, BLOCK) };
        self.store(node).claim(GROUP, ID).unwrap().write(form, content).await.unwrap();
    }

    fn store(&self, node: usize) -> &BlobStore {
        &self.nodes[node].rig.store
    }

    async fn file(&self, node: usize) -> StoredBlob {
        self.store(node).open_stored(GROUP, ID).await.unwrap().unwrap()
    }

    /// Damages a block of a node's file.
    fn rot(&self, node: usize, block: u64) {
        let file = RealFiles.open(&self.nodes[node].rig.file(ID), OpenMode::Write).unwrap();
        file.write_all_at(b"rot", block * B + 9).unwrap();
    }

    fn targets(&self, nodes: &[usize]) -> Vec<PeerTarget> {
        nodes.iter().map(|node| self.nodes[*node].target.clone()).collect()
    }

    fn peer(&self, node: usize) -> BlobHolder {
        BlobHolder::peer(&self.client, self.nodes[node].target.clone(), GROUP, Some(Seat(node as u8)))
    }

    /// The holders as `own` sees them.
    async fn holders(&self, own: usize) -> Vec<BlobHolder> {
        let file = BlobHolder::file(self.file(own).await);
        [file]
            .into_iter()
            .chain((0..self.nodes.len()).filter(|node| *node != own).map(|node| self.peer(node)))
            .collect()
    }

    async fn read(&self, own: usize, range: Range<u64>) -> Result<Vec<u8>, FetchError> {
        collect(patient(self.holders(own).await).await.read(range)).await
    }

    async fn assert_reads(&self, own: usize, range: Range<u64>) {
        let expected = &self.data[range.start as usize..range.end.min(LEN) as usize];
        assert!(self.read(own, range.clone()).await.unwrap() == expected, "node {own}, {range:?}");
    }

    fn bytes_read(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.rig.store.stats().bytes_read).collect()
    }
}

impl Drop for SeatedNodes {
    fn drop(&mut self) {
        self.nodes.iter().for_each(|node| node.stop.cancel());
    }
}

/// An assembler to which nobody seems silent, so that the load on the machine does not change whom it asks.
async fn patient(holders: Vec<BlobHolder>) -> BlobAssembler {
    let mut assembler = BlobAssembler::open(holders, ID).await.unwrap();
    assembler.tick = Duration::from_secs(3600);
    assembler
}

async fn collect<E>(chunks: BoxStream<'static, Result<Bytes, E>>) -> Result<Vec<u8>, E> {
    let chunks = timeout(Duration::from_secs(60), chunks.try_collect::<Vec<_>>()).await.expect("a read does not hang");
    Ok(chunks?.concat())
}

#[tokio::test]
async fn every_range_is_read_with_every_code_from_data_and_parity_seats() {
    for (k, voters) in [(2, 3), (3, 4), (4, 6)] {
        let all = SeatedNodes::coded(k, voters).await;
        for own in [0, usize::from(k) - 1, usize::from(voters) - 1] {
            for range in [0..u64::MAX, 0..1, B - 1..B + 1, B..2 * B, 3 * B + 5..9 * B - 5, LEN - 1..LEN, 5..5] {
                all.assert_reads(own, range).await;
            }
        }
    }
}

#[tokio::test]
async fn no_more_is_read_than_the_range_needs() {
    let all = SeatedNodes::coded(3, 5).await;
    all.assert_reads(4, 4 * B + 1..4 * B + 9).await;
    assert_eq!(all.bytes_read(), [0, B, 0, 0, 0], "one block comes from its holder");
    all.assert_reads(0, 2 * B..7 * B).await;
    assert_eq!(all.bytes_read(), [2 * B, 2 * B, 2 * B, 0, 0], "blocks 2 to 6 come from data seats");
    all.assert_reads(4, 0..6 * B).await;
    assert_eq!(all.bytes_read(), [4 * B, 4 * B, 2 * B, 0, 2 * B], "local parity replaces one stream");
}

#[tokio::test]
async fn a_dead_holder_is_replaced_at_once_and_one_known_to_be_down_is_not_asked() {
    let all = SeatedNodes::coded(2, 3).await;
    let own = BlobHolder::file(all.file(0).await);
    let assembler = patient(vec![own, all.peer(1).presumed_down(), all.peer(2)]).await;
    assert!(collect(assembler.read(0..LEN)).await.unwrap() == all.data);
    assert_eq!(all.bytes_read()[1], 0);

    let mut holders = all.holders(0).await;
    holders[1] = BlobHolder::peer(&all.client, nowhere(), GROUP, Some(Seat(1)));
    assert!(collect(patient(holders).await.read(0..LEN)).await.unwrap() == all.data);
}

#[tokio::test]
async fn a_silent_holder_does_not_hold_up_the_footer_or_the_blocks() {
    let all = SeatedNodes::coded(2, 3).await;
    all.nodes[1].stalled.store(true, Ordering::Relaxed);
    assert!(collect(read(all.holders(0).await, ID, 0..LEN)).await.unwrap() == all.data);
    assert!(collect(read(vec![all.peer(1), all.peer(0), all.peer(2)], ID, 0..LEN)).await.unwrap() == all.data);
}

#[tokio::test]
async fn bad_blocks_in_different_stripes_lose_nothing() {
    let all = SeatedNodes::coded(2, 3).await;
    for stripe in 0..6 {
        all.rot(stripe as usize % 3, stripe);
    }
    all.assert_reads(0, 0..LEN).await;
    assert!(all.store(0).is_damaged(GROUP, ID), "the local fragment is marked for repair");
    all.assert_reads(2, 0..LEN).await;

    all.rot(2, 4);
    assert!(matches!(all.read(0, 0..LEN).await, Err(FetchError::NoGoodBlock(9))));
    all.assert_reads(0, 0..9 * B).await;
    all.assert_reads(0, 10 * B..LEN).await;
}

#[tokio::test]
async fn copies_and_fragments_fill_each_others_gaps() {
    let all = SeatedNodes::new(&[COPY, COPY, part(2, 2)]).await;
    for own in 0..3 {
        all.assert_reads(own, B + 1..LEN).await;
    }
    // Block 5 is bad in both copies, and has to be rebuilt from parity and the one intact block 4.
    for (node, block) in [(0, 4), (0, 5), (1, 5), (1, 8), (2, 4)] {
        all.rot(node, block);
    }
    for own in 0..3 {
        all.assert_reads(own, 0..LEN).await;
    }
}

#[tokio::test]
async fn a_holder_may_change_its_form_during_a_read() {
    for (before, after) in [(COPY, part(2, 1)), (part(2, 1), COPY)] {
        let all = SeatedNodes::new(&[part(2, 0), before]).await;
        let assembler = patient(vec![all.peer(1), all.peer(0)]).await;
        all.write(1, after, &all.data).await;
        assert!(collect(assembler.read(0..LEN)).await.unwrap() == all.data);
    }
}

#[tokio::test]
async fn fragments_of_another_code_or_of_other_bytes_are_not_mixed_in() {
    let all = SeatedNodes::new(&[part(3, 0), part(2, 1), part(2, 2)]).await;
    all.assert_reads(0, 0..LEN).await;
    all.assert_reads(1, 0..LEN).await;

    // Only the last block differs, so only the footer shows that the fragment is of other bytes.
    let other = [&all.data[..LEN as usize - 1], &[!all.data[LEN as usize - 1]][..]].concat();
    all.write(2, part(2, 2), &Bytes::from(other)).await;
    assert!(matches!(all.read(1, 2 * B..3 * B).await, Err(FetchError::NoGoodBlock(2))));
}

#[tokio::test]
async fn too_few_fragments_fail_before_the_first_byte() {
    let all = SeatedNodes::new(&[part(3, 0), part(3, 3), part(3, 3)]).await;
    assert_eq!(started(read(all.holders(0).await, ID, 0..LEN)).await.err(), Some(CallError::NotHeld));
    assert!(matches!(whole(all.holders(0).await, ID).await, Err(FetchError::NoGoodBlock(1))));
    assert!(matches!(whole(vec![all.peer(1)], BlobId(1)).await, Err(FetchError::Holder(CallError::NotHeld))));
    assert!(from_files(ID, vec![all.file(0).await, all.file(1).await, all.file(2).await]).is_none());

    all.write(2, part(3, 4), &all.data).await;
    let content = from_files(ID, vec![all.file(0).await, all.file(1).await, all.file(2).await]).unwrap();
    assert!(collect(content.bytes).await.unwrap() == all.data);
}

#[tokio::test]
async fn a_node_without_a_file_assembles_the_blob_or_copies_a_fragment() {
    let all = SeatedNodes::coded(2, 3).await;
    let empty = fixtures::Rig::new().await;
    let (store, sources) = (&empty.store, all.targets(&[1, 1, 2]));
    let content = content(store, &all.client, &sources, GROUP, ID).await.unwrap();
    assert_eq!((content.len, content.created_ms), (LEN, 7));
    store.claim(GROUP, ID).unwrap().write(COPY, content).await.unwrap();
    assert!(fixtures::read(store, ID, 0..LEN).await.unwrap() == all.data);

    let (source, held) = (&sources[0], Some(HeldBlob { len: LEN, form: part(2, 1) }));
    assert_eq!(probe(&all.client, source, GROUP, ID).await, Ok(held));
    assert_eq!(probe(&all.client, source, GROUP, BlobId(1)).await, Ok(None));
    let claim = store.claim(GROUP, ID).unwrap();
    for other in [kind(2, 0), kind(3, 1)] {
        let refused = copy_fragment(&claim, &all.client, source, GROUP, ID, other).await;
        assert!(matches!(refused, Err(FetchError::Holder(CallError::NotHeld))));
    }
    copy_fragment(&claim, &all.client, source, GROUP, ID, kind(2, 1)).await.unwrap();
    assert_eq!(store.verify_stored(GROUP, ID).await.unwrap(), held);
}

#[tokio::test]
async fn fetching_and_repairing_a_copy_do_not_take_a_fragment_for_one() {
    let all = SeatedNodes::coded(2, 3).await;
    let targets = all.targets(&[0, 1, 2]);
    let refused = peer::fetch(all.store(1), &all.client, &targets[0], GROUP, ID).await;
    assert!(matches!(refused, Err(FetchError::Holder(CallError::NotHeld))));
    assert!(rebuild::repair(all.store(0), &all.client, &targets[1..], GROUP, ID).await.unwrap());
    assert_eq!(peer::fetch(all.store(1), &all.client, &targets[0], GROUP, ID).await.unwrap(), LEN);
    for node in [0, 1] {
        assert!(fixtures::read(all.store(node), ID, 0..LEN).await.unwrap() == all.data);
    }
}
