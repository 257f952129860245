//! Reads versions: the one that a request specifies, or a page of all versions.
//!
//! Current objects and other versions are in two tables, both in key order, so a listing merges the two.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_wire::id::{BucketId, GroupId, Seq, VersionId};
use holdfast_wire::object::{Object, Summary};
use holdfast_wire::replication::{DatedRecords, ListRecords, ListedRecord};
use holdfast_wire::request::{GetObject, ListFrom, ListVersions, ListedVersion, NotRead, VersionPage, common_prefix};

use super::IndexError;
use super::engine::{KeySpace, behind};
use super::key::{self, BEFORE_KEY, Table};
use super::page::{RowCursor, just_behind, text};
use super::read_record::{ReadRecord, RecordCache};
use super::record;
use super::rows::{GroupRow, GroupRows, read};

/// Finds the version that a read requests, or the reason why there is none.
pub fn find(
    rows: GroupRows<'_>,
    get: &GetObject,
    cache: &RecordCache,
) -> Result<Result<Arc<ReadRecord>, NotRead>, IndexError> {
    let bytes = get.key.as_str().as_bytes();
    let load = |suffix: &[u8]| -> Result<Option<Arc<ReadRecord>>, IndexError> {
        rows.get(suffix)?.map(|value| read(suffix, cache.decode(value))).transpose()
    };
    let current = load(&key::object(get.bucket, bytes))?;
    let at = |seq| load(&key::version(get.bucket, bytes, seq));
    if let Some(seq) = get.seq {
        let found = match current {
            Some(current) if current.summary.seq == seq => Some(current),
            _ => at(seq)?.filter(|object| !object.summary.marker),
        };
        if found.is_none() && get.includes_retained() {
            let suffix = key::deleted(get.bucket, bytes, seq);
            let retained = rows.retained_at(&suffix)?.filter(|object| !object.summary.versioned);
            return Ok(retained.map(ReadRecord::new).ok_or(NotRead::NoSuchKey));
        }
        return Ok(found.ok_or(NotRead::NoSuchKey));
    }
    let Some(id) = get.version else {
        if let Some(current) = current {
            return Ok(Ok(current));
        }
        let newest = rows.under(&key::versions_of(get.bucket, bytes)).next();
        return Ok(Err(match newest {
            None => NotRead::NoSuchKey,
            Some(row) => {
                let (suffix, value) = row?;
                let summary = Box::new(read(&suffix, record::decode_summary(&value))?);
                NotRead::DeleteMarker { summary, named: false }
            }
        }));
    };
    if let Some(current) = current
        && current.summary.version() == id
    {
        return Ok(Ok(current));
    }
    let found = seq_of(rows, get.bucket, bytes, id)?.map(at).transpose()?.flatten();
    Ok(match found.filter(|found| found.summary.version() == id) {
        None => Err(NotRead::NoSuchVersion),
        Some(found) if found.summary.marker => {
            Err(NotRead::DeleteMarker { summary: Box::new(found.summary.clone()), named: true })
        }
        Some(found) => Ok(found),
    })
}

/// Finds a noncurrent version or a delete marker.
pub fn noncurrent(
    rows: GroupRows<'_>,
    bucket: BucketId,
    key: &[u8],
    id: VersionId,
) -> Result<Option<Object>, IndexError> {
    let Some(seq) = seq_of(rows, bucket, key, id)? else { return Ok(None) };
    Ok(rows.object_at(&key::version(bucket, key, seq))?.filter(|object| object.summary.version() == id))
}

/// The sequence number under which a noncurrent version with this ID would be stored.
fn seq_of(rows: GroupRows<'_>, bucket: BucketId, key: &[u8], id: VersionId) -> Result<Option<Seq>, IndexError> {
    match id {
        VersionId::Of(seq) => Ok(Some(seq)),
        VersionId::Null => rows.record(&key::null(bucket, key)),
    }
}

/// The newest version of a key, which may be a delete marker.
pub fn newest(rows: GroupRows<'_>, bucket: BucketId, key: &[u8]) -> Result<Option<Object>, IndexError> {
    if let Some(current) = rows.object_at(&key::object(bucket, key))? {
        return Ok(Some(current));
    }
    let marker = rows.under(&key::versions_of(bucket, key)).next().transpose()?;
    marker.map(|(suffix, value)| read(&suffix, record::decode_object(&value))).transpose()
}

