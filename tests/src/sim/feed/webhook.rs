//! The simulated webhook. It has outages and slow periods, loses responses, and refuses single events.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::check::Event;
use super::{Feed, FeedLimit, Phase};
use crate::rng::Rng;
use crate::sim::plan::Kind;
use crate::sim::server::Answer;
use crate::webhook::Record;

/// The name of its host.
pub const WEBHOOK: &str = "w1";
pub const WEBHOOK_ADDRESS: &str = "w1:8080";
/// The webhook refuses every fourth version of the keys with this suffix. It accepts their other events, so that a
/// sender that ignores parked changes gets out of order.
pub const POISONED: &str = ".bad";
/// Some refused events are accepted after this many attempts, which is enough for them to be parked first.
const REFUSALS: u32 = 7;

pub struct Webhook {
    feed: Arc<Feed>,
    behaviour: Mutex<Behaviour>,
}

struct Behaviour {
    rng: Rng,
    health: Health,
    /// When the health changes next.
    until: Instant,
    /// How many more times each poisoned event is refused.
    refusals: BTreeMap<Event, u32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Health {
    Up,
    Slow,
    Down,
}

enum Reaction {
    /// Accepts the events after a delay.
    Confirm(Duration),
    /// Accepts the events, and closes the connection without a response.
    Disconnect,
    Refuse(StatusCode),
}

impl Webhook {
    pub fn new(feed: Arc<Feed>) -> Arc<Self> {
        let rng = feed.rng(0);
        let behaviour = Behaviour { rng, health: Health::Down, until: Instant::now(), refusals: BTreeMap::new() };
        Arc::new(Self { feed, behaviour: Mutex::new(behaviour) })
    }

    pub async fn respond(self: Arc<Self>, request: Request<Bytes>) -> Answer {
        let records: Vec<_> = Record::all_in(&serde_json::from_slice(request.body())?).collect();
        let events: Vec<Event> = records.iter().filter(|record| !record.is_gap()).map(Event::from).collect();
        let gaps = (records.len() - events.len()) as u64;
        let phase = self.feed.log.lock().phase;
        let reaction = self.behaviour.lock().react(phase, self.feed.limit, &events);
        match reaction {
            Reaction::Confirm(delay) => sleep(delay).await,
            Reaction::Disconnect => {}
            Reaction::Refuse(status) => {
                return Response::builder().status(status).body("".into()).map_err(io::Error::other);
            }
        }
        self.feed.handle.journal.record(Kind::Feed);
        let mut log = self.feed.log.lock();
        log.arrivals.extend(events);
        log.gaps += gaps;
        match reaction {
            Reaction::Disconnect => Err(io::ErrorKind::ConnectionAborted.into()),
            Reaction::Confirm(_) | Reaction::Refuse(_) => Ok(Response::default()),
        }
    }
}

impl Behaviour {
    fn react(&mut self, phase: Phase, limit: FeedLimit, events: &[Event]) -> Reaction {
        let health = match phase {
            Phase::Preparing | Phase::Draining | Phase::Drained => return Reaction::Confirm(Duration::ZERO),
            Phase::Faults => self.current_health(),
            Phase::Provoking if limit == FeedLimit::Ample => Health::Up,
            Phase::Provoking => Health::Down,
        };
        match health {
            Health::Down => Reaction::Refuse(StatusCode::SERVICE_UNAVAILABLE),
            _ if events.iter().any(|event| self.refuses(event)) => Reaction::Refuse(StatusCode::BAD_REQUEST),
            // This is longer than a sender waits.
            Health::Slow if self.rng.percent(3) => Reaction::Confirm(Duration::from_secs(12)),
            Health::Slow => Reaction::Confirm(Duration::from_millis(self.rng.below(2000))),
            Health::Up if self.rng.percent(1) => Reaction::Disconnect,
            Health::Up => Reaction::Confirm(Duration::from_millis(self.rng.below(10))),
        }
    }

    fn current_health(&mut self) -> Health {
        if Instant::now() >= self.until {
            self.health = match self.health {
                Health::Up => *self.rng.pick(&[Health::Down, Health::Down, Health::Slow]),
                Health::Slow | Health::Down => Health::Up,
            };
            let longest_ms = if self.health == Health::Up { 5000 } else { 2500 };
            self.until = Instant::now() + Duration::from_millis(500 + self.rng.below(longest_ms));
        }
        self.health
    }

    fn refuses(&mut self, event: &Event) -> bool {
        if !event.key.ends_with(POISONED) || event.size.is_none_or(|size| size % 4 != 1) {
            return false;
        }
        let left = self.refusals.entry(event.clone()).or_insert_with(|| *self.rng.pick(&[2, REFUSALS, u32::MAX]));
        let refused = *left > 0;
        *left = left.saturating_sub(1);
        refused
    }
}
