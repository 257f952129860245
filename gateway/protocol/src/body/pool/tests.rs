use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake};

use futures::future::join_all;
use futures::{FutureExt, stream};
use holdfast_gateway_lanes::LANES_MAX;
use holdfast_wire::seam::Scheduler;
use http::HeaderMap;
use md5::Digest;
use tokio::task::JoinHandle;

use super::backlogs::{BACKLOG_MAX, CHUNKS_MAX, SOLO_MAX};
use super::*;
use crate::body::{Intake, IntakeError};
use crate::checksum::claim::{ChecksumClaim, ChecksumMismatch};
use crate::checksum::encode;

const MIB: usize = 1 << 20;

/// Bytes that differ for each `number`, and whose period divides no length of a chunk.
fn content(number: usize, len: usize) -> Bytes {
    let period: Vec<u8> = (0..4099).map(|at| (at * at / 7 + at * number + number) as u8).collect();
    Bytes::from(period.repeat(len / period.len() + 1)).slice(..len)
}

fn expected(bytes: &[u8]) -> [u8; 16] {
    md5::Md5::digest(bytes).into()
}

fn md5_only(bytes: &[u8]) -> BodyDigests {
    BodyDigests { md5: expected(bytes), sha256: None }
}

fn with_sha256(bytes: &[u8]) -> BodyDigests {
    BodyDigests { md5: expected(bytes), sha256: Some(sha2::Sha256::digest(bytes).into()) }
}

fn chunks(body: &Bytes, len: usize) -> Vec<Bytes> {
    body.chunks(len).map(|chunk| body.slice_ref(chunk)).collect()
}

fn unhashed(md5: &PooledHasher) -> usize {
    md5.pool.backlogs.lock().unhashed(md5.id)
}

fn mean_lanes(pool: &HashPool) -> f64 {
    pool.backlogs.lock().mean_lanes()
}

/// Streams `body` with the `Content-MD5` of `claimed`, and returns its ETag. It yields after the body has entered the pool,
/// as a request does while it waits for its first bytes.
async fn upload(pool: HashPool, body: Bytes, chunk_len: usize, claimed: Bytes) -> Result<String, IntakeError> {
    let claim = ChecksumClaim::new(Some(&encode(&expected(&claimed))), &[], &HeaderMap::new()).unwrap();
    let bytes = stream::iter(chunks(&body, chunk_len)).map(Ok).boxed();
    let (passed, verification) = Intake::of_source(bytes, body.len() as u64, claim).stream_in(Some(&pool));
    let_others_run().await;
    passed.count().await;
    verification.take().unwrap().map(|received| received.etag)
}

