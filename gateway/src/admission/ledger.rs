//! What each active tenant holds, and the requests that wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::identity::ANONYMOUS_TENANT;
use holdfast_wire::seam::{Scheduler, TaskGroup};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Tenant;
use super::cost::{FIRST_LISTING_UNITS, next_listing_units};
use super::rate::{Bandwidth, TokenBucket};
use super::share::{Amounts, Capacity, Claimant, Resource};

/// A tenant counts as active for this long after a request. Its account is dropped some time later.
const ACTIVE_FOR: Duration = Duration::from_secs(10);
/// A tenant is busy if its requests follow each other more closely than this.
const BUSY_WITHIN: Duration = Duration::from_millis(10);
/// New requests are refused while a tenant's bodies wait longer than this for each piece.
const BANDWIDTH_DEBT_MAX: Duration = Duration::from_secs(10);

/// The limit that refuses a request, with its value per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverLimit {
    Requests(u64),
    Bandwidth(u64),
}

/// What a request needs to know about its tenant.
pub struct Terms {
    /// Whether another tenant has made a request lately.
    pub has_rival: bool,
    /// Whether its previous request has only just arrived.
    pub is_busy: bool,
    /// The estimated work of a listing.
    pub listing_units: u64,
    pub bandwidth: Option<Bandwidth>,
    /// The turns of the tenant's tasks at the threads.
    pub turns: TaskGroup,
}

/// A tenant has one queue of each kind, so that its large uploads do not hold up its other requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum QueueKind {
    NoBody,
    SmallBody,
    LargeBody,
    Work,
    LightWork,
    Uploads,
}

impl QueueKind {
    fn of(wanted: Amounts) -> Self {
        match wanted {
            Amounts { work: 1.., .. } => Self::Work,
            Amounts { light_work: 1.., .. } => Self::LightWork,
            Amounts { uploads: 1.., .. } => Self::Uploads,
            Amounts { small_requests: 1.., .. } => Self::SmallBody,
            Amounts { bytes: 1.., .. } => Self::LargeBody,
            _ => Self::NoBody,
        }
    }

    fn resource(self) -> Resource {
        match self {
            Self::NoBody => Resource::Requests,
            Self::SmallBody | Self::LargeBody => Resource::Memory,
            Self::Work => Resource::Work,
            Self::LightWork => Resource::LightWork,
            Self::Uploads => Resource::Uploads,
        }
    }
}

struct Account {
    held: Amounts,
    seen: Instant,
    listing_units: u64,
    requests: TokenBucket,
    bandwidth: Arc<Mutex<TokenBucket>>,
    turns: TaskGroup,
}

impl Account {
    fn is_idle(&self, now: Instant) -> bool {
        self.held == Amounts::default() && now >= self.seen + ACTIVE_FOR && self.bandwidth.lock().is_full(now)
    }
}

struct Waiter {
    wanted: Amounts,
    granted: oneshot::Sender<()>,
}

type QueueKey = (Arc<str>, QueueKind);

pub struct Ledger {
    capacity: Capacity,
    scheduler: Scheduler,
    used: Amounts,
    accounts: BTreeMap<Arc<str>, Account>,
    swept: Instant,
    /// The queues that are not empty, by ticket.
    queues: BTreeMap<QueueKey, BTreeMap<u64, Waiter>>,
    next_ticket: u64,
    /// The last two tenants that have made a request, with the time of that request.
    latest: Option<(Arc<str>, Instant)>,
    previous: Option<(Arc<str>, Instant)>,
}

impl Ledger {
    pub fn new(capacity: Capacity, scheduler: Scheduler, now: Instant) -> Self {
        Self {
            capacity,
            scheduler,
            used: Amounts::default(),
            accounts: BTreeMap::new(),
            swept: now,
            queues: BTreeMap::new(),
            next_ticket: 0,
            latest: None,
            previous: None,
        }
    }

