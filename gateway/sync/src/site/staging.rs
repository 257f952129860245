//! The standby's side of a [transfer in pages](BucketTransfer). It plans the adoption only for the buckets that are not
//! members or cease to be, and leaves the others to the root group.

use std::collections::BTreeSet;

use holdfast_wire::format::SITE_CHANGES_FORMAT;
use holdfast_wire::id::BucketName;
use holdfast_wire::site::{
    BucketTransfer, PageBudget, PagedAdoption, SiteAdoption, SiteBucket, SiteChange, SiteQuery, SiteReading,
    SiteRefusal, SiteSettings, StageMark, StagedPage,
};

use super::protocol::SiteAnswer;
use super::receive::ATTEMPTS;
use super::secrets::{PlainSettings, PlainSnapshot};
use super::{SiteError, SiteReplicator, grants};

/// Why a site adopts a transfer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion<'a> {
    /// A primary with this root access key ID has sent it.
    Sent(&'a str),
    Rejoin,
}

impl SiteReplicator {
    pub(super) async fn stage(&self, page: StagedPage) -> Result<SiteAnswer, SiteError> {
        match self.transition(SiteChange::Stage(Box::new(page))).await {
            Err(SiteError::Refused(SiteRefusal::Outdated)) => Ok(SiteAnswer::Outdated),
            staged => staged.map(|_| SiteAnswer::Done),
        }
    }

    pub(super) async fn adopt_pages(
        &self,
        settings: &PlainSettings,
        transfer: &BucketTransfer,
        root_key: &str,
    ) -> Result<SiteAnswer, SiteError> {
        match self.commit_pages(settings, transfer, Occasion::Sent(root_key)).await {
            Ok(true) => {}
            Ok(false) => return Ok(SiteAnswer::NeedsSnapshot),
            Err(SiteError::Refused(SiteRefusal::Outdated)) => return Ok(SiteAnswer::Outdated),
            Err(SiteError::Refused(SiteRefusal::UnknownBase)) => return Ok(SiteAnswer::NeedsAllBuckets),
            // Whatever is in the way of the changes to the identities, all of them are the remedy.
            Err(SiteError::Refused(_)) if !matches!(settings, PlainSettings::Whole(_)) => {
                return Ok(SiteAnswer::NeedsSnapshot);
            }
            Err(error) => return Err(error),
        }

        let names = settings.view().buckets.iter().map(|bucket| bucket.name.clone()).collect();
        let reading = self.copies(names).await?;
        Ok(SiteAnswer::PagesAdopted { copies: reading.settings.standbys(), digest: reading.digest })
    }

    pub(super) async fn copies(&self, names: BTreeSet<BucketName>) -> Result<SiteReading, SiteError> {
        Ok(self.router().read_site(SiteQuery::Named(names)).await?)
    }

    pub(super) async fn own_buckets(&self) -> Result<SiteAnswer, SiteError> {
        let query = SiteQuery::Affected { stage: None, has_all: false, origins: Default::default() };
        let buckets = self.router().read_site(query).await?.settings.buckets;
        Ok(SiteAnswer::OwnBuckets(buckets.into_iter().map(|bucket| bucket.name).collect()))
    }

    /// Makes a fenced site the standby of the primary whose whole snapshot this is.
    pub(super) async fn rejoin_in_pages(&self, mut snapshot: PlainSnapshot) -> Result<(), SiteError> {
        let from = snapshot.view().from;
        let mut mark = StageMark { transfer: self.replicator.seams().random.next_u64(), pages: 0 };
        let mut page = Vec::new();
        let mut budget = PageBudget::default();
        for bucket in snapshot.replace_buckets(Vec::new()) {
            if budget.is_spent() {
                mark.pages += 1;
                budget = PageBudget::default();
                let full = StagedPage { from, mark, buckets: std::mem::take(&mut page), removed: Vec::new() };
                self.transition(SiteChange::Stage(Box::new(full))).await?;
            }
            budget.spend(&bucket);
            page.push(bucket);
        }

        snapshot.replace_buckets(page);
        let transfer = BucketTransfer { stage: Some(mark).filter(|mark| mark.pages > 0), ..BucketTransfer::default() };
        self.commit_pages(&PlainSettings::Whole(snapshot), &transfer, Occasion::Rejoin).await.map(drop)
    }

    /// Returns `false` if the changes to the identities do not apply.
    async fn commit_pages(
        &self,
        settings: &PlainSettings,
        transfer: &BucketTransfer,
        occasion: Occasion<'_>,
    ) -> Result<bool, SiteError> {
        let last = settings.view();
        for attempt in 1..=ATTEMPTS {
            let reading = self.router().read_site(SiteQuery::affected_by(transfer, &last.buckets)).await?;
            let own = reading.settings;
            let staged = reading.staged.ok_or(SiteRefusal::Outdated)?;
            let Some(mut adoption) = self.plan_pages(&own, settings, staged, occasion)? else { return Ok(false) };

            let may_grant = own.may_grant(&adoption.identities);
            adoption.buckets.clone_from(&last.buckets);
            grants::erase(&own, &mut adoption);
            // Whoever keeps changing a bucket must not delay a revocation for ever.
            if attempt == ATTEMPTS {
                adoption.erasures.iter_mut().for_each(|erasure| erasure.expect = None);
            }

            let paged =
                PagedAdoption { adoption, transfer: transfer.clone(), behind: last.behind.clone(), grants: may_grant };
            match self.transition(SiteChange::AdoptPages(Box::new(paged))).await {
                Err(SiteError::Refused(SiteRefusal::Moved)) => {}
                result => return result.map(|_| true),
            }
        }
        Err(SiteRefusal::Moved.into())
    }

    fn plan_pages(
        &self,
        own: &SiteSettings,
        settings: &PlainSettings,
        staged: Vec<SiteBucket>,
        occasion: Occasion<'_>,
    ) -> Result<Option<SiteAdoption>, SiteError> {
        let random = &*self.replicator.seams().random;
        match settings {
            PlainSettings::Changes(changes) => {
                let mut bare = changes.bare.clone();
                bare.buckets.extend(staged);
                let sealed = changes.seal(&self.seal, random, &own.identities);
                Ok(sealed.and_then(|sealed| own.plan_changes(&bare, changes.base, sealed)))
            }
            PlainSettings::Unchanged { bare, digest } => {
                let snapshot = self.whole_snapshot(&own.identities, bare.clone(), SITE_CHANGES_FORMAT);
                if snapshot.identities_digest() != *digest {
                    return Ok(None);
                }
                self.plan_pages(own, &PlainSettings::Whole(snapshot), staged, occasion)
            }
            PlainSettings::Whole(snapshot) => {
                let mut sealed = snapshot.seal(&self.seal, random, &own.identities);
                sealed.buckets.extend(staged);
                let plan = own.plan(&sealed);
                match occasion {
                    Occasion::Sent(root_key) => self.without_conflicts(own, plan, root_key).map(Some),
                    Occasion::Rejoin => Ok(Some(SiteAdoption { rejoin: true, ..plan.adoption })),
                }
            }
        }
    }
}
