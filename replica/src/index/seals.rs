//! Lists and counts the records that hold a wrapped data key.

use holdfast_wire::encryption::rewrap::{BATCH_MAX, Census, SealHolder, SealPage, SealedRecord};
use holdfast_wire::encryption::{Encryption, SealedBy};
use holdfast_wire::id::BucketId;
use holdfast_wire::object::Upload;

use super::engine::{KeySpace, behind};
use super::key::{self, Table};
use super::rows::read;
use super::{IndexError, IndexReader, record};

/// The tables whose records can hold a wrapped key, in row order.
const TABLES: [Table; 4] = [Table::Objects, Table::Versions, Table::Uploads, Table::Deleted];
/// A page ends after this many bytes of records. That limits both the scan and the write that rewraps the page.
const PAGE_BYTES: usize = 512 << 10;

impl IndexReader {
    /// Lists a bucket's wrapped keys after the position `after`, which is empty at the start.
    pub fn seals(&self, bucket: BucketId, after: &[u8]) -> Result<SealPage, IndexError> {
        let (mut page, mut bytes) = (SealPage::default(), 0);
        for table in TABLES {
            let first = key::bucket(table, bucket);
            let (from, to) = ([after, &[0]].concat().max(first.clone()), behind(&first));
            if from >= to {
                continue;
            }
            for row in self.rows().range(KeySpace::Records, &from, &to) {
                let (suffix, value) = row?;
                match holder_of(table, &suffix, &value)? {
                    None => {}
                    Some((_, None)) => page.plain += 1,
                    Some((_, Some(Encryption { by: SealedBy::Customer, .. }))) => page.customer += 1,
                    Some((holder, Some(seal))) => {
                        let key =
                            key::read_object_key(table, &suffix).ok_or(IndexError::Corrupt { table: table as u8 })?;
                        page.records.push(SealedRecord { key, holder, seal });
                    }
                }
                bytes += suffix.len() + value.len();
                if bytes >= PAGE_BYTES || page.records.len() == BATCH_MAX {
                    page.next = Some(suffix.to_vec());
                    return Ok(page);
                }
            }
        }
        Ok(page)
    }
}

/// What a row holds; `None` for a delete marker.
fn holder_of(
    table: Table,
    suffix: &[u8],
    value: &[u8],
) -> Result<Option<(SealHolder, Option<Encryption>)>, IndexError> {
    Ok(match table {
        Table::Uploads => {
            let upload: Upload = read(suffix, record::decode(value))?;
            Some((SealHolder::Upload(upload.id), upload.attributes.seal))
        }
        Table::Deleted => {
            let (_, object) = read(suffix, record::decode_deleted(value))?;
            (!object.summary.marker).then_some((SealHolder::Deleted(object.summary.seq), object.detail.seal))
        }
        _ => {
            let object = read(suffix, record::decode_object(value))?;
            let holder = SealHolder::Version { seq: object.summary.seq, id: object.summary.version() };
            (!object.summary.marker).then_some((holder, object.detail.seal))
        }
    })
}

/// Counts the records of one view page by page, so that the caller can yield in between.
pub struct CensusScan {
    reader: IndexReader,
    /// The buckets that are left. The last one is being scanned.
    buckets: Vec<BucketId>,
    after: Vec<u8>,
    pub census: Census,
}

impl CensusScan {
    /// Counts one bucket or all. What a deleted bucket has retained cannot be undeleted, so it needs no key.
    pub fn new(reader: IndexReader, only: Option<BucketId>) -> Result<Self, IndexError> {
        let mut buckets = Vec::new();
        for row in reader.rows().under(&key::table(Table::Buckets)) {
            let bucket = key::read_bucket(&row?.0).ok_or(IndexError::Corrupt { table: Table::Buckets as u8 })?;
            if only.is_none_or(|only| only == bucket) {
                buckets.push(bucket);
            }
        }
        Ok(Self { reader, buckets, after: Vec::new(), census: Census::new() })
    }

    /// Counts one page, and returns whether there are more.
    pub fn step(&mut self) -> Result<bool, IndexError> {
        let Some(&bucket) = self.buckets.last() else { return Ok(false) };
        let page = self.reader.seals(bucket, &self.after)?;
        self.census.entry(bucket).or_default().add_page(&page);
        if page.next.is_none() {
            self.buckets.pop();
        }
        self.after = page.next.unwrap_or_default();
        Ok(!self.buckets.is_empty())
    }
}
