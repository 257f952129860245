//! The restore of a running node, from its start to its identity.
//!
//! A node that has its share waits for every other that is still at work, so the cluster begins whole. It does not wait
//! longer than `replace-after` for nodes that are down or empty, if every group has a majority without them. They are
//! then like any failed voter: one that returns finishes its share before it votes.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::error::CallError;
use holdfast_wire::expiry::PAUSE_NOTICE;
use holdfast_wire::id::NodeId;
use holdfast_wire::request::TrailingField;
use holdfast_wire::transport::Client;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::plan::RestorePlan;
use super::report::{RestoreReport, RestoreStage};
use super::target::{self, Target};
use super::{RestoreError, RestoreProgress, agreement};
use crate::blob::BlobStore;
use crate::log::Log;
use crate::node::bootstrap::ask_hello;
use crate::node::host_factory::HostFactory;
use crate::node::stamp::IdentityStamp;
use crate::node::{Hello, NodeIdentity};

/// The interval between hellos grows with the time that the node has run, because every node asks every other.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(250);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The delay after a failed attempt doubles within these limits.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(300);
/// The number of nodes that a status names.
const NAMED_MAX: usize = 4;

/// A node that has no identity, and a backup to restore.
pub(super) struct Restoring<'a> {
    pub target: Target<'a>,
    pub stamp: &'a IdentityStamp,
    pub client: &'a Client,
    started: Instant,
    /// When the status was last logged.
    logged: Mutex<Instant>,
}

/// Another node, and its response to a hello.
pub(super) struct Peer {
    pub name: String,
    pub address: String,
    pub hello: Result<Hello, CallError>,
}

/// Restores the node's share of a backup and stores its identity. Does nothing if the node has an identity, has nothing
/// to restore, or finds a cluster to join.
pub(in crate::node) async fn run(factory: &HostFactory, log: &Log, blobs: &BlobStore) -> Result<(), RestoreError> {
    let HostFactory { inner, config, seams, files, format, engine, client, .. } = factory;
    let (stamp, begun) = (&*inner.stamp, RestorePlan::load(&**files, &config.data, &config.name)?);
    if stamp.identity().is_some() {
        return begun.map_or(Ok(()), |_| target::clean_up(&**files, config));
    }
    if begun.is_none() && config.restore.is_none() {
        return Ok(());
    }
    let (progress, lane) = (&RestoreProgress::default(), files.lane("restore"));
    let target = Target { config, seams, files, format, engine, log, blobs, progress, lane };
    let node = Restoring { target, stamp, client, started: Instant::now(), logged: Mutex::new(Instant::now()) };
    let plan = match (begun, &config.restore) {
        (None, Some(restore)) => agreement::reach(&node, restore).await?,
        (begun, _) => begun,
    };
    let Some(plan) = plan else { return Ok(()) };
    let id = node.fill(&plan).await?;
    node.wait_for_others(&plan, id).await;
    stamp.set(NodeIdentity::joined(plan.cluster, id, config.name.clone()))?;
    tracing::info!(cluster = %plan.cluster, node = %id, "finished the restore; starting as a member of the new cluster");
    tracing::warn!("{PAUSE_NOTICE}");
    tracing::info!(format = format.version(), "releases with an older data format cannot connect to the new cluster");
    target::clean_up(&**files, config)
}

