//! The gate through which the requests of all tenants pass, and the permits that it issues.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_wire::seam::Scheduler;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Tenant;
use super::ledger::{Ledger, OverLimit, Terms};
use super::share::{Amounts, Capacity, Resource};

/// Shares a [`Capacity`] between tenants.
pub struct FairGate {
    limits_work: bool,
    ledger: Mutex<Ledger>,
}

/// Amounts that a tenant holds or waits for, until the permit is dropped.
pub struct Permit {
    gate: Arc<FairGate>,
    tenant: Arc<str>,
    amounts: Amounts,
    ticket: Option<u64>,
}

impl FairGate {
    pub fn new(capacity: Capacity, scheduler: Scheduler) -> Arc<Self> {
        let ledger = Mutex::new(Ledger::new(capacity, scheduler, Instant::now()));
        Arc::new(Self { limits_work: capacity.threads.is_some(), ledger })
    }

    pub fn limits_work(&self) -> bool {
        self.limits_work
    }

    /// Records a request, and applies the rates of its tenant.
    pub fn arrive(&self, tenant: &Tenant) -> Result<Terms, OverLimit> {
        let now = Instant::now();
        self.ledger.lock().arrive(tenant, now)
    }

    /// Whether another tenant has made a request lately.
    pub fn has_rival(&self, tenant: &str) -> bool {
        let now = Instant::now();
        self.ledger.lock().has_rival(tenant, now)
    }

    /// Moves the current task to the turns of a tenant, for a request that is not admitted.
    pub fn join_turns(&self, tenant: &Arc<str>) {
        let now = Instant::now();
        let mut ledger = self.ledger.lock();
        let has_rival = ledger.has_rival(tenant, now);
        let turns = ledger.turns(tenant, now);
        drop(ledger);

        turns.join(has_rival);
    }

    /// Records that an anonymous request was allowed. Other tenants are active from the arrival of a request.
    pub fn note_active(&self, tenant: &Arc<str>) {
        let now = Instant::now();
        self.ledger.lock().note_active(tenant, now);
    }

    /// Records the size of a listing, from which the work of the next ones is estimated.
    pub fn note_listing(&self, tenant: &str, bytes: u64) {
        self.ledger.lock().note_listing(tenant, bytes);
    }

    pub fn held(&self, tenant: &str) -> Amounts {
        self.ledger.lock().held(tenant)
    }

    /// The tenants that hold some of a resource, with their amounts.
    pub fn holders(&self, resource: Resource) -> BTreeMap<Arc<str>, u64> {
        self.ledger.lock().holders(resource)
    }

    /// Fails with the resource that is short.
    pub fn try_take(self: &Arc<Self>, tenant: &Arc<str>, wanted: Amounts) -> Result<Permit, Resource> {
        let now = Instant::now();
        self.ledger.lock().try_take(tenant, wanted, now)?;
        Ok(self.permit(tenant, wanted, None))
    }

    /// Takes amounts in place of a request of the same tenant whose connection is being closed.
    pub fn try_replace(self: &Arc<Self>, tenant: &Arc<str>, wanted: Amounts) -> Option<Permit> {
        let has_room = self.ledger.lock().try_replace(tenant, wanted, Instant::now());
        has_room.then(|| self.permit(tenant, wanted, None))
    }

    /// Joins the queue, unless the tenant's share of it is full. The permit is valid once the receiver has resolved.
    pub fn enqueue(self: &Arc<Self>, tenant: &Arc<str>, wanted: Amounts) -> Option<(Permit, oneshot::Receiver<()>)> {
        let (sender, granted) = oneshot::channel();
        let ticket = self.ledger.lock().enqueue(tenant, wanted, sender, Instant::now())?;
        Some((self.permit(tenant, wanted, Some(ticket)), granted))
    }

    fn permit(self: &Arc<Self>, tenant: &Arc<str>, amounts: Amounts, ticket: Option<u64>) -> Permit {
        Permit { gate: self.clone(), tenant: tenant.clone(), amounts, ticket }
    }
}

impl Permit {
    /// Adds memory to a valid permit, without waiting.
    pub fn grow(&mut self, bytes: u64) -> Result<(), Resource> {
        let more = Amounts::memory(bytes);
        self.gate.ledger.lock().try_take(&self.tenant, more, Instant::now())?;
        self.amounts += more;
        Ok(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let now = Instant::now();
        self.gate.ledger.lock().release(&self.tenant, self.amounts, self.ticket, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GET: Amounts = Amounts {
        requests: 1,
        bytes: 0,
        small_requests: 0,
        small_bytes: 0,
        work: 0,
        light_work: 0,
        uploads: 0,
        waiting: 0,
    };

    fn gate(requests: u64) -> Arc<FairGate> {
        FairGate::new(Capacity { requests, bytes: 1 << 20, threads: None, waiting: 8 }, Scheduler::default())
    }

    fn fill(gate: &Arc<FairGate>, tenant: &Arc<str>) -> Vec<Permit> {
        std::iter::from_fn(|| gate.try_take(tenant, GET).ok()).collect()
    }

    #[test]
    fn the_tenant_that_holds_least_is_served_first() {
        let gate = gate(8);
        let [ann, bob, cat, dan] = ["ann", "bob", "cat", "dan"].map(Arc::<str>::from);
        let mut held = [&ann, &bob, &cat].map(|tenant| fill(&gate, tenant));
        assert_eq!(held.each_ref().map(Vec::len), [6, 1, 1]);

        let (_first, mut of_ann) = gate.enqueue(&ann, GET).unwrap();
        let (_second, mut of_dan) = gate.enqueue(&dan, GET).unwrap();
        held[0].pop();
        assert!(of_dan.try_recv().is_ok() && of_ann.try_recv().is_err());

        held[0].clear();
        assert!(of_ann.try_recv().is_ok());
    }

    #[test]
    fn the_queue_is_shared_too_and_abandoned_requests_leave_nothing_behind() {
        let gate = gate(1);
        let [ann, bob] = ["ann", "bob"].map(Arc::<str>::from);
        let mut first = gate.try_take(&ann, Amounts::request(100)).unwrap();
        first.grow(1000).unwrap();
        assert_eq!(first.grow(1 << 20), Err(Resource::Memory));

        let waiting: Vec<_> = std::iter::from_fn(|| gate.enqueue(&ann, GET)).collect();
        assert_eq!(waiting.len(), 6);
        assert!(gate.enqueue(&bob, GET).is_some());

        drop(first);
        assert_eq!(gate.held(&ann), Amounts { waiting: 5, ..GET });
        drop(waiting);
        assert_eq!([gate.held(&ann), gate.held(&bob)], [Amounts::default(); 2]);
        assert!(gate.try_take(&bob, GET).is_ok());
    }
}
