//! Clients that upload blobs steadily, never overwrite them, and read them all at the end. Some request `ack=all`, and
//! some stall between the upload and its commit. The blobs are tiny and bypass the S3 layer to save CPU time; the
//! simulated disks make them slow. With erasure coding, about two blobs a second are large enough to be coded.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use holdfast_cluster::router::{RequestModes, RouteError, Router, RouterOptions, UploadedBlob};
use holdfast_wire::bucket::{AckMode, Bucket};
use holdfast_wire::condition::WriteCondition;
use holdfast_wire::id::{BlobId, ObjectKey};
use holdfast_wire::object::{Attributes, NewBody};
use holdfast_wire::placement;
use holdfast_wire::request::{PutObject, Request, TrailingField, Write};
use holdfast_wire::service::Body;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::handle::Handle;
use super::journal::{PREPARATION, Stage};
use super::plan::{Kind, Setting};
use crate::body;
use crate::rng::Rng;

/// The size of most blobs, in bytes.
const LEN: usize = 200;
/// The sizes of the others: one byte more than a block, a full stripe of two blocks, and several stripes that end in
/// different blocks.
const LARGE_LENS: [usize; 5] = [65_537, 131_072, 140_000, 200_001, 300_000];
/// So many blobs of the backlog are large.
const LARGE_FIRST: u64 = 4;
/// Divided by the pause between uploads, this gives the number of blobs for each large one.
const LARGE_PACE_MS: u64 = 800;
/// The concurrency of uploads before the faults, and of reads after them.
const PARALLEL: usize = 8;
/// Uploads with `ack=all` are less frequent by this factor.
const ALL_RARER: u32 = 3;
/// The number of stalling clients, and their longest stall in milliseconds.
const STALLING: u64 = 3;
const STALL_MAX_MS: u64 = 3000;
/// An object that is unreadable for this long after healing counts as lost.
const READ_WITHIN: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The record of written objects. Clones share their state.
#[derive(Clone, Default)]
pub struct Archive(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Set once the bucket exists.
    target: Option<(Handle, Arc<Bucket>)>,
    paused: bool,
    next: u64,
    acknowledged: Vec<u64>,
    /// The key of each acknowledged blob.
    keys: BTreeMap<BlobId, u64>,
    acked_by_all: Vec<BlobId>,
}

/// An object whose blob is uploaded, and not referenced yet.
pub struct PendingWrite {
    pub blob: BlobId,
    number: u64,
    ack: AckMode,
    /// The deadline of the write, if it had been sent at once.
    name_by: Instant,
    uploaded_at: Instant,
}

impl Archive {
    /// The number of acknowledged objects.
    pub fn acknowledged(&self) -> usize {
        self.0.lock().acknowledged.len()
    }

    /// Suspends or resumes the uploads.
    pub fn pause(&self, paused: bool) {
        self.0.lock().paused = paused;
    }

    /// Returns the blobs that were acknowledged with `ack=all` since the last call.
    pub fn take_acked_by_all(&self) -> Vec<BlobId> {
        std::mem::take(&mut self.0.lock().acked_by_all)
    }

    /// The object that references a blob, if it is one of the archive.
    pub fn object_of(&self, blob: BlobId) -> Option<String> {
        self.0.lock().keys.get(&blob).map(|number| format!("s3://archive/{number}"))
    }

    /// Writes the backlog, and uploads until the clients finish.
    pub async fn write(self, handle: Handle) -> Result<(), String> {
        let Handle { plan, journal, .. } = &handle;
        let pause = Duration::from_millis(plan[Setting::UploadMs]);
        let bucket = handle.provide_bucket("archive").await;
        self.0.lock().target = Some((handle.clone(), bucket));
        let backlog = (0..plan[Setting::Backlog]).map(|_| self.put(AckMode::Majority, Duration::ZERO));
        stream::iter(backlog.collect::<Vec<_>>()).buffer_unordered(PARALLEL).collect::<Vec<_>>().await;
        journal.end(PREPARATION);

        let mut writers = vec![(AckMode::Majority, pause, 0)];
        writers.extend(plan.has(Kind::AckAll).then_some((AckMode::All, pause * ALL_RARER, 0)));
        writers.extend((0..STALLING).map(|_| (AckMode::Majority, pause, STALL_MAX_MS)));
        let writers = writers.into_iter().zip(0..).map(|((ack, pause, stall_max_ms), number)| {
            let archive = &self;
            let mut rng = Rng::new(plan.seed ^ number << 32);
            async move {
                while journal.stage() < Stage::Finishing {
                    if !archive.0.lock().paused {
                        archive.put(ack, Duration::from_millis(rng.below(stall_max_ms + 1))).await;
                    }
                    sleep(pause).await;
                }
            }
        });
        join_all(writers).await;
        Ok(())
    }

    /// Uploads one more object, however many attempts that takes.
    pub async fn add_one(&self) {
        let before = self.acknowledged();
        while self.acknowledged() == before {
            self.put(AckMode::Majority, Duration::ZERO).await;
            sleep(RETRY_DELAY).await;
        }
    }

