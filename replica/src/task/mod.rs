//! What a node does by itself, beside answering requests. Each task is one endless future that the node owns.
//!
//! | task | what it keeps true |
//! |---|---|
//! | [`engine`] | whoever cannot read its index leads nothing |
//! | [`members`] | each group has the voters that the map names |
//! | [`plan`] | every node has its share of replicas and leaderships |
//! | [`split`] | shards that are to be split get ready, and become two |
//! | [`trim`] | the log holds what followers may still need, and no more |
//! | [`sweep`] | the index holds what is in force, and little else |
//! | [`repair`] | every blob that the index names is here, and sound |
//! | [`lifecycle`] | what lifecycle rules say is over goes |
//! | [`gc`] | what nothing names any more goes, after its grace |
//! | [`scrub`] | what lies here is read again, from time to time |
//! | [`slow_disk`] | whoever leads has a disk that keeps up |
//! | [`disk_full`] | whoever leads has room on its disk |
//! | [`root`] | what root has begun is finished; the map follows the nodes |
//! | [`invite`] | a node that has lost its disk or its peers finds the cluster |

pub mod disk_full;
pub mod engine;
pub mod gc;
pub mod hold;
pub mod invite;
pub mod leader_transfer;
pub mod lifecycle;
pub mod members;
mod orphans;
pub(crate) mod per_group;
pub mod plan;
pub mod repair;
pub mod root;
pub mod scrub;
pub mod slow_disk;
pub mod split;
pub mod sweep;
pub mod trim;

use std::path::Path;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::Notify;

use crate::file::{Files, Lane};
use crate::node::Host;

/// What tasks show to the rest of the node, and are told by it.
pub(crate) struct Tasks {
    pub balancing: plan::Balancing,
    pub collected: gc::GcStats,
    pub hold: hold::BackupHolds,
    pub lifecycle: lifecycle::LifecycleStats,
    pub repair: repair::Repair,
    pub root_changed: Notify,
    pub scrub: scrub::Scrub,
    pub slow_disk: slow_disk::SlowDisk,
    pub splitting: split::Splitting,
    /// For long work on log and index.
    pub lane: Lane,
}

impl Tasks {
    pub fn new(files: &dyn Files, data: &Path) -> Self {
        Self {
            balancing: plan::Balancing::load(files, data),
            collected: Default::default(),
            hold: Default::default(),
            lifecycle: Default::default(),
            repair: Default::default(),
            root_changed: Default::default(),
            scrub: Default::default(),
            slow_disk: Default::default(),
            splitting: Default::default(),
            lane: files.lane("scrub"),
        }
    }
}

/// Every task of a node.
pub(crate) fn all(host: &Arc<Host>) -> Vec<BoxFuture<'static, ()>> {
    vec![
        engine::run(host.clone()).boxed(),
        members::run(host.clone()).boxed(),
        plan::run(host.clone()).boxed(),
        trim::run(host.clone()).boxed(),
        split::prepare(host.clone()).boxed(),
        split::run(host.clone()).boxed(),
        sweep::run(host.clone()).boxed(),
        repair::run(host.clone()).boxed(),
        lifecycle::run(host.clone()).boxed(),
        gc::run(host.clone()).boxed(),
        scrub::run(host.clone()).boxed(),
        slow_disk::run(host.clone()).boxed(),
        disk_full::run(host.clone()).boxed(),
        root::run(host.clone()).boxed(),
        invite::run(host.clone()).boxed(),
    ]
}
