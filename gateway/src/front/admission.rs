//! The admission of one S3 request, from its head to its last byte.
//!
//! A signature is normally checked without waiting for anything, so the request needs no place until its tenant is
//! known. One that does wait earlier, for its form or for an unknown key, counts as anonymous meanwhile.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_wire::identity::ANONYMOUS_TENANT;
use holdfast_wire::seam::scheduler;
use holdfast_wire::traffic::RequestCounts;
use http::{Method, StatusCode};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::Client;
use super::place::{Place, shortage_refusal};
use crate::admission::usage::NamedBucket;
use crate::admission::{
    Amounts, Bandwidth, FairGate, LIGHT_UNITS_MAX, OverLimit, Pacer, Permit, Resource, SMALL_BODY, Tenant, UploadTurns,
    WorkLease, is_listing, work_units,
};
use crate::call::Entrance;

/// How long a request waits for its turn to work. Clients time out after 30 seconds or more.
const WORK_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a delayed refusal keeps its work.
const REFUSAL_WORK_TIME: Duration = Duration::from_millis(10);
/// The longest wait of a refusal for that work.
const REFUSAL_DELAY_MAX: Duration = Duration::from_secs(1);
/// A transfer is counted whenever it has moved this many bytes, so that a long one shows before it ends.
const COUNT_INTERVAL_BYTES: u64 = 256 << 10;

pub struct RequestAdmission {
    client: Client,
    operation: Operation,
    is_write: bool,
    /// The most that the body can have, in bytes.
    length: u64,
    /// The tenant, and the bucket that the request names.
    subject: OnceLock<(Arc<Tenant>, String)>,
    bandwidth: OnceLock<Bandwidth>,
    /// Whether the request has waited since its tenant became known.
    has_waited: AtomicBool,
    is_authorized: AtomicBool,
    /// Why the request was refused here.
    refusal: OnceLock<RefusalCause>,
    received: AtomicU64,
    state: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    place: Option<Place>,
    /// The length of the body for which `place` was taken before the tenant was known.
    anonymous_length: Option<u64>,
    work: Option<Box<WorkLease>>,
    /// Those of a large upload, from its admission until its handler ends.
    upload_turns: Option<Box<UploadTurns>>,
    /// Replaces `place` in a request that waits for changes.
    _watching: Option<Permit>,
    uncounted: RequestCounts,
}

impl RequestAdmission {
    pub fn new(client: Client, operation: Operation, method: &Method, length: u64) -> Self {
        Self {
            client,
            operation,
            is_write: !method.is_safe(),
            length,
            subject: OnceLock::new(),
            bandwidth: OnceLock::new(),
            has_waited: AtomicBool::new(false),
            is_authorized: AtomicBool::new(false),
            refusal: OnceLock::new(),
            received: AtomicU64::new(0),
            state: Mutex::default(),
        }
    }

    /// Runs the handler of the request, which [enters](Entrance::enter) when it knows the tenant.
    pub async fn run<T>(&self, mut handler: Pin<&mut impl Future<Output = T>>) -> Result<T, GuardRefusal> {
        let result = poll_fn(|cx| match handler.as_mut().poll(cx) {
            Poll::Ready(response) => Poll::Ready(Ok(response)),
            Poll::Pending => match self.allow_waiting(cx) {
                Ok(()) => Poll::Pending,
                Err(resource) => Poll::Ready(Err(self.refuse(shortage_refusal(resource)))),
            },
        })
        .await;

        let mut state = self.state.lock();
        state.work = None;
        state.upload_turns = None;
        result
    }

    /// Delays the refusal of bad credentials or of a rate as if it were work. A client that repeats such requests at once
    /// would otherwise take the CPU from other tenants.
    pub async fn delay_refusal(&self, status: StatusCode) {
        let is_unauthenticated = status == StatusCode::FORBIDDEN && self.subject.get().is_none();
        let is_over_rate = matches!(self.refusal.get(), Some(RefusalCause::RequestRate | RefusalCause::Bandwidth));
        if !is_unauthenticated && !is_over_rate {
            return;
        }
        let tenant = self.tenant();
        self.gate().join_turns(&tenant);
        if !self.gate().limits_work() || !self.gate().has_rival(&tenant) {
            return;
        }

        self.state.lock().place = None;
        let Ok(_place) = self.gate().try_take(&tenant, Amounts::request(0)) else { return };
        if let Some(_work) = Box::pin(self.take_work(&tenant, 1, REFUSAL_DELAY_MAX)).await {
            Box::pin(sleep(REFUSAL_WORK_TIME)).await;
        }
    }

    /// Reserves `bytes` more for a body that is held in memory.
    pub fn grow(&self, bytes: u64) -> Result<(), GuardRefusal> {
        let grown = self.state.lock().place.as_mut().map_or(Ok(()), |place| place.permit.grow(bytes));
        grown.map_err(|resource| self.refuse(shortage_refusal(resource)))
    }

