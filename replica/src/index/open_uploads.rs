//! The rows of a bucket's open multipart uploads, which are removed together with the bucket.

use std::iter;

use holdfast_wire::id::{BucketId, UploadId};
use holdfast_wire::object::{Part, Upload};

use super::key::{self, Table};
use super::record::UploadPosition;
use super::rows::{GroupRows, decode};
use super::{Index, IndexError};

/// The number of uploads and parts that the removal of a bucket can abort without delaying the shard's other writes.
const FEW: usize = 1000;

/// A row of an open upload.
pub enum OpenRow {
    Part(UploadId, Part),
    Upload(UploadId, UploadPosition),
}

/// Yields every upload after its parts, so that removing any number of leading rows leaves no part without an upload.
pub fn of(rows: GroupRows<'_>, bucket: BucketId) -> impl Iterator<Item = Result<OpenRow, IndexError>> {
    rows.under(&key::bucket(Table::Uploads, bucket)).flat_map(move |row| {
        let upload = decode::<Upload>(row);
        let parts = upload.as_ref().ok().map(|upload| {
            let id = upload.id;
            rows.under(&key::by_upload(Table::Parts, id)).map(move |row| Ok(OpenRow::Part(id, decode(row)?)))
        });
        let upload = upload.map(|Upload { id, key, initiated_ms, .. }| {
            OpenRow::Upload(id, UploadPosition { bucket, key, initiated_ms })
        });
        parts.into_iter().flatten().chain(iter::once(upload))
    })
}

impl Index {
    /// Whether the bucket has too many open uploads and parts for one command to abort.
    pub fn has_many_uploads(&self, bucket: BucketId) -> Result<bool, IndexError> {
        let reader = self.reader();
        let count = of(reader.rows(), bucket).take(FEW + 1).try_fold(0, |count, row| row.map(|_| count + 1))?;
        Ok(count > FEW)
    }
}
