//! Makes a site the standby. A primary does so in a planned [switch](super::switch), and a fenced site
//! [rejoins](super::rejoin).

use std::collections::BTreeMap;

use futures::future::join;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::{SiteChange, SiteDifference, SiteLink, SiteRefusal};
use tokio::sync::mpsc;

use super::switch::SiteSwitch;
use super::{SiteError, SiteReplicator};
use crate::replication::control::switch::{SwitchError, resume_writes};
use crate::replication::control::{Demotion, DemotionOutcome, DivergentVersion, OnDivergence};

/// The result of a demotion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteDemotion {
    pub outcome: DemotionOutcome,
    /// The identities and bucket settings in which a fenced site differs from the new primary.
    pub differences: Vec<SiteDifference>,
    /// The buckets of a fenced site in which versions were named.
    pub buckets: Vec<(BucketName, Demotion)>,
    /// What the checks before a planned switch have found, although it does not prevent one.
    pub warnings: Vec<String>,
}

impl From<DemotionOutcome> for SiteDemotion {
    fn from(outcome: DemotionOutcome) -> Self {
        Self { outcome, differences: Vec::new(), buckets: Vec::new(), warnings: Vec::new() }
    }
}

impl SiteReplicator {
    /// Makes the site a standby, and returns all versions that it has named.
    pub async fn demote(&self, divergence: OnDivergence) -> Result<SiteDemotion, SiteError> {
        let (sender, mut receiver) = mpsc::channel(1);
        let collect = async {
            let mut named = BTreeMap::<BucketName, Vec<DivergentVersion>>::new();
            while let Some((bucket, version)) = receiver.recv().await {
                named.entry(bucket).or_default().push(version);
            }
            named
        };
        let (demotion, mut named) = join(self.demote_streaming(divergence, sender), collect).await;
        let mut demotion = demotion?;
        for (name, bucket) in &mut demotion.buckets {
            bucket.named = named.remove(name).unwrap_or_default();
        }
        Ok(demotion)
    }

    /// Like [`demote`](Self::demote), for any number of versions. The site stays fenced if `named` is closed before it
    /// has taken all of them. With [`OnDivergence::KeepIn`] `X`, the versions of the bucket `B` are kept in `X-B`.
    pub async fn demote_streaming(
        &self,
        divergence: OnDivergence,
        named: mpsc::Sender<(BucketName, DivergentVersion)>,
    ) -> Result<SiteDemotion, SiteError> {
        // The response fences a primary if the other site is in a later era.
        let link = match self.exchange_now().await {
            Ok(link) => link,
            Err(error @ (SiteError::Route(_) | SiteError::NotPaired)) => return Err(error),
            // An earlier attempt may have paused writes.
            Err(error) => match resume_writes(&SiteSwitch(self.clone())).await? {
                SiteRole::Primary => return Err(error.not_demoted()),
                _ => self.link().await?,
            },
        };
        match link.role {
            _ if link.is_waiting() => return Err(SiteRefusal::Waiting.into()),
            SiteRole::Standby if self.is_orphaned(&link).await => drop(self.transition(SiteChange::Fence).await?),
            SiteRole::Standby => {
                return self.transition(SiteChange::Sync).await.map(|_| DemotionOutcome::AlreadyStandby.into());
            }
            SiteRole::Fenced => {}
            _ => {
                let (outcome, warnings) = Box::pin(self.replicator.switch(SiteSwitch(self.clone()))).await?;
                if let DemotionOutcome::Switched { paused_ms } = outcome {
                    tracing::info!(paused_ms, "demoted the site; the other site can now be promoted");
                }
                return Ok(SiteDemotion { warnings, ..outcome.into() });
            }
        }
        Box::pin(self.rejoin(divergence, named)).await
    }

    /// Whether a standby cannot follow the other site, because that was restored, or promoted by force.
    async fn is_orphaned(&self, link: &SiteLink) -> bool {
        self.probe().await.is_ok_and(|report| {
            report.role == SiteRole::Primary && (Some(report.cluster) != link.partner || report.era > link.era)
        })
    }
}
