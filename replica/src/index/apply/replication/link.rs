//! Root group: makes and removes a bucket's link, and keeps its progress. [`switch`](super::switch) changes roles.

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::Document;
use holdfast_wire::feed::ReaderSettings;
use holdfast_wire::format::SITE_CHANGES_FORMAT;
use holdfast_wire::id::BucketId;
use holdfast_wire::migration::MigrationStage;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::remote::{Remote, RemoteBucket, RemoteRefusal};
use holdfast_wire::replication::{
    AnnouncementStamp, Era, PairScope, PassCause, ReplicationChange, ReplicationLink, ReplicationPass,
    ReplicationProgress, ReplicationRefusal, SiteAnnouncement, SiteId, SiteReport, SiteRole,
};
use holdfast_wire::request::RootRefusal;
use holdfast_wire::site::{SiteMember, TermStamp};

use super::witness;
use crate::index::IndexError;
use crate::index::apply::{Draft, feed};
use crate::index::command::CommandOutcome;
use crate::index::key::{self, Table};

/// A replicated bucket while an entry changes it.
pub(super) struct LinkedBucket {
    pub bucket: Bucket,
    pub link: ReplicationLink,
    pub era: Era,
    pub progress: ReplicationProgress,
    /// This bucket, as its partner knows it.
    pub id: SiteId,
    /// The log index of the entry.
    pub index: u64,
    pub now_ms: u64,
}

/// Applies a change and returns the updated bucket.
pub fn change(draft: &mut Draft<'_>, id: BucketId, change: ReplicationChange) -> Result<CommandOutcome, IndexError> {
    let stored = draft.record(&key::bucket(Table::Replications, id))?;
    let changed = match draft.bucket(id) {
        None => Err(RootRefusal::NoSuchBucket),
        Some(bucket) if bucket.state != BucketState::Active => Err(RootRefusal::BucketBusy),
        Some(bucket) => {
            let mut bucket = (*bucket).clone();
            // The first pairing continues the eras of a deleted predecessor, so that sequencers rise at both sites.
            if matches!(change, ReplicationChange::Start { standby: Some(_), .. }) && !Era::is_used_by(&bucket) {
                bucket.configuration.relations.era = feed::extension::retired_era(draft, &bucket.name)?;
            }
            decide(draft, bucket, stored, change)
        }
    };
    if changed.as_ref().is_ok_and(|bucket| SiteRole::of(bucket).is_none()) {
        witness::clear(draft, PairScope::Bucket(id))?;
    }
    Ok(changed.map_or_else(CommandOutcome::RootRefused, CommandOutcome::Bucket))
}

fn decide(
    draft: &mut Draft<'_>,
    bucket: Bucket,
    stored: Option<ReplicationProgress>,
    change: ReplicationChange,
) -> Result<Bucket, RootRefusal> {
    // A salvaged root group may be older than the link, so that only the shards have known the bucket as a member.
    if draft.site().is_some() && bucket.configuration.relations.site.is_some_and(|it| is_for_site(&change, it)) {
        return Err(RootRefusal::Replication(ReplicationRefusal::SiteMember));
    }
    let link = match (ReplicationLink::of(&bucket), &change) {
        (Some(link), _) => link,
        (None, ReplicationChange::Start { to, .. }) => {
            ReplicationLink::new(SiteRole::Source, to.clone(), draft.place.now_ms)
        }
        (None, ReplicationChange::Stop { .. }) => return Ok(bucket),
        (None, _) => return Err(RootRefusal::Replication(ReplicationRefusal::NotReplicated)),
    };
    let mut linked = LinkedBucket::new(draft, bucket, link, stored);
    let (role, progress) = (linked.link.role, linked.progress.clone());
    match change {
        ReplicationChange::Stop { force } => return linked.stop(draft, force).map_err(RootRefusal::Replication),
        ReplicationChange::Save(next) => {
            linked.save(*next)?;
            note_times(draft, &linked.bucket, Some(linked.progress.heard_revision), linked.progress.contact_ms);
            return Ok(linked.store(draft));
        }
        ReplicationChange::Start { to, document, standby, resume } => {
            linked.check_start(draft, &to, resume).and_then(|()| linked.start(to, document, standby))
        }
        ReplicationChange::RequestPass { cause, bytes_ppm } => linked.request_pass(cause, bytes_ppm),
        ReplicationChange::Allow { key } => linked.allow(key),
        ReplicationChange::Hear(announcement) => hear(draft, &mut linked, *announcement),
        ReplicationChange::Meet(report) => linked.meet(report),
        ReplicationChange::BeginDemote => linked.begin_demote(draft.format()),
        ReplicationChange::CancelDemote { until_ms } => linked.cancel_demote(until_ms),
        ReplicationChange::EndDemote { until_ms } => linked.end_demote(until_ms),
        ReplicationChange::Grant { to, era } => linked.grant(to, era),
        ReplicationChange::Promote { from, to, granted } => linked.promote(from, to, granted),
        ReplicationChange::Fence => linked.fence(),
        ReplicationChange::PrepareMoves => linked.require(&[SiteRole::Fenced]),
        ReplicationChange::Rejoin(report) => linked.rejoin(report),
    }
    .map_err(RootRefusal::Replication)?;
    linked.interrupt_job_unless(role, &progress);
    Ok(linked.store(draft))
}

