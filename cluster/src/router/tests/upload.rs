//! Large bodies: what is kept, what is sent again, and what ends an upload.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use holdfast_wire::error::CallError;
use holdfast_wire::format::TIMED_BLOBS_FORMAT;
use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::id::{BlobId, NodeId};
use holdfast_wire::pressure::Pressure;
use holdfast_wire::service::{Body, ServiceResponse};
use parking_lot::Mutex;

use super::write::SHARD;
use super::*;
use crate::fake::{err, unknown, unreachable};

const CHUNK: usize = 64 << 10;

type Chunks = BoxStream<'static, Result<Bytes, CallError>>;

/// A body of `count` chunks that counts how many were read.
fn chunks(count: u64) -> (Chunks, Arc<AtomicU64>) {
    let taken = Arc::new(AtomicU64::new(0));
    let counter = taken.clone();
    let stream = futures::stream::iter(0..count).map(move |at| {
        counter.fetch_add(1, Ordering::Relaxed);
        Ok(Bytes::from(vec![at as u8; CHUNK]))
    });
    (stream.boxed(), taken)
}

fn uploaded() -> ServiceResponse {
    Ok((Response::Uploaded { holders: vec![NodeId(1)] }, Body::empty()))
}

/// Reads up to `bytes` bytes of the body, and then responds.
fn take(bytes: usize, into: Arc<Mutex<Vec<BytesMut>>>, answer: ServiceResponse) -> ScriptedReply {
    ScriptedReply::Body(Box::new(move |body| {
        async move {
            let mut chunks = body.stream;
            let mut got = BytesMut::new();
            while got.len() < bytes {
                match chunks.next().await {
                    Some(Ok(chunk)) => got.extend_from_slice(&chunk),
                    Some(Err(error)) => return Err(error),
                    None => break,
                }
            }
            into.lock().push(got);
            answer
        }
        .boxed()
    }))
}

impl Bench {
    async fn upload(&self, body: Chunks) -> Result<BlobId, RouteError> {
        Ok(self.router.upload(&self.bucket, &key("k"), Body::streamed(body)).await?.id)
    }
}

fn blobs(bench: &Bench) -> Vec<BlobId> {
    let calls = bench.fleet.nodes.iter().flat_map(|node| node.calls());
    calls
        .map(|call| match call {
            Request::UploadBlob { blob, .. } => blob,
            other => panic!("no upload: {other:?}"),
        })
        .collect()
}

#[tokio::test(start_paused = true)]
async fn all_bytes_arrive_in_order() {
    let bench = bench(1).await;
    let got = Arc::new(Mutex::new(Vec::new()));
    let into = got.clone();
    bench.fleet.node(1).script(move |_| take(usize::MAX, into.clone(), uploaded()));
    let blob = bench.upload(chunks(100).0).await.unwrap();
    assert_eq!(blobs(&bench), [blob]);
    let wanted: Vec<u8> = (0..100u8).flat_map(|at| vec![at; CHUNK]).collect();
    assert!(got.lock()[0] == wanted[..]);
}

