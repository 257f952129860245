//! The root leader's housekeeping: it commits the first layout, sets the shards' ranges, records changed node
//! addresses, completes bucket operations that were interrupted, ends the feeds of listeners that have left, and
//! extends feeds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::{FeedChange, FeedSettings};
use holdfast_wire::heartbeat::{Layout, NodeInfo};
use holdfast_wire::id::{BucketId, GroupId};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::coordinator::agenda::{BucketAgenda, BucketRound};
use crate::coordinator::inventory::ShardSurvey;
use crate::coordinator::{Coordinator, buckets, feed, propose};
use crate::group::RaftGroup;
use crate::index::command::{CommandOutcome, RootCommand};
use crate::member::Member;

const INTERVAL: Duration = Duration::from_millis(400);
/// The interval until the first layout is committed, which a new cluster waits for.
const BOOTSTRAP_INTERVAL: Duration = Duration::from_millis(25);
/// Layout changes that are closer together than this share a round.
const DEBOUNCE: Duration = Duration::from_millis(5);
/// An unfinished operation counts as interrupted after this time. Until then, its request may still be running.
const INTERRUPTED_AFTER: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Does the housekeeping while this node leads the root group.
pub struct RootWorker {
    coordinator: Arc<Coordinator>,
    /// The first layout and the replication factor, if this node took part in the bootstrap.
    initial: Option<(Layout, u8)>,
    layout_applied: Arc<Notify>,
    state: RootProgress,
}

/// What has been done since this node became the leader.
#[derive(Default)]
struct RootProgress {
    bootstrapped: bool,
    /// The survey of the shards, while it is under way.
    survey: Option<ShardSurvey>,
    surveyed: bool,
    agenda: BucketAgenda,
    /// The revision of each bucket that is `Creating`, `Deleting` or not in every shard, and since when.
    unfinished: BTreeMap<BucketId, (u64, Instant)>,
    /// Whether every bucket has been installed in every shard.
    all_installed: bool,
    /// The buckets that the shards had already, or have been given so far. That can take more than one round.
    installed: BTreeSet<BucketId>,
    /// The applied index at which the last round left nothing to do.
    settled_at: Option<u64>,
    /// When the first feed for listeners ends, in Unix milliseconds.
    listening_until_ms: Option<u64>,
    /// The revisions of the buckets and the version of the remotes with which the last round left nothing to do.
    buckets_settled_at: Option<(u64, u64)>,
}

impl RootWorker {
    pub fn new(coordinator: Arc<Coordinator>, initial: Option<(Layout, u8)>, layout_applied: Arc<Notify>) -> Self {
        Self { coordinator, initial, layout_applied, state: RootProgress::default() }
    }

    /// Whether a round has anything to do. An idle root group is spared the quorum read that starts a round.
    fn is_due(&self, root: &RaftGroup) -> bool {
        let member = &self.coordinator.member;
        self.state.settled_at != Some(root.applied())
            || self.has_listener_left()
            || member.layout().nodes.iter().any(|node| changed_info(member, node).is_some())
    }

    fn has_listener_left(&self) -> bool {
        self.state.listening_until_ms.is_some_and(|until_ms| until_ms < self.coordinator.member.now_ms())
    }

    async fn round(&mut self, root: &RaftGroup) -> Result<(), CallError> {
        let member = &self.coordinator.member;
        let deadline = crate::coordinator::deadline(member, TIMEOUT);
        root.confirm(deadline).await?;
        let applied = root.applied();
        if !self.state.bootstrapped {
            if root.index().layout().version == 0 {
                let no_layout =
                    || CallError::unavailable("the root group is empty, and this node did not bootstrap it");
                let (layout, replicas) = self.initial.clone().ok_or_else(no_layout)?;
                // The founders have raised their directories to the newest format that all of them read.
                root.raise_format(self.coordinator.format.founding(), deadline).await?;
                propose(member, None, RootCommand::Genesis { cluster: member.cluster(), layout, replicas }, deadline)
                    .await?;
            }
            self.state.bootstrapped = true;
        }
        for node in &member.layout().nodes {
            if let Some(node) = changed_info(member, node) {
                propose(member, None, RootCommand::UpdateNode { node }, deadline).await?;
            }
        }
        // The survey waits for every shard, and must not keep a pause from those that respond.
        self.coordinator.install_expiry(deadline).await?;
        if !self.state.surveyed {
            let survey = self.state.survey.get_or_insert_with(|| ShardSurvey::new(root.index()));
            self.state.installed = survey.finish(&self.coordinator, deadline).await?;
            (self.state.survey, self.state.surveyed) = (None, true);
        }
        self.coordinator.install_term(deadline).await?;
        // The heartbeats of jobs are log entries too, and must not repeat a proposal that was refused.
        let buckets_at = (root.index().bucket_revisions(), root.index().remotes().version);
        if self.state.buckets_settled_at != Some(buckets_at) || self.has_listener_left() {
            self.state.buckets_settled_at = None;
            let due = self.state.agenda.begin(root.index());
            self.finish_buckets(root, &due, deadline).await?;
            self.end_listening(root, &due, deadline).await?;
            self.extend_feeds(root, &due, deadline).await?;
            self.state.agenda.settle(root.index(), due, |id| self.state.unfinished.contains_key(&id));
            self.state.buckets_settled_at = self.state.unfinished.is_empty().then_some(buckets_at);
        }
        self.state.settled_at = self.state.unfinished.is_empty().then_some(applied);
        Ok(())
    }

