//! The clients that change the bucket's objects and its notification rules.

use std::time::Duration;

use holdfast_wire::id::Seq;
use http::{Method, StatusCode};
use tokio::time::sleep;

use super::check::{DELETE, DELETE_MARKER, PUT, Write};
use super::webhook::POISONED;
use super::{BUCKET, Feed, Phase, SKIP_VALIDATION, TARGET};
use crate::client::raw::{Call, Raw};
use crate::rng::Rng;
use crate::sim::retry::{SimOutcome, call};
use crate::webhook::{WRITES, configuration, rule};

/// The prefix that every configuration takes.
pub const TAKEN: &str = "taken/";
/// How often the rules change at most.
const GENERATIONS: u64 = 30;

pub struct Writer<'a> {
    pub feed: &'a Feed,
    pub raw: Raw,
    pub rng: Rng,
}

#[derive(Clone, Copy)]
enum Operation {
    Put,
    Delete,
    /// A put whose precondition fails.
    RefusedPut,
}

/// The configuration of one generation. Compared to the previous one, it adds the rule for `added-N/` and removes the
/// rule for `removed-N/`.
pub fn rules(generation: u64) -> Call {
    let added = (1..=generation).map(|earlier| format!("added-{earlier}/"));
    let prefixes = added.chain([TAKEN.to_owned(), format!("removed-{}/", generation + 1)]);
    let for_prefix = |prefix: String| rule(prefix.trim_end_matches('/'), TARGET, &WRITES, &[("prefix", &prefix)]);
    configuration(BUCKET, &prefixes.map(for_prefix).collect::<Vec<_>>())
}

impl Writer<'_> {
    /// Writes to a few keys at a time, and now and then replaces one of them. `number` keeps writers' keys apart.
    pub async fn write_objects(mut self, number: u64) {
        let mut keys: [Option<String>; 3] = Default::default();
        let mut created = 0;
        while self.goes_on() {
            let slot = self.rng.below(keys.len() as u64) as usize;
            // One poisoned key is never replaced, so that it still gets writes after it has been parked.
            let lasting = (number, slot) == (0, 0);
            let key = keys[slot].take().unwrap_or_else(|| {
                created += 1;
                let prefix = if lasting || self.rng.percent(90) { TAKEN } else { "ignored/" };
                format!("{prefix}{number}/{created}{}", if lasting || self.rng.percent(6) { POISONED } else { "" })
            });
            let exists = self.feed.log.lock().history.0.get(&key).is_some_and(|history| history.size().is_some());
            let operation = match self.rng.below(10) {
                0 if exists => Operation::RefusedPut,
                // A listing could not show whether a marker was added to a key without an object.
                1 | 2 if exists || !self.feed.is_versioned => Operation::Delete,
                _ => Operation::Put,
            };
            let known = self.send(&key, key.starts_with(TAKEN), operation).await;
            keys[slot] = (known && (lasting || self.rng.percent(90))).then_some(key);
            sleep(Duration::from_millis(if known { self.rng.below(60) } else { 250 })).await;
        }
    }

    /// Changes the rules, and at once writes keys for which the old and the new rules disagree.
    pub async fn change_rules(mut self) {
        for generation in 1..=GENERATIONS {
            sleep(Duration::from_millis(self.rng.below(1200))).await;
            if !self.goes_on() {
                return;
            }
            let change = rules(generation).header(SKIP_VALIDATION, true);
            let confirmed = self.raw.call(change.clone()).await.is_ok_and(|reply| reply.status.is_success());
            if !confirmed {
                // The failed request may still take effect, and would then undo later generations.
                call(&mut self.raw, change).await;
            }
            self.send(&format!("added-{generation}/key"), true, Operation::Put).await;
            self.send(&format!("removed-{generation}/key"), false, Operation::Put).await;
            if !confirmed {
                return;
            }
        }
    }

    fn goes_on(&self) -> bool {
        self.feed.log.lock().phase < Phase::Draining
    }

    /// Sends a request and records it. Returns whether the key's state is still known.
    async fn send(&mut self, key: &str, taken: bool, operation: Operation) -> bool {
        let (request, write) = self.begin(key, taken, operation);
        let refusal = write.is_none().then_some(StatusCode::PRECONDITION_FAILED);
        let outcome = SimOutcome::of(self.raw.call(request).await, refusal);
        let mut log = self.feed.log.lock();
        let history = log.history.0.entry(key.to_owned()).or_default();
        match outcome {
            Ok(SimOutcome::Acknowledged(reply)) => {
                let index = reply.header("x-holdfast-seq").and_then(|seq| seq.parse::<Seq>().ok()).map(|seq| seq.index);
                history.writes.extend(write.map(|write| Write { index, ..write }));
            }
            Ok(SimOutcome::Refused | SimOutcome::NotSent) => {}
            Ok(SimOutcome::Unknown) | Err(_) => {
                history.unknown = write;
                self.feed.handle.journal.report(outcome.map(drop).map_err(|violation| format!("{violation}: {key}")));
                return false;
            }
        }
        true
    }

    /// Returns the request, and the change that it makes if it succeeds.
    fn begin(&self, key: &str, taken: bool, operation: Operation) -> (Call, Option<Write>) {
        let log = &mut *self.feed.log.lock();
        let history = log.history.0.entry(key.to_owned()).or_default();
        history.taken = taken;
        let size = history.writes.len() + 1;
        let put = Call::object(Method::PUT, BUCKET, key).body(vec![b'x'; size]);
        let delete = Call::object(Method::DELETE, BUCKET, key);
        let (request, change) = match operation {
            Operation::Put => (put, Some((PUT, Some(size as u64)))),
            Operation::RefusedPut => (put.header("if-none-match", "*"), None),
            Operation::Delete if self.feed.is_versioned => (delete, Some((DELETE_MARKER, None))),
            Operation::Delete => (delete, history.size().map(|_| (DELETE, None))),
        };
        let (writes_before, gaps_before) = (log.writes, log.gaps);
        log.writes += 1;
        (request, change.map(|(name, size)| Write { name, size, index: None, writes_before, gaps_before }))
    }
}
