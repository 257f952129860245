//! What a row contributes to its bucket's usage, to the counters of retained objects, histories and feeds, and to
//! data references.

use bytes::Bytes;
use holdfast_wire::deleted::RetainedUsage;
use holdfast_wire::history::HistoryUsage;
use holdfast_wire::id::{BucketId, UploadId};
use holdfast_wire::object::{Part, Piece};
use holdfast_wire::usage::Usage;

use super::IndexError;
use super::apply::history_usage;
use super::feed::{Amount, ReaderId};
use super::key::{self, Table};
use super::record::{self, KeyChange, UploadPosition};
use super::rows::{GroupRows, read};

/// A bucket's stored changes, or the parked changes of one of its readers.
pub type FeedCounter = (BucketId, Option<ReaderId>);

/// The contribution of one row.
#[derive(Debug, Default)]
pub struct Tally {
    pub usage: Option<(BucketId, Usage)>,
    pub kept: RetainedUsage,
    pub history: Option<(BucketId, HistoryUsage)>,
    /// The feed counter that the row belongs to, and the row's size.
    pub feed: Option<(FeedCounter, Amount)>,
    /// The data that the row references.
    pub pieces: Vec<Piece>,
}

impl Tally {
    /// Computes the contribution of a row that belongs to `rows`.
    pub fn of(rows: GroupRows<'_>, suffix: &[u8], value: &Bytes) -> Result<Self, IndexError> {
        let bucket = || key::read_bucket(suffix).ok_or(IndexError::Corrupt { table: suffix[0] });
        Ok(match Table::of(suffix) {
            Some(table @ (Table::Objects | Table::Versions)) => {
                let object = read(suffix, record::decode_object(value))?;
                let count = |counted| u64::from(table == counted);
                let (objects, versions) = (count(Table::Objects), count(Table::Versions));
                let usage = Usage { objects, versions, bytes: object.summary.size, ..Usage::default() };
                Self { usage: Some((bucket()?, usage)), pieces: object.detail.pieces, ..Self::default() }
            }
            Some(Table::UploadIds) => {
                let place: UploadPosition = read(suffix, record::decode(value))?;
                Self { usage: Some((place.bucket, Usage { uploads: 1, ..Usage::default() })), ..Self::default() }
            }
            Some(Table::Parts) => {
                let part: Part = read(suffix, record::decode(value))?;
                let usage = Usage { part_bytes: part.size, ..Usage::default() };
                let place = upload_of_part(rows, suffix)?;
                Self { usage: Some((place.bucket, usage)), pieces: part.pieces, ..Self::default() }
            }
            Some(Table::Deleted) => {
                let (leaving, object) = read(suffix, record::decode_deleted(value))?;
                if leaving.in_history {
                    let held = history_usage(&object);
                    let usage = Some((bucket()?, Usage { bytes: held.bytes, ..Usage::default() }));
                    let history = Some((bucket()?, held));
                    return Ok(Self { usage, history, pieces: object.detail.pieces, ..Self::default() });
                }
                let bytes = object.detail.pieces.iter().map(|piece| piece.len).sum();
                Self { kept: RetainedUsage { objects: 1, bytes }, pieces: object.detail.pieces, ..Self::default() }
            }
            Some(Table::History) => {
                let row = key::history::read(suffix).ok_or(IndexError::Corrupt { table: Table::History as u8 })?;
                if row.retained.is_some() {
                    return Ok(Self { history: Some((bucket()?, HistoryUsage::default())), ..Self::default() });
                }
                let held = read::<KeyChange>(suffix, record::decode(value))?.usage(&row.key);
                let usage = (held.bytes > 0).then_some((bucket()?, Usage { bytes: held.bytes, ..Usage::default() }));
                Self { usage, history: Some((bucket()?, held)), ..Self::default() }
            }
            Some(table @ (Table::Changes | Table::Parked)) => {
                let reader = key::feed::read_reader(suffix).filter(|_| table == Table::Parked);
                Self { feed: Some(((bucket()?, reader), Amount::of(suffix, value))), ..Self::default() }
            }
            _ => Self::default(),
        })
    }
}

/// Looks up the upload to which a row of [`Table::Parts`] belongs.
pub fn upload_of_part(rows: GroupRows<'_>, suffix: &[u8]) -> Result<UploadPosition, IndexError> {
    let corrupt = IndexError::Corrupt { table: Table::Parts as u8 };
    let Some(upload) = key::read_upload_of_part(suffix) else { return Err(corrupt) };
    upload_place(rows, upload)?.ok_or(corrupt)
}

fn upload_place(rows: GroupRows<'_>, upload: UploadId) -> Result<Option<UploadPosition>, IndexError> {
    rows.record(&key::by_upload(Table::UploadIds, upload))
}
