use futures::FutureExt;
use holdfast_gateway_protocol::limits::Limits;
use holdfast_wire::identity::ANONYMOUS_TENANT;
use holdfast_wire::seam::Scheduler;
use tokio::time::advance;

use super::*;
use crate::admission::{Amounts, Capacity};
use crate::front::activity::ActiveRequest;

const SHED_AFTER: Duration = Duration::from_secs(10);

struct Connection<'a> {
    pulse: Arc<ConnectionActivity>,
    _request: Option<ActiveRequest>,
    _registration: ConnectionRegistration<'a>,
}

impl Connection<'_> {
    fn is_shed(&self) -> bool {
        self.pulse.shed.notified().now_or_never().is_some()
    }
}

fn registry() -> ConnectionRegistry {
    ConnectionRegistry::new(SHED_AFTER, Traffic::Data)
}

fn open<'a>(registry: &'a ConnectionRegistry, tenant: &str, wait: ClientWait) -> Connection<'a> {
    let pulse = Arc::new(ConnectionActivity::new(([127, 0, 0, 1], 1).into(), false));
    pulse.serve_tenant(&tenant.into());
    let request = (wait != ClientWait::Request).then(|| pulse.begin());
    match wait {
        ClientWait::Request => {}
        ClientWait::Upload => pulse.await_body(true),
        ClientWait::Download => pulse.wrote(None),
    }
    Connection { _registration: registry.join(pulse.clone()), _request: request, pulse }
}

#[tokio::test(start_paused = true)]
async fn paused_downloads_of_the_tenant_that_has_most_are_closed_first() {
    let registry = registry();
    let quiet = open(&registry, "quiet", ClientWait::Download);
    advance(SHED_AFTER).await;
    let noisy = [(); 5].map(|()| open(&registry, "noisy", ClientWait::Download));
    advance(SHED_AFTER).await;

    registry.limit_paused(3);
    assert_eq!(noisy.each_ref().map(Connection::is_shed), [true, true, true, false, false]);
    assert!(!quiet.is_shed());
}

#[tokio::test(start_paused = true)]
async fn the_tenant_with_most_connections_soon_loses_an_idle_one() {
    let registry = registry();
    let quiet = open(&registry, "quiet", ClientWait::Request);
    advance(SHED_AFTER).await;
    let noisy = [ClientWait::Upload, ClientWait::Request].map(|wait| open(&registry, "noisy", wait));
    advance(SHORT_GRACE).await;

    assert!(registry.shed_for_connection());
    assert_eq!([&quiet, &noisy[0], &noisy[1]].map(Connection::is_shed), [false, false, true]);

    drop(quiet);
    assert!(registry.is_shedding());
    drop(noisy);
    assert!(!registry.is_shedding());
}

#[tokio::test(start_paused = true)]
async fn a_request_never_displaces_a_tenant_that_holds_less() {
    let gate = FairGate::new(Capacity::new(&Limits::default(), None), Scheduler::default());
    let [quiet, noisy, new] = ["quiet", "noisy", "new"].map(Arc::<str>::from);
    let _permits = [&quiet, &noisy, &noisy].map(|tenant| gate.try_take(tenant, Amounts::request(9)).unwrap());
    let registry = registry();
    let slow = open(&registry, "quiet", ClientWait::Upload);
    advance(SHED_AFTER).await;

    assert!(!registry.shed_for_request(&gate, &noisy, Resource::Memory));
    assert!(registry.shed_for_request(&gate, &new, Resource::Memory) && slow.is_shed());
}

#[tokio::test(start_paused = true)]
async fn a_small_anonymous_body_is_replaced_at_once_and_a_large_one_after_a_second() {
    let registry = registry();
    let [large, small, tiny, own] = [1 << 20, SMALL_BODY, 1, SMALL_BODY].map(|bytes| {
        let connection = open(&registry, ANONYMOUS_TENANT, ClientWait::Upload);
        connection.pulse.add_anonymous_bytes(bytes);
        connection
    });
    let signed = open(&registry, "ann", ClientWait::Upload);

    assert!(!registry.shed_anonymous_body(&own.pulse, 1 << 20, Resource::Memory));
    assert!(registry.shed_anonymous_body(&own.pulse, 100, Resource::Memory) && small.is_shed());
    assert!(!registry.shed_anonymous_body(&own.pulse, 100, Resource::Memory), "no small body would free enough");
    assert!(registry.shed_anonymous_body(&own.pulse, 100, Resource::Requests) && tiny.is_shed());

    advance(LARGE_BODY_GRACE).await;
    assert!(registry.shed_anonymous_body(&own.pulse, 1 << 20, Resource::Memory) && large.is_shed());
    assert!(!registry.shed_anonymous_body(&own.pulse, 1, Resource::Requests));
    assert!(!signed.is_shed() && !own.is_shed());
}
