//! Turns the fragments of an upload back into copies, when it cannot be committed as coded.
//!
//! Any majority's fragments rebuild the blob. A copy is as good as any fragment, so a node needs no read index for
//! this, and it does no harm if a coded write of the blob is committed after all.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{join_all, ready};
use holdfast_fragments::progress::{self, ProgressReport};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::race::Race;
use holdfast_wire::transport::{Client, PeerTarget};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::{Erasure, assemble};
use crate::blob::peer::FetchError;
use crate::blob::{BlobClaim, BlobError, BlobForm, BlobProgress, BlobStore};
use crate::custody::fetch;
use crate::custody::unreduced::UnreducedCopies;
use crate::custody::{Custody, holders, share};
use crate::group::quorum::is_quorum;
use crate::member::Member;
use crate::protocol::{BlobQuery, RESTORE, RestoreRequest};

/// The number of blobs that a node assembles at a time.
const PARALLEL: usize = 8;
/// So many of them may be longer than [`LONG_LEN`] bytes, so that short blobs do not wait for minutes.
const LONG_PARALLEL: usize = 6;
const LONG_LEN: u64 = 64 << 20;
/// How long a node waits for another writer of the blob, such as an upload that was dropped.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(3);
const CLAIM_INTERVAL: Duration = Duration::from_millis(50);
/// Well below the duration of a pin.
const PIN_INTERVAL: Duration = Duration::from_secs(5);
const PIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The copies that this node is restoring. They outlive the requests, so that a retry finds them further along.
pub(super) struct Restorations {
    running: Mutex<BTreeMap<(GroupId, BlobId), RunningRestoration>>,
    turns: Arc<Semaphore>,
    long_turns: Arc<Semaphore>,
}

impl Default for Restorations {
    fn default() -> Self {
        Self {
            running: Mutex::default(),
            turns: Arc::new(Semaphore::new(PARALLEL)),
            long_turns: Arc::new(Semaphore::new(LONG_PARALLEL)),
        }
    }
}

struct RunningRestoration {
    /// Cancelled when the task ends, with or without success.
    ended: CancellationToken,
    /// Set before `ended` if the task has failed because the disk is full.
    is_full: Arc<AtomicBool>,
    _task: AbortOnDropHandle<()>,
}

/// Makes `nodes` restore copies of a blob of `len` bytes, and returns those that have a synced and pinned one. It
/// returns as soon as these are a majority of the voters. The others go on, also after `deadline`. A node that stays
/// down is not waited for.
///
/// # Errors
/// [`CallError::NoSpace`] if no majority has restored a copy and a disk is full, as in an upload of copies.
pub async fn copies(
    erasure: &Erasure,
    blob: BlobQuery,
    len: u64,
    nodes: &[NodeId],
    deadline: Instant,
) -> Result<Vec<NodeId>, CallError> {
    let custody = &*erasure.custody;
    let (request, began) = (RestoreRequest { blob, len }, Instant::now());
    let within = deadline.saturating_duration_since(began);
    let ask = |node: NodeId| async move {
        let restored = tokio::select! {
            biased;
            response = custody.member.call_bounded(node, RESTORE, &request, within) => response,
            () = custody.member.until_down(node), if node != custody.member.id() => Ok(false),
        };
        (node, restored)
    };
    let sets = custody.member.group(blob.group).map(|group| group.voter_sets()).unwrap_or_default();
    let mut asked: Race<'_, _> = nodes.iter().copied().map(ask).collect();
    let (mut restored, mut is_full) = (Vec::new(), false);
    while !is_quorum(&sets, &restored)
        && let Some((node, response)) = asked.next().await
    {
        is_full |= response == Err(CallError::NoSpace);
        restored.extend((response == Ok(true)).then_some(node));
    }
    drop(asked);
    if is_full && !is_quorum(&sets, &restored) {
        return Err(CallError::NoSpace);
    }
    if began.elapsed() < PIN_INTERVAL || !is_quorum(&sets, &restored) {
        return Ok(restored);
    }
    // The pin of the first to finish may be about to expire.
    let within = custody.member.view().with_queue_time(blob.group, PIN_TIMEOUT).min(PIN_INTERVAL);
    let pinned = join_all(restored.iter().map(|node| holders::held_by(custody, *node, blob, within))).await;
    Ok(restored.into_iter().zip(pinned).filter(|(_, held)| *held == Some(len)).map(|(node, _)| node).collect())
}

/// Handles [`RESTORE`].
pub async fn respond(erasure: &Erasure, request: RestoreRequest) -> Result<bool, CallError> {
    if has_copy(&erasure.custody, request).await {
        return Ok(true);
    }
    let (ended, is_full) = start(erasure, request);
    ended.cancelled().await;
    if is_full.load(Ordering::Acquire) {
        return Err(CallError::NoSpace);
    }
    Ok(has_copy(&erasure.custody, request).await)
}

async fn has_copy(custody: &Custody, RestoreRequest { blob, len }: RestoreRequest) -> bool {
    holders::holds(custody, blob).await == Ok(Some(len))
}

