//! Stores a primary's versions under their own sequence numbers, and removes those that the primary lacks.
//!
//! The primary decides about governance retentions and legal holds, because it could lift them anyway. It cannot remove,
//! replace or release what a compliance retention holds here, nor replace the data of a version if the standby has a
//! history.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::deleted::DeletionCause;
use holdfast_wire::encryption::{KmsChoice, SealedBy};
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::format::LIFECYCLE_FORMAT;
use holdfast_wire::id::{ObjectKey, Seq, VersionId};
use holdfast_wire::lock::ObjectLock;
use holdfast_wire::object::{Detail, Object, Piece};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{
    Era, ReplicaContent, ReplicaRefusal, ReplicaStep, ReplicaVersion, ReplicaWrite, ReplicationLink,
};
use holdfast_wire::request::{Refusal, WriteOutcome};

use super::{done, marks, timeline};
use crate::index::apply::object::{stored, take_body};
use crate::index::apply::version::{self, LocatedVersion};
use crate::index::apply::{ApplyError, Draft, copy, feed, held, history, lock, multipart, undelete};
use crate::index::rows::read;
use crate::index::{IndexError, key, record};

/// The maximum number of noncurrent versions that one write removes.
const BATCH_SIZE: usize = 500;

impl From<ReplicaRefusal> for ApplyError {
    fn from(refusal: ReplicaRefusal) -> Self {
        Refusal::Replica(refusal).into()
    }
}

/// Applies one step. The caller must discard the draft's changes if it is rejected.
pub(in crate::index::apply) fn apply(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    write: ReplicaWrite,
) -> Result<WriteOutcome, ApplyError> {
    held(draft, bucket, &write.key)?;
    if let ReplicaStep::Moved { seq, lock } = &write.step {
        return super::moved::remove(draft, bucket, &write.key, *seq, lock);
    }
    check_sender(bucket, &write)?;
    marks::advance(draft, &write)?;
    timeline::extend(draft);
    let mut key = StandbyKey { draft, bucket, key: &write.key };
    let newest = match write.step {
        ReplicaStep::Newest(version) => version.map(|version| key.store(version)).transpose()?,
        ReplicaStep::Older(version) => {
            if key.newest()?.is_none_or(|newest| newest.object.summary.seq <= version.object.summary.seq) {
                return Err(ReplicaRefusal::Stale.into());
            }
            return Ok(stored(bucket, key.store(version)?));
        }
        ReplicaStep::Absent(id) => {
            if let Some(found) = version::find(key.draft, bucket.id, key.key, id)? {
                key.remove(&found)?;
            }
            return Ok(done(draft));
        }
        ReplicaStep::Moved { .. } => unreachable!("a move is applied before the checks of the sender"),
    };
    Ok(match key.remove_above(newest.as_ref().map(|object| object.summary.seq))? {
        true => newest.map_or_else(|| done(draft), |object| stored(bucket, object)),
        false => WriteOutcome::Deleted { seq: draft.place.seq(), keys: Vec::new() },
    })
}

fn check_sender(bucket: &Bucket, write: &ReplicaWrite) -> Result<(), ReplicaRefusal> {
    let era = if PlantedBug::EraUnchecked.is_planted() { write.as_of.era } else { Era::of(bucket) };
    if write.as_of.era < era {
        return Err(ReplicaRefusal::EraOver);
    }
    let is_partner = ReplicationLink::of(bucket).is_some_and(|link| link.partner == Some(write.from))
        || PlantedBug::SalvageReplicated.is_planted();
    let fits_settings = write.version().is_none_or(|ReplicaVersion { object: Object { summary, detail }, .. }| {
        let needs_versioning = summary.versioned || summary.marker;
        summary.seq.era() <= era
            && !(needs_versioning && bucket.versioning() == Versioning::Off)
            && (detail.lock == ObjectLock::default() || bucket.configuration.lock.is_some())
    });
    if is_partner && write.as_of.era == era && fits_settings { Ok(()) } else { Err(ReplicaRefusal::Unannounced) }
}

/// One key of a standby.
struct StandbyKey<'a, 'b> {
    draft: &'a mut Draft<'b>,
    bucket: &'a Bucket,
    key: &'a ObjectKey,
}

impl StandbyKey<'_, '_> {
    fn newest(&self) -> Result<Option<LocatedVersion>, IndexError> {
        version::newest(self.draft, self.bucket.id, self.key)
    }