    /// Reads the first `count` acknowledged objects. `handle` may be that of a restored cluster.
    pub async fn read_first(&self, count: usize, handle: &Handle) -> Result<(), String> {
        let Some((_, bucket)) = self.0.lock().target.clone() else { return Ok(()) };
        let numbers = self.0.lock().acknowledged[..count].to_vec();
        let reads: Vec<_> = numbers.iter().map(|number| read(handle, &bucket, *number, self.len_of(*number))).collect();
        stream::iter(reads).buffer_unordered(PARALLEL).try_collect().await
    }

    /// One blob in so many is large, if any is.
    fn large_every(&self) -> Option<u64> {
        let plan = self.target().0.plan;
        let has_large = plan.has_any(&[Kind::Erasure, Kind::Rearrange, Kind::Restore]);
        has_large.then(|| LARGE_PACE_MS.div_ceil(plan[Setting::UploadMs]))
    }

    fn len_of(&self, number: u64) -> usize {
        let large = self.large_every().is_some_and(|every| number <= LARGE_FIRST || number.is_multiple_of(every));
        if large { *Rng::new(number).pick(&LARGE_LENS) } else { LEN }
    }

    /// A failed write guarantees nothing, and its key is not reused.
    async fn put(&self, ack: AckMode, stall: Duration) {
        let Some(pending) = self.upload(self.next_number(1), ack).await else { return };
        while pending.uploaded_at.elapsed() < stall && self.target().0.journal.stage() < Stage::Finishing {
            sleep(RETRY_DELAY).await;
        }
        self.commit(pending).await;
    }

    /// Uploads a blob that is large enough to be coded, even while the archive is paused. Returns `None` if that fails.
    pub async fn upload_large(&self) -> Option<PendingWrite> {
        self.upload(self.next_number(self.large_every()?), AckMode::Majority).await
    }

    fn next_number(&self, multiple_of: u64) -> u64 {
        let mut state = self.0.lock();
        state.next = (state.next + 1).next_multiple_of(multiple_of);
        state.next
    }

    fn target(&self) -> (Handle, Arc<Bucket>) {
        self.0.lock().target.clone().expect("the bucket is created before the first upload")
    }

    async fn upload(&self, number: u64, ack: AckMode) -> Option<PendingWrite> {
        let (Handle { router, plan, .. }, bucket) = self.target();
        let body = Body::from(body::make(number, self.len_of(number)));
        // The lowest three bits of the seed select the script.
        let uploaded = match plan.has(Kind::Recode) && plan.seed / 8 % 2 == 1 {
            true => upload_through_leader(&router, &bucket, number, body).await?,
            false => router.upload(&bucket, &key(number), body).await.ok()?,
        };
        Some(PendingWrite { number, ack, blob: uploaded.id, name_by: uploaded.name_by, uploaded_at: Instant::now() })
    }

    /// Sends the write that references an uploaded blob.
    pub async fn commit(&self, PendingWrite { number, ack, blob, name_by, uploaded_at }: PendingWrite) {
        let (Handle { router, .. }, bucket) = self.target();
        let key = key(number);
        let put = PutObject {
            bucket: bucket.id,
            key: key.clone(),
            condition: WriteCondition::default(),
            owner: bucket.owner.clone(),
            attributes: Attributes::default(),
            etag: format!("{number:032x}"),
            checksum: None,
            body: NewBody::Blob { id: blob, len: self.len_of(number) as u64 },
        };
        let modes = RequestModes { ack: Some(ack), ..RequestModes::default() };
        let deadline = name_by + uploaded_at.elapsed();
        if let Ok(written) = router.write_by(deadline, &bucket, &key, modes, Write::Put(put)).await {
            let mut state = self.0.lock();
            state.acknowledged.push(number);
            state.keys.insert(blob, number);
            state.acked_by_all.extend((written.ack == AckMode::All).then_some(blob));
        }
    }
}

/// Sends a whole body to the shard's leader, once, as the gateway in its process does. The clients' host has no
/// replica, so its router would send the fragments itself.
async fn upload_through_leader(router: &Router, bucket: &Bucket, number: u64, body: Body) -> Option<UploadedBlob> {
    let view = router.membership().view();
    let group = view.shard_of(placement::hash(bucket.id, bucket.placement, &key(number)))?;
    let link = view.link(view.leader(group)?.node)?;

    let blob = BlobId(u128::from(Rng::new(number).next_u64()) << 64 | u128::from(number));
    let patience = RouterOptions::default().deadline;
    let (response, _call) = link.call(Request::UploadBlob { group, blob, len: TrailingField(body.len) }, body);
    timeout(patience, response).await.ok()?.ok()?;
    Some(UploadedBlob { id: blob, name_by: Instant::now() + patience })
}

fn key(number: u64) -> ObjectKey {
    number.to_string().try_into().expect("a key")
}

async fn read(handle: &Handle, bucket: &Bucket, number: u64, len: usize) -> Result<(), String> {
    let deadline = Instant::now() + READ_WITHIN;
    let why = loop {
        match handle.read(bucket, key(number).as_str(), None).await {
            Ok(bytes) if bytes == body::make(number, len) => return Ok(()),
            Ok(_) => break "has different bytes".to_owned(),
            Err(RouteError::Absent(_)) => break "does not exist".to_owned(),
            Err(error) if Instant::now() > deadline => break format!("cannot be read: {error}"),
            Err(_) => sleep(RETRY_DELAY).await,
        }
    };
    Err(format!("durable: object {number} of the archive was acknowledged and {why}"))
}
