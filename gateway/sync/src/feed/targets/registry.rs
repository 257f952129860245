//! The open targets of a gateway, which follow the root group's list of remotes.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_gateway_store::remote::RemoteRegistry;
use holdfast_wire::remote::Remote;
use holdfast_wire::seam::Seams;
use parking_lot::Mutex;

use super::{Target, TargetConfig, TargetError};

pub struct TargetRegistry {
    remotes: Arc<RemoteRegistry>,
    seams: Seams,
    open: Mutex<OpenTargets>,
}

#[derive(Default)]
struct OpenTargets {
    /// The records from which the clients were made.
    records: Arc<BTreeMap<String, Remote>>,
    clients: BTreeMap<String, Arc<dyn Target>>,
}

impl TargetRegistry {
    pub fn new(remotes: Arc<RemoteRegistry>, seams: Seams) -> Arc<Self> {
        Arc::new(Self { remotes, seams, open: Mutex::default() })
    }

    /// Returns the client for the target's current settings. It is cheap, so call it before every send.
    ///
    /// # Errors
    /// The target does not exist, its secrets are missing after a restore, or the root group has not confirmed the
    /// remotes for too long.
    pub async fn get(&self, name: &str) -> Result<Arc<dyn Target>, TargetError> {
        let records = self.remotes.targets_including(name).await.map_err(unconfigured)?;
        let records = records.ok_or_else(|| unconfigured("there is no target with this name"))?;
        let mut open = self.open.lock();
        open.follow(&records);
        if let Some(client) = open.clients.get(name) {
            return Ok(client.clone());
        }
        let config = TargetConfig::unseal(name, &records[name], self.remotes.seal()).map_err(unconfigured)?;
        let client = config.open(self.remotes.shared(), &self.seams)?;
        open.clients.insert(name.to_owned(), client.clone());
        Ok(client)
    }

    /// Waits until there is a target, or a store that a bucket could replicate to. An idle cluster gets no requests from
    /// this.
    pub async fn until_any(&self) {
        self.remotes.until_any().await;
    }

    /// The number of requests that may be in flight to one store.
    pub fn requests_per_remote(&self) -> u64 {
        self.remotes.shared().requests_per_remote()
    }
}

impl OpenTargets {
    /// Closes the clients of targets that were changed or removed. The others keep their connections.
    fn follow(&mut self, records: &Arc<BTreeMap<String, Remote>>) {
        if !Arc::ptr_eq(&self.records, records) {
            self.clients.retain(|name, _| self.records.get(name) == records.get(name));
            self.records = records.clone();
        }
    }
}

fn unconfigured(reason: impl ToString) -> TargetError {
    TargetError::Unconfigured(reason.to_string())
}
