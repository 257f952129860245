//! Requests to root: buckets, nodes, identities and other stores. What concerns every shard is pushed to the shards' leaders and answered when all
//! of them have it; what is interrupted is taken up again by [`task::root`](crate::task::root).

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::membership::NodeLink;
use holdfast_wire::bucket::{AckMode, Bucket, BucketState};
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::elsewhere::RemoteRefusal;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketName, GroupId, RequestId};
use holdfast_wire::moving::MigrationChange;
use holdfast_wire::placement::Placement;
use holdfast_wire::request::{Response, RootRefusal, RootRequest};
use tokio::time::{Instant, timeout_at};

use super::{SHARD, ShardCommand, format, join, quota};
use crate::custody::living_nodes_upgraded;
use crate::index::command::{Command, CommandOutcome, RootCommand};
use crate::node::Host;

/// One try to reach a shard's leader.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// What root's leader does one at a time.
#[derive(Default)]
pub(crate) struct RootLocks {
    /// Two deletions of a bucket could undo one another half.
    deleting: tokio::sync::Mutex<()>,
    /// Changes of buckets go beside each other, but one that depends on what a bucket is goes alone.
    bucket_changes: tokio::sync::RwLock<()>,
    pub(super) quotas: quota::QuotaRounds,
}

/// Answers one request to root.
pub async fn root(host: &Host, request: RootRequest, deadline: Instant) -> Result<Response, CallError> {
    // Before the first layout stands in the log there are no ids to give out.
    if host.group(GroupId::ROOT)?.index().cluster().is_none() {
        return Err(CallError::Unavailable { reason: "root is being founded".to_owned() });
    }
    match request {
        RootRequest::Bucket { name } => {
            fresh(host, deadline).await?;
            known(host, &name)
        }
        RootRequest::KnownBucket { name } => known(host, &name),
        RootRequest::Buckets => {
            fresh(host, deadline).await?;
            let buckets = host.group(GroupId::ROOT)?.index().buckets();
            let visible = buckets.iter().filter(|bucket| bucket.state != BucketState::Creating);
            Ok(Response::Buckets(visible.map(|bucket| (**bucket).clone()).collect()))
        }
        RootRequest::CreateBucket { request, name, owner, placement, tags, lock, documents } => {
            if documents.iter().any(|(kind, _)| *kind == Document::Elsewhere)
                && let Some(refused) = too_early(host)?
            {
                return Ok(refused);
            }
            let placement = match placement {
                Placement::RootDirectory if format::read_by_all(host).is_ok() => {
                    Placement::nested(host.layout().borrow().map.shards().count())
                }
                placement => placement,
            };
            let command = RootCommand::CreateBucket { name, owner, placement, tags, lock, documents };
            match propose(host, Some(request), command, deadline).await? {
                CommandOutcome::Bucket(bucket) => activate(host, bucket, deadline).await,
                outcome => respond(host, outcome),
            }
        }
        RootRequest::ChangeBucket { request, name, change } => {
            let quota = matches!(change, BucketChange::Quota(_));
            let command = RootCommand::ChangeBucket { name, change };
            let outcome = {
                let _beside_others = timeout_at(deadline, host.root_locks().bucket_changes.read())
                    .await
                    .map_err(|_| bucket_changes_wait())?;
                propose(host, Some(request), command, deadline).await?
            };
            if let CommandOutcome::Bucket(bucket) = &outcome {
                install_everywhere(host, bucket, deadline).await?;
                if quota && bucket.configuration.quota.is_some() {
                    quota::share_out(host, bucket.id, None, deadline).await?;
                }
            }
            respond(host, outcome)
        }
        RootRequest::ReplaceDocument { request, name, kind, from, to } => {
            let outcome = replace_document(host, request, name, (kind, from, to), deadline).await?;
            if let CommandOutcome::Bucket(bucket) = &outcome {
                install_everywhere(host, bucket, deadline).await?;
            }
            respond(host, outcome)
        }
        RootRequest::ShareQuota { bucket, group, need } => {
            let granted = quota::share_out(host, bucket, Some((group, need)), deadline).await?;
            Ok(if granted { Response::Done } else { Response::RootRefused(RootRefusal::QuotaExceeded) })
        }
        RootRequest::DeleteBucket { request, name } => delete_bucket(host, request, name, deadline).await,
        RootRequest::Join { request, node } => {
            let known = host.layout().borrow().nodes.iter().any(|known| known.id == node.id);
            if !known {
                Box::pin(join::check(host, &node, deadline)).await?;
            }
            let command = if known { RootCommand::UpdateNode { node } } else { RootCommand::Join { node } };
            let outcome = propose(host, Some(request), command, deadline).await?;
            respond(host, outcome)
        }
        RootRequest::Identities { known } => {
            fresh(host, deadline).await?;
            let identities = host.group(GroupId::ROOT)?.index().identities();
            let newer = (identities.version > known).then(|| Box::new((*identities).clone()));
            Ok(Response::Identities(newer))
        }
        RootRequest::ChangeIdentities { request, expect, changes } => {
            let command = RootCommand::ChangeIdentities { expect, changes };
            let outcome = propose(host, Some(request), command, deadline).await?;
            respond(host, outcome)
        }
        RootRequest::Remotes { known } => {
            fresh(host, deadline).await?;
            let remotes = host.group(GroupId::ROOT)?.index().remotes();
            let newer = (remotes.version > known).then(|| Box::new((*remotes).clone()));
            Ok(Response::Remotes(newer))
        }
        RootRequest::ChangeRemote { request, expect, name, remote } => {
            if let Some(refused) = too_early(host)? {
                return Ok(refused);
            }
            let command = RootCommand::ChangeRemote { expect, name, remote };
            let outcome = propose(host, Some(request), command, deadline).await?;
            respond(host, outcome)
        }
        RootRequest::Moves(bucket) => {
            fresh(host, deadline).await?;
            host.group(GroupId::ROOT)?.index().reader().moves(bucket).map(Response::Moves).map_err(super::unavailable)
        }
        RootRequest::ChangeMove(change) => {
            let concerns_shards = matches!(change, MigrationChange::Save(_));
            let outcome = propose(host, None, RootCommand::ChangeMove(change), deadline).await?;
            if let (CommandOutcome::Bucket(bucket), true) = (&outcome, concerns_shards) {
                install_everywhere(host, bucket, deadline).await?;
            }
            respond(host, outcome)
        }
        RootRequest::RemoveNode { request, node } => {
            living_nodes_upgraded(host).map_err(super::unavailable)?;
            let outcome = propose(host, Some(request), RootCommand::RemoveNode { node }, deadline).await?;
            respond(host, outcome)
        }
        RootRequest::DrainNode { request, node, drain } => {
            if drain {
                living_nodes_upgraded(host).map_err(super::unavailable)?;
            }
            let outcome = propose(host, Some(request), RootCommand::DrainNode { node, drain }, deadline).await?;
            respond(host, outcome)
        }
    }
}