    /// Exchanges the request's place for one of `watchers`.
    pub fn watch(&self, watchers: &Arc<FairGate>) -> Result<(), GuardRefusal> {
        let taken = watchers.try_take(&self.tenant(), Amounts::request(0));
        let permit = taken.map_err(|resource| self.refuse(shortage_refusal(resource)))?;

        let mut state = self.state.lock();
        state._watching = Some(permit);
        state.place = None;
        Ok(())
    }

    /// Gives the work back early, because the request begins a long wait.
    pub fn release_work(&self) {
        self.state.lock().work = None;
    }

    /// Records that the disks had no room for the request.
    pub fn note_disk_refusal(&self) {
        self.client.shared.metrics.refused(RefusalCause::DiskBacklog);
        self.refusal.get_or_init(|| RefusalCause::DiskBacklog);
        self.client.pulse.allow_long_linger();
    }

    /// `None` unless the tenant is known and has a limit on its bandwidth.
    pub fn pacer(&self) -> Option<Pacer> {
        self.bandwidth.get().cloned().map(Pacer::new)
    }

    /// Resolves when a piece of the request's body may be passed on to the handler.
    pub fn poll_pass(&self, cx: &mut Context<'_>, bytes: u64, is_last: bool) -> Poll<()> {
        self.state.lock().upload_turns.as_mut().map_or(Poll::Ready(()), |turns| turns.poll_pass(cx, bytes, is_last))
    }

    pub fn received(&self, bytes: u64) {
        self.received.fetch_add(bytes, Ordering::Relaxed);
        self.transferred(RequestCounts { received_bytes: bytes, ..RequestCounts::default() });
    }

    pub fn sent(&self, bytes: u64) {
        self.transferred(RequestCounts { sent_bytes: bytes, ..RequestCounts::default() });
    }

    /// Counts a request that the gateway has made in order to carry out this one.
    pub fn count_step(&self, status: StatusCode) {
        self.count(completed(status), true);
    }

    /// Releases everything and counts the request. `sent` is the length of the response.
    pub fn finish(&self, status: StatusCode, sent: u64, bucket_may_exist: bool) {
        let Held { uncounted, .. } = std::mem::take(&mut *self.state.lock());
        if is_listing(self.operation) && status.is_success() {
            self.gate().note_listing(&self.tenant(), sent);
        }

        let mut counts = RequestCounts { throttled: self.refusal.get().is_some().into(), ..completed(status) };
        counts += uncounted;
        self.count(counts, bucket_may_exist);
    }

