//! The versions of a key: the current version, noncurrent versions and delete markers.
//!
//! The newest version is in [`Objects`](key::Table::Objects) unless it is a delete marker. All other versions and all
//! delete markers are in [`Versions`](key::Table::Versions). A key whose newest version is a delete marker therefore
//! has no row in `Objects`, and object listings and reads never encounter a marker. [`Nulls`](key::Table::Nulls)
//! records which row of `Versions` is the `null` version.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::deleted::DeletionCause;
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::format::HISTORY_FORMAT;
use holdfast_wire::id::{BucketId, ObjectKey, Seq, VersionId};
use holdfast_wire::object::{Object, Summary};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::SiteRole;

use super::draft::Draft;
use super::{feed, history, lifecycle, undelete};
use crate::index::IndexError;
use crate::index::key;

/// The result of looking up a version.
pub struct LocatedVersion {
    pub object: Object,
    /// Whether it is the current object.
    pub current: bool,
}

/// Looks up a version by its ID.
pub fn find(
    draft: &Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) -> Result<Option<LocatedVersion>, IndexError> {
    if let Some(object) = draft.object(bucket, key)?
        && object.summary.version() == version
    {
        return Ok(Some(LocatedVersion { object, current: true }));
    }
    let bytes = key.as_str().as_bytes();
    let seq = match version {
        VersionId::Of(seq) => Some(seq),
        VersionId::Null => draft.record::<Seq>(&key::null(bucket, bytes))?,
    };
    let Some(seq) = seq else { return Ok(None) };
    let object = draft.object_at(&key::version(bucket, bytes, seq))?;
    // A `null` version has a sequence number too, but cannot be addressed by it.
    Ok(object
        .filter(|object| object.summary.version() == version)
        .map(|object| LocatedVersion { object, current: false }))
}

/// Looks up a version by its sequence number, which a `null` version has too.
pub fn find_by_seq(
    draft: &Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    seq: Seq,
) -> Result<Option<LocatedVersion>, IndexError> {
    Ok(match draft.object(bucket, key)?.filter(|object| object.summary.seq == seq) {
        Some(object) => Some(LocatedVersion { object, current: true }),
        None => draft.object_at(&row(bucket, key, seq, false))?.map(|object| LocatedVersion { object, current: false }),
    })
}

/// The newest version, which may be a delete marker.
pub fn newest(draft: &Draft<'_>, bucket: BucketId, key: &ObjectKey) -> Result<Option<LocatedVersion>, IndexError> {
    Ok(match draft.object(bucket, key)? {
        Some(object) => Some(LocatedVersion { object, current: true }),
        None => draft.newest_version(bucket, key)?.map(|object| LocatedVersion { object, current: false }),
    })
}

/// Makes `object` the newest version of the key. Depending on the bucket's versioning state, the previous version is
/// replaced or becomes noncurrent.
pub fn put(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    mut object: Object,
    current: Option<Object>,
) -> Result<Object, IndexError> {
    object.summary.versioned = bucket.versioning() == Versioning::Enabled;
    make_way(draft, bucket, key, current, DeletionCause::Overwritten)?;
    insert(draft, bucket.id, key, &object, true)?;
    Ok(object)
}

/// Adds a version that was written elsewhere, at the place that its sequence number gives it. The key must have no
/// version with the same ID, and lifecycle rules must not be in force.
pub fn put_in_order(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    mut object: Object,
) -> Result<Object, IndexError> {
    let newest = newest(draft, bucket, key)?;
    let is_behind = newest.as_ref().is_some_and(|newest| newest.object.summary.seq > object.summary.seq);
    if let Some(LocatedVersion { object: mut before, current }) = newest.filter(|_| !is_behind) {
        take(draft, bucket, key, &before, current)?;
        before.detail.noncurrent_ms = Some(object.summary.modified_ms);
        insert(draft, bucket, key, &before, false)?;
    }
    object.detail.noncurrent_ms = is_behind.then(|| object.detail.noncurrent_ms.unwrap_or(draft.place.now_ms));
    insert(draft, bucket, key, &object, !is_behind && !object.summary.marker)?;
    Ok(object)
}

