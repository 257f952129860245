//! A client that changes keys in every way and every versioning state, and rewinds them to random times. It compares
//! the result with its own record of what each key held, and when.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast::Admin;
use holdfast::history::rewind::{RewindMode, RewindRequest, RewoundKey, rewind};
use holdfast_cluster::router::{RequestModes, RouteError, Router};
use holdfast_text::timestamp;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Versioning};
use holdfast_wire::deleted::Undelete;
use holdfast_wire::history::{HistoryChange, HistoryWindow};
use holdfast_wire::id::{ObjectKey, VersionId};
use holdfast_wire::object::{Attributes, NewBody};
use holdfast_wire::request::{DeleteKey, NotRead, PutObject, RenameObject, Write, WriteOutcome};
use holdfast_wire::service::Body;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::archive::{create_bucket, get};
use super::undelete::UndeleteState;
use crate::rng::Rng;

const BUCKET: &str = "rewound";
/// It is longer than the undelete window, and short enough for histories to be trimmed during a run.
const WINDOW: HistoryWindow = HistoryWindow { days: 1, day_ms: 8000 };
const KEYS: u64 = 10;
/// How far the cluster's time can be behind, which follows heartbeats that a partition may have held back. It is never
/// ahead.
const CLOCK_LAG_MS: u64 = 3000;
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// What a key held from some moment between two times on.
struct KeyState {
    content: Option<Vec<u8>>,
    earliest_ms: u64,
    latest_ms: u64,
}

struct Client {
    admin: Admin,
    router: Router,
    bucket: Arc<Bucket>,
    rng: Rng,
    results: Arc<Mutex<UndeleteState>>,
    /// The keys are left behind for others after a request whose outcome is unknown, because it may still be applied.
    prefix: String,
    /// Oldest first. Before its first state, a key is absent.
    states: BTreeMap<ObjectKey, Vec<KeyState>>,
    /// The version that was last put under each key.
    versions: BTreeMap<ObjectKey, VersionId>,
}

/// Runs the client in its own bucket until it is told to stop.
pub async fn run_client(admin: Admin, router: Router, rng: Rng, results: Arc<Mutex<UndeleteState>>) {
    let bucket = create_bucket(&router, BUCKET).await;
    while holdfast::history::change(&admin, BUCKET, HistoryChange::Extend(WINDOW)).await.is_err() {
        sleep(RETRY_DELAY).await;
    }

    let started_ms = admin.seams.clock.unix_millis();
    let prefix = "0/".to_owned();
    let mut client =
        Client { admin, router, bucket, rng, results, prefix, states: BTreeMap::new(), versions: BTreeMap::new() };
    for step in 1_u64.. {
        if client.results.lock().enough {
            break;
        }
        sleep(Duration::from_millis(5 + client.rng.below(100))).await;

        let is_known = match client.rng.below(100) {
            0..8 => client.rewind(started_ms).await,
            8..10 => client.change_versioning().await,
            _ => client.change_key(step).await,
        };
        if !is_known {
            client.prefix = format!("{step}/");
            client.states.clear();
        }
    }
    client.results.lock().ended = true;
}

impl Client {
    fn now_ms(&self) -> u64 {
        self.admin.seams.clock.unix_millis()
    }

    fn key(&self, number: u64) -> ObjectKey {
        format!("{}{number}", self.prefix).try_into().expect("a key")
    }

    fn violation(&self, what: String) {
        self.results.lock().violations.push(what);
    }

    /// Reads a key, and records that it has held this since `earliest_ms` at the earliest.
    async fn observe(&mut self, key: &ObjectKey, earliest_ms: u64) -> Option<Vec<u8>> {
        // A rewind may be recorded one millisecond after the clock.
        let latest_ms = self.now_ms() + 1;
        let content = loop {
            match get(&self.router, &self.bucket, key).await {
                Ok(content) => break content,
                Err(RouteError::NotRead(NotRead::DeleteMarker { .. })) => break None,
                Err(_) => sleep(RETRY_DELAY).await,
            }
        };

        let states = self.states.entry(key.clone()).or_default();
        if states.last().and_then(|state| state.content.as_ref()) != content.as_ref() {
            states.push(KeyState { content: content.clone(), earliest_ms, latest_ms });
        }
        content
    }

    /// The contents that a key may have had at a time.
    fn allowed(&self, key: &ObjectKey, time_ms: u64) -> Vec<Option<Vec<u8>>> {
        let mut allowed = vec![None];
        for state in self.states.get(key).into_iter().flatten().take_while(|state| state.earliest_ms <= time_ms) {
            if state.latest_ms <= time_ms {
                allowed.clear();
            }
            allowed.push(state.content.clone());
        }
        allowed
    }

    /// The model does not depend on the outcome.
    async fn change_versioning(&mut self) -> bool {
        let versioning = *self.rng.pick(&[Versioning::Enabled, Versioning::Suspended]);
        let _ = self.router.change_bucket(self.bucket.name.clone(), BucketChange::Versioning(versioning)).await;
        true
    }

