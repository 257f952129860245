//! A webhook on loopback that receives bucket notifications. It records every request, and can be down, hang, or refuse
//! the events of given keys.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::client::checked::document;
use crate::client::raw::Call;
use crate::client::xml;
use crate::cluster::Cluster;
use crate::cluster::ports::Ports;
use crate::wait::{self, TimedOut};

/// How long an event may take in a debug build on a busy machine. After an outage, the next probe can be 30 s away, and
/// the lease of a dead sender lasts 10 s.
pub const ARRIVES_WITHIN: Duration = Duration::from_secs(120);

/// The event types that cover every write and deletion by a client.
pub const WRITES: [&str; 2] = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"];

/// One request to the webhook.
#[derive(Clone, Debug)]
pub struct Arrival {
    pub time: Instant,
    /// The path and query.
    pub path: String,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// The parsed body; `Null` if it is not JSON.
    pub json: Value,
    /// Whether the response was 200.
    pub confirmed: bool,
}

impl Arrival {
    pub fn records(&self) -> impl Iterator<Item = Record> {
        Record::all_in(&self.json)
    }
}

/// One element of `Records`, in AWS's format or MinIO's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record(pub Value);

impl Record {
    /// The elements of `Records` in a message. A test event has none.
    pub fn all_in(message: &Value) -> impl Iterator<Item = Self> {
        message["Records"].as_array().into_iter().flatten().cloned().map(Self)
    }

    /// The string at a JSON pointer such as `/s3/object/eTag`; empty if there is none.
    pub fn text(&self, pointer: &str) -> &str {
        self.0.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }

    /// `eventName`.
    pub fn name(&self) -> &str {
        self.text("/eventName")
    }

    pub fn bucket(&self) -> &str {
        self.text("/s3/bucket/name")
    }

    /// The object's key, form-decoded.
    pub fn key(&self) -> String {
        let encoded = self.text("/s3/object/key").replace('+', " ");
        let mut pieces = encoded.split('%');
        let mut bytes = pieces.next().unwrap_or_default().as_bytes().to_vec();
        for (digits, rest) in pieces.filter_map(|piece| piece.split_at_checked(2)) {
            bytes.extend(u8::from_str_radix(digits, 16).ok().into_iter().chain(rest.bytes()));
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }

    pub fn sequencer(&self) -> &str {
        self.text("/s3/object/sequencer")
    }

    /// Whether it announces lost changes.
    pub fn is_gap(&self) -> bool {
        self.name().ends_with("ChangesLost")
    }
}

/// The receiver. It keeps its port while it is down, and stops when it is dropped.
pub struct Webhook {
    authority: String,
    state: Arc<State>,
    server: Mutex<JoinSet<()>>,
    _ports: Ports,
}

struct State {
    behaviour: Mutex<Behaviour>,
    arrivals: Mutex<Vec<Arrival>>,
    /// Takes the arrivals instead of `arrivals`.
    observer: Option<Box<dyn Fn(Arrival) + Send + Sync>>,
}

#[derive(Default)]
struct Behaviour {
    hangs: bool,
    refused_keys: BTreeSet<String>,
}

impl Webhook {
    /// Starts a webhook that confirms and records everything.
    pub async fn start() -> io::Result<Self> {
        Self::with(None).await
    }

    /// Starts a webhook that passes its arrivals to `observer` and records nothing, for large numbers of events.
    pub async fn observed_by(observer: impl Fn(Arrival) + Send + Sync + 'static) -> io::Result<Self> {
        Self::with(Some(Box::new(observer))).await
    }

    async fn with(observer: Option<Box<dyn Fn(Arrival) + Send + Sync>>) -> io::Result<Self> {
        let ports = Ports::take()?;
        let state = Arc::new(State { behaviour: Mutex::default(), arrivals: Mutex::default(), observer });
        let authority = format!("127.0.0.1:{}", ports.of(0).s3);
        let webhook = Self { authority, state, server: Mutex::default(), _ports: ports };
        webhook.up().await?;
        Ok(webhook)
    }

