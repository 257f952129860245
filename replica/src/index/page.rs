//! Listings: pages of objects, uploads and parts, in S3's order (UTF-8 bytes), with delimiters.
//!
//! A common prefix has a constant cost, however many keys it holds: the listing reads a few of its rows and then seeks
//! past the rest. If the engine has cached the result of that seek, no rows of the next prefix are read either.

use bytes::Bytes;
use holdfast_wire::id::{BucketId, ObjectKey, UploadId};
use holdfast_wire::migration::STAGING;
use holdfast_wire::object::{Attributes, Part, Upload};
use holdfast_wire::request::{ListFrom, ListObjects, ListPage, ListUploads, common_prefix};

use super::IndexError;
use super::engine::{KeySpace, behind};
use super::key::{self, BEFORE_KEY, Suffix, Table};
use super::record::{self, UploadPosition};
use super::rows::{GroupRow, GroupRows, OpenRows, decode, read};

/// The number of rows of a common prefix that are read before the listing seeks past it.
const WALK: usize = 8;

/// A page of uploads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UploadPage {
    /// Of their attributes, they have only the storage class.
    pub uploads: Vec<Upload>,
    pub prefixes: Vec<String>,
    /// Whether the listing is truncated.
    pub more: bool,
}

/// Lists a page of objects. A limit of 0 returns an empty page that is not truncated.
pub fn objects(rows: GroupRows<'_>, list: &ListObjects) -> Result<ListPage, IndexError> {
    let mut page = ListPage::default();
    if list.limit == 0 {
        return Ok(page);
    }
    let at = |text: &str| key::object(list.bucket, text.as_bytes());
    let first = at(&list.prefix);
    let start = match &list.after {
        ListFrom::Start => first.clone(),
        ListFrom::After(text) => first.clone().max(just_behind(at(text))),
        ListFrom::AfterPrefix(text) => first.clone().max(behind(&at(text))),
    };
    let mut walk = RowCursor::new(rows, start, behind(&first));
    while let Some(row) = walk.next() {
        let (suffix, value) = row?;
        if page.objects.len() + page.prefixes.len() == list.limit as usize {
            page.more = true;
            break;
        }
        let key = text(&suffix[BEFORE_KEY..])?;
        match common_prefix(&list.prefix, list.delimiter.as_deref(), &key) {
            Some(common) => {
                walk.skip(at(common));
                page.prefixes.push(common.to_owned());
            }
            None => page.objects.push((key, read(&suffix, record::decode_summary(&value))?)),
        }
    }
    Ok(page)
}

/// Lists a page of open uploads. A limit of 0 returns an empty page that is not truncated.
pub fn uploads(rows: GroupRows<'_>, list: &ListUploads) -> Result<UploadPage, IndexError> {
    let mut page = UploadPage::default();
    if list.limit == 0 {
        return Ok(page);
    }
    let delimiter = list.delimiter.as_deref();
    let first = key::uploads(list.bucket, list.prefix.as_bytes());
    let start = match &list.after {
        None => first.clone(),
        Some((text, upload)) => first.clone().max(upload_start(rows, list, text, *upload)?),
    };
    let mut walk = RowCursor::new(rows, start, behind(&first));
    while let Some(row) = walk.next() {
        let upload: Upload = decode(row)?;
        if upload.owner == STAGING {
            continue;
        }
        if page.uploads.len() + page.prefixes.len() == list.limit as usize {
            page.more = true;
            break;
        }
        match common_prefix(&list.prefix, delimiter, upload.key.as_str()) {
            Some(common) => {
                walk.skip(key::uploads(list.bucket, common.as_bytes()));
                page.prefixes.push(common.to_owned());
            }
            None => page.uploads.push(as_listed(upload)),
        }
    }
    Ok(page)
}

/// An upload without the attributes that no listing shows, which can be most of its size.
fn as_listed(upload: Upload) -> Upload {
    let attributes = Attributes { storage_class: upload.attributes.storage_class, ..Attributes::default() };
    Upload { attributes, ..upload }
}

