//! Bytes of an object that break off, and how they go on.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use holdfast_wire::condition::ReadCondition;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::OUT_OF;
use holdfast_wire::pressure::{CallLoad, Pressure, Resource};
use holdfast_wire::request::{Freshness, GetObject, RangeSpec, Read};
use holdfast_wire::service::Body;

use super::read::{get, read_of};
use super::*;
use crate::fake::{object, unavailable};

const SIZE: u64 = 1000;

fn content(first: u64, count: u64) -> Vec<u8> {
    (first..first + count).map(|at| (at % 251) as u8).collect()
}

/// How a replica's bytes end.
#[derive(Clone, Copy, Debug)]
enum BodyEnding {
    Well,
    Broken,
    Short,
    Stalled,
    Long,
}

/// Serves the range that is asked for, of version 1, up to `bytes` of it in chunks of 100.
fn serve(request: &Request, bytes: u64, ends: BodyEnding) -> ScriptedReply {
    let (Read::Get(get) | Read::Gather(get)) = &read_of(request).read else { panic!("no get") };
    let (first, count) = match get.range {
        RangeSpec::All => (0, SIZE),
        RangeSpec::FromTo { first, last } => (first, last + 1 - first),
        RangeSpec::Stored { first, count } => (first, count),
        other => panic!("{other:?}"),
    };
    let bytes = bytes.min(count);
    let sent: Vec<_> = content(first, bytes).chunks(100).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
    let sent = futures::stream::iter(sent);
    let tail = match ends {
        BodyEnding::Well | BodyEnding::Short => futures::stream::empty().boxed(),
        BodyEnding::Broken => {
            futures::stream::once(async { Err(CallError::Unknown { reason: "broke".to_owned() }) }).boxed()
        }
        BodyEnding::Stalled => futures::stream::pending().boxed(),
        BodyEnding::Long => futures::stream::once(async { Ok(Bytes::from(vec![0; 2000])) }).boxed(),
    };
    let object = object(Seq { group: GroupId(1), index: 4 }, SIZE);
    let response = Response::Object {
        object: Box::new(object),
        range: (first, count),
        applied: 4,
        delivery: Default::default(),
        plan: Default::default(),
        excerpt: Default::default(),
    };
    let body = Body { len: Some(count), stream: sent.chain(tail).boxed() };
    ScriptedReply::Body(Box::new(move |_| async move { Ok((response, body)) }.boxed()))
}

async fn bytes(got: Result<FetchedObject, RouteError>) -> (Vec<u8>, Option<CallError>) {
    let mut body = got.unwrap().body;
    let mut all = Vec::new();
    while let Some(chunk) = body.next().await {
        match chunk {
            Ok(chunk) => all.extend_from_slice(&chunk),
            Err(error) => {
                assert!(body.next().await.is_none(), "an error is the end");
                return (all, Some(error));
            }
        }
    }
    (all, None)
}

#[tokio::test(start_paused = true)]
async fn bytes_that_break_off_go_on_from_another_replica() {
    for ends in [BodyEnding::Broken, BodyEnding::Short, BodyEnding::Stalled, BodyEnding::Long] {
        // The replica of this process is the first choice, even now; the one that failed is none.
        let bench = bench_of(FakeCluster::new(3, 1), Some(1)).await;
        let mut first = None;
        bench.fleet.script(move |node, request| {
            if *first.get_or_insert(node) == node {
                serve(request, 300, ends)
            } else {
                serve(request, SIZE, BodyEnding::Well)
            }
        });
        let start = Instant::now();
        let (got, error) = bytes(bench.get().await).await;
        assert!(error.is_none() && got == content(0, SIZE), "{ends:?} {error:?}");
        assert_eq!(start.elapsed().as_millis() / 100, if matches!(ends, BodyEnding::Stalled) { 4 } else { 0 });
        assert_eq!(bench.fleet.calls(), 2);
        assert_eq!(bench.router.metrics().continuations.load(Ordering::Relaxed), 1);
        let calls: Vec<_> = bench.fleet.nodes.iter().flat_map(|node| node.calls()).collect();
        let rest = calls
            .iter()
            .map(read_of)
            .find(|read| matches!(&read.read, Read::Get(get) | Read::Gather(get) if get.seq.is_some()));
        let rest = rest.unwrap();
        let (Read::Get(get) | Read::Gather(get)) = &rest.read else { unreachable!() };
        assert_eq!(get.range, RangeSpec::Stored { first: 300, count: SIZE - 300 });
        assert_eq!(get.seq, Some(Seq { group: GroupId(1), index: 4 }));
        assert!(get.includes_retained());
        assert_eq!(rest.freshness, Freshness::AtLeast(4));
    }
}