fn hear(draft: &mut Draft<'_>, linked: &mut LinkedBucket, primary: SiteAnnouncement) -> Result<(), ReplicationRefusal> {
    let before = linked.era;
    let is_following = linked.link.role == SiteRole::Standby && primary.era == before;
    let heard_ms = AnnouncementStamp(primary.revision).time_ms().filter(|_| is_following);
    linked.hear(primary)?;
    note_times(draft, &linked.bucket, None, heard_ms);

    // The term must not add these eras again when the site adopts them.
    if draft.site_progress().is_paged && SiteMember::of(&linked.bucket).is_some() {
        let stamp = TermStamp::of(&linked.bucket);
        let eras = stamp.eras + u64::from(linked.era.0.saturating_sub(before.0));
        TermStamp { eras, ..stamp }.store_in(&mut linked.bucket);
    }
    Ok(())
}

/// Whether a member of a pair of sites gets this change only together with its site.
fn is_for_site(change: &ReplicationChange, member: SiteMember) -> bool {
    match change {
        ReplicationChange::Stop { .. } => !member.detached,
        ReplicationChange::Start { .. }
        | ReplicationChange::Allow { .. }
        | ReplicationChange::BeginDemote
        | ReplicationChange::EndDemote { .. }
        | ReplicationChange::Grant { .. }
        | ReplicationChange::Promote { .. }
        | ReplicationChange::Rejoin(_) => true,
        ReplicationChange::RequestPass { .. }
        | ReplicationChange::Save(_)
        | ReplicationChange::Hear(_)
        | ReplicationChange::Meet(_)
        | ReplicationChange::CancelDemote { .. }
        | ReplicationChange::Fence
        | ReplicationChange::PrepareMoves => false,
    }
}

impl LinkedBucket {
    pub fn new(draft: &Draft<'_>, bucket: Bucket, link: ReplicationLink, stored: Option<ReplicationProgress>) -> Self {
        let (index, now_ms) = (draft.place.position.index, draft.place.now_ms);
        let mut progress = stored.unwrap_or_else(|| {
            // A worker of an earlier link must not save into this one.
            let mut fresh = ReplicationProgress::new(&bucket, now_ms);
            fresh.begin_epoch(index);
            fresh
        });
        if let Some(site) = draft.site() {
            draft.term().term.apply_to_progress(&mut progress, &bucket);
            draft.site_progress().add_to(&mut progress, site, &bucket);
        }

        let id = SiteId { cluster: draft.cluster().unwrap_or_default(), bucket: bucket.id };
        Self { era: Era::of(&bucket), progress, bucket, link, id, index, now_ms }
    }

    /// Takes the job from its worker and makes it due, unless the role and the progress are still these.
    pub fn interrupt_job_unless(&mut self, role: SiteRole, progress: &ReplicationProgress) {
        if self.link.role != role || self.progress != *progress {
            let progress = &mut self.progress;
            (progress.revision, progress.worker, progress.due_ms) = (progress.revision + 1, None, 0);
        }
    }

    fn check_start(&self, draft: &Draft<'_>, to: &RemoteBucket, resume: bool) -> Result<(), ReplicationRefusal> {
        if RemoteBucket::of(&self.bucket).is_some() {
            return Err(ReplicationRefusal::Remote);
        }
        if MigrationStage::of(&self.bucket).is_some_and(|stage| !stage.has_ended()) {
            return Err(ReplicationRefusal::Migrating);
        }
        let offered =
            draft.remotes().stores.get(&to.remote).and_then(|it| it.destination_of(self.bucket.name.as_str()));
        match self.link.role {
            SiteRole::Primary if self.link.other == *to => Ok(()),
            SiteRole::Primary => Err(ReplicationRefusal::Paired),
            SiteRole::Suspended if !resume => Err(ReplicationRefusal::Suspended),
            SiteRole::Source | SiteRole::Suspended if offered == Some(&to.bucket) => Ok(()),
            SiteRole::Source | SiteRole::Suspended => Err(ReplicationRefusal::NoDestination(to.bucket.clone())),
            role @ (SiteRole::Demoting | SiteRole::Standby | SiteRole::Fenced) => Err(ReplicationRefusal::Role(role)),
        }
    }

