//! Decides which copies may become fragments. That gives up bytes, so enough other voters must have verified their files.
//!
//! All voters do so just before the leader codes a batch, which suffices for a copy that is reduced promptly. After a
//! restart, a failure or a delay, they are asked to read their files again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::erasure::Seat;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Erasure;
use super::replace::ClaimedShare;
use crate::blob::BlobForm;
use crate::custody::intact;
use crate::protocol::FileQuery;

/// A confirmation is valid for this time, or for [`VALIDITY_FACTOR`] times as long as it took if that is longer.
const VALIDITY_MIN: Duration = Duration::from_secs(30);
const VALIDITY_FACTOR: u32 = 5;
/// The other voters may read for this time, plus the time that the blobs take at [`READ_RATE`] bytes per second.
const READ_TIME: Duration = Duration::from_secs(5);
const READ_RATE: u64 = 4 << 20;

/// The last batch that this node has confirmed in each shard, and until when that counts.
#[derive(Default)]
pub struct RecentConfirmations(Mutex<BTreeMap<GroupId, (BTreeSet<BlobId>, Instant)>>);

impl RecentConfirmations {
    /// Records the response to a leader's query that arrived at `asked`.
    pub fn record(&self, group: GroupId, blobs: &[BlobId], asked: Instant) {
        let until = Instant::now() + VALIDITY_MIN.max(VALIDITY_FACTOR * asked.elapsed());
        self.0.lock().insert(group, (blobs.iter().copied().collect(), until));
    }

    /// Whether a blob was confirmed recently. A confirmation serves for one attempt.
    fn take(&self, group: GroupId, blob: BlobId) -> bool {
        self.0.lock().get_mut(&group).is_some_and(|(blobs, until)| blobs.remove(&blob) && Instant::now() < *until)
    }
}

/// Those of `shares` that have to stay copies for now. The other voters repair the files that they find bad.
pub(super) async fn held_back(
    erasure: &Erasure,
    group: GroupId,
    shares: &[ClaimedShare],
    seats: &BTreeMap<NodeId, Seat>,
) -> Vec<BlobId> {
    let custody = &*erasure.custody;
    let coded = shares.iter().filter(|share| matches!(share.form, Some(BlobForm::Fragment(_))));
    let unconfirmed: Vec<_> = coded.filter(|share| !erasure.confirmations.take(group, share.claim.id())).collect();
    if unconfirmed.is_empty() || PlantedBug::ReducedUnchecked.is_planted() {
        return Vec::new();
    }

    let bytes: u64 = unconfirmed.iter().map(|share| share.row.len).sum();
    let blobs = unconfirmed.iter().map(|share| share.claim.id()).collect();
    let query = &FileQuery { group, blobs, read_time: READ_TIME + Duration::from_secs(bytes / READ_RATE) };
    let others = seats.iter().filter(|(node, _)| custody.member.peer(**node).is_some());
    let queries =
        others.map(|(node, seat)| async move { Some((*seat, intact::ask(custody, *node, query).await.ok()?)) });
    let responses = join_all(queries).await;

    // Another voter's copy counts only for its seat, because it may be reduced at the same time.
    let lacks_seats = |share: &&ClaimedShare| {
        let mut verified: BTreeSet<Seat> = seats.get(&custody.member.id()).copied().into_iter().collect();
        for (seat, files) in responses.iter().flatten() {
            let form = files.referenced.get(&share.claim.id()).copied().flatten();
            verified.extend(form.is_some_and(|form| form.fits(share.row.k, Some(*seat))).then_some(*seat));
        }
        verified.len() < usize::from(share.row.k.0)
    };
    unconfirmed.into_iter().filter(lacks_seats).map(|share| share.claim.id()).collect()
}
