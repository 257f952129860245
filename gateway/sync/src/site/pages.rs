//! The primary's side of a [transfer in pages](BucketTransfer).
//!
//! ```text
//! read all pages ─▶ stage all but the last ─▶ Meet ─▶ AdoptPages ─▶ the IDs of the copies ─▶ ConfirmPages
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::format::SITE_CHANGES_FORMAT;
use holdfast_wire::id::BucketName;
use holdfast_wire::identity::Identities;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::{
    BucketTransfer, ChangePage, PageBudget, PageCursor, PageStart, PartnerState, SiteChange, SiteLink, SitePeer,
    SiteProgress, SiteQuery, SiteRefusal, SiteSettings, SiteSnapshot, StageMark, StagedPage, abridge,
};
use tokio::time::sleep;

use super::partner::SitePartner;
use super::protocol::{SiteAnswer, SiteCall};
use super::secrets::{PlainChanges, PlainSettings};
use super::send::SentSnapshot;
use super::{SiteError, SiteReplicator};

/// The most blocked names that are added to the changes. With more, all buckets are sent.
const BLOCKED_MAX: usize = 16;

/// How long a sender leaves the standby to another one that is staging pages. During a demotion there are two.
const STAGE_BUSY_DELAY: Duration = Duration::from_secs(1);

/// `None` stands for a removal.
type ChangedBuckets = BTreeMap<BucketName, Option<Bucket>>;

/// One page as the primary has read it.
struct ReadPage {
    /// It has the page's buckets.
    settings: SiteSettings,
    bare: SiteSnapshot,
    page: ChangePage,
    digest: u64,
}

impl ReadPage {
    /// Replaces the buckets by one page of `changed`, and returns the removals of that page.
    fn fill_from(&mut self, changed: &mut impl Iterator<Item = (BucketName, Option<Bucket>)>) -> Vec<BucketName> {
        let mut budget = PageBudget::default();
        let mut removed = Vec::new();
        self.settings.buckets.clear();
        while !budget.is_spent()
            && let Some((name, bucket)) = changed.next()
        {
            budget.spend(&bucket);
            match bucket {
                Some(bucket) => self.settings.buckets.push(bucket),
                None => removed.push(name),
            }
        }

        self.bare.buckets = self.settings.bare_snapshot(self.bare.read_ms).map(|it| it.buckets).unwrap_or_default();
        removed
    }
}

/// A transfer whose last page is still to be sent.
struct StagedTransfer {
    last: ReadPage,
    transfer: BucketTransfer,
    /// The outlines of the buckets in each staged page.
    staged: Vec<Vec<Bucket>>,
    /// Whether the standby may create copies of unchanged buckets.
    is_awaited: bool,
}

/// Where the transfer begins for a standby that has described itself so. `link` and `progress` were read before.
pub(super) fn first_page(
    link: &SiteLink,
    progress: &SiteProgress,
    report: &SitePeer,
    state: PartnerState,
) -> PageStart {
    let also = if report.wants_snapshot { report.blocked.clone() } else { Default::default() };
    let is_known = link.partner == Some(report.cluster) && progress.is_paged && state.is_paged;
    // A standby that has gone back creates its later copies again, under other IDs.
    match link.adopted.filter(|confirmed| Some(*confirmed) <= report.adopted) {
        Some(version) if is_known && !progress.awaits_copies && also.len() <= BLOCKED_MAX => {
            PageStart::Since { version, also }
        }
        _ => PageStart::All,
    }
}

impl SiteReplicator {
    /// Like [`send_snapshot`](Self::send_snapshot), for a standby with format 5.
    pub(super) async fn send_pages(
        &self,
        partner: &SitePartner,
        report: SitePeer,
        start: PageStart,
    ) -> Result<SiteLink, SiteError> {
        let is_partial = start != PageStart::All;
        let mut sent = Box::pin(self.transfer(partner, &report, start)).await?;
        if sent.is_none() && is_partial {
            sent = Box::pin(self.transfer(partner, &report, PageStart::All)).await?;
        }
        sent.ok_or_else(SiteError::unexpected_response)
    }