    /// `http://127.0.0.1:PORT/events`. Any other path works, too.
    pub fn url(&self) -> String {
        format!("http://{}/events", self.authority)
    }

    /// Closes the port and all connections.
    pub async fn down(&self) {
        let mut server = std::mem::take(&mut *self.server.lock());
        server.shutdown().await;
    }

    /// Records later requests as unconfirmed, and never responds to them.
    pub fn hang(&self) {
        self.state.behaviour.lock().hangs = true;
    }

    /// Ends [`down`](Self::down) and [`hang`](Self::hang). Connections that are open are closed.
    pub async fn up(&self) -> io::Result<()> {
        self.down().await;
        self.state.behaviour.lock().hangs = false;
        let listener = TcpListener::bind(&self.authority).await?;
        self.server.lock().spawn(serve(Listener(listener), Arc::clone(&self.state)));
        Ok(())
    }

    /// Responds with 500 to every request that has an event of one of these keys. The list replaces the previous one.
    pub fn refuse(&self, keys: &[&str]) {
        self.state.behaviour.lock().refused_keys = keys.iter().map(|&key| key.to_owned()).collect();
    }

    /// All requests so far, in order.
    pub fn arrivals(&self) -> Vec<Arrival> {
        self.state.arrivals.lock().clone()
    }

    /// The confirmed records of a bucket in order of arrival, including repeats.
    pub fn records(&self, bucket: &str) -> Vec<Record> {
        let arrivals = self.state.arrivals.lock();
        let confirmed = arrivals.iter().filter(|arrival| arrival.confirmed);
        confirmed.flat_map(Arrival::records).filter(|record| record.bucket() == bucket).collect()
    }

    /// Waits for a confirmed record of a bucket that satisfies `wanted`, and returns the first one.
    pub async fn until(&self, bucket: &str, what: &str, wanted: impl Fn(&Record) -> bool) -> Result<Record, TimedOut> {
        let probe = async || {
            let records = self.records(bucket);
            let last = records.last().map(|record| &record.0);
            records.iter().find(|it| wanted(it)).cloned().ok_or_else(|| format!("{} records, {last:?}", records.len()))
        };
        wait::until(&format!("{what} in {bucket}"), ARRIVES_WITHIN, probe).await
    }

    /// Waits for the first confirmed record of a key.
    pub async fn until_key(&self, bucket: &str, key: &str) -> Result<Record, TimedOut> {
        self.until(bucket, &format!("an event of {key:?}"), |record| record.key() == key).await
    }

