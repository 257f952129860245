//! Decides what sending would destroy at the other side, and whether that is proven to be older. Pure.
//!
//! A primary whose disks went back to an older state uses its log positions again, so a higher position alone never
//! proves that a version was removed. It does prove that a change came later, in either history.

use holdfast_wire::feed::{Change, ChangeKind};
use holdfast_wire::id::{GroupId, Seq, VersionId};
use holdfast_wire::lock::ObjectLock;
use holdfast_wire::object::Summary;
use holdfast_wire::replication::{Era, ShardHistory};

use crate::replication::protocol::SentStep;

/// An ordinary store reports times in whole seconds.
const STORE_RESOLUTION_MS: u64 = 1000;

/// Something that only the other side has, and that sending would destroy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// A standby's version is removed or replaced.
    Version(Summary),
    /// A standby's version stays, but this lock is shortened or lifted.
    Lock(Summary, ObjectLock),
    /// An ordinary bucket's current object is overwritten or deleted.
    Object {
        /// The version that it was copied from, if this bucket of this cluster has sent it.
        source: Option<Seq>,
        /// When it was written, by the store's clock.
        modified_ms: u64,
    },
    /// A version of an ordinary bucket is removed for good. This bucket of this cluster has copied it from the version
    /// with this sequence number and ETag.
    Copy { source: Seq, etag: String },
}

