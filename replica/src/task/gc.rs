//! Reclaims blobs that no entry names any more, after a grace: those that the index put into its trash, and orphans of
//! uploads that were never committed. Leaders also have the index forget old trash and finished uploads, and let go of
//! objects that could have been brought back for long enough.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::try_join_all;
use holdfast_wire::bucket::AckMode;
use holdfast_wire::id::{BlobId, GroupId, RequestId};
use tokio::time::{Instant, sleep, sleep_until};

use super::leader_transfer::is_full;
use super::orphans::Orphans;
use crate::custody::DeletionProof;
use crate::group::RaftGroup;
use crate::index::command::Command;
use crate::node::Host;

/// Orphans are looked for in every so many rounds.
const ORPHANS_INTERVAL: u64 = 20;
/// Trash rows are kept so long for nodes that are away; later, their copies are orphans.
const TRASH_MS: u64 = 24 * 3600 * 1000;
/// The grace while the disk is nearly full: a reader that opens its blob later than that asks another time.
const GRACE_WHEN_FULL_MS: u64 = 5_000;
/// The interval while a disk is full, and at which that is checked: a client who deletes objects is waiting for the space.
const INTERVAL_WHEN_FULL: Duration = Duration::from_secs(2);
/// A disk is treated as full for this long after it last was. The first deletions free only enough for a few writes.
const FULL_STATE_TTL: Duration = Duration::from_secs(30);
/// The trash is gone through from its beginning in every so many rounds (clocks of leaders differ); in between only
/// what is new.
const ROUNDS_PER_RESCAN: u64 = 240;
/// Rows and files looked at in one go.
const PAGE: usize = 1000;
/// Commands that are proposed together to displace stale requests, 64 each.
const DISPLACING_COMMANDS: usize = 32;

/// What can be brought back takes this part of the disk at most, one of so many: beyond, the oldest goes first.
const UNDELETE_DISK_DIVISOR: u64 = 20;
/// Between two commands of one look: clients go first.
const PAUSE: Duration = Duration::from_millis(20);
/// How long one look may propose commands that let go of objects.
const PURGE_TIME_BUDGET: Duration = Duration::from_secs(10);

/// What was reclaimed since the start.
#[derive(Debug, Default)]
pub struct GcStats {
    forgotten: AtomicU64,
    trash: AtomicU64,
    orphans: AtomicU64,
}

impl GcStats {
    /// Objects that cannot be brought back any more.
    pub fn forgotten(&self) -> u64 {
        self.forgotten.load(Ordering::Relaxed)
    }

    /// Blobs removed that nothing named any more.
    pub fn trash(&self) -> u64 {
        self.trash.load(Ordering::Relaxed)
    }

    /// Blobs removed that nothing ever named.
    pub fn orphans(&self) -> u64 {
        self.orphans.load(Ordering::Relaxed)
    }
}

/// How far into the trash of each group everything is removed from this node.
type TrashCursors = HashMap<GroupId, (u64, BlobId)>;

/// Reclaims for ever.
pub async fn run(host: Arc<Host>) {
    let mut round = 0u64;
    let mut emptied = TrashCursors::new();
    let mut orphans: HashMap<GroupId, Orphans> = HashMap::new();
    let mut last_full: Option<Instant> = None;
    loop {
        let due = Instant::now() + host.config().gc_every;
        let full = loop {
            sleep_until(due.min(Instant::now() + INTERVAL_WHEN_FULL)).await;
            last_full = host.is_full().then(Instant::now).or(last_full);
            let full = last_full.is_some_and(|at| at.elapsed() < FULL_STATE_TTL);
            if full || Instant::now() >= due || host.groups().iter().any(|it| it.leads() && a_member_is_full(&host, it))
            {
                break full;
            }
        };
        round += 1;
        if round.is_multiple_of(ROUNDS_PER_RESCAN) {
            emptied.clear();
        }
        if host.tasks().hold.lasts() && host.blobs().check_space().is_ok() || !host.knows_the_time() {
            continue;
        }
        orphans.retain(|group, _| host.group(*group).is_ok());
        for group in host.groups() {
            if group.leads()
                && let Err(error) = forget(&host, &group, full).await
            {
                tracing::debug!(group = %group.id(), error, "objects that are gone stay for longer");
            }
            if let Err(error) = empty_trash(&host, &group, &mut emptied, full).await {
                tracing::warn!(group = %group.id(), error, "the trash was not emptied");
            }
            let search = round.is_multiple_of(ORPHANS_INTERVAL);
            let count = &host.tasks().collected.orphans;
            if let Err(error) = orphans.entry(group.id()).or_default().collect(&host, &group, search, count).await {
                tracing::warn!(group = %group.id(), error, "failed to remove orphaned blobs; will retry");
            }
            if group.leads()
                && let Err(error) = remove_old_records(&host, &group).await
            {
                tracing::debug!(group = %group.id(), error, "failed to remove old records; will retry");
            }
        }
    }
}

