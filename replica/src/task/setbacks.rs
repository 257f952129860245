//! Watches the cluster's time, so that the histories of idle buckets also record when it is set back and when it has
//! caught up again. It runs while expiry is paused too.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::bucket::AckMode;
use holdfast_wire::error::CallError;
use tokio::time::Instant;

use crate::group::RaftGroup;
use crate::index::command::Command;
use crate::index::is_setback;
use crate::member::Member;

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);
/// The number of buckets in one command.
const BATCH_SIZE: usize = 32;

pub struct SetbackRecorder {
    member: Arc<Member>,
    /// The time of the last round that has recorded everything, in Unix milliseconds.
    previous_ms: u64,
}

impl SetbackRecorder {
    pub fn new(member: Arc<Member>) -> Self {
        Self { member, previous_ms: 0 }
    }

    async fn record(&self, group: &RaftGroup) -> Result<(), CallError> {
        let now_ms = self.member.now_ms();
        let before_ms = if is_setback(self.previous_ms, now_ms) { self.previous_ms } else { 0 };
        let buckets = group.index().unrecorded_setbacks(now_ms, before_ms).map_err(CallError::unavailable)?;

        for batch in buckets.chunks(BATCH_SIZE) {
            let command = Command::NoteTime { buckets: batch.to_vec(), before_ms };
            group.propose(None, command, AckMode::Majority, Instant::now() + TIMEOUT).await?;
        }
        Ok(())
    }
}

impl Worker for SetbackRecorder {
    const NAME: &'static str = "clock-setbacks";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        if !self.member.knows_the_time() {
            return Next::Interval;
        }

        let mut next_ms = self.member.now_ms();
        for group in self.member.groups() {
            if group.leads()
                && let Err(error) = self.record(&group).await
            {
                activity.failed_in(group.id(), error);
                next_ms = next_ms.max(self.previous_ms);
            }
        }
        self.previous_ms = next_ms;
        Next::Interval
    }
}
