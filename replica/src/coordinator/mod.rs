//! The operations of the root group's leader. A change that concerns every shard is pushed to the shards' leaders, and
//! is acknowledged when all of them have committed it.

pub mod agenda;
mod bucket_settings;
pub mod buckets;
mod erasure;
mod expiry;
pub mod feed;
mod format;
mod identities;
pub mod inventory;
pub mod join;
pub mod quota;
mod reads;
mod remotes;
mod replication;
pub mod request;
mod site;
pub mod uploads;
pub mod voters;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::membership::{BUSY_DELAY, NodeLink};
use holdfast_wire::bucket::{AckMode, Bucket};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketId, GroupId, RequestId};
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::request::{Response, TrailingField};
use tokio::sync::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::time::{Instant, sleep, timeout_at};

use crate::format::Format;
use crate::index::command::{Command, CommandOutcome, RootCommand};
use crate::index::{ActiveSplit, Index};
use crate::member::Member;
use crate::protocol::{SHARD, ShardCommand};

/// The timeout of one attempt to reach a shard's leader.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval between checks whether a split has ended.
const SPLIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The locks that order the root leader's operations.
pub struct Coordinator {
    pub member: Arc<Member>,
    pub format: Arc<Format>,
    /// Two concurrent deletions of a bucket could partly undo each other.
    deleting: Mutex<()>,
    /// Bucket changes run concurrently, except one that depends on the bucket's current state.
    bucket_changes: RwLock<()>,
    quotas: quota::QuotaRounds,
    identity_turns: identities::ChangeTurns,
    /// Held for reading while a command goes to all shards, and for writing while a new shard is not in the map yet.
    shards: RwLock<()>,
    /// The newest own revision of each bucket that this node has installed in every shard.
    installed: parking_lot::Mutex<BTreeMap<BucketId, u64>>,
    installed_site: parking_lot::Mutex<site::InstalledSite>,
}

impl Coordinator {
    pub fn new(member: Arc<Member>, format: Arc<Format>) -> Self {
        Self {
            member,
            format,
            deleting: Mutex::default(),
            bucket_changes: RwLock::default(),
            quotas: quota::QuotaRounds::default(),
            identity_turns: identities::ChangeTurns::default(),
            shards: RwLock::default(),
            installed: parking_lot::Mutex::default(),
            installed_site: parking_lot::Mutex::default(),
        }
    }

    /// Whether every shard is known to have the bucket's current settings, apart from the term of its site.
    pub fn is_installed(&self, bucket: &Bucket) -> bool {
        self.installed.lock().get(&bucket.id).is_some_and(|revision| *revision >= bucket.own_revision())
    }

    /// Whether the site's writes are paused for a planned switch, which waits for every creation and deletion.
    pub fn is_site_paused(&self) -> bool {
        let site = self.member.group(GroupId::ROOT).ok().and_then(|root| root.index().site());
        site.is_some_and(|link| link.role == SiteRole::Demoting)
    }

    fn note_installed(&self, bucket: &Bucket) {
        let mut installed = self.installed.lock();
        let revision = installed.entry(bucket.id).or_default();
        *revision = bucket.own_revision().max(*revision);
    }

    /// Forgets the installed revisions of deleted buckets once they are the majority, which spreads the cost of the walk.
    pub fn prune_installed(&self, root: &Index) {
        let mut installed = self.installed.lock();
        if installed.len() > 2 * root.bucket_count() {
            installed.retain(|id, _| root.stored_bucket(*id).is_some());
        }
    }

    /// Waits until the map lists every shard, and keeps it so until the guard is dropped.
    async fn all_shards_mapped(&self, deadline: Instant) -> Result<RwLockReadGuard<'_, ()>, CallError> {
        let late = || CallError::unavailable("a shard is being split");
        loop {
            let guard = timeout_at(deadline, self.shards.read()).await.map_err(|_| late())?;
            // A split that an earlier leader has begun must end first.
            if !self.member.group(GroupId::ROOT)?.index().splits_under_way().iter().any(ActiveSplit::is_committed) {
                return Ok(guard);
            }
            drop(guard);
            if Instant::now() >= deadline {
                return Err(late());
            }
            sleep(SPLIT_POLL_INTERVAL).await;
        }
    }

    /// Blocks commands that go to all shards until the guard is dropped.
    pub async fn lock_shards(&self) -> RwLockWriteGuard<'_, ()> {
        self.shards.write().await
    }
}

/// The deadline of an operation that begins now. On busy disks, its series of commits needs more than the `usual` time.
pub fn deadline(member: &Member, usual: Duration) -> Instant {
    let view = member.view();
    let now = Instant::now();
    let is_busy = view.group_delay(GroupId::ROOT, now).is_some_and(|delay| delay >= BUSY_DELAY);
    now + if is_busy { view.with_queue_time(GroupId::ROOT, PROGRESS_TIMEOUT) } else { usual }
}

/// Proposes a command in the root group, which this node must lead.
pub async fn propose(
    member: &Member,
    request: Option<RequestId>,
    command: RootCommand,
    deadline: Instant,
) -> Result<CommandOutcome, CallError> {
    let group = member.group(GroupId::ROOT)?;
    if !group.leads() {
        let leader = group.leader().filter(|leader| *leader != member.id());
        return Err(CallError::NotLeader { leader });
    }
    Ok(group.propose(request, Command::Root(command), AckMode::Majority, deadline).await?.outcome)
}

/// Makes a shard's leader propose `command`, and retries when the leader changes. The command must be idempotent.
pub async fn push(
    member: &Member,
    group: GroupId,
    command: &Command,
    deadline: Instant,
) -> Result<CommandOutcome, CallError> {
    let propose = |leader: Arc<NodeLink>, within| async move {
        let request = ShardCommand { group, command: command.clone(), format: TrailingField(member.root_format()) };
        member.call_bounded(leader.node, SHARD, &request, within).await
    };
    member.router().at_leader(group, ATTEMPT_TIMEOUT, deadline, propose).await.map_err(|error| {
        tracing::info!(%group, %error, "timed out sending a command to a shard");
        // The root group or other shards may have committed their part.
        CallError::Unknown { reason: format!("group {group}: {error}") }
    })
}

/// Proposes a command that concerns only the root group, and responds with its outcome.
async fn commit(
    coordinator: &Coordinator,
    request: RequestId,
    command: RootCommand,
    deadline: Instant,
) -> Result<Response, CallError> {
    respond(coordinator, propose(&coordinator.member, Some(request), command, deadline).await?)
}

fn respond(coordinator: &Coordinator, outcome: CommandOutcome) -> Result<Response, CallError> {
    match outcome {
        CommandOutcome::Bucket(bucket) => Ok(Response::Bucket(Box::new(bucket))),
        CommandOutcome::RootRefused(refusal) => Ok(Response::RootRefused(refusal)),
        CommandOutcome::Joined { node } => Ok(Response::Joined { cluster: coordinator.member.cluster(), node }),
        CommandOutcome::Done => Ok(Response::Done),
        CommandOutcome::None
        | CommandOutcome::Written(_)
        | CommandOutcome::BucketInstalled { .. }
        | CommandOutcome::Expired(_)
        | CommandOutcome::Shared { .. }
        | CommandOutcome::Dropped(_)
        | CommandOutcome::Undelivered
        | CommandOutcome::HasHistory
        | CommandOutcome::Round(_) => {
            Err(CallError::Malformed { reason: format!("the request id belongs to another request: {outcome}") })
        }
    }
}
