//! The node's part in the rescue of a log whose files have vanished.

use std::path::PathBuf;
use std::sync::{Arc, Weak};

use holdfast_wire::handshake::PeerIdentity;

use super::Host;
use crate::file::Files;
use crate::index::engine::Engine;
use crate::log::LogOwner;
use crate::member::NodeHealth;
use crate::node::NodeIdentity;

pub(super) struct OwningNode {
    identity: PeerIdentity,
    files: Arc<dyn Files>,
    data: PathBuf,
    health: Arc<NodeHealth>,
    engine: Weak<dyn Engine>,
}

impl OwningNode {
    pub fn of(host: &Host) -> Self {
        Self {
            identity: host.identity.handshake(),
            files: host.files.clone(),
            data: host.config.data.clone(),
            health: host.hosted.health.clone(),
            engine: Arc::downgrade(&host.hosted.engine),
        }
    }
}

impl LogOwner for OwningNode {
    fn has_directory(&self) -> bool {
        matches!(NodeIdentity::read(&*self.files, &self.data), Ok(Some(stored)) if stored.handshake() == self.identity)
    }

    fn on_loss(&self, loss: &str) {
        self.health.set_vanished_file(Some(loss));
        // If the logs of all nodes were truncated, a salvage finds the applied entries only in the index.
        if self.has_directory()
            && let Some(Err(error)) = self.engine.upgrade().map(|engine| engine.finish())
        {
            tracing::error!(%error, "failed to flush the index after files of the log had vanished");
        }
    }
}
