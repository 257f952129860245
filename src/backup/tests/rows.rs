//! Encodes the rows of a cluster with one shard, as its nodes stream them.

use bytes::BufMut;
use holdfast_replica::index::{BlobRow, RootRecord};
use holdfast_replica::position::Position;
use holdfast_wire::id::{Epoch, GroupId};
use holdfast_wire::placement::{GroupPlacement, HashRange};
use serde::Serialize;

const VERSION: u8 = 1;
const RECORD_SPACE: u8 = 0;
const APPLIED_TABLE: u8 = 0x01;
pub const SHARD_TABLE: u8 = 0x03;
const ROOT_TABLE: u8 = 0x04;
pub const BUCKET_TABLE: u8 = 0x05;
pub const FORMAT_TABLE: u8 = 0x0f;
const BLOB_TABLE: u8 = 0x20;

pub fn row(key: &[u8], record: &impl Serialize) -> Vec<u8> {
    let value = postcard::serialize_with_flavor(record, vec![VERSION]).unwrap();
    let mut row = vec![RECORD_SPACE];
    row.put_u32_le(key.len() as u32);
    row.put_u32_le(value.len() as u32);
    [&row, key, &value].concat()
}

pub fn blob(id: u128) -> Vec<u8> {
    row(&[&[BLOB_TABLE][..], &id.to_be_bytes()].concat(), &BlobRow { references: 1, len: 16, ..BlobRow::default() })
}

pub fn root() -> Vec<u8> {
    let place = |id, range| GroupPlacement { group: GroupId(id), range, epoch: Epoch(1), voters: Vec::new() };
    let mut root = RootRecord::default();
    root.layout.map.groups = vec![place(0, None), place(1, Some(HashRange::ALL))];
    row(&[ROOT_TABLE], &root)
}

/// The last row of a snapshot at log index 1.
pub fn applied() -> Vec<u8> {
    row(&[APPLIED_TABLE], &(Some(Position { index: 1, ..Position::default() }), 0_u64))
}

/// One chunk, preceded by its length.
pub fn framed(rows: &[Vec<u8>]) -> Vec<u8> {
    let rows = rows.concat();
    [&(1 + rows.len() as u32).to_le_bytes()[..], &[VERSION], &rows].concat()
}