/// Starts restoring a copy, unless that is under way. Returns [`RunningRestoration::ended`] and
/// [`RunningRestoration::is_full`].
fn start(
    Erasure { custody, restorations, .. }: &Erasure,
    RestoreRequest { blob: BlobQuery { group, blob }, len }: RestoreRequest,
) -> (CancellationToken, Arc<AtomicBool>) {
    let restoration = Restoration {
        store: custody.blobs.clone(),
        client: custody.member.client().clone(),
        sources: fetch::sources(custody, BlobQuery { group, blob }),
        member: Arc::downgrade(&custody.member),
        unreduced: custody.unreduced.clone(),
        turns: restorations.turns.clone(),
        long_turns: restorations.long_turns.clone(),
        is_full: Arc::default(),
        progress: custody.blobs.track(blob),
        group,
        blob,
        len,
    };
    let mut running = restorations.running.lock();
    running.retain(|_, running| !running.ended.is_cancelled());
    let spawn = || {
        let (ended, is_full) = (CancellationToken::new(), restoration.is_full.clone());
        let guard = ended.clone().drop_guard();
        let task = tokio::spawn(async move {
            restoration.run().await;
            drop(guard);
        });
        RunningRestoration { ended, is_full, _task: AbortOnDropHandle::new(task) }
    };
    let RunningRestoration { ended, is_full, .. } = running.entry((group, blob)).or_insert_with(spawn);
    (ended.clone(), is_full.clone())
}

struct Restoration {
    store: BlobStore,
    client: Client,
    sources: Vec<PeerTarget>,
    /// The reference is weak, because the task must not keep a stopped node's groups open.
    member: Weak<Member>,
    unreduced: Arc<UnreducedCopies>,
    turns: Arc<Semaphore>,
    long_turns: Arc<Semaphore>,
    is_full: Arc<AtomicBool>,
    progress: Arc<BlobProgress>,
    group: GroupId,
    blob: BlobId,
    len: u64,
}

impl Restoration {
    async fn run(&self) {
        let (group, blob) = (self.group, self.blob);
        let pinned = async {
            while self.store.pin(group, blob) {
                sleep(PIN_INTERVAL).await;
            }
        };
        let written = tokio::select! {
            biased;
            () = pinned => Err("the blob is being deleted".to_owned()),
            written = self.write_in_turn() => {
                let is_full = matches!(written, Err(FetchError::Store(BlobError::NoSpace)));
                self.is_full.store(is_full, Ordering::Release);
                written.map_err(|error| error.to_string())
            }
        };
        match written {
            // An earlier attempt of the write was committed as coded, and repair may have looked at the file already.
            Ok(()) if self.is_coded() => self.unreduced.add(group, blob, self.len),
            Ok(()) => tracing::debug!(%group, %blob, "restored a copy of an uploaded blob"),
            Err(error) => tracing::debug!(%group, %blob, error, "failed to restore a copy of an uploaded blob"),
        }
    }

    async fn write_in_turn(&self) -> Result<(), FetchError> {
        let _long_turn = if self.len > LONG_LEN { self.wait_for_turn(&self.long_turns).await } else { None };
        let _turn = self.wait_for_turn(&self.turns).await;

        let delay = || Some(self.member.upgrade()?.view().group_delay(self.group, Instant::now()).unwrap_or_default());
        let stalled = progress::stalled(|| self.progress.advanced(), delay, || ready(ProgressReport::Unanswered));
        tokio::select! {
            biased;
            written = self.write() => written,
            error = stalled => Err(error.into()),
        }
    }

    /// The wait counts as progress: turns are taken in order, and each of those ahead advances or ends.
    async fn wait_for_turn<'a>(&self, turns: &'a Semaphore) -> Option<SemaphorePermit<'a>> {
        let mut turn = pin!(turns.acquire());
        loop {
            if let Ok(turn) = timeout_at(Instant::now() + PIN_INTERVAL, &mut turn).await {
                return turn.ok();
            }
            self.progress.advance();
        }
    }

    async fn write(&self) -> Result<(), FetchError> {
        let claim = self.claim().await?;
        if matches!(self.store.open_blob(self.group, self.blob).await, Ok(Some(_))) {
            return Ok(());
        }
        let mut content = assemble::content(&self.store, &self.client, &self.sources, self.group, self.blob).await?;
        if content.len != self.len {
            return Err(CallError::Malformed { reason: "the blob has an unexpected length".to_owned() }.into());
        }
        content.bytes = self.progress.counting(content.bytes);
        claim.write(BlobForm::Copy, content).await.map_err(FetchError::of_write)
    }

    async fn claim(&self) -> Result<BlobClaim, BlobError> {
        let deadline = Instant::now() + CLAIM_TIMEOUT;
        loop {
            let claim = self.store.claim(self.group, self.blob);
            if claim.is_ok() || Instant::now() >= deadline {
                return claim;
            }
            sleep(CLAIM_INTERVAL).await;
        }
    }

    fn is_coded(&self) -> bool {
        let group = self.member.upgrade().and_then(|member| member.group(self.group).ok());
        group.is_some_and(|group| share::is_coded(&group, self.blob))
    }
}
