//! Multipart uploads.

use std::collections::BTreeMap;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::format::UPLOAD_OUTCOME_FORMAT;
use holdfast_wire::id::{BucketId, ObjectKey, UploadId};
use holdfast_wire::lock::ObjectLock;
use holdfast_wire::object::{Detail, Object, ObjectPart, Part, Piece, Summary, Upload};
use holdfast_wire::request::{CompleteUpload, Deleted, PutPart, Refusal, WriteOutcome};

use super::draft::Draft;
use super::object::{modified_ms, plain_size, stored, take_body};
use super::{ApplyError, feed, held, lifecycle, lock, version};
use crate::index::IndexError;
use crate::index::key::{self, Table};
use crate::index::open_uploads::{self, OpenRow};
use crate::index::record::{FinishedUpload, UploadPosition};
use crate::index::rows::decode;

/// The minimum size in bytes of every part but the last (S3 API reference, "Amazon S3 multipart upload limits").
pub const PART_MIN: u64 = 5 << 20;

pub fn create(draft: &mut Draft<'_>, bucket: &Bucket, mut upload: Upload) -> Result<WriteOutcome, ApplyError> {
    held(draft, bucket, &upload.key)?;
    upload.initiated_ms = draft.place.now_ms;
    lock::of_new(bucket, upload.attributes.lock, upload.initiated_ms)?;
    let place = UploadPosition { bucket: bucket.id, key: upload.key.clone(), initiated_ms: upload.initiated_ms };
    // Upload IDs are random and never reused, so a known ID means that this request is a retry.
    let known = draft.record::<UploadPosition>(&key::by_upload(Table::UploadIds, upload.id))?;
    let modified_ms = known.as_ref().map_or(upload.initiated_ms, |known| known.initiated_ms);
    if known.is_none() {
        draft.put(key::by_upload(Table::UploadIds, upload.id), &place);
        draft.put(key::upload(bucket.id, upload.key.as_str(), upload.initiated_ms, upload.id), &upload);
        lifecycle::schedule_upload(draft, upload.id, &place);
        draft.recount(bucket.id, |usage| usage.uploads += 1);
    }

    // A client's retry proposes another ID, and gets this outcome.
    let etag = if draft.format() >= UPLOAD_OUTCOME_FORMAT { upload.id.to_string() } else { String::new() };
    Ok(WriteOutcome::Stored { seq: draft.place.seq(), etag, modified_ms, checksum: None, version: None })
}

pub fn put_part(draft: &mut Draft<'_>, bucket: &Bucket, put: PutPart) -> Result<WriteOutcome, ApplyError> {
    held(draft, bucket, &put.key)?;
    open(draft, bucket, &put.key, put.upload)?;
    let suffix = key::part(put.upload, put.number);
    let replaced = draft.record::<Part>(&suffix)?;
    let part = Part {
        number: put.number,
        seq: draft.place.seq(),
        size: plain_size(&put.body, put.salt.is_some()),
        modified_ms: draft.place.now_ms,
        etag: put.etag,
        checksum: put.checksum,
        pieces: take_body(draft, put.body)?,
        salt: put.salt,
    };
    keep_part(draft, bucket.id, suffix, &part, replaced)?;
    Ok(part_stored(part))
}

/// Stores a part, replacing any earlier part with the same number.
pub fn keep_part(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    suffix: key::Suffix,
    part: &Part,
    replaced: Option<Part>,
) -> Result<(), IndexError> {
    draft.put(suffix, part);
    draft.recount(bucket, |usage| usage.part_bytes += part.size);
    if let Some(replaced) = replaced {
        draft.recount(bucket, |usage| usage.part_bytes -= replaced.size);
        draft.release(&replaced.pieces)?;
    }
    Ok(())
}

pub fn part_stored(part: Part) -> WriteOutcome {
    WriteOutcome::Stored {
        seq: part.seq,
        etag: part.etag,
        modified_ms: part.modified_ms,
        checksum: part.checksum,
        version: None,
    }
}

