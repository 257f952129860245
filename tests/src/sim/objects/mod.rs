//! One client that uses all of a bucket's features on the same objects, and compares what it reads with a [`model`].
//!
//! A write whose outcome is unknown may take effect at any later time. Its keys are therefore abandoned, and new keys
//! take their place. What they held before still counts for locks and backups.

mod bucket;
mod changes;
mod model;
mod recovery;
mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::bucket::Bucket;
use http::Method;
use tokio::time::sleep;

pub use self::bucket::{BUCKET, key_provider, source_requests};
use self::bucket::{Connection, MIGRATED_BODIES, OUTSIDER, keys_of, request};
use self::model::{Content, KeyModel, LAG_MS, LEAD_MS, Start, Version, may_have_expired};
use super::cluster::keys;
use super::feed::FeedLimit;
use super::handle::Handle;
use super::journal::{Journal, PREPARATION, Stage};
use super::plan::{Kind, Plan, Setting};
use super::retry::call;
use crate::client::raw::Call;
use crate::rng::Rng;

/// The number of keys that are in use at a time.
const LIVE_KEYS: usize = 6;

/// What the client has left behind, for the checks of backups and of the standby.
pub struct Ledger {
    plan: Arc<Plan>,
    prepared_ms: u64,
    keys: BTreeMap<String, KeyModel>,
}

struct Client {
    handle: Handle,
    plan: Arc<Plan>,
    journal: Journal,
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
    /// The key and the ETag of each acknowledged PUT.
    puts: BTreeSet<(String, String)>,
}

pub fn is_used(plan: &Plan) -> bool {
    plan[Setting::Clients] > 0 && !plan.kinds(Kind::is_object_feature).is_empty()
}

/// Prepares the bucket, changes it until the clients finish, then reads every key whose state is known.
pub async fn run(handle: Handle) -> Result<(), String> {
    let Handle { plan, journal, .. } = handle.clone();
    let bucket = bucket::prepare(&handle).await;
    let owner_keys = if plan.has(Kind::Tenants) { keys_of(BUCKET) } else { keys() };
    for gateway in 0..handle.gateways.len() {
        let mut raw = handle.client(gateway, owner_keys.clone(), Duration::from_secs(2));
        call(&mut raw, Call::bucket(Method::HEAD, BUCKET)).await;
    }
    let prepared_ms = handle.now_ms();

    let mut client = Client {
        bucket,
        owner: Connection::new(&handle, owner_keys),
        outsider: Connection::new(&handle, keys_of(OUTSIDER)),
        rng: plan.rng("objects"),
        keys: BTreeMap::new(),
        live: Vec::new(),
        prefix: "0/".to_owned(),
        // The history's horizon is a date.
        prefix_ms: prepared_ms + LEAD_MS,
        is_versioned: plan.has(Kind::Locks),
        quota_refusals: 0,
        admitted: BTreeMap::new(),
        puts: BTreeSet::new(),
        handle,
        plan,
        journal,
    };
    client.run().await?;

    let ledger = Ledger { plan: client.plan, prepared_ms, keys: client.keys };
    client.handle.with_run(|run| run.ledger = Some(Arc::new(ledger))).await;
    Ok(())
}

impl Ledger {
    /// Checks a copy of the bucket in another cluster, which was made within `span_ms` by the true time.
    pub async fn check_copy(&self, invariant: &str, copy: &Handle, span_ms: Range<u64>) -> Result<(), String> {
        let has_bucket = self.prepared_ms <= span_ms.start;
        let is_known = |model: &KeyModel| has_bucket && model.abandoned_ms.is_none_or(|ms| ms > span_ms.end);

        let mut root = Connection::new(copy, keys());
        for (key, model) in self.keys.iter().filter(|(_, model)| is_known(model)) {
            let expected = model.since(span_ms.start, |start| start.true_ms <= span_ms.end);
            let read = root.read(&self.plan, request(Method::GET, key)).await;
            let found = read.map_err(|problem| format!("{invariant}: {key} {problem}"))?;

            // A copy expires nothing by itself.
            let is_expired = found.is_none() && expected.iter().any(|content| may_have_expired(*content, span_ms.end));
            if !is_expired && !expected.iter().any(|content| content.map(|it| it.number) == found) {
                return Err(format!("{invariant}: {key} has body {found:?}, but had {expected:?} in {span_ms:?}"));
            }
        }
        Ok(())
    }
}

impl Client {
    async fn run(&mut self) -> Result<(), String> {
        if self.plan.has(Kind::Migration) {
            self.draw_key();
            for (key, number) in self.live.clone().iter().zip(MIGRATED_BODIES) {
                self.expect("migration", key, &[Some(Content { number, expiry_ms: None })], self.start()).await?;
            }
        }

        // A small feed drops the changes that are kept only for pulling.
        let has_all_changes = self.plan.has(Kind::Feed) && FeedLimit::of(&self.plan) == FeedLimit::Ample;
        let mut cursor = String::new();
        if has_all_changes {
            self.pull(&mut cursor).await?;
        }
        self.journal.end(PREPARATION);

        while self.journal.stage() < Stage::Finishing {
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

        if has_all_changes {
            let records = self.pull(&mut cursor).await?;
            self.check_changes(&records)?;
        }
        Ok(())
    }

    fn start(&self) -> Start {
        Start { true_ms: self.handle.now_ms(), date_ms: self.handle.now_ms() - LAG_MS }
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

        let now_ms = self.handle.now_ms();
        if self.model(key).observe(found, expected, start, now_ms).map_err(violation)? {
            self.journal.record(Kind::Lifecycle);
        }
        if found.is_some_and(|number| bucket::is_encrypted(&self.plan, number)) {
            self.journal.record(Kind::Encryption);
        }
        Ok(())
    }

    async fn expect_unchanged(&mut self, invariant: &str, key: &str) -> Result<(), String> {
        let current = self.model(key).current();
        self.expect(invariant, key, &[current], self.start()).await
    }

    fn is_locked(&self, version: Version) -> bool {
        version.locked_until_ms.is_some_and(|until_ms| self.handle.now_ms() < until_ms)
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
