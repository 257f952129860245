//! The load generator. Each client has its own connection to a gateway and repeats one kind of operation. Every byte
//! received is verified.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use http::{Method, StatusCode};
use tokio::task::JoinSet;

use crate::client::raw::{Call, Raw, Reply, Wire};
use crate::client::sign::Keys;
use crate::client::xml;
use crate::rng::Rng;

/// Parts per multipart upload.
const PARTS: usize = 4;
/// Extra bytes in the shared buffer, so that objects can start at different offsets.
const SLACK: u64 = 1 << 20;

/// The operation that clients repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Put objects over existing ones.
    Put,
    /// Put objects under new keys.
    Create,
    /// Multipart uploads; each part counts as an operation.
    Parts,
    /// Delete objects one at a time.
    Delete,
    /// Get whole objects.
    Get,
    /// Get whole objects, each on a new connection.
    Connect,
    Head,
    /// List everything, page by page, each client from the start.
    List,
    /// List the directories, with a delimiter.
    Prefixes,
    /// 70 % get, 20 % put, 5 % head, 5 % list of a directory.
    Mixed,
}

#[derive(Clone, Debug)]
pub struct Case {
    pub kind: Kind,
    /// Bytes of an object.
    pub size: u64,
    /// Concurrent clients.
    pub clients: u32,
    /// Objects to choose from.
    pub objects: u64,
    pub span: Duration,
    /// Stops the case early after this many operations.
    pub operations: Option<u64>,
}

impl Case {
    /// The operation, size and client count, such as `put-4KiB-32`.
    pub fn name(&self) -> String {
        let kind = format!("{:?}", self.kind).to_lowercase();
        format!("{kind}-{}-{}", size_name(self.size), self.clients)
    }
}

/// Formats a size, such as `4KiB` or `64MiB`.
pub fn size_name(size: u64) -> String {
    match size {
        0 => "0".into(),
        size if size % (1 << 20) == 0 => format!("{}MiB", size >> 20),
        size if size % 1024 == 0 => format!("{}KiB", size >> 10),
        size => format!("{size}B"),
    }
}

/// The result of running a case.
#[derive(Debug)]
pub struct Outcome {
    /// Operations that succeeded.
    pub operations: u64,
    /// Bytes of objects moved.
    pub bytes: u64,
    /// The part of `bytes` that was uploaded.
    pub uploaded: u64,
    /// The number of keys that listings returned.
    pub keys: u64,
    /// Operations that failed.
    pub errors: u64,
    pub first_error: Option<String>,
    /// Bodies with wrong bytes.
    pub wrong: u64,
    /// Time from the first operation to the last.
    pub elapsed: Duration,
    /// Request latencies, in microseconds.
    pub latency: Histogram<u64>,
}

/// The endpoints and buckets that receive the load, and the buffer that object data comes from.
#[derive(Clone)]
pub struct Target {
    /// `host:port` of every gateway.
    pub gateways: Vec<String>,
    /// The network over which the gateways are reached, which may add TLS.
    pub net: Wire,
    pub keys: Keys,
    pub bucket: String,
    /// The number of buckets. All but the first have their number appended to the name.
    pub buckets: u64,
    /// The prefix of all keys.
    pub root: &'static str,
    /// The number of directories below `root`. Placement hashes the top-level ones.
    pub directories: u64,
    /// The number of the first object that is created or deleted.
    pub first: u64,
    /// Whether bodies are signed.
    pub sign_body: bool,
    /// Headers of every request.
    pub headers: Vec<(&'static str, String)>,
    bytes: Bytes,
}

impl Target {
    /// For objects of up to `largest` bytes.
    pub fn new(gateways: Vec<String>, keys: Keys, bucket: &str, largest: u64) -> Self {
        let bytes = Rng::new(42).bytes((largest + SLACK) as usize).into();
        Self {
            gateways,
            net: Wire::tcp(),
            keys,
            bucket: bucket.into(),
            buckets: 1,
            root: "",
            directories: 97,
            first: 0,
            sign_body: false,
            headers: Vec::new(),
            bytes,
        }
    }

