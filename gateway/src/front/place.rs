//! Gets a request its place among those in flight: at once, from a slow client, or after a short wait.

use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_wire::identity::ANONYMOUS_TENANT;
use tokio::time::{Instant, timeout_at};

use super::Client;
use super::activity::ConnectionActivity;
use super::registry::SEARCH_INTERVAL;
use crate::admission::{Amounts, Permit, Resource, SMALL_BODY};

/// How long a request waits for its place.
const PLACE_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of slow clients that one request may displace.
const SHEDS_MAX: usize = 32;
/// The time that a connection gets to close.
const CLOSE_DELAY: Duration = Duration::from_millis(5);

/// A request's place, and the memory of its body. Both are released on drop.
pub struct Place {
    pub(super) permit: Permit,
    pulse: Arc<ConnectionActivity>,
    /// The memory of the body, if its sender is anonymous.
    anonymous_bytes: u64,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.pulse.remove_anonymous_bytes(self.anonymous_bytes);
    }
}

/// The 503 for a request that has not got a resource.
pub fn shortage_refusal(resource: Resource) -> GuardRefusal {
    GuardRefusal::slow_down(match resource {
        Resource::Requests | Resource::Waiting => RefusalCause::InFlight,
        Resource::Memory => RefusalCause::InFlightBytes,
        Resource::Work | Resource::LightWork | Resource::Uploads => RefusalCause::Work,
    })
}

impl Client {
    /// Admits a request with a body of up to `length` bytes, and waits for that if necessary.
    pub(crate) async fn admit(&self, tenant: &Arc<str>, length: u64) -> Result<Place, GuardRefusal> {
        let resource = match self.try_admit(tenant, length) {
            Ok(place) => return Ok(place),
            Err(resource) => resource,
        };

        let wanted = self.demand(tenant, length);
        let permit = Box::pin(self.wait(tenant, wanted, resource)).await.ok_or_else(|| shortage_refusal(resource))?;
        Ok(self.place(permit, tenant, wanted))
    }

    /// Like [`admit`](Self::admit), without waiting. Fails with the resource that is short.
    pub(super) fn try_admit(&self, tenant: &Arc<str>, length: u64) -> Result<Place, Resource> {
        self.pulse.serve_tenant(tenant);
        let wanted = self.demand(tenant, length);
        let taken = self.shared.gate.try_take(tenant, wanted);
        let permit = taken.or_else(|resource| self.replace_anonymous_body(tenant, wanted, resource).ok_or(resource))?;
        Ok(self.place(permit, tenant, wanted))
    }

    fn demand(&self, tenant: &str, length: u64) -> Amounts {
        let window = self.shared.config.limits.body_window;
        let is_small = (1..window).contains(&length) && (tenant != ANONYMOUS_TENANT || length <= SMALL_BODY);
        if is_small { Amounts::small_request(length) } else { Amounts::request(length.min(window)) }
    }

    fn place(&self, permit: Permit, tenant: &str, amounts: Amounts) -> Place {
        let anonymous_bytes = if tenant == ANONYMOUS_TENANT { amounts.bytes } else { 0 };
        self.pulse.add_anonymous_bytes(anonymous_bytes);
        Place { permit, pulse: self.pulse.clone(), anonymous_bytes }
    }

    fn replace_anonymous_body(&self, tenant: &Arc<str>, wanted: Amounts, resource: Resource) -> Option<Permit> {
        let gate = &self.shared.gate;
        let is_replaced = **tenant == *ANONYMOUS_TENANT
            && wanted.bytes > 0
            && gate.held(tenant).bytes > 0
            && self.shared.crowd.shed_anonymous_body(&self.pulse, wanted.bytes, resource);
        if is_replaced { gate.try_replace(tenant, wanted) } else { None }
    }

    async fn wait(&self, tenant: &Arc<str>, wanted: Amounts, resource: Resource) -> Option<Permit> {
        let gate = &self.shared.gate;
        let (permit, mut granted) = gate.enqueue(tenant, wanted)?;
        let deadline = Instant::now() + PLACE_TIMEOUT;

        let mut sheds = 0;
        while granted.try_recv().is_err() {
            if Instant::now() >= deadline {
                return None;
            }
            // The bodies ahead of a sign-in may not have been replaceable when it arrived.
            if wanted.small_requests > 0
                && let Some(replacing) = self.replace_anonymous_body(tenant, wanted, resource)
            {
                return Some(replacing);
            }
            let has_shed = sheds < SHEDS_MAX && self.shared.crowd.shed_for_request(gate, tenant, resource);
            sheds += usize::from(has_shed);

            let next_search = Instant::now() + if has_shed { CLOSE_DELAY } else { SEARCH_INTERVAL };
            if let Ok(outcome) = timeout_at(next_search.min(deadline), &mut granted).await {
                outcome.ok()?;
                break;
            }
        }
        Some(permit)
    }
}