/// A version that was chosen is read to its end, whatever the condition would say of it by then.
#[tokio::test(start_paused = true)]
async fn what_goes_on_is_not_judged_again() {
    let bench = bench(1).await;
    let mut first = true;
    bench.fleet.script(move |_, request| {
        let (Read::Get(get) | Read::Gather(get)) = &read_of(request).read else { panic!("no get") };
        match std::mem::take(&mut first) {
            true => serve(request, 300, BodyEnding::Broken),
            false if get.condition == ReadCondition::default() => serve(request, SIZE, BodyEnding::Well),
            false => ok(Response::NotRead(NotRead::NoSuchKey)),
        }
    });
    let condition = ReadCondition { if_unmodified_since_s: Some(1), ..ReadCondition::default() };
    let got =
        bench.router.get(&bench.bucket, RequestModes::default(), GetObject { condition, ..get(&bench.bucket) }).await;
    let (got, error) = bytes(got).await;
    assert!(error.is_none() && got == content(0, SIZE), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn no_empty_piece_is_passed_on() {
    let bench = bench(1).await;
    bench.fleet.script(|_, request| match serve(request, 0, BodyEnding::Well) {
        ScriptedReply::Body(serve) => ScriptedReply::Body(Box::new(move |body| {
            async move {
                let (response, body) = serve(body).await?;
                let pieces = [Bytes::new(), Bytes::from(content(0, 400)), Bytes::new(), Bytes::from(content(400, 600))];
                let stream = futures::stream::iter(pieces.map(Ok)).boxed();
                Ok((response, Body { stream, ..body }))
            }
            .boxed()
        })),
        other => other,
    });
    let pieces: Vec<Bytes> = bench.get().await.unwrap().body.map(Result::unwrap).collect().await;
    assert_eq!(pieces.iter().map(Bytes::len).collect::<Vec<_>>(), [400, 600]);
}

#[tokio::test(start_paused = true)]
async fn every_replica_may_give_a_piece() {
    let bench = bench(1).await;
    bench.fleet.script(|_, request| serve(request, 200, BodyEnding::Broken));
    let (got, error) = bytes(bench.get().await).await;
    assert!(error.is_none() && got == content(0, SIZE), "{error:?}");
    assert!(bench.asked().iter().all(|&asked| asked > 0));
}

#[tokio::test(start_paused = true)]
async fn bytes_that_never_come_end_the_stream_short_with_an_error() {
    let bench = bench(1).await;
    let mut given = 200;
    bench.fleet.script(move |_, request| serve(request, std::mem::take(&mut given), BodyEnding::Short));
    let (got, error) = bytes(bench.get().await).await;
    assert!(error.is_some() && got == content(0, 200), "{error:?}");
    assert!(bench.fleet.calls() <= 9, "{}", bench.fleet.calls());
}

#[tokio::test(start_paused = true)]
async fn a_version_that_was_overwritten_is_not_continued_with_another() {
    for other in [true, false] {
        let bench = bench(1).await;
        let mut first = true;
        bench.fleet.script(move |_, request| {
            if std::mem::take(&mut first) {
                return serve(request, 300, BodyEnding::Broken);
            }
            if !other {
                return ok(Response::NotRead(NotRead::NoSuchKey));
            }
            let newer = Box::new(object(Seq { group: GroupId(1), index: 9 }, SIZE));
            let bytes = Bytes::from(vec![9; 700]);
            let response = Response::Object {
                object: newer,
                range: (300, 700),
                applied: 9,
                delivery: Default::default(),
                plan: Default::default(),
                excerpt: Default::default(),
            };
            ScriptedReply::Now(Ok((response, bytes.into())))
        });
        let (got, error) = bytes(bench.get().await).await;
        assert!(error.is_some() && got == content(0, 300));
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_pauses_is_no_stall() {
    let bench = bench(1).await;
    bench.fleet.script(|_, request| serve(request, SIZE, BodyEnding::Well));
    let mut body = bench.get().await.unwrap().body;
    let mut count = 0;
    while let Some(chunk) = body.next().await {
        count += chunk.unwrap().len();
        tokio::time::sleep(Duration::from_secs(30)).await;
    }
    assert_eq!((count as u64, bench.fleet.calls()), (SIZE, 1));
}

/// Serves the whole range, with a pause before the response and before each chunk.
fn serve_slowly(request: &Request, response_ms: u64, chunk_ms: u64) -> ScriptedReply {
    let ScriptedReply::Body(serve) = serve(request, SIZE, BodyEnding::Well) else { unreachable!() };
    let pause = |ms| tokio::time::sleep(Duration::from_millis(ms));
    ScriptedReply::Body(Box::new(move |body| {
        async move {
            pause(response_ms).await;
            let (response, body) = serve(body).await?;
            let stream = body.stream.then(move |chunk| pause(chunk_ms).map(move |()| chunk)).boxed();
            Ok((response, Body { len: body.len, stream }))
        }
        .boxed()
    }))
}

async fn report(bench: &Bench, nodes: &[u64], pressure: Pressure) {
    for node in nodes {
        bench.fleet.node(*node).load.lock().pressure = Some(pressure);
        bench.fleet.node(*node).speak();
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_download_leaves_a_replica_that_trickles() {
    let bench = bench_of(FakeCluster::new(3, 1), Some(1)).await;
    bench.fleet.script(|node, request| serve_slowly(request, 0, if node.0 == 1 { 150 } else { 0 }));
    let (got, took) = timed(bytes(bench.get().await)).await;
    assert_eq!(got, (content(0, SIZE), None));
    assert!(took < Duration::from_millis(500), "{took:?}");
    assert_eq!(bench.fleet.calls(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_download_stays_if_all_replicas_are_late() {
    let bench = bench(1).await;
    bench.fleet.script(|_, request| serve_slowly(request, 0, 450));
    for _ in 0..2 {
        assert_eq!(bytes(bench.get().await).await, (content(0, SIZE), None));
    }
    assert_eq!(bench.fleet.calls(), 4, "only the first download tries the other two");
    assert_eq!(bench.router.metrics().continuations.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn a_read_waits_for_overloaded_replicas_and_is_sent_once() {
    let bench = bench(1).await;
    let mut pressure = Pressure::default();
    pressure.waits.data_disk.reads = CallLoad { wait_ms: 3000, busy_ms: 1000, work: 500 };
    report(&bench, &[1, 2, 3], pressure).await;

    bench.fleet.script(|_, request| serve_slowly(request, 12_000, 7000));
    assert_eq!(bytes(bench.get().await).await, (content(0, SIZE), None));
    assert_eq!(bench.fleet.calls(), 1);

    bench.fleet.script(|_, _| ScriptedReply::Never);
    let (result, took) = timed(bench.get()).await;
    assert!(result.is_err() && took < Duration::from_secs(21), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_slow_replica_is_read_last_unless_the_gateway_shares_its_slow_link() {
    for (resource, local_reads) in [(Resource::DiskReads, 0), (Resource::Cpu, 0), (Resource::Network, 1)] {
        let bench = bench_of(FakeCluster::new(3, 1), Some(1)).await;
        report(&bench, &[1], Pressure { slow: Some(resource), ..Pressure::default() }).await;
        bench.fleet.script(|_, request| serve(request, SIZE, BodyEnding::Well));
        bench.get().await.unwrap();
        assert_eq!(bench.fleet.node(1).calls().len(), local_reads, "{resource:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_download_waits_for_exhausted_replicas_by_the_rule_of_progress() {
    for (lack_seconds, expected_len) in [(20, SIZE), (60, 300)] {
        let bench = bench(1).await;
        for node in [1, 2, 3] {
            let mut heartbeat = bench.fleet.node(node).heartbeat();
            heartbeat.not_ready = Some(format!("{OUT_OF}descriptors"));
            bench.fleet.node(node).say(heartbeat);
        }
        tokio::time::sleep(Duration::from_millis(300)).await;

        let recovery = Instant::now() + Duration::from_secs(lack_seconds);
        let mut is_first = true;
        bench.fleet.script(move |_, request| {
            if std::mem::take(&mut is_first) {
                serve(request, 300, BodyEnding::Stalled)
            } else if Instant::now() < recovery {
                unavailable()
            } else {
                serve(request, SIZE, BodyEnding::Well)
            }
        });

        let ((got, error), took) = timed(bytes(bench.get().await)).await;
        assert_eq!(got, content(0, expected_len), "{error:?}");
        assert!(took < Duration::from_secs(27), "{took:?}");
    }
}
