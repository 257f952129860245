//! The only task that writes to the log. It takes the pending operations, writes them as one batch, syncs once, and
//! completes them in order.

mod names;
mod segments;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use holdfast_wire::id::GroupId;
use holdfast_wire::planted::PlantedBug;
use tokio::time::{Instant, sleep, sleep_until};

use self::names::NamedFile;
use self::segments::{chore, until};
use super::group_state::LogGroup;
use super::queue::{Op, OpKind};
use super::record::{BLOCK, Encoder, RecordBody, SMALL_RECORD, SegmentStart, VERSION};
use super::segment::Segment;
use super::{LiveSegment, LogFailure, LogShared, RecordLocation, salt_path};
use crate::file::{Lane, check_in_place};

/// The maximum size of a batch in bytes, unless a single operation is larger.
const BATCH_BYTES: u64 = 4 << 20;
/// The size of a log's first segment. Each further segment is twice as large, up to `segment_bytes`.
const FIRST_SEGMENT: u64 = 1 << 20;
/// The maximum number of spare segments. Any others are deleted.
const SPARES: usize = 3;
/// Replaces [`SPARES`] while the disk is far from full. Trimming frees up to this many at once, and a new segment has to
/// be filled with zeros, which doubles its writes. A segment is created only if there is no spare one, so spares never
/// make the log larger than it has been.
const AMPLE_SPARES: usize = 8;
/// After this long without a batch, a mark is written to prove that the last batch was synced. From then on, damage to
/// that batch can be distinguished from a torn tail.
const IDLE_MARK_DELAY: Duration = Duration::from_secs(1);
/// The retry delay when the disk is full.
const FULL: Duration = Duration::from_millis(200);

/// The recovered state that the writer needs.
pub struct RecoveredFiles {
    pub spares: VecDeque<Segment>,
    pub end: u64,
    pub batch: u64,
}

/// Background work on inactive segments. Only one runs at a time, so that generations are prepared in order.
type SegmentJob = BoxFuture<'static, io::Result<Option<Segment>>>;

pub struct LogWriter {
    shared: Arc<LogShared>,
    /// The groups that exist as of the last written batch. Each new segment lists all of them.
    known: BTreeMap<GroupId, Arc<LogGroup>>,
    current: Arc<Segment>,
    /// Set until the current segment has its first batch.
    start: Option<SegmentStart>,
    /// Bytes used in the current segment.
    end: u64,
    /// The last durable batch.
    batch: u64,
    /// The number of the next batch.
    next: u64,
    /// The batch that started the current segment.
    started: u64,
    marked: bool,
    spares: VecDeque<Segment>,
    freed: VecDeque<Arc<Segment>>,
    generation: u64,
    lane: Lane,
    files_lane: Lane,
    chore: Option<SegmentJob>,
    retry: Option<Instant>,
    buffer: Vec<u8>,
    /// Recent appends that are still cached: group, last index and size in bytes.
    recent: VecDeque<(Arc<LogGroup>, u64, u64)>,
    recent_bytes: u64,
    salt: Option<NamedFile>,
    /// The file that names the current segment as the newest, once it does.
    newest: Option<NamedFile>,
    /// When the names of all files are checked next.
    next_check: Instant,
    /// The operations of the batch that has failed. Their errors end the process, so they wait for a rescue.
    failed_ops: Vec<Op>,
}