    /// A client of gateway number `at`, counted in a circle.
    pub fn client(&self, at: usize, timeout: Duration) -> Raw {
        Raw::over(self.net.clone(), &self.gateways[at % self.gateways.len()], self.keys.clone(), timeout)
    }

    /// The deterministic content of object `number`.
    fn content(&self, number: u64, size: u64) -> Bytes {
        let offset = (number.wrapping_mul(4099) % SLACK) as usize;
        self.bytes.slice(offset..offset + size as usize)
    }

    pub fn bucket_of(&self, number: u64) -> String {
        match number % self.buckets {
            0 => self.bucket.clone(),
            other => format!("{}-{other}", self.bucket),
        }
    }

    fn call(&self, method: Method, size: u64, number: u64) -> Call {
        let key = format!("{}d{}/{}-{number:07}", self.root, number % self.directories, size_name(size));
        let call = Call::object(method, &self.bucket_of(number), &key);
        self.headers.iter().fold(call, |call, (name, value)| call.header(name, value))
    }
}

/// A multipart upload in progress.
struct Upload {
    number: u64,
    id: String,
    parts: Vec<String>,
}

struct Client {
    target: Target,
    raw: Raw,
    rng: Rng,
    case: Case,
    next: Arc<AtomicU64>,
    token: Option<String>,
    upload: Option<Upload>,
    outcome: Outcome,
}

enum StepResult {
    Right { bytes: u64, keys: u64 },
    Wrong,
    Failed(String),
}

impl Client {
    async fn step(&mut self) -> StepResult {
        match self.case.kind {
            Kind::Put => self.put().await,
            Kind::Create => {
                let number = self.next.fetch_add(1, Ordering::Relaxed);
                self.put_number(number).await
            }
            Kind::Parts => self.part().await.unwrap_or_else(StepResult::Failed),
            Kind::Delete => {
                let call = self.target.call(Method::DELETE, self.case.size, self.next.fetch_add(1, Ordering::Relaxed));
                self.ask(call).await.map_or_else(StepResult::Failed, |_| StepResult::Right { bytes: 0, keys: 0 })
            }
            Kind::Get => self.get().await,
            Kind::Connect => {
                self.raw.disconnect();
                self.get().await
            }
            Kind::Head => self.head().await,
            Kind::List => self.list("").await,
            Kind::Prefixes => self.prefixes().await.unwrap_or_else(StepResult::Failed),
            Kind::Mixed => match self.rng.below(100) {
                0..=69 => self.get().await,
                70..=89 => self.put().await,
                90..=94 => self.head().await,
                _ => {
                    self.token = None;
                    let prefix = format!("d{}/{}-", self.rng.below(self.target.directories), size_name(self.case.size));
                    self.list(&prefix).await
                }
            },
        }
    }

    async fn put(&mut self) -> StepResult {
        let number = self.rng.below(self.case.objects);
        self.put_number(number).await
    }

    async fn put_number(&mut self, number: u64) -> StepResult {
        let size = self.case.size;
        let mut call = self.target.call(Method::PUT, size, number).body(self.target.content(number, size));
        call.sign_body = self.target.sign_body;
        self.ask(call).await.map_or_else(StepResult::Failed, |_| self.uploaded(size))
    }

    fn uploaded(&mut self, bytes: u64) -> StepResult {
        self.outcome.uploaded += bytes;
        StepResult::Right { bytes, keys: 0 }
    }

    async fn ask(&mut self, call: Call) -> Result<Reply, String> {
        let reply = self.raw.call(call).await.map_err(|why| why.to_string())?;
        if reply.status.is_success() { Ok(reply) } else { Err(format!("{} {}", reply.status, reply.text())) }
    }

