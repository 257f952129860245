//! Splits shards. Every member brings its rows to where they will belong ([`prepare`]); root's leader says when, and shows the new
//! shard to everybody ([`run`]). What is under way stands in root's log, so that the next leader goes on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::membership::NodeLink;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::RootRefusal;
use holdfast_wire::split::{MIDDLE, PREPARED, Prepared, Split, SplitPoint, SplitProgress, SplitRefusal, SplitRequest};
use parking_lot::Mutex;
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::per_group::each_group;
use crate::custody::{self, DeletionProof};
use crate::group::RaftGroup;
use crate::index::command::{Command, CommandOutcome, RootCommand};
use crate::index::{ActiveSplit, middle as middle_of};
use crate::node::Host;
use crate::service::{format, root as service};

/// Between looks whether there is something to split.
const INTERVAL: Duration = Duration::from_millis(500);
/// The same while there is, and between views of a shard that is ready.
const ACTIVE_INTERVAL: Duration = Duration::from_millis(50);
/// After something went wrong.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Preparing rests so many times as long as it works: clients go first.
const PAUSE_FACTOR: u32 = 3;
/// Blobs that get their second name together.
const LINK_BATCH_SIZE: usize = 4096;
/// A split that does not come nearer for so long is given up.
const STALL_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 8 } else { 600 });
const TIMEOUT: Duration = Duration::from_secs(5);
/// Looking for the middle of a shard reads all its keys.
const SPLIT_POINT_TIMEOUT: Duration = Duration::from_secs(60);

/// What a node knows of splits.
#[derive(Default)]
pub struct Splitting {
    prepared: Mutex<BTreeMap<GroupId, (Split, Prepared)>>,
    /// As root's leader last heard.
    progress: Mutex<Option<SplitProgress>>,
    /// Held for reading by whoever speaks to all shards, for writing while there is one more of them than the map shows.
    shards: RwLock<()>,
}

impl Splitting {
    /// How far this node has come with a split.
    pub fn prepared(&self, host: &Host, split: Split) -> Prepared {
        let found = self.prepared.lock().get(&split.parent).filter(|(known, _)| *known == split).copied();
        let (_, prepared) = found.unwrap_or((split, Prepared::default()));
        Prepared { held: host.tasks().hold.lasts(), ..prepared }
    }

    /// How far the split is that is under way, if this node leads root.
    pub fn progress(&self, host: &Host) -> Option<SplitProgress> {
        let ActiveSplit { split, .. } = host.group(GroupId::ROOT).ok()?.index().split_under_way()?;
        let heard = self.progress.lock().clone().filter(|progress| progress.split == split);
        Some(heard.unwrap_or(SplitProgress { split, rows: 0, waits_for: Vec::new() }))
    }

    /// Until this is dropped the map shows all shards.
    pub async fn all_shown(&self, host: &Host, deadline: Instant) -> Result<RwLockReadGuard<'_, ()>, CallError> {
        let late = || CallError::Unavailable { reason: "a shard is being split".to_owned() };
        loop {
            let guard = timeout_at(deadline, self.shards.read()).await.map_err(|_| late())?;
            // One that an earlier leader has begun is ended first.
            if host.group(GroupId::ROOT)?.index().split_under_way().is_none_or(|under_way| under_way.round == 0) {
                return Ok(guard);
            }
            drop(guard);
            if Instant::now() >= deadline {
                return Err(late());
            }
            sleep(ACTIVE_INTERVAL / 5).await;
        }
    }
}

/// Gets the shards of this node ready that are to be split.
pub async fn prepare(host: Arc<Host>) {
    each_group(&host, INTERVAL, async |group| {
        let Some(split) = group.index().planned() else { return };
        if let Err(error) = prepare_one(&host, &group, split).await {
            tracing::warn!(group = %group.id(), error, "a shard does not get ready to be split");
            sleep(RETRY_DELAY).await;
        }
        host.tasks().splitting.prepared.lock().remove(&group.id());
    })
    .await;
}

