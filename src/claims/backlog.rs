//! What the watches have reported, and which claims are due for a look. A bound claim is not due until it changes, also
//! after a restart or a new list, so it causes no requests of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::access;
use super::claim::{Claim, ClaimId, Phase};
use super::class::Class;
use super::kubernetes::Kind;
use super::metrics::ClaimCounts;
use super::problem::Remedy;
use super::record::Record;
use crate::config::ClaimsConfig;

/// The delay before a retry doubles from the first to the last.
const FIRST_DELAY: Duration = Duration::from_millis(250);
const LAST_DELAY: Duration = Duration::from_secs(600);
/// Kubernetes keeps an Event for an hour, after which a lasting problem gets a new one.
const EVENT_RENEWAL: Duration = Duration::from_secs(61 * 60);

/// A look at one claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    pub claim: ClaimId,
    /// The number of looks in a row that have not reached the goal.
    attempts: u32,
    /// Whether to look even if the claim seems to be settled.
    is_forced: bool,
}

pub struct Backlog {
    provisioner: String,
    label: String,
    /// Claims and this provisioner's records, by the claim's UID.
    pub claims: BTreeMap<String, Claim>,
    pub records: BTreeMap<String, Record>,
    pub classes: BTreeMap<String, Class>,
    /// The kinds that have not been listed yet. No job starts before all are.
    unlisted: BTreeSet<Kind>,
    /// The error of each watch that is failing.
    broken: BTreeMap<Kind, String>,
    /// Jobs by UID, and their UIDs by due time.
    jobs: BTreeMap<String, (Instant, Job)>,
    order: BTreeSet<(Instant, String)>,
    /// The UIDs of the jobs that wait for this site's promotion.
    parked: BTreeSet<String>,
    errors: u64,
    /// Whether a list has arrived since the keys were last compared with the claims.
    is_key_check_due: bool,
    /// The IDs of the access keys that had no claim at that time.
    orphaned_keys: BTreeSet<String>,
}

impl Backlog {
    pub fn new(config: &ClaimsConfig) -> Self {
        Self {
            provisioner: config.provisioner.clone(),
            label: config.label(),
            claims: BTreeMap::new(),
            records: BTreeMap::new(),
            classes: BTreeMap::new(),
            unlisted: [Kind::Claims, Kind::Records, Kind::Classes].into(),
            broken: BTreeMap::new(),
            jobs: BTreeMap::new(),
            order: BTreeSet::new(),
            parked: BTreeSet::new(),
            errors: 0,
            is_key_check_due: false,
            orphaned_keys: BTreeSet::new(),
        }
    }

    pub fn put_claim(&mut self, claim: Claim, now: Instant) {
        let id = claim.id.clone();
        let digest = claim.digest;
        let before = self.claims.insert(id.uid.clone(), claim).map(|before| before.digest);
        if before != Some(digest) {
            self.add(id, before.is_some(), now);
        }
    }

    pub fn remove_claim(&mut self, uid: &str, now: Instant) {
        if let Some(claim) = self.claims.remove(uid) {
            self.add(claim.id, false, now);
        }
    }

    pub fn put_record(&mut self, record: Record, now: Instant) {
        if record.provisioner != self.provisioner {
            return;
        }
        let (id, deletes) = (record.claim.clone(), record.deletes);
        let is_news = match self.records.insert(id.uid.clone(), record) {
            Some(before) => before.deletes != deletes,
            None => !self.claims.contains_key(&id.uid),
        };
        if is_news {
            self.add(id, false, now);
        }
    }

    pub fn put_class(&mut self, class: Class, now: Instant) {
        if self.classes.get(&class.name) != Some(&class) {
            let waiting = self.claims.values().filter(|claim| claim.class == class.name && !claim.is_bound());
            for id in waiting.map(|claim| claim.id.clone()).collect::<Vec<_>>() {
                self.add(id, false, now);
            }
            self.classes.insert(class.name.clone(), class);
        }
    }

    /// Whether a class gives access to the bucket of this name, or has done so for a claim that may still have its key.
    pub fn shares(&self, bucket: &str) -> bool {
        let classes = self.classes.values().filter(|class| class.provisioner == self.provisioner);
        let mut named = classes.filter_map(|class| class.parameters.as_ref().ok()?.bucket.as_deref());
        let mut granted = self.records.values().filter(|it| it.is_shared && it.phase != Some(Phase::Released));
        named.any(|name| name == bucket) || granted.any(|record| record.bucket == bucket)
    }

    /// Follows a list, which may show an earlier state than the watches did. Every claim that is not settled gets a job.
    pub fn review(&mut self, now: Instant) {
        let ids = self.claims.values().map(|claim| &claim.id).chain(self.records.values().map(|record| &record.claim));
        let unsettled = ids.filter(|id| !self.jobs.contains_key(&id.uid) && self.needs(&id.uid, false));
        for id in unsettled.cloned().collect::<Vec<_>>() {
            self.add(id, false, now);
        }
        self.is_key_check_due = true;
    }

    /// Whether to call [`check_keys`](Self::check_keys). While a watch is failing, a claim could be missing here.
    pub fn is_key_check_due(&self) -> bool {
        self.is_key_check_due && self.waiting().is_none()
    }