    /// Records a request, and applies the rates of its tenant.
    pub fn arrive(&mut self, tenant: &Tenant, now: Instant) -> Result<Terms, OverLimit> {
        if now >= self.swept + ACTIVE_FOR {
            self.accounts.retain(|_, account| !account.is_idle(now));
            self.swept = now;
        }
        // A probe that is denied must not make a lone tenant take turns.
        if *tenant.name != *ANONYMOUS_TENANT {
            self.note_active(&tenant.name, now);
        }

        let has_rival = self.has_rival(&tenant.name, now);
        let account = self.account(&tenant.name, now);
        let is_busy = now < account.seen + BUSY_WITHIN;
        account.seen = now;
        if let Some(rate) = tenant.limits.bandwidth
            && account.bandwidth.lock().debt(now) > BANDWIDTH_DEBT_MAX
        {
            return Err(OverLimit::Bandwidth(rate));
        }
        if let Some(rate) = tenant.limits.requests
            && !account.requests.try_take(rate, now)
        {
            return Err(OverLimit::Requests(rate));
        }

        let bandwidth = tenant.limits.bandwidth.map(|rate| Bandwidth { bucket: account.bandwidth.clone(), rate });
        Ok(Terms { has_rival, is_busy, listing_units: account.listing_units, bandwidth, turns: account.turns.clone() })
    }

    /// Makes a tenant the rival of all others for a while.
    pub fn note_active(&mut self, tenant: &Arc<str>, now: Instant) {
        if let Some(other) = self.latest.replace((tenant.clone(), now)).filter(|(name, _)| name != tenant) {
            self.previous = Some(other);
        }
    }

    pub fn has_rival(&self, tenant: &str, now: Instant) -> bool {
        self.latest.iter().chain(&self.previous).any(|(name, seen)| **name != *tenant && now < *seen + ACTIVE_FOR)
    }

    pub fn turns(&mut self, tenant: &Arc<str>, now: Instant) -> TaskGroup {
        self.account(tenant, now).turns.clone()
    }

    pub fn note_listing(&mut self, tenant: &str, bytes: u64) {
        if let Some(account) = self.accounts.get_mut(tenant) {
            account.listing_units = next_listing_units(account.listing_units, bytes);
        }
    }

    /// The tenants that hold some of a resource, with their amounts.
    pub fn holders(&self, resource: Resource) -> BTreeMap<Arc<str>, u64> {
        let all = self.accounts.iter().map(|(name, account)| (name, account.held.of(resource)));
        all.filter(|(_, held)| *held > 0).map(|(name, held)| (name.clone(), held)).collect()
    }

    pub fn held(&self, tenant: &str) -> Amounts {
        self.accounts.get(tenant).map(|account| account.held).unwrap_or_default()
    }

    /// Takes what the rule allows, unless an earlier request of the same tenant and kind is waiting.
    pub fn try_take(&mut self, tenant: &Arc<str>, wanted: Amounts, now: Instant) -> Result<(), Resource> {
        if let Some(resource) = self.shortage(tenant, wanted, now) {
            return Err(resource);
        }
        let kind = QueueKind::of(wanted);
        if wanted.requests + wanted.work + wanted.light_work > 0 && self.queues.contains_key(&(tenant.clone(), kind)) {
            return Err(kind.resource());
        }

        self.take(tenant, wanted, now);
        Ok(())
    }

    /// Takes amounts in place of those that the same tenant is about to give back. Only the capacity limits that.
    pub fn try_replace(&mut self, tenant: &Arc<str>, wanted: Amounts, now: Instant) -> bool {
        let has_room = self.capacity.has_room(self.used, wanted);
        if has_room {
            self.take(tenant, wanted, now);
        }
        has_room
    }

    /// Queues a request and returns its ticket, unless the tenant's share of the queue is full.
    pub fn enqueue(
        &mut self,
        tenant: &Arc<str>,
        wanted: Amounts,
        granted: oneshot::Sender<()>,
        now: Instant,
    ) -> Option<u64> {
        if self.shortage(tenant, wanted.queued(), now).is_some() {
            return None;
        }

        self.take(tenant, wanted.queued(), now);
        self.next_ticket += 1;
        let queue = self.queues.entry((tenant.clone(), QueueKind::of(wanted))).or_default();
        queue.insert(self.next_ticket, Waiter { wanted, granted });
        self.grant_waiting(now);
        Some(self.next_ticket)
    }