    async fn part(&mut self) -> Result<StepResult, String> {
        let size = self.case.size;
        let Upload { number, id, mut parts } = match self.upload.take() {
            Some(upload) => upload,
            None => {
                let number = self.next.fetch_add(1, Ordering::Relaxed);
                let begun = self.ask(self.target.call(Method::POST, size, number).query("uploads", "")).await?;
                Upload { number, id: xml::text(&begun.text(), "UploadId").ok_or("no upload id")?, parts: Vec::new() }
            }
        };
        let part = parts.len() as u64 + 1;
        let call = self.target.call(Method::PUT, size, number).query("partNumber", part).query("uploadId", &id);
        let mut call = call.body(self.target.content(number * PARTS as u64 + part, size));
        call.sign_body = self.target.sign_body;
        let reply = self.ask(call).await?;
        let etag = reply.header("etag").ok_or("no ETag")?;
        parts.push(format!("<Part><PartNumber>{part}</PartNumber><ETag>{etag}</ETag></Part>"));
        if parts.len() < PARTS {
            self.upload = Some(Upload { number, id, parts });
        } else {
            let list = format!("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", parts.concat());
            self.ask(self.target.call(Method::POST, size, number).query("uploadId", &id).body(list)).await?;
        }
        Ok(self.uploaded(size))
    }

    async fn get(&mut self) -> StepResult {
        let (number, size) = (self.rng.below(self.case.objects), self.case.size);
        let expected = self.target.content(number, size);
        let call = self.target.call(Method::GET, size, number);
        let (mut at, mut right) = (0, true);
        let result = self
            .raw
            .stream(call, |chunk| {
                right &= expected.get(at..at + chunk.len()) == Some(chunk);
                at += chunk.len();
            })
            .await;
        match result {
            Ok((StatusCode::OK, _)) if right && at as u64 == size => StepResult::Right { bytes: size, keys: 0 },
            Ok((StatusCode::OK, _)) => StepResult::Wrong,
            Ok((status, _)) => StepResult::Failed(status.to_string()),
            Err(why) => StepResult::Failed(why.to_string()),
        }
    }

    async fn head(&mut self) -> StepResult {
        let (number, size) = (self.rng.below(self.case.objects), self.case.size);
        match self.raw.call(self.target.call(Method::HEAD, size, number)).await {
            Ok(reply) if reply.status == StatusCode::OK => match reply.header("content-length") {
                Some(stated) if stated == size.to_string() => StepResult::Right { bytes: 0, keys: 0 },
                _ => StepResult::Wrong,
            },
            Ok(reply) => StepResult::Failed(reply.status.to_string()),
            Err(why) => StepResult::Failed(why.to_string()),
        }
    }

    async fn list(&mut self, prefix: &str) -> StepResult {
        // With many buckets, none has a second page.
        let bucket = self.target.bucket_of(self.rng.below(self.target.buckets));
        let mut call =
            Call::bucket(Method::GET, &bucket).query("list-type", 2).query("max-keys", 1000).query("prefix", prefix);
        if let Some(token) = &self.token {
            call = call.query("continuation-token", token);
        }
        match self.raw.call(call).await {
            Ok(reply) if reply.status == StatusCode::OK => {
                let text = String::from_utf8_lossy(&reply.body);
                let keys = text.matches("<Key>").count() as u64;
                self.token = xml::text(&text, "NextContinuationToken");
                let stated = xml::text(&text, "KeyCount");
                if stated == Some(keys.to_string()) { StepResult::Right { bytes: 0, keys } } else { StepResult::Wrong }
            }
            Ok(reply) => StepResult::Failed(format!("{} {}", reply.status, reply.text())),
            Err(why) => StepResult::Failed(why.to_string()),
        }
    }

    async fn prefixes(&mut self) -> Result<StepResult, String> {
        let call = Call::bucket(Method::GET, &self.target.bucket).query("list-type", 2).query("max-keys", 1000);
        let call = call.query("prefix", self.target.root).query("delimiter", "/");
        let keys = self.ask(call).await?.text().matches("<CommonPrefixes>").count() as u64;
        Ok(if keys == self.target.directories { StepResult::Right { bytes: 0, keys } } else { StepResult::Wrong })
    }

