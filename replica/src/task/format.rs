//! Follows the cluster's format: raises the data directory to it, and the groups that this node leads.
//!
//! A busy group is raised by its next proposal. This worker does the same for idle ones.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Worker};
use tokio::time::Instant;

use crate::format::Format;
use crate::member::Member;

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(3);

pub struct FormatWorker {
    pub member: Arc<Member>,
    pub format: Arc<Format>,
}

impl FormatWorker {
    /// The root group's format, according to this node's replica and to the other nodes.
    fn cluster_format(&self) -> Option<u8> {
        let view = self.member.view();
        let reported = view.peers().filter_map(|heard| heard.heartbeat.cluster_format).max();
        reported.max(self.member.root_format())
    }
}

impl Worker for FormatWorker {
    const NAME: &'static str = "format";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        if let Some(format) = self.cluster_format()
            && Some(format) > self.format.cluster()
            && let Err(error) = self.format.adopt(format)
        {
            tracing::warn!(format, %error, "failed to raise the data directory to the cluster's format; will retry");
            activity.failed(error);
        }

        let mut groups = self.member.groups();
        groups.retain(|group| group.index().format() < group.due_format() && group.leads());

        let deadline = Instant::now() + TIMEOUT;
        let raises = groups.iter().map(|group| group.raise_format(group.due_format(), deadline));
        for (group, raised) in groups.iter().zip(join_all(raises).await) {
            if let Err(error) = raised {
                activity.failed_in(group.id(), error);
            }
        }
        Next::Interval
    }
}
