//! A node's identity while it runs, and what it learns about existing clusters before it has one.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{ClusterId, GroupId};
use holdfast_wire::planted::Fault;
use holdfast_wire::request::AtEnd;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

use super::identity::{Identity, IdentityError, Past};
use super::{Bootstrap, NodeConfig};
use crate::file::Files;

/// What a node says of itself before there is a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// Its name.
    pub name: String,
    /// Its cluster, if its directory is stamped.
    pub cluster: Option<ClusterId>,
    /// Whether that cluster has begun.
    pub begun: bool,
    /// Why it takes no part in bootstrapping a cluster, if it refuses. Older releases never refuse.
    pub refusal: AtEnd<String>,
}

/// The identity that a node has or is about to get, and the only way to change it: on disk first.
pub struct Stamp {
    files: Arc<dyn Files>,
    data: std::path::PathBuf,
    name: String,
    /// Read by every handshake: never held while the disk is written.
    current: Mutex<Option<Identity>>,
    /// Held from reading an identity to having saved its successor.
    changing: Mutex<()>,
    /// For whom this node waits, and why, while it has no identity in a cluster that has begun.
    waiting: Mutex<Option<String>>,
    /// Notified when the identity has changed or an invitation has arrived.
    news: Notify,
    bootstrap: Bootstrap,
    /// The clusters whose processes have connected to this node since it started.
    callers: watch::Sender<BTreeSet<ClusterId>>,
    /// Peer addresses of the members that have invited this node.
    inviters: Mutex<BTreeSet<String>>,
}

impl Stamp {
    /// The stamp of a data directory.
    pub fn load(files: Arc<dyn Files>, config: &NodeConfig) -> Result<Self, IdentityError> {
        let current = Identity::load(&*files, &config.data, &config.name)?;
        Ok(Self {
            files,
            data: config.data.clone(),
            name: config.name.clone(),
            current: Mutex::new(current),
            changing: Mutex::default(),
            waiting: Mutex::default(),
            news: Notify::new(),
            bootstrap: config.bootstrap,
            callers: watch::Sender::default(),
            inviters: Mutex::default(),
        })
    }

    /// For whom this node waits, and why, if it does.
    pub fn waiting(&self) -> Option<String> {
        self.waiting.lock().clone()
    }

    pub(super) fn wait(&self, why: String) {
        *self.waiting.lock() = Some(why);
    }

    pub(super) fn stop_waiting(&self) {
        *self.waiting.lock() = None;
    }

    /// Records that a process of `cluster` has connected. That cluster exists, so this node will not bootstrap another one.
    pub fn called_by(&self, cluster: ClusterId) {
        if !Fault::Deaf.is_planted() {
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
        if !Fault::Deaf.is_planted() && self.inviters.lock().insert(address) {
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

    /// Why this node takes no part in a bootstrap, if it refuses. Calls from the `offered` cluster itself do not count: its
    /// founder may have restarted halfway through.
    pub(super) fn refusal(&self, offered: Option<ClusterId>) -> Option<String> {
        let caller = self.callers.borrow().iter().copied().find(|caller| Some(*caller) != offered);
        match (caller, self.bootstrap) {
            (Some(cluster), _) => Some(format!("a process of the existing cluster {cluster} has connected to it")),
            (None, Bootstrap::Never) => Some("it has `bootstrap = never`".to_owned()),
            (None, Bootstrap::Auto) => None,
        }
    }

    /// The identity, if there is one.
    pub fn identity(&self) -> Option<Identity> {
        self.current.lock().clone()
    }

    pub(super) fn set(&self, identity: Identity) -> Result<(), IdentityError> {
        let _alone = self.changing.lock();
        self.replace(identity)
    }

    fn replace(&self, identity: Identity) -> Result<(), IdentityError> {
        identity.save(&*self.files, &self.data)?;
        *self.current.lock() = Some(identity);
        self.news.notify_one();
        Ok(())
    }

    fn change(&self, change: impl FnOnce(&mut Identity)) -> Result<(), IdentityError> {
        let _alone = self.changing.lock();
        let Some(mut identity) = self.identity() else { return Ok(()) };
        change(&mut identity);
        self.replace(identity)
    }

    /// This node forgets `group` but for its `past`. It must not take its next start for the cluster's first either: it would
    /// begin groups anew that others remember.
    pub fn leave(&self, group: GroupId, past: Past) -> Result<(), IdentityError> {
        self.change(|identity| {
            identity.founding = None;
            identity.left.entry(group).and_modify(|before| *before = before.and(past)).or_insert(past);
        })
    }

    /// This node has come back to `group`, and its log reaches as far again as the group had come.
    pub fn come_back(&self, group: GroupId) -> Result<(), IdentityError> {
        self.change(|identity| {
            identity.left.remove(&group);
        })
    }

    /// What is on disk is overwritten by the next identity, not before.
    pub(super) fn forget(&self) {
        let forgotten = self.current.lock().take();
        if let Some(identity) = forgotten {
            self.called_by(identity.cluster);
        }
    }

    /// Answers [`HELLO`](super::founding::HELLO).
    pub fn hello(&self) -> Hello {
        let identity = self.identity();
        let begun = identity.as_ref().is_some_and(|it| it.founding.as_ref().is_none_or(|founding| founding.begun));
        let cluster = identity.map(|identity| identity.cluster);
        Hello { name: self.name.clone(), cluster, begun, refusal: AtEnd(self.refusal(None)) }
    }

    /// Answers [`FOUND`](super::founding::FOUND): takes the identity if there is none yet. Repeating it does no harm.
    pub fn found(&self, offered: Identity) -> Result<(), CallError> {
        let malformed = |reason: &str| CallError::Malformed { reason: reason.to_owned() };
        match self.identity() {
            Some(own) if own.cluster == offered.cluster && own.node == offered.node => Ok(()),
            Some(_) => Err(malformed("this node belongs to a cluster already")),
            None if offered.name != self.name => Err(malformed("another name is expected here")),
            None => match self.refusal(Some(offered.cluster)) {
                Some(why) => Err(CallError::Unavailable { reason: format!("it does not bootstrap because {why}") }),
                None => self.set(offered).map_err(|error| CallError::Unavailable { reason: error.to_string() }),
            },
        }
    }

    /// Answers [`BEGIN`](super::founding::BEGIN).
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