/// Refuses what somebody who is connected could not read. Only root's leader can say that.
fn too_early(host: &Host) -> Result<Option<Response>, CallError> {
    let leads = host.group(GroupId::ROOT)?.leads();
    let older = format::read_by_all(host).err().filter(|_| leads);
    Ok(older.map(|older| Response::RootRefused(RootRefusal::Remote(RemoteRefusal::TooEarly(older.to_string())))))
}

fn known(host: &Host, name: &BucketName) -> Result<Response, CallError> {
    let bucket = host.group(GroupId::ROOT)?.index().bucket_named(name);
    // One that is being created does not exist yet; one that is being deleted still does.
    let visible = bucket.filter(|bucket| bucket.state != BucketState::Creating);
    Ok(visible.map_or(Response::RootRefused(RootRefusal::NoSuchBucket), |bucket| {
        Response::Bucket(Box::new((*bucket).clone()))
    }))
}

fn respond(host: &Host, outcome: CommandOutcome) -> Result<Response, CallError> {
    match outcome {
        CommandOutcome::Bucket(bucket) => Ok(Response::Bucket(Box::new(bucket))),
        CommandOutcome::RootRefused(refusal) => Ok(Response::RootRefused(refusal)),
        CommandOutcome::Joined { node } => Ok(Response::Joined { cluster: host.identity().cluster, node }),
        CommandOutcome::Done => Ok(Response::Done),
        CommandOutcome::None
        | CommandOutcome::Written(_)
        | CommandOutcome::BucketInstalled { .. }
        | CommandOutcome::Expired(_)
        | CommandOutcome::Shared { .. }
        | CommandOutcome::Round(_) => {
            Err(CallError::Malformed { reason: format!("the request id belongs to another request: {outcome}") })
        }
    }
}

