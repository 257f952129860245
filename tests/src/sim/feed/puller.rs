//! A client that pulls the bucket's changes. It moves between gateways, and sometimes loses a response before it has
//! stored the cursor.

use std::sync::Arc;
use std::time::Duration;

use http::{Method, StatusCode};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::sleep;

use super::check::{Chain, Event};
use super::{BUCKET, FeedLog, Phase, records};
use crate::client::raw::{Call, Raw, Reply};
use crate::rng::Rng;
use crate::sim::retry::call;

pub struct Puller {
    pub raw: Raw,
    pub rng: Rng,
    pub log: Arc<Mutex<FeedLog>>,
    pub gateways: Vec<String>,
    pub prefix: &'static str,
}

/// A chain, and its latest cursor.
pub struct OpenChain {
    chain: Chain,
    cursor: String,
}

impl Puller {
    /// Takes a cursor for the present.
    pub async fn start(&mut self) -> OpenChain {
        let request = self.request(0);
        let (_, cursor) = parse(&call(&mut self.raw, request).await);
        let writes_before = self.log.lock().writes;
        OpenChain { chain: Chain { prefix: self.prefix, writes_before, ..Chain::default() }, cursor }
    }

    /// Pulls until nothing is left after the last write, and returns all chains.
    pub async fn run(mut self, mut open: OpenChain) -> Result<Vec<Chain>, String> {
        let mut chains = Vec::new();
        loop {
            if self.rng.percent(10) {
                self.raw.turn_to(self.rng.pick(&self.gateways).as_str());
            }
            let is_final = self.log.lock().phase == Phase::Drained;
            let request = self.request(1).body(open.cursor.clone());
            match self.raw.call(request).await {
                Ok(reply) if reply.status == StatusCode::GONE => {
                    let ended = std::mem::replace(&mut open, self.start().await);
                    chains.push(Chain { expired: true, ..ended.chain });
                }
                Ok(reply) if reply.status == StatusCode::OK && self.rng.percent(90) => {
                    let (events, cursor) = parse(&reply);
                    if is_final && events.is_empty() {
                        chains.push(open.chain);
                        return Ok(chains);
                    }
                    open.chain.events.extend(events);
                    open.cursor = cursor;
                }
                Ok(reply) if ![StatusCode::OK, StatusCode::SERVICE_UNAVAILABLE].contains(&reply.status) => {
                    return Err(format!("availability: a pull got {}: {}", reply.status, reply.text()));
                }
                Ok(_) | Err(_) => {}
            }
            let longest_ms = if self.rng.percent(5) { 3000 } else { 300 };
            sleep(Duration::from_millis(self.rng.below(longest_ms))).await;
        }
    }

    fn request(&self, wait_seconds: u64) -> Call {
        Call::bucket(Method::POST, BUCKET).query("changes", "").query("prefix", self.prefix).query("wait", wait_seconds)
    }
}

/// The events and the cursor of a response.
fn parse(reply: &Reply) -> (Vec<Event>, String) {
    let page: Value = serde_json::from_slice(&reply.body).expect("a page of changes is JSON");
    let cursor = page["cursor"].as_str().expect("a page of changes has a cursor");
    (records(&page).iter().map(Event::from).collect(), cursor.to_owned())
}
