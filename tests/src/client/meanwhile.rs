//! Measures the latency of sequential small requests while an event takes place.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures::future::{join, join_all};
use http::Method;

use super::raw::{Call, Raw};
use super::sign::Keys;
use crate::history::gap::percentile;
use crate::plot::{Line, Panel};

/// The client timeout, which is longer than a gateway's own deadline.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The pause between a client's requests.
const PAUSE: Duration = Duration::from_millis(10);
/// The number of keys. Each has its own prefix, so that every shard gets some.
const KEYS: usize = 16;

/// The timings and failures of the requests.
#[derive(Debug, Default)]
pub struct RequestTimings {
    /// The start time of each request.
    pub began: Vec<Instant>,
    /// The duration of each request, with or without a response.
    pub took: Vec<Duration>,
    /// The responses of the failed requests.
    pub failed: Vec<String>,
}

impl RequestTimings {
    /// The durations of the PUTs, each of which is followed by a GET.
    pub fn puts(&self) -> Vec<Duration> {
        self.took.iter().step_by(2).copied().collect()
    }

    /// The median and p99 latency of each second since `began`.
    pub fn panel(&self, began: Instant) -> Panel {
        let mut seconds: Vec<Vec<Duration>> = Vec::new();
        for (at, took) in self.began.iter().zip(&self.took) {
            let second = at.duration_since(began).as_secs() as usize;
            seconds.resize_with(seconds.len().max(second + 1), Vec::new);
            seconds[second].push(*took);
        }
        let line = |name: &str, part| {
            let points = seconds.iter().enumerate().filter(|(_, took)| !took.is_empty());
            let points = points.map(|(at, took)| (at as f64, percentile(took, part).as_secs_f64() * 1000.0));
            Line { name: name.to_owned(), points: points.collect() }
        };
        Panel { title: "Small requests, ms".to_owned(), lines: vec![line("median", 50), line("p99", 99)] }
    }

    /// Adds the requests of another client.
    pub fn extend(&mut self, other: Self) {
        self.began.extend(other.began);
        self.took.extend(other.took);
        self.failed.extend(other.failed);
    }
}

/// Puts and gets 4 KiB objects with one client per gateway, until `event` and all requests have completed.
pub async fn meanwhile<T>(
    gateways: &[String],
    keys: &Keys,
    bucket: &str,
    event: impl Future<Output = T>,
) -> (T, RequestTimings) {
    let over = Cell::new(false);
    let event = async {
        let value = event.await;
        over.set(true);
        value
    };
    let clients = gateways.iter().map(|gateway| ask(Raw::new(gateway, keys.clone(), TIMEOUT), bucket, &over));
    let (value, asked) = join(event, join_all(clients)).await;
    let mut whole = RequestTimings::default();
    asked.into_iter().for_each(|part| whole.extend(part));
    (value, whole)
}

async fn ask(mut raw: Raw, bucket: &str, over: &Cell<bool>) -> RequestTimings {
    let mut asked = RequestTimings::default();
    for number in (0..KEYS).cycle() {
        let key = format!("d{number}/k");
        for call in
            [Call::object(Method::PUT, bucket, &key).body(vec![b'x'; 4096]), Call::object(Method::GET, bucket, &key)]
        {
            let what = format!("{} {}", call.method, call.path);
            let began = Instant::now();
            let reply = raw.call(call).await;
            asked.began.push(began);
            asked.took.push(began.elapsed());
            match reply {
                Ok(reply) if reply.status.is_success() => {}
                Ok(reply) => asked.failed.push(format!("{what}: {} {}", reply.status, reply.text())),
                Err(error) => asked.failed.push(format!("{what}: {error}")),
            }
            tokio::time::sleep(PAUSE).await;
        }
        if over.get() {
            break;
        }
    }
    asked
}
