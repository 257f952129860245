//! The primary's side of a [transfer in pages](BucketTransfer).
//!
//! ```text
//! read a page ─▶ stage it ─▶ … ─▶ read the last ─▶ Meet ─▶ AdoptPages ─▶ the IDs of the copies ─▶ ConfirmPages
//! ```

use holdfast_wire::bucket::Bucket;
use holdfast_wire::format::SITE_CHANGES_FORMAT;
use holdfast_wire::identity::Identities;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::{
    BucketTransfer, ChangePage, PageCursor, PageStart, PartnerState, SiteChange, SiteLink, SitePeer, SiteProgress,
    SiteQuery, SiteRefusal, SiteSettings, SiteSnapshot, StageMark, StagedPage,
};

use super::partner::SitePartner;
use super::protocol::{SiteAnswer, SiteCall};
use super::secrets::{PlainChanges, PlainSettings};
use super::send::SentSnapshot;
use super::{SiteError, SiteReplicator};

/// The most blocked names that are added to the changes. With more, all buckets are sent.
const BLOCKED_MAX: usize = 16;

/// One page as the primary has read it.
struct ReadPage {
    /// It has the page's buckets.
    settings: SiteSettings,
    bare: SiteSnapshot,
    page: ChangePage,
    digest: u64,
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
    // The copies of what the standby has adopted since its last confirmation are not known here yet.
    match link.adopted.min(report.adopted) {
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
        let bare = Box::pin(self.announce_offer(bare, probed.clone())).await?;

        let is_demoting = settings.link.as_ref().is_some_and(|link| link.role == SiteRole::Demoting);
        let base = base.filter(|_| !is_demoting);
        let (report, answer) = Box::pin(self.send_last(partner, &settings, &bare, &transfer, base)).await?;
        let (copies, standby_digest) = match answer {
            _ if !report.follows(settings.cluster) => return Err(SiteError::not_following(settings.cluster, &report)),
            SiteAnswer::PagesAdopted { copies, digest } if report.adopted >= Some(bare.version) => (copies, digest),
            SiteAnswer::Outdated => return self.link().await.map(Some),
            SiteAnswer::NeedsAllBuckets => return Ok(None),
            _ => return Err(SiteError::unexpected_response()),
        };
        // Both sites must have the same buckets around a switch, whatever has happened to earlier changes.
        let is_compared = transfer.base.is_some_and(|base| is_demoting || base.era != bare.version.era);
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

    /// Sends all pages but the last. Returns `None` if another sender has replaced the stage.
    async fn stage_pages(&self, partner: &SitePartner, start: PageStart) -> Result<Option<StagedTransfer>, SiteError> {
        let mut read = self.read_page(start.clone()).await?;
        let (base, is_awaited) = match start {
            PageStart::Since { version, also } if !read.page.is_walking => {
                let confirmed = read.settings.link.as_ref().and_then(|link| link.adopted);
                (Some(version), !also.is_empty() || Some(version) < confirmed)
            }
            _ => (None, true),
        };
        if is_awaited {
            self.transition(SiteChange::AwaitCopies).await?;
        }

        let era = read.bare.version.era;
        let mut mark = StageMark { transfer: self.replicator.seams().random.next_u64(), pages: 0 };
        let mut staged = Vec::new();
        while let Some(cursor) = read.page.next.clone() {
            mark.pages += 1;
            staged.push(read.settings.buckets.iter().map(|bucket| bucket.outline(&[])).collect());
            let page =
                StagedPage { from: read.bare.from, mark, buckets: read.bare.buckets, removed: read.page.removed };
            match partner.call(SiteCall::Stage(Box::new(page))).await? {
                (_, SiteAnswer::Done) => {}
                (_, SiteAnswer::Outdated) => return Ok(None),
                _ => return Err(SiteError::unexpected_response()),
            }

            read = self.read_page(PageStart::Next(cursor)).await?;
            if read.bare.version.era != era {
                return Err(SiteRefusal::EraOver(era).into());
            }
        }

        let stage = Some(mark).filter(|mark| mark.pages > 0);
        let transfer = BucketTransfer { base, stage, removed: read.page.removed.clone() };
        Ok(Some(StagedTransfer { last: read, transfer, staged, is_awaited }))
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

    /// Sends the last page with the changes to the identities since `base` if the standby takes them, or else with all.
    async fn send_last(
        &self,
        partner: &SitePartner,
        settings: &SiteSettings,
        bare: &SiteSnapshot,
        transfer: &BucketTransfer,
        base: Option<SentSnapshot>,
    ) -> Result<(SitePeer, SiteAnswer), SiteError> {
        let call = |plain| partner.call(SiteCall::AdoptPages(Box::new(plain), transfer.clone()));
        // A standby that needs all buckets may also lack the records that were withheld from it.
        if let Some(base) = base.filter(|_| transfer.base.is_some()) {
            let identities = [&base.identities, &settings.identities];
            let changes = PlainChanges::open(base.version, bare.clone(), identities, SITE_CHANGES_FORMAT, &self.seal);
            match call(PlainSettings::Changes(changes)).await? {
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
            let bare = Box::pin(self.announce_offer(bare, report)).await?;
            self.whole_snapshot(&settings.identities, bare, SITE_CHANGES_FORMAT)
        };
        Ok(SiteAnswer::Page(Box::new(snapshot), page))
    }
}