    /// Returns `None` if the standby needs all buckets.
    async fn transfer(
        &self,
        partner: &SitePartner,
        probed: &SitePeer,
        start: PageStart,
    ) -> Result<Option<SiteLink>, SiteError> {
        // It is kept only after a success, so that all identities follow any failure.
        let base = self.sent.lock().take().filter(|sent| probed.adopted == Some(sent.version));
        let Some(staged) = Box::pin(self.stage_pages(partner, start)).await? else {
            return self.link().await.map(Some);
        };
        let StagedTransfer { last: ReadPage { settings, bare, digest, .. }, transfer, staged, is_awaited } = staged;
        let bare = Box::pin(self.announce_last_page(bare, probed.clone())).await?;

        let is_demoting = settings.link.as_ref().is_some_and(|link| link.role == SiteRole::Demoting);
        // Both sites must have the same settings around a switch, whatever has happened to earlier changes.
        let is_compared = transfer.base.is_some_and(|base| is_demoting || base.era != bare.version.era);
        // A standby that needs all buckets may also lack the records that were withheld from it.
        let short_form = if is_compared {
            let whole = self.whole_snapshot(&settings.identities, bare.clone(), SITE_CHANGES_FORMAT);
            Some(PlainSettings::Unchanged { bare: bare.clone(), digest: whole.identities_digest() })
        } else {
            base.filter(|_| transfer.base.is_some()).map(|base| {
                let identities = [&base.identities, &settings.identities];
                let changes =
                    PlainChanges::open(base.version, bare.clone(), identities, SITE_CHANGES_FORMAT, &self.seal);
                PlainSettings::Changes(changes)
            })
        };

        let (report, answer) = Box::pin(self.send_last(partner, &settings, &bare, &transfer, short_form)).await?;
        let (copies, standby_digest) = match answer {
            _ if !report.follows(settings.cluster) => return Err(SiteError::not_following(settings.cluster, &report)),
            SiteAnswer::PagesAdopted { copies, digest } if report.adopted >= Some(bare.version) => (copies, digest),
            SiteAnswer::Outdated => return self.link().await.map(Some),
            SiteAnswer::NeedsAllBuckets => return Ok(None),
            _ => return Err(SiteError::unexpected_response()),
        };
        if is_compared && report.adopted == Some(bare.version) && standby_digest != digest {
            tracing::warn!("the standby's buckets differ from this site's; sending all of them");
            return Ok(None);
        }

        for buckets in staged {
            Box::pin(self.record_copies(partner, SiteSettings { buckets, ..settings.clone() }, &bare)).await?;
        }
        *self.sent.lock() = Some(SentSnapshot { version: bare.version, identities: settings.identities.clone() });
        let confirmation = settings.confirmation(&bare, report.cluster, copies);
        let confirm = SiteChange::ConfirmPages { confirmation, was_awaited: is_awaited };
        Box::pin(self.confirm(partner, confirm, probed, report)).await.map(Some)
    }

    /// Sends all pages but the last. Returns `None` if another sender has the stage.
    async fn stage_pages(&self, partner: &SitePartner, start: PageStart) -> Result<Option<StagedTransfer>, SiteError> {
        let (mut last, changed) = Box::pin(self.read_changes(start.clone())).await?;
        let (base, is_awaited) = match start {
            PageStart::Since { version, also } if !last.page.is_walking => (Some(version), !also.is_empty()),
            _ => (None, true),
        };
        if is_awaited {
            self.transition(SiteChange::AwaitCopies).await?;
        }

        let mut mark = StageMark { transfer: self.replicator.seams().random.next_u64(), pages: 0 };
        let mut staged = Vec::new();
        let mut rest = changed.into_iter();
        let removed = loop {
            let removed = last.fill_from(&mut rest);
            if rest.len() == 0 {
                break removed;
            }

            mark.pages += 1;
            staged.push(last.settings.buckets.iter().map(|bucket| bucket.outline(&[])).collect());
            let buckets = std::mem::take(&mut last.bare.buckets);
            let page = StagedPage { from: last.bare.from, mark, buckets, removed };
            match partner.call(SiteCall::Stage(Box::new(page))).await? {
                (_, SiteAnswer::Done) => {}
                (_, SiteAnswer::Outdated) => {
                    sleep(STAGE_BUSY_DELAY).await;
                    return Ok(None);
                }
                _ => return Err(SiteError::unexpected_response()),
            }
        };

        let transfer = BucketTransfer { base, stage: (mark.pages > 0).then_some(mark), removed };
        Ok(Some(StagedTransfer { last, transfer, staged, is_awaited }))
    }

