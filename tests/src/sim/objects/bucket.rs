//! The bucket's settings, its users and its bodies, and a connection that reads it through S3.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_gateway_store::encryption::{KeyProvider, KeyRing};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Versioning};
use holdfast_wire::feed::FeedChange;
use holdfast_wire::history::{HistoryChange, HistoryWindow};
use holdfast_wire::lifecycle::{Expiration, Lifecycle, Rule, RuleFilter};
use holdfast_wire::lock::{BucketLock, DefaultRetention, LockMode, Period};
use holdfast_wire::usage::Quota;
use http::{Method, StatusCode};
use tokio::time::sleep;

use crate::body;
use crate::client::raw::{Call, NoReply, Raw, Reply};
use crate::client::sign::Keys;
use crate::client::xml;
use crate::sim::coding::BLOCK;
use crate::sim::handle::Handle;
use crate::sim::plan::{Kind, Plan};
use crate::sim::retry::{RETRY_DELAY, persist};

/// The name of the bucket, and of the user who owns it.
pub const BUCKET: &str = "ledger";
pub const OUTSIDER: &str = "stranger";
pub const ENCRYPTION: &str = "x-amz-server-side-encryption";
/// It is longer than the undelete window, and short enough for histories to be trimmed during a run.
pub const WINDOW: HistoryWindow = HistoryWindow { days: 1, day_ms: 8000 };
/// The lifecycle rule expires bodies below this size, after `LIFE_MS`.
pub const BRIEF_BYTES: usize = 128;
pub const LIFE_MS: u64 = 1500;
/// A body's number modulo this selects its length.
pub const LENGTH_CLASSES: u64 = 16;
/// With a migration, the first keys come from the other store with these bodies. They are blobs, and not encrypted.
pub const MIGRATED_BODIES: [u64; 4] = [5, 85, 165, 245];
/// It is less than a large body, so the first of those must be refused.
const QUOTA_STEP_BYTES: u64 = 60_000;
const TIMEOUT: Duration = Duration::from_secs(5);

/// The encryption keys of every gateway.
pub fn key_provider() -> Arc<dyn KeyProvider> {
    Arc::new(KeyRing::parse("sim:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=").expect("a key ring"))
}

pub fn keys_of(user: &str) -> Keys {
    Keys { access: user.to_uppercase(), secret: format!("the secret of {user}") }
}

pub fn body_of(plan: &Plan, number: u64) -> Bytes {
    let len = match number % LENGTH_CLASSES {
        0..2 => BRIEF_BYTES / 2,
        2..4 if plan.has(Kind::Erasure) => BLOCK + 5000,
        2..5 => 65_537,
        5..7 => 2049,
        7..11 if plan.has(Kind::Lifecycle) => BRIEF_BYTES / 2,
        class => 30 * class as usize,
    };
    body::make(number, len)
}

pub fn is_encrypted(plan: &Plan, number: u64) -> bool {
    plan.has(Kind::Encryption) && !number.is_multiple_of(5)
}

/// Whether the bucket locks every version, by the cluster's clock. Otherwise some requests name a date.
pub fn has_default_retention(plan: &Plan) -> bool {
    plan.rng("default retention").percent(40)
}

/// The quota grows with its refusals, so that it never stops the client for good.
pub fn quota_bytes(refusals: u64) -> u64 {
    QUOTA_STEP_BYTES * (1 + refusals / 2)
}

pub fn quota(refusals: u64) -> BucketChange {
    BucketChange::Quota(Some(Quota { bytes: Some(quota_bytes(refusals)), objects: None }))
}

/// The requests that create the bucket in the other store, from which it is migrated before it is prepared.
pub fn source_requests(plan: &Plan) -> impl Iterator<Item = Call> {
    let put = |(at, number)| request(Method::PUT, &format!("0/{at}")).body(body_of(plan, number));
    [Call::bucket(Method::PUT, BUCKET)].into_iter().chain(MIGRATED_BODIES.into_iter().enumerate().map(put))
}

