//! Makes a fenced site the standby of the new primary, after naming everything that this loses.
//!
//! The replicated part of a fenced site does not change, so the comparison stays true for as long as it takes. The site
//! and its buckets then follow in one step, so no bucket takes versions under the old settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join;
use holdfast_gateway_store::RemoteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::format::SITE_CHANGES_FORMAT;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::{
    AdoptionPlan, SiteAdoption, SiteBucket, SiteChange, SiteLink, SiteMember, SitePeer, SiteRefusal, SiteSettings,
};
use sha2::{Digest, Sha256};
use tokio::sync::mpsc;

use super::partner::SitePartner;
use super::protocol::{SiteAnswer, SiteCall, validate_snapshot};
use super::secrets::PlainSnapshot;
use super::{SiteDemotion, SiteError, SiteReplicator};
use crate::replication::control::{Demotion, DemotionOutcome, DivergentVersion, OnDivergence};

/// The maximum length of a bucket's name.
const NAME_LEN_MAX: usize = 63;

type NamedVersions = mpsc::Sender<(BucketName, DivergentVersion)>;

impl SiteReplicator {
    pub(super) async fn rejoin(
        &self,
        divergence: OnDivergence,
        named: NamedVersions,
    ) -> Result<SiteDemotion, SiteError> {
        // The comparison would miss a write to a shard that is not fenced yet.
        let link = self.transition(SiteChange::Sync).await?;
        let (snapshot, _) = Box::pin(self.pull(&link)).await?;
        let own = self.compared_settings().await?;
        let plan = self.plan(&own, &snapshot);
        // A bucket that the primary no longer has is kept as it is, so none of its versions is lost.
        let is_compared =
            |bucket: &&Bucket| SiteMember::of(bucket).is_some() && !plan.adoption.missing.contains(&bucket.id);
        let mut compared = Vec::new();
        for bucket in own.buckets.iter().filter(is_compared) {
            compared.push((Arc::new(bucket.clone()), for_bucket(&divergence, &bucket.name)?));
        }
        if let OnDivergence::KeepIn(prefix) = &divergence {
            self.transition(SiteChange::ExcludeHere(format!("{prefix}-*"))).await?;
        }
        let mut buckets = Vec::new();
        for (bucket, divergence) in compared {
            let demotion = self.compare_bucket(bucket.clone(), divergence, &named).await?;
            buckets.extend((demotion.totals.named > 0).then(|| (bucket.name.clone(), demotion)));
        }
        for difference in &plan.differences {
            // The log is the record that remains if the operator's terminal is lost.
            tracing::info!(%difference, "a fenced site differs from its primary");
        }
        let differences = plan.differences;
        if divergence == OnDivergence::Report && !(differences.is_empty() && buckets.is_empty()) {
            return Ok(SiteDemotion { outcome: DemotionOutcome::Diverged, differences, buckets, warnings: Vec::new() });
        }
        self.follow(&snapshot).await?;
        tracing::info!(differences = differences.len(), buckets = buckets.len(), "the site has rejoined as a standby");
        Ok(SiteDemotion { outcome: DemotionOutcome::Rejoined, differences, buckets, warnings: Vec::new() })
    }

    /// Fetches the snapshot of the new primary, and returns whether it came in pages.
    async fn pull(&self, link: &SiteLink) -> Result<(PlainSnapshot, bool), SiteError> {
        if link.role != SiteRole::Fenced {
            return Err(SiteRefusal::Role(link.role).into());
        }
        let partner = self.partner_now(&link.remote).await?;
        let (primary, state) = partner.probe_state().await?;
        if primary.role != SiteRole::Primary {
            return Err(SiteError::NotPrimary(primary.role));
        }
        if primary.era < link.era {
            return Err(SiteError::PartnerBehind { ours: link.era, theirs: primary.era });
        }

        let own = link.report(self.cluster()?);
        if self.router().has_site_changes() && state.format >= SITE_CHANGES_FORMAT {
            return Ok((pull_pages(&partner, own).await?, true));
        }
        holdfast_wire::needed_for_protocol!(5);
        let (report, SiteAnswer::Snapshot(snapshot)) = partner.call(SiteCall::Pull(own)).await? else {
            return Err(SiteError::unexpected_response());
        };
        validate(&snapshot, &report)?;
        Ok((*snapshot, false))
    }