async fn prepare_one(host: &Host, group: &RaftGroup, split: Split) -> Result<(), String> {
    let (mut blobs, mut flushed) = (Vec::new(), false);
    while group.index().planned() == Some(split) {
        host.blobs().check_space().map_err(|error| error.to_string())?;
        let began = Instant::now();
        // Rows and bodies may have to come from the disk.
        let index = group.index().clone();
        let prepared = host.tasks().lane.run(move || index.prepare()).await;
        let Some(prepared) = prepared.map_err(|error| error.to_string())? else { break };
        blobs.append(&mut group.index().to_be_shared());
        if blobs.len() >= LINK_BATCH_SIZE || prepared.ready && !blobs.is_empty() {
            let together = std::mem::take(&mut blobs);
            host.blobs().share(split.child, together).await.map_err(|error| error.to_string())?;
        }
        if prepared.ready && !std::mem::replace(&mut flushed, true) {
            // The split waits for the disk, and clients with it: the copies go there beforehand.
            let index = group.index().clone();
            host.tasks().lane.run(move || index.persist()).await.map_err(|error| error.to_string())?;
        }
        host.tasks().splitting.prepared.lock().insert(split.parent, (split, prepared));
        match group.index().is_catching_up() {
            true => yield_now().await,
            false => sleep(if prepared.ready { ACTIVE_INTERVAL } else { PAUSE_FACTOR * began.elapsed() }).await,
        }
    }
    if group.index().lineage().child == Some(split.child) {
        return host.blobs().share(split.child, blobs).await.map_err(|error| error.to_string());
    }
    if let Some(proof) = DeletionProof::split_abandoned(host, group, split) {
        tracing::info!(group = %group.id(), "the shard is not split after all");
        host.blobs().delete(proof).await.map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// The point that divides a shard of this node best.
pub async fn middle(host: &Host, group: GroupId) -> Result<Option<SplitPoint>, CallError> {
    let reader = host.group(group)?.index().reader();
    let found = host.tasks().lane.run(move || middle_of(&reader)).await;
    found.map_err(|error| CallError::Unavailable { reason: error.to_string() })
}

/// Has a shard split, or says what would come of that, if this node leads root.
pub async fn order(host: &Host, order: SplitRequest) -> Result<Result<(Split, SplitPoint), SplitRefusal>, CallError> {
    let (root, group) = (host.group(GroupId::ROOT)?, order.shard);
    if !root.leads() {
        return Err(CallError::NotLeader { leader: host.leader_of(GroupId::ROOT) });
    }
    if let Err(older) = format::read_by_all(host) {
        return Ok(Err(SplitRefusal::TooEarly(older.to_string())));
    }
    if let Err(pending) = custody::all_nodes_upgraded(host) {
        return Ok(Err(SplitRefusal::TooEarly(pending.to_string())));
    }
    if host.layout().borrow().map.group(group).is_none_or(|place| place.range.is_none()) {
        return Ok(Err(SplitRefusal::NoSuchShard(group)));
    }
    if let Some(ActiveSplit { split, .. }) = root.index().split_under_way() {
        return Ok(Err(SplitRefusal::UnderWay(split.parent)));
    }
    // The leader: another member may be empty still, or not have applied the last split.
    let look = |leader: Arc<NodeLink>, within| async move {
        match leader.local {
            true => middle(host, group).await,
            false => host.ask_peer(leader.node, MIDDLE, &group, within).await,
        }
    };
    let found = host.router().at_leader(group, SPLIT_POINT_TIMEOUT, Instant::now() + SPLIT_POINT_TIMEOUT, look).await;
    let found = found.map_err(|error| CallError::Unavailable { reason: format!("shard {group}: {error}") })?;
    let Some(middle @ SplitPoint { at, .. }) = found else { return Ok(Err(SplitRefusal::Indivisible(group))) };
    if order.dry_run {
        return Ok(Ok((Split { parent: group, child: root.index().next_shard(), at }, middle)));
    }
    match service::propose(host, None, RootCommand::PlanSplit { group, at }, Instant::now() + TIMEOUT).await? {
        CommandOutcome::RootRefused(RootRefusal::Split(refusal)) => Ok(Err(refusal)),
        _ => match root.index().split_under_way() {
            Some(ActiveSplit { split, .. }) if split.parent == group => Ok(Ok((split, middle))),
            _ => Err(CallError::Unknown { reason: "root has gone on meanwhile".to_owned() }),
        },
    }
}

/// Carries out what root has decided, while this node leads it.
pub async fn run(host: Arc<Host>) {
    let mut came: Option<(SplitProgress, Instant)> = None;
    loop {
        let root = host.group(GroupId::ROOT).ok().filter(|root| root.leads());
        let under_way = root.and_then(|root| root.index().split_under_way());
        let Some((under_way, progress)) = under_way.zip(host.tasks().splitting.progress(&host)) else {
            came = None;
            sleep(INTERVAL).await;
            continue;
        };
        let child = under_way.split.child;
        if came.as_ref().is_none_or(|(known, _)| *known != progress) {
            came = Some((progress, Instant::now()));
        }
        let stands = came.as_ref().is_some_and(|(_, since)| since.elapsed() > STALL_TIMEOUT);
        match timeout(TIMEOUT, go_on(&host, under_way, stands)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%child, %error, "a split has to wait"),
            Err(_) => tracing::info!(%child, "a split does not go on yet"),
        }
        sleep(ACTIVE_INTERVAL).await;
    }
}

async fn go_on(host: &Host, ActiveSplit { split, round }: ActiveSplit, give_up: bool) -> Result<(), CallError> {
    let Split { parent, child, .. } = split;
    let deadline = Instant::now() + TIMEOUT;
    if round > 0 {
        let _alone = host.tasks().splitting.shards.write().await;
        return cut(host, split, deadline).await;
    }
    let planned = service::push(host, parent, &Command::PlanSplit(split), deadline).await?;
    if give_up || planned == CommandOutcome::None {
        tracing::info!(%parent, %child, "the shard stays as it is");
        service::push(host, parent, &Command::DropSplit { child }, deadline).await?;
        return service::propose(host, None, RootCommand::DropSplit { child }, deadline).await.map(drop);
    }
    let voters = voters_of(host, parent);
    let alive = voters.iter().filter(|voter| **voter == host.id() || host.peer(**voter).is_some());
    let asked = alive.map(|voter| async move {
        match *voter == host.id() {
            true => Ok((*voter, host.tasks().splitting.prepared(host, split))),
            false => {
                host.ask_peer(*voter, PREPARED, &split, TIMEOUT).await.map(|prepared: Prepared| (*voter, prepared))
            }
        }
    });
    let answers = join_all(asked).await.into_iter().collect::<Result<Vec<_>, _>>()?;
    let ready: Vec<NodeId> = answers.iter().filter(|(_, how)| how.ready && !how.held).map(|(node, _)| *node).collect();
    let rows = answers.iter().map(|(_, how)| how.rows).min().unwrap_or_default();
    let waits_for = answers.iter().filter(|(node, _)| !ready.contains(node)).map(|(node, _)| *node).collect();
    *host.tasks().splitting.progress.lock() = Some(SplitProgress { split, rows, waits_for });
    if ready.len() < answers.len() || !is_majority(&voters, &ready) {
        return Ok(());
    }
    // From here on nobody speaks to all shards before the map shows the new one.
    let _alone = host.tasks().splitting.shards.write().await;
    service::propose(host, None, RootCommand::CutSplit { child }, deadline).await?;
    cut(host, split, deadline).await
}

/// Who votes in a group by its leader's word; nobody while none is known. The map tells only where the group is to move.
fn voters_of(host: &Host, group: GroupId) -> Vec<NodeId> {
    let view = host.heard();
    let status = view.leader(group).and_then(|leader| view.node(leader.node)?.status(group));
    status.map(|status| status.voters.clone()).unwrap_or_default()
}

fn is_majority(voters: &[NodeId], some: &[NodeId]) -> bool {
    2 * voters.iter().filter(|voter| some.contains(voter)).count() > voters.len()
}

/// Splits the shard, and shows that to everybody once a majority has both halves.
async fn cut(host: &Host, split: Split, deadline: Instant) -> Result<(), CallError> {
    let Split { parent, child, .. } = split;
    let root = host.group(GroupId::ROOT)?;
    let Some(ActiveSplit { round: round @ 1.., .. }) = root.index().split_under_way() else { return Ok(()) };
    let began = Instant::now();
    if service::push(host, parent, &Command::Split { child, round }, deadline).await? != CommandOutcome::Done {
        return Err(CallError::Unavailable { reason: format!("shard {parent} does not know that it is to be split") });
    }
    loop {
        let mut born = host.peers_in(child);
        born.extend(host.group(child).is_ok().then_some(host.id()));
        if is_majority(&voters_of(host, child), &born) {
            break;
        }
        if Instant::now() >= deadline {
            return Err(CallError::Unavailable { reason: format!("shard {child} has no majority yet") });
        }
        sleep(Duration::from_millis(1)).await;
    }
    service::propose(host, None, RootCommand::EndSplit { child }, deadline).await?;
    tracing::info!(%parent, %child, ms = began.elapsed().as_millis() as u64, "a shard was split");
    Ok(())
}
