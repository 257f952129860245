//! Row keys: every table of the index, its stable ID, and the functions that encode and decode its keys.
//!
//! ```text
//! group u32 BE | generation u32 BE | table u8 | rest by table
//!
//! generation 0 holds the number of the active generation and this node's own rows (see `local`). A snapshot is
//! installed under the next generation.
//!
//! id  table        rest                                            value (see `record`)
//! 01  Applied      –                                               position, state hash
//! 02  Membership   –                                               the newest membership, opaque
//! 03  Shard        –                                               hash range and epoch
//! 04  Root         –                                               cluster, counters, layout
//! 05  Buckets      bucket u64                                      bucket
//! 06  Gone         bucket u64                                      (empty; from format 2 on, the placement)
//! 07  Usage        bucket u64                                      objects, versions, bytes, uploads, bytes of parts
//! 08  Requests     log index u64                                   request id, time, outcome
//! 09  Identities   –                                               users, groups, roles, policies, keys (root)
//! 0a  Allowances   bucket u64                                      round, the shard's share of the bucket's quota
//! 0b  Kept         –                                               objects and bytes in Deleted
//! 0c  Split        –                                               the shard's planned split
//! 0d  Lineage      –                                               the shard's parent and its latest child
//! 0e  Splits       –                                               next shard ID, split in progress (root)
//! 0f  Format       –                                               the required format version, if not 1
//! 10  Objects      bucket u64 | key                                summary, detail
//! 11  Versions     bucket u64 | key escaped | ~group u32 | ~index u64   summary, detail (newest first)
//! 12  Uploads      bucket u64 | key escaped | time u64 | upload    upload
//! 13  UploadIds    upload u128                                     bucket, key, time
//! 14  Parts        upload u128 | number u16                        part
//! 15  Finished     upload u128                                     bucket, key, response to the completion
//! 16  FinishedAt   time u64 | upload u128                          (empty)
//! 17  Nulls        bucket u64 | key                                seq of the version `null` in Versions
//! 20  Blobs        blob u128                                       references, length, time of moving to the trash, code
//! 21  Trash        time u64 | blob u128                            (empty)
//! 22  Deleted      bucket u64 | key escaped | ~group u32 | ~index u64   time, cause, summary, detail (newest first)
//! 23  DeletedAt    time u64 | bucket u64 | 00 | key escaped | group u32 | index u64   (empty)
//! 24  Coding       –                                               seats, last change, coded blobs; absent without seats
//! 30  Expiry       time u64 | bucket u64 | 00 | key escaped | group u32 | index u64   (empty)
//!                  time u64 | bucket u64 | 01 | upload u128                           (empty)
//! 31  Reindex      bucket u64                                      progress of reindexing for new rules
//! 32  ExpirySwitch –                                               revision, cause and start of a pause of expiry
//! 40  Bodies       number u64   (the other key space)              raw bytes; the table ID is their version
//! 50  Remotes      –                                               remotes (root)
//! 51  Migrations   bucket u64                                      the bucket's latest migration (root)
//! 52  KeyStates    bucket u64 | key                                migration progress and client writes of the key
//! 53  Erasure      –                                               the switch of erasure coding (root)
//! 5f  RetiredEras  bucket name                                     the highest era of deleted buckets (root)
//! 54  Site         –                                               the link to another site (root)
//! 55  IdentityRows kind u8 | SHA-256 of the name                   the version, an entity or a group's member (root)
//! 56  SiteProgress –                                               the state of the exchange with the other site (root)
//! 57  SiteStage    – or bucket name                                the mark of the stage, or a bucket or its removal (root)
//! 60  Changes      bucket u64 | index u64 | number u16             ordinal, change
//! 61  Feeds        bucket u64                                      extent and size of the bucket's changes
//! 62  Cursors      bucket u64                                      the readers' cursors, size of their parked changes
//! 63  Parked       bucket u64 | reader u64 | key escaped | index u64 | number u16   change, last error
//! 64  Marks        bucket u64 | key                                the key's latest read point (standby), expiry time
//! 65  MarksAt      as in Expiry, with a sequence number of 0       (empty)
//! 66  Replications bucket u64                                      the progress of the bucket's replication (root)
//! 68  SiteTerm     –                                               the sum of the site's planned changes of role
//! 70  Histories    bucket u64                                      window, horizon and counters of the bucket's history
//! 71  History      bucket u64 | time u64 | 00 | key                the previous object, time of the previous change
//!                  bucket u64 | time u64 | 01 | group u32 | index u64 | key   (empty; an object in Deleted)
//! 72  LastChanges  bucket u64 | key                                time of the key's last change, what it restored
//! 73  Activity     bucket u64 | time u64                           totals of writes and deletes before that second
//! 74  Setbacks     bucket u64                                      the times at which the clock went backwards
//! 75  AccessSince  –                                               the time since which histories record ACLs and tags
//! ```
//!
//! Numbers are big-endian, so they sort correctly as bytes. An object key at the end of a row key is stored unchanged,
//! so byte order is S3's UTF-8 order. If other fields follow, it is escaped (`00` → `00 ff`) and terminated by `00 00`,
//! which preserves the order even for keys that contain NUL.

