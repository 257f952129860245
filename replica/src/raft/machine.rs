//! openraft's state machine over our [`Index`].

use std::io;
use std::pin::pin;
use std::sync::Arc;

use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use holdfast_wire::histogram::Histogram;
use openraft::EntryPayload;
use openraft::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::log::LogStore;
use super::read_ahead::ReadAhead;
use super::types::{self, LogId, MemberSets, StoredMembership, Types};
use crate::file::{Lane, blocking};
use crate::index::command::Envelope;
use crate::index::{Applied, CommittedEntry, Effects, Index, IndexSnapshot, Installer, Lookup};

/// A [`Window`] ends once it has this many entries or lookups.
const WINDOW_SIZE: usize = 64;

/// One group's Raft.
pub type Raft = openraft::Raft<Types, Machine>;

/// The content of a snapshot: a frozen view to send, or received rows that are not yet active.
pub enum SnapshotData {
    /// A view of this node's own index.
    Frozen(IndexSnapshot),
    /// Rows received from the leader, staged in the engine next to the active ones.
    Received(Box<Installer>),
}

/// Called with the log index of an applied entry and its effects outside the index.
pub type OnEffects = Arc<dyn Fn(u64, Effects) + Send + Sync>;

/// Consecutive entries whose rows are read ahead together.
#[derive(Default)]
struct Window {
    entries: Vec<EntryResponder<Types>>,
    lookups: Vec<Lookup>,
}

/// One group's state machine.
pub struct Machine {
    index: Index,
    log: LogStore,
    read_ahead: Arc<ReadAhead>,
    applied: watch::Sender<u64>,
    on_effects: OnEffects,
    syncs: Lane,
    apply_times: Arc<Histogram>,
}

impl Machine {
    /// Creates the state machine over the index of `read_ahead`. `applied` follows the applied log index, and the commit
    /// tracker of `log` is updated before it. Disk syncs run on `syncs`.
    pub fn new(
        log: LogStore,
        read_ahead: Arc<ReadAhead>,
        applied: watch::Sender<u64>,
        on_effects: OnEffects,
        syncs: Lane,
        apply_times: Arc<Histogram>,
    ) -> Self {
        let index = read_ahead.index().clone();
        Self { index, log, read_ahead, applied, on_effects, syncs, apply_times }
    }

    /// Collects `first` and the entries that are ready behind it.
    fn window<S>(&self, first: EntryResponder<Types>, others: &mut S) -> io::Result<Window>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin,
    {
        let mut window = Window::default();
        let mut next = Some(first);
        while let Some(entry) = next.take() {
            if let Some(Ok(envelope)) = command_of(&entry).map(Envelope::decode) {
                window.lookups.extend(self.index.lookups(&envelope.command, envelope.now_ms));
            }
            window.entries.push(entry);

            if window.entries.len().max(window.lookups.len()) < WINDOW_SIZE {
                next = others.next().now_or_never().flatten().transpose()?;
            }
        }
        Ok(window)
    }

    async fn apply_window(&self, window: Window) -> io::Result<()> {
        let is_cold = self.read_ahead.before_apply(window.lookups).await;
        for entry in window.entries {
            // A batch may read many rows that were not predicted.
            let may_wait = is_cold && command_of(&entry).is_some_and(Envelope::is_batch);
            self.apply_entry(entry, may_wait).await?;
        }
        Ok(())
    }

    /// With `may_wait`, the thread hands its other tasks over first.
    async fn apply_entry(&self, (entry, responder): EntryResponder<Types>, may_wait: bool) -> io::Result<()> {
        let position = types::position(&entry.log_id);
        let what = match &entry.payload {
            EntryPayload::Blank => CommittedEntry::Blank,
            EntryPayload::Normal(proposal) => CommittedEntry::Command(&proposal.0),
            EntryPayload::Membership(membership) => {
                CommittedEntry::Membership(types::members(Some(position), membership).encode())
            }
        };
        self.log.commits.announce(position.index);
        while self.index.prepare_for(&what).map_err(io::Error::other)? {
            yield_now().await;
        }

        let began = Instant::now();
        let apply = || self.index.apply(position, what).map_err(io::Error::other);
        let (outcome, effects) = if may_wait { blocking(apply)? } else { apply()? };
        let elapsed = began.elapsed();
        self.apply_times.record(elapsed);
        self.read_ahead.observe(elapsed);

        // Report effects before the entry counts as applied: a reader that sees the index must also see which blobs
        // are missing for it.
        if !effects.is_empty() {
            (self.on_effects)(position.index, effects);
        }
        self.applied.send_replace(position.index);
        if let Some(responder) = responder {
            responder.send(outcome);
        }
        Ok(())
    }

    fn publish(&self) {
        let index = self.index.applied().position.map_or(0, |position| position.index);
        self.applied.send_replace(index);
    }
}

fn command_of((entry, _): &EntryResponder<Types>) -> Option<&[u8]> {
    match &entry.payload {
        EntryPayload::Normal(proposal) => Some(&proposal.0[..]),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}

fn meta(applied: &Applied) -> io::Result<SnapshotMetaOf<Types>> {
    let members = MemberSets::decode(&applied.membership)?;
    Ok(SnapshotMetaOf::<Types> {
        last_log_id: applied.position.map(types::log_id),
        last_membership: types::stored_membership(&members)?,
    })
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.publish();
        let meta = meta(&self.index.applied())?;
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let entries: Vec<_> = entries.try_collect().await?;
        let mut entries = pin!(self.log.with_payloads(entries).fuse());
        while let Some(next) = entries.next().await {
            let next = next?;
            if self.read_ahead.is_due(command_of(&next).is_some_and(Envelope::is_batch)) {
                let window = self.window(next, &mut entries)?;
                Box::pin(self.apply_window(window)).await?;
            } else {
                self.apply_entry(next, false).await?;
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { index: self.index.clone(), frozen: Some(self.index.snapshot()), syncs: self.syncs.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, snapshot: SnapshotData) -> io::Result<()> {
        if let SnapshotData::Received(installer) = snapshot {
            self.log.format.need(installer.format().into())?;
            let applied = installer.finish().map_err(io::Error::other)?;
            if applied.position.map(types::log_id) != meta.last_log_id {
                return Err(io::Error::other("the snapshot's last log id does not match its metadata"));
            }
            (self.on_effects)(applied.position.map_or(0, |position| position.index), Effects::everything());
            self.publish();
        }
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, SnapshotData>>> {
        let frozen = self.index.snapshot();
        let meta = meta(frozen.applied())?;
        if meta.last_log_id.is_none() {
            return Ok(None);
        }
        Ok(Some(Snapshot { meta, snapshot: SnapshotData::Frozen(frozen) }))
    }
}

/// Makes a snapshot of a view that was frozen when the builder was made.
pub struct Builder {
    index: Index,
    frozen: Option<IndexSnapshot>,
    syncs: Lane,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, SnapshotData>> {
        let frozen = self.frozen.take().unwrap_or_else(|| self.index.snapshot());
        // The log may be purged up to a snapshot, so its content must be durable first.
        let index = self.index.clone();
        self.syncs.run(move || index.persist()).await.map_err(io::Error::other)?;
        let meta = meta(frozen.applied())?;
        Ok(Snapshot { meta, snapshot: SnapshotData::Frozen(frozen) })
    }
}
