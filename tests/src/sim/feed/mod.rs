//! The clients of [`Kind::Feed`]. [`writer`]s change a bucket and its notification
//! rules, the gateways deliver its events to the [`webhook`], and [`puller`]s follow its feed. At the end, [`check`]
//! compares what was received with what was written.

mod check;
mod puller;
mod webhook;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use holdfast::remote::target::{self, TargetSpec};
use holdfast_cluster::router::RouteError;
use holdfast_wire::configuration::{BucketChange, Versioning};
use holdfast_wire::feed::{FeedChange, FeedRefusal, FeedRequest, FeedStatus, ReaderRef, ReaderStatus};
use holdfast_wire::id::GroupId;
use holdfast_wire::request::RootRefusal;
use holdfast_wire::seam::Net;
use http::{Method, StatusCode};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::sleep;

use self::check::{Chain, Event, History, Listing};
use self::puller::Puller;
use self::webhook::{WEBHOOK_ADDRESS, Webhook};
use self::writer::{TAKEN, Writer};
use super::cluster::keys;
use super::handle::{Handle, bucket_name};
use super::journal::{PREPARATION, Stage};
use super::plan::{self, Kind};
use super::retry::{call, persist};
use super::server::serve;
use crate::client::raw::{Call, Raw, Reply};
use crate::client::xml;
use crate::history::workload::Plan;
use crate::rng::Rng;
use crate::webhook::{Record, all_writes};

pub use self::webhook::WEBHOOK;

/// Its subject in the journal.
pub const FEED: &str = "the feed";
const BUCKET: &str = "events";
/// A bucket to which the target is not open.
const OUTSIDER: &str = "events-outsider";
const TARGET: &str = "hook";
const SKIP_VALIDATION: &str = "x-amz-skip-destination-validation";
const WRITERS: u64 = 4;
/// Longer than any run, in milliseconds.
const KEEP_MS: u64 = 3_600_000;
const STATUS_INTERVAL: Duration = Duration::from_millis(500);

/// What happens when the webhook stays down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeedLimit {
    /// Nothing, because `changes-max` is never reached.
    Ample,
    /// Changes are lost, and gaps are announced.
    Overflows,
    /// Writes are refused, because the target is strict.
    Strict,
}

impl FeedLimit {
    pub fn of(plan: &plan::Plan) -> Self {
        let limits = [(Kind::FeedOverflow, Self::Overflows), (Kind::FeedStrict, Self::Strict)];
        limits.into_iter().find(|(kind, _)| plan.has(*kind)).map_or(Self::Ample, |(_, limit)| limit)
    }

    /// The nodes' `changes-max`. The small ones hold a few seconds of changes. Its default would shrink with a full disk.
    pub fn changes_max(self) -> u64 {
        match self {
            Self::Ample => 1 << 30,
            Self::Overflows => 32 << 10,
            Self::Strict => 96 << 10,
        }
    }
}

/// The phases of the run, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// The target and the buckets are set up.
    #[default]
    Preparing,
    /// Clients run, and the cluster and the webhook have faults.
    Faults,
    /// The cluster has recovered. The webhook misbehaves until the run has had what its [`FeedLimit`] is about: a
    /// parked change, a gap or a refusal.
    Provoking,
    /// The writers stop, and the webhook accepts everything.
    Draining,
    /// Nothing is left to deliver.
    Drained,
}

/// What the clients and the webhook have seen.
#[derive(Default)]
struct FeedLog {
    phase: Phase,
    history: History,
    /// The number of requests that the writers have begun.
    writes: u64,
    /// The events that the webhook has accepted, including repeats.
    arrivals: Vec<Event>,
    /// The number of gaps that were announced to it.
    gaps: u64,
    /// The most changes that were parked at one time.
    parked: u64,
    /// Whether a shard has refused writes.
    refused: bool,
}

/// What the clients and the webhook share.
struct Feed {
    handle: Handle,
    /// The standard workload, which runs beside the feed's own clients.
    plan: Plan,
    limit: FeedLimit,
    is_versioned: bool,
    log: Mutex<FeedLog>,
}

/// Sets up the feed, runs the clients and checks the result. `net` is the network of the webhook's host.
pub async fn run(handle: Handle, plan: Plan, net: Arc<dyn Net>) -> Result<(), String> {
    let is_versioned = handle.plan.rng("versioned feed").percent(40);
    let feed = Arc::new(Feed { limit: FeedLimit::of(&handle.plan), handle, plan, is_versioned, log: Mutex::default() });
    tokio::spawn(serve(net, WEBHOOK_ADDRESS, Webhook::new(feed.clone()), Webhook::respond));
    feed.operate().await.map(|summary| feed.handle.journal.note(summary))
}