    fn store(&mut self, ReplicaVersion { mut object, content, damaged }: ReplicaVersion) -> Result<Object, ApplyError> {
        let (bucket, key, seq) = (self.bucket.id, self.key, object.summary.seq);
        let known = version::find_by_seq(self.draft, bucket, key, seq)?;
        if let Some(known) = &known {
            if !damaged && has_same_data(&known.object, &object) {
                return self.amend(known, object.detail, &content);
            }
            self.check_removable(&known.object)?;
            if history::is_on(self.draft, bucket) && !known.object.summary.marker {
                return Err(Refusal::HeldByHistory.into());
            }
            version::remove(self.draft, bucket, key, known)?;
        }
        match self.in_history(seq)? {
            Some(retained) => self.revive(&mut object, retained, &content)?,
            None => object.detail.pieces = self.take_content(&object, content)?,
        }
        if !object.summary.versioned
            && let Some(replaced) = version::find(self.draft, bucket, key, VersionId::Null)?
        {
            self.discard(&replaced, DeletionCause::Overwritten)?;
        }
        // A version must not be live and retained at once, since its next removal would retain it twice.
        undelete::forget_one(self.draft, bucket, key, seq)?;
        let object = version::put_in_order(self.draft, bucket, key, object)?;
        let kind = match (object.summary.marker, object.detail.parts.is_empty()) {
            (true, _) => ChangeKind::Covered,
            (false, true) => ChangeKind::Put,
            (false, false) => ChangeKind::Completed,
        };
        if known.is_none() {
            feed::record(self.draft, self.bucket, kind, key, &object);
        }
        Ok(object)
    }

    /// The removed version with this sequence number that the history holds.
    fn in_history(&self, seq: Seq) -> Result<Option<Object>, IndexError> {
        if !history::is_on(self.draft, self.bucket.id) {
            return Ok(None);
        }
        let retained = self.draft.deleted_at(&key::deleted(self.bucket.id, self.key.as_str().as_bytes(), seq))?;
        Ok(retained.filter(|(leaving, _)| leaving.in_history).map(|(_, object)| object))
    }

    /// Gives a version that is sent again the data and the data key that the history holds, and drops what was sent. The
    /// sender only claims that they are the same.
    fn revive(&mut self, object: &mut Object, retained: Object, content: &ReplicaContent) -> Result<(), ApplyError> {
        if !has_same_data(&retained, object) {
            return Err(Refusal::HeldByHistory.into());
        }
        if let ReplicaContent::Parts(upload) = content {
            multipart::abandon_if_open(self.draft, self.bucket, self.key, *upload)?;
        }
        object.detail.pieces = copy::share(self.draft, &retained.detail.pieces)?;
        object.detail.seal = retained.detail.seal;
        Ok(())
    }

    /// Gives a version that is stored already its present tags, ACL, lock, SSE-KMS key and noncurrent time.
    fn amend(&mut self, known: &LocatedVersion, next: Detail, content: &ReplicaContent) -> Result<Object, ApplyError> {
        let (before, Detail { tags, acl, lock, seal, noncurrent_ms, .. }) = (&known.object.detail, next);
        if !before.lock.may_become(lock.retention, self.draft.place.now_ms, true) {
            return Err(Refusal::Locked.into());
        }
        // With data comes the primary's data key, which need not be the one that decrypts the stored data.
        let seal = match (&before.seal, seal) {
            (Some(own), Some(new)) if own.by.kms() != new.by.kms() => match content {
                ReplicaContent::Known if !new.wrapped.is_empty() => Some(new),
                ReplicaContent::Known | ReplicaContent::Body(_) | ReplicaContent::Parts(_) => {
                    return Err(ReplicaRefusal::NeedsKey.into());
                }
            },
            (own, _) => own.clone(),
        };
        if let ReplicaContent::Parts(upload) = content {
            multipart::abandon_if_open(self.draft, self.bucket, self.key, *upload)?;
        }
        let changes = [
            (tags != before.tags, if tags.is_empty() { ChangeKind::Untagged } else { ChangeKind::Tagged }),
            (acl != before.acl, ChangeKind::AclChanged),
            (lock.retention != before.lock.retention, ChangeKind::RetentionChanged),
            (lock.legal_hold != before.lock.legal_hold, ChangeKind::LegalHoldChanged),
        ];
        // Whether the version is noncurrent at all follows from the other versions that the key has here.
        let takes_time = self.draft.format() >= LIFECYCLE_FORMAT && !PlantedBug::NoncurrentTimeDerived.is_planted();
        let noncurrent_ms = before.noncurrent_ms.map(|own_ms| noncurrent_ms.filter(|_| takes_time).unwrap_or(own_ms));
        let detail = Detail { tags, acl, lock, seal, noncurrent_ms, ..before.clone() };
        let object = Object { summary: known.object.summary.clone(), detail };
        if object != known.object {
            if known.current {
                history::note_amendment(self.draft, self.bucket.id, self.key, &known.object, &object)?;
            }
            version::replace(self.draft, self.bucket.id, self.key, &known.object, &object, known.current);
        }
        for (_, kind) in changes.into_iter().filter(|(changed, _)| *changed) {
            feed::record(self.draft, self.bucket, kind, self.key, &object);
        }
        Ok(object)
    }

