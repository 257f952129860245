//! The current code must read every row and log entry in `tests/golden` and encode it to the same bytes. This detects
//! any change to a record's format.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::erasure::{ErasureSetting, ShardCoding};
use holdfast_wire::format::{BASELINE, SITE_CHANGES_FORMAT};
use holdfast_wire::history::HistoryState;
use holdfast_wire::identity::Identities;
use holdfast_wire::site::{SiteLink, SiteProgress};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::*;
use crate::file::RealFiles;
use crate::index::engine::{Lsm, LsmOptions, behind};
use crate::index::identities::IdentityRow;
use crate::index::key::PREFIX;
use crate::index::record::*;
use crate::index::site::TermRecord;
use crate::log::{Log, LogOptions};

fn again<T: DeserializeOwned + Serialize>(value: &Bytes) -> Option<Bytes> {
    decode::<T>(value).ok().map(|record| encode(&record))
}

/// Decodes and re-encodes a row. Returns `None` if it cannot be decoded.
fn rewritten(table: u8, value: &Bytes) -> Option<Bytes> {
    let is = |known: Table| table == known as u8;
    if is(Table::Applied) {
        again::<ApplyProgress>(value)
    } else if is(Table::Shard) {
        again::<ShardRecord>(value)
    } else if is(Table::Root) {
        again::<RootRecord>(value)
    } else if is(Table::Buckets) {
        again::<Bucket>(value)
    } else if is(Table::Usage) {
        again::<Usage>(value)
    } else if is(Table::Requests) {
        again::<AppliedRequest>(value)
    } else if is(Table::Identities) {
        again::<Identities>(value)
    } else if is(Table::IdentityRows) {
        again::<IdentityRow>(value)
    } else if is(Table::Remotes) {
        again::<Remotes>(value)
    } else if is(Table::Objects) || is(Table::Versions) {
        decode_object(value).ok().map(|object| encode_object(&object))
    } else if is(Table::Uploads) {
        again::<Upload>(value)
    } else if is(Table::UploadIds) {
        again::<UploadPosition>(value)
    } else if is(Table::Parts) {
        again::<Part>(value)
    } else if is(Table::Finished) {
        again::<FinishedUpload>(value)
    } else if is(Table::Blobs) {
        again::<BlobRow>(value)
    } else if is(Table::Coding) {
        again::<ShardCoding>(value)
    } else if is(Table::Erasure) {
        again::<ErasureSetting>(value)
    } else if is(Table::Reindex) {
        again::<Reindex>(value)
    } else if is(Table::Site) {
        again::<SiteLink>(value)
    } else if is(Table::SiteProgress) {
        again::<SiteProgress>(value)
    } else if is(Table::SiteTerm) {
        again::<TermRecord>(value)
    } else if is(Table::Histories) {
        again::<HistoryState>(value)
    } else if is(Table::LastChanges) {
        again::<LastChange>(value)
    } else if is(Table::Deleted) {
        decode_deleted(value).ok().map(|(deletion, object)| encode_deleted(deletion, &object))
    } else {
        // Marker rows, inline bodies and opaque records.
        Some(value.clone())
    }
}

/// Checks the rows and log entries of one data directory in an archive, and returns the IDs of its tables.
async fn check_directory(archive: &str, directory: &str) -> BTreeSet<u8> {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/golden").join(archive);
    assert!(golden.exists(), "tests/golden lacks {archive}: `make golden`");

    let dir = tempfile::tempdir().unwrap();
    let unpacked = Command::new("tar").arg("-xzf").arg(&golden).current_dir(dir.path()).status().unwrap();
    assert!(unpacked.success());
    let data = dir.path().join(directory);
    let engine: Arc<dyn Engine> = Arc::new(Lsm::open(&data.join("index"), LsmOptions::default()).unwrap());
    let salt = crate::file::read(&RealFiles, &data.join("log.salt")).unwrap().unwrap();
    let options = LogOptions { salt: u64::from_le_bytes(salt[..].try_into().unwrap()), ..LogOptions::default() };
    let log = Log::open(Arc::new(RealFiles), data.join("log"), options).await.unwrap();
    let (mut tables, mut entries) = (BTreeSet::new(), 0);
    for group in log.groups() {
        let prefix = key::group(group);
        for row in engine.range(KeySpace::Records, &prefix, &behind(&prefix)) {
            let (key, value) = row.unwrap();
            let table = key[PREFIX];
            // A node's own rows are never sent or hashed, so their bytes may differ.
            if key::generation_of(&key) == Some(0) && table > 0 {
                continue;
            }
            let what = format!("{archive}, group {group}, table {table:#04x}, key {key:?}");
            // Table 0 holds the active generation.
            let found = if table == 0 { again::<u32>(&value) } else { rewritten(table, &value) };
            assert_eq!(found.as_ref(), Some(&value), "{what}: another format than when it was written");
            tables.insert(table);
        }
        let log = log.group(group);
        let state = log.state();
        let (first, last) = (state.purged.map_or(1, |at| at.index + 1), state.last.map_or(0, |at| at.index));
        for entry in log.read(first, last + 1, None).unwrap() {
            let payload = &entry.payload;
            if !matches!(payload.first(), Some(0x00 | 0xff)) {
                let envelope = Envelope::decode(payload).unwrap_or_else(|_| panic!("{archive}: {payload:?}"));
                assert_eq!(&envelope.encode(), payload, "{archive}: {envelope:?}");
                entries += 1;
            }
        }
    }
    log.close().await;
    assert!(entries > 20, "only {entries} entries");
    tables
}

#[tokio::test]
async fn rows_and_entries_of_released_directories_keep_their_bytes() {
    for format in 1..=BASELINE {
        let tables = check_directory(&format!("{format}/data.tar.gz"), "n1").await;
        for table in [
            Table::Applied,
            Table::Shard,
            Table::Root,
            Table::Buckets,
            Table::Usage,
            Table::Requests,
            Table::Identities,
            Table::Objects,
            Table::Versions,
            Table::Uploads,
            Table::UploadIds,
            Table::Parts,
            Table::Finished,
            Table::Blobs,
        ] {
            assert!(tables.contains(&(table as u8)), "format {format} shows no row of {table:?}");
        }
    }
}

#[tokio::test]
async fn rows_and_entries_of_released_sites_keep_their_bytes() {
    for format in SITE_CHANGES_FORMAT..=BASELINE {
        let mut tables = check_directory(&format!("{format}/sites/east.tar.gz"), "disk1").await;
        tables.extend(check_directory(&format!("{format}/sites/west.tar.gz"), "n1").await);

        for table in
            [Table::Site, Table::SiteProgress, Table::SiteTerm, Table::Histories, Table::LastChanges, Table::Deleted]
        {
            assert!(tables.contains(&(table as u8)), "format {format} shows no row of {table:?}");
        }
    }
}