impl LogWriter {
    /// Resumes the log at the end that recovery found, and writes a batch to confirm that end.
    pub async fn start(shared: Arc<LogShared>, lane: Lane, found: RecoveredFiles) -> io::Result<Self> {
        let files_lane = shared.files.lane("log-files");
        let known = shared.groups.lock().clone();
        let last = shared.segments.lock().last_key_value().map(|(_, held)| held.segment.clone());

        // A killed process may have left its last batch or a segment's name unsynced. Nothing may follow them before
        // they are durable, or a power cut could leave a torn batch in the middle of the log.
        let inherited = last.clone();
        let log = shared.clone();
        lane.run(move || {
            inherited.iter().try_for_each(|segment| segment.direct.sync_data())?;
            log.files.sync_dir(&log.dir)
        })
        .await?;

        let (mut spares, short): (VecDeque<_>, VecDeque<_>) =
            found.spares.into_iter().partition(|spare| spare.len >= FIRST_SEGMENT.min(shared.options.segment_bytes));
        if !short.is_empty() {
            // These segments are incomplete. Their removal must be durable before a later generation is started.
            for half in short {
                shared.files.remove_file(&half.path)?;
            }
            shared.files.sync_dir(&shared.dir)?;
        }
        let highest = spares.back().map_or(0, |spare| spare.generation);
        let mut generation = highest.max(last.as_ref().map_or(0, |last| last.generation));
        let fits = last.filter(|last| found.end + BLOCK <= last.len);
        let resumes = fits.is_some();
        let previous = shared.segments.lock().last_key_value().map_or(0, |(generation, _)| *generation);
        let current = match fits {
            Some(last) => last,
            None => {
                let segment = match spares.pop_front() {
                    Some(spare) => spare,
                    None => {
                        generation += 1;
                        let (shared, number) = (shared.clone(), generation);
                        let len = FIRST_SEGMENT.min(shared.options.segment_bytes);
                        lane.run(move || Segment::create(&*shared.files, &shared.dir, number, shared.options.salt, len))
                            .await?
                    }
                };
                Arc::new(segment)
            }
        };
        let start = (!resumes).then(|| SegmentStart {
            version: VERSION,
            previous,
            previous_end: found.end,
            previous_batch: found.batch,
            len: current.len,
        });
        let mut writer = Self {
            known,
            current,
            start,
            end: if resumes { found.end } else { 0 },
            batch: found.batch,
            // A torn batch may have used the number after the last intact batch.
            next: found.batch + 2,
            started: found.batch,
            marked: true,
            spares,
            freed: VecDeque::new(),
            generation,
            lane,
            files_lane,
            chore: None,
            retry: None,
            buffer: Vec::new(),
            recent: VecDeque::new(),
            recent_bytes: 0,
            salt: NamedFile::open(&*shared.files, salt_path(&shared.dir))?,
            newest: None,
            next_check: Instant::now(),
            failed_ops: Vec::new(),
            shared,
        };
        let encoder = writer.encoder(SMALL_RECORD);
        writer.write(encoder, if resumes { RecordBody::Resume } else { RecordBody::Mark }).await?;
        writer.reclaim();
        Ok(writer)
    }

    /// Writes until the log is closed or fails.
    pub async fn run(mut self) {
        if let Err(mut error) = self.serve().await {
            if error.kind() == io::ErrorKind::NotFound {
                error = self.rescue(error).await;
            }
            tracing::error!(%error, dir = %self.shared.dir.display(), "write-ahead log failed; the node will stop");
            let failure = LogFailure::new(&error);
            self.failed_ops.drain(..).for_each(|op| op.complete(Err(failure.error())));
            self.shared.queue.fail(&failure);
            self.shared.failed.send_replace(Some(failure));
        }
    }

    async fn serve(&mut self) -> io::Result<()> {
        let shared = self.shared.clone();
        loop {
            if self.next_check <= Instant::now() {
                self.check_names().await?;
            }
            self.poll_chore()?;
            let retry = self.retry;
            tokio::select! {
                biased;
                ops = shared.queue.next(BATCH_BYTES) => match ops {
                    Some(ops) => self.round(ops).await?,
                    None => return self.finish().await,
                },
                done = chore(&mut self.chore) => self.end_chore(done)?,
                () = until(retry) => self.retry = None,
                () = sleep(IDLE_MARK_DELAY), if !self.marked => self.mark().await?,
                () = sleep_until(self.next_check), if self.marked => {}
            }
        }
    }

    async fn finish(&mut self) -> io::Result<()> {
        if !self.marked && self.end + BLOCK <= self.current.len {
            self.mark().await?;
        }
        if let Some(running) = self.chore.take() {
            // Incomplete segments are harmless, but no file may change once the log can be opened again.
            running.await?;
        }
        self.check_names().await
    }

    async fn mark(&mut self) -> io::Result<()> {
        self.make_room(SMALL_RECORD).await?;
        let encoder = self.encoder(SMALL_RECORD);
        self.shared.batches.lock().begin(SMALL_RECORD, Instant::now());
        self.write(encoder, RecordBody::Mark).await?;
        self.shared.batches.lock().end(Instant::now());
        self.marked = true;
        self.reclaim();
        Ok(())
    }

