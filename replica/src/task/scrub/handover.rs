//! Reads a group's data for the [verifications](crate::custody::verification) that handover tests demand, one group at a
//! time. The index and the log come first, because they hold the small objects and the names of all others.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Throttle, Worker};
use tokio::time::Instant;

use super::PAGE;
use super::stored::CHUNK;
use crate::blob::WorkClass;
use crate::custody::{Custody, intact};
use crate::file::Lane;
use crate::group::RaftGroup;
use crate::index::IndexError;
use crate::index::engine::Engine;

/// All groups share the index's files, so a check of them is valid for this multiple of its duration.
const INDEX_VALIDITY: u32 = 10;

pub struct HandoverVerifier {
    custody: Arc<Custody>,
    engine: Arc<dyn Engine>,
    /// Runs the blocking reads of the log and the index.
    lane: Lane,
    index_valid_until: Instant,
}

impl Worker for HandoverVerifier {
    const NAME: &'static str = "handover-verify";

    fn interval(&self) -> Option<Duration> {
        None
    }

    fn throttle(&self) -> Option<Throttle> {
        WorkClass::Handover.throttle()
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let Some(pass) = self.custody.verifications.begin() else { return Next::Interval };
        let Ok(group) = self.custody.member.group(pass.group) else {
            self.custody.verifications.forget(pass.group);
            return Next::Now;
        };

        let result = self.verify(&group, activity).await;
        if let Err(error) = &result {
            tracing::error!(group = %pass.group, error, "failed to verify a group for a handover");
            activity.failed_in(pass.group, error);
        }
        self.custody.verifications.finish(result);
        Next::Now
    }

    async fn wait(&mut self) {
        self.custody.verifications.work.notified().await;
    }
}

impl HandoverVerifier {
    pub fn new(custody: Arc<Custody>, engine: Arc<dyn Engine>, lane: Lane) -> Self {
        Self { custody, engine, lane, index_valid_until: Instant::now() }
    }

    async fn verify(&mut self, group: &RaftGroup, activity: &Activity) -> Result<(), String> {
        activity.progress(format!("group {}: verifying the index and the log", group.id()));
        self.verify_index().await.map_err(|error| format!("its index is damaged: {error}"))?;
        self.verify_log(group).await.map_err(|error| format!("its log is damaged: {error}"))?;
        self.verify_blobs(group, activity).await.map_err(|error| format!("its index cannot be read: {error}"))
    }

    async fn verify_index(&mut self) -> Result<(), String> {
        let began = Instant::now();
        if began < self.index_valid_until {
            return Ok(());
        }

        for file in self.engine.stored() {
            self.lane.run(file.verify).await?;
        }
        self.index_valid_until = Instant::now() + INDEX_VALIDITY * began.elapsed();
        Ok(())
    }

    async fn verify_log(&self, group: &RaftGroup) -> std::io::Result<()> {
        let last = group.log().state().last.map_or(0, |last| last.index);
        let mut next = 0;
        while next <= last {
            let log = group.log().clone();
            let Some(entries) = self.lane.run(move || log.reread(next, CHUNK)).await? else { break };
            next = entries.next;
        }
        Ok(())
    }

    async fn verify_blobs(&self, group: &RaftGroup, activity: &Activity) -> Result<(), IndexError> {
        let mut after = None;
        loop {
            let page = group.index().reader().blob_rows(after, PAGE)?;
            if page.is_empty() {
                return Ok(());
            }

            for (blob, row) in page {
                WorkClass::Handover.scope(intact::check(&self.custody, group, blob, row)).await?;
                let Some(read) = self.custody.verifications.count_blob() else { return Ok(()) };
                activity.progress(format!("group {}: verified {read} blobs", group.id()));
                after = Some(blob);
            }
        }
    }
}
