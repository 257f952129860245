//! Applies the [rule of progress](holdfast_fragments::progress) to requests to a leader.
//!
//! A request keeps its short timeouts unless heartbeats or reports show work that explains the wait. Nodes that are idle
//! and still do not respond have lost the request, or each other.

use std::time::Duration;

use futures::future::join_all;
use holdfast_fragments::progress::{POLL_INTERVAL, ProgressClock, ProgressReport};
use holdfast_wire::bucket::AckMode;
use holdfast_wire::encryption::Encryption;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::object::NewBody;
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use holdfast_wire::request::Write;
use tokio::time::{Instant, sleep};

use super::core::RouterCore;
use super::kms_key::{KmsKeyLease, kms_key_of};
use crate::membership::{BUSY_DELAY, MembershipView};

/// Release 0.3.0 reports no progress. It is assumed to restore copies at this many bytes per second.
const UNREPORTED_RATE: u64 = 8 << 20;

/// What a request to a leader waits for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RequestNeeds<'a> {
    /// Whether it goes on beyond its deadline while the nodes work towards it.
    pub may_overrun: bool,
    pub all_voters: bool,
    /// The blob that it commits, and its length. The voters may have to restore copies of it first.
    pub blob: Option<(BlobId, u64)>,
    /// The data key that it stores, if a KMS has wrapped that.
    pub kms_key: Option<&'a Encryption>,
}

impl<'a> RequestNeeds<'a> {
    pub fn of_write(write: &'a Write, ack: AckMode) -> Self {
        let blob = match write.new_body() {
            Some(NewBody::Blob { id, len }) => Some((*id, *len)),
            Some(NewBody::Inline(_)) | None => None,
        };
        // The keys of a rewrap are not confirmed again.
        let may_overrun = !matches!(write, Write::Rewrap(_));
        Self { may_overrun, all_voters: ack == AckMode::All, blob, kms_key: kms_key_of(write) }
    }
}

/// The timeouts of one request to a leader.
pub(super) struct RequestProgress<'a> {
    needs: RequestNeeds<'a>,
    kms_key: Option<KmsKeyLease<'a>>,
    began: Instant,
    usual_deadline: Instant,
    clock: ProgressClock,
    /// Whether any work has been seen that explains a wait.
    has_seen_work: bool,
}

impl<'a> RequestProgress<'a> {
    pub fn new(needs: RequestNeeds<'a>, usual_deadline: Instant, now: Instant) -> Self {
        let kms_key = needs.kms_key.map(|seal| KmsKeyLease { seal, expires: usual_deadline });
        Self { needs, kms_key, began: now, usual_deadline, clock: ProgressClock::new(now), has_seen_work: false }
    }

    pub fn observe(&mut self, view: &MembershipView, group: GroupId, now: Instant) {
        let are_all_alive = || view.acting_voters(group).iter().all(|voter| view.write_delay(*voter, now).is_some());
        let delay = view.group_delay(group, now).filter(|_| !self.needs.all_voters || are_all_alive());
        self.clock.observe(delay, now);
        self.has_seen_work |= delay.is_some_and(|delay| delay >= BUSY_DELAY);
    }

    pub fn deadline(&self) -> Instant {
        if !self.has_seen_work || !self.needs.may_overrun {
            return self.usual_deadline;
        }
        let extended = self.usual_deadline.max(self.clock.deadline());
        self.kms_key.as_ref().map_or(extended, |key| extended.min(key.expires))
    }

    /// The request's key from the KMS, if that is about to end a wait for busy disks.
    pub fn expiring_key(&mut self, now: Instant) -> Option<&mut KmsKeyLease<'a>> {
        self.kms_key.as_mut().filter(|key| self.has_seen_work && key.is_expiring(now))
    }

    /// The timeout of the next attempt. The commit of a blob returns in time to query the progress of a fallback.
    pub fn attempt(&self, usual: Duration) -> Duration {
        match self.needs.blob {
            _ if !self.has_seen_work => usual,
            Some(_) => PROGRESS_TIMEOUT / 2,
            None => Duration::MAX,
        }
    }

    /// Resolves if a node that the request needs goes down during a lengthened attempt, and the time is then up.
    pub async fn interrupted(&mut self, core: &RouterCore, group: GroupId) {
        let planned = self.deadline();
        while self.deadline() >= planned || Instant::now() < self.deadline() {
            sleep(POLL_INTERVAL).await;
            self.observe(&core.view(), group, Instant::now());
        }
    }

    /// Finds out whether the voters are restoring copies of the request's blob.
    pub async fn query_fallback(&mut self, core: &RouterCore, group: GroupId) {
        let Some((blob, len)) = self.needs.blob else { return };
        if let ProgressReport::Advanced(at) = core.blob_progress(group, blob, len, self.began).await {
            self.clock.advance(at);
            self.has_seen_work = true;
        }
    }
}

impl RouterCore {
    /// Queries a shard's live members about a blob, of which they may have been restoring `len` bytes `since` then.
    pub async fn blob_progress(&self, group: GroupId, blob: BlobId, len: u64, since: Instant) -> ProgressReport {
        let view = self.view();
        let mut queries = Vec::new();
        for link in view.members(group, Instant::now()) {
            queries.push(ProgressReport::query(&**link.service(), blob));
        }
        let mut reports = join_all(queries).await;

        holdfast_wire::needed_for_protocol!(5);
        if len >= UNREPORTED_RATE && reports.contains(&ProgressReport::Unsupported) {
            let assumed_end = since + Duration::from_secs(len / UNREPORTED_RATE);
            reports.push(ProgressReport::Advanced(assumed_end.min(Instant::now())));
        }
        reports.into_iter().max().unwrap_or(ProgressReport::Unanswered)
    }
}