pub async fn prepare(handle: &Handle) -> Arc<Bucket> {
    let Handle { plan, admin, .. } = handle;
    if plan.has(Kind::Tenants) {
        // They have no policy, so only ownership gives access.
        let users = [BUCKET, OUTSIDER].map(|name| handle.user_with_key(name, &keys_of(name), None)).concat();
        persist(|| admin.change_identities(|_| Ok(users.clone()))).await;
    }

    let bucket = handle.provide_bucket(BUCKET).await;
    let retention = DefaultRetention { mode: LockMode::Compliance, period: Period::Days(1) };
    let filter = RuleFilter { less_than: Some(BRIEF_BYTES as u64), ..RuleFilter::default() };
    let expiration = Some(Expiration::Days(1));
    let rules = vec![Rule { id: "brief".to_owned(), enabled: true, filter, expiration, ..Rule::default() }];
    let settings = [
        (Kind::Locks, BucketChange::Versioning(Versioning::Enabled)),
        (Kind::Locks, BucketChange::Lock(BucketLock { default: has_default_retention(plan).then_some(retention) })),
        (Kind::Lifecycle, BucketChange::Lifecycle(Some(Lifecycle { rules, day_ms: LIFE_MS, size_varies: false }))),
        (Kind::Quota, quota(0)),
        (Kind::Feed, BucketChange::Feed(FeedChange::Keep(Some(3_600_000)))),
    ];
    for (kind, change) in settings {
        if plan.has(kind) {
            persist(|| handle.configure(BUCKET, change.clone())).await;
        }
    }
    if plan.has(Kind::Rewind) {
        persist(|| holdfast::history::change(admin, BUCKET, HistoryChange::Extend(WINDOW))).await;
    }
    bucket
}

pub fn error_code(reply: &Reply) -> String {
    if reply.status.is_success() { String::new() } else { xml::text(&reply.text(), "Code").unwrap_or_default() }
}

/// A client that turns to the next gateway after a failure.
pub struct Connection {
    raw: Raw,
    gateways: Vec<String>,
}

impl Connection {
    pub fn new(handle: &Handle, keys: Keys) -> Self {
        Self { raw: handle.client(0, keys, TIMEOUT), gateways: handle.gateways.clone() }
    }

    pub fn turn(&mut self) {
        self.gateways.rotate_left(1);
        self.raw.turn_to(&self.gateways[0]);
    }

    /// Repeats a request until it has reached a gateway that knows the key. `None` means that its outcome is unknown.
    pub async fn send(&mut self, call: Call) -> Option<Reply> {
        loop {
            let may_have_effect = match self.raw.call(call.clone()).await {
                Ok(reply) if error_code(&reply) == "InvalidAccessKeyId" => false,
                Ok(reply) if reply.status != StatusCode::SERVICE_UNAVAILABLE => return Some(reply),
                Err(NoReply::NotSent(_)) => false,
                Ok(_) | Err(NoReply::Lost(_)) => true,
            };

            self.turn();
            sleep(RETRY_DELAY).await;
            if may_have_effect {
                return None;
            }
        }
    }

    /// Repeats a GET until it is answered. Returns the number of the verified body, if there is an object.
    pub async fn read(&mut self, plan: &Plan, get: Call) -> Result<Option<u64>, String> {
        let reply = loop {
            if let Some(reply) = self.send(get.clone()).await {
                break reply;
            }
        };
        if matches!(error_code(&reply).as_str(), "NoSuchKey" | "NoSuchVersion") {
            return Ok(None);
        }
        if reply.status != StatusCode::OK {
            return Err(format!("cannot be read: {}: {}", reply.status, reply.text()));
        }

        let number_bytes = reply.body.get(8..16).and_then(|bytes| <[u8; 8]>::try_from(bytes).ok());
        let number = u64::from_le_bytes(number_bytes.ok_or("has a truncated body")?);
        body::verify(number, &reply.body).map_err(|fault| format!("is damaged: {fault}"))?;
        if is_encrypted(plan, number) && reply.header(ENCRYPTION) != Some("AES256") {
            return Err(format!("has body {number} without its encryption"));
        }
        Ok(Some(number))
    }
}

pub fn request(method: Method, key: &str) -> Call {
    Call::object(method, BUCKET, key)
}