/// The first row after the marker of an upload listing.
fn upload_start(
    rows: GroupRows<'_>,
    list: &ListUploads,
    text: &str,
    upload: Option<UploadId>,
) -> Result<Suffix, IndexError> {
    let own = key::uploads_of(list.bucket, text.as_bytes());
    let Some(upload) = upload else {
        // A marker that is a common prefix of this listing skips all keys under that prefix.
        let common = text.starts_with(&list.prefix)
            && common_prefix(&list.prefix, list.delimiter.as_deref(), text) == Some(text);
        return Ok(behind(&if common { key::uploads(list.bucket, text.as_bytes()) } else { own }));
    };
    let place: Option<UploadPosition> = rows.record(&key::by_upload(Table::UploadIds, upload))?;
    Ok(match place {
        Some(place) if place.bucket == list.bucket && place.key.as_str() == text => {
            just_behind(key::upload(list.bucket, text, place.initiated_ms, upload))
        }
        // The upload has ended in the meantime. Repeating the key's other uploads is better than omitting one.
        Some(_) | None => own,
    })
}

/// An open upload with a page of its parts above number `after`, and whether there are more.
pub fn parts(
    rows: GroupRows<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    upload: UploadId,
    after: u16,
    limit: u32,
) -> Result<Option<(Upload, Vec<Part>, bool)>, IndexError> {
    let place: Option<UploadPosition> = rows.record(&key::by_upload(Table::UploadIds, upload))?;
    let Some(place) = place.filter(|place| place.bucket == bucket && place.key == *key) else { return Ok(None) };
    let Some(found) = rows.record(&key::upload(bucket, key.as_str(), place.initiated_ms, upload))? else {
        return Err(IndexError::Corrupt { table: Table::Uploads as u8 });
    };
    let from = just_behind(key::part(upload, after));
    let to = behind(&key::by_upload(Table::Parts, upload));
    let mut parts = Vec::new();
    for row in rows.range(KeySpace::Records, &from, &to) {
        let (suffix, value) = row?;
        if parts.len() == limit as usize {
            return Ok(Some((found, parts, limit > 0)));
        }
        parts.push(read(&suffix, record::decode(&value))?);
    }
    Ok(Some((found, parts, false)))
}

/// An ordered row iterator that can skip a prefix.
pub(super) struct RowCursor<'a> {
    rows: GroupRows<'a>,
    to: Suffix,
    position: CursorPosition<'a>,
    skipping: Option<Suffix>,
}

enum CursorPosition<'a> {
    Open(OpenRows<'a>),
    /// After this key, which a seek found without opening an iterator.
    After(Bytes),
}

impl<'a> RowCursor<'a> {
    pub fn new(rows: GroupRows<'a>, from: Suffix, to: Suffix) -> Self {
        let position = CursorPosition::Open(Box::new(rows.range(KeySpace::Records, &from, &to)));
        Self { rows, to, position, skipping: None }
    }

    /// Skips all rows that start with `prefix`, as the row that was returned last must.
    pub fn skip(&mut self, prefix: Suffix) {
        self.skipping = Some(prefix);
    }

    pub fn next(&mut self) -> Option<GroupRow> {
        let from = match (&mut self.position, self.skipping.take()) {
            (CursorPosition::Open(open), None) => return open.next(),
            (CursorPosition::Open(open), Some(prefix)) => {
                for _ in 0..WALK {
                    match open.next()? {
                        Ok((suffix, _)) if suffix.starts_with(&prefix) => {}
                        row => return Some(row),
                    }
                }
                behind(&prefix)
            }
            (CursorPosition::After(_), Some(prefix)) => behind(&prefix),
            (CursorPosition::After(last), None) => {
                let mut open = self.rows.range(KeySpace::Records, &just_behind(last.to_vec()), &self.to);
                let row = open.next();
                self.position = CursorPosition::Open(Box::new(open));
                return row;
            }
        };
        let (row, rest) = self.rows.seek(&from, &self.to);
        self.position = match (&row, rest) {
            (Some(Ok((suffix, _))), None) => CursorPosition::After(suffix.clone()),
            (_, rest) => CursorPosition::Open(rest.unwrap_or_else(|| Box::new(std::iter::empty()))),
        };
        row
    }
}

/// The smallest key that is greater than `suffix`.
pub(super) fn just_behind(mut suffix: Suffix) -> Suffix {
    suffix.push(0);
    suffix
}

pub(super) fn text(key: &[u8]) -> Result<String, IndexError> {
    match std::str::from_utf8(key) {
        Ok(text) => Ok(text.to_owned()),
        Err(_) => Err(IndexError::Corrupt { table: Table::Objects as u8 }),
    }
}
