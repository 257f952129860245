//! Records the requests that a gateway sends to the node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::{BoxFuture, pending};
use futures::stream::BoxStream;
use holdfast_wire::endpoint::Route;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::Actor;
use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::request::{Request, RootRequest};
use holdfast_wire::service::{Body, Service, ServiceResponse};
use holdfast_wire::site::SiteChange;
use holdfast_wire::transport::encode;
use parking_lot::Mutex;

/// Requests count even if the node rejects them.
#[derive(Clone, Default)]
pub struct RecordedRequests {
    /// Reads and writes of shards.
    pub shard_calls: u64,
    /// The size of those requests and their responses, without the bodies that follow them.
    pub shard_bytes: u64,
    pub shard_writes: u64,
    /// The client that the latest of those writes named.
    pub last_actor: Option<Arc<Actor>>,
    /// Requests to change a bucket, or other state of the root group.
    pub root_changes: u64,
    /// Requests to confirm that every shard has a bucket's settings.
    pub confirmations: u64,
}

impl RecordedRequests {
    fn record(&mut self, request: &Request) {
        match request {
            Request::Write(write) => {
                self.shard_writes += 1;
                self.last_actor.clone_from(&write.actor.0);
            }
            Request::Root(request) => match request {
                RootRequest::ConfirmBucket { .. } => self.confirmations += 1,
                RootRequest::Bucket { .. }
                | RootRequest::KnownBucket { .. }
                | RootRequest::Buckets
                | RootRequest::BucketSummaries(_)
                | RootRequest::BucketPage(..)
                | RootRequest::Identities { .. }
                | RootRequest::Remotes { .. }
                | RootRequest::Migrations(_)
                | RootRequest::Replications(_)
                | RootRequest::Witnessed(_)
                | RootRequest::SiteSettings { .. }
                | RootRequest::ReadSite { .. }
                | RootRequest::Expiry
                | RootRequest::Erasure => {}
                _ => self.root_changes += 1,
            },
            _ => {}
        }
    }
}

/// Passes requests on to the node.
pub(crate) struct Recorder {
    node: Arc<dyn Service>,
    requests: Arc<Mutex<RecordedRequests>>,
    stalls_blob_drops: AtomicBool,
    stalls_site_starts: AtomicBool,
    reports_overload: Arc<AtomicBool>,
}

impl Recorder {
    pub fn new(node: Arc<dyn Service>) -> Self {
        Self {
            node,
            requests: Arc::default(),
            stalls_blob_drops: AtomicBool::new(false),
            stalls_site_starts: AtomicBool::new(false),
            reports_overload: Arc::default(),
        }
    }

    pub fn requests(&self) -> RecordedRequests {
        self.requests.lock().clone()
    }

    pub fn report_overload(&self, is_overloaded: bool) {
        self.reports_overload.store(is_overloaded, Ordering::Relaxed);
    }

    pub fn stall_blob_drops(&self) {
        self.stalls_blob_drops.store(true, Ordering::Relaxed);
    }

    pub fn stall_site_starts(&self) {
        self.stalls_site_starts.store(true, Ordering::Relaxed);
    }

    fn call_shard(&self, request: Request, body: Body) -> BoxFuture<'static, ServiceResponse> {
        let requests = self.requests.clone();
        let request_bytes = encode(&request).len();
        let response = self.node.call(request, body);

        Box::pin(async move {
            let response = response.await;
            let response_bytes = response.as_ref().map_or(0, |(head, _)| encode(head).len());
            let mut requests = requests.lock();
            requests.shard_calls += 1;
            requests.shard_bytes += (request_bytes + response_bytes) as u64;
            response
        })
    }
}

impl Service for Recorder {
    fn call(&self, request: Request, body: Body) -> BoxFuture<'static, ServiceResponse> {
        self.requests.lock().record(&request);
        if matches!(request, Request::DropBlob { .. }) && self.stalls_blob_drops.load(Ordering::Relaxed) {
            return Box::pin(pending());
        }

        if matches!(request, Request::Read(_) | Request::ListShards(_) | Request::Write(_)) {
            return self.call_shard(request, body);
        }

        let is_start =
            matches!(request, Request::Root(RootRequest::ChangeSite { change: SiteChange::Start { .. }, .. }));
        let response = self.node.call(request, body);
        if is_start && self.stalls_site_starts.load(Ordering::Relaxed) {
            return Box::pin(async move {
                drop(response.await);
                pending::<ServiceResponse>().await
            });
        }
        response
    }

    fn exchange(
        &self,
        route: Route,
        head: Bytes,
        payload: Body,
        within: Duration,
    ) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        self.node.exchange(route, head, payload, within)
    }

    fn heartbeats(&self) -> BoxStream<'static, Heartbeat> {
        let reports_overload = self.reports_overload.clone();
        Box::pin(self.node.heartbeats().map(move |mut heartbeat| {
            if reports_overload.load(Ordering::Relaxed) {
                heartbeat.load.pressure.get_or_insert_default().backlog.delay_ms = 15_000;
            }
            heartbeat
        }))
    }
}