    /// Reads all pages before any is sent, so that buckets which keep changing cannot outrun a slow link. Returns the
    /// last page, which says whether the first was walking, and the changes up to it.
    async fn read_changes(&self, start: PageStart) -> Result<(ReadPage, ChangedBuckets), SiteError> {
        let mut read = self.read_page(start).await?;
        let era = read.bare.version.era;
        let is_walking = read.page.is_walking;
        let mut changed = ChangedBuckets::new();
        loop {
            changed.extend(read.page.removed.drain(..).map(|name| (name, None)));
            changed.extend(read.settings.buckets.drain(..).map(|bucket| (bucket.name.clone(), Some(bucket))));
            let Some(cursor) = read.page.next.take() else { break };

            read = self.read_page(PageStart::Next(cursor)).await?;
            if read.bare.version.era != era {
                return Err(SiteRefusal::EraOver(era).into());
            }
        }
        read.page.is_walking = is_walking;
        Ok((read, changed))
    }

    /// Fails with [`SiteRefusal::Role`] unless this site still sends.
    async fn read_page(&self, start: PageStart) -> Result<ReadPage, SiteError> {
        let read_ms = self.now_ms();
        let reading = self.router().read_site(SiteQuery::Page(start)).await?;
        let settings = reading.settings;
        let role = settings.link.as_ref().ok_or(SiteError::NotPaired)?.role;
        let bare = settings.bare_snapshot(read_ms).ok_or(SiteRefusal::Role(role))?;
        Ok(ReadPage { settings, bare, page: reading.page.ok_or(SiteError::Interrupted)?, digest: reading.digest })
    }

    /// Like [`announce_offer`](Self::announce_offer), with a bounded list of the buckets that are behind. They all have
    /// the same time, so it also applies to those that are left out.
    async fn announce_last_page(&self, bare: SiteSnapshot, report: SitePeer) -> Result<SiteSnapshot, SiteError> {
        let mut bare = Box::pin(self.announce_offer(bare, report)).await?;
        bare.behind = abridge(&bare.behind);
        Ok(bare)
    }

    /// Sends the last page with a short form of the identities if the standby takes that, or else with all of them.
    async fn send_last(
        &self,
        partner: &SitePartner,
        settings: &SiteSettings,
        bare: &SiteSnapshot,
        transfer: &BucketTransfer,
        short_form: Option<PlainSettings>,
    ) -> Result<(SitePeer, SiteAnswer), SiteError> {
        let call = |plain| partner.call(SiteCall::AdoptPages(Box::new(plain), transfer.clone()));
        if let Some(short_form) = short_form {
            match call(short_form).await? {
                (_, SiteAnswer::NeedsSnapshot) => {}
                answered => return Ok(answered),
            }
        }
        call(PlainSettings::Whole(self.whole_snapshot(&settings.identities, bare.clone(), SITE_CHANGES_FORMAT))).await
    }

    /// Asks for the copies of the buckets in `page`, and records those that are new.
    async fn record_copies(
        &self,
        partner: &SitePartner,
        page: SiteSettings,
        bare: &SiteSnapshot,
    ) -> Result<(), SiteError> {
        let names = page.buckets.iter().map(|bucket| bucket.name.clone()).collect();
        let (report, SiteAnswer::Adopted(copies)) = partner.call(SiteCall::Copies(names)).await? else {
            return Err(SiteError::unexpected_response());
        };

        let partners = page.confirmation(bare, report.cluster, copies).partners;
        if !partners.is_empty() {
            self.transition(SiteChange::SetCopies { standby: report.cluster, partners }).await?;
        }
        Ok(())
    }

    /// Reads a page of all buckets for the fenced site that has made `report`.
    pub(super) async fn offer_page(
        &self,
        link: &SiteLink,
        report: SitePeer,
        cursor: Option<PageCursor>,
    ) -> Result<SiteAnswer, SiteError> {
        if cursor.is_none() {
            // The caller may have been salvaged or rolled back.
            Box::pin(self.record_gaps(link, report.cluster)).await?;
            self.transition(SiteChange::AwaitCopies).await?;
        }

        let ReadPage { settings, bare, page, .. } =
            self.read_page(cursor.map_or(PageStart::All, PageStart::Next)).await?;
        let snapshot = if page.next.is_some() {
            self.whole_snapshot(&Identities::default(), bare, SITE_CHANGES_FORMAT)
        } else {
            let bare = Box::pin(self.announce_last_page(bare, report)).await?;
            self.whole_snapshot(&settings.identities, bare, SITE_CHANGES_FORMAT)
        };
        Ok(SiteAnswer::Page(Box::new(snapshot), page))
    }
}
