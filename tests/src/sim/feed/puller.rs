//! A client that pulls the bucket's changes. It moves between gateways, and sometimes loses a response before it has
//! stored the cursor.

use std::time::Duration;

use http::{Method, StatusCode};
use tokio::time::sleep;

use super::check::{Chain, Event};
use super::{BUCKET, Feed, Phase, parse_changes};
use crate::client::raw::{Call, Raw};
use crate::rng::Rng;
use crate::sim::retry::call;

pub struct Puller<'a> {
    feed: &'a Feed,
    raw: Raw,
    rng: Rng,
    /// The current chain, and its latest cursor.
    chain: Chain,
    cursor: String,
}

impl<'a> Puller<'a> {
    pub async fn start(feed: &'a Feed, number: u64, prefix: &'static str) -> Self {
        let chain = Chain { prefix, ..Chain::default() };
        let mut puller =
            Self { feed, raw: feed.client(number), rng: feed.rng(10 + number), chain, cursor: String::new() };
        puller.begin_chain().await;
        puller
    }

    /// Takes a cursor for the present, and returns the previous chain.
    async fn begin_chain(&mut self) -> Chain {
        let request = self.request(0);
        self.cursor = parse_changes(&call(&mut self.raw, request).await).1;
        let chain = Chain { prefix: self.chain.prefix, writes_before: self.feed.log.lock().writes, ..Chain::default() };
        std::mem::replace(&mut self.chain, chain)
    }

    /// Pulls until nothing is left after the last write, and returns all chains.
    pub async fn run(mut self) -> Result<Vec<Chain>, String> {
        let mut chains = Vec::new();
        loop {
            if self.rng.percent(10) {
                self.raw.turn_to(self.rng.pick(&self.feed.handle.gateways).as_str());
            }
            let is_final = self.feed.log.lock().phase == Phase::Drained;
            let request = self.request(1).body(self.cursor.clone());
            match self.raw.call(request).await {
                Ok(reply) if reply.status == StatusCode::GONE => {
                    chains.push(Chain { expired: true, ..self.begin_chain().await });
                }
                Ok(reply) if reply.status == StatusCode::OK && self.rng.percent(90) => {
                    let (records, cursor) = parse_changes(&reply);
                    if is_final && records.is_empty() {
                        chains.push(self.chain);
                        return Ok(chains);
                    }
                    self.chain.events.extend(records.iter().map(Event::from));
                    self.cursor = cursor;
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
        Call::bucket(Method::POST, BUCKET)
            .query("changes", "")
            .query("prefix", self.chain.prefix)
            .query("wait", wait_seconds)
    }
}
