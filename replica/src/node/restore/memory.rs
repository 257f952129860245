//! A backup in memory, for tests.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use holdfast_wire::id::{BlobId, GroupId};

use super::source::{BackupGroup, BackupId, BackupSource, BackupSummary, SourceError, SourceStream};
use crate::index::{IndexError, transplant};

/// A location with one backup.
#[derive(Clone)]
pub struct MemoryBackup {
    pub id: BackupId,
    /// Each group's summary and chunks.
    pub groups: BTreeMap<GroupId, (BackupGroup, Vec<Bytes>)>,
    pub blobs: BTreeMap<BlobId, Bytes>,
}

impl MemoryBackup {
    pub fn new(name: &str, created_ms: u64) -> Self {
        let id = BackupId { name: name.to_owned(), cluster: "old".to_owned(), created_ms };
        Self { id, groups: BTreeMap::new(), blobs: BTreeMap::new() }
    }

    /// Adds the snapshot at log index `index`, as a node streams it. Returns the blobs that it references.
    pub fn add_group(&mut self, id: GroupId, index: u64, mut rows: Bytes) -> Result<Vec<BlobId>, IndexError> {
        let (rows_bytes, mut chunks, mut blobs) = (rows.len() as u64, Vec::new(), Vec::new());
        while rows.has_remaining() {
            let len = rows.try_get_u32_le().ok().map(|len| len as usize).filter(|len| *len <= rows.len());
            let chunk = rows.split_to(len.ok_or(IndexError::BrokenSnapshot)?);
            blobs.extend(transplant::blobs(&chunk)?);
            chunks.push(chunk);
        }
        let blob_bytes = blobs.iter().map(|(_, len)| len).sum();
        self.groups.insert(id, (BackupGroup { id, index, rows_bytes, blobs: blobs.len() as u64, blob_bytes }, chunks));
        Ok(blobs.into_iter().map(|(blob, _)| blob).collect())
    }
}

impl BackupSource for MemoryBackup {
    fn describe(&self, backup: Option<&str>) -> BoxFuture<'static, Result<BackupSummary, SourceError>> {
        let groups = self.groups.values().map(|(group, _)| *group).collect();
        futures::future::ready(match backup.filter(|name| *name != self.id.name) {
            Some(other) => Err(SourceError::Unavailable(format!("there is no backup {other:?}"))),
            None => Ok(BackupSummary { id: self.id.clone(), groups }),
        })
        .boxed()
    }

    fn rows(&self, _: &str, group: GroupId) -> SourceStream {
        stream(self.groups.get(&group).map(|(_, chunks)| chunks.clone()), format!("group {group}"))
    }

    fn blob(&self, _: &str, blob: BlobId) -> SourceStream {
        stream(self.blobs.get(&blob).map(|bytes| vec![bytes.clone()]), format!("blob {blob}"))
    }
}

fn stream(items: Option<Vec<Bytes>>, name: String) -> SourceStream {
    match items {
        Some(items) => futures::stream::iter(items).map(Ok).boxed(),
        None => futures::stream::iter([Err(SourceError::Damaged(format!("{name} is missing")))]).boxed(),
    }
}
