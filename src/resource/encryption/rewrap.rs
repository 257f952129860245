//! One step of a pass over buckets and their shards. The caller holds the cursor, so nothing is left behind when it
//! stops, and any process that has the keys can take the next step.

use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_gateway_store::encryption::rewrap::{KeyChange, RewrapError, RewrapTally, Rewrapper, newest_key};
use holdfast_gateway_store::encryption::{KeyProviderError, key_name};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::encryption::KmsChoice;
use holdfast_wire::encryption::rewrap::{SealHolder, SealedRecord};
use holdfast_wire::id::BucketId;
use holdfast_wire::migration::ShardBucketState;
use holdfast_wire::replication::SiteRole;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::{MasterKey, provider, unavailable};
use crate::admin::{Admin, AdminError};

/// A step begins no further page after this time, or after this many failures.
const STEP: Duration = Duration::from_secs(2);
const FAILURES_MAX: usize = 1000;
/// Shorter than the timeout of the admin client.
const STEP_TIMEOUT: Duration = Duration::from_secs(12);

/// The objects to rewrap. Repeat the request with the cursor of each response until that is null.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RewrapRequest {
    /// The bucket; null selects all.
    pub bucket: Option<String>,
    /// Give the SSE-KMS objects that name this key the key `to`.
    pub from: Option<String>,
    pub to: Option<String>,
    /// Do everything except store the result.
    pub dry_run: bool,
    pub cursor: Option<String>,
}

/// What one step has done. It counts versions, objects kept for undelete and open uploads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RewrapStep {
    pub rewrapped: u64,
    /// The keys that the rewrapped records had.
    pub previous_keys: Vec<MasterKey>,
    /// Records that had the newest key already.
    pub current: u64,
    /// Records that changed during the step and need another pass.
    pub raced: u64,
    pub sse_c: u64,
    pub unencrypted: u64,
    pub failures: Vec<RewrapFailure>,
    /// How long gateways may go on using the previous version of a KMS key.
    pub cache_ms: u64,
    /// In the first step of a pass: why the KMS refuses to write with the key `from`. It may be disabled or mistyped.
    #[serde(default)]
    pub from_refused: Option<String>,
    /// Where to continue; null at the end of the pass.
    pub cursor: Option<String>,
}

/// A record that keeps its old key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RewrapFailure {
    pub bucket: String,
    pub key: String,
    /// `version ID`, `deleted version SEQ` or `upload ID`.
    pub record: String,
    pub error: String,
}

/// Buckets are taken by ID, and shards by hash range.
#[derive(Debug, Default, PartialEq, Eq)]
struct Cursor {
    bucket: BucketId,
    point: u64,
    after: Vec<u8>,
}

impl Cursor {
    fn parse(text: &str) -> Option<Self> {
        let (bucket, rest) = text.split_once('.')?;
        let (point, after) = rest.split_once('.')?;
        let (bucket, point) = (BucketId(bucket.parse().ok()?), point.parse().ok()?);
        Some(Self { bucket, point, after: hex::decode(after).ok()? })
    }

    fn text(&self) -> String {
        format!("{}.{}.{}", self.bucket.0, self.point, hex::encode(&self.after))
    }
}

pub async fn step(admin: &Admin, request: &RewrapRequest) -> Result<RewrapStep, AdminError> {
    let late = |_| unavailable("the rewrap timed out; it is safe to run it again");
    timeout(STEP_TIMEOUT, run_step(admin, request)).await.map_err(late)?
}

async fn run_step(admin: &Admin, request: &RewrapRequest) -> Result<RewrapStep, AdminError> {
    let (keys, until) = (provider(admin)?, Instant::now() + STEP);
    let change = match (&request.from, &request.to) {
        (Some(from), Some(to)) => Some(KeyChange::new(from, to).map_err(AdminError::invalid)?),
        (None, None) => None,
        _ => return Err(AdminError::invalid("`from` and `to` must be given together")),
    };
    let mut cursor = match &request.cursor {
        Some(text) => Cursor::parse(text).ok_or_else(|| AdminError::invalid("the cursor is not from this route"))?,
        None => Cursor::default(),
    };
    let ttls = admin.cluster.gateway_keys().await.reports.into_iter().filter_map(|report| report.cache_ttl);
    let cache_ms = ttls.fold(keys.staleness(), Duration::max).as_millis() as u64;
    let mut step = RewrapStep { cache_ms, ..RewrapStep::default() };
    if let (Some(from), Some(to), None) = (&request.from, &request.to, &request.cursor) {
        step.from_refused = check_keys(admin, from, to).await?;
    }
    for bucket in buckets(admin, request).await? {
        if bucket.id < cursor.bucket {
            continue;
        }
        if bucket.id > cursor.bucket {
            cursor = Cursor { bucket: bucket.id, ..Cursor::default() };
        }
        // Among all buckets, a standby keeps its key IDs until its primary changes them.
        let change = change.as_ref().filter(|_| takes_writes(&bucket));
        let rewrapper = Rewrapper { keys, random: &*admin.seams.random, change, dry_run: request.dry_run };
        loop {
            let mut tally = RewrapTally::default();
            let has_more = match page(admin, &rewrapper, &bucket, &mut cursor, &mut tally).await {
                Ok(has_more) => has_more,
                Err(RewrapError::Route(RouteError::NoSuchBucket)) if request.bucket.is_none() => false,
                Err(error) => return Err(unavailable(format!("bucket {}: {error}", bucket.name))),
            };
            step.count(&bucket, tally);
            if !has_more {
                cursor = Cursor { bucket: BucketId(bucket.id.0 + 1), ..Cursor::default() };
            }
            if Instant::now() >= until || step.failures.len() >= FAILURES_MAX {
                return Ok(RewrapStep { cursor: Some(cursor.text()), ..step });
            }
            if !has_more {
                break;
            }
        }
    }
    Ok(step)
}

