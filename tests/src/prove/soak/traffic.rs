//! Three workloads at fixed rates over a constant amount of data. Every response is checked, and nothing is retried.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use tokio::time::{Instant, interval};

use crate::client::checked::{self, DeleteTarget, Failed, send};
use crate::client::raw::{Call, Raw, Reply};
use crate::client::xml;
use crate::cluster::Cluster;
use crate::rng::Rng;

/// Objects or versions that each workload keeps.
const DEPTH: u64 = 2000;
/// Versions that are pruned in one request.
const PRUNED: usize = 100;
/// Most bodies are stored inline, so that the Raft log reaches its size limit within the first ten minutes.
const INLINE: usize = 12 << 10;
/// Every tenth is a blob.
const BLOB: usize = 128 << 10;

/// The kinds of request whose latencies are compared.
pub const OPERATIONS: [&str; 4] = ["put", "get", "list", "delete"];

/// The latencies of each of [`OPERATIONS`], in milliseconds.
pub type Latencies = [Vec<f64>; 4];

/// The workloads of one cluster.
pub struct Traffic<'a> {
    cluster: &'a Cluster,
    bytes: Bytes,
    latencies: RefCell<Latencies>,
}

impl<'a> Traffic<'a> {
    /// Creates the buckets.
    pub async fn new(cluster: &'a Cluster) -> Result<Self, Failed> {
        let traffic = Self { cluster, bytes: Rng::new(7).bytes(2 * BLOB).into(), latencies: RefCell::default() };
        let raw = &mut traffic.client(0);
        for bucket in ["queue", "overwrite", "pruned", "expiring"] {
            send(raw, Call::bucket(Method::PUT, bucket)).await?;
        }
        checked::enable_versioning(raw, "pruned").await?;
        // With a date in the past, lifecycle removes each object as soon as it is written.
        checked::expire(raw, "expiring", "<Date>2020-01-01T00:00:00Z</Date>").await?;
        Ok(traffic)
    }

    /// Runs until a request fails.
    pub async fn run(&self) -> Result<Infallible, Failed> {
        tokio::try_join!(self.queue(), self.overwrite(), self.retention()).map(|(never, ..)| never)
    }

    /// The latencies since the last call.
    pub fn take_latencies(&self) -> Latencies {
        self.latencies.take()
    }

    /// Appends to a queue and consumes its oldest message, which a listing has to find behind all the deleted ones.
    async fn queue(&self) -> Result<Infallible, Failed> {
        let (raw, mut pace) = (&mut self.client(0), interval(Duration::from_millis(25)));
        let key = |number: u64| format!("messages/{number:012}");
        for number in 0.. {
            pace.tick().await;
            self.put(raw, "queue", &key(number), number).await?;
            let Some(oldest) = number.checked_sub(DEPTH) else { continue };
            let list = Call::bucket(Method::GET, "queue").query("list-type", 2).query("max-keys", 1);
            let first = xml::text(&self.timed("list", raw, list).await?.text(), "Key");
            if first != Some(key(oldest)) {
                return Err(format!("the queue begins with {first:?} instead of {}", key(oldest)).into());
            }
            self.get(raw, "queue", &key(oldest), oldest).await?;
            self.timed("delete", raw, Call::object(Method::DELETE, "queue", &key(oldest))).await?;
        }
        unreachable!("the numbers do not run out")
    }

    /// Reads and replaces the same keys in turn.
    async fn overwrite(&self) -> Result<Infallible, Failed> {
        let (raw, mut pace) = (&mut self.client(1), interval(Duration::from_millis(25)));
        for number in 0u64.. {
            pace.tick().await;
            let key = format!("{}/state", number % DEPTH);
            if let Some(previous) = number.checked_sub(DEPTH) {
                self.get(raw, "overwrite", &key, previous).await?;
            }
            self.put(raw, "overwrite", &key, number).await?;
        }
        unreachable!("the numbers do not run out")
    }

    /// Writes versions and prunes the oldest in batches, as backup tools do, and writes objects that a lifecycle rule
    /// removes.
    async fn retention(&self) -> Result<Infallible, Failed> {
        let (raw, mut pace) = (&mut self.client(2), interval(Duration::from_millis(50)));
        let mut kept = VecDeque::<DeleteTarget>::new();
        for number in 0u64.. {
            pace.tick().await;
            let key = format!("{}/backup", number % 20);
            let reply = self.put(raw, "pruned", &key, number).await?;
            kept.push_back((key, Some(reply.header("x-amz-version-id").ok_or("no version id")?.to_owned())));
            if number.is_multiple_of(3) {
                self.put(raw, "expiring", &format!("logs/{number:012}"), number).await?;
            }
            if kept.len() == DEPTH as usize + PRUNED {
                checked::delete_all(raw, "pruned", &kept.drain(..PRUNED).collect::<Vec<_>>()).await?;
                let left = checked::versions(raw, "pruned", "0/", 1000).await?;
                if !left.iter().eq(kept.iter().rev().filter(|(key, _)| key == "0/backup")) {
                    return Err(format!("these versions are not the ones that were kept: {left:?}").into());
                }
            }
        }
        unreachable!("the numbers do not run out")
    }

    fn client(&self, node: usize) -> Raw {
        Raw::new(&self.cluster.gateways()[node], self.cluster.keys().clone(), Duration::from_secs(30))
    }

    fn body(&self, number: u64) -> Bytes {
        let start = number as usize * 31 % BLOB;
        self.bytes.slice(start..start + if number.is_multiple_of(10) { BLOB } else { INLINE })
    }

    async fn put(&self, raw: &mut Raw, bucket: &str, key: &str, number: u64) -> Result<Reply, Failed> {
        self.timed("put", raw, Call::object(Method::PUT, bucket, key).body(self.body(number))).await
    }

    async fn get(&self, raw: &mut Raw, bucket: &str, key: &str, number: u64) -> Result<(), Failed> {
        let reply = self.timed("get", raw, Call::object(Method::GET, bucket, key)).await?;
        if reply.body == self.body(number) { Ok(()) } else { Err(format!("{bucket}/{key} has wrong bytes").into()) }
    }

    async fn timed(&self, operation: &str, raw: &mut Raw, call: Call) -> Result<Reply, Failed> {
        let (began, reply) = (Instant::now(), send(raw, call).await?);
        let kind = OPERATIONS.iter().position(|name| *name == operation).expect("a known operation");
        self.latencies.borrow_mut()[kind].push(began.elapsed().as_secs_f64() * 1e3);
        Ok(reply)
    }
}