/// A pool with two bodies, the second of which is in a batch that has not run yet.
fn with_open_batch(pool: &HashPool) -> (PooledHasher, PooledHasher, Batch<'_>) {
    let (mut first, mut second) = (pool.open(false), pool.open(false));
    first.update(&content(1, BACKLOG_MAX), false).now_or_never().unwrap();
    second.update(&content(2, BACKLOG_MAX), false).now_or_never().unwrap();
    let shares = pool.backlogs.lock().take(first.id, Sharing::All);
    assert_eq!(shares.len(), 2);
    (first, second, Batch { pool, shares, is_hashed: false })
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_bodies_get_their_own_md5_while_others_are_wrong_or_cancelled() {
    for turns in [Scheduler::of(2), Scheduler::of(4), Scheduler::of(64), Scheduler::default()] {
        let pool = HashPool::default();
        let body = |number: usize| content(number, MIB + 1 + number * 40_009);
        let tasks: Vec<_> = (0..24)
            .map(|number| {
                let chunk_len = [BACKLOG_MAX, 16 << 10, 70_001, MIB + 3, 4097][number % 5];
                let claimed = body(if number % 6 == 1 { number + 1 } else { number });
                tokio::spawn(turns.heavy(upload(pool.clone(), body(number), chunk_len, claimed)))
            })
            .collect();
        while mean_lanes(&pool) <= 1.0 && !tasks.iter().all(JoinHandle::is_finished) {
            tokio::task::yield_now().await;
        }
        tasks.iter().step_by(6).for_each(JoinHandle::abort);
        for (number, outcome) in join_all(tasks).await.into_iter().enumerate() {
            match outcome {
                Err(error) => assert!(error.is_cancelled() && number % 6 == 0),
                Ok(etag) if number % 6 == 1 => assert_eq!(etag, Err(IntakeError::Mismatch(ChecksumMismatch::Md5))),
                Ok(etag) => assert_eq!(etag, Ok(hex::encode(expected(&body(number))))),
            }
        }
    }
}

#[tokio::test]
async fn bodies_that_take_turns_on_one_thread_fill_the_lanes() {
    // The bodies end one after the other, so their last chunks have few lanes.
    for (count, least) in [(2, 1.5), (4, 2.5), (10, 4.5), (20, 6.0)] {
        let (pool, turns, body) = (HashPool::default(), Scheduler::of(2), content(0, 3 * MIB));
        let spawn = |_| tokio::spawn(turns.heavy(upload(pool.clone(), body.clone(), BACKLOG_MAX, body.clone())));
        for etag in join_all((0..count).map(spawn)).await {
            etag.unwrap().unwrap();
        }
        assert!(mean_lanes(&pool) >= least, "{count} bodies used {} lanes", mean_lanes(&pool));
    }
}

#[test]
fn bodies_that_wait_for_their_clients_fill_the_lanes_without_waiting_for_each_other() {
    let (pool, body) = (HashPool::default(), content(0, 2 * MIB));
    let mut bodies: Vec<_> = (0..8).map(|_| pool.open(false)).collect();
    for chunk in chunks(&body, 32 << 10) {
        for md5 in &mut bodies {
            md5.update(&chunk, false).now_or_never().unwrap();
            assert!(unhashed(md5) <= BACKLOG_MAX);
        }
    }
    for md5 in bodies {
        assert_eq!(md5.finish().now_or_never().unwrap(), Some(md5_only(&body)));
    }
    assert!(mean_lanes(&pool) > 7.5, "{}", mean_lanes(&pool));
}

#[test]
fn a_lone_body_keeps_no_backlog_and_never_waits() {
    let pool = HashPool::default();
    drop(pool.open(false));
    let mut md5 = pool.open(false);
    for len in [1, BACKLOG_MAX, MIB] {
        Scheduler::of(1).heavy(md5.update(&content(0, len), false)).now_or_never().unwrap();
        assert_eq!(unhashed(&md5), 0);
    }
}

#[tokio::test]
async fn a_body_beside_a_stalled_one_counts_as_alone_until_that_resumes() {
    let (pool, turns, chunk) = (HashPool::default(), Scheduler::of(1), content(0, BACKLOG_MAX));
    let (mut stalled, mut fast) = (pool.open(false), pool.open(false));
    stalled.update(&chunk.slice(..100), false).await;
    for _ in 0..SOLO_MAX as usize / BACKLOG_MAX {
        turns.heavy(fast.update(&chunk, false)).await;
    }
    turns.heavy(fast.update(&chunk, false)).now_or_never().unwrap();
    assert_eq!(unhashed(&fast), 0);
    stalled.update(&chunk, false).await;
    fast.update(&chunk, false).await;
    assert_eq!(unhashed(&fast), BACKLOG_MAX);
}

#[test]
fn a_body_that_outruns_its_hashing_stays_alone_only_while_a_thread_is_free() {
    for (threads, backlog) in [(8, 0), (2, BACKLOG_MAX)] {
        let (pool, chunk) = (HashPool::default(), content(0, BACKLOG_MAX));
        let (mut other, mut fast) = (pool.open(false), pool.open(false));
        other.update(&chunk, false).now_or_never().unwrap();
        Scheduler::of(threads).heavy(fast.update(&chunk, true)).now_or_never().unwrap();
        assert_eq!((unhashed(&fast), unhashed(&other)), (backlog, BACKLOG_MAX));
    }
}

#[test]
fn a_body_that_is_due_is_left_to_its_own_thread_while_one_is_free() {
    for (threads, backlog) in [(8, 2 * BACKLOG_MAX), (2, BACKLOG_MAX)] {
        let (pool, chunk) = (HashPool::default(), content(0, 2 * BACKLOG_MAX));
        let (mut due, mut own) = (pool.open(false), pool.open(false));
        pool.backlogs.lock().count(due.id, chunk.len());
        pool.backlogs.lock().push(due.id, due.kept.take(), chunk.clone());
        Scheduler::of(threads).heavy(own.update(&chunk, false)).now_or_never().unwrap();
        assert_eq!(unhashed(&due), backlog);
    }
}

#[test]
fn a_body_may_change_between_hashing_alone_and_together_at_any_byte() {
    let (pool, bodies) = (HashPool::default(), [content(1, 3 * MIB), content(2, 3 * MIB)]);
    let mut streams = [pool.open(true), pool.open(true)];
    for (number, start) in (0..3 * MIB).step_by(100_003).enumerate() {
        for (at, (hasher, body)) in streams.iter_mut().zip(&bodies).enumerate() {
            let chunk = body.slice(start..body.len().min(start + 100_003));
            let is_bottleneck = number % (5 + 2 * at) > 3;
            hasher.update(&chunk, is_bottleneck).now_or_never().unwrap();
            assert_eq!(hasher.kept.is_some(), is_bottleneck);
        }
    }
    for (hasher, body) in streams.into_iter().zip(bodies) {
        assert_eq!(hasher.finish().now_or_never().unwrap(), Some(with_sha256(&body)));
    }
    assert!(mean_lanes(&pool) > 1.0);
    assert!(pool.backlogs.lock().is_empty());
}

#[test]
fn signed_and_unsigned_bodies_that_start_and_end_at_different_times_get_their_own_digests() {
    let pool = HashPool::default();
    let is_signed = |number: usize| !number.is_multiple_of(3);
    let body = |number: usize| content(number, MIB + number * 40_009);
    let mut running = Vec::new();
    for turn in 0.. {
        if turn < 12 {
            running.push((turn, pool.open(is_signed(turn)), chunks(&body(turn), 50_001 + 7001 * turn).into_iter()));
        }
        for (number, mut hasher, mut rest) in std::mem::take(&mut running) {
            if let Some(chunk) = rest.next() {
                hasher.update(&chunk, false).now_or_never().unwrap();
                running.push((number, hasher, rest));
            } else {
                let digests = if is_signed(number) { with_sha256(&body(number)) } else { md5_only(&body(number)) };
                assert_eq!(hasher.finish().now_or_never().unwrap(), Some(digests));
            }
        }
        if running.is_empty() {
            break;
        }
    }
    assert!(mean_lanes(&pool) > 2.0, "{}", mean_lanes(&pool));
}

#[test]
fn a_batch_prefers_bodies_that_need_the_same_hashes() {
    for is_signed in [false, true] {
        let pool = HashPool::default();
        let mut alike: Vec<_> = (0..LANES_MAX).map(|_| pool.open(is_signed)).collect();
        let mut other = pool.open(!is_signed);
        other.update(&content(0, BACKLOG_MAX), false).now_or_never().unwrap();
        for hasher in &mut alike {
            hasher.update(&content(1, BACKLOG_MAX / 2), false).now_or_never().unwrap();
        }

        alike.pop().unwrap().finish().now_or_never().unwrap().unwrap();

        assert!(alike.iter().all(|hasher| unhashed(hasher) == 0));
        assert_eq!(unhashed(&other), BACKLOG_MAX);
    }
}

#[test]
fn short_chunks_are_limited_by_their_number() {
    let pool = HashPool::default();
    let (_other, mut md5) = (pool.open(false), pool.open(false));
    for _ in 0..100 {
        md5.update(&Bytes::from_static(b"x"), false).now_or_never().unwrap();
        md5.update(&Bytes::new(), false).now_or_never().unwrap();
        assert!(unhashed(&md5) <= CHUNKS_MAX);
    }
    assert_eq!(md5.finish().now_or_never().unwrap(), Some(md5_only(&[b'x'; 100])));
}

#[test]
fn a_body_waits_for_the_batch_that_has_its_state_and_outlives_the_others_in_it() {
    let (pool, woken) = (HashPool::default(), Arc::new(Woken::default()));
    let (first, mut second, batch) = with_open_batch(&pool);
    let mut rest = pin!(async {
        second.update(&content(3, 1000), false).await;
        second.finish().await
    });
    assert!(rest.poll_unpin(&mut Context::from_waker(&Waker::from(woken.clone()))).is_pending());
    drop(first);
    let successor = pool.open(false);
    batch.run();
    assert!(woken.0.load(Ordering::SeqCst));
    assert_eq!(rest.now_or_never().unwrap(), Some(md5_only(&[content(2, BACKLOG_MAX), content(3, 1000)].concat())));
    assert_eq!(successor.finish().now_or_never().unwrap(), Some(md5_only(b"")));
}

#[test]
fn the_bodies_of_a_failed_batch_get_no_digest() {
    let (pool, woken) = (HashPool::default(), Arc::new(Woken::default()));
    let (mut first, second, batch) = with_open_batch(&pool);
    let mut finishing = pin!(second.finish());
    assert!(finishing.poll_unpin(&mut Context::from_waker(&Waker::from(woken.clone()))).is_pending());
    drop(batch);
    assert!(woken.0.load(Ordering::SeqCst));
    assert_eq!(finishing.now_or_never().unwrap(), None);
    first.update(&content(1, MIB), false).now_or_never().unwrap();
    assert_eq!(first.finish().now_or_never().unwrap(), None);
}

#[tokio::test]
async fn a_yield_outlasts_further_polls_of_its_task() {
    let mut yielding = pin!(let_others_run());
    for _ in 0..3 {
        assert!(futures::poll!(yielding.as_mut()).is_pending());
    }
    yielding.await;
}