/// The version with this sequence number, whether or not it is current.
pub fn by_seq(rows: GroupRows<'_>, bucket: BucketId, key: &[u8], seq: Seq) -> Result<Option<Object>, IndexError> {
    match rows.object_at(&key::object(bucket, key))?.filter(|current| current.summary.seq == seq) {
        None => rows.object_at(&key::version(bucket, key, seq)),
        current => Ok(current),
    }
}

/// The newest noncurrent version or delete marker that is older than `seq`.
pub fn before(rows: GroupRows<'_>, bucket: BucketId, key: &[u8], seq: Seq) -> Result<Option<Object>, IndexError> {
    let (from, to) = (just_behind(key::version(bucket, key, seq)), behind(&key::versions_of(bucket, key)));
    let row = rows.range(KeySpace::Records, &from, &to).next().transpose()?;
    row.map(|(suffix, value)| read(&suffix, record::decode_object(&value))).transpose()
}

/// Lists a page of versions. A limit of 0 returns an empty page that is not truncated.
pub fn page(rows: GroupRows<'_>, list: &ListVersions) -> Result<VersionPage, IndexError> {
    let mut page = VersionPage::default();
    if list.limit == 0 {
        return Ok(page);
    }
    let mut walk = MergedVersions::new(rows, list)?;
    let mut last: Option<String> = None;
    while let Some((key, summary)) = walk.next()? {
        let marker = walk.after.as_ref();
        if marker.is_some_and(|(text, seq)| key == *text && summary.seq >= *seq) {
            // Skip versions up to the marker, but remember that the key's next version is not its latest.
            last = Some(key);
            continue;
        }
        if page.versions.len() + page.prefixes.len() == list.limit as usize {
            page.more = true;
            break;
        }
        match common_prefix(&list.prefix, list.delimiter.as_deref(), &key) {
            Some(common) => {
                walk.skip(list.bucket, common)?;
                page.prefixes.push(common.to_owned());
            }
            None => {
                let latest = last.as_deref() != Some(&key);
                page.versions.push(ListedVersion { key: key.clone(), latest, summary });
                last = Some(key);
            }
        }
    }
    Ok(page)
}

/// Lists a page of versions with the digests of their records.
pub fn records(rows: GroupRows<'_>, list: &ListRecords) -> Result<DatedRecords, IndexError> {
    let (after, after_version) = match &list.after {
        Some((key, seq)) => (ListFrom::After(key.clone()), Some(VersionId::Of(*seq))),
        None => (ListFrom::Start, None),
    };
    let (bucket, limit) = (list.bucket, list.limit);
    let versions = ListVersions { bucket, prefix: String::new(), delimiter: None, after, after_version, limit };
    let (mut walk, mut page) = (MergedVersions::new(rows, &versions)?, DatedRecords::default());
    let times = page.noncurrent_ms.0.insert(Vec::new());
    while let Some((key, table, value)) = walk.next_row()? {
        let object = read(&[table as u8], record::decode_object(&value))?;
        if walk.after.as_ref().is_some_and(|(text, seq)| key == *text && object.summary.seq >= *seq) {
            continue;
        }
        if page.records.len() == limit as usize {
            page.more = true;
            break;
        }
        let key = key.try_into().map_err(|_| IndexError::Corrupt { table: table as u8 })?;
        let (digest, lock) = (object.digest(), object.detail.lock);
        times.push(object.detail.noncurrent_ms);
        page.records.push(ListedRecord { key, summary: object.summary, lock, digest });
    }
    Ok(page)
}

/// Merges both tables in key order, with each key's newest version first.
struct MergedVersions<'a> {
    objects: RowCursor<'a>,
    versions: RowCursor<'a>,
    /// The next row of each table.
    object: Option<(String, Bytes)>,
    version: Option<(String, Bytes)>,
    /// The page begins after this version.
    after: Option<(String, Seq)>,
}