    /// Returns whether the outcome is known.
    async fn change_key(&mut self, step: u64) -> bool {
        let [key, other] = [self.rng.below(KEYS), self.rng.below(KEYS)].map(|number| self.key(number));
        let Some(write) = self.draw_write(&key, &other, step).await else { return true };
        let is_put = matches!(write, Write::Put(_));

        let mut earliest_ms = self.now_ms() - CLOCK_LAG_MS;
        match self.router.write(&self.bucket, &key, RequestModes::default(), write).await.map(|done| done.outcome) {
            Ok(WriteOutcome::Stored { modified_ms, version, .. }) if is_put => {
                earliest_ms = modified_ms;
                self.versions.insert(key.clone(), version.unwrap_or(VersionId::Null));
            }
            Ok(_) => {}
            Err(RouteError::Refused(_) | RouteError::SlowDown(_)) => return true,
            Err(_) => return false,
        }

        self.observe(&key, earliest_ms).await;
        self.observe(&other, earliest_ms).await;
        true
    }

    /// `None` if the upload of a blob fails.
    async fn draw_write(&mut self, key: &ObjectKey, other: &ObjectKey, step: u64) -> Option<Write> {
        let bucket = self.bucket.id;
        let delete = |version: Option<VersionId>| Write::Delete {
            bucket,
            keys: vec![DeleteKey { key: key.clone(), version, condition: Default::default() }],
            bypass_governance: false,
        };
        let content = Bytes::from(format!("body {step}"));
        let body = match self.rng.below(20) {
            0..3 => return Some(delete(None)),
            3..6 => return Some(delete(Some(self.versions.get(key).copied().unwrap_or(VersionId::Null)))),
            6..8 => {
                return Some(Write::Rename(RenameObject {
                    bucket,
                    key: key.clone(),
                    from_key: other.clone(),
                    condition: Default::default(),
                    from_condition: Default::default(),
                }));
            }
            8 => return Some(Write::Undelete(Undelete { bucket, key: key.clone(), seq: None, replace: true })),
            9..11 => {
                let len = content.len() as u64;
                NewBody::Blob { id: self.router.upload(&self.bucket, key, Body::from(content)).await.ok()?.id, len }
            }
            _ => NewBody::Inline(content),
        };
        Some(Write::Put(PutObject {
            bucket,
            key: key.clone(),
            condition: Default::default(),
            owner: BUCKET.to_owned(),
            attributes: Attributes::default(),
            etag: format!("{step:032x}"),
            checksum: None,
            body,
        }))
    }

    /// Rewinds to a time that may have left the window, and repeats that after errors. Returns whether there were none.
    async fn rewind(&mut self, started_ms: u64) -> bool {
        let to_ms = (self.now_ms() - self.rng.below(WINDOW.ms() + 500)).max(started_ms);
        let mut is_known = true;
        let undo_ms = loop {
            let result = self.apply(to_ms).await;
            let may_have_expired = to_ms + WINDOW.ms() <= self.now_ms();
            match result {
                Ok((undo_ms, failed)) if failed.is_empty() => break undo_ms,
                _ if may_have_expired => {
                    self.results.lock().too_late += 1;
                    return false;
                }
                // An earlier attempt that arrives late is a concurrent write.
                Ok((_, failed)) if is_known => {
                    self.violation(format!("a rewind to {to_ms} failed for {failed:?}"));
                    return false;
                }
                Err(error) if error.contains("does not reach back") => {
                    self.violation(format!("within the window, {error}"));
                    return false;
                }
                Ok(_) | Err(_) => is_known = false,
            }
            sleep(RETRY_DELAY).await;
        };

        for number in 0..KEYS {
            let key = self.key(number);
            let allowed = self.allowed(&key, to_ms);
            let found = self.observe(&key, undo_ms + 1).await;
            if !allowed.contains(&found) {
                let text =
                    |content: &Option<Vec<u8>>| content.as_ref().map(|it| String::from_utf8_lossy(it).into_owned());
                let allowed: Vec<_> = allowed.iter().map(text).collect();
                self.violation(format!(
                    "after a rewind to {to_ms}, {key} has {:?} and not one of {allowed:?}",
                    text(&found)
                ));
            }
        }
        self.results.lock().back += 1;
        is_known
    }

    /// Applies all pages. Returns the time that undoes them, and the keys that have failed.
    async fn apply(&self, to_ms: u64) -> Result<(u64, Vec<RewoundKey>), String> {
        let to = timestamp::format_exact(to_ms);
        let mut request = RewindRequest { to, prefix: self.prefix.clone(), ..RewindRequest::default() };
        let mut failed = Vec::new();
        loop {
            let page =
                rewind(&self.admin, BUCKET, &request, RewindMode::Apply).await.map_err(|error| error.to_string())?;
            failed.extend(page.keys);
            request.cursor = page.next;
            if request.cursor.is_none() {
                return Ok((timestamp::parse_past(&page.undo_to, 0).map_err(|error| error.to_string())?, failed));
            }
        }
    }
}
