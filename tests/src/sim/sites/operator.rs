//! The operator, who pairs the buckets, follows the script and makes planned switches with the product's own logic.

use std::sync::Arc;
use std::time::Duration;

use holdfast::remote::{self, RemoteSpec};
use holdfast_cluster::router::RouteError;
use holdfast_gateway_sync::replication::control::OnDivergence;
use holdfast_gateway_sync::replication::rules::ReplicationRules;
use holdfast_wire::configuration::{Document, Versioning};
use holdfast_wire::placement::Placement;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{ReplicationLink, SiteRole};
use holdfast_wire::request::RootRefusal;
use http::Method;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::context::{SitesContext, SitesPhase, text};
use super::plan::SimSide::{self, East, West};
use super::plan::{RecoveryMethod, SitesAct};
use super::relay::{RELAY_ADDRESS, SiteRelay};
use super::writer::SitesWriter;
use crate::client::raw::Call;
use crate::rng::Rng;
use crate::sim::cluster::keys;
use crate::sim::coding;
use crate::sim::retry::call;

pub struct SitesOperator {
    pub(super) context: Arc<SitesContext>,
    rng: Mutex<Rng>,
}

impl SitesOperator {
    pub fn new(context: Arc<SitesContext>) -> Self {
        Self { rng: Mutex::new(context.plan.rng(40)), context }
    }

    /// Runs the relays, the clients and the script. The result is left in the log.
    pub async fn run(self) {
        let (context, mut tasks) = (&self.context, JoinSet::new());
        for side in SimSide::BOTH {
            tasks.spawn(SiteRelay::new(context.clone(), side).serve());
        }
        let mut first = SitesWriter::new(context.clone(), 0);
        self.prepare(&mut first).await;
        tasks.spawn(first.run());
        tasks.spawn(SitesWriter::new(context.clone(), 1).run());
        tasks.spawn(context.clone().keep_reading());
        for side in SimSide::BOTH {
            tasks.spawn(context.clone().keep_watching(side));
        }
        context.report(self.follow_script().await);
        context.with_log(|log| log.advance(SitesPhase::Finished));
    }

    async fn prepare(&self, writer: &mut SitesWriter) {
        let context = &self.context;
        for side in SimSide::BOTH {
            self.add_remote(side).await;
            let site = context.site(side);
            if site.erasure {
                coding::turn_on(site.admin.cluster.clone(), Duration::ZERO).await;
            }
        }
        let other = RemoteBucket { remote: East.remote().to_owned(), bucket: East.bucket().to_owned() };
        let link = ReplicationLink { key: keys().access, ..ReplicationLink::new(SiteRole::Standby, other, 0) };
        context.until("create the bucket", || self.create_bucket(East, Vec::new())).await;
        context
            .until("create the standby", || self.create_bucket(West, vec![(Document::Link, link.to_string())]))
            .await;
        context.with_log(|log| log.close(West));
        writer.fill().await;
        let changes = match context.plan.versioning {
            Versioning::Off => &[][..],
            Versioning::Enabled => &[Versioning::Enabled],
            Versioning::Suspended => &[Versioning::Enabled, Versioning::Suspended],
        };
        for versioning in changes {
            let document =
                format!("<VersioningConfiguration><Status>{versioning:?}</Status></VersioningConfiguration>");
            let change = Call::bucket(Method::PUT, East.bucket()).query("versioning", "").body(document);
            call(&mut context.client(East, 0), change).await;
            context.with_log(|log| log.model.versioning = *versioning);
            writer.fill().await;
        }
    }

    /// Gives a site its credentials for the other one.
    pub(super) async fn add_remote(&self, side: SimSide) {
        let (site, keys) = (self.context.site(side), keys());
        let spec = RemoteSpec {
            endpoint: format!("http://{RELAY_ADDRESS}"),
            access_key: keys.access,
            secret_key: keys.secret,
            buckets: Some(format!("{}={}", side.bucket(), side.other().bucket())),
            ..RemoteSpec::default()
        };
        let add = || async { remote::set(&site.admin, side.other().remote(), &spec, false).await.map_err(text) };
        self.context.until(&format!("add the remote at {side:?}"), add).await;
    }

    async fn create_bucket(&self, side: SimSide, documents: Vec<(Document, String)>) -> Result<(), String> {
        let (site, name, owner) = (self.context.site(side), side.bucket_name(), keys().access);
        match site.router.create_bucket(name, owner, Placement::WholeKey, Vec::new(), (false, documents)).await {
            Ok(_) | Err(RouteError::Root(RootRefusal::BucketExists(_))) => Ok(()),
            Err(error) => Err(text(error)),
        }
    }

