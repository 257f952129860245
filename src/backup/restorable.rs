//! Checks that a restore would accept the manifest and the rows of a backup.

use holdfast_replica::index::Rehearsal;
use holdfast_replica::node::RestoreError;
use holdfast_replica::node::format::NEWEST;
use holdfast_wire::id::GroupId;

use super::blob_set::BlobSet;
use super::chunk::RowsFile;
use super::manifest::Manifest;
use super::store::BackupStore;
use super::summary::{self, GroupSummary};
use super::{BackupError, reader};
use crate::command::progress;

/// Reads all rows once, and adds the blobs that they reference to `blobs`.
pub async fn check(store: &dyn BackupStore, backup: &Manifest, blobs: &mut BlobSet<'_>) -> Result<(), BackupError> {
    let bar = progress::bar("rows", backup.groups.iter().map(|group| group.rows_bytes).fold(0, u64::saturating_add));
    let mismatch = |group| BackupError::Mismatch { name: backup.name.clone(), group };
    let mut summaries = Vec::new();
    let mut root = None;

    for group in &backup.groups {
        let invalid = |source| BackupError::Rows { group: group.id, source };
        let mut rows = RowsFile::open(store, &backup.name, group.id).await?;
        let mut rehearsal = Rehearsal::new(GroupId(group.id)).map_err(invalid)?;
        let mut summary = GroupSummary::new(group.id, group.index);
        while let Some(chunk) = rows.next().await? {
            bar.inc(chunk.len() as u64);
            match rehearsal.push(chunk.clone()).and_then(|()| summary.add(&chunk)) {
                Ok(listed) => blobs.extend(listed).await?,
                Err(source) => return Err(rows.undecodable(source).await),
            }
        }

        // A restore takes the room that it needs, and the lowest index at which it may continue, from the manifest.
        let installed = rehearsal.finish().map_err(invalid)?;
        if summary.group != *group || installed.log_index != group.index || u32::from(summary.format) > NEWEST {
            return Err(mismatch(group.id));
        }
        if GroupId(group.id) == GroupId::ROOT {
            root = installed.root;
        }
        summaries.push(summary);
    }
    bar.finish_and_clear();

    let root = root.ok_or(RestoreError::NoGroup(GroupId::ROOT))?;
    reader::summary(backup.clone()).snapshots_of(&root.layout.map)?;
    summary::mismatched_shard(&summaries).map_or(Ok(()), |shard| Err(mismatch(shard)))
}