pub mod feed;
pub mod history;
pub mod local;
pub mod replication;
mod tables;

use std::borrow::Cow;

use holdfast_wire::id::{BlobId, BucketId, GroupId, ObjectKey, Seq, UploadId};
use sha2::{Digest, Sha256};

pub use local::pointer;
pub use tables::Table;

/// The number of bytes before the table ID.
pub const PREFIX: usize = 8;

/// The prefix of all keys of a group.
pub fn group(group: GroupId) -> [u8; 4] {
    group.0.to_be_bytes()
}

/// The prefix of all keys of a group in one generation.
pub fn generation(group: GroupId, generation: u32) -> [u8; PREFIX] {
    let mut prefix = [0; PREFIX];
    prefix[..4].copy_from_slice(&group.0.to_be_bytes());
    prefix[4..].copy_from_slice(&generation.to_be_bytes());
    prefix
}

/// The group of a full key.
pub fn group_of(key: &[u8]) -> Option<GroupId> {
    key.first_chunk().map(|bytes| GroupId(u32::from_be_bytes(*bytes)))
}

/// The generation of a full key.
pub fn generation_of(key: &[u8]) -> Option<u32> {
    key.get(4..PREFIX).map(|bytes| u32::from_be_bytes(bytes.try_into().expect("4 bytes")))
}

/// A key without group and generation: the table ID and the bytes after it.
pub type Suffix = Vec<u8>;

fn suffix(table: Table, parts: &[&[u8]]) -> Suffix {
    let mut key = Vec::with_capacity(1 + parts.iter().map(|part| part.len()).sum::<usize>());
    key.push(table as u8);
    parts.iter().for_each(|part| key.extend_from_slice(part));
    key
}

/// The key of a table's only row, or the prefix of all its keys.
pub fn table(table: Table) -> Suffix {
    vec![table as u8]
}

/// A key of [`Table::Buckets`], [`Table::Gone`], [`Table::Usage`] or [`Table::Allowances`], or the prefix of one
/// bucket's keys in [`Table::Objects`], [`Table::Versions`] and [`Table::Uploads`].
pub fn bucket(table: Table, bucket: BucketId) -> Suffix {
    suffix(table, &[&bucket.0.to_be_bytes()])
}

/// A key of [`Table::Objects`], or a prefix of such keys.
pub fn object(bucket: BucketId, key: &[u8]) -> Suffix {
    suffix(Table::Objects, &[&bucket.0.to_be_bytes(), key])
}

/// A key of [`Table::IdentityRows`]. The hash gives it a fixed length, however long the names are.
pub fn identity(kind: u8, names: &[&str]) -> Suffix {
    let mut hash = Sha256::new();
    for name in names {
        hash.update((name.len() as u64).to_be_bytes());
        hash.update(name.as_bytes());
    }
    suffix(Table::IdentityRows, &[&[kind], &hash.finalize()[..]])
}

/// A key of [`Table::Nulls`].
pub fn null(bucket: BucketId, key: &[u8]) -> Suffix {
    suffix(Table::Nulls, &[&bucket.0.to_be_bytes(), key])
}

/// A key of [`Table::KeyStates`], or a prefix of such keys.
pub fn state(bucket: BucketId, key: &str) -> Suffix {
    suffix(Table::KeyStates, &[&bucket.0.to_be_bytes(), key.as_bytes()])
}

/// A key of [`Table::Versions`].
pub fn version(bucket: BucketId, key: &[u8], seq: Seq) -> Suffix {
    newest_first(Table::Versions, bucket, key, seq)
}

fn newest_first(table: Table, bucket: BucketId, key: &[u8], seq: Seq) -> Suffix {
    let group = (!seq.group.0).to_be_bytes();
    let index = (!seq.index).to_be_bytes();
    suffix(table, &[&bucket.0.to_be_bytes(), &escape(key), &[0, 0], &group, &index])
}

/// A key of [`Table::Deleted`].
pub fn deleted(bucket: BucketId, key: &[u8], seq: Seq) -> Suffix {
    newest_first(Table::Deleted, bucket, key, seq)
}

/// The row prefix of all retained objects with this object key.
pub fn deleted_of(bucket: BucketId, key: &[u8]) -> Suffix {
    suffix(Table::Deleted, &[&bucket.0.to_be_bytes(), &escape(key), &[0, 0]])
}