    async fn follow_script(&self) -> Result<(), String> {
        let context = &self.context;
        // A backup fails if a shard splits meanwhile, so faults and splits begin after it.
        if !context.plan.acts.contains(&SitesAct::Recover(RecoveryMethod::Restore)) {
            context.with_log(|log| log.advance(SitesPhase::Faults));
        }
        self.start().await;
        for act in &context.plan.acts {
            self.rest(500, 4000).await;
            context.note(format!("operator: {act:?} begins"));
            match act {
                SitesAct::Switch => self.switch().await?,
                SitesAct::Force => self.force().await?,
                SitesAct::Recover(method) => self.recover(*method).await?,
                SitesAct::Lifecycle => self.outlive_rules().await?,
                SitesAct::RollBack => self.roll_back().await?,
                SitesAct::Verify => self.verify(context.primary()).await,
            }
        }
        self.rest(1000, 3000).await;
        context.with_log(|log| log.advance(SitesPhase::Calm));
        let _paused = context.writing.write().await;
        let records = context.converge(true).await?;
        if records.is_empty() { Err("liveness: nothing was replicated".to_owned()) } else { Ok(()) }
    }

    async fn start(&self) {
        let context = &self.context;
        let start = || async {
            let (site, rules) = (context.site(East), ReplicationRules::everything(West.bucket()));
            let bucket = site.router.bucket_now(&East.bucket_name()).await.map_err(text)?;
            site.replicator.start(&bucket, rules, Some(West.remote()), false).await.map_err(text)
        };
        context.until("start replication", start).await;
        // The first keys are older than the link, and no pass has sent them yet.
        let mut clients = SimSide::BOTH.map(|side| context.client(side, 0));
        for key in (0..5).rev() {
            context.read_both(&mut clients, key).await;
        }
        let paired = || async { context.bucket(West).await?.1.partner.ok_or_else(|| "it has no partner".to_owned()) };
        context.until("wait until the standby is paired", paired).await;
    }

    /// Asks for a pass once. It is refused during another pass, and by a bucket that does not send.
    pub(super) async fn verify(&self, side: SimSide) {
        let requested = match self.context.bucket(side).await {
            Ok((bucket, _)) => self.context.site(side).replicator.verify(&bucket, 300_000).await.map_err(text),
            Err(error) => Err(error),
        };
        self.context.note(format!("operator: verify at {side:?}: {requested:?}"));
    }

    async fn switch(&self) -> Result<(), String> {
        let context = &self.context;
        let (old, new) = (context.primary(), context.primary().other());
        if self.percent(30) && context.site(new).replicator.promote(&new.bucket_name(), false).await.is_ok() {
            return Err(format!("one writer: {new:?} was promoted without force while {old:?} was the primary"));
        }
        let demote = || async {
            let demotion = context.site(old).replicator.demote(&old.bucket_name(), OnDivergence::Report).await;
            let (outcome, role) = (demotion.map_err(text)?.outcome, context.bucket(old).await?.1.role);
            (role == SiteRole::Standby).then_some(()).ok_or_else(|| format!("{outcome:?}, but its role is {role}"))
        };
        context.until(&format!("demote {old:?}"), demote).await;
        context.with_log(|log| log.close(old));
        self.promote(new, false).await;
        context.with_log(|log| {
            let now = log.model.now();
            log.model.arrived(new, now, u64::MAX, "lossless switch");
            (log.primary, log.stats.planned) = (new, log.stats.planned + 1);
        });
        context.until("list the new primary", || context.inspect(new)).await;
        Ok(())
    }

    pub(super) async fn promote(&self, side: SimSide, force: bool) {
        let (context, name) = (&self.context, side.bucket_name());
        context.with_log(|log| log.open(side));
        let promote = || async { context.site(side).replicator.promote(&name, force).await.map_err(text) };
        let promotion = context.until(&format!("promote {side:?}"), promote).await;
        context.report(context.with_log(|log| log.model.check_writer(side, promotion.era)));
    }

    /// Lets the clients work for a time between these numbers of milliseconds.
    pub(super) async fn rest(&self, min_ms: u64, max_ms: u64) {
        let ms = min_ms + self.rng.lock().below(max_ms - min_ms);
        sleep(Duration::from_millis(ms)).await;
    }

    pub(super) fn percent(&self, percent: u64) -> bool {
        self.rng.lock().percent(percent)
    }
}
