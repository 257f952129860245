//! S3 clients that offer a load and record how each request has ended.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep};

use crate::client::raw::{Call, Raw};
use crate::rng::Rng;
use crate::sim::cluster::keys;
use crate::sim::handle::Handle;
use crate::sim::journal::{ACKNOWLEDGED, OPERATIONS};
use crate::sim::retry;

const BUCKET: &str = "progress";
/// The read timeout of the AWS SDKs.
pub const SDK_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the AWS SDKs send a request.
const SDK_ATTEMPTS: u32 = 3;
/// Bodies are slices of one random buffer, at this many different offsets.
const OFFSETS: usize = 1 << 16;
const BODY_MAX: usize = 2 << 20;

/// A kind of request, for an object of this many bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadRequest {
    Put(usize),
    /// Reads an object that an earlier `Put` of that size has stored.
    Get(usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadOutcome {
    Succeeded,
    SlowDown,
    TimedOut,
    Failed(String),
}

/// One attempt at a request.
#[derive(Clone, Debug)]
pub struct LoadSample {
    pub request: LoadRequest,
    pub latency: Duration,
    pub outcome: LoadOutcome,
}

#[derive(Default)]
struct LoadState {
    /// Clients begin no attempt once this has changed.
    phase: u64,
    requests: usize,
    in_flight: usize,
    samples: Vec<LoadSample>,
    /// The number and the size of each acknowledged object.
    stored: Vec<(usize, usize)>,
}

/// The clients of one run. Clones share their state.
#[derive(Clone)]
pub struct SimLoad {
    handle: Handle,
    bodies: Bytes,
    state: Arc<Mutex<LoadState>>,
}

impl SimLoad {
    pub async fn create_bucket(handle: Handle) -> Self {
        let bodies = Rng::new(handle.plan.seed).bytes(OFFSETS + BODY_MAX).into();
        let load = Self { handle, bodies, state: Arc::default() };
        retry::call(&mut load.client(0, SDK_TIMEOUT), Call::bucket(Method::PUT, BUCKET)).await;
        load
    }

    /// One client that pauses between its requests, and repeats none.
    pub async fn closed_loop(self, request: LoadRequest, pause: Duration) {
        let phase = self.phase();
        let mut client = self.client(self.next_number(), SDK_TIMEOUT);
        while self.phase() == phase {
            let number = match request {
                LoadRequest::Put(_) => Some(self.next_number()),
                LoadRequest::Get(len) => self.pick_stored(len),
            };
            if let Some(number) = number {
                self.attempt(&mut client, request, number, SDK_TIMEOUT).await;
            }
            sleep(pause).await;
        }
    }

    /// Begins uploads at a fixed rate, however many are under way. Each times out and is retried as by an SDK.
    pub async fn open_loop(self, len: usize, per_second: f64, timeout: Duration) {
        let phase = self.phase();
        let mut arrivals = interval(Duration::from_secs_f64(1.0 / per_second));
        let mut uploads = JoinSet::new();
        while self.phase() == phase {
            arrivals.tick().await;
            uploads.spawn(self.clone().upload_with_retries(len, timeout, phase));
        }
        uploads.join_all().await;
    }

    /// Stops all clients. Attempts that are under way run to their end.
    pub fn stop(&self) {
        self.state.lock().phase += 1;
    }

    pub fn is_idle(&self) -> bool {
        self.state.lock().in_flight == 0
    }

    /// The attempts that have ended since the last call.
    pub fn take_samples(&self) -> Vec<LoadSample> {
        std::mem::take(&mut self.state.lock().samples)
    }

    /// Checks every acknowledged object.
    pub async fn read_all(self) -> Result<(), String> {
        let stored = self.state.lock().stored.clone();
        self.handle.journal.count(OPERATIONS, self.state.lock().requests as u64);
        self.handle.journal.count(ACKNOWLEDGED, stored.len() as u64);

        let mut client = self.client(0, SDK_TIMEOUT);
        for (number, len) in &stored {
            let outcome = self.attempt(&mut client, LoadRequest::Get(*len), *number, SDK_TIMEOUT).await;
            if outcome != LoadOutcome::Succeeded {
                return Err(format!("durable: the read of acknowledged object {number} has ended as {outcome:?}"));
            }
        }
        Ok(())
    }

    async fn upload_with_retries(self, len: usize, timeout: Duration, phase: u64) {
        let number = self.next_number();
        let mut client = self.client(number, timeout);
        let mut rng = Rng::new(number as u64);
        for attempt in 0..SDK_ATTEMPTS {
            if self.phase() != phase
                || self.attempt(&mut client, LoadRequest::Put(len), number, timeout).await == LoadOutcome::Succeeded
            {
                return;
            }
            client.disconnect();
            sleep(Duration::from_millis(rng.below(1000 << attempt))).await;
        }
    }

    async fn attempt(&self, client: &mut Raw, request: LoadRequest, number: usize, timeout: Duration) -> LoadOutcome {
        let key = format!("{number}/object");
        let body = |len: usize| self.bodies.slice(number % OFFSETS..number % OFFSETS + len);
        let (call, expected) = match request {
            LoadRequest::Put(len) => (Call::object(Method::PUT, BUCKET, &key).body(body(len)), Bytes::new()),
            LoadRequest::Get(len) => (Call::object(Method::GET, BUCKET, &key), body(len)),
        };

        self.state.lock().in_flight += 1;
        let began = Instant::now();
        let outcome = match client.call(call).await {
            Ok(reply) if reply.status.is_success() && reply.body == expected => LoadOutcome::Succeeded,
            Ok(reply) if reply.status.is_success() => LoadOutcome::Failed("the body is wrong".to_owned()),
            Ok(reply) if reply.status == StatusCode::SERVICE_UNAVAILABLE && reply.text().contains("SlowDown") => {
                LoadOutcome::SlowDown
            }
            Ok(reply) => LoadOutcome::Failed(format!("{}: {}", reply.status, reply.text())),
            Err(_) if began.elapsed() >= timeout => LoadOutcome::TimedOut,
            Err(error) => LoadOutcome::Failed(error.to_string()),
        };
        let sample = LoadSample { request, latency: began.elapsed(), outcome: outcome.clone() };
        tracing::debug!(number, ?sample, "a request has ended");

        let mut state = self.state.lock();
        state.in_flight -= 1;
        state.samples.push(sample);
        if let (LoadRequest::Put(len), LoadOutcome::Succeeded) = (request, &outcome) {
            state.stored.push((number, len));
        }
        outcome
    }

    fn client(&self, number: usize, timeout: Duration) -> Raw {
        self.handle.client(number, keys(), timeout)
    }

    fn phase(&self) -> u64 {
        self.state.lock().phase
    }

    fn next_number(&self) -> usize {
        let mut state = self.state.lock();
        state.requests += 1;
        state.requests
    }

    fn pick_stored(&self, len: usize) -> Option<usize> {
        let mut rng = Rng::new(self.next_number() as u64);
        let state = self.state.lock();
        let candidates: Vec<_> = state.stored.iter().filter(|(_, stored_len)| *stored_len == len).collect();
        (!candidates.is_empty()).then(|| rng.pick(&candidates).0)
    }
}
