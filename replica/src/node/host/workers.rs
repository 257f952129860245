//! Gives each background worker the parts of the node that it needs.

use super::Host;
use super::leaving::{DirectoryCleaner, GroupLeaver};
use super::rollback_check::RollbackCheck;
use crate::erasure::encode::EncodingWorker;
use crate::erasure::switch::ErasureSwitchReader;
use crate::task::disk_full::DiskFullMonitor;
use crate::task::divergence::DivergenceCheck;
use crate::task::engine::EngineMonitor;
use crate::task::feed::{FeedDispatcher, FeedTrimmer};
use crate::task::format::FormatWorker;
use crate::task::gc::{GarbageCollector, GcSettings, GcState};
use crate::task::index_files::IndexFileMonitor;
use crate::task::invite::Inviter;
use crate::task::leases::LeaseKeeper;
use crate::task::lifecycle::LifecycleWorker;
use crate::task::members::MembershipWorker;
use crate::task::orphans::{OrphanCollector, OrphanSettings, OrphanState};
use crate::task::padding::PaddingCounter;
use crate::task::peers::{LayoutSync, MarkCollector, TimerReview};
use crate::task::plan::Planner;
use crate::task::repair::RepairWorker;
use crate::task::repair::queue::{NameSync, RepairQueueKeeper};
use crate::task::requests::RequestEvictor;
use crate::task::root::RootWorker;
use crate::task::scrub::ScrubWorker;
use crate::task::scrub::handover::HandoverVerifier;
use crate::task::setbacks::SetbackRecorder;
use crate::task::slow_node::{LinkMonitor, SlowNodeMonitor};
use crate::task::split::{SplitDriver, SplitPreparer};
use crate::task::sweep::IndexSweeper;
use crate::task::trim::LogTrimmer;
use crate::worker::PerGroup;

impl Host {
    /// Starts the workers that require the log's groups to be running.
    pub(super) fn spawn_workers(&self, rollback: RollbackCheck) {
        let Self { handler, hosted, config, .. } = self;
        let workers = &handler.workers;
        let member = || handler.member.clone();
        let groups = || handler.member.running().clone();
        let health = || handler.health.clone();
        let custody = || handler.custody.clone();
        let erasure = || handler.erasure.clone();
        let blobs = || handler.custody.blobs.clone();

        workers.spawn(LayoutSync::new(member()));
        workers.spawn(TimerReview(member()));
        workers.spawn(MarkCollector::new(member(), handler.marks.clone()));
        workers.spawn(rollback);
        workers.spawn(DivergenceCheck::new(member(), handler.divergence.clone()));
        workers.spawn(PerGroup::new(groups(), GroupLeaver(hosted.clone())));
        workers.spawn(DirectoryCleaner(hosted.clone()));
        workers.spawn(EngineMonitor::new(member(), health(), hosted.engine.clone()));
        workers.spawn(IndexFileMonitor::new(health(), hosted.engine.clone(), self.lane.clone()));
        workers.spawn(PerGroup::new(groups(), MembershipWorker::new(erasure(), config.erasure_delay)));
        workers.spawn(ErasureSwitchReader(erasure()));
        workers.spawn(EncodingWorker::new(erasure()));
        workers.spawn(PerGroup::new(groups(), PaddingCounter));
        workers.spawn(Planner {
            member: member(),
            coordinator: handler.coordinator.clone(),
            balancing: handler.balancing.clone(),
            splitting: handler.splitting.clone(),
            blobs: blobs(),
            cooldowns: config.rests,
            replace_after: config.replace_after,
            split_rows: config.split_rows,
            history: None,
        });
        let (retain_bytes, retain_entries) = (config.log_retain_bytes, config.log_retain_entries);
        let trimmer = LogTrimmer { groups: groups(), blobs: blobs(), health: health(), retain_bytes, retain_entries };
        workers.spawn(PerGroup::new(groups(), trimmer));
        let preparer = SplitPreparer { splitting: handler.splitting.clone(), custody: custody() };
        workers.spawn(PerGroup::new(groups(), preparer));
        workers.spawn(SplitDriver::new(handler.splitting.clone()));
        workers.spawn(PerGroup::new(groups(), IndexSweeper));
        workers.spawn(NameSync(blobs()));
        workers.spawn(LeaseKeeper(custody()));
        workers.spawn(RepairQueueKeeper::new(custody()));
        workers.spawn(RepairWorker::new(custody()));
        workers.spawn(LifecycleWorker::new(member(), handler.lifecycle.clone()));
        workers.spawn(FormatWorker { member: member(), format: handler.coordinator.format.clone() });
        workers.spawn(PerGroup::new(groups(), FeedTrimmer { feeds: handler.feeds.clone(), health: health() }));
        workers.spawn(FeedDispatcher(handler.feeds.clone()));
        workers.spawn(SetbackRecorder::new(member()));
        workers.spawn(GarbageCollector {
            custody: custody(),
            health: health(),
            holds: handler.holds.clone(),
            stats: self.gc_stats.clone(),
            grid: workers.grid(),
            settings: GcSettings { interval: config.gc_every, grace: config.gc_grace, undelete: config.undelete },
            state: GcState::default(),
        });
        workers.spawn(OrphanCollector {
            custody: custody(),
            health: health(),
            holds: handler.holds.clone(),
            stats: self.gc_stats.clone(),
            files: self.files.clone(),
            lane: self.lane.clone(),
            path: config.data.join("orphans"),
            settings: OrphanSettings {
                clock: self.seams.clock.clone(),
                interval: config.gc_every,
                search_every: config.orphan_search_every,
                grace: config.gc_grace,
                upload_max: config.upload_max,
            },
            state: OrphanState::default(),
        });
        let evictor = RequestEvictor { member: member(), random: self.seams.random.clone() };
        workers.spawn(PerGroup::new(groups(), evictor));
        workers.spawn(ScrubWorker {
            scrub: handler.scrub.clone(),
            custody: custody(),
            engine: hosted.engine.clone(),
            lane: self.lane.clone(),
            files: self.files.clone(),
            format: handler.reporter.format.clone(),
            path: config.data.join("scrub"),
            every: config.scrub_every,
            bytes_per_second: config.scrub_bytes_per_second,
        });
        workers.spawn(HandoverVerifier::new(custody(), hosted.engine.clone(), self.lane.clone()));
        workers.spawn(SlowNodeMonitor::new(
            handler.reporter.clone(),
            self.slow_disk_transfers.clone(),
            self.seams.turns.clone(),
        ));
        workers.spawn(LinkMonitor::new(handler.reporter.clone()));
        workers.spawn(DiskFullMonitor::new(member(), health(), handler.log.clone(), blobs()));
        let initial = self.identity.founding.as_ref().map(|founding| (founding.layout.clone(), founding.replicas));
        workers.spawn(RootWorker::new(handler.coordinator.clone(), initial, hosted.layout_applied.clone()));
        workers.spawn(Inviter(member()));
    }
}