    fn start(
        &mut self,
        to: RemoteBucket,
        document: String,
        standby: Option<SiteReport>,
    ) -> Result<(), ReplicationRefusal> {
        let before = (self.link.role, self.link.other.clone(), self.link.partner);
        let old_rules = self.bucket.configuration.documents.insert(Document::Replication, document.clone());
        match standby {
            Some(report) => self.pair(report)?,
            None if self.link.role.is_paired() => return Err(ReplicationRefusal::Paired),
            None => self.link.role = SiteRole::Source,
        }
        if self.link.other != to {
            (self.link.other, self.link.since_ms) = (to, self.now_ms);
        }
        // A standby gets everything, whatever the rules say.
        let has_new_rules = !self.link.role.is_paired() && old_rules != Some(document);
        if has_new_rules || before != (self.link.role, self.link.other.clone(), self.link.partner) {
            self.start_over();
            self.begin_round(PassCause::Start);
        }
        Ok(())
    }

    /// Forgets everything about the other side.
    pub fn start_over(&mut self) {
        let revision = self.progress.revision;
        self.progress = ReplicationProgress { revision, ..ReplicationProgress::new(&self.bucket, self.now_ms) };
    }

    /// Records that the other side may lack anything, until a pass has ended.
    pub fn begin_round(&mut self, cause: PassCause) {
        (self.link.round, self.link.complete) = (self.index, PlantedBug::CompletedEarly.is_planted());
        self.progress.pass = Some(ReplicationPass::new(cause, self.index, self.now_ms, 0));
    }

    fn request_pass(&mut self, cause: PassCause, bytes_ppm: u32) -> Result<(), ReplicationRefusal> {
        if !self.link.role.sends() {
            return Err(ReplicationRefusal::Role(self.link.role));
        }
        if cause.is_repair() {
            self.begin_round(cause);
        } else if self.progress.pass.is_some() {
            return Err(ReplicationRefusal::PassRunning);
        } else {
            self.progress.pass = Some(ReplicationPass::new(cause, self.link.round, self.now_ms, bytes_ppm));
        }
        Ok(())
    }

    fn save(&mut self, mut next: ReplicationProgress) -> Result<(), RootRefusal> {
        if next.revision != self.progress.revision + 1 || next.bucket != self.bucket.id || !self.link.role.sends() {
            return Err(RootRefusal::Changed);
        }
        let ends_round = |pass: &ReplicationPass| pass.round == self.link.round && pass.ended_ms.is_some();
        self.link.complete |= next.pass.is_none() && next.last_pass.as_ref().is_some_and(ends_round);
        if !self.link.complete {
            next.complete_ms = next.complete_ms.min(self.progress.complete_ms);
        }
        self.progress = next;
        Ok(())
    }

    pub fn stop(self, draft: &mut Draft<'_>, force: bool) -> Result<Bucket, ReplicationRefusal> {
        let Self { mut bucket, link, era, .. } = self;
        if !link.role.takes_writes() {
            if !force {
                return Err(ReplicationRefusal::Role(link.role));
            }
            era.next(link.odd).ok_or(ReplicationRefusal::NoEraLeft)?.store_in(&mut bucket);
        }
        bucket.configuration.documents.remove(&Document::Replication);
        (bucket.configuration.relations.link, bucket.configuration.relations.site) = (None, None);
        bucket.configuration.relations.term = None;
        ReplicationLink::set_reader(&mut bucket, None);
        bucket.revision += 1;
        draft.remove_progress(bucket.id);
        draft.put_bucket(bucket.clone());
        Ok(bucket)
    }

    pub fn store(self, draft: &mut Draft<'_>) -> Bucket {
        let remote = draft.remotes().stores.get(&self.link.other.remote);
        self.store_with(draft, remote)
    }

