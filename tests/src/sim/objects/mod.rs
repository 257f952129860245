//! One client that uses all of a bucket's features on the same objects, and compares what it reads with a [`model`].
//!
//! A write whose outcome is unknown may take effect at any later time. Its keys are therefore abandoned, and new keys
//! take their place. What they held before still counts for locks and backups.

mod bucket;
mod model;
mod recovery;
mod steps;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use holdfast::Admin;
use holdfast_cluster::router::Router;
use holdfast_wire::bucket::Bucket;
use http::Method;
use parking_lot::Mutex;
use tokio::time::sleep;

pub use self::bucket::key_provider;
use self::bucket::{BUCKET, Connection, OUTSIDER, keys_of, request};
use self::model::{Content, KeyModel, LAG_MS, LEAD_MS, Start, Version, may_have_expired};
use super::cluster::keys;
use super::meetings::Meetings;
use super::plan::{Kind, Plan};
use super::retry::call;
use crate::client::raw::{Call, Raw, Wire};
use crate::rng::Rng;

/// The number of keys that are in use at a time.
const LIVE_KEYS: usize = 6;

#[derive(Clone)]
pub struct Objects {
    plan: Plan,
    meetings: Meetings,
    progress: Arc<Mutex<Progress>>,
}

#[derive(Default)]
struct Progress {
    prepared_ms: Option<u64>,
    is_finishing: bool,
    verdict: Option<Result<u64, String>>,
    /// The model, once the client has ended.
    keys: BTreeMap<String, KeyModel>,
}

struct Client {
    plan: Plan,
    meetings: Meetings,
    admin: Admin,
    router: Router,
    bucket: Arc<Bucket>,
    owner: Connection,
    outsider: Connection,
    rng: Rng,
    keys: BTreeMap<String, KeyModel>,
    /// The keys in use. All other keys with `prefix` are abandoned.
    live: Vec<String>,
    prefix: String,
    /// The earliest time to which `prefix` is rewound.
    prefix_ms: u64,
    /// Whether versioning may ever have been set.
    is_versioned: bool,
    quota_refusals: u64,
    /// The lengths of the bodies that the quota has admitted since the last rewind, which may exceed it.
    admitted: BTreeMap<u64, u64>,
    acknowledged: u64,
}

impl Objects {
    pub fn new(plan: &Plan, meetings: Meetings) -> Self {
        Self { plan: plan.clone(), meetings, progress: Arc::default() }
    }

    /// Prepares the bucket, changes it until [`finish`](Self::finish), then reads every key whose state is known.
    pub async fn run(self, admin: Admin, router: Router, wire: Wire, gateways: Vec<String>) {
        let bucket = bucket::prepare(&self.plan, &admin, &router).await;
        let owner_keys = if self.plan.has(Kind::Tenants) { keys_of(BUCKET) } else { keys() };
        for gateway in &gateways {
            let mut raw = Raw::over(wire.clone(), gateway, owner_keys.clone(), Duration::from_secs(2));
            call(&mut raw, Call::bucket(Method::HEAD, BUCKET)).await;
        }
        let prepared_ms = admin.seams.clock.unix_millis();
        self.progress.lock().prepared_ms = Some(prepared_ms);

        let mut client = Client {
            plan: self.plan.clone(),
            meetings: self.meetings.clone(),
            admin,
            router,
            bucket,
            owner: Connection::new(wire.clone(), gateways.clone(), owner_keys),
            outsider: Connection::new(wire, gateways, keys_of(OUTSIDER)),
            rng: self.plan.rng("objects"),
            keys: BTreeMap::new(),
            live: Vec::new(),
            prefix: "0/".to_owned(),
            // The history's horizon is a date.
            prefix_ms: prepared_ms + LEAD_MS,
            is_versioned: self.plan.has(Kind::Locks),
            quota_refusals: 0,
            admitted: BTreeMap::new(),
            acknowledged: 0,
        };
        let result = client.run(&self.progress).await;

        let mut progress = self.progress.lock();
        progress.verdict = Some(result.map(|()| client.acknowledged));
        progress.keys = client.keys;
    }

    pub fn is_prepared(&self) -> bool {
        self.progress.lock().prepared_ms.is_some()
    }

    pub fn finish(&self) {
        self.progress.lock().is_finishing = true;
    }

    /// The first violation, or the number of acknowledged writes once the final reads are done.
    pub fn verdict(&self) -> Option<Result<u64, String>> {
        self.progress.lock().verdict.clone()
    }