impl Feed {
    async fn operate(&self) -> Result<String, String> {
        self.prepare().await;
        self.check_outsider().await?;
        let pullers = [Puller::start(self, 0, "").await.run(), Puller::start(self, 1, TAKEN).await.run()];
        self.log.lock().phase = Phase::Faults;
        self.handle.journal.end(PREPARATION);

        let writer = |at| Writer { feed: self, raw: self.client(at), rng: self.rng(20 + at) };
        let writers = join_all((0..WRITERS).map(|number| writer(number).write_objects(number)));
        let rules = writer(WRITERS).change_rules();
        let write_and_drain = async {
            tokio::join!(writers, rules, self.provoke());
            self.drain().await;
            Ok::<_, String>(self.list().await)
        };
        let (listing, chains) = tokio::try_join!(write_and_drain, try_join_all(pullers))?;
        self.log.lock().check(self.limit, &listing, &chains.concat())
    }

    async fn prepare(&self) {
        let spec = TargetSpec {
            webhook: Some(format!("http://{WEBHOOK_ADDRESS}/events")),
            buckets: BUCKET.to_owned(),
            batch: self.rng(2).percent(30).then_some(10),
            strict: self.limit == FeedLimit::Strict,
            ..TargetSpec::default()
        };
        persist(|| target::set(&self.handle.admin, TARGET, &spec)).await;
        self.handle.provide_bucket(BUCKET).await;
        if self.is_versioned {
            persist(|| self.handle.configure(BUCKET, BucketChange::Versioning(Versioning::Enabled))).await;
        }
        // With the standard workload, every kind of write makes changes, which the replicas must agree on. Buckets on a
        // remote cannot have a feed.
        let workload = [self.plan.bucket.as_str()].into_iter().chain(self.plan.versions.as_deref());
        let names: Vec<&str> = workload.filter(|_| !self.handle.plan.has(Kind::Migration)).chain([BUCKET]).collect();
        for name in names {
            persist(|| self.handle.configure(name, BucketChange::Feed(FeedChange::Keep(Some(KEEP_MS))))).await;
        }
        call(&mut self.client(0), writer::rules(0)).await;
    }

    /// Checks that both the root group and a gateway refuse a bucket that the target's `--for` does not include.
    async fn check_outsider(&self) -> Result<(), String> {
        let outsider = self.handle.provide_bucket(OUTSIDER).await;
        let request = all_writes(OUTSIDER, TARGET).header(SKIP_VALIDATION, true);
        let document = Some(String::from_utf8_lossy(&request.body).into_owned());
        let notify = BucketChange::Feed(FeedChange::Notify { document, targets: [TARGET.to_owned()].into() });
        match self.handle.router.change_bucket(outsider.name.clone(), notify).await {
            Err(RouteError::Root(RootRefusal::Feed(FeedRefusal::NoSuchTarget(_)))) => {}
            other => return Err(format!("open targets: the root group's response to {OUTSIDER} is {other:?}")),
        }
        match self.client(1).call(request).await {
            Ok(reply) if reply.status == StatusCode::BAD_REQUEST => Ok(()),
            other => Err(format!("open targets: a gateway's response to {OUTSIDER} is {other:?}")),
        }
    }

    /// Watches the feed until [`Phase::Provoking`] has had its effect.
    async fn provoke(&self) {
        loop {
            sleep(STATUS_INTERVAL).await;
            if self.handle.journal.stage() == Stage::Finishing {
                self.log.lock().phase = Phase::Provoking;
            }
            let Some(feeds) = self.statuses().await else { continue };
            let readers: Vec<&ReaderStatus> = feeds.iter().flat_map(|(_, feed)| &feed.readers).collect();
            let mut log = self.log.lock();
            log.parked = log.parked.max(readers.iter().map(|reader| reader.parked).sum());
            log.refused |= feeds.iter().any(|(_, feed)| feed.refusing);
            let provoked = match self.limit {
                FeedLimit::Ample => log.parked > 0,
                FeedLimit::Overflows => readers.iter().any(|reader| reader.lost > 0),
                FeedLimit::Strict => log.refused,
            };
            if provoked && log.phase == Phase::Provoking {
                log.phase = Phase::Draining;
                return;
            }
        }
    }

