//! One site: a cluster with its faults, splits and drain.

use std::collections::BTreeSet;

use holdfast_wire::id::GroupId;

use super::plan::{SimSide, SitesPlan};
use crate::rng::Rng;
use crate::sim::cluster::{Cluster, Volume};
use crate::sim::coding::contents::UploadedBlobs;
use crate::sim::faults::{self, Adversary, Event};
use crate::sim::run::Options;
use crate::sim::setup::Setup;
use crate::sim::status::StatusChecker;

/// The interval at which shards are counted and a drain is followed up, in milliseconds.
const LOOK_INTERVAL: u64 = 500;

/// The drain of a site's first node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SiteDrain {
    None,
    /// It is requested from this time on, in milliseconds.
    From(u64),
    Ended,
}

pub struct SimSite {
    pub cluster: Cluster,
    pub uploads: UploadedBlobs,
    pub status: StatusChecker,
    adversary: Adversary,
    rng: Rng,
    /// The time of the first fault and split, once faults have begun.
    first_fault_ms: Option<u64>,
    /// When the next fault may begin. A small site is down during most faults, and needs time to work in between.
    next_fault_ms: u64,
    look_ms: u64,
    drain: SiteDrain,
    /// Every shard that the site has had.
    shards: BTreeSet<GroupId>,
}

impl SimSite {
    pub fn new(options: &Options, plan: &SitesPlan, side: SimSide) -> Self {
        let mut rng = plan.rng(1 + side as u64);
        // The seed also determines the cluster's ID.
        let seed = rng.next_u64() >> 16;
        let setup = Setup::of_site(options, plan.nodes[side as usize]);
        Self {
            cluster: Cluster::new(seed, setup, options.scenario, options.erasure),
            uploads: UploadedBlobs::default(),
            status: StatusChecker::default(),
            adversary: Adversary::new(options.scenario, seed),
            rng,
            first_fault_ms: None,
            next_fault_ms: 0,
            look_ms: 0,
            drain: SiteDrain::None,
            shards: BTreeSet::new(),
        }
    }

    /// Injects or ends the fault that is due.
    pub fn disturb(&mut self) -> Option<Event> {
        let now = self.cluster.now_ms();
        if self.first_fault_ms.is_none() {
            self.first_fault_ms = Some(now + self.rng.below(4000));
            if self.cluster.enabled_machines().count() == 2 {
                self.drain = SiteDrain::From(now + self.rng.below(8000));
            }
        }
        self.first_fault_ms.filter(|first| now >= *first)?;
        self.adversary.holds_off = now < self.next_fault_ms;
        let event = self.adversary.act(&mut self.cluster)?;
        self.next_fault_ms = self.next_fault_ms.max(now + self.rng.below(6000));
        Some(event)
    }

    pub fn heal(&mut self) {
        self.adversary.clear_faults(&mut self.cluster);
    }

    pub fn tick(&mut self) -> Option<Event> {
        self.cluster.tick();
        let now = self.cluster.now_ms();
        if now < self.look_ms {
            return None;
        }
        self.look_ms = now + LOOK_INTERVAL;
        let shards = self.cluster.shards();
        self.shards.extend(shards.keys());
        if !matches!(self.drain, SiteDrain::From(from) if now >= from) {
            return None;
        }
        if self.cluster.node_id(0).is_some() && self.second_node_has_all(1 + shards.len()) {
            self.drain = SiteDrain::Ended;
            return Some("the first node is drained".to_owned());
        }
        // A fault may have swallowed the previous request.
        faults::drain(&self.cluster, 0, true);
        None
    }

    fn second_node_has_all(&self, groups: usize) -> bool {
        let node = self.cluster.machines[1].node.lock();
        node.as_ref().and_then(|node| Some((node.id()?, node.statuses()))).is_some_and(|(id, statuses)| {
            statuses.len() == groups && statuses.iter().all(|status| status.voters == [id])
        })
    }

    /// Replaces the cluster by a single node, which cannot be drained.
    pub fn replace_with(&mut self, volume: Volume) {
        self.cluster.replace_with(volume);
        if self.is_draining() {
            self.drain = SiteDrain::None;
        }
    }

    pub fn is_draining(&self) -> bool {
        matches!(self.drain, SiteDrain::From(_))
    }

    pub fn has_drained(&self) -> bool {
        self.drain == SiteDrain::Ended
    }

    pub fn faults(&self) -> u64 {
        self.adversary.installed
    }

    pub fn splits(&self) -> u64 {
        (self.shards.len() as u64).saturating_sub(self.cluster.setup.shards.into())
    }
}
