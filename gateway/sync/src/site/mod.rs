//! Replicates a whole site, and switches the roles of two sites. The records and their transitions are in
//! [`holdfast_wire::site`], and the objects travel by the [replication](crate::replication) of each bucket.
//!
//! ```text
//! job ─▶ send ─▶ partner ═▶ POST /?site ─▶ server ─▶ receive ─▶ the standby's root group
//!          ╰─▶ pages, if both sites have format 5       ╰─▶ staging
//!
//! start    pairs two sites, or changes what they share, unless there are conflicts
//! check    finds out whether a failover would work, and changes nothing
//! demote   a primary checks its standby (readiness, rehearsal), pauses writes and sends the rest (switch) ─▶ standby
//! rejoin   a fenced site is compared with the new primary ─▶ standby
//! promote  a standby or a fenced site ─▶ primary
//! ```
//!
//! The root group decides every transition, for the site and all its buckets at once. Each operation can be repeated
//! after any failure.

mod check;
mod conflicts;
mod default_keys;
mod demote;
mod error;
mod gateways;
mod grants;
mod holds;
mod job;
mod overview;
mod pages;
mod partner;
mod promote;
pub(crate) mod protocol;
mod readiness;
mod receive;
mod rehearsal;
mod rejoin;
mod report;
mod secrets;
mod send;
mod server;
mod staging;
mod start;
mod status;
mod switch;
mod timeline;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::id::{BucketId, ClusterId};
use holdfast_wire::site::{SiteChange, SiteLink, SiteQuery, SiteSettings};
use parking_lot::Mutex;

pub use self::check::{SiteCheckDepth, SiteCheckJob, SiteCheckReport, is_known_ready};
pub use self::demote::SiteDemotion;
pub use self::error::SiteError;
pub use self::gateways::{GatewayRoster, SiteGateways};
pub use self::job::SiteJob;
pub use self::overview::{BACKLOG_TIMEOUT, SiteOverview};
pub use self::promote::{SitePromotion, SitePromotionFacts};
pub use self::rejoin::keep_name;
use self::send::SentSnapshot;
pub use self::server::ServedCall;
pub use self::start::{ScopeChange, ScopeOutcome, SiteStart};
pub use self::status::{MemberStatus, SiteStatus, status};
use crate::replication::Replicator;

/// A gateway's access to both sides of a pair of sites. Cheap to clone.
#[derive(Clone)]
pub struct SiteReplicator {
    replicator: Replicator,
    seal: Arc<Seal>,
    /// The root access key ID, which owns buckets and objects, and so must be the same at both sites.
    root_key: String,
    sent: Arc<Mutex<Option<SentSnapshot>>>,
    /// The members whose histories were compared for the first transfer in pages, since the standby last failed to respond.
    compared: Arc<Mutex<BTreeSet<BucketId>>>,
    roster: Option<Arc<dyn GatewayRoster>>,
}

impl SiteReplicator {
    /// `seal` is the key with which this cluster encrypts secret keys.
    pub fn new(replicator: Replicator, seal: Seal, root_key: String) -> Self {
        Self {
            replicator,
            seal: Arc::new(seal),
            root_key,
            sent: Arc::default(),
            compared: Arc::default(),
            roster: None,
        }
    }

    /// Without a roster, the settings of this site's gateways are reported as unknown.
    pub fn with_roster(self, roster: Option<Arc<dyn GatewayRoster>>) -> Self {
        Self { roster, ..self }
    }

    fn router(&self) -> &Router {
        self.replicator.router()
    }

    /// The current time in Unix milliseconds.
    fn now_ms(&self) -> u64 {
        self.replicator.now_ms()
    }

    fn cluster(&self) -> Result<ClusterId, RouteError> {
        self.router().cluster().ok_or_else(|| RouteError::SlowDown("the cluster's ID is not known yet".to_owned()))
    }

    /// Reads the link from the root group.
    async fn link(&self) -> Result<SiteLink, SiteError> {
        self.router().site().await?.ok_or(SiteError::NotPaired)
    }

    /// The members that need attention.
    async fn overview(&self, within: Duration) -> Result<SiteOverview, SiteError> {
        Box::pin(SiteOverview::read(self.router(), 0, within)).await?.ok_or(SiteError::NotPaired)
    }

    /// All settings, for a comparison that changes nothing. The buckets may be later than the link.
    async fn compared_settings(&self) -> Result<SiteSettings, RouteError> {
        if !self.router().has_site_changes() {
            return self.router().site_settings().await;
        }

        let settings = self.router().read_site(SiteQuery::Link).await?.settings;
        Ok(SiteSettings { buckets: self.router().buckets().await?, ..settings })
    }

    /// Returns the link once every shard enforces it.
    async fn transition(&self, change: SiteChange) -> Result<SiteLink, SiteError> {
        self.router().change_site(change).await?.ok_or(SiteError::NotPaired)
    }
}