impl Restoring<'_> {
    async fn fill(&self, plan: &RestorePlan) -> Result<NodeId, RestoreError> {
        let RestorePlan { cluster, backup, layout, erasure, former_replicas, .. } = plan;
        self.stamp.set_restore_stage(RestoreStage::Restoring(*cluster));
        let (nodes, shards, replicas) = (layout.nodes.len(), layout.map.shards().count(), layout.copies);
        tracing::info!(backup = backup.name, %cluster, nodes, shards, replicas, erasure, "restoring a backup");
        if replicas < *former_replicas {
            tracing::warn!(former_replicas, replicas, "the setting `replicas` lowers the backup's replication factor");
        }
        let mut delay = RETRY_DELAY_MIN;
        loop {
            let attempt = async {
                let id = plan.check(self.target.config)?;
                Ok((id, self.target.fill(plan, id).await?))
            };
            match self.reporting(attempt).await {
                Ok((id, copied)) => {
                    let (blobs, bytes, skipped_blobs) = (copied.blobs, copied.bytes, copied.skipped);
                    tracing::info!(blobs, bytes, skipped_blobs, "this node has its share of the backup");
                    self.stamp.set_restore_stage(RestoreStage::Complete(*cluster));
                    return Ok(id);
                }
                Err(error) => self.fail(error)?,
            }
            sleep(delay).await;
            delay = (2 * delay).min(RETRY_DELAY_MAX);
        }
    }

    async fn wait_for_others(&self, plan: &RestorePlan, own: NodeId) {
        let config = self.target.config;
        let members = plan.members(&config.peers);
        let mut absent_since: BTreeMap<String, Instant> = BTreeMap::new();
        loop {
            let (mut complete, mut awaited, mut is_worth_waiting) = (BTreeSet::from([own]), Vec::new(), false);
            for peer in self.greet(&members).await {
                if peer.hello.as_ref().is_ok_and(|hello| hello.begun && hello.cluster == Some(plan.cluster)) {
                    return;
                }
                if peer.stage() == Some(&RestoreStage::Complete(plan.cluster)) {
                    absent_since.remove(&peer.name);
                    complete.extend(plan.node_named(&peer.name));
                    continue;
                }
                if peer.stage() == Some(&RestoreStage::Restoring(plan.cluster)) {
                    absent_since.remove(&peer.name);
                    is_worth_waiting = true;
                } else {
                    let absent = absent_since.entry(peer.name.clone()).or_insert_with(Instant::now).elapsed();
                    is_worth_waiting |= config.replace_after.is_zero() || absent < config.replace_after;
                }
                awaited.push(peer.describe());
            }
            if awaited.is_empty() || self.stamp.was_called_by(plan.cluster) {
                return;
            }
            let mut whom = awaited[..awaited.len().min(NAMED_MAX)].join(" and ");
            if awaited.len() > NAMED_MAX {
                whom += &format!(" and {} more nodes", awaited.len() - NAMED_MAX);
            }
            if !is_worth_waiting && plan.has_quorums(&complete) {
                return tracing::warn!(without = whom, "starting the restored cluster although nodes are missing");
            }
            self.wait(format!("has its share of backup {}; waiting for {whom}", plan.backup.name));
            self.pause().await;
        }
    }

    /// Sends a hello to each of `members` but this node.
    pub async fn greet(&self, members: &[(String, String)]) -> Vec<Peer> {
        let mut greetings = Vec::new();
        for (name, address) in members.iter().filter(|(name, _)| *name != self.target.config.name).cloned() {
            greetings.push(async move {
                // An outdated DNS record may lead to another node, which can only show that a cluster runs.
                let hello =
                    ask_hello(self.client, &address).await.and_then(|hello| match hello.name == name || hello.begun {
                        true => Ok(hello),
                        false => Err(CallError::unavailable(format!("the node at this address is {}", hello.name))),
                    });
                Peer { hello, name, address }
            });
        }
        join_all(greetings).await
    }

    /// Waits between two rounds of hellos.
    pub async fn pause(&self) {
        sleep((self.started.elapsed() / 100).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
    }

    /// Shows the progress as the node's status while `work` runs.
    pub async fn reporting<T>(&self, work: impl Future<Output = Result<T, RestoreError>>) -> Result<T, RestoreError> {
        tokio::select! {
            biased;
            done = work => done,
            never = self.report_progress() => match never {},
        }
    }

    async fn report_progress(&self) -> Infallible {
        loop {
            // A short attempt that fails again leaves its error on display.
            sleep(PROGRESS_INTERVAL).await;
            self.wait(self.target.progress.to_string());
        }
    }

    /// Sets the status that the readiness probe and the peers see, and logs it now and then.
    pub fn wait(&self, status: String) {
        let mut logged = self.logged.lock();
        if logged.elapsed() >= LOG_INTERVAL {
            *logged = Instant::now();
            tracing::info!(status, "the restore is not finished");
        }
        self.stamp.wait(status);
    }

    /// Shows an error as the status, or returns it if the node has to stop.
    pub fn fail(&self, error: RestoreError) -> Result<(), RestoreError> {
        if error.is_fatal() {
            return Err(error);
        }
        tracing::error!(%error, "cannot restore the backup; will retry");
        self.stamp.wait(format!("cannot restore the backup: {error}"));
        Ok(())
    }
}

impl Peer {
    fn report(&self) -> Option<&RestoreReport> {
        self.hello.as_ref().ok()?.restore.0.as_ref()
    }

    pub fn stage(&self) -> Option<&RestoreStage> {
        self.report().map(|report| &report.stage)
    }

    pub fn has_begun(&self) -> bool {
        self.hello.as_ref().is_ok_and(|hello| hello.begun)
    }

    /// Whether the node has stored this plan, and has not voted yet.
    pub fn is_restoring(&self, plan: &RestorePlan) -> bool {
        let stages = [RestoreStage::Restoring(plan.cluster), RestoreStage::Complete(plan.cluster)];
        !self.has_begun() && self.stage().is_some_and(|stage| stages.contains(stage))
    }

    /// The node's name and state, to follow "waiting for".
    pub fn describe(&self) -> String {
        /// Nodes that wait for each other would otherwise quote each other without end.
        const QUOTED_MAX: usize = 400;
        match (&self.hello, self.report()) {
            (Err(error), _) => format!("{} at {} ({error})", self.name, self.address),
            (Ok(hello), None) if hello.cluster.is_some() => format!("{}, which belongs to another cluster", self.name),
            (Ok(Hello { refusal: TrailingField(Some(why)), .. }), None) => {
                format!("{}, which takes no part because {why}", self.name)
            }
            (Ok(_), None) => format!("{}, which has no `restore-from`", self.name),
            (Ok(_), Some(report)) => {
                format!("{} ({})", self.name, String::from_iter(report.status.chars().take(QUOTED_MAX)))
            }
        }
    }
}