    /// Writes `ops` as one batch and completes them.
    async fn round(&mut self, ops: Vec<Op>) -> io::Result<()> {
        let bytes = ops.iter().map(Op::bytes).sum::<u64>();
        let mut places = Vec::new();
        let mut result = Ok(());
        if bytes > 0 {
            result = self.make_room(bytes).await;
        }
        if bytes > 0 && result.is_ok() {
            let encoder = self.encode(&ops, bytes, &mut places);
            let skip = PlantedBug::VoteUnsynced.is_planted()
                && ops.iter().any(|op| matches!(op.what, OpKind::Ballot(_)))
                || PlantedBug::EntriesUnsynced.is_planted();
            self.shared.batches.lock().begin(bytes, Instant::now());
            result = self.sync_or_not(encoder, !skip).await;
            self.shared.batches.lock().end(Instant::now());
        }
        match result {
            Ok(()) => {
                self.marked &= bytes == 0;
                self.complete(ops, places.into_iter());
                self.reclaim();
                Ok(())
            }
            Err(error) => {
                self.failed_ops = ops;
                Err(error)
            }
        }
    }

    /// Encodes `ops` into a batch of at most `bytes`, and appends the locations of their entries to `places`.
    fn encode(&mut self, ops: &[Op], bytes: u64, places: &mut Vec<RecordLocation>) -> Encoder {
        let mut encoder = self.encoder(bytes);
        for op in ops {
            let id = op.group.id;
            match &op.what {
                OpKind::Entries(entries) => {
                    places.reserve(entries.len());
                    for entry in entries {
                        let offset = self.end as u32 + encoder.put_entry(id, entry) as u32;
                        let (generation, len) = (self.current.generation, entry.payload.len() as u32);
                        places.push(RecordLocation { generation, offset, len });
                    }
                }
                OpKind::Ballot(ballot) => encoder.put(id, RecordBody::Ballot(*ballot)),
                OpKind::Truncate(keep) => encoder.put(id, RecordBody::Truncate(*keep)),
                OpKind::Purge(_) if PlantedBug::PurgeUnmarked.is_planted() => {}
                OpKind::Purge(upto) => encoder.put(id, RecordBody::Purge(*upto)),
                OpKind::Committed(committed) => encoder.put(id, RecordBody::Committed(*committed)),
                OpKind::Forget => encoder.put(id, RecordBody::Forget),
                OpKind::Flush => {}
            }
        }
        encoder
    }

    /// Starts a batch with room for `bytes`. The first batch of a segment begins with the state of all groups.
    fn encoder(&mut self, bytes: u64) -> Encoder {
        let restated = if self.start.is_some() { SMALL_RECORD * (self.known.len() as u64 + 1) } else { 0 };
        let buffer = std::mem::take(&mut self.buffer);
        let mut encoder = Encoder::new(buffer, bytes + restated, self.current.mask, self.next);
        if let Some(start) = self.start {
            encoder.put(GroupId(0), RecordBody::Start(start));
            for (id, group) in &self.known {
                let mut state = group.memory.lock().written.restated();
                if PlantedBug::PurgeUnmarked.is_planted() {
                    state.purged = None;
                }
                encoder.put(*id, RecordBody::Restated(state));
            }
        }
        encoder
    }

    async fn write(&mut self, mut encoder: Encoder, body: RecordBody) -> io::Result<()> {
        encoder.put(GroupId(0), body);
        self.sync(encoder).await
    }

    /// Writes a batch with one write and one fdatasync.
    async fn sync(&mut self, encoder: Encoder) -> io::Result<()> {
        self.sync_or_not(encoder, true).await
    }

