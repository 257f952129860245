//! The gate that every removal and overwrite at the other side passes. It demands a [proof](proof) that what is lost
//! is older than a change of this bucket, or that an operator has seen it named.
//!
//! ```text
//! loss ─▶ the change being sent ─▶ the key's other unsent changes ─▶ a repair, or an operator's consent ─▶ no proof
//!                                                                     a standby: both sites are fenced ◀──┤
//!                                                             an ordinary bucket: the change is parked ◀──┘
//! ```
//!
//! A standby tries the first proof itself, which saves a round trip. [`timeline`] notices a rollback before anything
//! is at stake. Until both sites have format 6, [`history`] notices most, and a [`repair`] spares what a shorter one
//! has lost.

pub mod history;
pub mod pending;
pub mod proof;
pub mod repair;
mod search;
pub mod timeline;

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::feed::{Change, PAGE_MAX};
use holdfast_wire::id::{GroupId, ObjectKey, Seq, VersionId};
use holdfast_wire::lock::ObjectLock;
use holdfast_wire::object::Summary;
use holdfast_wire::placement::{self, HashRange};
use holdfast_wire::replication::{ListedRecord, RecordPage, ReplicationLink};

use self::proof::{Loss, Proof};
use self::repair::Repair;
use self::search::{ProofSearch, Unread};
use super::partner::Partner;
use super::protocol::{SentStep, StepRequest};
use super::{ReplicationError, Replicator};

/// The number of records that are listed at a time for one key.
const KEY_PAGE: u32 = 64;

/// For this long after a start, in milliseconds, the operator's consent may still be on its way to the root group.
const CONSENT_WITHIN_MS: u64 = 3000;

const NOT_OLDER: &str = "the destination has an object that may be newer; `holdfast replicate start BUCKET` names such \
                         objects, and replaces them with --yes";

pub const COPY_LOCKED: &str = "the copy of a removed version is locked at the destination; it is removed when its \
                               retention has ended and it has no legal hold";

const PROOF_NOT_REACHED: &str = "sending would replace something at the other side, and the change that allows it may be \
                                 further back in a long backlog; this is retried automatically";

impl Replicator {
    /// At a standby: whether `change` alone proves everything that the step destroys.
    pub(super) async fn is_step_proven(
        &self,
        bucket: &Bucket,
        StepRequest { key, step, .. }: &StepRequest,
        change: &Change,
    ) -> Result<bool, RouteError> {
        let named = match step {
            SentStep::Absent(id) => vec![*id],
            _ => {
                step.version().map(|it| vec![VersionId::Of(it.object.summary.seq), VersionId::Null]).unwrap_or_default()
            }
        };
        let view = self.router().key_view(bucket, key, &named).await?;
        let now_ms = self.lock_time_ms();
        let kept = step.version().map(|it| it.object.summary.seq);
        let removes_top = matches!(step, SentStep::Newest(_)) && view.newest.as_ref().map(|it| it.summary.seq) > kept;
        let losses = if removes_top && bucket.versioning() != Versioning::Off {
            self.losses_in(key, step, |after| self.router().records(bucket, after, KEY_PAGE)).await?
        } else {
            let objects = view.newest.iter().chain(view.named.iter().filter_map(|(_, object)| object.as_ref()));
            objects.filter_map(|it| Loss::in_step(step, (&it.summary, &it.detail.lock), now_ms)).collect()
        };
        Ok(losses.iter().all(|loss| loss.is_proven_by(Proof::Change(change))))
    }

    /// At a primary: whether the step may be sent. `false` means that the key has changed since it was read.
    pub(super) async fn clear_step(
        &self,
        bucket: &Bucket,
        partner: &Partner,
        StepRequest { key, step, .. }: &StepRequest,
        change: &Change,
    ) -> Result<bool, ReplicationError> {
        let mut losses = self.losses_in(key, step, |after| partner.records(after, KEY_PAGE, true)).await?;
        losses.retain(|loss| !loss.is_proven_by(Proof::Change(change)));
        self.clear_at_standby(bucket, partner, key, losses).await
    }

    /// Whether a standby's key may suffer these losses. `false` means that either side has changed since it was read.
    /// If a loss has no proof, the standby is ahead, and both sites are fenced.
    pub(super) async fn clear_at_standby(
        &self,
        bucket: &Bucket,
        partner: &Partner,
        key: &ObjectKey,
        losses: Vec<Loss>,
    ) -> Result<bool, ReplicationError> {
        let Some(loss) = self.unproven_at_standby(bucket, key, losses).await?.into_iter().next() else {
            return Ok(true);
        };
        let Some(summary) = loss.summary() else { return Ok(false) };
        // A standby that has gone back to an older state also has versions that this bucket lacks. That is a gap.
        if let Some(link) = ReplicationLink::of(bucket) {
            Box::pin(self.check_history(bucket, &link)).await?;
            Box::pin(self.confirm_standby(bucket, &link)).await?;
        }
        // The order matters. What this bucket has removed before the first read is unsent or lost at the second, or
        // else gone from the standby at the third.
        let ours = self.router().key_view(bucket, key, &[summary.version()]).await?.named.pop().and_then(|(_, it)| it);
        let is_unproven = !self.unproven_at_standby(bucket, key, vec![loss.clone()]).await?.is_empty();
        let above = Seq { index: summary.seq.index.saturating_add(1), ..summary.seq };
        let theirs = partner.records(Some((key.to_string(), above)), 1, true).await?.records.pop();
        let ours = ours.as_ref().map(|it| (&it.summary, &it.detail.lock));
        let again = theirs
            .filter(|it| it.key == *key)
            .and_then(|it| Loss::between(ours, (&it.summary, &it.lock), self.lock_time_ms()));
        if !is_unproven || again.as_ref() != Some(&loss) {
            return Ok(false);
        }
        let evidence =
            format!("it has a state of version {} of {:?} that this bucket never had", summary.version(), key.as_str());
        self.halt_pair(bucket, partner, &evidence).await.map(|()| true)
    }