    /// Runs `holdfast remote add NAME --webhook URL --for BUCKETS FLAGS…` against node 0.
    pub async fn add_to(&self, cluster: &Cluster, name: &str, buckets: &str, flags: &[&str]) -> io::Result<()> {
        let url = self.url();
        let command = ["remote", "add", name, "--webhook", &url, "--for", buckets];
        match cluster.holdfast(0, &[&command, flags].concat()).await? {
            (Some(0), _) => Ok(()),
            (code, said) => Err(io::Error::other(format!("remote add {name} exited with {code:?}: {said}"))),
        }
    }
}

/// Frees its port when it is dropped, even if a process that another test is starting still has a copy of the socket.
struct Listener(TcpListener);

impl Drop for Listener {
    fn drop(&mut self) {
        // Only Linux can shut down a socket that listens.
        let _ = socket2::SockRef::from(&self.0).shutdown(std::net::Shutdown::Both);
    }
}

async fn serve(listener: Listener, state: Arc<State>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.0.accept().await {
        while connections.try_join_next().is_some() {}
        let _ = stream.set_nodelay(true);
        let state = Arc::clone(&state);
        let service = service_fn(move |request| Arc::clone(&state).respond(request));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

impl State {
    async fn respond(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Empty<Bytes>>, Infallible> {
        let (head, body) = request.into_parts();
        let status = match body.collect().await {
            Ok(body) => self.receive(head, body.to_bytes()),
            Err(_) => Some(StatusCode::BAD_REQUEST),
        };
        let Some(status) = status else { return std::future::pending().await };
        let mut response = Response::new(Empty::new());
        *response.status_mut() = status;
        Ok(response)
    }

    /// Records a request, and returns the status of its response; `None` if it gets none.
    fn receive(&self, head: http::request::Parts, body: Bytes) -> Option<StatusCode> {
        let (time, json) = (Instant::now(), serde_json::from_slice(&body).unwrap_or_default());
        let mut arrival =
            Arrival { time, path: head.uri.to_string(), headers: head.headers, body, json, confirmed: false };
        let behaviour = self.behaviour.lock();
        let refused = behaviour.refused_keys.iter().any(|key| arrival.records().any(|record| record.key() == *key));
        let status = if refused { StatusCode::INTERNAL_SERVER_ERROR } else { StatusCode::OK };
        let status = (!behaviour.hangs).then_some(status);
        arrival.confirmed = status == Some(StatusCode::OK);
        match &self.observer {
            Some(observer) => observer(arrival),
            None => self.arrivals.lock().push(arrival),
        }
        status
    }
}

/// The ARN of a target in the default region.
pub fn arn(target: &str) -> String {
    format!("arn:aws:sqs:us-east-1:000000000000:{target}")
}

/// A `QueueConfiguration`. `filters` are pairs such as `("prefix", "images/")`.
pub fn rule(id: &str, target: &str, events: &[&str], filters: &[(&str, &str)]) -> String {
    let events: String = events.iter().map(|event| format!("<Event>{event}</Event>")).collect();
    let filter = |(name, value): &(&str, &str)| {
        format!("<FilterRule><Name>{name}</Name><Value>{}</Value></FilterRule>", xml::escape(value))
    };
    let filters = match filters {
        [] => String::new(),
        _ => format!("<Filter><S3Key>{}</S3Key></Filter>", filters.iter().map(filter).collect::<String>()),
    };
    format!("<QueueConfiguration><Id>{id}</Id><Queue>{}</Queue>{events}{filters}</QueueConfiguration>", arn(target))
}

/// `PutBucketNotificationConfiguration` with these rules. Without rules, it removes the configuration.
pub fn configuration(bucket: &str, rules: &[String]) -> Call {
    let body = format!("<NotificationConfiguration>{}</NotificationConfiguration>", rules.concat());
    document(Method::PUT, bucket, "notification", body)
}

/// A configuration that sends the [`WRITES`] of a bucket to one target.
pub fn all_writes(bucket: &str, target: &str) -> Call {
    configuration(bucket, &[rule("writes", target, &WRITES, &[])])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::client::plain;

    #[tokio::test]
    async fn only_confirmed_requests_count_as_records() {
        let webhook = Webhook::start().await.unwrap();
        let post = async |key: &str| {
            let body = json!({ "Records": [{ "s3": { "bucket": { "name": "b" }, "object": { "key": key } } }] });
            let response = plain::request(Method::POST, &webhook.authority, "/", None, body.to_string()).await;
            response.ok().map(|(status, _)| status.as_u16())
        };
        webhook.refuse(&["a b"]);
        assert_eq!([post("a+b").await, post("a%2Bb%C3%A9").await], [Some(500), Some(200)]);
        webhook.down().await;
        assert_eq!(post("down").await, None);
        webhook.up().await.unwrap();
        assert_eq!(post("up").await, Some(200));
        assert_eq!(webhook.records("b").iter().map(Record::key).collect::<Vec<_>>(), ["a+bé", "up"]);
        assert_eq!(webhook.arrivals().len(), 3);
    }
}
