//! A node's identity while it runs, and what it learns about existing clusters before it has one.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_wire::error::CallError;
use holdfast_wire::format::BASELINE;
use holdfast_wire::id::{ClusterId, GroupId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::request::{JoinReport, TrailingField};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

use super::identity::{IdentityError, NodeIdentity};
use super::restore::{RestorePlan, RestoreReport, RestoreStage};
use super::{Bootstrap, NodeConfig};
use crate::file::Files;
use crate::format::Format;
use crate::group::FormerGroup;

/// What a node reports about itself during bootstrap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    pub name: String,
    /// The node's cluster, if it has an identity.
    pub cluster: Option<ClusterId>,
    /// Whether that cluster has finished bootstrapping.
    pub begun: bool,
    /// Why it takes no part in bootstrapping a cluster, if it refuses. Older releases never refuse.
    pub refusal: TrailingField<String>,
    /// The node's failure domain, and its disk when it started. Older releases do not report them.
    pub report: TrailingField<JoinReport>,
    /// How far the node has come, if it was started to restore a backup.
    pub restore: TrailingField<RestoreReport>,
    /// The newest data format that the node reads. Releases before format 5 do not report it.
    pub newest_format: TrailingField<u8>,
}

/// What the bootstrapping node sends to another founder.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BootstrapOffer {
    pub identity: NodeIdentity,
    /// The newest data format that all founders read. Releases before format 5 neither send nor read it.
    pub format: TrailingField<u8>,
}

/// The node's current identity. Every change goes through this type and is written to disk first.
pub struct IdentityStamp {
    files: Arc<dyn Files>,
    data: std::path::PathBuf,
    pub(super) format: Arc<Format>,
    name: String,
    report: JoinReport,
    /// Every handshake reads this, so the lock is never held during disk writes.
    current: Mutex<Option<NodeIdentity>>,
    /// Held from reading an identity to having saved its successor.
    changing: Mutex<()>,
    /// What this node is waiting for, until it has an identity in a bootstrapped cluster.
    waiting: Mutex<Option<String>>,
    /// Notified when the identity has changed or an invitation has arrived.
    news: Notify,
    bootstrap: Bootstrap,
    /// The clusters whose processes have connected to this node since it started.
    callers: watch::Sender<BTreeSet<ClusterId>>,
    /// Peer addresses of the members that have invited this node.
    inviters: Mutex<BTreeSet<String>>,
    /// Set from the start if the node has no identity and a backup to restore.
    restore: Mutex<Option<RestoreStage>>,
}

impl IdentityStamp {
    /// Loads the identity of a data directory.
    pub fn load(files: Arc<dyn Files>, format: Arc<Format>, config: &NodeConfig) -> Result<Self, IdentityError> {
        let current = NodeIdentity::load(&*files, &config.data, &config.name)?;
        let restores = current.is_none() && (config.restore.is_some() || RestorePlan::exists(&*files, &config.data));
        Ok(Self {
            report: config.join_report(&*files),
            files,
            data: config.data.clone(),
            format,
            name: config.name.clone(),
            current: Mutex::new(current),
            changing: Mutex::default(),
            waiting: Mutex::default(),
            news: Notify::new(),
            bootstrap: config.bootstrap,
            callers: watch::Sender::default(),
            inviters: Mutex::default(),
            restore: Mutex::new(restores.then_some(RestoreStage::Blocked)),
        })
    }

    /// What this node is waiting for, if anything.
    pub fn waiting(&self) -> Option<String> {
        self.waiting.lock().clone()
    }

    pub(super) fn wait(&self, why: String) {
        *self.waiting.lock() = Some(why);
    }

    pub(super) fn stop_waiting(&self) {
        *self.waiting.lock() = None;
    }

    /// Records that a process of `cluster` has connected. That cluster exists, so this node will not bootstrap another
    /// one.
    pub fn called_by(&self, cluster: ClusterId) {
        if !PlantedBug::Deaf.is_planted() {
            self.callers.send_if_modified(|callers| callers.insert(cluster));
        }
    }

    /// Whether a process of `cluster` has connected since this node started.
    pub fn was_called_by(&self, cluster: ClusterId) -> bool {
        self.callers.borrow().contains(&cluster)
    }

    /// Resolves once a process of any cluster has connected.
    pub(super) async fn until_called(&self) {
        // The sender lives as long as `self`, so this cannot fail.
        let _ = self.callers.subscribe().wait_for(|callers| !callers.is_empty()).await;
    }

    /// Records the peer address of a member that has sent an [invitation](crate::task::invite).
    pub fn invited_by(&self, address: String) {
        if !PlantedBug::Deaf.is_planted() && self.inviters.lock().insert(address) {
            self.news.notify_one();
        }
    }

    /// Resolves once the identity has changed or an invitation has arrived since this last resolved.
    pub(super) async fn news(&self) {
        self.news.notified().await;
    }

    pub(super) fn inviters(&self) -> BTreeSet<String> {
        self.inviters.lock().clone()
    }

    pub(super) fn set_restore_stage(&self, stage: RestoreStage) {
        *self.restore.lock() = Some(stage);
    }

    /// Handles [`RESTORE_PLAN`](super::protocol::RESTORE_PLAN).
    pub(super) fn restore_plan(&self) -> Result<Option<RestorePlan>, CallError> {
        RestorePlan::load(&*self.files, &self.data, &self.name).map_err(CallError::unavailable)
    }