    /// Fails unless an ordinary bucket's current object may be deleted, or overwritten by `sent`.
    pub(super) async fn clear_at_store(
        &self,
        bucket: &Bucket,
        change: &Change,
        sent: Option<&Summary>,
        loss: Loss,
    ) -> Result<(), ReplicationError> {
        if loss.is_proven_by(Proof::Change(change)) || sent.is_some_and(|it| loss.is_proven_by(Proof::Replacement(it)))
        {
            return Ok(());
        }
        let progress = self.progress_now(bucket).await?;
        if progress.named_until_ms().is_some_and(|until_ms| loss.is_proven_by(Proof::Named { until_ms })) {
            return Ok(());
        }
        let marker = match change.version {
            Some(VersionId::Of(seq)) => Some(seq),
            Some(VersionId::Null) | None => None,
        };
        let (mut losses, current) = (vec![loss], sent.map(|it| it.seq).or(marker));
        let unread = self.prove_by_unsent(bucket, &change.key, current, &mut losses).await?;
        if losses.is_empty() {
            Ok(())
        } else if self.now_ms().abs_diff(progress.started_ms) < CONSENT_WITHIN_MS {
            Err(RouteError::SlowDown("replication is still being started".to_owned()).into())
        } else if unread == Unread::Backlog {
            Err(ReplicationError::Unsendable(PROOF_NOT_REACHED))
        } else {
            Err(ReplicationError::Unsendable(NOT_OLDER))
        }
    }

    /// Fails unless a version of an ordinary bucket, which has this lock, may be removed for good.
    pub(super) fn clear_removal(
        &self,
        change: &Change,
        loss: &Loss,
        lock: &ObjectLock,
    ) -> Result<(), ReplicationError> {
        if !loss.is_proven_by(Proof::Change(change)) {
            Err(ReplicationError::Unsendable(NOT_OLDER))
        } else if lock.holds(self.lock_time_ms(), false) {
            Err(ReplicationError::Unsendable(COPY_LOCKED))
        } else {
            Ok(())
        }
    }

    /// Returns the losses that have no proof. Fails if that cannot be decided yet.
    async fn unproven_at_standby(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        mut losses: Vec<Loss>,
    ) -> Result<Vec<Loss>, ReplicationError> {
        if losses.is_empty() {
            return Ok(losses);
        }
        let unread = self.prove_by_unsent(bucket, key, None, &mut losses).await?;
        if losses.is_empty() {
            return Ok(losses);
        }
        // A gap is in the backlog until its pass has been requested.
        let lacks_changes = unread == Unread::Parked || self.backlog_now(bucket).await?.gap;
        let progress = self.progress_now(bucket).await?;
        let began_ms = progress.pass.as_ref().filter(|it| it.cause.is_repair()).map(|it| it.began_ms);
        if let Some(before_ms) = lacks_changes.then_some(u64::MAX).or(began_ms) {
            Repair::new(self, bucket, before_ms, &progress).prove(key, &mut losses).await?;
        }
        if unread == Unread::Backlog && !losses.is_empty() {
            return Err(ReplicationError::Unsendable(PROOF_NOT_REACHED));
        }
        Ok(losses)
    }

    /// Removes the losses that an unsent change of the key proves.
    async fn prove_by_unsent(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        current: Option<Seq>,
        losses: &mut Vec<Loss>,
    ) -> Result<Unread, RouteError> {
        let point = placement::hash(bucket.id, bucket.placement, key);
        let place = (HashRange { first: point, last: point }, key.as_str());
        let backlog = |after| self.unsent_changes(bucket, place, after, PAGE_MAX);
        let parked = |after| async move {
            let group = self.router().membership().view().map().shard_of(point).map(|shard| shard.group);
            self.parked_changes(bucket, group.ok_or_else(pending::unreadable)?, after).await
        };
        ProofSearch { key, current, losses }.run(backlog, parked).await
    }

    /// Lists a standby's key from its newest version down to the last that the step can affect.
    async fn losses_in<E, F: Future<Output = Result<RecordPage, E>>>(
        &self,
        key: &ObjectKey,
        step: &SentStep,
        list: impl Fn(Option<(String, Seq)>) -> F,
    ) -> Result<Vec<Loss>, E> {
        let lowest = match step {
            SentStep::Absent(id) => Some(*id),
            _ => step.version().map(|sent| sent.object.summary.version()),
        };
        let (mut losses, mut after) = (Vec::new(), Seq { group: GroupId(u32::MAX), index: u64::MAX });
        loop {
            let page = list(Some((key.to_string(), after))).await?;
            let now_ms = self.lock_time_ms();
            let own = page.records.iter().filter(|record| record.key == *key);
            losses.extend(own.filter_map(|it| Loss::in_step(step, (&it.summary, &it.lock), now_ms)));
            let goes_on = |last: &&ListedRecord| {
                let is_past = matches!(lowest, Some(VersionId::Of(seq)) if last.summary.seq <= seq);
                page.more && last.key == *key && last.summary.seq < after && !is_past
            };
            match page.records.last().filter(goes_on) {
                Some(last) => after = last.summary.seq,
                None => return Ok(losses),
            }
        }
    }
}