    async fn run(mut self, started: Instant, ended: Arc<AtomicBool>, count: Arc<AtomicU64>) -> Outcome {
        while !ended.load(Ordering::Relaxed) && started.elapsed() < self.case.span {
            if self.case.operations.is_some_and(|limit| count.fetch_add(1, Ordering::Relaxed) >= limit) {
                break;
            }
            let at = Instant::now();
            match self.step().await {
                StepResult::Right { bytes, keys } => {
                    let _ = self.outcome.latency.record(at.elapsed().as_micros() as u64);
                    self.outcome.operations += 1;
                    self.outcome.bytes += bytes;
                    self.outcome.keys += keys;
                }
                StepResult::Wrong => self.outcome.wrong += 1,
                StepResult::Failed(why) => {
                    self.outcome.errors += 1;
                    self.outcome.first_error.get_or_insert(why);
                    if self.outcome.errors > 10_000 {
                        ended.store(true, Ordering::Relaxed);
                    }
                }
            }
        }
        self.outcome
    }
}

fn nothing() -> Outcome {
    Outcome {
        operations: 0,
        bytes: 0,
        uploaded: 0,
        keys: 0,
        errors: 0,
        first_error: None,
        wrong: 0,
        elapsed: Duration::ZERO,
        // Fixed range of ten minutes in µs, because an auto-resizing histogram clamps values passed to
        // `saturating_record`.
        latency: Histogram::new_with_bounds(1, 600_000_000, 3).expect("sound bounds"),
    }
}

/// Preloads every object that a case will read.
pub async fn fill(target: &Target, size: u64, objects: u64) -> Outcome {
    let case = Case {
        kind: Kind::Create,
        size,
        clients: match size {
            0..=256 => 192,
            257..=0x10_0000 => 16,
            _ => 2,
        },
        objects,
        span: Duration::from_secs(1800),
        operations: Some(objects),
    };
    run(target, &case).await
}

pub async fn run(target: &Target, case: &Case) -> Outcome {
    let (ended, count, next) =
        (Arc::new(AtomicBool::new(false)), Arc::default(), Arc::new(AtomicU64::new(target.first)));
    let started = Instant::now();
    let mut clients = JoinSet::new();
    for number in 0..case.clients {
        let client = Client {
            target: target.clone(),
            raw: target.client(number as usize, Duration::from_secs(120)),
            rng: Rng::new(u64::from(number) + 1),
            case: case.clone(),
            next: Arc::clone(&next),
            token: None,
            upload: None,
            outcome: nothing(),
        };
        clients.spawn(client.run(started, ended.clone(), Arc::clone(&count)));
    }
    let mut sum = nothing();
    while let Some(client) = clients.join_next().await {
        let one = client.expect("a client does not panic");
        sum.operations += one.operations;
        sum.bytes += one.bytes;
        sum.uploaded += one.uploaded;
        sum.keys += one.keys;
        sum.errors += one.errors;
        sum.wrong += one.wrong;
        sum.first_error = sum.first_error.or(one.first_error);
        sum.latency.add(&one.latency).expect("all histograms are alike");
    }
    sum.elapsed = started.elapsed();
    sum
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http_body_util::Empty;
    use hyper::server::conn::http1;
    use hyper::service::service_fn;
    use hyper_util::rt::TokioIo;
    use tokio::net::TcpListener;

    use super::*;

    /// The connections over which one client gets five empty objects.
    async fn connections(kind: Kind) -> usize {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let keys = Keys { access: "access".into(), secret: "secret".into() };
        let target = Target::new(vec![listener.local_addr().unwrap().to_string()], keys, "bucket", 0);
        let case = Case { kind, size: 0, clients: 1, objects: 1, span: Duration::from_secs(60), operations: Some(5) };

        let mut served = JoinSet::new();
        let serve = async {
            while let Ok((stream, _)) = listener.accept().await {
                let empty = service_fn(|_| async { Ok::<_, Infallible>(http::Response::new(Empty::<Bytes>::new())) });
                served.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), empty));
            }
        };
        tokio::select! {
            outcome = run(&target, &case) => assert_eq!(outcome.operations, 5, "{outcome:?}"),
            () = serve => panic!("the listener has failed"),
        }
        served.len()
    }

    #[tokio::test]
    async fn only_connect_opens_a_connection_for_each_request() {
        assert_eq!(connections(Kind::Get).await, 1);
        assert_eq!(connections(Kind::Connect).await, 5);
    }
}
