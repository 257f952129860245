//! Shares the fate of an AppRole secret ID, so that an outdated one is sent once and cannot lock its role.
//!
//! The voters of the root group give the turns and remember a rejection, which covers other gateways and restarts. An
//! empty marker file remembers it too, which covers a restart of the whole cluster and `doctor` without one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use holdfast_cluster::membership::Membership;
use holdfast_gateway_store::encryption::kms::{SignInTurn, SignInTurns};
use holdfast_replica::file::{self, Files, OpenMode};
use holdfast_replica::protocol::SIGN_IN;
use holdfast_wire::encryption::sign_in::{
    CredentialHash, REJECTION_HOLD, SignInRequest, SignInState, SignInStep, TURN_TIMEOUT,
};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::seam::Clock;
use holdfast_wire::transport::Client;
use tokio::time::{Instant, sleep};

use crate::config::Config;

/// How long a process that has just started waits for its cluster. It serves no request without one.
pub const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const MARKER_PREFIX: &str = "holdfast-kms-rejected-";

/// The turns of one process.
pub struct SharedSignIns {
    pub membership: Arc<Membership>,
    pub client: Client,
    pub markers: RejectionMarkers,
    /// Until this time, a sign-in waits for the first response of a voter.
    pub wait_until: Instant,
}

#[async_trait]
impl SignInTurns for SharedSignIns {
    async fn begin(&self, credential: CredentialHash) -> SignInTurn {
        if self.markers.has(credential) {
            return SignInTurn::Rejected;
        }
        let mut busy_until = None;
        loop {
            match self.try_begin(credential).await {
                Some(SignInState::Free) => return SignInTurn::Granted,
                Some(SignInState::Rejected) => {
                    self.markers.add(credential);
                    return SignInTurn::Rejected;
                }
                // A turn ends sooner than this, so the others have not been rejected.
                Some(SignInState::Busy) => {
                    if Instant::now() > *busy_until.get_or_insert(Instant::now() + TURN_TIMEOUT + CALL_TIMEOUT) {
                        return SignInTurn::Unknown;
                    }
                }
                None if Instant::now() < self.wait_until => {}
                None => return SignInTurn::Unknown,
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn end(&self, credential: CredentialHash, rejected: bool) {
        if rejected {
            self.markers.add(credential);
        }
        self.ask_voters(credential, SignInStep::End { rejected }).await;
    }
}

impl SharedSignIns {
    /// Any voter may know of a rejection, and the first that responds gives the turn. Returns `None` if none responds.
    async fn try_begin(&self, credential: CredentialHash) -> Option<SignInState> {
        let responses = self.ask_voters(credential, SignInStep::Query).await;
        if responses.iter().any(|(_, state)| matches!(state, Ok(SignInState::Rejected))) {
            return Some(SignInState::Rejected);
        }
        let first = responses.iter().filter(|(_, state)| state.is_ok()).map(|(node, _)| *node).min()?;
        self.ask(first, SignInRequest { credential, step: SignInStep::Begin }).await.ok()
    }

    async fn ask_voters(
        &self,
        credential: CredentialHash,
        step: SignInStep,
    ) -> Vec<(NodeId, Result<SignInState, CallError>)> {
        let (view, now) = (self.membership.view(), Instant::now());
        let voters = view.map().group(GroupId::ROOT).into_iter().flat_map(|root| root.voters.iter().copied());
        let live: Vec<NodeId> = voters.filter(|node| view.alive(*node, now).is_some()).collect();
        let mut calls = Vec::new();
        for node in &live {
            calls.push(self.ask(*node, SignInRequest { credential, step }));
        }
        let states = join_all(calls).await;
        live.into_iter().zip(states).collect()
    }

    async fn ask(&self, node: NodeId, request: SignInRequest) -> Result<SignInState, CallError> {
        let target = self.membership.view().target(node).ok_or(CallError::NotHosted)?;
        self.client.call_dedicated(&target, SIGN_IN, &request, CALL_TIMEOUT).await
    }
}

/// Files whose name is the hash of a rejected secret ID, and whose time is that of the rejection.
pub struct RejectionMarkers {
    files: Arc<dyn Files>,
    clock: Arc<dyn Clock>,
    /// The node's data directory, which is preferred once it belongs to a node.
    data: Option<PathBuf>,
    temporary: PathBuf,
}

impl RejectionMarkers {
    pub fn new(config: &Config, files: Arc<dyn Files>, clock: Arc<dyn Clock>) -> Self {
        let data = config.role.has_replica().then(|| config.data.clone());
        Self { files, clock, data, temporary: std::env::temp_dir() }
    }

    fn has(&self, credential: CredentialHash) -> bool {
        self.dirs().any(|dir| self.is_recent(&dir.join(name(credential))))
    }

    /// A gateway may have no writable directory. It then relies on the cluster. The marker is not synced, because
    /// losing it in a power failure costs at most one more rejected sign-in.
    fn add(&self, credential: CredentialHash) {
        for dir in self.dirs() {
            let names = self.files.names(dir).unwrap_or_default();
            let markers = names.iter().filter(|name| name.starts_with(MARKER_PREFIX)).map(|name| dir.join(name));
            for expired in markers.filter(|path| !self.is_recent(path)) {
                let _ = file::remove(&*self.files, &expired);
            }
            match self.files.open(&dir.join(name(credential)), OpenMode::Create) {
                Ok(_) => return,
                Err(error) => tracing::debug!(%error, dir = %dir.display(), "failed to record a rejected secret ID"),
            }
        }
    }

    fn dirs(&self) -> impl Iterator<Item = &PathBuf> {
        self.data.iter().filter(|data| self.files.stat(&data.join("identity")).is_ok()).chain([&self.temporary])
    }

    fn is_recent(&self, marker: &Path) -> bool {
        let age = |modified_ms| Duration::from_millis(self.clock.unix_millis().abs_diff(modified_ms));
        self.files.stat(marker).is_ok_and(|about| age(about.modified_ms) < REJECTION_HOLD)
    }
}

fn name(credential: CredentialHash) -> String {
    format!("{MARKER_PREFIX}{:016x}", credential.0)
}