    /// Checks a cluster that was restored from a backup, which was taken within `span_ms` by the true time.
    pub async fn check_restored(self, wire: Wire, gateway: String, span_ms: Range<u64>) -> Result<(), String> {
        let expectations: Vec<_> = {
            let progress = self.progress.lock();
            let has_bucket = progress.prepared_ms.is_some_and(|prepared_ms| prepared_ms <= span_ms.start);
            let is_known = |model: &KeyModel| has_bucket && model.abandoned_ms.is_none_or(|ms| ms > span_ms.end);
            let known = progress.keys.iter().filter(|(_, model)| is_known(model));
            let contents = |model: &KeyModel| model.since(span_ms.start, |start| start.true_ms <= span_ms.end);
            known.map(|(key, model)| (key.clone(), contents(model))).collect()
        };

        let mut root = Connection::new(wire, vec![gateway], keys());
        for (key, expected) in expectations {
            let read = root.read(&self.plan, request(Method::GET, &key)).await;
            let found = read.map_err(|problem| format!("restored: {key} {problem}"))?;

            // A restore pauses expiry.
            let is_expired = found.is_none() && expected.iter().any(|content| may_have_expired(*content, span_ms.end));
            if !is_expired && !expected.iter().any(|content| content.map(|it| it.number) == found) {
                return Err(format!("restored: {key} has body {found:?}, but had {expected:?} in {span_ms:?}"));
            }
        }
        Ok(())
    }
}

impl Client {
    async fn run(&mut self, progress: &Mutex<Progress>) -> Result<(), String> {
        while !progress.lock().is_finishing {
            sleep(Duration::from_millis(5 + self.rng.below(180))).await;
            self.step().await?;
        }

        for key in self.keys.keys().cloned().collect::<Vec<_>>() {
            if self.model(&key).abandoned_ms.is_none() {
                self.expect_unchanged("durable", &key).await?;
            }
            for version in self.model(&key).versions.clone() {
                self.expect_locked(&key, version).await?;
            }
        }
        Ok(())
    }

    fn now_ms(&self) -> u64 {
        self.admin.seams.clock.unix_millis()
    }

    fn start(&self) -> Start {
        Start { true_ms: self.now_ms(), date_ms: self.now_ms() - LAG_MS }
    }

    fn model(&mut self, key: &str) -> &mut KeyModel {
        self.keys.get_mut(key).expect("a key of the model")
    }

    fn draw_key(&mut self) -> String {
        while self.live.len() < LIVE_KEYS {
            let key = format!("{}{}", self.prefix, self.keys.len());
            self.keys.insert(key.clone(), KeyModel::default());
            self.live.push(key);
        }
        self.rng.pick(&self.live).clone()
    }

    fn abandon(&mut self, key: &str, start: Start) {
        self.model(key).abandoned_ms = Some(start.true_ms);
        self.live.retain(|live| live != key);
    }

    /// Reads a key, which must have one of the expected contents unless that has expired.
    async fn expect(
        &mut self,
        invariant: &str,
        key: &str,
        expected: &[Option<Content>],
        start: Start,
    ) -> Result<(), String> {
        let violation = |problem: String| format!("{invariant}: {key} {problem}");
        let found = self.owner.read(&self.plan, request(Method::GET, key)).await.map_err(violation)?;

        let now_ms = self.now_ms();
        if self.model(key).observe(found, expected, start, now_ms).map_err(violation)? {
            self.meetings.record(Kind::Lifecycle);
        }
        if found.is_some_and(|number| bucket::is_encrypted(&self.plan, number)) {
            self.meetings.record(Kind::Encryption);
        }
        Ok(())
    }

    async fn expect_unchanged(&mut self, invariant: &str, key: &str) -> Result<(), String> {
        let current = self.model(key).current();
        self.expect(invariant, key, &[current], self.start()).await
    }

    fn is_locked(&self, version: Version) -> bool {
        version.locked_until_ms.is_some_and(|until_ms| self.now_ms() < until_ms)
    }

    /// Checks that a version is readable while its retention lasts.
    async fn expect_locked(&mut self, key: &str, version: Version) -> Result<(), String> {
        if !self.is_locked(version) {
            return Ok(());
        }

        let found = self.owner.read(&self.plan, request(Method::GET, key).query("versionId", version.id)).await;
        if self.is_locked(version) && found != Ok(Some(version.content.number)) {
            return Err(format!("locks hold: version {} of {key} reads as {found:?}", version.id));
        }
        Ok(())
    }
}