impl<'a> MergedVersions<'a> {
    fn new(rows: GroupRows<'a>, list: &ListVersions) -> Result<Self, IndexError> {
        let (bucket, prefix) = (list.bucket, list.prefix.as_bytes());
        let (first_object, first_version) = (key::object(bucket, prefix), key::versions(bucket, prefix));
        let mut after = None;
        // Of the versions up to the marker, only one is read. It shows that the next one is not the key's latest.
        let mut passed = None;
        let (object, version) = match &list.after {
            ListFrom::Start => (first_object.clone(), first_version.clone()),
            ListFrom::AfterPrefix(text) => {
                let text = text.as_bytes();
                (behind(&key::object(bucket, text)), behind(&key::versions(bucket, text)))
            }
            ListFrom::After(text) => {
                let bytes = text.as_bytes();
                let seq = match list.after_version {
                    None => None,
                    Some(VersionId::Of(seq)) => Some(seq),
                    // If that version no longer exists, repeating the key's other versions is better than omitting one.
                    Some(VersionId::Null) => {
                        let newer_than_all = Seq { group: GroupId(u32::MAX), index: u64::MAX };
                        Some(seq_of_null(rows, bucket, bytes)?.unwrap_or(newer_than_all))
                    }
                };
                match seq {
                    None => (just_behind(key::object(bucket, bytes)), behind(&key::versions_of(bucket, bytes))),
                    Some(seq) => {
                        after = Some((text.clone(), seq));
                        let older = just_behind(key::version(bucket, bytes, seq));
                        passed = rows.range(KeySpace::Records, &key::versions_of(bucket, bytes), &older).next();
                        (key::object(bucket, bytes), older)
                    }
                }
            }
        };
        let objects = RowCursor::new(rows, object.max(first_object.clone()), behind(&first_object));
        let versions = RowCursor::new(rows, version.max(first_version.clone()), behind(&first_version));
        let mut both = Self { objects, versions, object: None, version: None, after };
        both.object = object_row(both.objects.next())?;
        both.version = version_row(passed.or_else(|| both.versions.next()))?;
        Ok(both)
    }

    fn next(&mut self) -> Result<Option<(String, Summary)>, IndexError> {
        let Some((key, table, value)) = self.next_row()? else { return Ok(None) };
        Ok(Some((key, read(&[table as u8], record::decode_summary(&value))?)))
    }

    fn next_row(&mut self) -> Result<Option<(String, Table, Bytes)>, IndexError> {
        let from_objects = match (&self.object, &self.version) {
            (Some((object, _)), Some((version, _))) => object <= version,
            (object, _) => object.is_some(),
        };
        let (shown, table) = match from_objects {
            true => (std::mem::replace(&mut self.object, object_row(self.objects.next())?), Table::Objects),
            false => (std::mem::replace(&mut self.version, version_row(self.versions.next())?), Table::Versions),
        };
        Ok(shown.map(|(key, value)| (key, table, value)))
    }

    /// Skips all keys that start with `common`.
    fn skip(&mut self, bucket: BucketId, common: &str) -> Result<(), IndexError> {
        let inside = |shown: &Option<(String, Bytes)>| shown.as_ref().is_some_and(|(key, _)| key.starts_with(common));
        if inside(&self.object) {
            self.objects.skip(key::object(bucket, common.as_bytes()));
            self.object = object_row(self.objects.next())?;
        }
        if inside(&self.version) {
            self.versions.skip(key::versions(bucket, common.as_bytes()));
            self.version = version_row(self.versions.next())?;
        }
        Ok(())
    }
}

fn seq_of_null(rows: GroupRows<'_>, bucket: BucketId, key: &[u8]) -> Result<Option<Seq>, IndexError> {
    if let Some(current) = rows.object_at(&key::object(bucket, key))?
        && !current.summary.versioned
    {
        return Ok(Some(current.summary.seq));
    }
    rows.record(&key::null(bucket, key))
}

type ListedRow = Result<Option<(String, Bytes)>, IndexError>;

fn object_row(row: Option<GroupRow>) -> ListedRow {
    let Some((suffix, value)) = row.transpose()? else { return Ok(None) };
    Ok(Some((text(&suffix[BEFORE_KEY..])?, value)))
}

fn version_row(row: Option<GroupRow>) -> ListedRow {
    let Some((suffix, value)): Option<(Bytes, Bytes)> = row.transpose()? else { return Ok(None) };
    let key = key::read_version_key(&suffix).ok_or(IndexError::Corrupt { table: Table::Versions as u8 })?;
    Ok(Some((text(&key)?, value)))
}
