//! Puts and deletes of objects, and changes to their tags, ACL, retention and legal hold.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::deleted::DeletionCause;
use holdfast_wire::encryption;
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::object::{Detail, NewBody, Object, Piece, Summary};
use holdfast_wire::replication::Era;
use holdfast_wire::request::{Amend, Amendment, DeleteKey, Deleted, PutObject, Refusal, WriteOutcome};

use super::draft::Draft;
use super::version::{self, LocatedVersion};
use super::{ApplyError, feed, held, history, lock, migration};
use crate::index::IndexError;

pub fn put(draft: &mut Draft<'_>, bucket: &Bucket, put: PutObject) -> Result<WriteOutcome, ApplyError> {
    held(draft, bucket, &put.key)?;
    let current = draft.object(bucket.id, &put.key)?;
    put.condition.judge(current.as_ref().map(|object| &object.summary)).map_err(Refusal::Condition)?;
    let lock = lock::of_new(bucket, put.attributes.lock, draft.place.now_ms)?;
    let size = plain_size(&put.body, put.attributes.seal.is_some());
    let pieces = take_body(draft, put.body)?;
    let object = Object {
        summary: Summary {
            seq: draft.version_seq(bucket),
            size,
            modified_ms: modified_ms(draft, current.as_ref()),
            etag: put.etag,
            checksum: put.checksum.as_ref().map(|checksum| (checksum.algorithm, checksum.kind)),
            storage_class: put.attributes.storage_class,
            owner: put.owner,
            ..Summary::default()
        },
        detail: Detail {
            headers: put.attributes.headers,
            metadata: put.attributes.metadata,
            tags: put.attributes.tags,
            checksum: put.checksum.map(|checksum| checksum.value),
            pieces,
            lock,
            seal: put.attributes.seal,
            acl: put.attributes.acl,
            ..Detail::default()
        },
    };
    let object = version::put(draft, bucket, &put.key, object, current)?;
    feed::record(draft, bucket, ChangeKind::Put, &put.key, &object);
    Ok(stored(bucket, object))
}

pub fn delete(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    keys: Vec<DeleteKey>,
    bypass: bool,
) -> Result<WriteOutcome, ApplyError> {
    let mut outcomes = Vec::with_capacity(keys.len());
    for key in keys {
        outcomes.push(match delete_one(draft, bucket, &key, bypass) {
            Ok(deleted) => Ok(deleted),
            Err(ApplyError::Refused(refusal)) => Err(refusal),
            Err(ApplyError::Failed(error)) => return Err(error.into()),
        });
    }
    Ok(WriteOutcome::Deleted { seq: draft.place.seq(), keys: outcomes })
}

pub fn delete_one(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    delete: &DeleteKey,
    bypass: bool,
) -> Result<Deleted, ApplyError> {
    let DeleteKey { key, version, condition } = delete;
    held(draft, bucket, key)?;
    if delete.is_placeholder() {
        return Err(Refusal::NoSuchVersion.into());
    }
    if let Some(id) = *version {
        let found = version::find(draft, bucket.id, key, id)?;
        let object = found.as_ref().map(|found| &found.object.summary).filter(|summary| !summary.marker);
        condition.judge(object).map_err(Refusal::Condition)?;
        let marker = found.as_ref().is_some_and(|found| found.object.summary.marker);
        if let Some(found) = found {
            lock::check_deletable(&found.object, draft.place.now_ms, bypass)?;
            version::remove(draft, bucket.id, key, &found)?;
            feed::record(draft, bucket, ChangeKind::Removed, key, &found.object);
        }
        return Ok(Deleted { version: Some(id), marker });
    }
    let current = draft.object(bucket.id, key)?;
    condition.judge(current.as_ref().map(|object| &object.summary)).map_err(Refusal::Condition)?;
    if bucket.versioning() == Versioning::Off {
        if let Some(object) = current {
            version::delete_and_retain(draft, bucket.id, key, &object, DeletionCause::Deleted)?;
            feed::record(draft, bucket, ChangeKind::Removed, key, &object);
        } else if migration::may_be_in_source(draft, bucket, key)? {
            feed::record(draft, bucket, ChangeKind::Removed, key, &Object::default());
        }
        return Ok(Deleted::default());
    }
    // A key that is listed twice in one request gets one delete marker, because the entry has one sequence number.
    let newest = if current.is_none() { draft.newest_version(bucket.id, key)? } else { None };
    let marker = match newest {
        Some(newest) if newest.summary.seq == draft.version_seq(bucket) => newest.summary,
        _ => version::cover(draft, bucket, key, current, DeletionCause::Deleted)?,
    };
    Ok(Deleted { version: Some(marker.version()), marker: true })
}

