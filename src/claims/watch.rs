//! Lists one kind of object and then follows its changes ("Efficient detection of changes" in Kubernetes' API concepts).
//!
//! A watch alone is not enough. After a restore of etcd, the server accepts one from a version that it has not reached
//! yet, and sends nothing. So a list follows every lost connection, and is repeated at intervals.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::backoff::Backoff;
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use tokio::time::{Instant, timeout, timeout_at};

use super::Claims;
use super::backlog::Backlog;
use super::claim::{Claim, LABEL};
use super::class::Class;
use super::json;
use super::kubernetes::{Kind, KubernetesError, OBJECT_MAX, PAGE_SIZE};
use super::record::Record;
use crate::command::api::encode;

/// The server ends a watch after this time. One that lasts longer than the deadline has lost its connection.
const WATCH_SECONDS: u64 = 50;
const WATCH_DEADLINE: Duration = Duration::from_secs(WATCH_SECONDS + 10);
/// The server forgets a list after five minutes.
const LIST_DEADLINE: Duration = Duration::from_secs(300);
/// How much earlier than requested a watch may end, since the clocks of two machines run at different rates.
const WATCH_TOLERANCE: Duration = Duration::from_secs(1);
/// The delay after a watch that has failed or ended early.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(10));
/// The time from one list to the next while the watches seem to work.
const LIST_INTERVAL: Duration = Duration::from_secs(300);

/// An object of which the backlog keeps a copy.
pub trait Watched: Sized + Send + 'static {
    const KIND: Kind;
    /// The name of the worker.
    const WORKER: &'static str;

    /// The object and its key. `None` if it has nothing to do with claims.
    fn keyed(object: &Value) -> Option<(String, Self)>;
    fn keys(backlog: &Backlog) -> Vec<String>;
    fn put(self, backlog: &mut Backlog, now: Instant);
    fn remove(key: &str, backlog: &mut Backlog, now: Instant);
}

impl Watched for Claim {
    const KIND: Kind = Kind::Claims;
    const WORKER: &'static str = "watch-claims";

    fn keyed(object: &Value) -> Option<(String, Self)> {
        Self::parse(object).map(|claim| (claim.id.uid.clone(), claim))
    }

    fn keys(backlog: &Backlog) -> Vec<String> {
        backlog.claims.keys().cloned().collect()
    }

    fn put(self, backlog: &mut Backlog, now: Instant) {
        backlog.put_claim(self, now);
    }

    fn remove(key: &str, backlog: &mut Backlog, now: Instant) {
        backlog.remove_claim(key, now);
    }
}

impl Watched for Record {
    const KIND: Kind = Kind::Records;
    const WORKER: &'static str = "watch-object-buckets";

    fn keyed(object: &Value) -> Option<(String, Self)> {
        Self::parse(object).map(|record| (record.claim.uid.clone(), record))
    }

    fn keys(backlog: &Backlog) -> Vec<String> {
        backlog.records.keys().cloned().collect()
    }

    fn put(self, backlog: &mut Backlog, now: Instant) {
        backlog.put_record(self, now);
    }

    fn remove(key: &str, backlog: &mut Backlog, _: Instant) {
        backlog.records.remove(key);
    }
}

impl Watched for Class {
    const KIND: Kind = Kind::Classes;
    const WORKER: &'static str = "watch-storage-classes";

    fn keyed(object: &Value) -> Option<(String, Self)> {
        Self::parse(object).map(|class| (class.name.clone(), class))
    }

    fn keys(backlog: &Backlog) -> Vec<String> {
        backlog.classes.keys().cloned().collect()
    }

    fn put(self, backlog: &mut Backlog, now: Instant) {
        backlog.put_class(self, now);
    }

    fn remove(key: &str, backlog: &mut Backlog, _: Instant) {
        backlog.classes.remove(key);
    }
}

/// A page of a list.
#[derive(Deserialize)]
#[serde(bound = "T: Watched")]
pub struct Page<T> {
    items: Vec<Item<T>>,
    metadata: Value,
}

impl<T> Page<T> {
    /// Removes the objects that have to do with claims, and returns them with their keys.
    pub fn take_objects(&mut self) -> impl Iterator<Item = (String, T)> {
        self.items.drain(..).filter_map(|item| item.0)
    }
}

/// An item, which is reduced before the next one is read. As a `Value`, a claim can take a hundred times its size.
struct Item<T>(Option<(String, T)>);

impl<'de, T: Watched> Deserialize<'de> for Item<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Value::deserialize(deserializer).map(|object| Self(T::keyed(&object)))
    }
}

/// A line of a watch.
pub struct WatchEvent<T> {
    /// `None` for a bookmark, and for an object that has nothing to do with claims.
    pub change: Option<WatchChange<T>>,
    /// The `resourceVersion` from which the next watch continues.
    pub version: String,
}

pub enum WatchChange<T> {
    Put(T),
    /// The object with this key is deleted.
    Remove(String),
}

impl<T: Watched> WatchEvent<T> {
    /// Fails with the server's error if the line reports one.
    pub fn parse(line: &[u8]) -> Result<Self, KubernetesError> {
        let event: Value = json::parse(line)?;
        let object = &event["object"];

        let change = match (event["type"].as_str(), T::keyed(object)) {
            (Some("ERROR"), _) => {
                let code = object["code"].as_u64().and_then(|code| StatusCode::from_u16(code.try_into().ok()?).ok());
                return Err(code.map_or(KubernetesError::Malformed, |code| KubernetesError::refused(code, object)));
            }
            (Some("ADDED" | "MODIFIED"), Some((_, found))) => Some(WatchChange::Put(found)),
            (Some("DELETED"), Some((key, _))) => Some(WatchChange::Remove(key)),
            _ => None,
        };
        Ok(Self { change, version: version_of(&object["metadata"])? })
    }
}

