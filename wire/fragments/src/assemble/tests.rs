//! How long a read waits for a holder, in simulated time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use holdfast_wire::endpoint::Route;
use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::request::Request;
use holdfast_wire::service::{Body, Service, ServiceResponse};
use holdfast_wire::transport::{decode, encode};
use tokio::time::{Instant, sleep};

use super::*;
use crate::HeldBlob;
use crate::fixtures::{GROUP, bytes};
use crate::protocol::{BlobReadResponse, FRAGMENT, FragmentResponse, ReadHead};

const ID: BlobId = BlobId(7);
const LEN: u64 = 100;
const HUNG_MS: u64 = 3_600_000;

fn block() -> Bytes {
    bytes(LEN as usize, 1)
}

/// A node with a copy of one block, which it sends after `delay`.
struct SlowNode {
    delay: Duration,
    reads: AtomicU32,
}

impl Service for SlowNode {
    fn call(&self, _: Request, _: Body) -> BoxFuture<'static, ServiceResponse> {
        unreachable!("the assembler uses only peer paths")
    }

    fn exchange(
        &self,
        route: Route,
        head: Bytes,
        _: Body,
        _: Duration,
    ) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        if route == FRAGMENT.route {
            let footer = format::block_sum(ID, 0, &block()).to_le_bytes().to_vec();
            let held = HeldBlob { len: LEN, form: BlobForm::Copy };
            let response = FragmentResponse { held, created_ms: 0, table_sum: table_sum(&footer), footer };
            return Box::pin(ready(Ok((encode(&response), Body::empty()))));
        }

        assert_eq!(decode::<ReadHead>(&head).unwrap().id, ID);
        self.reads.fetch_add(1, Ordering::Relaxed);
        let delay = self.delay;
        Box::pin(async move {
            sleep(delay).await;
            Ok((encode(&BlobReadResponse { len: LEN, created_ms: 0, table: Vec::new() }), Body::from(block())))
        })
    }

    fn heartbeats(&self) -> BoxStream<'static, Heartbeat> {
        stream::empty().boxed()
    }
}

fn slow_node(delay_ms: u64) -> Arc<SlowNode> {
    Arc::new(SlowNode { delay: Duration::from_millis(delay_ms), reads: AtomicU32::new(0) })
}

fn remote(delay_ms: u64) -> Arc<HolderLink> {
    HolderLink::new(slow_node(delay_ms), false)
}

/// Reads the block with a client that pauses at first, and asserts how long it then waits.
async fn assert_wait(links: &[Arc<HolderLink>], pause: Duration, expected_ms: u128) {
    let holder = |link: &Arc<HolderLink>| BlobHolder::node(link.clone(), GROUP, None).known_to_have(BlobForm::Copy);
    let mut chunks = read(links.iter().map(holder).collect(), ID, 0..LEN);
    assert!(futures::poll!(chunks.next()).is_pending());
    tokio::time::advance(pause).await;

    let resumed = Instant::now();
    assert_eq!(chunks.try_next().await.unwrap(), Some(block()));
    let waited_ms = resumed.elapsed().as_millis();
    assert!((expected_ms..expected_ms + expected_ms / 20 + 6).contains(&waited_ms), "{waited_ms} ms");
}

#[tokio::test(start_paused = true)]
async fn silence_is_100_ms_of_waiting_and_a_paused_client_does_not_add_to_it() {
    assert_wait(&[remote(HUNG_MS), remote(1)], Duration::ZERO, 100).await;
    assert_wait(&[remote(HUNG_MS), remote(1)], Duration::from_secs(60), 75).await;
}

#[tokio::test(start_paused = true)]
async fn a_hung_substitute_is_replaced_as_soon_as_the_first_holder() {
    assert_wait(&[remote(HUNG_MS), remote(HUNG_MS), remote(1)], Duration::ZERO, 200).await;
}

#[tokio::test(start_paused = true)]
async fn a_local_holder_is_waited_for_longer() {
    assert_wait(&[HolderLink::new(slow_node(HUNG_MS), true), remote(1)], Duration::ZERO, 400).await;
}

#[tokio::test(start_paused = true)]
async fn later_reads_avoid_a_late_holder() {
    let links = [remote(HUNG_MS), remote(1)];
    assert_wait(&links, Duration::ZERO, 100).await;
    assert_wait(&links, Duration::ZERO, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_substitute_that_was_no_faster_is_not_asked_again() {
    let spare = slow_node(150);
    let links = [remote(150), HolderLink::new(spare.clone(), false)];
    for _ in 0..10 {
        assert_wait(&links, Duration::ZERO, 150).await;
    }
    assert_eq!(spare.reads.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn a_hung_holder_is_replaced_even_if_all_are_late() {
    let links = [remote(HUNG_MS), remote(1)];
    links.iter().for_each(|link| link.mark_late());
    assert_wait(&links, Duration::ZERO, 1500).await;
}
