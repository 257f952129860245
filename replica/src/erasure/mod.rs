//! Erasure coding on a node. Each voter of a shard has a seat and keeps that seat's fragment of every large blob, and
//! any majority of the voters can rebuild the blob.
//!
//! - State: [`switch`] follows the cluster's setting, [`state`] is what a node keeps in memory, and [`seats`] has the
//!   rules for members.
//! - Reads: [`read`] finds the holders of a blob, and [`assemble`] reads it from their files.
//! - Uploads: [`direct`] stores an upload as fragments at once. Unless all voters get theirs, a majority has to
//!   [`restore`] copies. [`outcomes`] counts both.
//! - Recoding: a leader codes and decodes stored blobs in [`recode`], and each voter then [`encode`]s its own copies
//!   that are [`reducible`].
//! - Repair: [`refill`] rebuilds a missing or damaged fragment. Like `encode`, it must [`replace`] a file in one fixed
//!   order.
//!
//! Three parts belong to lower layers, which cannot work without them: the code and the file format (`blob::fragment`),
//! the file that a member must hold (`custody::share`), and the replicated seats and codes (`index::coding`).

pub mod assemble;
pub mod direct;
pub mod encode;
pub mod outcomes;
pub mod read;
pub mod recode;
mod reducible;
pub mod refill;
pub(crate) mod replace;
pub mod restore;
pub mod seats;
pub mod state;
pub mod switch;

use std::sync::Arc;

use holdfast_wire::heartbeat::Load;
use holdfast_wire::id::{GroupId, NodeId};
use tokio::time::Instant;

use self::recode::backlog::CodingBacklog;
use self::state::CodingState;
use crate::blob::WorkClass;
use crate::custody::Custody;
use crate::index::Effects;

/// While a disk is fuller than this many percent, coding takes no rests.
const CROWDED_PERCENT: u64 = 70;

/// The parts of a node that erasure coding uses. None of its state has to survive a restart.
pub struct Erasure {
    pub custody: Arc<Custody>,
    pub coding: Arc<CodingState>,
    pub outcomes: outcomes::UploadOutcomes,
    confirmations: reducible::RecentConfirmations,
    restorations: restore::Restorations,
}

impl Erasure {
    pub fn new(custody: Arc<Custody>) -> Self {
        Self {
            custody,
            coding: Arc::default(),
            confirmations: Default::default(),
            outcomes: Default::default(),
            restorations: Default::default(),
        }
    }

    /// Adds the new copies of an entry that is being applied to the shard's backlog, if it has one.
    pub fn applied(&self, id: GroupId, effects: &Effects) {
        if !effects.referenced.is_empty() {
            let queue = |backlog: &mut CodingBacklog| {
                let copied = effects.referenced.iter().filter(|blob| effects.arrived_coded != Some(**blob));
                copied.for_each(|blob| backlog.referenced(*blob, Instant::now()));
            };
            self.coding.with_backlog(id, queue);
        }
    }

    /// The load in the last heartbeat of a live node, which may be this one.
    fn load_of(&self, node: NodeId) -> Option<Load> {
        self.custody.member.view().alive(node, Instant::now()).map(|heartbeat| heartbeat.load)
    }

    /// Coding is urgent while this node's disk is crowded.
    fn coding_class(&self) -> WorkClass {
        if self.is_crowded(self.custody.member.id()) { WorkClass::Repair } else { WorkClass::Maintenance }
    }

    /// Whether a node's disk is so full that making room matters more than latency.
    fn is_crowded(&self, node: NodeId) -> bool {
        let used = |load: &Load| load.disk_total.saturating_sub(load.disk_free);
        self.load_of(node).is_some_and(|load| used(&load) > load.disk_total / 100 * CROWDED_PERCENT)
    }
}
