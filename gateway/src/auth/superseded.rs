//! A primary site that was down may have been superseded, and may have keys that the other site has revoked since. A
//! gateway therefore asks the other site before it uses its first copy of the identities, and again if they go back.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_cluster::router::RouteError;
use holdfast_gateway_sync::site::SiteReplicator;
use holdfast_wire::id::ClusterId;
use holdfast_wire::identity::Identities;
use holdfast_wire::site::SiteLink;

use super::{IdentityPoll, IdentitySource};

/// A source whose first response follows that check.
pub struct CheckedSource {
    source: Arc<dyn IdentitySource>,
    site: SiteReplicator,
    is_checked: AtomicBool,
}

impl CheckedSource {
    pub fn new(source: Arc<dyn IdentitySource>, site: SiteReplicator) -> Self {
        Self { source, site, is_checked: AtomicBool::new(false) }
    }
}

#[async_trait::async_trait]
impl IdentitySource for CheckedSource {
    async fn poll(&self, known: &Identities, site: Option<&SiteLink>) -> Result<IdentityPoll, RouteError> {
        let mut polled = self.source.poll(known, site).await?;
        let has_gone_back = polled.0.as_ref().is_some_and(|identities| identities.version <= known.version);
        if let Some(link) = polled.1.as_ref().filter(|link| link.role.sends())
            && (has_gone_back || !self.is_checked.load(Ordering::Relaxed))
        {
            self.site.fence_if_superseded(link).await;
            polled = self.source.poll(known, site).await?;
        }
        self.is_checked.store(true, Ordering::Relaxed);
        Ok(polled)
    }

    fn cluster(&self) -> Option<ClusterId> {
        self.source.cluster()
    }
}
