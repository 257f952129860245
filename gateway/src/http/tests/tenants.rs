//! Tenants get a fair share of the gateway, and keep to their rates.

use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::identity::{ANONYMOUS_TENANT, AccessKey, Identities, IdentityChange, TenantLimits, User};
use holdfast_wire::seam::{OsRandom, Scheduler};
use holdfast_wire::site::SiteLink;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::time::Instant;

use super::*;
use crate::admission::Amounts;
use crate::auth::directory::KEYS;
use crate::auth::{IdentityPoll, IdentitySource};

/// Identities that are read once. Every later query hangs, as it would at an overloaded root group.
pub(super) struct ReadOnce(pub Identities);

#[async_trait::async_trait]
impl IdentitySource for ReadOnce {
    async fn poll(&self, known: &Identities, _: Option<&SiteLink>) -> Result<IdentityPoll, RouteError> {
        if known.version == 0 { Ok((Some(self.0.clone()), None)) } else { std::future::pending().await }
    }
}

/// `ann` and `bob` are the tenant `shop`, and `eve` is her own. A user's name is also its access key.
async fn config_with_tenants(limits: Limits, of_shop: TenantLimits) -> GatewayConfig {
    let secret = ClusterSecret::new("secret");
    let none = Identities::default();
    let all = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#;
    let mut changes = vec![IdentityChange::Policy("all".to_owned(), Some(all.to_owned()))];
    for name in ["ann", "bob", "eve"] {
        let user = User { enabled: true, policies: ["all".to_owned()].into() };
        let sealed = Seal::new(&secret, KEYS).seal(&OsRandom, name.as_bytes(), SECRET_KEY.as_bytes());
        let key = AccessKey { user: name.to_owned(), sealed, enabled: true, expires_ms: None, created_ms: 0 };
        changes.push(IdentityChange::User(name.to_owned(), Some(user)));
        changes.push(IdentityChange::Key(name.to_owned(), Some(key)));
        changes.extend(none.assign_tenant(name, (name != "eve").then_some("shop")));
    }
    changes.extend(none.limit_tenant("shop", of_shop));

    let config = config(limits);
    let source = Arc::new(ReadOnce(Identities { version: 1, ..none.change(changes).unwrap() }));
    let keyring = Arc::new(Keyring::new(config.root.clone(), &secret, Seams::real().clock, Some(source)));
    keyring.refresh().await;
    GatewayConfig { keyring: Some(keyring), ..config }
}

async fn start(limits: Limits, of_shop: TenantLimits) -> Harness {
    Harness::with(config_with_tenants(limits, of_shop).await).await
}

fn request(harness: &Harness, user: &str, method: &str, body: &str) -> Request {
    Request { access_key: user.to_owned(), ..harness.request(method, "/bucket/key").body(body) }
}

#[tokio::test]
async fn the_uploads_of_all_members_of_a_tenant_leave_room_for_another() {
    let limits = Limits { max_in_flight_bytes: 400_000, body_window: 100_000, ..Limits::default() };
    let harness = start(limits, TenantLimits::default()).await;
    let body = "x".repeat(100_000);
    let mut stalled = Vec::new();
    for user in ["ann", "bob", "ann"] {
        let mut connection = harness.connect().await;
        connection.write(&request(&harness, user, "PUT", &body).sign().head()).await;
        stalled.push(connection);
    }
    until("three uploads are under way", || harness.fake.calls() == 3).await;

    assert_eq!(harness.send(&request(&harness, "bob", "PUT", &body).sign()).await.code(), "SlowDown");
    assert_eq!(harness.send(&request(&harness, "bob", "PUT", "small").sign()).await.status, 200);
    assert_eq!(harness.send(&request(&harness, "eve", "PUT", &body).sign()).await.status, 200);

    let mut waiting = harness.connect().await;
    waiting.write(&request(&harness, "bob", "PUT", &body).sign().head()).await;
    until("it waits", || harness.gateway.gate().held("shop").waiting > 0).await;
    stalled.clear();
    waiting.write(body.as_bytes()).await;
    assert_eq!(waiting.response(false).await.unwrap().status, 200);
}