#[tokio::test(start_paused = true)]
async fn blob_ids_have_the_time_only_once_the_cluster_has_their_format() {
    for (format, is_timed) in [(None, false), (Some(TIMED_BLOBS_FORMAT - 1), false), (Some(TIMED_BLOBS_FORMAT), true)] {
        let fleet = FakeCluster::new(3, 1);
        for node in &fleet.nodes {
            node.say(Heartbeat { cluster_format: format, ..node.heartbeat() });
        }
        let bench = bench_of(fleet, None).await;
        bench.fleet.script(|_, _| take(usize::MAX, Arc::default(), uploaded()));

        let clock = Seams::real().clock;
        let began_ms = clock.unix_millis();
        let blob = bench.upload(chunks(1).0).await.unwrap();
        let has_time = (began_ms..=clock.unix_millis()).any(|ms| BlobId::timed(ms, blob.0) == blob);
        assert_eq!(has_time, is_timed, "{format:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_of_a_mebibyte_is_sent_again_in_full() {
    for failure in [CallError::NotLeader { leader: Some(NodeId(2)) }, CallError::Unknown { reason: String::new() }] {
        let bench = bench(1).await;
        let got = Arc::new(Mutex::new(Vec::new()));
        let into = got.clone();
        let mut failure = Some(failure);
        bench.fleet.script(move |_, _| match failure.take() {
            Some(error) => take(CHUNK, into.clone(), Err(error)),
            None => take(usize::MAX, into.clone(), uploaded()),
        });
        let blob = bench.upload(chunks(16).0).await.unwrap();
        assert_eq!(got.lock().iter().map(BytesMut::len).collect::<Vec<_>>(), [CHUNK, 16 * CHUNK]);
        let ids = blobs(&bench);
        assert!(ids.len() == 2 && ids[0] != ids[1] && ids.contains(&blob), "each attempt under its own id");
    }
}

/// At most one MiB of a body is buffered for retries, regardless of its chunk boundaries.
#[tokio::test(start_paused = true)]
async fn pieces_of_any_size_are_kept_up_to_a_mebibyte() {
    for (piece, count) in [(65_521, 100), (1 << 20, 2), (3 << 20, 1), ((1 << 20) + 1, 2)] {
        let bench = bench(1).await;
        bench.fleet.script(|_, _| ScriptedReply::Never);
        let taken = Arc::new(AtomicU64::new(0));
        let counter = taken.clone();
        let body = futures::stream::iter(0..count).map(move |_| {
            counter.fetch_add(1, Ordering::Relaxed);
            Ok(Bytes::from(vec![7; piece]))
        });
        let upload = tokio::time::timeout(Duration::from_millis(100), bench.upload(body.boxed())).await;
        assert!(upload.is_err(), "nobody answers");
        assert_eq!(taken.load(Ordering::Relaxed), (1 << 20) / piece as u64 + 1, "{piece} bytes each");
    }
}

#[tokio::test(start_paused = true)]
async fn a_hint_is_followed_by_an_upload_too() {
    let bench = bench(1).await;
    bench.fleet.node(1).script(|_| err(CallError::NotLeader { leader: Some(NodeId(3)) }));
    bench.fleet.node(3).script(|_| take(usize::MAX, Arc::default(), uploaded()));
    let (uploaded, took) = timed(bench.upload(chunks(3).0)).await;
    uploaded.unwrap();
    assert!(took <= Duration::from_millis(10), "{took:?}");
    assert_eq!(bench.fleet.calls(), 2);
}

/// Node 1 leads; node 2 is in the gateway's process.
#[tokio::test(start_paused = true)]
async fn the_replica_of_this_process_takes_uploads_and_the_leader_what_that_cannot() {
    for (refusal, asked) in [
        (None, [0, 1, 0]),
        (Some(CallError::NotLeader { leader: Some(NodeId(1)) }), [1, 1, 0]),
        (Some(CallError::Unavailable { reason: String::new() }), [1, 1, 0]),
    ] {
        let bench = bench_of(FakeCluster::new(3, 1), Some(2)).await;
        bench.fleet.node(2).script(move |_| take(usize::MAX, Arc::default(), refusal.clone().map_or(uploaded(), Err)));
        let (uploaded, took) = timed(bench.upload(chunks(3).0)).await;
        uploaded.unwrap();
        assert_eq!([1, 2, 3].map(|node| bench.fleet.node(node).calls().len()), asked);
        assert!(took < Duration::from_millis(100), "{took:?}");
    }
}

/// A replica that takes what is kept, piece by piece, works; that takes longer than standing still may.
#[tokio::test(start_paused = true)]
async fn a_replica_that_takes_its_time_with_the_start_is_not_stalled() {
    let bench = bench(1).await;
    bench.fleet.script(|_, _| {
        ScriptedReply::Body(Box::new(|body| {
            async move {
                let mut stream = body.stream;
                while stream.next().await.is_some() {
                    tokio::time::sleep(Duration::from_millis(450)).await;
                }
                uploaded()
            }
            .boxed()
        }))
    });
    bench.upload(chunks(20).0).await.unwrap();
    assert_eq!(bench.fleet.calls(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_longer_body_is_sent_again_only_while_nothing_behind_its_start_was_taken() {
    for (reach, again) in [(0, true), (10 * CHUNK, true), (40 * CHUNK, false)] {
        let bench = bench(1).await;
        let got = Arc::new(Mutex::new(Vec::new()));
        let into = got.clone();
        let mut first = true;
        bench.fleet.node(1).script(move |_| match std::mem::take(&mut first) {
            true if reach == 0 => unreachable(),
            true => take(reach, into.clone(), Err(CallError::Unavailable { reason: String::new() })),
            false => take(usize::MAX, into.clone(), uploaded()),
        });
        let result = bench.upload(chunks(64).0).await;
        if again {
            result.unwrap();
            assert_eq!(got.lock().last().unwrap().len(), 64 * CHUNK);
        } else {
            assert!(matches!(result, Err(RouteError::SlowDown(_))), "{result:?}");
            assert_eq!(blobs(&bench).len(), 1);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_more_than_a_mebibyte_is_taken_before_the_leader_takes_any() {
    let bench = bench(1).await;
    let (body, taken) = chunks(1000);
    bench.fleet.node(1).script(|_| ScriptedReply::Never);
    let (result, took) = timed(bench.upload(body)).await;
    assert!(matches!(result, Err(RouteError::SlowDown(_))), "{result:?}");
    assert_eq!(took.as_secs(), 28);
    assert!((taken.load(Ordering::Relaxed) as usize - 1) * CHUNK <= 1 << 20);
}

/// Bytes that count themselves while they are in memory.
struct Counted(Vec<u8>, Arc<AtomicU64>);

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.1.fetch_sub(1, Ordering::Relaxed);
    }
}

#[tokio::test(start_paused = true)]
async fn what_cannot_be_sent_again_is_kept_by_nobody() {
    let bench = bench(1).await;
    bench.fleet.node(1).script(|_| {
        ScriptedReply::Body(Box::new(|body| {
            async move {
                let mut chunks = body.stream;
                for _ in 0..30 {
                    drop(chunks.next().await);
                }
                // Holds the rest, as a leader does that works on.
                let _held = chunks;
                futures::future::pending().await
            }
            .boxed()
        }))
    });
    let live = Arc::new(AtomicU64::new(0));
    let counter = live.clone();
    let body = futures::stream::iter(0..100).map(move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
        Ok(Bytes::from_owner(Counted(vec![0; CHUNK], counter.clone())))
    });
    let mut upload = Box::pin(bench.upload(body.boxed()));
    assert!(tokio::time::timeout(Duration::from_secs(1), &mut upload).await.is_err(), "it is under way");
    assert!(live.load(Ordering::Relaxed) <= 2, "{}", live.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_stops_taking_bytes_ends_the_upload() {
    // A busy leader has its time, unless it or those who must help it are away.
    for (silent, seconds) in [(&[1][..], 5..6), (&[2, 3], 5..6), (&[2], 28..29), (&[], 28..29)] {
        let bench = bench(1).await;
        bench.fleet.node(1).script(|_| {
            ScriptedReply::Body(Box::new(|body| {
                async move {
                    let taken: Vec<_> = body.stream.take(80).collect().await;
                    drop(taken);
                    futures::future::pending().await
                }
                .boxed()
            }))
        });
        silent.iter().for_each(|node| bench.fleet.node(*node).stop_heartbeats());
        let (result, took) = timed(bench.upload(chunks(1000).0)).await;
        assert!(matches!(result, Err(RouteError::SlowDown(_))), "{result:?}");
        assert!(seconds.contains(&took.as_secs()), "silent: {silent:?}, {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_takes_all_and_never_answers_does_not_hang_the_client() {
    for (count, seconds) in [(3, 28..29), (40, 28..29)] {
        let bench = bench(1).await;
        bench.fleet.node(1).script(|_| {
            ScriptedReply::Body(Box::new(|body| {
                async move {
                    let _all: Vec<_> = body.stream.collect().await;
                    futures::future::pending().await
                }
                .boxed()
            }))
        });
        let (result, took) = timed(bench.upload(chunks(count).0)).await;
        assert!(matches!(result, Err(RouteError::SlowDown(_))), "{result:?}");
        assert!(seconds.contains(&took.as_secs()), "{took:?}");
        assert_eq!(bench.fleet.calls(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_body_goes_to_the_successor_of_a_silent_leader_without_waiting_for_a_stall() {
    for (is_silent, seconds) in [(true, 0..2), (false, 6..7)] {
        let bench = bench(1).await;
        bench.fleet.node(1).script(|_| {
            ScriptedReply::Body(Box::new(|body| {
                body.stream.count().then(|_| tokio::time::sleep(Duration::from_secs(6))).map(|()| uploaded()).boxed()
            }))
        });
        bench.fleet.node(2).script(|_| take(usize::MAX, Arc::default(), uploaded()));
        let election = async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            if is_silent {
                bench.fleet.node(1).stop_heartbeats();
            }
            bench.fleet.lead(SHARD, 2, 2);
        };

        let ((result, took), ()) = tokio::join!(timed(bench.upload(chunks(3).0)), election);

        result.unwrap();
        assert!(seconds.contains(&took.as_secs()), "silent: {is_silent}, {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_body_is_announced_and_voters_that_report_no_progress_get_time_to_restore_copies() {
    let bench = bench(1).await;
    bench.fleet.node(1).script(|_| {
        ScriptedReply::Body(Box::new(|body| {
            async move {
                body.stream.count().await;
                tokio::time::sleep(Duration::from_secs(30)).await;
                uploaded()
            }
            .boxed()
        }))
    });
    let body = Body { len: Some(32 << 20), stream: chunks(512).0 };
    bench.router.upload(&bench.bucket, &key("k"), body).await.unwrap();
    let calls = bench.fleet.node(1).calls();
    assert!(matches!(&calls[..], [Request::UploadBlob { len, .. }] if len.0 == Some(32 << 20)), "{calls:?}");
}

#[tokio::test(start_paused = true)]
async fn a_slow_client_is_not_a_stalled_leader() {
    let bench = bench(1).await;
    bench.fleet.node(1).script(|_| take(usize::MAX, Arc::default(), uploaded()));
    let (body, _) = chunks(20);
    let slow = body.chain(futures::stream::once(async {
        tokio::time::sleep(Duration::from_secs(60)).await;
        Ok(Bytes::from_static(b"at last"))
    }));
    bench.upload(slow.boxed()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_broken_body_is_aborted_wherever_it_breaks() {
    for good in [0, 3, 40] {
        let bench = bench(1).await;
        bench.fleet.node(1).script(|_| take(usize::MAX, Arc::default(), uploaded()));
        let broken = chunks(good).0.chain(futures::stream::once(async { Err(CallError::Aborted) }));
        assert_eq!(bench.upload(broken.boxed()).await.unwrap_err(), RouteError::Aborted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_is_told_at_once() {
    let bench = bench(1).await;
    bench.fleet.script(|_, _| err(CallError::NoSpace));
    let (result, took) = timed(bench.upload(chunks(3).0)).await;
    assert!(matches!(result, Err(RouteError::SlowDown(_))));
    assert_eq!((took, bench.fleet.calls()), (Duration::ZERO, 1));
}

#[tokio::test(start_paused = true)]
async fn uploads_end_in_time_and_never_as_unknown() {
    let bench = bench(1).await;
    bench.fleet.script(|_, _| unknown());
    let (result, took) = timed(bench.upload(chunks(3).0)).await;
    assert!(matches!(result, Err(RouteError::SlowDown(_))), "nothing names the blob: {result:?}");
    assert!(took < NEVER_LONGER, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_blob_is_dropped_at_the_leader() {
    let bench = bench(1).await;
    bench.fleet.node(1).script(|_| err(CallError::NotLeader { leader: Some(NodeId(2)) }));
    bench.router.drop_blob(&bench.bucket, &key("k"), BlobId(4)).await;
    let dropped = Request::DropBlob { group: GroupId(1), blob: BlobId(4) };
    assert_eq!(bench.fleet.node(2).calls(), [dropped]);
}

#[tokio::test(start_paused = true)]
async fn an_upload_waits_for_a_leader_that_no_layout_names_yet() {
    let bench = bench(1).await;
    bench.fleet.lead(SHARD, 9, 2);
    bench.membership.until(|view| view.leader(SHARD).is_some_and(|leader| leader.node == NodeId(9))).await;
    bench.fleet.script(move |_, _| take(usize::MAX, Arc::default(), uploaded()));
    let lead = async {
        tokio::time::sleep(Duration::from_millis(1777)).await;
        bench.fleet.lead(SHARD, 2, 3);
    };
    let ((uploaded, took), ()) = tokio::join!(timed(bench.upload(chunks(1).0)), lead);
    uploaded.unwrap();
    assert!(took >= Duration::from_millis(1777) && took < Duration::from_millis(2777), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn the_commit_gets_its_time_however_long_the_upload_took() {
    for (count, upload) in [(3, 0), (3, 4500), (40, 15_000), (40, 0)] {
        let bench = bench(1).await;
        bench.fleet.script(move |_, request| match request {
            Request::UploadBlob { .. } => ScriptedReply::Body(Box::new(move |body| {
                async move {
                    let _all: Vec<_> = body.stream.collect().await;
                    tokio::time::sleep(Duration::from_millis(upload)).await;
                    uploaded()
                }
                .boxed()
            })),
            _ => unknown(),
        });
        let both = async {
            let uploaded =
                bench.router.upload(&bench.bucket, &key("k"), Body::streamed(chunks(count).0)).await.unwrap();
            let write = Write::Delete { bucket: bench.bucket.id, keys: vec![], bypass_governance: false };
            bench.router.write_by(uploaded.name_by, &bench.bucket, &key("k"), RequestModes::default(), write).await
        };
        let (written, took) = timed(both).await;
        assert!(matches!(written, Err(RouteError::Unknown(_))), "{written:?}");
        let took = took - Duration::from_millis(upload);
        // A pause that would end past the deadline is not begun, so the answer may come a little before it.
        let in_time = took > Duration::from_secs(7) && took < Duration::from_secs(9);
        assert!(in_time, "{count} chunks, an answer after {upload} ms: {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_upload_can_still_be_named() {
    let bench = bench(1).await;
    let began = Instant::now();
    bench.fleet.script(move |_, _| match began.elapsed() > Duration::from_millis(7600) {
        true => take(usize::MAX, Arc::default(), uploaded()),
        false => unreachable(),
    });
    let uploaded = bench.router.upload(&bench.bucket, &key("k"), Body::streamed(chunks(1).0)).await.unwrap();
    assert_eq!(uploaded.name_by, Instant::now() + Duration::from_secs(8));
}

#[tokio::test(start_paused = true)]
async fn an_upload_waits_unread_only_if_its_disks_do_not_explain_the_wait() {
    for (delay_ms, chunks_read) in [(0, 0), (600, 16)] {
        let bench = bench(1).await;
        let got = Arc::new(Mutex::new(Vec::new()));
        let into = got.clone();
        bench.fleet.node(1).script(move |_| take(usize::MAX, into.clone(), uploaded()));
        let mut pressure = Pressure::default();
        pressure.backlog.delay_ms = delay_ms;
        for node in &bench.fleet.nodes {
            node.load.lock().pressure = Some(pressure);
            node.speak();
        }
        tokio::time::sleep(Duration::from_secs(1)).await;

        // This upload fills the windows until it is dropped.
        let mut endless = bench.upload(chunks(17).0.chain(futures::stream::pending()).boxed()).boxed();
        assert!(futures::poll!(&mut endless).is_pending());

        let (body, taken) = chunks(16);
        let mut waiting = bench.upload(body).boxed();
        assert!(futures::poll!(&mut waiting).is_pending());
        assert_eq!(bench.router.metrics().disk_waiting.load(Ordering::Relaxed), 1);
        assert_eq!(taken.load(Ordering::Relaxed), chunks_read, "a delay of {delay_ms} ms");

        drop(endless);
        waiting.await.unwrap();
        assert_eq!(got.lock().last().map(BytesMut::len), Some(16 * CHUNK));
    }
}
