//! The classes of disk work, and what each gets of the disk.

use holdfast_cluster::worker::Throttle;
use tokio::time::Instant;

tokio::task_local! {
    static SCOPE: WorkScope;
}

/// For whom the blob store works. A worker sets it for all that it calls, and any other work is that of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkClass {
    Client,
    /// Restores redundancy or frees space.
    Repair,
    /// Copies blobs to a node that nothing waits for.
    Rebalancing,
    /// Verifies blobs before another node gives up its own.
    Handover,
    /// Scrubs, coding and the search for orphans.
    Maintenance,
}

/// The limits of a class that must leave time unused, because reads and the CPU have no queue with weights.
#[derive(Clone, Copy)]
pub(super) struct RestRule {
    /// The number of concurrent jobs.
    pub jobs: usize,
    /// The rest after a job on an idle node, as a multiple of the job's duration.
    pub idle: u32,
    /// The same while clients use the node.
    pub busy: u32,
}

impl WorkClass {
    /// In the order of their discriminants.
    pub(super) const ALL: [Self; 5] =
        [Self::Client, Self::Repair, Self::Rebalancing, Self::Handover, Self::Maintenance];

    /// Classes with waiting jobs share the disk in this proportion.
    pub(super) fn weight(self) -> u64 {
        match self {
            Self::Client => 6,
            Self::Repair => 3,
            Self::Rebalancing | Self::Handover | Self::Maintenance => 1,
        }
    }

    pub(super) fn rest_rule(self) -> Option<RestRule> {
        match self {
            Self::Client | Self::Repair => None,
            Self::Rebalancing => Some(RestRule { jobs: 4, idle: 1, busy: 1 }),
            Self::Handover => Some(RestRule { jobs: 1, idle: 0, busy: 1 }),
            Self::Maintenance => Some(RestRule { jobs: 1, idle: 1, busy: 3 }),
        }
    }

    /// Describes the rests beside clients, for the status of a worker.
    pub fn throttle(self) -> Option<Throttle> {
        self.rest_rule().map(|rule| Throttle::Proportional(rule.busy))
    }

    /// Gives this class to the disk jobs of `work`, but not to those of tasks that it spawns.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        SCOPE.scope(WorkScope { class: self, deadline: None }, work)
    }

    /// As [`scope`](Self::scope), but the jobs count as [`Repair`](Self::Repair) from `deadline` on.
    pub fn scope_until<F: Future>(self, deadline: Instant, work: F) -> impl Future<Output = F::Output> {
        SCOPE.scope(WorkScope { class: self, deadline: Some(deadline) }, work)
    }
}

#[derive(Clone, Copy)]
pub(super) struct WorkScope {
    pub class: WorkClass,
    /// When the class stops applying.
    pub deadline: Option<Instant>,
}

impl WorkScope {
    pub fn current() -> Self {
        let scope = SCOPE.try_with(|scope| *scope).unwrap_or(Self { class: WorkClass::Client, deadline: None });
        if scope.deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            return Self { class: WorkClass::Repair, deadline: None };
        }
        scope
    }
}
