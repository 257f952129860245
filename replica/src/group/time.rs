//! The one gate for time: a command gets a timestamp only if enough is known about the time for what it does.

use std::time::Duration;

use holdfast_cluster::membership::time::{ClusterTime, TOLERANCE_MS};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::error::CallError;
use holdfast_wire::history::HistoryWindow;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::ReplicationChange;
use holdfast_wire::request::Write;
use holdfast_wire::site::SiteChange;
use tokio::time::{Instant, sleep};

use super::RaftGroup;
use crate::index::Index;
use crate::index::command::{Command, RootCommand};

/// How long a command waits for the first heartbeats of the voters, which may arrive after their votes.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// What a command does with its timestamp.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TimeUse {
    /// No data depends on it. This includes everything that repairs a cluster or revokes access.
    Incidental,
    /// It is recorded, but no rule depends on it yet. It should not be too early.
    Dates,
    /// A lifetime or a lock may start or end at it, so a majority of the machines must agree on it.
    Expires,
}

impl RaftGroup {
    /// Gathers the evidence that [`timestamp`](Self::timestamp) needs while few clocks are known.
    pub(super) async fn prepare_timestamp(&self, command: &Command, deadline: Instant) -> Result<(), CallError> {
        if !matches!(self.clock.time(), ClusterTime::Unconfirmed(_))
            || time_use(command, &self.index) == TimeUse::Incidental
        {
            return Ok(());
        }
        self.leadership()?;

        // After a restart, the group's last write may not have been applied yet.
        Box::pin(self.confirm(deadline)).await.map_err(CallError::unavailable)?;

        let until = deadline.min(Instant::now() + HEARTBEAT_TIMEOUT);
        while Instant::now() < until
            && matches!(self.clock.time(), ClusterTime::Unconfirmed(time_ms) if !self.quorum_shows(time_ms))
        {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// The time for `command` in Unix milliseconds. After an error, the command must not be proposed.
    pub(super) fn timestamp(&self, command: &Command) -> Result<u64, CallError> {
        let time = self.clock.time();
        if let ClusterTime::Agreed(time_ms) = time {
            return Ok(time_ms);
        }

        let time_ms = time.earliest_ms();
        let bucket = command.write().and_then(|write| self.index.bucket(write.bucket()));
        let recorded_ms = self.index.last_request_ms().max(bucket.map(|bucket| bucket.created_ms)).unwrap_or(0);
        let reason = match time_use(command, &self.index) {
            _ if PlantedBug::DoubtfulTimeUsed.is_planted() => return Ok(time_ms),
            TimeUse::Incidental => return Ok(time_ms.max(recorded_ms)),
            _ if matches!(time, ClusterTime::Disputed(_)) => "the clocks of the machines disagree",
            TimeUse::Expires => "the clocks of too few machines are known",
            TimeUse::Dates if time_ms + TOLERANCE_MS < recorded_ms => "the known clocks are behind the last write",
            TimeUse::Dates if !self.quorum_shows(time_ms) => "the clocks of too few voters are known",
            TimeUse::Dates => return Ok(time_ms),
        };

        // A follower redirects the caller, because the leader may know more clocks.
        self.leadership()?;
        Err(CallError::unavailable(format!("the time is in doubt: {reason}")))
    }

    fn quorum_shows(&self, time_ms: u64) -> bool {
        let voters = self.status().voters;
        2 * self.clock.count_agreeing(&voters, time_ms) > voters.len()
    }
}

fn time_use(command: &Command, index: &Index) -> TimeUse {
    if let Some(write) = command.write() {
        return if depends_on_time(write, index) { TimeUse::Expires } else { TimeUse::Dates };
    }

    // `Collect`, `Forget` and the trimming of feeds carry a cutoff of their own.
    match command {
        Command::Expire { .. } | Command::ExpireRuns(_) | Command::TrimHistory { .. } | Command::ClearMarks => {
            TimeUse::Expires
        }
        Command::NoteTime { .. } => TimeUse::Dates,
        Command::InstallBucket(bucket) if moves_horizon(bucket, index) => TimeUse::Expires,
        Command::InstallBuckets(buckets) if buckets.iter().any(|it| moves_horizon(it, index)) => TimeUse::Expires,
        Command::Root(
            RootCommand::ChangeReplication { change: ReplicationChange::Fence, .. }
            | RootCommand::ChangeSite(SiteChange::Fence),
        ) => TimeUse::Incidental,
        Command::Root(
            RootCommand::CreateBucket { .. }
            | RootCommand::ChangeMigration(_)
            | RootCommand::ChangeReplication { .. }
            | RootCommand::ChangeSite(_),
        ) => TimeUse::Dates,
        _ => TimeUse::Incidental,
    }
}

/// Whether the bucket has a rule by which a wrong time would end a lock, or shorten the life of an object.
fn depends_on_time(write: &Write, index: &Index) -> bool {
    index.bucket(write.bucket()).is_some_and(|bucket| {
        let configuration = &bucket.configuration;
        configuration.lock.is_some() || configuration.lifecycle.is_some() || HistoryWindow::of(&bucket).is_some()
    })
}

/// A new or shorter window fixes for good how far back the history reaches.
fn moves_horizon(bucket: &Bucket, index: &Index) -> bool {
    let installed = index.bucket(bucket.id).and_then(|installed| HistoryWindow::of(&installed));
    HistoryWindow::of(bucket).is_some_and(|after| installed.is_none_or(|before| after.ms() < before.ms()))
}