/// Fails unless both keys exist and `to` can be used. Returns the error if the KMS refuses `from`: that does not show
/// whether the key exists, and it may still decrypt.
async fn check_keys(admin: &Admin, from: &str, to: &str) -> Result<Option<String>, AdminError> {
    let (keys, random) = (provider(admin)?, &*admin.seams.random);
    let [old, new] = [from, to].map(|id| KmsChoice { key_id: Some(id.to_owned()), ..KmsChoice::default() });
    let unusable = |field: &str, error: KeyProviderError| match error {
        KeyProviderError::Unavailable(_) => unavailable(error),
        error => AdminError::invalid(format!("`{field}` is not a usable key: {error}")),
    };
    newest_key(keys, Some(&new), random).await.map_err(|error| unusable("to", error))?;
    // Objects from before the KMS was set up name keys of the ring.
    if key_name(from).is_ok_and(|name| admin.ring_keys.iter().any(|key| key == name)) {
        return Ok(None);
    }
    match newest_key(keys, Some(&old), random).await {
        Ok(_) => Ok(None),
        Err(error @ KeyProviderError::Disabled { .. }) => Ok(Some(error.to_string())),
        Err(error) => Err(unusable("from", error)),
    }
}

/// Rewraps the page at the cursor and advances it. Returns whether the bucket has more pages.
async fn page(
    admin: &Admin,
    rewrapper: &Rewrapper<'_>,
    bucket: &Bucket,
    cursor: &mut Cursor,
    tally: &mut RewrapTally,
) -> Result<bool, RewrapError> {
    let router = admin.cluster.router();
    let (mut page, range) = router.seals(bucket.id, cursor.point, cursor.after.clone()).await?;
    let next = page.next.take();
    rewrapper.page(router, bucket, page, tally).await?;
    match (next, range.last.checked_add(1)) {
        (Some(after), _) => cursor.after = after,
        (None, Some(point)) => (cursor.point, cursor.after) = (point, Vec::new()),
        (None, None) => return Ok(false),
    }
    Ok(true)
}

/// The buckets of the request, by ID.
async fn buckets(admin: &Admin, request: &RewrapRequest) -> Result<Vec<Bucket>, AdminError> {
    let Some(name) = &request.bucket else {
        let mut all = admin.buckets().await?;
        all.sort_by_key(|bucket| bucket.id);
        return Ok(all);
    };
    let bucket = admin.bucket(name).await?;
    if ShardBucketState::of(&bucket) == ShardBucketState::Away {
        return Err(AdminError::conflict(format!("{name} is a remote bucket, so the remote store manages its keys")));
    }
    if request.from.is_some() && !takes_writes(&bucket) {
        let reason = format!("{name} is a standby or takes no writes: change its key IDs at the primary site");
        return Err(AdminError::conflict(reason));
    }
    Ok(vec![bucket])
}

fn takes_writes(bucket: &Bucket) -> bool {
    SiteRole::of(bucket).is_none_or(SiteRole::takes_writes)
}

impl RewrapStep {
    fn count(&mut self, bucket: &Bucket, tally: RewrapTally) {
        for (key, count) in tally.rewrapped {
            let key = MasterKey::from(key);
            self.rewrapped += count;
            if !self.previous_keys.contains(&key) {
                self.previous_keys.push(key);
            }
        }
        self.current += tally.current;
        self.raced += tally.raced;
        self.sse_c += tally.customer;
        self.unencrypted += tally.plain;
        for (SealedRecord { key, holder, .. }, error) in tally.failed {
            let record = match holder {
                SealHolder::Version { id, .. } => format!("version {id}"),
                SealHolder::Deleted(seq) => format!("deleted version {seq}"),
                SealHolder::Upload(id) => format!("upload {id}"),
            };
            self.failures.push(RewrapFailure { bucket: bucket.name.to_string(), key: key.into(), record, error });
        }
    }
}
