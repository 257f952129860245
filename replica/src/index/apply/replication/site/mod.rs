//! Root group: a pair of sites. [`switch`] changes the roles and [`adopt`] takes a snapshot, both together with the
//! [`members`], in one entry. [`guard`] reviews what every other command does to replicated state.

mod adopt;
pub mod guard;
mod holds;
mod members;
mod pages;
mod report;
mod switch;
mod term;

use holdfast_wire::id::ClusterId;
use holdfast_wire::identity::{AccessKey, IdentityChange, IdentityRefusal};
use holdfast_wire::remote::{Remote, RemoteRefusal};
use holdfast_wire::replication::{Era, PairScope, SiteRole};
use holdfast_wire::request::RootRefusal;
use holdfast_wire::site::{
    PATTERNS_MAX, SiteChange, SiteCheckState, SiteConfirmation, SiteJobLease, SiteLink, SitePeer, SiteProgress,
    SiteRefusal, SiteScope,
};

use super::witness;
use crate::index::IndexError;
use crate::index::apply::Draft;
use crate::index::command::CommandOutcome;

/// The length of the longest name that a pattern can match, in characters.
const PATTERN_LEN_MAX: usize = 128;

/// Why a change ends early.
enum SiteError {
    Refused(RootRefusal),
    Failed(IndexError),
}