    /// Waits until no shard has anything to deliver. Parked changes are retried on request, because their delays grow
    /// to minutes.
    async fn drain(&self) {
        loop {
            sleep(STATUS_INTERVAL * 4).await;
            let Some(feeds) = self.statuses().await else { continue };
            let mut drained = true;
            for (group, FeedStatus { bucket, readers, refusing, .. }) in feeds {
                for ReaderStatus { name, backlog, parked, gap, .. } in readers {
                    drained &= backlog == 0 && parked == 0 && gap.is_none_or(|gap| gap.announced) && !refusing;
                    if parked > 0 {
                        // A request that fails is repeated in the next round.
                        let retry = FeedRequest::RetryParked { reader: ReaderRef { group, bucket, name } };
                        let _ = self.handle.router.ask_feed(group, &retry).await;
                    }
                }
            }
            if drained {
                self.log.lock().phase = Phase::Drained;
                return;
            }
        }
    }

    /// The bucket's feed in every shard; `None` unless all of them report it.
    async fn statuses(&self) -> Option<Vec<(GroupId, FeedStatus)>> {
        let bucket = self.handle.router.bucket(&bucket_name(BUCKET)).await.ok()?;
        let shards = self.handle.router.feed_statuses(&[bucket.id], STATUS_INTERVAL).await;
        let feeds: Vec<_> = shards
            .into_iter()
            .map(|(group, shard)| (group, shard.map(|shard| shard.feeds.into_iter().find(|feed| feed.name == BUCKET))))
            .collect();
        self.handle.journal.wait(FEED, format!("{:?}: {feeds:?}", self.log.lock().phase));
        feeds.into_iter().map(|(group, feed)| Some((group, feed.ok()??))).collect()
    }

    async fn list(&self) -> Listing {
        let (mut client, mut listing) = (self.client(0), Listing::new());
        loop {
            let after = listing.keys().next_back().cloned().unwrap_or_default();
            let page = call(&mut client, Call::bucket(Method::GET, BUCKET).query("marker", after)).await.text();
            let sizes =
                xml::texts(&page, "Size").into_iter().map(|size| size.parse::<u64>().expect("a size is a number"));
            listing.extend(xml::texts(&page, "Key").into_iter().zip(sizes));
            if xml::text(&page, "IsTruncated").as_deref() != Some("true") {
                return listing;
            }
        }
    }

    fn client(&self, number: u64) -> Raw {
        self.handle.client(number as usize, keys(), self.plan.timeout)
    }

    fn rng(&self, salt: u64) -> Rng {
        self.handle.plan.rng(&format!("feed {salt}"))
    }
}

impl FeedLog {
    /// Checks the invariants, and that the run has exercised them.
    fn check(&mut self, limit: FeedLimit, listing: &Listing, chains: &[Chain]) -> Result<String, String> {
        self.history.settle(listing)?;
        chains.iter().try_for_each(|chain| self.history.pulled_once(chain))?;
        self.history.told(&self.arrivals, self.gaps)?;
        let Self { writes, gaps, parked, refused, .. } = *self;
        let (events, expired) = (self.arrivals.len(), chains.iter().filter(|chain| chain.expired).count());
        let pulled: usize = chains.iter().map(|chain| chain.events.len()).sum();
        let summary = format!(
            "the feed ({limit:?}) had {writes} writes, {events} events, {parked} parked changes, {gaps} gaps, \
             {pulled} pulled changes and {expired} expired cursors; it refused writes: {refused}"
        );
        if (gaps > 0) != (limit == FeedLimit::Overflows) || (refused && limit != FeedLimit::Strict) {
            return Err(format!("told: the gaps or refusals do not fit the limit: {summary}"));
        }
        if expired > 0 && limit == FeedLimit::Ample {
            return Err(format!("pulled once: a cursor expired although there was room: {summary}"));
        }
        if events == 0 || pulled == 0 {
            return Err(format!("liveness: nothing was received: {summary}"));
        }
        Ok(summary)
    }
}

/// The records and the cursor of the response to a pull.
pub fn parse_changes(reply: &Reply) -> (Vec<Record>, String) {
    let page: Value = serde_json::from_slice(&reply.body).expect("a page of changes is JSON");
    let cursor = page["cursor"].as_str().expect("a page of changes has a cursor");
    (Record::all_in(&page).collect(), cursor.to_owned())
}
