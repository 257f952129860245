//! Table-driven tests of forged requests, for every way to send credentials and for the core S3 operations. Each
//! request is first sent unmodified and must be accepted. It is then sent with one defect at a time and must be
//! rejected with the correct code and no effect. The real operations run against a real node in memory.

mod chunked;
mod form;
mod header;
pub mod payloads;
mod presigned;
mod session;

use std::collections::BTreeSet;

use holdfast_cluster::router::RouteError;
use holdfast_test_node::TestNode;
use holdfast_wire::identity::{Identities, IdentityChange, Role};
use holdfast_wire::seam::OsRandom;
use holdfast_wire::site::SiteLink;

use super::*;
use crate::assembly::{AssembledGateway, GatewaySettings, assemble};
use crate::auth::session::{SessionClaims, SessionKey};
use crate::auth::{IdentityPoll, IdentitySource, Keyring};

/// The status and error code of a rejection.
pub type Refusal = (u16, &'static str);

const DENIED: Refusal = (403, "AccessDenied");
const MISMATCH: Refusal = (403, "SignatureDoesNotMatch");
const NO_KEY: Refusal = (403, "InvalidAccessKeyId");
const SKEWED: Refusal = (403, "RequestTimeTooSkewed");
const HASH: Refusal = (400, "XAmzContentSHA256Mismatch");
const MALFORMED: Refusal = (400, "AuthorizationHeaderMalformed");
const QUERY: Refusal = (400, "AuthorizationQueryParametersError");
const ARGUMENT: Refusal = (400, "InvalidArgument");
const REQUEST: Refusal = (400, "InvalidRequest");
const TOKEN: Refusal = (400, "InvalidToken");
const UNKNOWN: Refusal = (501, "NotImplemented");

struct Known(Identities);

#[async_trait::async_trait]
impl IdentitySource for Known {
    async fn poll(&self, known: &Identities, _: Option<&SiteLink>) -> Result<IdentityPoll, RouteError> {
        Ok(((self.0.version > known.version).then(|| self.0.clone()), None))
    }
}

/// A gateway with the real operations behind it.
pub struct Stand {
    gateway: Gateway,
    pub node: TestNode,
    keyring: Arc<Keyring>,
    /// The names of the mutations that were tried, and the number of requests.
    tried: parking_lot::Mutex<(BTreeSet<String>, usize)>,
}

impl Stand {
    pub async fn start() -> Self {
        Self::with(config(Limits::default())).await
    }

    pub async fn with(config: GatewayConfig) -> Self {
        Self::adjusted(config, |_| {}).await
    }

    async fn adjusted(config: GatewayConfig, adjust: impl FnOnce(&mut GatewaySettings)) -> Self {
        let seams = Seams::real();
        let everything = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#;
        let trust = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"sts:AssumeRole"}}"#.to_owned();
        let role = Role { trust, policies: ["everything".to_owned()].into(), session_max_s: 3600 };
        let changes = vec![
            IdentityChange::Policy("everything".to_owned(), Some(everything.to_owned())),
            IdentityChange::Role("role".to_owned(), Some(role)),
        ];
        let known = Identities { version: 1, ..Identities::default().change(changes).unwrap() };
        let node = TestNode::start().await;
        let mut settings = GatewaySettings::new(config, &seams);
        settings.identities = Some(Arc::new(Known(known)));
        adjust(&mut settings);
        let AssembledGateway { server, keyring, .. } = assemble(settings, node.router(), seams).await.unwrap();
        keyring.refresh().await;
        Self { gateway: server, node, keyring, tried: Default::default() }
    }

    pub fn host(&self) -> String {
        self.gateway.local_addr().to_string()
    }

    pub async fn send(&self, request: &Request) -> Response {
        let mut connection = Connection::open(&self.host()).await;
        // A server that has refused already may not read to the end.
        let _ = connection.try_write(&request.bytes()).await;
        connection.response(request.method == "HEAD").await.expect("a response")
    }

    pub fn session(&self, expires_ms: u64) -> SessionKey {
        let claims = SessionClaims { role: "role".into(), session: "s".into(), expires_ms, ..SessionClaims::default() };
        self.keyring.sessions().issue(&OsRandom, &claims)
    }

    /// Asserts that the valid request is accepted.
    async fn accepts(&self, way: &str, request: &Request) -> Option<String> {
        self.node.put("key", "hello").await;
        let answer = self.send(request).await;
        (answer.status >= 300).then(|| format!("{way}, unchanged: {} {}", answer.status, answer.text()))
    }

    /// Asserts that the mutated request is rejected as expected and has no effect.
    async fn refuses(&self, way: &str, mutation: &str, request: &Request, expected: &[Refusal]) -> Option<String> {
        let before = self.node.writes();
        let answer = self.send(request).await;
        let mut tried = self.tried.lock();
        tried.0.insert(format!("{} {mutation}", way.split(':').next().unwrap_or(way)));
        tried.1 += 1;
        let code = if request.method == "HEAD" { None } else { Some(answer.code()) };
        let right = expected
            .iter()
            .any(|(status, name)| answer.status == *status && code.as_ref().is_none_or(|code| code == name));
        let untouched = self.node.writes() == before;
        (!right || !untouched)
            .then(|| format!("{way}, {mutation}: {} {}, wrote: {}", answer.status, answer.code(), !untouched))
    }
}

/// The operations that are asked: method, target, body, and whether a `Content-MD5` goes with it.
const OPERATIONS: &[(&str, &str, &str)] = &[
    ("GET", "/", ""),
    ("GET", "/bucket?list-type=2", ""),
    ("GET", "/bucket?location", ""),
    ("HEAD", "/bucket/key", ""),
    ("GET", "/bucket/key", ""),
    ("GET", "/bucket/key?tagging", ""),
    ("PUT", "/bucket/key", "hello"),
    ("PUT", "/bucket/key?tagging", "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"),
    ("POST", "/bucket/key?uploads", ""),
    ("POST", "/bucket?delete", "<Delete><Object><Key>none</Key></Object></Delete>"),
    ("DELETE", "/bucket/key", ""),
];

fn request(host: &str, operation: &(&str, &str, &str)) -> Request {
    let (method, target, body) = *operation;
    Request::new(method, target, host).header("x-amz-meta-colour", "green").body(body)
}

/// A defect: its name, how it changes a valid request, and the expected result.
struct Mutation {
    name: &'static str,
    /// Whether it is applied before or after signing.
    signed: bool,
    change: fn(&mut Request),
    expected: &'static [Refusal],
}

const fn after(name: &'static str, change: fn(&mut Request), expected: &'static [Refusal]) -> Mutation {
    Mutation { name, signed: true, change, expected }
}

const fn before(name: &'static str, change: fn(&mut Request), expected: &'static [Refusal]) -> Mutation {
    Mutation { name, signed: false, change, expected }
}

#[tokio::test]
async fn no_forged_request_is_accepted_and_each_is_told_why() {
    let stand = Stand::start().await;
    let mut wrong = Vec::new();
    wrong.extend(header::tried(&stand).await);
    wrong.extend(presigned::tried(&stand).await);
    wrong.extend(session::tried(&stand).await);
    wrong.extend(chunked::tried(&stand).await);
    wrong.extend(form::tried(&stand).await);
    assert!(wrong.is_empty(), "{} were not refused as they should be:\n{}", wrong.len(), wrong.join("\n"));
    let (mutations, requests) = stand.tried.lock().clone();
    assert!(mutations.len() >= 120, "only {} mutations", mutations.len());
    assert!(requests >= 500, "only {requests} requests");
    stand.gateway.stop().await;
}
