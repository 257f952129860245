//! Measures the cost of uploads, reads and erasure coding, and asserts nothing. Run it with
//! `cargo test --release -p holdfast-replica blob::measure -- --ignored --nocapture`. Everything runs in this process,
//! so upload figures cover all three nodes.
#![expect(clippy::disallowed_methods, reason = "reads its own CPU time from the system")]

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use holdfast_fragments::fanout::{FollowerHealth, FollowerPace};
use holdfast_wire::id::BlobId;
use rustfs_erasure_codec::galois_8;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::fragment::code;
use super::tests::fixtures::{BlobTestNode, GROUP, Rig, body, bytes, client, kind};
use super::{fanout, format, peer};
use crate::file::{Files, OpenMode, RealFiles};

const SIZE: usize = 64 << 20;
const CHUNK: usize = 256 << 10;

/// Milliseconds of user and of system time.
fn cpu() -> (u64, u64) {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap().split_whitespace().collect();
    (fields[11].parse::<u64>().unwrap() * 10, fields[12].parse::<u64>().unwrap() * 10)
}

fn memory(what: &str) -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    status.lines().find(|line| line.starts_with(what)).unwrap_or_default().replace('\t', " ")
}

async fn measured(what: &str, mib: usize, work: impl Future<Output = ()>) {
    let (began, (user, system)) = (Instant::now(), cpu());
    work.await;
    let (took, after) = (began.elapsed().as_secs_f64(), cpu());
    let per = |ms: u64| ms as f64 / mib as f64;
    let (user, system) = (per(after.0 - user), per(after.1 - system));
    let all = user + system;
    let (rate, peak) = (mib as f64 / took, memory("VmHWM"));
    println!("{what:34} {all:.3} ms CPU/MiB (user {user:.3}, system {system:.3}), {rate:.0} MiB/s, {peak}");
}

async fn upload(
    own: &Rig,
    followers: &[BlobTestNode],
    client: &holdfast_wire::transport::Client,
    id: u128,
    data: &Bytes,
) {
    let targets: Vec<_> =
        followers.iter().enumerate().map(|(n, node)| node.follower(client, n, fanout::FollowerRole::VOTER)).collect();
    let body = body(data, CHUNK);
    let majority = followers.len().div_ceil(2) + 1;
    let form = fanout::UploadForm::Copies { len: None };
    let id = BlobId(id);
    let idle = FollowerHealth { pace: FollowerPace::Normal, delay: Some(Duration::ZERO) };
    let upload = fanout::Fanout { group: GROUP, id, form, followers: &targets, majority, health: &|_| idle };
    let outcome = fanout::receive(&own.store, &upload, body).await.unwrap();
    assert!(outcome.holders.len() + 1 >= majority);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make bench ARGS=measure` runs it: a measurement"]
async fn the_cost_of_uploads_and_reads() {
    let data = bytes(SIZE, 1);
    let mib = SIZE >> 20;
    measured("CRC-32C of blocks", 16 * mib, async {
        for _ in 0..16 {
            let mut sums = format::FooterBuilder::new(BlobId(1));
            sums.update(&data);
            std::hint::black_box(sums.footer(GROUP, 0));
        }
    })
    .await;

    let dir = tempfile::tempdir().unwrap();
    measured("floor: write and fdatasync alone", 8 * mib, async {
        for n in 0..8 {
            let file = RealFiles.open(&dir.path().join(n.to_string()), OpenMode::Create).unwrap();
            for (at, chunk) in (0..).step_by(CHUNK).zip(data.chunks(CHUNK)) {
                file.write_all_at(chunk, at).unwrap();
            }
            file.sync_data().unwrap();
        }
    })
    .await;
    drop(dir);

    let tasks = TaskTracker::new();
    let followers = [BlobTestNode::new(&tasks).await, BlobTestNode::new(&tasks).await];
    let (own, client) = (Rig::new().await, client());
    measured("upload, this node alone", 8 * mib, async {
        for id in 0..8 {
            upload(&own, &[], &client, id, &data).await;
        }
    })
    .await;
    measured("upload, three nodes", 8 * mib, async {
        for id in 10..18 {
            upload(&own, &followers, &client, id, &data).await;
        }
    })
    .await;
    measured("upload, three nodes, 4 at a time", 8 * mib, async {
        let ids = futures::stream::iter(20..28);
        ids.for_each_concurrent(4, |id| upload(&own, &followers, &client, id, &data)).await;
    })
    .await;
    let small = data.slice(..128 << 10);
    let began = Instant::now();
    for id in 100..200 {
        upload(&own, &followers, &client, id, &small).await;
    }
    println!("{:34} {:?} each", "128 KiB uploads, one after another", began.elapsed() / 100);

    measured("read, this node", 16 * mib, async {
        for _ in 0..16 {
            own.store.verify(GROUP, BlobId(10)).await.unwrap();
        }
    })
    .await;
    measured("read, over a connection", 16 * mib, async {
        for _ in 0..16 {
            let range = (0, u64::MAX);
            let (_, chunks) = peer::read(&client, &followers[0].target, GROUP, BlobId(10), range).await.unwrap();
            chunks.try_for_each(|_| futures::future::ready(Ok(()))).await.unwrap();
        }
    })
    .await;
    measured("upload, three nodes, 64 at a time", 64 * mib, async {
        let ids = futures::stream::iter(1000..1064);
        ids.for_each_concurrent(64, |id| upload(&own, &followers, &client, id, &data)).await;
    })
    .await;
    println!("{:?}", own.store.stats());
    followers.iter().for_each(|node| node.stop.cancel());
}

/// Prints the best of several passes over `data`, one stripe of `k` blocks at a time.
fn per_mib<T>(what: &str, k: u8, data: &Bytes, mut work: impl FnMut(&[Bytes]) -> T) {
    let blocks: Vec<_> = data.chunks(format::BLOCK).map(|block| data.slice_ref(block)).collect();
    let pass = |_| {
        let began = Instant::now();
        blocks.chunks(usize::from(k)).for_each(|stripe| drop(std::hint::black_box(work(stripe))));
        began.elapsed()
    };
    let best = (0..20).map(pass).min().unwrap_or_default();
    println!("k = {k}, {what:34} {:6.1} µs per MiB of blob", best.as_secs_f64() * 1e6 / (data.len() >> 20) as f64);
}

#[test]
#[ignore = "`make bench ARGS=measure` runs it: a measurement"]
fn the_cost_of_parity() {
    let data = bytes(12 << 20, 1);
    println!("the library uses {}", galois_8::active_backend_name());
    for k in 2..=4 {
        let kind = kind(k, 6);
        let table = |j: u8| -> [u8; 256] { std::array::from_fn(|byte| galois_8::div(byte as u8, kind.seat.0 ^ j)) };
        let tables: Vec<_> = (0..k).map(table).collect();
        per_mib("parity, plain table loop", k, &data, |stripe| {
            let mut parity = vec![0; format::BLOCK];
            for (table, block) in tables.iter().zip(stripe) {
                parity.iter_mut().zip(block.iter()).for_each(|(sum, byte)| *sum ^= table[usize::from(*byte)]);
            }
            parity
        });
        per_mib("parity, library", k, &data, |stripe| code::encode(kind, stripe));
        per_mib("parity and its test, library", k, &data, |stripe| {
            code::rebuilds_from(kind, &code::encode(kind, stripe), stripe)
        });
    }
}