/// Adds a delete marker as the newest version, and records the change.
pub fn cover(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    current: Option<Object>,
    why: DeletionCause,
) -> Result<Summary, IndexError> {
    let etag = expired_etag(draft, bucket, key, current.as_ref(), why)?;
    make_way(draft, bucket, key, current, why)?;
    let summary = Summary {
        seq: draft.version_seq(bucket),
        versioned: bucket.versioning() == Versioning::Enabled,
        marker: true,
        modified_ms: draft.place.now_ms,
        owner: bucket.owner.clone(),
        ..Summary::default()
    };
    let marker = Object { summary, ..Object::default() };
    insert(draft, bucket.id, key, &marker, false)?;
    let kind = if why == DeletionCause::Expired { ChangeKind::ExpiredCovered } else { ChangeKind::Covered };
    let summary = Summary { etag, ..marker.summary.clone() };
    feed::record(draft, bucket, kind, key, &Object { summary, ..Object::default() });
    Ok(marker.summary)
}

/// With suspended versioning, an expiry's delete marker replaces the `null` version. Its change names that version, or
/// else the expired one, so that a standby does not give up another.
fn expired_etag(
    draft: &Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    current: Option<&Object>,
    why: DeletionCause,
) -> Result<String, IndexError> {
    let is_needed = why == DeletionCause::Expired
        && bucket.versioning() == Versioning::Suspended
        && SiteRole::of(bucket).is_some_and(SiteRole::sends_to_standby);
    if !is_needed || draft.format() < HISTORY_FORMAT {
        return Ok(String::new());
    }
    let null = find(draft, bucket.id, key, VersionId::Null)?.map(|found| found.object);
    let named = null.as_ref().filter(|null| !null.summary.marker).or(current);
    Ok(named.map(|object| object.summary.etag.clone()).unwrap_or_default())
}

/// Deletes the current object in an unversioned bucket, and retains it for undelete.
pub fn delete_and_retain(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    object: &Object,
    why: DeletionCause,
) -> Result<(), IndexError> {
    take(draft, bucket, key, object, true)?;
    undelete::keep(draft, bucket, key, object, why)
}

/// Deletes a version, which only a history retains. If it was the newest, the next version takes its place.
pub fn remove(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    found: &LocatedVersion,
) -> Result<(), IndexError> {
    remove_as(draft, bucket, key, found, DeletionCause::Deleted)
}

/// Like [`remove`], with the cause that a history shows.
pub fn remove_as(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    found: &LocatedVersion,
    why: DeletionCause,
) -> Result<(), IndexError> {
    if history::is_on(draft, bucket) && !found.object.summary.marker && !PlantedBug::RemovalUnkept.is_planted() {
        remove_and_retain(draft, bucket, key, found, why)
    } else {
        destroy(draft, bucket, key, found)
    }
}

/// Like [`remove`], but releases the version's data even if the bucket has a history.
pub fn destroy(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    found: &LocatedVersion,
) -> Result<(), IndexError> {
    take(draft, bucket, key, &found.object, found.current)?;
    draft.release(&found.object.detail.pieces)?;
    uncover(draft, bucket, key)
}

/// Like [`remove`], but retains the version even without a history.
pub fn remove_and_retain(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    found: &LocatedVersion,
    why: DeletionCause,
) -> Result<(), IndexError> {
    take(draft, bucket, key, &found.object, found.current)?;
    undelete::keep(draft, bucket, key, &found.object, why)?;
    uncover(draft, bucket, key)
}

/// Lets the next version take the place of a newest one that was removed.
fn uncover(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey) -> Result<(), IndexError> {
    if draft.object(bucket, key)?.is_none()
        && let Some(mut next) = draft.newest_version(bucket, key)?
    {
        // A delete marker that was already the newest may now be the only version, so lifecycle must check it again.
        take(draft, bucket, key, &next, false)?;
        next.detail.noncurrent_ms = None;
        insert(draft, bucket, key, &next, !next.summary.marker)?;
    }
    Ok(())
}