#[tokio::test]
async fn a_large_upload_waits_for_a_turn_of_its_tenant_and_a_stalled_one_keeps_none() {
    let config = config_with_tenants(Limits::default(), TenantLimits::default()).await;
    let harness = Harness::with_seams(config, Seams { turns: Scheduler::of(2), ..Seams::real() }).await;
    let gate = harness.gateway.gate();
    let body = "x".repeat(100_000);
    let of_eve = request(&harness, "eve", "PUT", &body).sign();
    assert_eq!(harness.send(&of_eve).await.status, 200);

    let all_turns = gate.try_take(&"shop".into(), Amounts::upload(24)).unwrap();
    let mut waiting = harness.connect().await;
    waiting.write(&request(&harness, "ann", "PUT", &body).sign().bytes()).await;
    until("the upload has begun", || harness.fake.calls() == 2).await;
    assert_eq!(harness.send(&of_eve).await.status, 200);
    assert_eq!(gate.held("shop").requests, 1, "the upload is still in flight");

    drop(all_turns);
    assert_eq!(waiting.response(false).await.unwrap().status, 200);

    let mut stalled = harness.connect().await;
    let whole = request(&harness, "ann", "PUT", &body.repeat(4)).sign().bytes();
    stalled.write(&whole[..whole.len() - 1]).await;
    let has_arrived = || {
        let text = crate::metrics::render(harness.metrics.clone());
        let prefix = "holdfast_tenant_received_bytes_total{tenant=\"shop\"} ";
        text.lines().filter_map(|line| line.strip_prefix(prefix)).any(|bytes| bytes != "100000")
    };
    until("the stalled upload has taken a turn", has_arrived).await;
    until("its turn has ended", || gate.held("shop").uploads == 0).await;
}

#[tokio::test]
async fn streams_with_unknown_keys_count_as_anonymous_and_refuse_no_tenant() {
    let harness = start(Limits { max_in_flight: 14, ..Limits::default() }, TenantLimits::default()).await;
    let stream = Seams::real().net.connect(&harness.host()).await.unwrap();
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(connection);

    let url = format!("http://{}{}", harness.host(), request(&harness, "nobody", "GET", "").presign(60).target);
    let get = || http::Request::get(&url).body(http_body_util::Empty::<bytes::Bytes>::new()).unwrap();
    let _responses: Vec<_> = (0..50).map(|_| sender.send_request(get())).collect();
    until("the surplus is refused", || harness.metrics.refusals(RefusalCause::InFlight) == 40).await;

    assert_eq!(harness.gateway.gate().held(ANONYMOUS_TENANT).requests, 10);
    assert_eq!(harness.send(&request(&harness, "eve", "PUT", "x").sign()).await.status, 200);
}

#[tokio::test]
async fn a_request_over_the_rate_is_told_the_limit_and_is_counted() {
    let harness = start(Limits::default(), TenantLimits { requests: Some(1), ..TenantLimits::default() }).await;
    assert_eq!(harness.send(&request(&harness, "ann", "PUT", "seven b").sign()).await.status, 200);
    let refused = harness.send(&request(&harness, "bob", "GET", "").sign()).await;
    assert_eq!((refused.status, refused.code().as_str(), refused.header("retry-after")), (503, "SlowDown", Some("1")));
    assert!(refused.text().contains("The tenant shop has a limit of 1 requests per second."), "{}", refused.text());
    assert_eq!(harness.send(&request(&harness, "eve", "GET", "").sign()).await.text(), "seven b");
    harness.send(&harness.request("GET", "/invented/key")).await;

    until("all requests ended", || harness.metrics.in_flight() == 0).await;
    let text = crate::metrics::render(harness.metrics.clone());
    for expected in [
        "holdfast_tenant_requests_total{tenant=\"shop\"} 2\n",
        "holdfast_tenant_throttled_total{tenant=\"shop\"} 1\n",
        "holdfast_tenant_received_bytes_total{tenant=\"shop\"} 7\n",
        "holdfast_tenant_sent_bytes_total{tenant=\"eve\"} 7\n",
        "holdfast_tenant_client_errors_total{tenant=\"system/anonymous\"} 1\n",
        "holdfast_bucket_requests_total{bucket=\"bucket\"} 3\n",
        "holdfast_gateway_refusals_total{cause=\"request_rate\"} 1\n",
    ] {
        assert!(text.contains(expected), "{expected} is missing from\n{text}");
    }
    assert!(!text.contains("invented"));
}

#[tokio::test]
async fn uploads_and_downloads_share_the_bandwidth_and_arrive_whole() {
    let harness = start(Limits::default(), TenantLimits { bandwidth: Some(100_000), ..TenantLimits::default() }).await;
    let body: String = (0..120_000_u32).map(|at| char::from(b'a' + (at % 23) as u8)).collect();

    let began = Instant::now();
    assert_eq!(harness.send(&request(&harness, "ann", "PUT", &body).sign()).await.status, 200);
    assert!(harness.send(&request(&harness, "bob", "GET", "").sign()).await.text() == body);
    assert!(began.elapsed() >= Duration::from_millis(1400), "240 kB with a burst of 100 kB: {:?}", began.elapsed());
}
