//! Decides which versions are named when a fenced bucket is compared with the new primary. Pure.

use holdfast_wire::id::{ObjectKey, VersionId};
use holdfast_wire::lock::{LockMode, ObjectLock};
use holdfast_wire::replication::{Era, ListedRecord};

use crate::replication::gate::proof::is_same_write;

/// How a version differs between the sites, and so what rejoining does to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DivergenceKind {
    /// It will be removed.
    OnlyHere,
    /// Its tags, lock or ACL will be replaced by the primary's.
    Differs,
    /// It predates the primary's promotion and was deleted here, or lost in a restore. It will come back.
    OnlyThere,
}

/// A version or delete marker in which the sites differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DivergentVersion {
    pub kind: DivergenceKind,
    /// This site's record, unless only the other has one.
    pub record: ListedRecord,
    /// Whether it was written after the sites were last known to be equal; `None` if that time is unknown.
    pub after_complete: Option<bool>,
    /// Whether this site's version has a legal hold or an active retention.
    pub locked: bool,
    /// The end of a compliance retention that the primary cannot remove or shorten, in Unix milliseconds.
    pub retained_until_ms: Option<u64>,
}

impl DivergentVersion {
    /// Whether this site has an object that rejoining removes or changes.
    pub fn is_keepable(&self) -> bool {
        self.kind != DivergenceKind::OnlyThere && !self.record.summary.marker
    }
}

/// The numbers of named versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DivergenceTotals {
    pub named: u64,
    pub locked: u64,
    pub first_locked: Option<(ObjectKey, VersionId)>,
    /// Versions that the primary cannot remove or change, because of their compliance retention.
    pub retained: u64,
}

impl DivergenceTotals {
    pub(super) fn add(&mut self, version: &DivergentVersion) {
        self.named += 1;
        self.retained += u64::from(version.retained_until_ms.is_some());
        if version.locked {
            self.locked += 1;
            self.first_locked.get_or_insert_with(|| (version.record.key.clone(), version.record.summary.version()));
        }
    }
}

/// What is known about the two sites. Times are Unix milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct DivergenceRule {
    /// Whether this site takes the odd eras.
    pub odd: bool,
    pub primary_era: Era,
    pub complete_ms: Option<u64>,
    pub now_ms: u64,
}

impl DivergenceRule {
    /// Compares the two records at one position; `None` if rejoining loses nothing there.
    pub fn compare(&self, ours: Option<ListedRecord>, theirs: Option<ListedRecord>) -> Option<DivergentVersion> {
        // After a rollback, the primary may have another write at this position, whose retention extends nothing.
        let same =
            ours.as_ref().zip(theirs.as_ref()).filter(|(ours, theirs)| is_same_write(&ours.summary, &theirs.summary));
        let their_retention = same.and_then(|(_, theirs)| theirs.lock.retention);
        let (kind, record) = match (ours, theirs) {
            (Some(ours), None) => (DivergenceKind::OnlyHere, ours),
            (Some(ours), Some(theirs)) if ours.digest != theirs.digest => (DivergenceKind::Differs, ours),
            (None, Some(theirs)) if self.could_have_had(theirs.summary.seq.era()) => {
                (DivergenceKind::OnlyThere, theirs)
            }
            _ => return None,
        };
        let lock = if kind == DivergenceKind::OnlyThere { ObjectLock::default() } else { record.lock };
        let retained = lock.retention.filter(|retention| {
            retention.mode == LockMode::Compliance && !lock.may_become(their_retention, self.now_ms, true)
        });
        Some(DivergentVersion {
            kind,
            after_complete: self.complete_ms.map(|complete_ms| record.summary.modified_ms >= complete_ms),
            locked: lock.holds(self.now_ms, false),
            retained_until_ms: retained.map(|retention| retention.until_ms),
            record,
        })
    }

    /// Versions of the primary's present era are simply new. Any earlier one may have been deleted at this site.
    fn could_have_had(&self, era: Era) -> bool {
        era < self.primary_era || era.is_odd() == self.odd
    }
}