/// Replaces a version's record with one that has the same sequence number and data.
pub fn replace(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    before: &Object,
    object: &Object,
    current: bool,
) {
    lifecycle::unschedule(draft, bucket, key, before);
    draft.put_object_at(row(bucket, key, object.summary.seq, current), object);
    lifecycle::schedule(draft, bucket, key, object);
}

/// Makes room for a new version. The newest version becomes noncurrent, unless it has the same ID as the new one (a key
/// has only one `null` version). In that case it is removed and retained for undelete.
fn make_way(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    current: Option<Object>,
    why: DeletionCause,
) -> Result<(), IndexError> {
    let versioning = bucket.versioning();
    let null_goes = versioning != Versioning::Enabled;
    let mut null_is_current = false;
    if current.is_none()
        && versioning != Versioning::Off
        && let Some(before) = draft.newest_version(bucket.id, key)?
        && before.detail.noncurrent_ms.is_none()
    {
        let mut marker = before.clone();
        marker.detail.noncurrent_ms = Some(draft.place.now_ms);
        replace(draft, bucket.id, key, &before, &marker, false);
        lifecycle::overtaken(draft, bucket.id, key)?;
    }
    if let Some(mut current) = current {
        take(draft, bucket.id, key, &current, true)?;
        if null_goes && !current.summary.versioned {
            null_is_current = true;
            undelete::keep(draft, bucket.id, key, &current, why)?;
        } else {
            current.detail.noncurrent_ms = Some(draft.place.now_ms);
            insert(draft, bucket.id, key, &current, false)?;
            lifecycle::overtaken(draft, bucket.id, key)?;
        }
    }
    if versioning == Versioning::Suspended
        && !null_is_current
        && let Some(found) = find(draft, bucket.id, key, VersionId::Null)?
    {
        take(draft, bucket.id, key, &found.object, found.current)?;
        // The newer versions had already overwritten it. A delete marker has no data to retain.
        if !found.object.summary.marker {
            undelete::keep(draft, bucket.id, key, &found.object, DeletionCause::Overwritten)?;
        }
    }
    Ok(())
}

/// The key of the row that holds a version.
pub fn row(bucket: BucketId, key: &ObjectKey, seq: Seq, current: bool) -> key::Suffix {
    let bytes = key.as_str().as_bytes();
    if current { key::object(bucket, bytes) } else { key::version(bucket, bytes, seq) }
}

/// Writes the rows of a version and adds it to the bucket's usage. Every change of a key's current object passes
/// through this function or [`take`], which record it in the history.
fn insert(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    object: &Object,
    current: bool,
) -> Result<(), IndexError> {
    let Summary { seq, size, versioned, .. } = object.summary;
    if current {
        history::note_write(draft, bucket, key)?;
    }
    draft.put_object_at(row(bucket, key, seq, current), object);
    lifecycle::schedule(draft, bucket, key, object);
    if !current && !versioned {
        draft.put(key::null(bucket, key.as_str().as_bytes()), &seq);
    }
    draft.recount(bucket, |usage| {
        *(if current { &mut usage.objects } else { &mut usage.versions }) += 1;
        usage.bytes += size;
    });
    Ok(())
}

/// The inverse of [`insert`]. It does not release the version's data.
fn take(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    object: &Object,
    current: bool,
) -> Result<(), IndexError> {
    let Summary { seq, size, versioned, .. } = object.summary;
    if current {
        history::note_removal(draft, bucket, key, object)?;
    }
    draft.remove(row(bucket, key, seq, current));
    lifecycle::unschedule(draft, bucket, key, object);
    if !current && !versioned {
        draft.remove(key::null(bucket, key.as_str().as_bytes()));
    }
    draft.recount(bucket, |usage| {
        *(if current { &mut usage.objects } else { &mut usage.versions }) -= 1;
        usage.bytes -= size;
    });
    Ok(())
}