impl From<RootRefusal> for SiteError {
    fn from(refusal: RootRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<SiteRefusal> for SiteError {
    fn from(refusal: SiteRefusal) -> Self {
        Self::Refused(RootRefusal::Site(refusal))
    }
}

impl From<IndexError> for SiteError {
    fn from(error: IndexError) -> Self {
        Self::Failed(error)
    }
}

type Decision = Result<(), SiteError>;

/// The link while an entry changes it.
struct LinkedSite<'d, 'a> {
    draft: &'d mut Draft<'a>,
    link: SiteLink,
    progress: SiteProgress,
}

pub fn change(draft: &mut Draft<'_>, change: SiteChange) -> Result<CommandOutcome, IndexError> {
    let decided = decide(draft, change).map(|()| CommandOutcome::Done);
    conclude(draft, decided)
}

/// A refusal discards what the entry has changed so far.
fn conclude(draft: &mut Draft<'_>, decided: Result<CommandOutcome, SiteError>) -> Result<CommandOutcome, IndexError> {
    match decided {
        Ok(outcome) => Ok(outcome),
        Err(SiteError::Refused(refusal)) => {
            draft.start_over();
            Ok(CommandOutcome::RootRefused(refusal))
        }
        Err(SiteError::Failed(error)) => Err(error),
    }
}

fn decide(draft: &mut Draft<'_>, change: SiteChange) -> Decision {
    let link = match (draft.site(), &change) {
        (Some(link), _) => link.clone(),
        (None, SiteChange::Accept { remote, key } | SiteChange::Start { remote, key, .. }) => {
            SiteLink::new(remote.clone(), key.clone(), draft.place.now_ms)
        }
        (None, SiteChange::Stop { .. } | SiteChange::Sync) => return Ok(()),
        (None, _) => return Err(SiteRefusal::NotPaired.into()),
    };
    let mut site = LinkedSite::new(draft, link);
    match change {
        SiteChange::Stop { force } => return site.stop(force),
        SiteChange::Accept { remote, key } => site.connect(remote, key),
        SiteChange::Start { remote, key, scope, standby } => site.start(remote, key, scope, standby),
        SiteChange::SetScope(scope) => site.require(&[SiteRole::Primary]).and_then(|()| site.set_scope(scope)),
        SiteChange::ExcludeHere(pattern) => site.exclude_here(pattern),
        SiteChange::Save(lease) => site.save(lease),
        SiteChange::SaveCheck(check) => site.save_check(*check),
        SiteChange::Meet { report, offer } => site.meet(report, offer),
        SiteChange::Confirm(confirmation) => site.confirm(confirmation).map(|()| site.set_paged(false)),
        SiteChange::ConfirmPages { confirmation, was_awaited } => site.confirm_pages(confirmation, was_awaited),
        SiteChange::Recall { era, heard_ms } => site.recall(era, heard_ms),
        SiteChange::Vouch { report, index } => site.vouch(report, index),
        SiteChange::HearReport { from, report } => site.hear_report(from, report),
        SiteChange::ConfirmReport { standby, era, time_ms } => site.confirm_report(standby, era, time_ms),
        SiteChange::AwaitCopies => site.await_copies(),
        SiteChange::SetCopies { standby, partners } => site.set_copies(standby, partners),
        SiteChange::Stage(page) => site.stage(*page),
        SiteChange::AdoptPages(paged) => site.adopt_pages(*paged),
        SiteChange::Hear { from, version, read_ms } => site.hear(from, version, read_ms),
        SiteChange::Adopt(adoption) => site.adopt(*adoption),
        SiteChange::Release { from, complete_ms } => site.release(from, &complete_ms),
        SiteChange::EndHolds(names) => site.end_holds(names),
        SiteChange::BeginDemote => site.begin_demote(),
        SiteChange::CancelDemote { until_ms } => site.cancel_demote(until_ms),
        SiteChange::EndDemote { until_ms } => site.end_demote(until_ms),
        SiteChange::Grant { to, era } => site.grant(to, era),
        SiteChange::Promote { from, to, granted } => site.promote(from, to, granted),
        SiteChange::Fence => site.require(&[SiteRole::Standby, SiteRole::Fenced]).and_then(|()| site.fence()),
        SiteChange::Reseal { expect, sealed } => site.reseal(expect, sealed),
        SiteChange::Sync => Ok(()),
    }?;
    site.store();
    Ok(())
}

impl<'d, 'a> LinkedSite<'d, 'a> {
    fn new(draft: &'d mut Draft<'a>, link: SiteLink) -> Self {
        let progress = draft.site_progress().clone();
        Self { draft, link, progress }
    }

    fn store(self) {
        self.draft.put_site_progress(self.progress);
        if self.draft.site() != Some(&self.link) {
            self.draft.put_site(Some(self.link));
        }
    }

    fn cluster(&self) -> ClusterId {
        self.draft.cluster().unwrap_or_default()
    }

    fn now_ms(&self) -> u64 {
        self.draft.place.now_ms
    }

    fn require(&self, roles: &[SiteRole]) -> Decision {
        match self.link.role {
            _ if self.link.is_waiting() => Err(SiteRefusal::Waiting.into()),
            role if roles.contains(&role) => Ok(()),
            role => Err(SiteRefusal::Role(role).into()),
        }
    }

    fn require_partner(&self, cluster: ClusterId) -> Decision {
        if self.link.partner == Some(cluster) { Ok(()) } else { Err(SiteRefusal::OtherPartner.into()) }
    }

    /// Makes a new version of the settings.
    fn touch(&mut self) {
        if self.link.role.sends() && self.link.is_in_sync() {
            self.link.complete_ms = Some(self.now_ms());
        }
        self.link.changed = self.draft.place.position.index;
    }

    fn start(&mut self, remote: String, key: String, scope: SiteScope, standby: SitePeer) -> Decision {
        if !self.link.is_waiting() {
            return Err(SiteRefusal::Paired.into());
        }
        if standby.cluster == self.cluster() {
            return Err(SiteRefusal::SameCluster.into());
        }
        if !standby.is_waiting() {
            return Err(SiteRefusal::NotWaiting.into());
        }
        self.connect(remote, key)?;
        self.take_role(SiteRole::Primary);
        (self.link.partner, self.link.era, self.link.odd) = (Some(standby.cluster), Era::default(), false);
        self.set_scope(scope)
    }

    fn connect(&mut self, remote: String, key: String) -> Decision {
        if !self.draft.remotes().stores.get(&remote).is_some_and(Remote::is_store) {
            return Err(RootRefusal::Remote(RemoteRefusal::NoSuch(remote)).into());
        }
        let is_new = (&remote, &key) != (&self.link.remote, &self.link.key);
        (self.link.remote, self.link.key) = (remote.clone(), key.clone());
        // A waiting site learns from its first snapshot which users are local.
        if !self.link.is_waiting() {
            self.check_key(&self.link.scope)?;
        }
        if !is_new {
            return Ok(());
        }
        self.touch();
        self.update_members(|linked, _| {
            (linked.link.other.remote, linked.link.key) = (remote.clone(), key.clone());
            Ok(())
        })
    }

    /// A replicated key would be removed or replaced by the site that uses it.
    fn check_key(&self, scope: &SiteScope) -> Decision {
        match self.draft.identities().keys.get(&self.link.key) {
            Some(key) if !scope.is_local(&key.user) => Err(SiteRefusal::KeyNotLocal(self.link.key.clone()).into()),
            _ => Ok(()),
        }
    }

    fn set_scope(&mut self, scope: SiteScope) -> Decision {
        check_patterns(&scope)?;
        self.check_key(&scope)?;
        if let Some(crossing) = scope.crossing(self.draft.identities()).into_iter().next() {
            return Err(SiteRefusal::Crosses(crossing).into());
        }
        if scope != self.link.scope {
            self.touch();
            self.link.scope = scope;
        }
        for (bucket, _) in self.members() {
            if self.link.scope.excludes(bucket.name.as_str()) {
                self.unpair(&bucket, false)?;
            }
        }
        self.pair_all()
    }

    fn exclude_here(&mut self, pattern: String) -> Decision {
        self.require(&[SiteRole::Fenced])?;
        self.link.scope.excluded.insert(pattern);
        check_patterns(&self.link.scope)
    }

    fn stop(mut self, force: bool) -> Decision {
        if !self.link.takes_changes() && !force {
            return Err(SiteRefusal::Role(self.link.role).into());
        }
        self.require_no_holds()?;
        for (bucket, _) in self.members() {
            self.unpair(&bucket, force)?;
        }
        self.clear_stage()?;
        witness::clear(self.draft, PairScope::Site)?;
        self.draft.put_site_progress(SiteProgress::default());
        self.draft.put_site(None);
        Ok(())
    }

    fn save(&mut self, lease: SiteJobLease) -> Decision {
        if lease.revision != self.link.job.revision + 1 || !self.link.role.sends() {
            return Err(RootRefusal::Changed.into());
        }
        self.link.job = lease;
        Ok(())
    }

    fn save_check(&mut self, check: SiteCheckState) -> Decision {
        if check.revision != self.link.check.revision + 1 || !self.link.role.sends() {
            return Err(RootRefusal::Changed.into());
        }
        self.link.check = check;
        Ok(())
    }

    fn confirm(&mut self, SiteConfirmation { standby, version, read_ms, partners }: SiteConfirmation) -> Decision {
        self.require(&[SiteRole::Primary, SiteRole::Demoting])?;
        self.require_partner(standby)?;
        if version.era != self.link.era || version > self.link.version() {
            return Err(SiteRefusal::EraOver(version.era).into());
        }
        if Some(version) < self.link.adopted {
            return Ok(());
        }
        // What another standby has heard stays known until now, in case that one returns with less.
        if self.link.adopted.is_none() {
            self.progress.forget_reports();
        }
        (self.link.adopted, self.link.contact_ms) = (Some(version), Some(self.now_ms()));
        self.link.complete_ms = self.link.complete_ms.max(Some(read_ms));
        partners.into_iter().try_for_each(|(bucket, copy)| self.set_partner(bucket, standby, copy))
    }

    fn reseal(&mut self, expect: u64, sealed: Vec<(String, Vec<u8>)>) -> Decision {
        let before = self.draft.identities();
        if before.version != expect {
            return Err(RootRefusal::Identity(IdentityRefusal::Moved).into());
        }
        let renew = |(id, sealed): (String, Vec<u8>)| {
            let key = AccessKey { sealed, ..before.keys.get(&id)?.clone() };
            Some(IdentityChange::Key(id, Some(key)))
        };
        self.change_identities(sealed.into_iter().filter_map(renew).collect())
    }

    fn change_identities(&mut self, changes: Vec<IdentityChange>) -> Decision {
        if !changes.is_empty() {
            self.draft.change_identities(changes, true).map_err(RootRefusal::Identity)?;
        }
        Ok(())
    }
}

fn check_patterns(SiteScope { excluded, local }: &SiteScope) -> Decision {
    let fits = |pattern: &String| (1..=PATTERN_LEN_MAX).contains(&pattern.chars().count());
    match [excluded, local].iter().all(|patterns| patterns.len() <= PATTERNS_MAX && patterns.iter().all(fits)) {
        true => Ok(()),
        false => Err(SiteRefusal::BadPatterns.into()),
    }
}