    /// Gives back amounts that were taken, or withdraws the ticket that is still waiting for them.
    pub fn release(&mut self, tenant: &Arc<str>, amounts: Amounts, ticket: Option<u64>, now: Instant) {
        let waiter = ticket.and_then(|ticket| self.dequeue(&(tenant.clone(), QueueKind::of(amounts)), ticket));
        if waiter.is_none() {
            self.give_back(tenant, amounts);
        }
        self.grant_waiting(now);
    }

    /// Serves the requests that fit now, beginning with the tenant that holds least.
    fn grant_waiting(&mut self, now: Instant) {
        while let Some((key, ticket)) = self.next_to_grant(now) {
            let Some(Waiter { wanted, granted }) = self.dequeue(&key, ticket) else { return };
            self.take(&key.0, wanted, now);
            // If the request has ended, its permit gives the amounts back.
            let _ = granted.send(());
        }
    }

    fn next_to_grant(&self, now: Instant) -> Option<(QueueKey, u64)> {
        let fitting = self.queues.iter().filter_map(|(key, queue)| {
            let (ticket, waiter) = queue.first_key_value()?;
            let held = self.held(&key.0);
            self.shortage(&key.0, waiter.wanted, now)
                .is_none()
                .then_some(((held.work + held.light_work, held.requests, *ticket), key))
        });
        fitting.min().map(|((_, _, ticket), key)| (key.clone(), ticket))
    }

    fn dequeue(&mut self, key: &QueueKey, ticket: u64) -> Option<Waiter> {
        let queue = self.queues.get_mut(key)?;
        let waiter = queue.remove(&ticket)?;
        if queue.is_empty() {
            self.queues.remove(key);
        }
        self.give_back(&key.0, waiter.wanted.queued());
        Some(waiter)
    }

    fn shortage(&self, tenant: &str, wanted: Amounts, now: Instant) -> Option<Resource> {
        let claimant = Claimant { name: tenant, held: self.held(tenant), has_rival: self.has_rival(tenant, now) };
        self.capacity.shortage(self.used, &claimant, wanted)
    }

    fn take(&mut self, tenant: &Arc<str>, amounts: Amounts, now: Instant) {
        self.used += amounts;
        self.account(tenant, now).held += amounts;
    }

    fn give_back(&mut self, tenant: &str, amounts: Amounts) {
        self.used -= amounts;
        if let Some(account) = self.accounts.get_mut(tenant) {
            account.held -= amounts;
        }
    }

    fn account(&mut self, tenant: &Arc<str>, now: Instant) -> &mut Account {
        self.accounts.entry(tenant.clone()).or_insert_with(|| Account {
            held: Amounts::default(),
            seen: now,
            listing_units: FIRST_LISTING_UNITS,
            requests: TokenBucket::new(now),
            bandwidth: Arc::new(Mutex::new(TokenBucket::new(now))),
            turns: self.scheduler.group(),
        })
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::limits::Limits;
    use holdfast_wire::identity::Identities;

    use super::*;

    #[test]
    fn idle_tenants_are_no_rivals_and_are_forgotten() {
        let start = Instant::now();
        let mut ledger = Ledger::new(Capacity::new(&Limits::default(), None), Scheduler::default(), start);
        ledger.arrive(&Tenant::named(ANONYMOUS_TENANT, &Identities::default()), start).unwrap();
        let [ann, bob, eve] = ["ann", "bob", "eve"].map(|name| Tenant::named(name, &Identities::default()));
        ledger.try_take(&eve.name, Amounts::request(0), start).unwrap();

        let later = start + ACTIVE_FOR;
        let arrivals = [(&ann, start), (&ann, start), (&bob, start), (&bob, start), (&ann, start), (&ann, later)];
        let rivals = arrivals.map(|(tenant, now)| ledger.arrive(tenant, now).unwrap().has_rival);
        assert_eq!(rivals, [false, false, true, true, true, false]);
        assert_eq!(Vec::from_iter(ledger.accounts.keys()), [&ann.name, &eve.name]);
    }
}