    /// Compares access keys, given as ID and user, with the claims. Returns those that are newly found to have none.
    ///
    /// A key is revoked only if a record shows that it was this provisioner's. Any other may belong to a claim in another
    /// Kubernetes cluster that uses the same Holdfast, or its other site.
    pub fn check_keys(&mut self, keys: Vec<(String, String)>, now: Instant) -> Vec<(String, String)> {
        let mut orphaned = Vec::new();
        for (key, user) in keys {
            let Some(uid) = access::claim_uid(&user).filter(|uid| !self.claims.contains_key(*uid)) else { continue };
            match self.records.get(uid).map(|record| record.claim.clone()) {
                Some(_) if self.jobs.contains_key(uid) => {}
                Some(claim) => self.add(claim, true, now),
                None => orphaned.push((key, user)),
            }
        }

        let known = std::mem::replace(&mut self.orphaned_keys, orphaned.iter().map(|(key, _)| key.clone()).collect());
        self.is_key_check_due = false;
        orphaned.retain(|(key, _)| !known.contains(key));
        orphaned
    }

    /// Notes that a kind has been listed and is being watched.
    pub fn watching(&mut self, kind: Kind) {
        self.unlisted.remove(&kind);
        self.broken.remove(&kind);
    }

    /// Notes that a watch has failed. Returns whether it worked before.
    pub fn watch_failed(&mut self, kind: Kind, error: String) -> bool {
        self.broken.insert(kind, error).is_none()
    }

    /// Why a change could go unnoticed.
    pub fn waiting(&self) -> Option<String> {
        let broken = self.broken.iter().map(|(kind, error)| format!("cannot watch {}: {error}", kind.plural()));
        broken.chain(self.unlisted.iter().map(|kind| format!("{} have not been listed yet", kind.plural()))).next()
    }

    fn add(&mut self, claim: ClaimId, is_forced: bool, now: Instant) {
        // A job that is due already keeps its place.
        let (due, was_forced) =
            self.remove(&claim.uid).map_or((now, false), |(due, job)| (due.min(now), job.is_forced));
        self.insert(due, Job { claim, attempts: 0, is_forced: is_forced || was_forced });
    }

    fn insert(&mut self, due: Instant, job: Job) {
        self.order.insert((due, job.claim.uid.clone()));
        self.jobs.insert(job.claim.uid.clone(), (due, job));
    }

    fn remove(&mut self, uid: &str) -> Option<(Instant, Job)> {
        let (due, job) = self.jobs.remove(uid)?;
        self.order.remove(&(due, uid.to_owned()));
        self.parked.remove(uid);
        Some((due, job))
    }

    /// When the next job is due.
    pub fn next_due(&self) -> Option<Instant> {
        self.order.first().filter(|_| self.unlisted.is_empty()).map(|(due, _)| *due)
    }

    /// Takes the oldest job that is due and has something to do.
    pub fn take(&mut self, now: Instant) -> Option<Job> {
        while self.next_due()? <= now {
            let (_, uid) = self.order.first()?.clone();
            let (_, job) = self.remove(&uid)?;
            if self.needs(&uid, job.is_forced) {
                return Some(job);
            }
        }
        None
    }

    fn needs(&self, uid: &str, is_forced: bool) -> bool {
        match (self.claims.get(uid), self.records.get(uid)) {
            (None, None) => false,
            (None, Some(record)) => {
                let is_protected = record.metadata.as_ref().is_some_and(|it| it.has_finalizer());
                is_forced || record.phase != Some(Phase::Released) || is_protected
            }
            (Some(claim), None) => {
                let may_be_ours = self.classes.get(&claim.class).is_none_or(|it| it.provisioner == self.provisioner);
                claim.label == self.label || (may_be_ours && !claim.is_bound())
            }
            (Some(claim), Some(record)) => {
                let has_quota = claim.quota.as_ref().is_ok_and(|quota| record.quota(*quota) == record.applied);
                let is_protected = claim.metadata.has_finalizer() && !claim.metadata.is_deleting;
                is_forced || !(claim.is_bound() && has_quota && is_protected && record.has_claim_in_state)
            }
        }
    }

    /// Schedules another look at a claim that has not reached its goal, unless it has changed in the meantime.
    pub fn postpone(&mut self, job: Job, remedy: Remedy, now: Instant) {
        if let Some((_, next)) = self.jobs.get_mut(&job.claim.uid) {
            next.is_forced = true;
            return;
        }
        let delay = match remedy {
            Remedy::Retry => FIRST_DELAY.saturating_mul(2_u32.saturating_pow(job.attempts)).min(LAST_DELAY),
            Remedy::Edit | Remedy::Promotion => EVENT_RENEWAL,
        };
        self.parked.extend((remedy == Remedy::Promotion).then(|| job.claim.uid.clone()));
        self.insert(now + delay, Job { attempts: job.attempts.saturating_add(1), is_forced: true, ..job });
    }

    pub fn count_error(&mut self) {
        self.errors += 1;
    }

    pub fn awaits_promotion(&self) -> bool {
        !self.parked.is_empty()
    }

    /// Makes the jobs due that have waited for this site's promotion.
    pub fn promoted(&mut self, now: Instant) {
        for uid in std::mem::take(&mut self.parked) {
            if let Some((_, job)) = self.remove(&uid) {
                self.insert(now, job);
            }
        }
    }

    pub fn counts(&self) -> ClaimCounts {
        let mut counts = ClaimCounts {
            is_watching: self.waiting().is_none(),
            errors: self.errors,
            orphaned_keys: self.orphaned_keys.len() as u64,
            ..Default::default()
        };
        for (uid, claim) in &self.claims {
            let has_own_class = self.classes.get(&claim.class).is_some_and(|it| it.provisioner == self.provisioner);
            let count = match claim.phase {
                _ if !self.records.contains_key(uid) && (claim.is_bound() || !has_own_class) => continue,
                _ if claim.metadata.is_deleting => &mut counts.deleting,
                Some(Phase::Bound) => &mut counts.bound,
                Some(Phase::Failed) => &mut counts.failed,
                _ => &mut counts.pending,
            };
            *count += 1;
        }
        counts
    }
}
