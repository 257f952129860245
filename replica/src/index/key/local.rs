//! The keys of generation 0, whose rows belong to this node alone.
//!
//! ```text
//! group u32 BE | 0 u32 | kind u8 | rest by kind
//!
//! id  kind      rest                      value
//! 00  Pointer   –                         the active generation
//! 01  Record    –                         generation, position and state hash that it describes; see `pending`
//! 02  Journal   log index u64             the blobs and seats that the entry has changed
//! 03  Backlog   series u32 | blob u128    what is known about a blob that awaits repair
//! 04  Trash     –                         the last row of the trash whose file was deleted
//! 05  Purged    –                         the keys that were purged within the undelete window; see `purged`
//! 06  Expired   –                         the deleted keys whose undelete window has recently ended
//! 07  Padding   –                         the padding of the coded blobs; see `padding`
//! 10  PurgeGap  –                         the time before which purges may not be noted; see `purged`
//! ```
//!
//! Snapshots, backups, splits and the state hash see only the active generation. Releases up to format 3 read only the
//! pointer, and leave the other rows as they are.

use holdfast_wire::id::{BlobId, GroupId};

fn local(group: GroupId, kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    [&super::generation(group, 0)[..], &[kind], &parts.concat()].concat()
}

/// The row that records the active generation.
pub fn pointer(group: GroupId) -> Vec<u8> {
    local(group, 0, &[])
}

pub fn record(group: GroupId) -> Vec<u8> {
    local(group, 1, &[])
}

pub fn journal(group: GroupId, index: u64) -> Vec<u8> {
    local(group, 2, &[&index.to_be_bytes()])
}

/// The log index in a key that [`journal`] made.
pub fn read_journal(key: &[u8]) -> Option<u64> {
    key.last_chunk().copied().map(u64::from_be_bytes)
}

/// The prefix of the keys that [`backlog`] makes.
pub fn backlog_of(group: GroupId, series: u32) -> Vec<u8> {
    local(group, 3, &[&series.to_be_bytes()])
}

pub fn backlog(group: GroupId, series: u32, blob: BlobId) -> Vec<u8> {
    local(group, 3, &[&series.to_be_bytes(), &blob.0.to_be_bytes()])
}

/// The blob in a key that [`backlog`] made.
pub fn read_backlog(key: &[u8]) -> Option<BlobId> {
    key.last_chunk().copied().map(u128::from_be_bytes).map(BlobId)
}

pub fn trash(group: GroupId) -> Vec<u8> {
    local(group, 4, &[])
}

pub fn purged(group: GroupId) -> Vec<u8> {
    local(group, 5, &[])
}

pub fn expired(group: GroupId) -> Vec<u8> {
    local(group, 6, &[])
}

pub fn purge_gap(group: GroupId) -> Vec<u8> {
    local(group, 0x10, &[])
}

pub fn padding(group: GroupId) -> Vec<u8> {
    local(group, 7, &[])
}