    /// Extends the feeds whose needs have changed, or were not met by the release that set them up.
    async fn extend_feeds(&self, root: &RaftGroup, due: &BucketRound, deadline: Instant) -> Result<(), CallError> {
        for bucket in stored_buckets(root, due) {
            if bucket.state == BucketState::Active
                && let Some(extended) = feed::extend(&self.coordinator, &bucket, deadline).await?
            {
                buckets::install_everywhere(&self.coordinator, &extended, deadline).await?;
            }
        }
        Ok(())
    }

    /// Completes interrupted bucket operations. After a change of leader, also installs the buckets that a shard lacks.
    async fn finish_buckets(
        &mut self,
        root: &RaftGroup,
        due: &BucketRound,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let coordinator = &self.coordinator;
        let state = &mut self.state;
        let is_finished = |bucket: &Bucket| bucket.state == BucketState::Active && coordinator.is_installed(bucket);
        coordinator.prune_installed(root.index());
        state.unfinished.retain(|id, (revision, _)| {
            root.index()
                .stored_bucket(*id)
                .is_some_and(|bucket| bucket.own_revision() == *revision && !is_finished(&bucket))
        });
        for bucket in stored_buckets(root, due) {
            if bucket.state == BucketState::Active && !state.all_installed && !state.installed.contains(&bucket.id) {
                buckets::install_everywhere(coordinator, &bucket, deadline).await?;
                state.installed.insert(bucket.id);
            }
            if is_finished(&bucket) {
                continue;
            }
            let (_, since) =
                state.unfinished.entry(bucket.id).or_insert_with(|| (bucket.own_revision(), Instant::now()));
            let is_urgent = bucket.state == BucketState::Deleting && coordinator.is_site_paused();
            if since.elapsed() < INTERRUPTED_AFTER && !is_urgent {
                continue;
            }
            tracing::info!(bucket = %bucket.name, state = ?bucket.state, "finishing an interrupted operation");
            match bucket.state {
                // The client does not know whether the bucket was created, so either outcome is valid. A rollback could
                // race with a retry of the request.
                BucketState::Creating => drop(buckets::activate(coordinator, (*bucket).clone(), deadline).await?),
                BucketState::Deleting => drop(buckets::finish_delete(coordinator, (*bucket).clone(), deadline).await?),
                // Clients can already read the new settings, so the shards must follow them.
                BucketState::Active => buckets::install_everywhere(coordinator, &bucket, deadline).await?,
            }
        }
        state.all_installed = true;
        Ok(())
    }

    /// Ends the claims of listeners that were not renewed in time.
    async fn end_listening(&mut self, root: &RaftGroup, due: &BucketRound, deadline: Instant) -> Result<(), CallError> {
        let member = &self.coordinator.member;
        let until_ms = |bucket: &Bucket| FeedSettings::of(bucket)?.listen_until_ms;
        for bucket in stored_buckets(root, due) {
            if until_ms(&bucket).is_some_and(|until_ms| until_ms < member.now_ms()) {
                let change = BucketChange::Feed(FeedChange::EndListening);
                let command = RootCommand::ChangeBucket { name: bucket.name.clone(), change };
                if let CommandOutcome::Bucket(bucket) = propose(member, None, command, deadline).await? {
                    buckets::install_everywhere(&self.coordinator, &bucket, deadline).await?;
                }
            }
        }
        self.state.listening_until_ms = stored_buckets(root, due).iter().filter_map(|bucket| until_ms(bucket)).min();
        Ok(())
    }
}

impl Worker for RootWorker {
    const NAME: &'static str = "root";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let root = self.coordinator.member.group(GroupId::ROOT).ok();
        let bootstrapped = match root {
            Some(root) if root.leads() => {
                if self.is_due(&root)
                    && let Err(error) = self.round(&root).await
                {
                    tracing::debug!(%error, "housekeeping in the root group failed; will retry");
                    activity.failed(error);
                }
                self.state.bootstrapped
            }
            root => {
                self.state = RootProgress::default();
                self.coordinator.member.layout().version > 0 && root.is_none_or(|root| root.index().cluster().is_some())
            }
        };
        if bootstrapped { Next::Interval } else { Next::After(BOOTSTRAP_INTERVAL) }
    }

    async fn wait(&mut self) {
        self.layout_applied.notified().await;
        sleep(DEBOUNCE).await;
    }
}

/// The current records of a round's buckets.
fn stored_buckets(root: &RaftGroup, due: &BucketRound) -> Vec<Arc<Bucket>> {
    due.ids.iter().filter_map(|id| root.index().stored_bucket(*id)).collect()
}

/// The address and version that a live node reports, if they differ from its entry in the layout.
fn changed_info(member: &Member, listed: &NodeInfo) -> Option<NodeInfo> {
    let changed = |reported: &NodeInfo| (reported != listed).then(|| reported.clone());
    if listed.id == member.id() { changed(member.info()) } else { changed(&member.peer(listed.id)?.node) }
}