pub fn complete(draft: &mut Draft<'_>, bucket: &Bucket, complete: CompleteUpload) -> Result<WriteOutcome, ApplyError> {
    held(draft, bucket, &complete.key)?;
    let finished_key = key::by_upload(Table::Finished, complete.upload);
    if let Some(finished) = draft.record::<FinishedUpload>(&finished_key)?
        && finished.bucket == bucket.id
        && finished.key == complete.key
    {
        return Ok(WriteOutcome::Stored {
            seq: finished.seq,
            etag: finished.etag,
            modified_ms: finished.modified_ms,
            checksum: finished.checksum,
            version: finished.version,
        });
    }
    let place = open(draft, bucket, &complete.key, complete.upload)?;
    let mut parts = parts(draft, complete.upload)?;
    let chosen = choose(&mut parts, &complete.parts)?;
    let current = draft.object(bucket.id, &complete.key)?;
    complete.condition.judge(current.as_ref().map(|object| &object.summary)).map_err(Refusal::Condition)?;

    let upload = drop_upload(draft, complete.upload, &place)?;
    let lock = lock_of(bucket, &upload, draft.place.now_ms);
    let part_bytes: u64 = chosen.iter().chain(parts.values()).map(|part| part.size).sum();
    draft.recount(bucket.id, |usage| usage.part_bytes -= part_bytes);
    for part in &chosen {
        draft.remove(key::part(complete.upload, part.number));
    }
    for part in parts.into_values() {
        draft.remove(key::part(complete.upload, part.number));
        draft.release(&part.pieces)?;
    }
    let object = Object {
        summary: Summary {
            seq: draft.version_seq(bucket),
            size: chosen.iter().map(|part| part.size).sum(),
            modified_ms: modified_ms(draft, current.as_ref()),
            etag: complete.etag,
            checksum: complete.checksum.as_ref().map(|checksum| (checksum.algorithm, checksum.kind)),
            storage_class: upload.attributes.storage_class,
            owner: upload.owner,
            ..Summary::default()
        },
        detail: Detail {
            headers: upload.attributes.headers,
            metadata: upload.attributes.metadata,
            tags: upload.attributes.tags,
            checksum: complete.checksum.map(|checksum| checksum.value),
            parts: chosen
                .iter()
                .map(|part| ObjectPart {
                    number: part.number,
                    size: part.size,
                    checksum: part.checksum.clone(),
                    salt: part.salt,
                })
                .collect(),
            pieces: chosen.into_iter().flat_map(|part| part.pieces).collect(),
            lock,
            noncurrent_ms: None,
            seal: upload.attributes.seal,
            acl: upload.attributes.acl,
        },
    };
    let object = version::put(draft, bucket, &complete.key, object, current)?;
    feed::record(draft, bucket, ChangeKind::Completed, &complete.key, &object);
    let finished = FinishedUpload {
        bucket: bucket.id,
        key: complete.key,
        seq: object.summary.seq,
        etag: object.summary.etag.clone(),
        modified_ms: object.summary.modified_ms,
        checksum: object.checksum(),
        version: (bucket.versioning() != Versioning::Off).then(|| object.summary.version()),
    };
    draft.put(finished_key, &finished);
    draft.mark(key::timed(Table::FinishedAt, draft.place.now_ms, complete.upload.0));
    Ok(stored(bucket, object))
}

/// Ends an upload and makes its parts the data of `object`. The parts must match the object's size and checksums.
pub fn hand_over(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    upload: UploadId,
    object: &mut Object,
) -> Result<(), ApplyError> {
    let place = open(draft, bucket, key, upload)?;
    let parts = parts(draft, upload)?;
    // A concurrent fetch of the same object may have replaced a part since it was verified.
    let verified = std::mem::take(&mut object.detail.parts);
    let same = parts.values().map(|part| &part.checksum).eq(verified.iter().map(|part| &part.checksum));
    if !same || parts.values().map(|part| part.size).sum::<u64>() != object.summary.size {
        return Err(Refusal::NoSuchUpload.into());
    }
    object.detail.seal = drop_upload(draft, upload, &place)?.attributes.seal;
    draft.recount(bucket.id, |usage| usage.part_bytes -= object.summary.size);
    for Part { number, size, checksum, salt, pieces, .. } in parts.into_values() {
        draft.remove(key::part(upload, number));
        object.detail.parts.push(ObjectPart { number, size, checksum, salt });
        object.detail.pieces.extend(pieces);
    }
    Ok(())
}

/// Ends an upload and returns the data of all its parts, which must be numbered from 1 without a gap.
pub fn take_pieces(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    upload: UploadId,
) -> Result<Vec<Piece>, ApplyError> {
    let (place, mut pieces) = (open(draft, bucket, key, upload)?, Vec::new());
    for (number, part) in (1..).zip(parts(draft, upload)?.into_values()) {
        if part.number != number {
            return Err(Refusal::InvalidPart { number }.into());
        }
        draft.remove(key::part(upload, number));
        draft.recount(bucket.id, |usage| usage.part_bytes -= part.size);
        pieces.extend(part.pieces);
    }
    drop_upload(draft, upload, &place)?;
    Ok(pieces)
}

/// The owner of an open upload.
pub fn owner_of(draft: &Draft<'_>, bucket: &Bucket, key: &ObjectKey, id: UploadId) -> Result<String, ApplyError> {
    let place = open(draft, bucket, key, id)?;
    let upload: Option<Upload> = draft.record(&key::upload(bucket.id, key.as_str(), place.initiated_ms, id))?;
    Ok(upload.ok_or(IndexError::Corrupt { table: Table::Uploads as u8 })?.owner)
}