async fn fresh(host: &Host, deadline: Instant) -> Result<(), CallError> {
    let group = host.group(GroupId::ROOT)?;
    let index = group.read_index(deadline).await?;
    group.wait_applied(index, deadline).await
}

/// Proposes a command of root's.
pub async fn propose(
    host: &Host,
    request: Option<RequestId>,
    command: RootCommand,
    deadline: Instant,
) -> Result<CommandOutcome, CallError> {
    let group = host.group(GroupId::ROOT)?;
    if !group.leads() {
        let leader = group.leader().filter(|leader| *leader != host.id());
        return Err(CallError::NotLeader { leader });
    }
    Ok(group.propose(request, Command::Root(command), AckMode::Majority, deadline).await?.outcome)
}

/// Replaces a document of a bucket if it is as the caller has read it, or already as it is to be: then the request is repeated. The log
/// has no such condition, for releases that do not know it have to apply what stands there. So it is decided here, while nothing else
/// changes a bucket.
async fn replace_document(
    host: &Host,
    request: RequestId,
    name: BucketName,
    (kind, from, to): (Document, Option<String>, Option<String>),
    deadline: Instant,
) -> Result<CommandOutcome, CallError> {
    let _alone =
        timeout_at(deadline, host.root_locks().bucket_changes.write()).await.map_err(|_| bucket_changes_wait())?;
    let group = host.group(GroupId::ROOT)?;
    let leadership = group.leadership()?;
    // Changes whose callers have given up may still be under way: they are applied before this, which changes nothing.
    propose(host, None, RootCommand::BeginRound, deadline).await?;
    let Some(bucket) = group.index().bucket_named(&name) else {
        return Ok(CommandOutcome::RootRefused(RootRefusal::NoSuchBucket));
    };
    if ![&from, &to].map(Option::as_deref).contains(&bucket.document(kind)) {
        return Ok(CommandOutcome::RootRefused(RootRefusal::Changed));
    }
    let command = Command::Root(RootCommand::ChangeBucket { name, change: BucketChange::Document(kind, to) });
    Ok(group.propose_in(leadership, Some(request), command, deadline).await?.outcome)
}

fn bucket_changes_wait() -> CallError {
    CallError::Unavailable { reason: "other changes of buckets are not done yet".to_owned() }
}

/// Makes a reserved bucket known to every shard, then visible.
pub async fn activate(host: &Host, bucket: Bucket, deadline: Instant) -> Result<Response, CallError> {
    let active = match bucket.state {
        BucketState::Creating => {
            // Writes to the copies are possible as soon as a shard has one, and nobody knows the id before root shows it.
            let copy = Bucket { state: BucketState::Active, ..bucket.clone() };
            install_everywhere(host, &copy, deadline).await?;
            propose(host, None, RootCommand::ActivateBucket { bucket: bucket.id }, deadline).await?
        }
        BucketState::Active | BucketState::Deleting => CommandOutcome::Bucket(bucket),
    };
    respond(host, active)
}