    /// Why this node takes no part in bootstrapping an empty cluster, if it refuses.
    pub(super) fn refusal(&self, offered: Option<ClusterId>) -> Option<String> {
        let restores = self.restore.lock().is_some();
        self.objection(offered).or_else(|| restores.then(|| "it restores a backup (`restore-from`)".to_owned()))
    }

    /// Why this node takes no part in creating any cluster, if it refuses. Calls from the `offered` cluster itself do
    /// not count: its founder may have restarted halfway through.
    pub(super) fn objection(&self, offered: Option<ClusterId>) -> Option<String> {
        let caller = self.callers.borrow().iter().copied().find(|caller| Some(*caller) != offered);
        match (caller, self.bootstrap) {
            (Some(cluster), _) => Some(format!("a process of the existing cluster {cluster} has connected to it")),
            (None, Bootstrap::Never) => Some("it has `bootstrap = never`".to_owned()),
            (None, Bootstrap::Auto) => None,
        }
    }

    /// The identity, if there is one.
    pub fn identity(&self) -> Option<NodeIdentity> {
        self.current.lock().clone()
    }

    pub(super) fn set(&self, identity: NodeIdentity) -> Result<(), IdentityError> {
        let _alone = self.changing.lock();
        self.replace(identity)
    }

    /// Stores the identity of a founder. The directory gets the new cluster's `format` first, because whichever founder
    /// leads the root group takes the format from there.
    pub(super) fn set_founding(&self, identity: NodeIdentity, format: u8) -> Result<(), IdentityError> {
        self.format.need(format.into()).map_err(|source| IdentityError::Io { path: self.data.clone(), source })?;
        self.set(identity)
    }

    fn replace(&self, identity: NodeIdentity) -> Result<(), IdentityError> {
        identity.save(&*self.files, &self.data)?;
        *self.current.lock() = Some(identity);
        self.news.notify_one();
        Ok(())
    }

    fn change(&self, change: impl FnOnce(&mut NodeIdentity)) -> Result<(), IdentityError> {
        let _alone = self.changing.lock();
        let Some(mut identity) = self.identity() else { return Ok(()) };
        change(&mut identity);
        self.replace(identity)
    }

    /// Records that this node has left `group`, keeping only its `past`. Also clears the bootstrap state, so that the
    /// next start does not initialize groups again that other nodes remember.
    pub fn leave(&self, group: GroupId, past: FormerGroup) -> Result<(), IdentityError> {
        self.change(|identity| {
            identity.founding = None;
            identity.left.entry(group).and_modify(|before| *before = before.and(past)).or_insert(past);
        })
    }

    /// Records that this node has rejoined `group`, and that its log has reached the position at which it left.
    pub fn come_back(&self, group: GroupId) -> Result<(), IdentityError> {
        self.change(|identity| {
            identity.left.remove(&group);
        })
    }

    /// Forgets the identity in memory. The file stays until the next identity overwrites it.
    pub(super) fn forget(&self) {
        let forgotten = self.current.lock().take();
        if let Some(identity) = forgotten {
            self.called_by(identity.cluster);
        }
    }

    /// Handles [`HELLO`](super::protocol::HELLO).
    pub fn hello(&self) -> Hello {
        let identity = self.identity();
        let begun = identity.as_ref().is_some_and(|it| it.founding.as_ref().is_none_or(|founding| founding.begun));
        let cluster = identity.map(|identity| identity.cluster);
        let (refusal, report) = (TrailingField(self.refusal(None)), TrailingField(Some(self.report.clone())));
        let stage = self.restore.lock().clone();
        let restore =
            TrailingField(stage.map(|stage| RestoreReport { stage, status: self.waiting().unwrap_or_default() }));
        let newest_format = TrailingField(Some(self.format.newest()));
        Hello { name: self.name.clone(), cluster, begun, refusal, report, restore, newest_format }
    }

    /// Handles [`BOOTSTRAP`](super::protocol::BOOTSTRAP) by accepting the identity if the node has none yet.
    /// Idempotent.
    pub fn found(&self, BootstrapOffer { identity: offered, format }: BootstrapOffer) -> Result<(), CallError> {
        let malformed = |reason: &str| CallError::Malformed { reason: reason.to_owned() };
        match self.identity() {
            Some(own) if own.cluster == offered.cluster && own.node == offered.node => Ok(()),
            Some(_) => Err(malformed("this node already belongs to a cluster")),
            None if offered.name != self.name => Err(malformed("the node at this address has a different name")),
            None => match self.refusal(Some(offered.cluster)) {
                Some(why) => Err(CallError::Unavailable { reason: format!("it does not bootstrap because {why}") }),
                None => self.set_founding(offered, format.0.unwrap_or(BASELINE)).map_err(CallError::unavailable),
            },
        }
    }

    /// Handles [`BEGIN`](super::protocol::BEGIN).
    pub fn begin(&self) -> Result<(), CallError> {
        let Some(mut identity) = self.identity() else {
            return Err(CallError::Malformed { reason: "this node has no identity yet".to_owned() });
        };
        match &mut identity.founding {
            Some(founding) if !founding.begun => {
                founding.begun = true;
                self.set(identity).map_err(|error| CallError::Unavailable { reason: error.to_string() })
            }
            _ => Ok(()),
        }
    }
}