/// The worker that keeps the backlog's copies of one kind current. Each round is one watch.
pub struct Watcher<T> {
    claims: Arc<Claims>,
    /// The `resourceVersion` up to which the backlog is current. `None` calls for a list.
    version: Option<String>,
    listed_at: Instant,
    backoff: Backoff,
    kind: PhantomData<fn() -> T>,
}

impl<T: Watched> Watcher<T> {
    pub fn new(claims: Arc<Claims>) -> Self {
        Self { claims, version: None, listed_at: Instant::now(), backoff: BACKOFF, kind: PhantomData }
    }

    /// The path with the start of its query.
    fn path(&self) -> String {
        match T::KIND {
            Kind::Records => format!("{}?labelSelector={LABEL}%3D{}&", T::KIND.path(), self.claims.config.label()),
            Kind::Claims | Kind::Classes => format!("{}?", T::KIND.path()),
        }
    }

    fn update(&self, change: impl FnOnce(&mut Backlog, Instant)) {
        change(&mut self.claims.backlog.lock(), Instant::now());
        self.claims.changed.notify_one();
    }

    /// Replaces the backlog's copies once every page has arrived. Returns the version of the list.
    async fn list(&self) -> Result<String, KubernetesError> {
        let (mut found, mut next) = (BTreeMap::new(), String::new());
        let version = loop {
            let path = format!("{}limit={PAGE_SIZE}&continue={}", self.path(), encode(&next));
            let mut page: Page<T> = self.claims.kubernetes.call_as(Method::GET, &path, None).await?;
            found.extend(page.take_objects());
            match page.metadata["continue"].as_str() {
                None | Some("") => break version_of(&page.metadata)?,
                Some(token) => next = token.to_owned(),
            }
        };
        self.update(|backlog, now| {
            for key in T::keys(backlog).iter().filter(|key| !found.contains_key(key.as_str())) {
                T::remove(key, backlog, now);
            }
            found.into_values().for_each(|object| object.put(backlog, now));
            backlog.review(now);
        });
        Ok(version)
    }

    async fn watch(&mut self) -> Result<(), KubernetesError> {
        let version = match self.version.clone() {
            Some(version) => version,
            None => {
                let version = timeout(LIST_DEADLINE, self.list()).await.map_err(KubernetesError::unanswered)??;
                self.listed_at = Instant::now();
                version
            }
        };
        let query = format!("watch=true&allowWatchBookmarks=true&timeoutSeconds={WATCH_SECONDS}");
        let path = format!("{}{query}&resourceVersion={}", self.path(), encode(&version));
        self.version = Some(version);
        let mut body = self.claims.kubernetes.stream(&path).await?;
        self.update(|backlog, _| backlog.watching(T::KIND));
        let (deadline, mut line) = (Instant::now() + WATCH_DEADLINE, Vec::new());
        while let Some(frame) = timeout_at(deadline, body.frame()).await.map_err(KubernetesError::unanswered)? {
            let data = frame.map_err(KubernetesError::unanswered)?.into_data().unwrap_or_default();
            for piece in data.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(piece);
                if line.len() > OBJECT_MAX {
                    return Err(KubernetesError::Malformed);
                }
                if line.ends_with(b"\n") {
                    self.apply(&std::mem::take(&mut line))?;
                }
            }
        }
        Ok(())
    }

    fn apply(&mut self, line: &[u8]) -> Result<(), KubernetesError> {
        let WatchEvent { change, version } = WatchEvent::<T>::parse(line)?;
        match change {
            Some(WatchChange::Put(found)) => self.update(|backlog, now| found.put(backlog, now)),
            Some(WatchChange::Remove(key)) => self.update(|backlog, now| T::remove(&key, backlog, now)),
            None => {}
        }
        self.version = Some(version);
        Ok(())
    }
}

impl<T: Watched> Worker for Watcher<T> {
    const NAME: &'static str = T::WORKER;
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        None
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let began = Instant::now();
        let outcome = self.watch().await;
        let is_complete = outcome.is_ok() && began.elapsed() + WATCH_TOLERANCE >= Duration::from_secs(WATCH_SECONDS);
        if !may_continue(is_complete, self.listed_at.elapsed()) {
            self.version = None;
        }

        // 410 is routine, and the next list catches up.
        if let Some(error) = outcome.err().filter(|error| !error.is(StatusCode::GONE)) {
            if self.claims.backlog.lock().watch_failed(T::KIND, error.to_string()) {
                tracing::warn!(kind = T::KIND.plural(), %error, "failed to watch the Kubernetes API; will retry");
            }
            activity.failed(error);
        }

        if is_complete {
            self.backoff = BACKOFF;
            return Next::Now;
        }
        Next::After(self.backoff.next_delay())
    }
}

/// Whether the next watch may continue from the last one without a list. A watch is complete if the server has ended it
/// at the requested time.
pub fn may_continue(is_complete: bool, since_list: Duration) -> bool {
    is_complete && since_list < LIST_INTERVAL
}

fn version_of(metadata: &Value) -> Result<String, KubernetesError> {
    metadata["resourceVersion"].as_str().map(str::to_owned).ok_or(KubernetesError::Malformed)
}