async fn delete_bucket(
    host: &Host,
    request: RequestId,
    name: BucketName,
    deadline: Instant,
) -> Result<Response, CallError> {
    let begun = propose(host, Some(request), RootCommand::BeginDeleteBucket { name: name.clone() }, deadline).await?;
    match begun {
        CommandOutcome::Bucket(bucket) => {
            // A repetition of the request gets the first outcome: look at what has become of the bucket since.
            let now = host.group(GroupId::ROOT)?.index().bucket_named(&name);
            match now {
                Some(now) if now.id == bucket.id && now.state == BucketState::Deleting => {
                    finish_delete(host, (*now).clone(), deadline).await
                }
                Some(now) if now.id == bucket.id => Ok(Response::RootRefused(RootRefusal::BucketNotEmpty)),
                _ => Ok(Response::Done),
            }
        }
        outcome => respond(host, outcome),
    }
}

/// Finishes the deletion of a bucket that is `Deleting` in root: it is frozen in every shard, found empty or not, and
/// removed or given back.
pub async fn finish_delete(host: &Host, bucket: Bucket, deadline: Instant) -> Result<Response, CallError> {
    let busy = || Ok(Response::RootRefused(RootRefusal::BucketBusy));
    let Ok(_one_at_a_time) = timeout_at(deadline, host.root_locks().deleting.lock()).await else { return busy() };
    match host.group(GroupId::ROOT)?.index().bucket_named(&bucket.name) {
        Some(now) if now.id == bucket.id && now.revision == bucket.revision => {}
        Some(now) if now.id == bucket.id => return Ok(Response::RootRefused(RootRefusal::BucketNotEmpty)),
        _ => return Ok(Response::Done),
    }
    let empty = install_everywhere(host, &bucket, deadline).await?;
    if !empty {
        let active = propose(host, None, RootCommand::AbandonDeleteBucket { bucket: bucket.id }, deadline).await?;
        if let CommandOutcome::Bucket(bucket) = &active {
            install_everywhere(host, bucket, deadline).await?;
        }
        return Ok(Response::RootRefused(RootRefusal::BucketNotEmpty));
    }
    // A shard gives up only a copy that is frozen.
    if !everywhere(host, &Command::RemoveBucket { bucket: bucket.id }, deadline).await? {
        return busy();
    }
    match propose(host, None, RootCommand::RemoveBucket { bucket: bucket.id }, deadline).await? {
        CommandOutcome::RootRefused(refusal) if refusal != RootRefusal::NoSuchBucket => {
            Ok(Response::RootRefused(refusal))
        }
        _ => Ok(Response::Done),
    }
}

/// Sets every shard's copy of a bucket; says whether it is empty in all of them.
pub async fn install_everywhere(host: &Host, bucket: &Bucket, deadline: Instant) -> Result<bool, CallError> {
    everywhere(host, &Command::InstallBucket(bucket.clone()), deadline).await
}

async fn everywhere(host: &Host, command: &Command, deadline: Instant) -> Result<bool, CallError> {
    let _all = host.tasks().splitting.all_shown(host, deadline).await?;
    let shards: Vec<GroupId> = host.layout().borrow().map.shards().map(|place| place.group).collect();
    let pushes = shards.into_iter().map(|shard| push(host, shard, command, deadline));
    let outcomes = futures::future::try_join_all(pushes).await?;
    Ok(outcomes.iter().all(|outcome| matches!(outcome, CommandOutcome::BucketInstalled { empty: true })))
}

/// Has a shard's leader propose `command`, trying again as leaders change. The command must bear repetition.
pub async fn push(
    host: &Host,
    group: GroupId,
    command: &Command,
    deadline: Instant,
) -> Result<CommandOutcome, CallError> {
    let propose = |leader: Arc<NodeLink>, within| async move {
        let command = command.clone();
        if !leader.local {
            return host.ask_peer(leader.node, SHARD, &ShardCommand { group, command }, within).await;
        }
        Ok(host.group(group)?.propose(None, command, AckMode::Majority, Instant::now() + within).await?.outcome)
    };
    host.router().at_leader(group, ATTEMPT_TIMEOUT, deadline, propose).await.map_err(|error| {
        tracing::info!(%group, %error, "a shard could not be told in time");
        // Root or other shards may have done their part.
        CallError::Unknown { reason: format!("group {group}: {error}") }
    })
}
