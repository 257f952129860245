//! Planned and forced switches of whole sites, with the product's own logic.

use std::collections::BTreeSet;

use futures::future::join;
use holdfast_gateway_sync::replication::control::{DemotionOutcome, OnDivergence};
use holdfast_gateway_sync::site::SiteDemotion;
use holdfast_wire::bucket::BucketState::Creating;
use holdfast_wire::replication::SiteRole;
use tokio::time::sleep;

use super::WholeSiteOperator;
use super::model::SharedState;
use super::observer::CACHE_AGE;
use crate::sim::handle::text;
use crate::sim::journal::Stage;
use crate::sim::sites::context::{FORCED, NAMED, PLANNED};
use crate::sim::sites::plan::SimSide;

impl WholeSiteOperator {
    pub(super) async fn switch(&self) -> Result<(), String> {
        let context = &self.context;
        let (old, new) = (context.primary(), context.primary().other());
        if context.site(new).whole.promote(false).await.is_ok() {
            return Err(format!("one writer: {new:?} was promoted without force while {old:?} was the primary"));
        }
        let what = format!("demote {old:?}");
        let demotion = context.until(&what, || self.demote(old, OnDivergence::Report));
        let (_, filled) = join(demotion, self.churn(old)).await;
        let last = SharedState::of(&context.until("read the old primary", || self.observe(old)).await);
        self.promote(new, false).await;
        let first = SharedState::of(&context.until("read the new primary", || self.observe(new)).await);
        self.check_filled(new, filled).await?;
        let (differing, lost) = (first.differences(&last), self.missing_at(new).await);
        match differing.is_empty() && lost.is_empty() {
            true => Ok(()),
            false => Err(format!("lossless switch: {new:?} differs in {differing:?}, and lacks {lost:?}")),
        }
    }

    /// Both sites take changes while they are cut apart.
    pub(super) async fn force(&self) -> Result<(), String> {
        let context = &self.context;
        let (old, new) = (context.primary(), context.primary().other());
        let doomed = self.new_object();
        let _ = self.put(old, doomed.clone()).await;
        context.think(300).await;
        context.with_log(|log| log.severed = true);
        self.make_changes(old, 3).await;
        self.promote(new, true).await;
        self.make_changes(old, 2).await;
        self.make_changes(new, 4).await;
        // A revocation at the old primary may be lost.
        self.model.lock().guarded.take_if(|object| object.standby == new);
        let key = self.delete_and_grant(new, &doomed).await;
        context.with_log(|log| log.severed = false);

        tokio::select! {
            biased;
            violation = self.read_deleted(old, &key, &doomed) => Err(violation),
            rejoined = self.rejoin(old) => rejoined,
        }
    }

    async fn rejoin(&self, old: SimSide) -> Result<(), String> {
        let context = &self.context;
        let fenced = || async {
            let role = self.observe(old).await?.link.map(|link| link.role);
            if role == Some(SiteRole::Fenced) { Ok(()) } else { Err(format!("its role is {role:?}")) }
        };
        context.until(&format!("wait until {old:?} is fenced"), fenced).await;
        let report = context.until(&format!("compare {old:?}"), || self.demote(old, OnDivergence::Report)).await;
        if report.outcome == DemotionOutcome::Diverged {
            self.check_fenced(old, &report).await?;
            context.until(&format!("rejoin {old:?}"), || self.demote(old, OnDivergence::Accept)).await;
        }
        let _ = self.observe(old).await;
        // The reads go on while the gateways learn of the rejoin.
        sleep(CACHE_AGE).await;
        Ok(())
    }

    /// Checks that a fenced site takes nothing and serves no user, and that its report names all that it will lose.
    async fn check_fenced(&self, side: SimSide, report: &SiteDemotion) -> Result<(), String> {
        let context = &self.context;
        self.try_changes_at(side).await?;
        // A gateway that a fault keeps from its root group goes on with its cached identities for a while.
        if context.journal.stage() > Stage::Faults {
            sleep(CACHE_AGE).await;
            self.check_keys(side, |_| false).await?;
        }
        let ours = context.until("read the fenced site", || self.observe(side)).await;
        let is_unacknowledged =
            |name: &str| ours.buckets.iter().any(|it| it.name.as_str() == name && it.state == Creating);
        let theirs = SharedState::of(&context.until("read the primary", || self.observe(side.other())).await);
        let lost = self.missing_at(side.other()).await;
        let versions = report.buckets.iter().flat_map(|(_, bucket)| &bucket.named).map(|it| it.record.key.to_string());
        let named: BTreeSet<String> = report.differences.iter().map(|it| it.name.clone()).chain(versions).collect();
        let differing = SharedState::of(&ours).differences(&theirs);
        if let Some(unnamed) = differing.union(&lost).find(|name| !named.contains(*name) && !is_unacknowledged(name)) {
            return Err(format!("losses are named: the sites differ in {unnamed}, but demote names {named:?}"));
        }
        context.journal.count(NAMED, lost.len() as u64);
        self.model.lock().objects.retain(|name, _| !lost.contains(name));
        Ok(())
    }

    /// The acknowledged objects that a site lacks.
    async fn missing_at(&self, side: SimSide) -> BTreeSet<String> {
        let present = self.context.until(&format!("list {side:?}"), || self.objects_at(side)).await;
        self.model.lock().missing(&present).into_keys().collect()
    }

    async fn demote(&self, side: SimSide, divergence: OnDivergence) -> Result<SiteDemotion, String> {
        self.context.site(side).whole.demote(divergence).await.map_err(text)
    }

    async fn promote(&self, side: SimSide, force: bool) {
        let promote = || async { self.context.site(side).whole.promote(force).await.map_err(text) };
        self.context.until(&format!("promote {side:?}"), promote).await;
        self.context.with_log(|log| log.primary = side);
        self.context.journal.count(if force { FORCED } else { PLANNED }, 1);
        if force {
            let release = || async { self.context.site(side).whole.end_holds(None).await.map_err(text) };
            self.context.until(&format!("release the buckets of {side:?}"), release).await;
        }
    }
}
