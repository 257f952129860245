//! Fault injection for testing. A node that was started with it can crash, lose its network or get a slow disk, and
//! recover, all without its process exiting.
//!
//! A "crashed" node has no groups, no open log and no tasks. It rejects every request and changes nothing, but still
//! reports its identity. When it is restored, it starts from its data directory as after a restart.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::fault::{FaultCommand, FaultResponse, FaultState};
use holdfast_wire::seam::{Net, NetGate};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::frozen::FrozenGroups;
use crate::file::{Delay, Files, SlowFiles};

/// The reason with which a crashed node rejects requests.
pub const CRASHED: &str = "crashed through the fault injection API";
/// The timeout of a crash or restore command.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Running,
    /// A crash was requested, and requests are already rejected.
    Crashing,
    Crashed,
    /// The node was restored and is opening its data directory.
    Rising,
}

/// The faults of one node.
#[derive(Default)]
pub struct FaultInjector {
    phase: watch::Sender<Phase>,
    /// Mirrors `phase` for readers that only need a flag.
    down: Arc<AtomicBool>,
    /// Cancels the work of the node's current run.
    life: Mutex<CancellationToken>,
    gate: NetGate,
    delay: Delay,
    /// The state that can be inspected while the node is crashed.
    frozen: Mutex<FrozenGroups>,
}

impl FaultInjector {
    /// Wraps the network so that it obeys injected partitions.
    pub fn net(&self, inner: Arc<dyn Net>) -> Arc<dyn Net> {
        self.gate.net(inner)
    }

    /// Wraps the file system so that it obeys injected delays.
    pub fn files(&self, inner: Arc<dyn Files>) -> Arc<dyn Files> {
        Arc::new(SlowFiles::new(inner, self.delay.clone()))
    }

    /// Set while the node is crashed.
    pub fn down(&self) -> Arc<AtomicBool> {
        self.down.clone()
    }

    /// The faults that are currently active.
    pub fn state(&self) -> FaultState {
        let crashed = *self.phase.borrow() == Phase::Crashed;
        FaultState { crashed, cut: self.gate.cut(), slow_disk_ms: self.delay.ms() }
    }

    /// Executes a fault command and returns once it has taken effect.
    ///
    /// # Errors
    /// [`CallError::Unavailable`] if the command does not take effect within ten seconds.
    pub async fn execute_fault_command(&self, order: FaultCommand) -> Result<FaultResponse, CallError> {
        if !matches!(order, FaultCommand::Status | FaultCommand::Reached | FaultCommand::Object { .. }) {
            tracing::warn!(?order, "FAULT INJECTION: executing a fault API command");
        }
        match order {
            FaultCommand::Status => {}
            FaultCommand::Reached => return Ok(FaultResponse::Reached(self.frozen.lock().reached())),
            FaultCommand::Object { .. } if *self.phase.borrow() != Phase::Crashed => {
                return Err(CallError::Unavailable { reason: "the node is not crashed; use a normal read".to_owned() });
            }
            FaultCommand::Object { group, bucket, key } => {
                return Ok(FaultResponse::Object(self.frozen.lock().object(group, bucket, key)?));
            }
            FaultCommand::Crash => {
                self.phase.send_if_modified(|phase| {
                    let runs = *phase == Phase::Running;
                    if runs {
                        *phase = Phase::Crashing;
                        self.down.store(true, Ordering::SeqCst);
                    }
                    runs
                });
                self.life.lock().cancel();
                self.reach(Phase::Crashed).await?;
            }
            FaultCommand::Restore => {
                self.gate.set([]);
                self.delay.set_ms(0);
                if *self.phase.borrow() != Phase::Running {
                    self.reach(Phase::Crashed).await?;
                    self.phase.send_replace(Phase::Rising);
                    self.reach(Phase::Running).await?;
                }
            }
            FaultCommand::Cut { addresses } => {
                let cut: BTreeSet<String> = self.gate.cut().into_iter().chain(addresses).collect();
                self.gate.set(cut);
            }
            FaultCommand::Heal { addresses } => {
                self.gate.set(self.gate.cut().into_iter().filter(|address| !addresses.contains(address)));
            }
            FaultCommand::SlowDisk { ms } => self.delay.set_ms(ms),
        }
        Ok(FaultResponse::State(self.state()))
    }

    async fn reach(&self, wanted: Phase) -> Result<(), CallError> {
        let mut phase = self.phase.subscribe();
        let reached = timeout(TIMEOUT, phase.wait_for(|phase| *phase == wanted)).await;
        let late = || CallError::Unavailable { reason: format!("the fault command timed out after {TIMEOUT:?}") };
        reached.map(drop).map_err(|_| late())
    }

    /// A token that is cancelled when the node crashes. Fails if the node is already down.
    pub(super) fn life(&self) -> Result<CancellationToken, CallError> {
        let life = self.life.lock().clone();
        if self.down.load(Ordering::SeqCst) { Err(crashed()) } else { Ok(life) }
    }

    /// Waits until a crash is requested.
    pub(super) async fn crash_ordered(&self) {
        let _ = self.phase.subscribe().wait_for(|phase| *phase == Phase::Crashing).await;
    }

    /// Records the stopped node's state and waits until the node is restored.
    pub(super) async fn stay_down(&self, frozen: FrozenGroups) {
        *self.frozen.lock() = frozen;
        self.phase.send_replace(Phase::Crashed);
        let _ = self.phase.subscribe().wait_for(|phase| *phase == Phase::Rising).await;
        *self.frozen.lock() = FrozenGroups::default();
    }

    /// Marks the node as running again, so that it accepts requests.
    pub(super) fn up(&self) {
        *self.life.lock() = CancellationToken::new();
        self.down.store(false, Ordering::SeqCst);
        self.phase.send_replace(Phase::Running);
    }

    /// Resolves when the node is no longer crashed.
    pub(super) fn risen(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut phase = self.phase.subscribe();
        async move {
            let _ = phase.wait_for(|phase| *phase == Phase::Running).await;
        }
    }
}

pub(super) fn crashed() -> CallError {
    CallError::Unavailable { reason: CRASHED.to_owned() }
}
