//! Verifies the log's entries and the index's files.

use std::sync::Arc;

use holdfast_cluster::worker::Activity;
use tokio::time::Instant;

use super::ScrubWorker;
use crate::group::RaftGroup;

/// The payload bytes that are read at once.
pub(super) const CHUNK: usize = 1 << 20;

impl ScrubWorker {
    /// Verifies the checksum of every durable log entry that has not been purged.
    pub(super) async fn scrub_log(&self, groups: &[Arc<RaftGroup>], activity: &Activity) {
        activity.progress("verifying the log".to_owned());
        for group in groups {
            let mut next = 0;
            loop {
                let (began, log) = (Instant::now(), group.log().clone());
                match self.lane.run(move || log.reread(next, CHUNK)).await {
                    Ok(Some(found)) => {
                        self.scrub.note(|report| report.log_entries += found.count);
                        next = found.next;
                        self.bandwidth().pause_after(began, found.bytes).await;
                    }
                    Ok(None) => break,
                    Err(error) => {
                        let group = group.id();
                        tracing::error!(%group, %error, "the log is damaged: this node should be replaced");
                        activity.failed_in(group, format_args!("the log is damaged: {error}"));
                        self.scrub.note(|report| report.log_damaged += 1);
                        break;
                    }
                }
            }
        }
    }

    /// Verifies the checksum of every index file. Returns whether one is damaged.
    pub(super) async fn scrub_index(&self, activity: &Activity) -> bool {
        let mut is_damaged = false;
        activity.progress("verifying the index".to_owned());
        for file in self.engine.stored() {
            let (began, len) = (Instant::now(), file.len);
            let found = self.lane.run(file.verify).await;
            self.scrub.note(|report| report.index_files += 1);
            if let Err(error) = found {
                tracing::error!(error, "the index is damaged: this node should be replaced");
                activity.failed(format_args!("the index is damaged: {error}"));
                self.scrub.note(|report| report.index_damaged += 1);
                is_damaged = true;
            }
            self.bandwidth().pause_after(began, len).await;
        }
        is_damaged
    }
}
