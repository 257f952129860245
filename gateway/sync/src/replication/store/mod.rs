//! Replicates to an ordinary S3 bucket, which assigns its own version IDs and times.
//!
//! ```text
//! change, key view ─▶ plan ─▶ the destination's current object ─▶ mark ─┬─▶ gate ─▶ transfer   if it is another object
//!                                                                       └─▶ drift              if it is this one
//! ```
//!
//! A key's changes arrive in order, and each sends only its own version. The last one therefore leaves the same
//! object current on both sides. A rule can also ask for the [`removal`] of the copies of a removed version.

mod compare;
mod drift;
mod foresee;
mod mark;
mod plan;
mod removal;
mod skipped;
mod source;

use holdfast_gateway_store::remote::request::has_dot_segments;
use holdfast_gateway_store::remote::upload::BUFFERED_MAX;
use holdfast_gateway_store::remote::{Product, RemoteObjects, RemoteSink};
use holdfast_gateway_store::transfer::Transfer;
use holdfast_gateway_store::{ObjectHead, ObjectStore, ServerEncryption, StoreError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{Change, ChangeKind};
use holdfast_wire::id::VersionId;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{KeyView, ReplicationLink};
use tokio_util::sync::CancellationToken;

pub use self::compare::StoreComparison;
use self::drift::AttributeDrift;
use self::mark::CopyRelation;
use self::plan::{StoreStep, UploadPolicy};
pub use self::removal::KnownMarks;
pub use self::skipped::RecordedSkips;
use self::source::ViewedVersion;
use super::gate::COPY_LOCKED;
use super::rules::ReplicationRules;
use super::{ReplicationError, Replicator};

/// How often a key is read again because a client has replaced the version that was being sent.
const REREADS_MAX: usize = 2;

impl Replicator {
    /// Applies a change to the destination, and returns the number of bytes that were uploaded. `None` means that the
    /// change needed no request, so that its success does not show that the destination is up.
    pub(crate) async fn send_to_store(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        rules: &ReplicationRules,
        change: &Change,
    ) -> Result<Option<u64>, ReplicationError> {
        let view = self.view_for(bucket, change).await?;
        if !plan::removes_copies(change, &view, rules) {
            return self.send_step(bucket, link, rules, change, view).await;
        }
        // The removal comes first, because it usually uncovers the right copy. A locked copy is covered meanwhile.
        let removed = match Box::pin(self.remove_copies(bucket, &link.other, rules, change)).await {
            Err(error) if !matches!(error, ReplicationError::Unsendable(COPY_LOCKED)) => return Err(error),
            removed => removed,
        };
        let sent = self.send_step(bucket, link, rules, change, view).await?;
        removed.map(|()| sent.or(Some(0)))
    }

    /// Reads a change's key with its version, or the `null` version if it has none.
    async fn view_for(&self, bucket: &Bucket, change: &Change) -> Result<KeyView, ReplicationError> {
        Ok(self.router().key_view(bucket, &change.key, &[change.version.unwrap_or(VersionId::Null)]).await?)
    }

    /// Brings the destination's current object in line with a change.
    async fn send_step(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        rules: &ReplicationRules,
        change: &Change,
        mut view: KeyView,
    ) -> Result<Option<u64>, ReplicationError> {
        let (key, mut rereads) = (change.key.as_str(), 0);
        loop {
            let sent = match plan::step(change, &view, rules, link) {
                None => return Ok(None),
                Some(StoreStep::Skip) => {
                    Box::pin(self.record_skipped(bucket)).await?;
                    return Ok(None);
                }
                Some(StoreStep::Delete) => {
                    return self.delete_in_store(bucket, &link.other, change).await.map(|()| Some(0));
                }
                Some(StoreStep::Version { object, rule, upload }) => {
                    let version = ViewedVersion::new(&self.stores.local, bucket, key, object.clone());
                    let copy = mark::copy_of(self.site_id(bucket)?, &version.head, rule, self.lock_time_ms());
                    self.send_to_bucket(bucket, &link.other, (version, copy), upload, change).await
                }
            };
            match sent {
                Err(ReplicationError::Store(StoreError::Replaced)) if rereads < REREADS_MAX => rereads += 1,
                sent => return sent.map(Some),
            }
            view = self.view_for(bucket, change).await?;
        }
    }

    async fn destination_objects(&self, at: &RemoteBucket) -> Result<RemoteObjects, ReplicationError> {
        Ok(RemoteObjects::new(self.stores.remote(&at.remote).await?, at.bucket.clone()))
    }

    async fn delete_in_store(
        &self,
        bucket: &Bucket,
        at: &RemoteBucket,
        change: &Change,
    ) -> Result<(), ReplicationError> {
        let (destination, key) = (self.destination_objects(at).await?, change.key.as_str());
        // A key that cannot be stored there was never sent. Without the lookup, a repeat would add a delete marker.
        if can_store(&destination, key).await?
            && let Some(there) = destination.current(key).await?
        {
            Box::pin(self.clear_at_store(bucket, change, None, mark::loss_of(self.site_id(bucket)?, &there))).await?;
            destination.delete(key).await?;
        }
        Ok(())
    }

    /// Uploads a version as `copy`, or updates its tags and locks if the destination has it.
    async fn send_to_bucket(
        &self,
        bucket: &Bucket,
        at: &RemoteBucket,
        (version, copy): (ViewedVersion<'_>, ObjectHead),
        policy: UploadPolicy,
        change: &Change,
    ) -> Result<u64, ReplicationError> {
        let kind = change.kind;
        let (site, here, destination) = (self.site_id(bucket)?, &version.head, self.destination_objects(at).await?);
        if let Some(reason) = obstacle(&destination, &copy).await? {
            return if policy == UploadPolicy::Never { Ok(0) } else { Err(ReplicationError::Unsendable(reason)) };
        }
        let source = version.described_as(copy);
        // Other stores may ignore the condition, and a repeat would then add a version.
        let is_conditional = matches!(destination.store.product(), Product::Aws | Product::Holdfast);
        let is_new = matches!(kind, ChangeKind::Put | ChangeKind::Copied);
        if is_conditional && is_new && here.object.summary.size <= BUFFERED_MAX {
            match upload(&destination, &source, true).await {
                Err(StoreError::Remote(error)) if error.status() == Some(412) => {}
                sent => return Ok(sent?),
            }
        }
        let there = destination.current(&here.key).await?;
        let relation = there.as_ref().map(|there| mark::relation(site, here, there));
        let loss = there.as_ref().filter(|_| relation != Some(CopyRelation::Same)).map(|it| mark::loss_of(site, it));
        if let Some(there) = there.filter(|_| relation == Some(CopyRelation::Same) && policy != UploadPolicy::Always) {
            self.amend_copy(&destination, here, there, kind).await?;
            return Ok(0);
        }
        // Two buckets that replicate to each other would exchange a key's last versions for ever.
        let may_loop = relation.is_some() && !kind.is_difference() && mark::has_returned(site, here);
        if !policy.allows(relation) || may_loop && compare::replicates(&destination).await? {
            return Ok(0);
        }
        if let Some(loss) = loss {
            Box::pin(self.clear_at_store(bucket, change, Some(&here.object.summary), loss)).await?;
        }
        Ok(upload(&destination, &source, false).await?)
    }

    /// What a change of this kind amends on `there`, which is a copy of `here`.
    async fn amendment(
        &self,
        destination: &RemoteObjects,
        here: &ObjectHead,
        mut there: ObjectHead,
        kind: ChangeKind,
    ) -> Result<AttributeDrift, StoreError> {
        there.object.detail.tags = destination.tags(&here.key, None).await?;
        Ok(AttributeDrift::amended_by(kind, &here.object.detail, &there.object.detail, self.lock_time_ms()))
    }

    async fn amend_copy(
        &self,
        destination: &RemoteObjects,
        here: &ObjectHead,
        there: ObjectHead,
        kind: ChangeKind,
    ) -> Result<(), StoreError> {
        let (key, ours) = (here.key.as_str(), &here.object.detail);
        let drift = self.amendment(destination, here, there, kind).await?;
        if let Some((retention, bypass)) = drift.retention {
            destination.set_retention(key, retention, bypass).await?;
        }
        if let Some(on) = drift.legal_hold {
            destination.set_legal_hold(key, on).await?;
        }
        if drift.tags {
            destination.set_tags(key, &ours.tags).await?;
        }
        Ok(())
    }
}

/// Whether the destination would store this key under the same name.
async fn can_store(destination: &RemoteObjects, key: &str) -> Result<bool, StoreError> {
    Ok(!has_dot_segments(key) && !destination.store.misreads(&destination.bucket, key).await?)
}

/// Says why an object cannot be sent to the destination, if that is so.
async fn obstacle(destination: &RemoteObjects, head: &ObjectHead) -> Result<Option<&'static str>, StoreError> {
    if !can_store(destination, &head.key).await? {
        return Ok(Some("the destination would read this key as a different one"));
    }
    let sink =
        RemoteSink { store: &destination.store, bucket: &destination.bucket, only_if_absent: false, digest_from: None };
    Ok(match head.encryption {
        ServerEncryption::Customer => Some("an object with a customer-provided key (SSE-C) can only go to a standby"),
        ServerEncryption::Managed | ServerEncryption::Kms if !destination.store.endpoint().is_confidential() => {
            Some("an encrypted object is only sent to a remote with an https endpoint")
        }
        ServerEncryption::Kms => (!sink.applies_kms(head).await?)
            .then_some("the destination ignores SSE-KMS, and would store the object unencrypted"),
        ServerEncryption::None | ServerEncryption::Managed => None,
    })
}

/// Copies a version, and returns its size.
async fn upload(
    destination: &RemoteObjects,
    source: &ViewedVersion<'_>,
    only_if_absent: bool,
) -> Result<u64, StoreError> {
    let (head, stop) = (&source.head, CancellationToken::new());
    let (store, bucket, summary) = (&*destination.store, destination.bucket.as_str(), &head.object.summary);
    let mut with_digest = head.object.detail.lock != Default::default();
    loop {
        let digest_from = with_digest.then_some(source as &dyn ObjectStore);
        let sink = RemoteSink { store, bucket, only_if_absent, digest_from };
        let transfer = Transfer { source, sink: &sink, stop: &stop };
        match transfer.copy(&head.key, head.version.as_deref(), summary).await {
            Err(error) if !with_digest && summary.size > BUFFERED_MAX && RemoteSink::may_need_digest(&error) => {
                with_digest = true;
            }
            copied => return Ok(copied?.size),
        }
    }
}