pub fn amend(draft: &mut Draft<'_>, bucket: &Bucket, amend: Amend) -> Result<WriteOutcome, ApplyError> {
    held(draft, bucket, &amend.key)?;
    let found = match amend.version {
        Some(id) => version::find(draft, bucket.id, &amend.key, id)?.ok_or(Refusal::NoSuchVersion)?,
        None => {
            LocatedVersion { object: draft.object(bucket.id, &amend.key)?.ok_or(Refusal::NoSuchKey)?, current: true }
        }
    };
    let LocatedVersion { object: before, current } = found;
    let mut object = before.clone();
    if object.summary.marker {
        return Err(Refusal::IsMarker.into());
    }
    let (now_ms, protection) = (draft.place.now_ms, object.detail.lock);
    let kind = match &amend.change {
        Amendment::Tags(tags) if tags.is_empty() => ChangeKind::Untagged,
        Amendment::Tags(_) => ChangeKind::Tagged,
        Amendment::Acl(_) => ChangeKind::AclChanged,
        Amendment::Retention { .. } => ChangeKind::RetentionChanged,
        Amendment::LegalHold(_) => ChangeKind::LegalHoldChanged,
    };
    match amend.change {
        Amendment::Tags(tags) => object.detail.tags = tags,
        Amendment::Acl(acl) => object.detail.acl = acl,
        Amendment::Retention { retention, bypass_governance } => {
            object.detail.lock = lock::with_retention(bucket, protection, retention, now_ms, bypass_governance)?;
        }
        Amendment::LegalHold(hold) => object.detail.lock = lock::with_hold(bucket, protection, hold)?,
    }
    if current {
        history::note_amendment(draft, bucket.id, &amend.key, &before, &object)?;
    }
    version::replace(draft, bucket.id, &amend.key, &before, &object, current);
    feed::record(draft, bucket, kind, &amend.key, &object);
    let mut outcome = stored(bucket, object);
    // Clients read at the reported position, and the version's own may be in the log of the other site.
    if let WriteOutcome::Stored { seq, .. } = &mut outcome
        && Era::is_used_by(bucket)
    {
        *seq = draft.place.seq();
    }
    Ok(outcome)
}

/// The plaintext size of a body, in bytes.
pub fn plain_size(body: &NewBody, sealed: bool) -> u64 {
    if sealed { encryption::plain_len(body.len()) } else { body.len() }
}

/// Stores the inline body of a write, or adds a reference to its blob.
pub fn take_body(draft: &mut Draft<'_>, body: NewBody) -> Result<Vec<Piece>, IndexError> {
    Ok(match body {
        NewBody::Inline(bytes) if bytes.is_empty() => Vec::new(),
        NewBody::Inline(bytes) => vec![draft.add_body(bytes)],
        NewBody::Blob { id, len } => vec![draft.retain_blob(id, len)?],
    })
}

/// The leader's clock, but no earlier than the replaced object, so that a key's `Last-Modified` never goes backwards.
pub fn modified_ms(draft: &Draft<'_>, current: Option<&Object>) -> u64 {
    current.map_or(0, |object| object.summary.modified_ms).max(draft.place.now_ms)
}

pub fn stored(bucket: &Bucket, object: Object) -> WriteOutcome {
    let checksum = object.checksum();
    WriteOutcome::Stored {
        seq: object.summary.seq,
        modified_ms: object.summary.modified_ms,
        checksum,
        version: (bucket.versioning() != Versioning::Off).then(|| object.summary.version()),
        etag: object.summary.etag,
    }
}