/// Drops an upload of this key and its parts, unless it has ended.
pub fn abandon_if_open(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    id: UploadId,
) -> Result<(), IndexError> {
    match open(draft, bucket, key, id) {
        Ok(place) => abandon(draft, id, &place),
        Err(ApplyError::Refused(_)) => Ok(()),
        Err(ApplyError::Failed(error)) => Err(error),
    }
}

/// The Object Lock settings of the new version. They were validated when the upload was created; a retention that has
/// expired since then has no effect.
fn lock_of(bucket: &Bucket, upload: &Upload, now_ms: u64) -> ObjectLock {
    lock::of_new(bucket, upload.attributes.lock, now_ms).unwrap_or(upload.attributes.lock)
}

/// Validates the parts that the request lists and takes them out of `parts`.
fn choose(parts: &mut BTreeMap<u16, Part>, named: &[(u16, String)]) -> Result<Vec<Part>, Refusal> {
    if named.is_empty() || !named.is_sorted_by(|a, b| a.0 < b.0) {
        return Err(Refusal::InvalidPartOrder);
    }
    for (number, etag) in named {
        if parts.get(number).is_none_or(|part| part.etag != *etag) {
            return Err(Refusal::InvalidPart { number: *number });
        }
    }
    for (number, _) in &named[..named.len() - 1] {
        let size = parts[number].size;
        if size < PART_MIN {
            return Err(Refusal::PartTooSmall { number: *number, size });
        }
    }
    Ok(named.iter().filter_map(|(number, _)| parts.remove(number)).collect())
}

pub fn abort(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    upload: UploadId,
) -> Result<WriteOutcome, ApplyError> {
    held(draft, bucket, key)?;
    let place = open(draft, bucket, key, upload)?;
    abandon(draft, upload, &place)?;
    Ok(WriteOutcome::Deleted { seq: draft.place.seq(), keys: vec![Ok(Deleted::default())] })
}

/// Drops an upload and its parts.
pub fn abandon(draft: &mut Draft<'_>, upload: UploadId, place: &UploadPosition) -> Result<(), IndexError> {
    for part in parts(draft, upload)?.into_values() {
        drop_part(draft, place.bucket, upload, &part)?;
    }
    drop_upload(draft, upload, place).map(drop)
}

/// Drops at most `limit` of a bucket's open uploads and parts.
pub fn abandon_in(draft: &mut Draft<'_>, bucket: BucketId, limit: usize) -> Result<(), IndexError> {
    for row in open_uploads::of(draft.before(), bucket).take(limit) {
        match row? {
            OpenRow::Part(upload, part) => drop_part(draft, bucket, upload, &part)?,
            OpenRow::Upload(upload, place) => drop(drop_upload(draft, upload, &place)?),
        }
    }
    Ok(())
}

fn drop_part(draft: &mut Draft<'_>, bucket: BucketId, upload: UploadId, part: &Part) -> Result<(), IndexError> {
    draft.remove(key::part(upload, part.number));
    draft.recount(bucket, |usage| usage.part_bytes -= part.size);
    draft.release(&part.pieces)
}

/// Looks up an upload in progress, which must belong to this bucket and key.
pub fn open(
    draft: &Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    upload: UploadId,
) -> Result<UploadPosition, ApplyError> {
    match draft.record::<UploadPosition>(&key::by_upload(Table::UploadIds, upload))? {
        Some(place) if place.bucket == bucket.id && place.key == *key => Ok(place),
        Some(_) | None => Err(Refusal::NoSuchUpload.into()),
    }
}

/// An upload's parts, as they were before the entry.
fn parts(draft: &Draft<'_>, upload: UploadId) -> Result<BTreeMap<u16, Part>, IndexError> {
    draft
        .before()
        .under(&key::by_upload(Table::Parts, upload))
        .map(|row| {
            let part: Part = decode(row)?;
            Ok((part.number, part))
        })
        .collect()
}

/// Removes an upload's own rows.
fn drop_upload(draft: &mut Draft<'_>, id: UploadId, place: &UploadPosition) -> Result<Upload, IndexError> {
    let suffix = key::upload(place.bucket, place.key.as_str(), place.initiated_ms, id);
    let upload = draft.record(&suffix)?.ok_or(IndexError::Corrupt { table: Table::Uploads as u8 })?;
    draft.remove(suffix);
    draft.remove(key::by_upload(Table::UploadIds, id));
    lifecycle::unschedule_upload(draft, id, place);
    draft.recount(place.bucket, |usage| usage.uploads -= 1);
    Ok(upload)
}