    async fn compare_bucket(
        &self,
        bucket: Arc<Bucket>,
        divergence: OnDivergence,
        named: &NamedVersions,
    ) -> Result<Demotion, SiteError> {
        let ((sender, mut receiver), name) = (mpsc::channel(1), bucket.name.clone());
        let forward = {
            let name = name.clone();
            async move {
                while let Some(version) = receiver.recv().await {
                    named.send((name.clone(), version)).await.map_err(|_| SiteError::Interrupted)?;
                }
                Ok::<(), SiteError>(())
            }
        };
        let (compared, forwarded) =
            join(Box::pin(self.replicator.compare_fenced(bucket, divergence, sender)), forward).await;
        forwarded?;
        compared.map(|(demotion, _)| demotion).map_err(|cause| SiteError::Bucket { name, cause: Box::new(cause) })
    }

    /// Rejoins, unless the primary has changed since `compared` was fetched. The comparison may have taken hours, so a
    /// new snapshot is adopted, or keys that were revoked meanwhile would work again.
    async fn follow(&self, compared: &PlainSnapshot) -> Result<(), SiteError> {
        let (snapshot, is_paged) = Box::pin(self.pull(&self.link().await?)).await?;
        let (before, now) = (compared.view(), snapshot.view());
        if (now.from, now.version.era) != (before.from, before.version.era) {
            return Err(SiteRefusal::EraOver(before.version.era).into());
        }
        if is_paged {
            return Box::pin(self.rejoin_in_pages(snapshot)).await;
        }
        let rejoin = |_: &SiteSettings, plan: AdoptionPlan| Ok(SiteAdoption { rejoin: true, ..plan.adoption });
        self.commit(&snapshot, rejoin).await.map(drop)
    }
}

/// Adds up the pages of all buckets. `own` is this site's report.
async fn pull_pages(partner: &SitePartner, own: SitePeer) -> Result<PlainSnapshot, SiteError> {
    let mut buckets = BTreeMap::<BucketName, SiteBucket>::new();
    let mut cursor = None;
    let mut sender = None;
    loop {
        let (report, SiteAnswer::Page(mut snapshot, page)) =
            partner.call(SiteCall::PullPage(own.clone(), cursor)).await?
        else {
            return Err(SiteError::unexpected_response());
        };
        validate(&snapshot, &report)?;
        let this_sender = (snapshot.view().from, snapshot.view().version.era);
        if *sender.get_or_insert(this_sender) != this_sender {
            return Err(SiteError::Interrupted);
        }

        for name in &page.removed {
            buckets.remove(name);
        }
        buckets.extend(snapshot.replace_buckets(Vec::new()).into_iter().map(|bucket| (bucket.name.clone(), bucket)));
        cursor = page.next;
        if cursor.is_none() {
            snapshot.replace_buckets(buckets.into_values().collect());
            return Ok(*snapshot);
        }
    }
}

fn validate(snapshot: &PlainSnapshot, sender: &SitePeer) -> Result<(), RemoteError> {
    validate_snapshot(snapshot.view(), sender.cluster).map_err(|error| RemoteError::invalid_response(error.to_string()))
}

/// The name of the bucket that keeps the versions of `bucket`: `PREFIX-BUCKET`. If that is too long, its end is replaced
/// by a hash of the bucket's name.
pub fn keep_name(prefix: &str, bucket: &str) -> String {
    if prefix.len() + 1 + bucket.len() <= NAME_LEN_MAX {
        return format!("{prefix}-{bucket}");
    }
    let hash = hex::encode(&Sha256::digest(bucket.as_bytes())[..4]);
    let head: String = bucket.chars().take(NAME_LEN_MAX.saturating_sub(prefix.len() + hash.len() + 2)).collect();
    format!("{prefix}-{}-{hash}", head.trim_end_matches(['.', '-']))
}

fn for_bucket(divergence: &OnDivergence, bucket: &BucketName) -> Result<OnDivergence, SiteError> {
    let OnDivergence::KeepIn(prefix) = divergence else { return Ok(divergence.clone()) };
    let name = keep_name(prefix.as_str(), bucket.as_str());
    name.parse().map(OnDivergence::KeepIn).map_err(|_| SiteError::KeepName { bucket: bucket.clone(), name })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bucket_has_a_valid_name_of_its_own_to_be_kept_in() {
        assert_eq!(keep_name("kept", "photos"), "kept-photos");
        let long = ["a".repeat(58), "a".repeat(59), "a".repeat(63), format!("{}.{}", "a".repeat(48), "b".repeat(14))];
        let names: std::collections::BTreeSet<_> = long.iter().map(|bucket| keep_name("kept", bucket)).collect();
        assert_eq!(names.len(), long.len());
        assert!(names.iter().all(|name| name.starts_with("kept-a") && name.parse::<BucketName>().is_ok()), "{names:?}");
    }
}
