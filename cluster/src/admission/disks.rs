//! Decides whether the disks of a shard have room for a write. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_wire::id::NodeId;
use holdfast_wire::pressure::DiskBacklog;
use tokio::time::Instant;

use super::demand::{Demand, DiskSet, WorkKind};
use super::window::DiskWindow;

// For `Unmeasured`.
holdfast_wire::needed_for_protocol!(5);

/// What the heartbeats say about a node's disk.
#[derive(Clone, Copy, Debug, Default)]
pub enum DiskReport {
    /// The node is down or slow. No write waits for it, and it is no part of a majority.
    #[default]
    Bypassed,
    /// The node has an older release, so it always has room.
    Unmeasured,
    Measured {
        backlog: DiskBacklog,
        heard: Instant,
    },
}

#[derive(Default)]
struct Disk {
    report: DiskReport,
    window: DiskWindow,
    /// The part of the window that each tenant's long uploads have.
    long_uploads: BTreeMap<Arc<str>, u64>,
}

impl Disk {
    /// Returns `None` if the disk is bypassed.
    fn has_room(&self, tenant: &str, kind: WorkKind, now: Instant) -> Option<bool> {
        match self.report {
            DiskReport::Bypassed => None,
            DiskReport::Unmeasured => Some(true),
            DiskReport::Measured { .. } => Some(self.window.has_room(now) || self.passes_long_uploads(tenant, kind)),
        }
    }

    /// Long uploads cannot give their room back. While they have two thirds of all that is used, short writes therefore
    /// exceed the window. A long upload does so only if one other tenant has that much, which bounds their number.
    fn passes_long_uploads(&self, tenant: &str, kind: WorkKind) -> bool {
        let held: u64 = if kind == WorkKind::LongUpload {
            let others = self.long_uploads.iter().filter(|(name, _)| ***name != *tenant);
            others.map(|(_, held)| *held).max().unwrap_or(0)
        } else {
            self.long_uploads.values().sum()
        };
        self.window.may_be_exceeded() && 3 * held > 2 * self.window.used()
    }
}

/// The disks to which this gateway has written.
#[derive(Default)]
pub struct Disks(BTreeMap<NodeId, Disk>);

impl Disks {
    /// Returns whether the node's window was adjusted.
    pub fn observe(&mut self, node: NodeId, report: DiskReport, random: impl Fn() -> u64, now: Instant) -> bool {
        let disk = self.0.entry(node).or_default();
        disk.report = report;

        let DiskReport::Measured { backlog, heard } = report else { return false };
        let is_due = disk.window.is_due(heard);
        if is_due {
            disk.window.adjust(backlog, random(), now);
        }
        is_due
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        self.0.keys().copied().collect()
    }

    pub fn is_any_congested(&self, set: &DiskSet, now: Instant) -> bool {
        self.measured(set).any(|window| window.is_congested(now))
    }

    pub fn are_full_without_delay(&self, set: &DiskSet, now: Instant) -> bool {
        let is_any_full = self.measured(set).any(|window| !window.has_room(now));
        is_any_full && !self.measured(set).any(DiskWindow::is_delayed)
    }

    pub fn have_room(&self, tenant: &str, demand: &Demand, now: Instant) -> bool {
        let verdicts = || self.of(&demand.disks).filter_map(|disk| disk.has_room(tenant, demand.work.kind, now));
        let has_majority = || verdicts().filter(|has_room| *has_room).count() > demand.disks.voters.len() / 2;
        verdicts().all(|has_room| has_room) || (!demand.disks.needs_all && has_majority())
    }

    pub fn take(&mut self, tenant: &Arc<str>, Demand { disks, work }: &Demand) {
        self.update(disks, |disk| {
            disk.window.take(work.pending);
            if work.kind == WorkKind::LongUpload {
                *disk.long_uploads.entry(tenant.clone()).or_default() += work.pending;
            }
        });
    }

    pub fn release(&mut self, tenant: &str, Demand { disks, work }: &Demand, now: Instant) {
        self.update(disks, |disk| {
            disk.window.release(work.pending, now);
            if work.kind == WorkKind::LongUpload
                && let Some(held) = disk.long_uploads.get_mut(tenant)
            {
                *held -= work.pending;
                disk.long_uploads.retain(|_, held| *held > 0);
            }
        });
    }

    pub fn note_written(&mut self, Demand { disks, work }: &Demand, began: Instant, now: Instant) {
        self.update(disks, |disk| disk.window.note_written(work.pending, began, now));
    }

    pub fn note_abandoned(&mut self, disks: &DiskSet, began: Instant, now: Instant) {
        self.update(disks, |disk| disk.window.note_abandoned(began, now));
    }

    pub fn note_late(&mut self, disks: &DiskSet, began: Instant, now: Instant) {
        self.update(disks, |disk| disk.window.note_late(began, now));
    }

    fn of(&self, set: &DiskSet) -> impl Iterator<Item = &Disk> {
        set.voters.iter().filter_map(|voter| self.0.get(voter))
    }

    fn measured(&self, set: &DiskSet) -> impl Iterator<Item = &DiskWindow> {
        self.of(set).filter(|disk| matches!(disk.report, DiskReport::Measured { .. })).map(|disk| &disk.window)
    }

    fn update(&mut self, set: &DiskSet, change: impl Fn(&mut Disk)) {
        for voter in &set.voters {
            change(self.0.entry(*voter).or_default());
        }
    }
}