/// Lets go of objects that have been gone for longer than they are kept; of the oldest where all that is kept takes more
/// than its part of the disk; and of all of them where a member's disk is nearly full: whoever deletes there needs the
/// room.
async fn forget(host: &Host, group: &RaftGroup, full: bool) -> Result<(), String> {
    let full = full || a_member_is_full(host, group);
    let grace = if full { 0 } else { host.config().undelete.as_millis() as u64 };
    let overdue_ms = host.now_ms().saturating_sub(grace);
    let most = host.blobs().disk_total() / UNDELETE_DISK_DIVISOR / host.groups().len().max(1) as u64;
    let until = Instant::now() + PURGE_TIME_BUDGET;
    while Instant::now() < until {
        let (kept, reader) = (group.index().kept(), group.index().reader());
        let crowding = match kept.bytes.saturating_sub(most) {
            0 => None,
            excess => reader.crowding(excess).map_err(|error| error.to_string())?,
        };
        let before_ms = crowding.unwrap_or(0).max(overdue_ms);
        let Some(before_ms) = reader.forget_batch(before_ms).map_err(|error| error.to_string())? else { break };
        let deadline = Instant::now() + Duration::from_secs(5);
        let forgotten = group.propose(None, Command::Forget { before_ms }, AckMode::Majority, deadline).await;
        forgotten.map_err(|error| error.to_string())?;
        let gone = kept.objects.saturating_sub(group.index().kept().objects);
        host.tasks().collected.forgotten.fetch_add(gone, Ordering::Relaxed);
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Removes the records of old trash, completed uploads and requests. An idle group proposes nothing, so that it stays quiescent.
async fn remove_old_records(host: &Host, group: &RaftGroup) -> Result<(), String> {
    let (until, before_ms) = (Instant::now() + PURGE_TIME_BUDGET, host.now_ms().saturating_sub(TRASH_MS));
    // With an id, because only a request displaces stale ones.
    let collect = |_| {
        let request = RequestId(host.seams().random.next_u128());
        group.propose(Some(request), Command::Collect { before_ms }, AckMode::Majority, until + Duration::from_secs(5))
    };
    while Instant::now() < until {
        let commands = match group.index().reader().is_collectable(before_ms).map_err(|error| error.to_string())? {
            true => 1,
            false if group.index().has_stale_requests(host.now_ms()) => DISPLACING_COMMANDS,
            false => break,
        };
        try_join_all((0..commands).map(collect)).await.map_err(|error| error.to_string())?;
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Whether another member has told that its disk is as full as the blob store lets it become.
fn a_member_is_full(host: &Host, group: &RaftGroup) -> bool {
    // A node that is down frees no space, whatever it said last.
    group.status().voters.into_iter().filter_map(|voter| host.peer(voter)).any(|heard| is_full(host, &heard.load))
}

async fn empty_trash(host: &Host, group: &RaftGroup, emptied: &mut TrashCursors, full: bool) -> Result<(), String> {
    let mut grace = host.config().gc_grace.as_millis() as u64;
    if full {
        grace = grace.min(GRACE_WHEN_FULL_MS);
    }
    let before = host.now_ms().saturating_sub(grace);
    loop {
        let after = emptied.get(&group.id()).copied();
        let trash = group.index().trash(after, before, PAGE).map_err(|error| error.to_string())?;
        if trash.is_empty() {
            return Ok(());
        }
        let blobs: Vec<BlobId> = trash.iter().map(|(_, blob)| *blob).collect();
        let proof = DeletionProof::unreferenced(host, group, &blobs).await.map_err(|error| error.to_string())?;
        // The proof keeps the order. It leaves out what a write is about to name again, and the next round resumes there.
        let proven = proof.blobs().unwrap_or_default();
        let done = blobs.iter().zip(proven).take_while(|(blob, proven)| blob == proven).count();
        host.blobs().delete(proof).await.map_err(|error| error.to_string())?;
        host.tasks().collected.trash.fetch_add(done as u64, Ordering::Relaxed);
        emptied.extend(trash[..done].last().map(|last| (group.id(), *last)));
        if done < trash.len() {
            return Ok(());
        }
    }
}
