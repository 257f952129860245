//! The operator of [`Kind::Migration`]. The workload's buckets begin as remote
//! buckets. The unversioned one is migrated under load, and the versioned one stays remote. A third bucket with version
//! histories, which nobody changes, is migrated too and compared with its source. The bucket of [`objects`] is migrated
//! first, so that its features meet migrated objects.

use std::time::Duration;

use holdfast::migration::{self, AbortMigrationRequest, FinishMigrationRequest, MigrationView};
use holdfast::remote;
use http::Method;
use tokio::time::sleep;

use super::cluster::keys;
use super::handle::{Handle, remote_spec};
use super::journal::PREPARATION;
use super::objects;
use super::plan::Kind;
use super::retry::{RETRY_DELAY, call, persist};
use super::source::SOURCE_ADDRESS;
use crate::body;
use crate::client::raw::{Call, Raw};
use crate::client::xml;
use crate::history::workload::Plan;
use crate::rng::Rng;

const REMOTE: &str = "source";
/// The bucket with version histories.
const HISTORIES: &str = "histories";

pub struct MigrationOperator {
    pub handle: Handle,
    /// The standard workload.
    pub plan: Plan,
}

impl MigrationOperator {
    fn client(&self, address: &str) -> Raw {
        Raw::over(self.plan.net.clone(), address, keys(), self.plan.timeout)
    }

    /// Creates the buckets in the source, and attaches them.
    async fn attach(&self) {
        let (mut source, mut rng) = (self.client(SOURCE_ADDRESS), Rng::new(self.plan.seed));
        let histories = Plan { versions: Some(HISTORIES.to_owned()), ..self.plan.clone() };
        for preparation in self.plan.preparations().into_iter().chain(histories.preparations()) {
            call(&mut source, preparation).await;
        }
        for id in 0..40 {
            let object = |method| Call::object(method, HISTORIES, &format!("{}/key", id % 12));
            let put = object(Method::PUT).body(body::make(id, *rng.pick(&[0, 100, 70_000])));
            call(&mut source, if rng.percent(25) { object(Method::DELETE) } else { put }).await;
        }
        let spec = remote_spec(format!("http://{SOURCE_ADDRESS}"), keys());
        persist(|| remote::set(&self.handle.admin, REMOTE, &spec, true)).await;
        if objects::is_used(&self.handle.plan) {
            for request in objects::source_requests(&self.handle.plan) {
                call(&mut source, request).await;
            }
            let name = objects::BUCKET;
            persist(|| remote::bucket::create(&self.handle.admin, name, name, REMOTE, Some(name))).await;
            self.migrate(name, rng).await;
        }
        for bucket in [self.plan.bucket.as_str(), HISTORIES].into_iter().chain(self.plan.versions.as_deref()) {
            persist(|| remote::bucket::create(&self.handle.admin, bucket, &spec.access_key, REMOTE, Some(bucket)))
                .await;
        }
    }

    pub async fn run(self) -> Result<(), String> {
        self.attach().await;
        self.handle.journal.end(PREPARATION);

        let rng = |salt| Rng::new(self.plan.seed ^ salt);
        tokio::join!(self.migrate(&self.plan.bucket, rng(1 << 40)), self.migrate(HISTORIES, rng(2 << 40)));
        let (theirs, ours) = (self.versions(SOURCE_ADDRESS).await, self.versions(&self.plan.gateways[0]).await);
        let differs = || format!("migration: the source has the versions {theirs:?}, but the cluster has {ours:?}");
        (theirs == ours && ours.len() >= 40).then_some(()).ok_or_else(differs)
    }

    async fn migrate(&self, bucket: &str, mut rng: Rng) {
        let admin = &self.handle.admin;
        let start = Default::default();
        sleep(Duration::from_millis(rng.below(1500))).await;
        if rng.percent(30) {
            persist(|| migration::start(admin, bucket, &start)).await;
            // It is refused if clients have changed anything since the cutover.
            sleep(Duration::from_millis(5000 + rng.below(5000))).await;
            let abort = AbortMigrationRequest { accept: false };
            persist(|| migration::abort(admin, bucket, &abort)).await;
            self.wait(bucket).await;
        }
        loop {
            persist(|| migration::start(admin, bucket, &start)).await;
            let view = self.wait(bucket).await;
            if view.stage == "compared" {
                sleep(Duration::from_millis(rng.below(2000))).await;
                // A delayed write may reach the source after the cutover, and a client may abandon an upload there.
                // Neither was acknowledged, which the checkers of the history confirm.
                let is_late =
                    |what: &str| what.contains("after the migration began") || what.contains("upload is open");
                let late = view.differences.named.iter().filter(|(_, what)| is_late(what));
                let accept = late.filter(|_| bucket != HISTORIES).map(|(key, _)| key.clone()).collect();
                let finish = FinishMigrationRequest { accept };
                persist(|| migration::finish(admin, bucket, &finish)).await;
                if self.wait(bucket).await.stage == "finished" {
                    return;
                }
            }
        }
    }

    /// Waits until the gateways have no more work to do.
    async fn wait(&self, bucket: &str) -> MigrationView {
        loop {
            let view = persist(|| migration::show(&self.handle.admin, bucket)).await;
            let MigrationView { stage, differences, refusal, waiting, .. } = &view;
            let state = format!("{bucket} is {stage}: {:?} {refusal:?} {waiting:?}", differences.named);
            if self.handle.journal.wait(bucket, &state) {
                self.handle.journal.note(state);
            }
            if !view.working {
                return view;
            }
            self.handle.journal.record(Kind::Migration);
            sleep(RETRY_DELAY).await;
        }
    }

    /// Every version and delete marker in the order of the listing, with the length and checksum of its data.
    async fn versions(&self, address: &str) -> Vec<String> {
        let mut client = self.client(address);
        let listing = call(&mut client, Call::bucket(Method::GET, HISTORIES).query("versions", "")).await.text();
        let mut versions = Vec::new();
        for entry in listing.split_inclusive("</Version>").flat_map(|text| text.split_inclusive("</DeleteMarker>")) {
            let (Some(key), Some(id)) = (xml::text(entry, "Key"), xml::text(entry, "VersionId")) else { continue };
            let get = Call::object(Method::GET, HISTORIES, &key).query("versionId", id);
            let data = if entry.ends_with("</Version>") { Some(call(&mut client, get).await.body) } else { None };
            let data = data.map(|data| (data.len(), crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, &data)));
            versions.push(format!("{key} {:?} {:?} {data:?}", xml::text(entry, "ETag"), xml::text(entry, "IsLatest")));
        }
        versions
    }
}
