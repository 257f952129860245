//! The operator, who pairs the buckets, follows the script and makes planned switches with the product's own logic.

use std::sync::Arc;

use futures::future::{join_all, join3};
use holdfast_gateway_sync::replication::control::OnDivergence;
use holdfast_gateway_sync::replication::rules::ReplicationRules;
use holdfast_wire::configuration::{Document, Versioning};
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{ReplicationLink, SiteRole};
use http::Method;

use super::context::{FORCED, PLANNED, SitesContext, beside};
use super::plan::SimSide::{self, East, West};
use super::plan::{RecoveryMethod, SitesAct};
use super::writer::SitesWriter;
use crate::client::raw::Call;
use crate::sim::cluster::keys;
use crate::sim::handle::text;
use crate::sim::journal::Stage;
use crate::sim::retry::call;

impl SitesContext {
    /// Runs the clients and the script of a paired bucket.
    pub(super) async fn operate(self: Arc<Self>) -> Result<(), String> {
        let mut first = SitesWriter::new(self.clone(), 0);
        self.prepare(&mut first).await;

        let this = &*self;
        let writers = [first, SitesWriter::new(self.clone(), 1)].map(SitesWriter::run);
        let lags = SimSide::BOTH.map(|side| self.watch(side, [600, 1500], move || this.check_lag(side)));
        beside(self.follow_script(), join3(join_all(writers), self.keep_reading(), join_all(lags))).await
    }

    async fn prepare(&self, writer: &mut SitesWriter) {
        for side in SimSide::BOTH {
            self.connect_to_other(side).await;
        }
        for [source, standby] in &self.plan.pairs {
            let other = RemoteBucket { remote: East.remote().to_owned(), bucket: source.to_string() };
            let link = ReplicationLink { key: keys().access, ..ReplicationLink::new(SiteRole::Standby, other, 0) };
            for (side, name, documents) in
                [(East, source, vec![]), (West, standby, vec![(Document::Link, link.to_string())])]
            {
                let site = self.site(side);
                self.until("create the bucket", || site.create_bucket(name, &link.key, (false, documents.clone())))
                    .await;
            }
        }
        self.with_log(|log| log.close(West));
        writer.fill().await;
        let changes = match self.plan.versioning {
            Versioning::Off => &[][..],
            Versioning::Enabled => &[Versioning::Enabled],
            Versioning::Suspended => &[Versioning::Enabled, Versioning::Suspended],
        };
        for versioning in changes {
            let document =
                format!("<VersioningConfiguration><Status>{versioning:?}</Status></VersioningConfiguration>");
            let change = Call::bucket(Method::PUT, East.bucket()).query("versioning", "").body(document);
            call(&mut self.client(East, 0), change).await;
            self.with_log(|log| log.model.versioning = *versioning);
            writer.fill().await;
        }
    }

    pub(super) async fn connect_to_other(&self, side: SimSide) {
        let pairs = self.plan.pairs.iter().map(|names| [names[side as usize], names[side.other() as usize]].join("="));
        self.add_remote(side, keys(), Some(pairs.collect::<Vec<_>>().join(","))).await;
    }

    async fn follow_script(&self) -> Result<(), String> {
        // A backup fails if a shard splits meanwhile, so faults and splits begin after it.
        if !self.plan.acts.contains(&SitesAct::Recover(RecoveryMethod::Restore)) {
            self.journal.advance(Stage::Faults);
        }
        self.start().await;
        for act in &self.plan.acts {
            self.rest(500, 4000).await;
            self.journal.note(format!("operator: {act:?} begins"));
            match act {
                SitesAct::Switch => self.switch().await?,
                SitesAct::Force => self.force().await?,
                SitesAct::Recover(method) => self.recover(*method).await?,
                SitesAct::Lifecycle => self.outlive_rules().await?,
                SitesAct::RollBack => self.roll_back().await?,
                SitesAct::Verify => self.verify(self.primary()).await,
            }
        }
        self.rest(1000, 3000).await;
        self.journal.advance(Stage::Calm);
        let _paused = self.writing.write().await;
        let records = self.converge(true).await?;
        if records.is_empty() { Err("liveness: nothing was replicated".to_owned()) } else { Ok(()) }
    }

    async fn start(&self) {
        let site = self.site(East);
        for [source, standby] in self.plan.pairs.iter().rev() {
            let start = || async {
                let rules = ReplicationRules::everything(standby);
                let bucket = site.bucket(source).await?;
                site.replicator.start(&bucket, rules, Some(West.remote()), false).await.map_err(text)
            };
            self.until("start replication", start).await;
        }
        // The first keys are older than the link, and no pass has sent them yet.
        let mut clients = SimSide::BOTH.map(|side| self.client(side, 0));
        for key in (0..5).rev() {
            self.read_both(&mut clients, key).await;
        }
        let paired = || async { self.bucket(West).await?.1.partner.ok_or_else(|| "it has no partner".to_owned()) };
        self.until("wait until the standby is paired", paired).await;
    }

    /// Asks for a pass once. It is refused during another pass, and by a bucket that does not send.
    pub(super) async fn verify(&self, side: SimSide) {
        let requested = match self.bucket(side).await {
            Ok((bucket, _)) => self.site(side).replicator.verify(&bucket, 300_000).await.map_err(text),
            Err(error) => Err(error),
        };
        self.journal.note(format!("operator: verify at {side:?}: {requested:?}"));
    }

    async fn switch(&self) -> Result<(), String> {
        let old = self.primary();
        let new = old.other();
        if self.percent(30) && self.site(new).replicator.promote(&new.bucket_name(), false).await.is_ok() {
            return Err(format!("one writer: {new:?} was promoted without force while {old:?} was the primary"));
        }
        let demote = || async {
            let demotion = self.site(old).replicator.demote(&old.bucket_name(), OnDivergence::Report).await;
            let outcome = demotion.map_err(text)?.outcome;
            let role = self.bucket(old).await?.1.role;
            (role == SiteRole::Standby).then_some(()).ok_or_else(|| format!("{outcome:?}, but its role is {role}"))
        };
        self.until(&format!("demote {old:?}"), demote).await;
        self.with_log(|log| log.close(old));
        self.promote(new, false).await;
        self.with_log(|log| log.caught_up(new, "lossless switch"));
        self.with_log(|log| log.primary = new);
        self.until("list the new primary", || self.inspect(new)).await;
        Ok(())
    }

    pub(super) async fn promote(&self, side: SimSide, force: bool) {
        let name = side.bucket_name();
        self.with_log(|log| log.closed_since[side as usize] = None);
        let promote = || async { self.site(side).replicator.promote(&name, force).await.map_err(text) };
        let promotion = self.until(&format!("promote {side:?}"), promote).await;
        self.journal.report(self.with_log(|log| log.model.check_writer(side, promotion.era)));
        self.journal.count(if force { FORCED } else { PLANNED }, 1);
    }
}
