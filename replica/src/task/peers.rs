//! The workers that act on the heartbeats of other nodes.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::group::REVIEW_INTERVAL;
use crate::member::Member;
use crate::member::marks::PeerMarks;

/// Marks are collected whenever a peer is lost, and at least this often.
const MARKS_INTERVAL: Duration = Duration::from_secs(1);

/// Adopts newer layouts, and the addresses that nodes report for themselves.
pub struct LayoutSync {
    member: Arc<Member>,
    changes: watch::Receiver<u64>,
}

impl LayoutSync {
    pub fn new(member: Arc<Member>) -> Self {
        Self { changes: member.router().membership().changes(), member }
    }
}

impl Worker for LayoutSync {
    const NAME: &'static str = "layout-sync";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        None
    }

    async fn work(&mut self, _: &Activity) -> Next {
        let view = self.member.view();
        self.member.adopt_layout(view.layout());
        // This includes removed nodes, whose votes a group may still need.
        for heard in view.nodes().filter(|node| node.alive(Instant::now())).filter_map(|node| node.heard.as_ref()) {
            self.member.peers().learn_one(&heard.heartbeat.node);
        }
        Next::Interval
    }

    async fn wait(&mut self) {
        changed(&mut self.changes).await;
    }
}

/// Records how far each peer has synced its log.
pub struct MarkCollector {
    member: Arc<Member>,
    marks: Arc<PeerMarks>,
    changes: watch::Receiver<u64>,
}

impl MarkCollector {
    pub fn new(member: Arc<Member>, marks: Arc<PeerMarks>) -> Self {
        Self { changes: member.router().membership().changes(), member, marks }
    }
}

impl Worker for MarkCollector {
    const NAME: &'static str = "peer-marks";

    fn interval(&self) -> Option<Duration> {
        Some(MARKS_INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        self.marks.collect(&self.member);
        Next::Interval
    }

    async fn wait(&mut self) {
        changed(&mut self.changes).await;
    }
}

/// Stops the Raft timers of idle groups and restarts them, according to the peers' heartbeats.
pub struct TimerReview(pub Arc<Member>);

impl Worker for TimerReview {
    const NAME: &'static str = "quiescence";

    fn interval(&self) -> Option<Duration> {
        Some(REVIEW_INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        let view = self.0.view();
        self.0.groups().iter().for_each(|group| group.review_timers(&view));
        Next::Interval
    }
}

/// Resolves at the next change of the membership, and never after the membership has been dropped.
async fn changed(changes: &mut watch::Receiver<u64>) {
    if changes.changed().await.is_err() {
        std::future::pending().await
    }
}
