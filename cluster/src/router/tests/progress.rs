//! How busy disks and slow nodes change the timeouts and the receivers of writes.

use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_wire::encryption::{BucketKey, Encryption, Salt, SealedBy};
use holdfast_wire::error::CallError;
use holdfast_wire::history::{HistoryQuery, RewindQuery};
use holdfast_wire::pressure::{Pressure, Resource};
use tokio::time::sleep;

use super::*;
use crate::fake::err;

/// Three nodes whose syncs take a second, and that respond to nothing.
async fn busy_bench() -> Bench {
    let bench = bench(1).await;
    bench.fleet.script(|_, _| ScriptedReply::Never);
    for node in &bench.fleet.nodes {
        let mut heartbeat = node.heartbeat();
        heartbeat.load.sync_us = 1_000_000;
        node.say(heartbeat);
    }
    sleep(Duration::from_millis(200)).await;
    bench
}

#[tokio::test(start_paused = true)]
async fn a_write_to_busy_disks_is_sent_once_and_waits_only_for_live_voters() {
    for (silent, ack, seconds) in [
        (&[][..], AckMode::All, 24),
        (&[2], AckMode::Majority, 24),
        (&[2], AckMode::All, 8),
        (&[2, 3], AckMode::Majority, 8),
    ] {
        let bench = busy_bench().await;
        silent.iter().for_each(|node| bench.fleet.node(*node).stop_heartbeats());

        let modes = RequestModes { ack: Some(ack), ..RequestModes::default() };
        let (written, took) = timed(bench.router.write(&bench.bucket, &key("k"), modes, put(&bench.bucket, "k"))).await;
        assert!(matches!(written, Err(RouteError::Unknown(_))), "{written:?}");
        assert_eq!(took.as_secs(), seconds, "silent: {silent:?}, {ack:?}");
        assert_eq!(bench.fleet.calls(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_plan_that_waits_for_every_voter_gets_the_time_of_a_write() {
    for (silent, seconds) in [(&[][..], 24), (&[2], 8)] {
        let bench = busy_bench().await;
        silent.iter().for_each(|node| bench.fleet.node(*node).stop_heartbeats());
        sleep(Duration::from_secs(5)).await;

        let bucket = bench.bucket.id;
        let query = RewindQuery { bucket, to_ms: 0, prefix: String::new(), keep_new: false, after: None };
        let (page, took) = timed(bench.router.query_history(0, HistoryQuery::DurablePlan(query))).await;
        assert!(matches!(page, Err(RouteError::SlowDown(_))), "{page:?}");
        assert_eq!(took.as_secs(), seconds, "silent: {silent:?}");
    }
}

/// A KMS whose key is rotated at this time.
struct RotatedAt(Instant);

impl KmsVersions for RotatedAt {
    fn is_newest<'a>(&'a self, _: &'a Encryption) -> BoxFuture<'a, bool> {
        std::future::ready(Instant::now() < self.0).boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_with_a_key_from_the_kms_waits_for_busy_disks_until_that_key_is_rotated() {
    for (rotated_after, seconds) in [(None, 8), (Some(5), 8), (Some(12), 16), (Some(3600), 24)] {
        let bench = busy_bench().await;
        if let Some(after) = rotated_after {
            bench.router.confirm_kms_keys_with(Box::new(RotatedAt(Instant::now() + Duration::from_secs(after))));
        }
        let Write::Put(mut object) = put(&bench.bucket, "k") else { unreachable!() };
        let bucket_key = BucketKey { master: "m".to_owned(), version: 1, ciphertext: String::new() };
        let by = SealedBy::Transit(Box::new(bucket_key));
        object.attributes.seal = Some(Encryption { by, wrapped: Vec::new(), salt: Salt(0) });

        let modes = RequestModes::default();
        let (_, took) = timed(bench.router.write(&bench.bucket, &key("k"), modes, Write::Put(object))).await;
        assert_eq!(took.as_secs(), seconds, "rotated after {rotated_after:?} s");
    }
}

/// Node 1 leads.
#[tokio::test(start_paused = true)]
async fn a_slow_node_receives_no_upload() {
    for (local, slow, calls) in [(Some(2), 2, [1, 0, 0]), (Some(1), 1, [0, 1, 0]), (None, 1, [0, 1, 0])] {
        let bench = bench_of(FakeCluster::new(3, 1), local).await;
        bench.fleet.script(|node, _| ok(Response::Uploaded { holders: vec![node] }));
        let mut heartbeat = bench.fleet.node(slow).heartbeat();
        heartbeat.load.pressure = Some(Pressure { slow: Some(Resource::DiskWrites), ..Pressure::default() });
        bench.fleet.node(slow).say(heartbeat);
        sleep(Duration::from_millis(200)).await;

        bench.router.upload(&bench.bucket, &key("k"), Bytes::from_static(b"body").into()).await.unwrap();
        assert_eq!([1, 2, 3].map(|node| bench.fleet.node(node).calls().len()), calls);
    }
}

/// Node 1 leads and is slow, so node 2, which is in the gateway's process, substitutes for it.
#[tokio::test(start_paused = true)]
async fn a_substitute_that_refuses_is_asked_again_only_after_a_pause() {
    let unavailable = CallError::Unavailable { reason: String::new() };
    for (refusal, is_stored) in [(CallError::NotLeader { leader: None }, true), (unavailable, false)] {
        let bench = bench_of(FakeCluster::new(3, 1), Some(2)).await;
        let attempts = AtomicU32::new(0);
        bench.fleet.node(1).script(|_| ok(Response::Uploaded { holders: Vec::new() }));
        bench.fleet.node(2).script(move |_| {
            assert!(attempts.fetch_add(1, Ordering::Relaxed) < 200, "the retries do not pause");
            err(refusal.clone())
        });
        let mut heartbeat = bench.fleet.node(1).heartbeat();
        heartbeat.load.pressure = Some(Pressure { slow: Some(Resource::DiskWrites), ..Pressure::default() });
        bench.fleet.node(1).say(heartbeat);
        sleep(Duration::from_millis(200)).await;

        let uploaded = bench.router.upload(&bench.bucket, &key("k"), Bytes::from_static(b"body").into()).await;
        assert_eq!(uploaded.is_ok(), is_stored, "{uploaded:?}");
    }
}