    fn take_content(&mut self, object: &Object, content: ReplicaContent) -> Result<Vec<Piece>, ApplyError> {
        let pieces = match content {
            ReplicaContent::Known if object.stored_len() > 0 => return Err(ReplicaRefusal::NeedsContent.into()),
            ReplicaContent::Known => Vec::new(),
            ReplicaContent::Body(body) => take_body(self.draft, body)?,
            ReplicaContent::Parts(upload) => multipart::take_pieces(self.draft, self.bucket, self.key, upload)?,
        };
        match pieces.iter().map(|piece| piece.len).sum::<u64>() == object.stored_len() {
            true => Ok(pieces),
            false => Err(ReplicaRefusal::WrongSize.into()),
        }
    }

    /// Removes versions that are newer than `kept`, and returns whether none is left. The newest goes last, so that no
    /// other becomes current in between.
    fn remove_above(&mut self, kept: Option<Seq>) -> Result<bool, ApplyError> {
        let is_above = |object: &Object| Some(object.summary.seq) > kept;
        let Some(newest) = self.newest()?.filter(|newest| is_above(&newest.object)) else { return Ok(true) };
        let (mut between, mut is_all) = (Vec::new(), true);
        let prefix = key::versions_of(self.bucket.id, self.key.as_str().as_bytes());
        for row in self.draft.under(&prefix).skip(usize::from(!newest.current)) {
            let (suffix, value) = row?;
            let object = read(&suffix, record::decode_object(&value))?;
            if !is_above(&object) || between.len() == BATCH_SIZE {
                is_all = !is_above(&object);
                break;
            }
            between.push(LocatedVersion { object, current: false });
        }
        for found in between.into_iter().chain(is_all.then_some(newest)) {
            self.remove(&found)?;
        }
        Ok(is_all)
    }

    fn remove(&mut self, found: &LocatedVersion) -> Result<(), ApplyError> {
        self.discard(found, DeletionCause::Deleted)?;
        feed::record(self.draft, self.bucket, ChangeKind::Removed, self.key, &found.object);
        Ok(())
    }

    /// Like the primary, a standby retains unversioned objects for undelete, and all objects if it has a history.
    fn discard(&mut self, found: &LocatedVersion, why: DeletionCause) -> Result<(), ApplyError> {
        self.check_removable(&found.object)?;
        Ok(match found.object.summary.versioned || found.object.summary.marker {
            true => version::remove_as(self.draft, self.bucket.id, self.key, found, why),
            false => version::remove_and_retain(self.draft, self.bucket.id, self.key, found, why),
        }?)
    }

    fn check_removable(&self, object: &Object) -> Result<(), Refusal> {
        lock::check_not_in_compliance(object, self.draft.place.now_ms)
    }
}

/// Whether two records agree in everything that cannot change after a version was written.
fn has_same_data(one: &Object, other: &Object) -> bool {
    let fixed = |object: &Object| {
        let Object { summary, mut detail } = object.portable();
        if let Some(SealedBy::Kms(kms)) = detail.seal.as_mut().map(|seal| &mut seal.by) {
            kms.choice = KmsChoice::default();
        }
        (summary, Detail { tags: Vec::new(), acl: None, lock: ObjectLock::default(), ..detail })
    };
    fixed(one) == fixed(other)
}