/// A reason why a loss is intended.
#[derive(Clone, Copy, Debug)]
pub enum Proof<'a> {
    /// A change of the same key in this bucket's history.
    Change(&'a Change),
    /// The version that is sent to an ordinary bucket.
    Replacement(&'a Summary),
    /// A standby is being repaired because changes were lost before this time, and the version fits the history of its
    /// shard. `joined_ms` is set until the standby has been complete once: what it had by then was named when it joined.
    Repair { before_ms: u64, joined_ms: Option<u64>, era: Era, history: &'a ShardHistory },
    /// An operator has seen the list of an ordinary bucket's objects up to this time, by the store's clock.
    Named { until_ms: u64 },
}

impl Loss {
    /// What a standby's version loses if it is made equal to `ours`, the record with the same sequence number.
    pub fn between(
        ours: Option<(&Summary, &ObjectLock)>,
        theirs: (&Summary, &ObjectLock),
        now_ms: u64,
    ) -> Option<Self> {
        let (summary, lock) = theirs;
        match ours.filter(|(ours, _)| is_same_write(ours, summary)) {
            Some((_, ours)) => (!lock.is_covered_by(ours, now_ms)).then(|| Self::Lock(summary.clone(), *lock)),
            None => Some(Self::Version(summary.clone())),
        }
    }

    /// What a step does to one version of the standby's key.
    pub fn in_step(step: &SentStep, theirs: (&Summary, &ObjectLock), now_ms: u64) -> Option<Self> {
        let (sent, summary) = (step.version().map(|sent| &sent.object), theirs.0);
        let is_replaced =
            sent.is_some_and(|it| it.summary.seq == summary.seq || it.summary.version() == summary.version());
        let is_removed = match step {
            SentStep::Newest(_) => Some(summary.seq) > sent.map(|it| it.summary.seq),
            SentStep::Older(_) => false,
            SentStep::Absent(id) => summary.version() == *id,
        };
        let ours = sent.map(|it| (&it.summary, &it.detail.lock));
        Self::between(ours, theirs, now_ms).filter(|_| is_replaced || is_removed)
    }

    /// The standby's version that it concerns.
    pub fn summary(&self) -> Option<&Summary> {
        match self {
            Self::Version(summary) | Self::Lock(summary, _) => Some(summary),
            Self::Object { .. } | Self::Copy { .. } => None,
        }
    }

    pub fn is_proven_by(&self, proof: Proof<'_>) -> bool {
        match (self, proof) {
            (_, Proof::Change(change)) => self.is_caused_by(change),
            (Self::Version(it) | Self::Lock(it, _), Proof::Repair { before_ms, joined_ms, era, history }) => {
                let is_before = |time_ms| it.seq.era() < era || it.modified_ms <= time_ms;
                is_before(before_ms) && (joined_ms.is_some_and(is_before) || !history.contradicts(it, era))
            }
            (Self::Object { source: Some(seq), .. }, Proof::Replacement(sent)) => *seq < sent.seq,
            (Self::Object { source: None, modified_ms }, Proof::Replacement(sent)) => {
                modified_ms.saturating_add(STORE_RESOLUTION_MS) <= sent.modified_ms
            }
            (Self::Object { modified_ms, .. }, Proof::Named { until_ms }) => *modified_ms <= until_ms,
            (Self::Version(_) | Self::Lock(..), Proof::Replacement(_) | Proof::Named { .. }) => false,
            (Self::Object { .. }, Proof::Repair { .. }) => false,
            (Self::Copy { .. }, Proof::Replacement(_) | Proof::Repair { .. } | Proof::Named { .. }) => false,
        }
    }

    /// A pass at a standby passes the gate before it records a difference, so that difference is a proof too. That of
    /// a rewrap, which has an ETag, is not.
    fn is_caused_by(&self, change: &Change) -> bool {
        use ChangeKind::{Completed, Copied, Covered, Expired, ExpiredCovered, Put, Removed};
        let (named, kind) = (change.version.unwrap_or(VersionId::Null), change.kind);
        let writes = matches!(kind, Put | Copied | Completed | Covered | ExpiredCovered);
        let removes = matches!(kind, Removed | Expired);
        let is_finding = kind.is_difference() && change.etag.is_empty();
        match self {
            Self::Version(it) => {
                // A lifecycle rule means only the object that it has evaluated, even if a later one has the same ID.
                let destroys = match kind {
                    _ if it.versioned => removes && change.etag == it.etag,
                    Expired => change.etag == it.etag,
                    // Changes from before format 4 do not name the replaced version.
                    ExpiredCovered => it.marker || change.etag.is_empty() || change.etag == it.etag,
                    _ => removes || writes,
                };
                named == it.version() && precedes(it.seq, change) && (destroys || is_finding)
            }
            Self::Lock(it, _) => {
                let amends = matches!(kind, ChangeKind::RetentionChanged | ChangeKind::LegalHoldChanged);
                named == it.version() && precedes(it.seq, change) && (amends || is_finding)
            }
            Self::Object { source: Some(seq), .. } => {
                let reaches = !matches!(named, VersionId::Of(removed) if removed < *seq);
                precedes(*seq, change) && (writes || removes && reaches)
            }
            Self::Object { source: None, modified_ms } => (writes || removes) && *modified_ms <= change.time_ms,
            Self::Copy { source, etag } => {
                kind == Removed && named == VersionId::Of(*source) && change.etag == *etag && precedes(*source, change)
            }
        }
    }
}

/// Two histories can give the same sequence number to different writes.
pub fn is_same_write(one: &Summary, other: &Summary) -> bool {
    (one.seq, one.modified_ms, one.size, &one.etag) == (other.seq, other.modified_ms, other.size, &other.etag)
}

/// Migrated versions have no position in a shard's log, and precede all changes.
fn precedes(seq: Seq, change: &Change) -> bool {
    seq.group == GroupId::ROOT || (seq.era(), seq.index) < (change.era, change.id.index)
}

#[cfg(test)]
mod tests {
    use holdfast_wire::object::Object;
    use holdfast_wire::placement::HashRange;
    use holdfast_wire::replication::Resumptions;

    use super::*;
    use crate::replication::compare::tests::{null, record};
    use crate::replication::protocol::{SentContent, SentVersion};
    use crate::replication::rules::tests::change;

    fn version(index: u64) -> Summary {
        record("k", index).summary
    }

    fn sent(summary: Summary) -> SentVersion {
        let object = Object { summary, ..Object::default() };
        SentVersion { object, content: SentContent::Known, damaged: false, data_key: None }
    }

    fn is_caused(loss: &Loss, kind: ChangeKind, index: u64, named: Option<VersionId>) -> bool {
        loss.is_proven_by(Proof::Change(&change(kind, "k", index, named)))
    }

    #[test]
    fn a_step_endangers_newer_versions_the_null_version_other_writes_and_locks() {
        let loses =
            |step: &SentStep, theirs: Summary| Loss::in_step(step, (&theirs, &ObjectLock::default()), 0).is_some();
        let newest = SentStep::Newest(Some(sent(version(5))));
        assert_eq!([4, 5, 6].map(|index| loses(&newest, version(index))), [false, false, true]);
        assert!(loses(&newest, Summary { modified_ms: 99, ..version(5) }), "another write at the same position");
        assert!(loses(&SentStep::Newest(None), version(1)));
        let older = SentStep::Older(sent(null("k", 5).summary));
        assert!(loses(&older, null("k", 2).summary) && !loses(&older, version(6)));
        let absent = SentStep::Absent(version(3).version());
        assert!(loses(&absent, version(3)) && !loses(&absent, version(4)));
        let held = ObjectLock { retention: None, legal_hold: Some(true) };
        assert_eq!(Loss::in_step(&newest, (&version(5), &held), 0), Some(Loss::Lock(version(5), held)));
    }

    #[test]
    fn only_its_own_removal_proves_that_a_version_is_gone() {
        let (loss, id) = (Loss::Version(version(5)), Some(version(5).version()));
        assert!(is_caused(&loss, ChangeKind::Removed, 9, id) && is_caused(&loss, ChangeKind::Expired, 9, id));
        assert!(!is_caused(&loss, ChangeKind::Put, 900, id));
        assert!(!is_caused(&loss, ChangeKind::Removed, 900, Some(version(4).version())));
        let other_write = Loss::Version(Summary { etag: "other".to_owned(), ..version(5) });
        assert!(!is_caused(&other_write, ChangeKind::Removed, 900, id));
    }

    #[test]
    fn only_a_clients_removal_of_that_very_version_proves_that_its_copy_may_go() {
        let (source, id) = (version(5).seq, Some(VersionId::Of(version(5).seq)));
        let loss = Loss::Copy { source, etag: String::new() };
        assert!(is_caused(&loss, ChangeKind::Removed, 9, id));
        assert!(!is_caused(&loss, ChangeKind::Expired, 9, id) && !is_caused(&loss, ChangeKind::Removed, 4, id));
        for other in [None, Some(VersionId::Null), Some(VersionId::Of(version(6).seq))] {
            assert!(!is_caused(&loss, ChangeKind::Removed, 9, other), "{other:?}");
        }
        assert!(!is_caused(&Loss::Copy { source, etag: "other".to_owned() }, ChangeKind::Removed, 9, id));
        assert!(!loss.is_proven_by(Proof::Named { until_ms: u64::MAX }));
        assert!(!loss.is_proven_by(Proof::Replacement(&version(9))));
    }

    #[test]
    fn only_a_later_write_or_delete_replaces_an_unversioned_object() {
        for loss in [Loss::Version(null("k", 5).summary), Loss::Object { source: Some(version(5).seq), modified_ms: 0 }]
        {
            assert!(is_caused(&loss, ChangeKind::Put, 6, None) && is_caused(&loss, ChangeKind::Removed, 6, None));
            assert!(!is_caused(&loss, ChangeKind::Put, 5, None) && !is_caused(&loss, ChangeKind::Removed, 4, None));
            assert!(!is_caused(&loss, ChangeKind::Tagged, 900, None));
        }
    }

    #[test]
    fn the_expiry_of_an_unversioned_object_does_not_remove_another() {
        let same = null("k", 5).summary;
        let other = Summary { etag: "other".to_owned(), ..same.clone() };
        assert_eq!([same, other].map(|it| is_caused(&Loss::Version(it), ChangeKind::Expired, 9, None)), [true, false]);
    }

    #[test]
    fn a_repair_covers_only_what_is_older_than_its_cause() {
        let covers = |before_ms, started_ms, era, last| {
            let joined_ms = Some(started_ms);
            let history = &ShardHistory { range: HashRange::ALL, last, resumptions: Resumptions::default() };
            Loss::Version(version(5)).is_proven_by(Proof::Repair { before_ms, joined_ms, era: Era(era), history })
        };
        assert_eq!([covers(5, 0, 0, 9), covers(4, 0, 0, 9), covers(4, 0, 1, 9)], [true, false, true]);
        // The shard has never reached the version's position.
        assert_eq!([covers(5, 4, 0, 4), covers(5, 5, 0, 4), covers(5, 4, 1, 4)], [false, true, true]);
    }

    #[test]
    fn once_a_standby_was_complete_old_eras_and_old_times_must_fit_the_history_too() {
        let covers = |joined_ms, resumed_in, era| {
            let mut history = ShardHistory { range: HashRange::ALL, last: 9, resumptions: Resumptions::default() };
            history.resumptions.resume(Era(resumed_in), 4, 6);
            let repair = Proof::Repair { before_ms: 9, joined_ms, era: Era(era), history: &history };
            Loss::Version(version(5)).is_proven_by(repair)
        };
        assert_eq!([covers(Some(5), 0, 0), covers(None, 0, 0)], [true, false], "a lost rename keeps its time");
        assert_eq!([covers(Some(0), 0, 2), covers(None, 0, 2)], [true, false], "a failback has no pass");
        assert!(covers(None, 2, 2), "a rebuilt site has not written the versions of era 0");
    }

    #[test]
    fn a_rewrap_or_the_expiry_of_a_suspended_version_does_not_replace_another() {
        let loss = Loss::Version(Summary { etag: "newer".to_owned(), ..null("k", 5).summary });
        let proves = |kind, etag: &str| {
            loss.is_proven_by(Proof::Change(&Change { etag: etag.to_owned(), ..change(kind, "k", 9, None) }))
        };
        assert_eq!(["", "older"].map(|etag| proves(ChangeKind::Differs, etag)), [true, false]);
        assert_eq!(["newer", "older"].map(|etag| proves(ChangeKind::ExpiredCovered, etag)), [true, false]);
    }

    #[test]
    fn a_foreign_object_goes_only_if_it_is_older_or_was_named() {
        let loss = Loss::Object { source: None, modified_ms: 2000 };
        assert_eq!([2999, 3000].map(|ms| loss.is_proven_by(Proof::Replacement(&version(ms)))), [false, true]);
        assert_eq!([1999, 2000].map(|until_ms| loss.is_proven_by(Proof::Named { until_ms })), [false, true]);
        assert!(!is_caused(&loss, ChangeKind::Removed, 900, None));
        let found = Change { time_ms: 9000, ..change(ChangeKind::Differs, "k", 900, None) };
        assert!(!loss.is_proven_by(Proof::Change(&found)));
    }
}
