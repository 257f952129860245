//! The runs that pair two whole sites. The operator makes [`changes`] to users, keys and buckets, and
//! switches the sites in between, by force too ([`failover`]), while clients go on ([`meanwhile`]). The [`observer`]
//! checks *access follows* and *lag is true* against the [`model`].

mod changes;
mod failover;
mod meanwhile;
mod model;
mod observer;

use std::sync::Arc;

use futures::future::{join_all, join3};
use holdfast_gateway_sync::site::{ScopeOutcome, SiteStart};
use holdfast_wire::site::SITE_USER;
use parking_lot::Mutex;

use self::model::AccessModel;
use super::context::{SitesContext, beside};
use super::plan::SimSide::{self, East, West};
use super::plan::SitesAct;
use crate::client::sign::Keys;
use crate::sim::handle::text;
use crate::sim::journal::Stage;

/// The bucket that has the objects. The others come and go.
const BUCKET: &str = "photos";

pub struct WholeSiteOperator {
    context: Arc<SitesContext>,
    model: Mutex<AccessModel>,
}

impl WholeSiteOperator {
    /// Runs the observers and the script.
    pub async fn run(context: Arc<SitesContext>) -> Result<(), String> {
        let this = &Self { model: Mutex::default(), context };
        this.pair().await;

        let settings = SimSide::BOTH.map(|side| this.context.watch(side, [400, 100], move || this.observe(side)));
        let lags = SimSide::BOTH.map(|side| this.context.watch(side, [600, 150], move || this.check_lag(side)));
        beside(this.follow_script(), join3(join_all(settings), join_all(lags), this.keep_prying())).await
    }

    async fn pair(&self) {
        let context = &self.context;
        let key = Keys { access: SITE_USER.to_owned(), secret: "the secret of both sites".to_owned() };
        for side in SimSide::BOTH {
            context.add_remote(side, key.clone(), None).await;
            context.until(&format!("create the site key at {side:?}"), || self.give_key(side, SITE_USER, &key)).await;
        }
        context.until("create the bucket", || self.create_bucket(East, BUCKET, false)).await;
        context.until("create a user", || self.grant(East)).await;
        context.until("write the first object", || self.write(East)).await;
        let accept = || async { context.site(West).whole.accept(East.remote(), &key.access).await.map_err(text) };
        context.until("accept the primary", accept).await;
        let request = SiteStart { remote: West.remote().to_owned(), key: key.access.clone(), ..SiteStart::default() };
        let start = || async {
            let started = context.site(East).whole.start(&request).await.map_err(text)?;
            if started.outcome == ScopeOutcome::Refused { Err(format!("{started:?}")) } else { Ok(()) }
        };
        context.until("start replication", start).await;
    }

    async fn follow_script(&self) -> Result<(), String> {
        let context = &self.context;
        self.converge().await?;
        context.journal.advance(Stage::Faults);
        for act in &context.plan.acts {
            self.make_changes(context.primary(), 12).await;
            self.try_changes_at(context.primary().other()).await?;
            context.journal.note(format!("operator: {act:?} begins"));
            if *act == SitesAct::Force { self.force().await? } else { self.switch().await? }
        }
        self.make_changes(context.primary(), 6).await;
        context.journal.advance(Stage::Calm);
        self.converge().await
    }
}