/// The row prefix of all retained objects whose key starts with `prefix`.
pub fn deleted_with(bucket: BucketId, prefix: &[u8]) -> Suffix {
    suffix(Table::Deleted, &[&bucket.0.to_be_bytes(), &escape(prefix)])
}

/// A key of [`Table::DeletedAt`].
pub fn deleted_at(time_ms: u64, bucket: BucketId, key: &[u8], seq: Seq) -> Suffix {
    version_at(Table::DeletedAt, time_ms, bucket, key, seq)
}

/// The row prefix of all versions of one object key.
pub fn versions_of(bucket: BucketId, key: &[u8]) -> Suffix {
    suffix(Table::Versions, &[&bucket.0.to_be_bytes(), &escape(key), &[0, 0]])
}

/// The row prefix of the versions of all object keys that start with `prefix`.
pub fn versions(bucket: BucketId, prefix: &[u8]) -> Suffix {
    suffix(Table::Versions, &[&bucket.0.to_be_bytes(), &escape(prefix)])
}

/// The bucket in a key that begins with one.
pub fn read_bucket(suffix: &[u8]) -> Option<BucketId> {
    Some(BucketId(u64::from_be_bytes(suffix.get(1..BEFORE_KEY)?.try_into().ok()?)))
}

/// The object key in a key that [`upload`] made.
pub fn read_upload_key(suffix: &[u8]) -> Option<Vec<u8>> {
    unescape(suffix.get(BEFORE_KEY..suffix.len().checked_sub(UPLOAD_TAIL)?)?)
}

/// The upload in a key that [`part`] made.
pub fn read_upload_of_part(suffix: &[u8]) -> Option<UploadId> {
    Some(UploadId(u128::from_be_bytes(*suffix.get(1..)?.first_chunk()?)))
}

/// The object key in a key that [`version`] or [`deleted`] made.
pub fn read_version_key(suffix: &[u8]) -> Option<Vec<u8>> {
    unescape(suffix.get(BEFORE_KEY..suffix.len().checked_sub(VERSION_TAIL)?)?)
}

/// The object key in a key of [`Table::Objects`], [`Table::Uploads`], [`Table::Versions`] or [`Table::Deleted`].
pub fn read_object_key(table: Table, suffix: &[u8]) -> Option<ObjectKey> {
    let bytes = match table {
        Table::Objects => suffix.get(BEFORE_KEY..)?.to_vec(),
        Table::Uploads => read_upload_key(suffix)?,
        _ => read_version_key(suffix)?,
    };
    String::from_utf8(bytes).ok()?.try_into().ok()
}

fn unescape(escaped: &[u8]) -> Option<Vec<u8>> {
    let mut key = Vec::with_capacity(escaped.len());
    let mut bytes = escaped.iter();
    while let Some(&byte) = bytes.next() {
        key.push(byte);
        if byte == 0 && bytes.next() != Some(&0xff) {
            return None;
        }
    }
    Some(key)
}

/// The subject of a row of [`Table::Expiry`] or [`Table::DeletedAt`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExpiryKind {
    /// A version, identified by its object key and sequence number.
    Version(Vec<u8>, Seq),
    /// An open upload.
    Upload(UploadId),
}

/// A row of [`Table::Expiry`] or [`Table::DeletedAt`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpiryKey {
    /// The due time or deletion time, in Unix milliseconds.
    pub time_ms: u64,
    pub bucket: BucketId,
    pub what: ExpiryKind,
}

/// A key of [`Table::Expiry`].
pub fn expiry(time_ms: u64, bucket: BucketId, what: &ExpiryKind) -> Suffix {
    at_time(Table::Expiry, time_ms, bucket, what)
}

fn at_time(table: Table, time_ms: u64, bucket: BucketId, what: &ExpiryKind) -> Suffix {
    match what {
        ExpiryKind::Version(key, seq) => version_at(table, time_ms, bucket, key, *seq),
        ExpiryKind::Upload(id) => {
            suffix(table, &[&time_ms.to_be_bytes(), &bucket.0.to_be_bytes(), &[1], &id.0.to_be_bytes()])
        }
    }
}

fn version_at(table: Table, time_ms: u64, bucket: BucketId, key: &[u8], seq: Seq) -> Suffix {
    let group = seq.group.0.to_be_bytes();
    let index = seq.index.to_be_bytes();
    suffix(table, &[&time_ms.to_be_bytes(), &bucket.0.to_be_bytes(), &[0], &escape(key), &[0, 0], &group, &index])
}

/// The prefix of a bucket's expiry rows that are due at this time.
pub fn expiry_run(time_ms: u64, bucket: BucketId) -> Suffix {
    suffix(Table::Expiry, &[&time_ms.to_be_bytes(), &bucket.0.to_be_bytes()])
}