    fn store_with(self, draft: &mut Draft<'_>, remote: Option<&Remote>) -> Bucket {
        let Self { mut bucket, link, era, mut progress, index, .. } = self;
        link.store_in(&mut bucket);
        if link.role.is_paired() {
            era.store_in(&mut bucket);
        }
        ReplicationLink::set_reader(&mut bucket, reader_of(&link, remote));
        let before = draft.bucket(bucket.id);
        // No earlier report of the site holds for a new member, or for a new round.
        if draft.format() >= SITE_CHANGES_FORMAT && member_round(&bucket) != before.as_deref().and_then(member_round) {
            progress.begin_epoch(index);
        }
        draft.put_progress(&progress);
        if before.as_deref() != Some(&bucket) {
            bucket.revision += u64::from(before.is_some());
            draft.put_bucket(bucket.clone());
        }
        bucket
    }
}

fn member_round(bucket: &Bucket) -> Option<u64> {
    SiteMember::of(bucket).and(bucket.configuration.relations.link.as_ref()).map(|link| link.round)
}

/// Lets the site's times cover those of a member, so that comparing the sites compares every member.
fn note_times(draft: &mut Draft<'_>, bucket: &Bucket, vouched_ms: Option<u64>, announced_ms: Option<u64>) {
    let Some(role) = SiteMember::of(bucket).and(draft.site()).map(|site| site.role) else { return };
    let mut site = draft.site_progress().clone();
    if site.vouched_ms.is_some() {
        site.vouched_ms = site.vouched_ms.max(vouched_ms);
    }
    site.note_announcement(role, announced_ms);
    draft.put_site_progress(site);
}

fn reader_of(link: &ReplicationLink, remote: Option<&Remote>) -> Option<ReaderSettings> {
    (link.role != SiteRole::Standby).then(|| ReaderSettings { strict: remote.is_some_and(Remote::is_strict) })
}

/// Stores a new bucket that has a link. Only a standby can be created so.
pub fn create_standby(draft: &mut Draft<'_>, bucket: Bucket, asked: ReplicationLink) -> Result<Bucket, RootRefusal> {
    if asked.role != SiteRole::Standby {
        return Err(RootRefusal::Replication(ReplicationRefusal::Role(asked.role)));
    }
    if RemoteBucket::of(&bucket).is_some() {
        return Err(RootRefusal::Replication(ReplicationRefusal::Remote));
    }
    if !draft.remotes().stores.get(&asked.other.remote).is_some_and(Remote::is_store) {
        return Err(RootRefusal::Remote(RemoteRefusal::NoSuch(asked.other.remote)));
    }
    let link = ReplicationLink::new(SiteRole::Standby, asked.other, draft.place.now_ms);
    let link = ReplicationLink { key: asked.key, odd: true, ..link };
    Ok(LinkedBucket::new(draft, bucket, link, None).store(draft))
}

/// Checks that every bucket which replicates with the remote `name` may go on doing so with `remote`.
pub fn check_remote(draft: &Draft<'_>, name: &str, remote: Option<&Remote>) -> Result<(), RemoteRefusal> {
    if draft.site().is_some_and(|site| site.remote == name) && !remote.is_some_and(Remote::is_store) {
        return Err(RemoteRefusal::Site);
    }
    for bucket in draft.buckets() {
        let Some(link) = ReplicationLink::of(bucket).filter(|link| link.other.remote == name) else { continue };
        // An operator has named the partner of a paired bucket, so it needs no offer.
        let is_offered = |remote: &Remote| remote.destination_of(bucket.name.as_str()) == Some(&link.other.bucket);
        if !remote.is_some_and(|remote| remote.is_store() && (link.role.is_paired() || is_offered(remote))) {
            return Err(RemoteRefusal::Replicates { bucket: bucket.name.to_string() });
        }
    }
    Ok(())
}

/// Adapts the buckets that replicate with a remote which the entry replaces. Another endpoint may be another store.
pub fn follow_remote(draft: &mut Draft<'_>, name: &str, remote: &Remote) -> Result<(), IndexError> {
    let has_moved = draft.remotes().stores.get(name).is_some_and(|before| before.endpoint != remote.endpoint);
    for bucket in draft.buckets() {
        let bucket = draft.term().bucket(bucket);
        let Some(link) = ReplicationLink::of(&bucket).filter(|link| link.other.remote == name) else { continue };
        let stored = draft.record(&key::bucket(Table::Replications, bucket.id))?;
        let mut linked = LinkedBucket::new(draft, (*bucket).clone(), link, stored);
        if has_moved && linked.link.role == SiteRole::Source {
            linked.start_over();
            linked.begin_round(PassCause::Start);
            linked.progress.revision += 1;
        }
        linked.store_with(draft, Some(remote));
    }
    Ok(())
}