    async fn admit(&self, tenant: &Tenant) -> Result<(), GuardRefusal> {
        let terms = self.gate().arrive(tenant).map_err(|limit| limit_refusal(&tenant.name, limit))?;
        terms.turns.join(terms.has_rival);
        if let Some(bandwidth) = terms.bandwidth {
            self.bandwidth.get_or_init(|| bandwidth);
        }

        if *tenant.name == *ANONYMOUS_TENANT {
            self.state.lock().place = None;
        }
        let place = self.client.admit(&tenant.name, self.length).await.inspect_err(|_| {
            if *tenant.name != *ANONYMOUS_TENANT {
                self.client.pulse.allow_long_linger();
            }
        })?;
        self.state.lock().place = Some(place);

        let units = work_units(self.operation, self.length, terms.listing_units);
        let is_long = units > LIGHT_UNITS_MAX;
        if is_long {
            scheduler::expect_long_polls();
        }

        // Replication from another site must keep up with the uploads of all its tenants.
        let is_large_upload = self.operation.streams() && !self.operation.is_of_partner() && self.length > SMALL_BODY;
        if is_large_upload && self.gate().limits_work() {
            let turns = UploadTurns::new(self.gate().clone(), tenant.name.clone(), self.length);
            self.state.lock().upload_turns = Some(Box::new(turns));
        }

        // The small requests of a lone tenant need no turns.
        let needs_turn = units > 1 || (units == 1 && terms.has_rival);
        if needs_turn && self.gate().limits_work() {
            let work = self.take_work(&tenant.name, units, WORK_TIMEOUT).await;
            let work = work.ok_or_else(|| shortage_refusal(Resource::Work))?;
            let is_contested_write = terms.has_rival && self.is_write && !is_long;
            let lease = if is_contested_write { WorkLease::for_write(work) } else { WorkLease::new(work, units) };
            self.state.lock().work = Some(Box::new(lease));

            // A read from memory ends within one poll. Without this, a tenant would never hold more than one request's
            // work for each thread, and all its other requests would stand in the runtime's queue, ahead of its rivals.
            // A long request yields because this poll may have begun without a turn.
            if terms.has_rival && (terms.is_busy || is_long) {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn take_work(&self, tenant: &Arc<str>, units: u64, within: Duration) -> Option<Permit> {
        let wanted = Amounts::work(units);
        if let Ok(permit) = self.gate().try_take(tenant, wanted) {
            return Some(permit);
        }

        let (permit, granted) = self.gate().enqueue(tenant, wanted)?;
        Box::pin(timeout(within, granted)).await.ok()?.ok()?;
        Some(permit)
    }

    /// Called whenever the handler waits. It ends leases and turns, and finds an unidentified request its place.
    fn allow_waiting(&self, cx: &mut Context<'_>) -> Result<(), Resource> {
        let mut state = self.state.lock();
        if self.subject.get().is_some() {
            self.has_waited.store(true, Ordering::Relaxed);
            state.work.take_if(|lease| lease.has_ended(cx));
            if let Some(turns) = &mut state.upload_turns {
                turns.end_if_due(cx);
            }
            return Ok(());
        }

        // The signature of a form is near its beginning, so only that part counts at first.
        let is_at_beginning =
            self.operation == Operation::PostObject && self.received.load(Ordering::Relaxed) < SMALL_BODY;
        let length = if is_at_beginning { self.length.min(SMALL_BODY) } else { self.length };
        if state.anonymous_length != Some(length) {
            let anonymous: Arc<str> = ANONYMOUS_TENANT.into();
            self.gate().join_turns(&anonymous);
            state.place = None;
            state.place = Some(self.client.try_admit(&anonymous, length)?);
            state.anonymous_length = Some(length);
        }
        Ok(())
    }

    fn transferred(&self, counts: RequestCounts) {
        let mut state = self.state.lock();
        state.uncounted += counts;
        if state.uncounted.received_bytes + state.uncounted.sent_bytes >= COUNT_INTERVAL_BYTES {
            self.count(std::mem::take(&mut state.uncounted), true);
        }
    }

    fn count(&self, counts: RequestCounts, bucket_may_exist: bool) {
        let (tenant, bucket) = match self.subject.get() {
            Some((tenant, bucket)) => (&*tenant.name, bucket.as_str()),
            None => (ANONYMOUS_TENANT, ""),
        };
        let exists = bucket_may_exist && !bucket.is_empty() && self.is_authorized.load(Ordering::Relaxed);
        let bucket = if exists { NamedBucket::Existing(bucket) } else { NamedBucket::Unverified(bucket) };
        self.client.shared.metrics.usage().count(tenant, bucket, counts);
    }

    fn refuse(&self, refusal: GuardRefusal) -> GuardRefusal {
        self.refusal.get_or_init(|| refusal.cause);
        refusal
    }

    pub fn tenant(&self) -> Arc<str> {
        self.subject.get().map_or_else(|| ANONYMOUS_TENANT.into(), |(tenant, _)| tenant.name.clone())
    }

    fn gate(&self) -> &Arc<FairGate> {
        &self.client.shared.gate
    }
}

impl Entrance for RequestAdmission {
    fn enter(&self, tenant: Arc<Tenant>, bucket: &str) -> BoxFuture<'_, Result<(), GuardRefusal>> {
        let is_first = self.subject.set((tenant.clone(), bucket.to_owned())).is_ok();
        Box::pin(async move {
            if !is_first {
                return Ok(());
            }
            self.client.pulse.serve_tenant(&tenant.name);
            self.admit(&tenant).await.map_err(|refusal| {
                self.client.shared.metrics.refused(refusal.cause);
                self.refuse(refusal)
            })
        })
    }

    fn authorized(&self) {
        self.is_authorized.store(true, Ordering::Relaxed);
        if let Some((tenant, _)) = self.subject.get().filter(|(tenant, _)| *tenant.name == *ANONYMOUS_TENANT) {
            self.gate().note_active(&tenant.name);
        }
    }

    fn has_waited(&self) -> bool {
        self.has_waited.load(Ordering::Relaxed)
    }
}

fn completed(status: StatusCode) -> RequestCounts {
    RequestCounts {
        requests: 1,
        client_errors: status.is_client_error().into(),
        server_errors: status.is_server_error().into(),
        ..RequestCounts::default()
    }
}

fn limit_refusal(tenant: &str, limit: OverLimit) -> GuardRefusal {
    let (cause, limit) = match limit {
        OverLimit::Requests(rate) => (RefusalCause::RequestRate, format!("{rate} requests")),
        OverLimit::Bandwidth(rate) => (RefusalCause::Bandwidth, format!("{rate} bytes")),
    };
    let refusal = GuardRefusal::slow_down(cause);
    let message = format!("{} The tenant {tenant} has a limit of {limit} per second.", refusal.message);
    GuardRefusal { message: message.into(), ..refusal }
}
