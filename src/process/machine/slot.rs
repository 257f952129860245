//! One entry of `disks`, and the state of whichever disk is mounted there.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::seam::{Clock, SystemClock};
use parking_lot::Mutex;
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::message::{Assignment, Order, Report};
use crate::cluster::status::disks::{DiskState, DiskView};
use crate::config::{Disk, DiskCheck, DisksConfig};

/// Orders that may wait for a node, such as concurrent scrapes.
const ORDERS_MAX: usize = 16;

/// An order, and the receiver of its response.
pub type PendingOrder = (Order, oneshot::Sender<Report>);

pub struct DiskSlot {
    /// The disk's name in peer addresses.
    pub name: String,
    pub node: String,
    /// The path without links.
    pub path: PathBuf,
    check: DiskCheck,
    metadata: Option<PathBuf>,
    state: Mutex<SlotState>,
}

struct SlotState {
    disk: DiskState,
    detail: Option<String>,
    failed_since_ms: Option<u64>,
    /// Whether the node has an identity in a cluster.
    is_member: bool,
    /// Whether the machine's readiness still waits for the node.
    is_awaited: bool,
    has_ever_failed: bool,
    connections: Option<Arc<UnixStream>>,
    orders: Option<mpsc::Sender<PendingOrder>>,
}

impl DiskSlot {
    pub fn new(machine: &str, disk: &Disk, path: PathBuf, disks: &DisksConfig) -> Self {
        let state = SlotState {
            disk: DiskState::Starting,
            detail: Some("opening the disk".to_owned()),
            failed_since_ms: None,
            is_member: false,
            is_awaited: true,
            has_ever_failed: false,
            connections: None,
            orders: None,
        };
        Self {
            name: disk.name.clone(),
            node: disk.node(machine),
            path,
            check: disks.check,
            metadata: disks.metadata.as_ref().map(|directory| directory.join(&disk.name)),
            state: Mutex::new(state),
        }
    }

    /// The assignment of a child that only inspects the disk.
    pub fn assignment(&self) -> Assignment {
        let (node, disk, metadata) = (self.node.clone(), self.path.clone(), self.metadata.clone());
        Assignment { node, disk, check: self.check, metadata, run: None }
    }

    /// The node's address on the machine whose peer port is at `port`.
    pub fn address(&self, port: &str) -> String {
        format!("{port}/{}", self.name)
    }

    pub fn view(&self, machine: &str, port: &str) -> DiskView {
        let state = self.state.lock();
        DiskView {
            machine: machine.to_owned(),
            path: self.path.display().to_string(),
            node: self.node.clone(),
            address: self.address(port),
            state: state.disk,
            detail: state.detail.clone(),
            failed_since_ms: state.failed_since_ms,
        }
    }

    /// What the node is waiting for, if the machine's readiness depends on it.
    pub fn awaited(&self) -> Option<String> {
        let state = self.state.lock();
        state.detail.as_ref().filter(|_| state.is_awaited).map(|detail| format!("node {}: {detail}", self.node))
    }

    pub fn stop_awaiting(&self) {
        self.state.lock().is_awaited = false;
    }

    pub fn has_failed(&self) -> bool {
        self.state.lock().disk == DiskState::Failed
    }

    pub fn is_member(&self) -> bool {
        self.state.lock().is_member
    }

    pub fn set_member(&self, is_member: bool) {
        self.state.lock().is_member = is_member;
    }

    /// Records that the node runs, and what it is waiting for.
    pub fn set_running(&self, waiting: Option<String>) {
        let mut state = self.state.lock();
        if state.failed_since_ms.take().is_some() {
            tracing::info!(disk = %self.path.display(), node = self.node, "a failed disk is in use again");
        }
        state.disk = if waiting.is_some() { DiskState::Starting } else { DiskState::Ok };
        state.is_awaited &= waiting.is_some();
        state.detail = waiting;
    }

    pub fn fail(&self, cause: String) {
        let mut state = self.state.lock();
        if state.disk != DiskState::Failed || state.detail.as_ref() != Some(&cause) {
            tracing::error!(disk = %self.path.display(), node = self.node, cause, "a disk has failed; will retry");
        }
        state.failed_since_ms.get_or_insert_with(|| SystemClock.unix_millis());
        // One crash during the start does not end the wait for the node to catch up.
        state.is_awaited &= !state.has_ever_failed;
        (state.disk, state.detail, state.has_ever_failed) = (DiskState::Failed, Some(cause), true);
    }

    /// Lets connections and orders reach the node's process, and returns the queue of the orders.
    pub fn attach(&self, connections: Arc<UnixStream>) -> mpsc::Receiver<PendingOrder> {
        let ((orders, queue), mut state) = (mpsc::channel(ORDERS_MAX), self.state.lock());
        (state.connections, state.orders) = (Some(connections), Some(orders));
        queue
    }

    pub fn detach(&self) {
        let mut state = self.state.lock();
        (state.connections, state.orders) = (None, None);
    }

    pub fn connections(&self) -> Option<Arc<UnixStream>> {
        self.state.lock().connections.clone()
    }

    /// The node's response; `None` if it does not run or respond in time.
    pub async fn ask(&self, order: Order, within: Duration) -> Option<Report> {
        let (respond, response) = oneshot::channel();
        self.state.lock().orders.as_ref()?.try_send((order, respond)).ok()?;
        timeout(within, response).await.ok()?.ok()
    }
}
