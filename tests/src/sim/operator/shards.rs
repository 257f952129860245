//! Jobs that split shards and make backups. Either may be refused or fail under faults, as long as it says so.

use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::TryStreamExt;
use holdfast::{backup_source, plan};
use holdfast_replica::index::transplant;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::service::Body;
use holdfast_wire::split::SplitRequest;
use tokio::time::{Instant, sleep};

use super::JobContext;
use crate::rng::Rng;

/// How long nodes keep unreferenced blobs for a backup.
const HOLD: Duration = Duration::from_secs(3);

impl JobContext {
    /// `holdfast cluster split`.
    pub(super) async fn split(&self, mut rng: Rng) {
        let shards = self.shards();
        if shards.is_empty() {
            return;
        }
        let shard = *rng.pick(&shards);
        let outcome = plan::split(&self.admin, SplitRequest { shard, dry_run: false }).await;
        let outcome =
            outcome.map_or_else(|error| error.to_string(), |split| format!("shard {} is to begin", split.new));
        self.note(format!("split shard {shard}: {outcome}"));
    }

    /// Sends the requests of `holdfast backup create`: takes a hold, snapshots every shard, and copies the referenced
    /// blobs.
    pub(super) async fn back_up(&self) -> Result<(), String> {
        let until = Instant::now() + HOLD;
        let mut copied = 0;
        let named = self.cut_all().await.inspect_err(|error| self.note(format!("backup: {error}")));
        for (shard, blob, len) in named.unwrap_or_default() {
            let Ok(body) = backup_source::blob(&self.admin, shard, blob).await else { break };
            match collect(body).await {
                Ok(bytes) if bytes.len() as u64 != len => {
                    return Err(format!("backup: blob {blob} of shard {shard} has {} bytes, not {len}", bytes.len()));
                }
                Ok(bytes) if self.erasure && !self.is_upload(blob, bytes.clone()).await => {
                    return Err(format!("backup: blob {blob} of shard {shard} differs from its upload"));
                }
                Ok(_) if Instant::now() < until => copied += 1,
                _ => break,
            }
        }
        self.note(format!("backup: {copied} blobs copied"));
        Ok(())
    }

    /// Makes backups for `span`. Each begins while several splits are under way, and leaves them time to finish.
    pub(super) async fn keep_backing_up(&self, span: Duration) {
        let end = Instant::now() + span;
        while Instant::now() < end {
            if self.with_cluster(|site| site.cluster.splits_under_way() > 1).await {
                let outcome = self.back_up().await;
                self.shared.lock().report(outcome);
                sleep(2 * HOLD).await;
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn is_upload(&self, blob: BlobId, bytes: Bytes) -> bool {
        self.with_cluster(move |site| site.custody.uploads.bytes(blob) == Some(&bytes[..])).await
    }

    async fn cut_all(&self) -> Result<Vec<(GroupId, BlobId, u64)>, String> {
        backup_source::hold_blobs(&self.admin, None, HOLD.as_millis() as u32)
            .await
            .map_err(|error| error.to_string())?;
        let mut named = Vec::new();
        for shard in self.shards() {
            let (_, body) = backup_source::cut(&self.admin, shard).await.map_err(|error| error.to_string())?;
            let mut rows = collect(body).await?;
            while rows.has_remaining() {
                let len = rows.get_u32_le() as usize;
                let blobs = transplant::blobs(&rows.split_to(len)).map_err(|error| error.to_string())?;
                named.extend(blobs.into_iter().map(|(blob, len)| (shard, blob, len)));
            }
        }
        Ok(named)
    }

    fn shards(&self) -> Vec<GroupId> {
        let places = self.admin.view().map(|view| view.layout.map.groups.clone()).unwrap_or_default();
        places.into_iter().filter(|place| place.range.is_some()).map(|place| place.group).collect()
    }
}

async fn collect(body: Body) -> Result<Bytes, String> {
    let chunks: Vec<Bytes> = body.stream.try_collect().await.map_err(|error| error.to_string())?;
    Ok(chunks.concat().into())
}