    /// Like [`sync`](Self::sync). Only planted bugs skip the fdatasync.
    async fn sync_or_not(&mut self, encoder: Encoder, durably: bool) -> io::Result<()> {
        let retried = PlantedBug::SyncRetried.is_planted();
        let segment = self.current.clone();
        let end = self.end;
        let began = Instant::now();
        let work = move || {
            let bytes = encoder.finish();
            let Segment { direct: file, path, len, .. } = &*segment;
            // A truncated spare must not be started, and a write at the very end would hide a truncation.
            let is_checked = !PlantedBug::LogLossUnnoticed.is_planted();
            if is_checked && (end == 0 || end + bytes.len() as u64 >= *len) {
                check_in_place(&**file, path, *len)?;
            }
            file.write_direct_at(&bytes, end)?;
            match durably {
                true if retried => drop(file.sync_data()),
                true => file.sync_data()?,
                false => {}
            }
            if is_checked { check_in_place(&**file, path, *len).map(|()| bytes) } else { Ok(bytes) }
        };
        let bytes = self.lane.run(work).await?;
        let len = bytes.len() as u64;
        self.end += len;
        self.batch = self.next;
        self.next += 1;
        if self.start.take().is_some() {
            self.started = self.batch;
            self.newest = None;
            let held = LiveSegment { segment: self.current.clone(), live: 0 };
            self.shared.segments.lock().insert(self.current.generation, held);
        }
        // Do not keep the buffer of an unusually large batch.
        let buffer = bytes.into_buffer();
        self.buffer = if buffer.capacity() as u64 > 2 * BATCH_BYTES { Vec::new() } else { buffer };
        let took = began.elapsed();
        self.record_newest().await?;
        let micros = took.as_micros() as u64;
        let mut stats = self.shared.stats.lock();
        stats.syncs += 1;
        stats.bytes_written += len;
        stats.took.record(took);
        stats.last_sync_micros = micros;
        stats.sync_micros = if stats.syncs == 1 { micros } else { (15 * stats.sync_micros + micros) / 16 };
        Ok(())
    }

    /// Advances the durable view and then completes the operations in order.
    fn complete(&mut self, ops: Vec<Op>, mut places: impl Iterator<Item = RecordLocation>) {
        let mut lived: BTreeMap<u64, i64> = BTreeMap::new();
        let mut entries_written = 0;
        for op in &ops {
            let mut memory = op.group.memory.lock();
            let written = &mut memory.written;
            let gone = match &op.what {
                OpKind::Entries(entries) => {
                    for (entry, place) in entries.iter().zip(&mut places) {
                        written.append(entry.position, place);
                    }
                    *lived.entry(self.current.generation).or_default() += entries.len() as i64;
                    entries_written += entries.len() as u64;
                    Vec::new()
                }
                OpKind::Ballot(ballot) => {
                    written.ballot = Some(*ballot);
                    Vec::new()
                }
                OpKind::Truncate(keep) => written.truncate_after(*keep),
                OpKind::Purge(upto) => written.purge(*upto),
                OpKind::Committed(committed) => {
                    written.committed = *committed;
                    Vec::new()
                }
                OpKind::Forget => written.forget(),
                OpKind::Flush => Vec::new(),
            };
            memory.settle();
            drop(memory);
            for place in gone {
                *lived.entry(place.generation).or_default() -= 1;
            }
            match &op.what {
                OpKind::Forget => drop(self.known.remove(&op.group.id)),
                OpKind::Flush => {}
                _ => drop(self.known.insert(op.group.id, op.group.clone())),
            }
            if let OpKind::Entries(entries) = &op.what
                && let Some(last) = entries.last()
            {
                self.recent.push_back((op.group.clone(), last.position.index, op.bytes()));
                self.recent_bytes += op.bytes();
            }
        }
        self.shared.stats.lock().entries += entries_written;
        {
            let mut segments = self.shared.segments.lock();
            for (generation, change) in lived {
                let held = segments.get_mut(&generation).expect("live entries keep their segment");
                held.live = held.live.checked_add_signed(change).expect("no entry goes twice");
            }
        }
        while self.recent_bytes > self.shared.options.cache_bytes
            && let Some((group, upto, bytes)) = self.recent.pop_front()
        {
            self.recent_bytes -= bytes;
            group.memory.lock().evict(upto);
        }
        for op in ops {
            if let OpKind::Entries(entries) = &op.what {
                let listener = op.group.listener.lock().clone();
                if let Some(listener) = listener {
                    listener(entries);
                }
            }
            op.complete(Ok(()));
        }
    }
}