/// The inverse of [`expiry`] and [`deleted_at`].
pub fn read_expiry(suffix: &[u8]) -> Option<ExpiryKey> {
    let (time, rest) = suffix.get(1..)?.split_first_chunk::<8>()?;
    let (bucket, rest) = rest.split_first_chunk::<8>()?;
    let what = match rest.split_first()? {
        (0, rest) => {
            let (rest, index) = rest.split_last_chunk::<8>()?;
            let (rest, group) = rest.split_last_chunk::<4>()?;
            let key = unescape(rest.strip_suffix(&[0, 0])?)?;
            ExpiryKind::Version(
                key,
                Seq { group: GroupId(u32::from_be_bytes(*group)), index: u64::from_be_bytes(*index) },
            )
        }
        (1, rest) => ExpiryKind::Upload(UploadId(u128::from_be_bytes(rest.try_into().ok()?))),
        _ => return None,
    };
    Some(ExpiryKey { time_ms: u64::from_be_bytes(*time), bucket: BucketId(u64::from_be_bytes(*bucket)), what })
}

/// The bytes after the object key in a version's row key: terminator, group and index.
const VERSION_TAIL: usize = 2 + 4 + 8;

/// The bytes after the object key in an upload's row key: terminator, time and ID.
const UPLOAD_TAIL: usize = 2 + 8 + 16;

/// The bytes before the object key in an object's row key: table and bucket.
pub const BEFORE_KEY: usize = 9;

/// A key of [`Table::Requests`].
pub fn request(index: u64) -> Suffix {
    suffix(Table::Requests, &[&index.to_be_bytes()])
}

/// A key of [`Table::Uploads`].
pub fn upload(bucket: BucketId, key: &str, initiated_ms: u64, upload: UploadId) -> Suffix {
    suffix(
        Table::Uploads,
        &[
            &bucket.0.to_be_bytes(),
            &escape(key.as_bytes()),
            &[0, 0],
            &initiated_ms.to_be_bytes(),
            &upload.0.to_be_bytes(),
        ],
    )
}

/// The row prefix of the uploads of all object keys that start with `prefix`.
pub fn uploads(bucket: BucketId, prefix: &[u8]) -> Suffix {
    suffix(Table::Uploads, &[&bucket.0.to_be_bytes(), &escape(prefix)])
}

/// The row prefix of the uploads of one object key.
pub fn uploads_of(bucket: BucketId, key: &[u8]) -> Suffix {
    suffix(Table::Uploads, &[&bucket.0.to_be_bytes(), &escape(key), &[0, 0]])
}

/// A key of [`Table::UploadIds`] or [`Table::Finished`], or the prefix of an upload's keys in [`Table::Parts`].
pub fn by_upload(table: Table, upload: UploadId) -> Suffix {
    suffix(table, &[&upload.0.to_be_bytes()])
}

/// A key of [`Table::Parts`].
pub fn part(upload: UploadId, number: u16) -> Suffix {
    suffix(Table::Parts, &[&upload.0.to_be_bytes(), &number.to_be_bytes()])
}

/// A key of [`Table::Blobs`].
pub fn blob(blob: BlobId) -> Suffix {
    suffix(Table::Blobs, &[&blob.0.to_be_bytes()])
}

/// A key of [`Table::Trash`] or [`Table::FinishedAt`].
pub fn timed(table: Table, time_ms: u64, id: u128) -> Suffix {
    suffix(table, &[&time_ms.to_be_bytes(), &id.to_be_bytes()])
}

/// The first key of a table in the order of time, such as [`Table::Expiry`], that is not before `time_ms`.
pub fn timed_from(table: Table, time_ms: u64) -> Suffix {
    suffix(table, &[&time_ms.to_be_bytes()])
}

/// A key of [`Table::Bodies`].
pub fn body(number: u64) -> Suffix {
    suffix(Table::Bodies, &[&number.to_be_bytes()])
}

/// Time and id of a key that [`timed`] made.
pub fn read_timed(suffix: &[u8]) -> Option<(u64, u128)> {
    let (time, id) = suffix.get(1..)?.split_first_chunk::<8>()?;
    Some((u64::from_be_bytes(*time), u128::from_be_bytes(id.try_into().ok()?)))
}

/// The id of a key that [`blob`] or [`by_upload`] made.
pub fn read_id(suffix: &[u8]) -> Option<u128> {
    Some(u128::from_be_bytes(suffix.get(1..)?.try_into().ok()?))
}

/// The number of a key that [`bucket`] or [`request`] made.
pub fn read_number(suffix: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(suffix.get(1..)?.try_into().ok()?))
}

fn escape(key: &[u8]) -> Cow<'_, [u8]> {
    if !key.contains(&0) {
        return Cow::Borrowed(key);
    }
    let mut escaped = Vec::with_capacity(key.len() + 2);
    for &byte in key {
        escaped.push(byte);
        if byte == 0 {
            escaped.push(0xff);
        }
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests;
