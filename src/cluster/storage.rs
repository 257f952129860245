//! Samples the switch of erasure coding and the figures of the nodes. As long as erasure coding has never been on, the
//! status needs no figures.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use holdfast_replica::protocol::FIGURES;
use holdfast_wire::balance::{NodeFigures, Pause};
use holdfast_wire::erasure::ErasureSetting;
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use tokio::time::{Instant, timeout};

use super::status::storage::StorageSample;
use super::{Cluster, OperationError, READ_TIMEOUT};

/// A node that hangs must not delay the status for long.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// A command that needs the switch outlasts an election in the root group.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(8);

impl Cluster {
    /// Whether the last sample shows that erasure coding is or has been on.
    pub fn has_used_erasure(&self) -> bool {
        self.storage.lock().was_ever_on()
    }

    /// Renews the sample that [`status`](Self::status) uses.
    pub async fn refresh_storage(&self) {
        let sample = self.sample_if_used(STATUS_TIMEOUT).await;
        *self.storage.lock() = sample;
    }

    /// A new sample for a decision that matters only with erasure coding. It has no figures if that has never been on.
    pub async fn sample_erasure(&self) -> StorageSample {
        self.sample_if_used(READ_TIMEOUT).await
    }

    /// A new sample with the figures of all nodes that respond. Fails if the switch cannot be read.
    pub async fn sample_storage(&self) -> Result<StorageSample, OperationError> {
        self.require_quorum(GroupId::ROOT)?;
        let setting = self.read_switch(COMMAND_TIMEOUT).await.map_err(|error| {
            OperationError::Unanswered(format!("cannot read whether erasure coding is on: {error}"))
        })?;
        let sample = StorageSample { setting: Some(setting), nodes: self.figures(READ_TIMEOUT).await };
        if sample.was_ever_on() {
            self.storage.lock().clone_from(&sample);
        }
        Ok(sample)
    }

    /// If the switch cannot be read, the last known one stands in, and the figures show whether shards have seats.
    async fn sample_if_used(&self, within: Duration) -> StorageSample {
        let read = self.switch(within).await;
        let mut sample = StorageSample { setting: read.or(self.storage.lock().setting), nodes: BTreeMap::new() };
        if read.is_none() || sample.was_ever_on() {
            sample.nodes = self.figures(within).await;
        }
        if !sample.was_ever_on() {
            sample.nodes.clear();
        }
        sample
    }

    /// `None` if the root group does not respond in time.
    async fn switch(&self, within: Duration) -> Option<ErasureSetting> {
        self.require_quorum(GroupId::ROOT).ok()?;
        timeout(within, self.read_switch(within)).await.ok()?.ok()
    }

    async fn read_switch(&self, within: Duration) -> Result<ErasureSetting, CallError> {
        self.router.until_answered(Instant::now() + within, |_| self.router.erasure()).await
    }

    async fn figures(&self, within: Duration) -> BTreeMap<u64, NodeFigures> {
        let (view, now) = (self.router.membership().view(), Instant::now());
        // The default pause is older than any that a node has, so the request changes nothing.
        let pause = Pause::default();
        let alive = view.layout().nodes.iter().map(|node| node.id).filter(|id| view.alive(*id, now).is_some());
        let ids: Vec<_> = alive.collect();
        let responses = join_all(ids.iter().map(|id| self.call(*id, FIGURES, &pause, within))).await;
        ids.into_iter().zip(responses).filter_map(|(id, figures)| Some((id.0, figures.ok()?))).collect()
    }
}
