//! Writes what a primary sends: steps, and the parts of staging uploads. Nothing is committed before the checksum of
//! its data has been verified.

use std::sync::{Arc, OnceLock};

use futures::{StreamExt, stream};
use holdfast_cluster::router::{RequestModes, RouteError, UploadedBlob};
use holdfast_gateway_store::local::commit_deadline;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::error::CallError;
use holdfast_wire::id::ObjectKey;
use holdfast_wire::migration::STAGING;
use holdfast_wire::object::{Attributes, NewBody, Upload};
use holdfast_wire::replication::{
    ReplicaContent, ReplicaRefusal, ReplicaStep, ReplicaVersion, ReplicaWrite, SiteId, TimelinePosition,
};
use holdfast_wire::request::{PutPart, Refusal, Write};
use holdfast_wire::seam::scheduler;
use holdfast_wire::service::Body;
use tokio::time::Instant;

use super::error::PartnerCallError;
use crate::replication::Replicator;
use crate::replication::protocol::frame::IncomingData;
use crate::replication::protocol::{PartnerResponse, SentContent, SentStep, SentVersion, StagedVersion, StepRequest};

impl Replicator {
    /// Returns a position that includes the step, if the shard has a timeline.
    pub(super) async fn apply_step(
        &self,
        bucket: &Bucket,
        from: SiteId,
        StepRequest { key, as_of, read_ms, mut step }: StepRequest,
        data: IncomingData,
    ) -> Result<Option<TimelinePosition>, PartnerCallError> {
        if let Some(SentVersion { object, data_key, .. }) = step.version_mut()
            && let Err(refusal) = self.localize(object, data_key.take()).await
        {
            data.finish().await?;
            return Err(refusal.into());
        }
        let began = Instant::now();
        let (body, blob) = self.receive(bucket, &key, data).await?;
        if let Some(SentVersion { object, content: SentContent::Attached, .. }) = step.version_mut()
            && let Err(refusal) = self.renew_key(object, began).await
        {
            if let Some(blob) = blob {
                self.stores.local.reclaim(bucket, &key, blob.id);
            }
            return Err(refusal.into());
        }
        let seal = step.version_mut().and_then(|version| version.object.detail.seal.as_ref());
        let name_by = blob.map(|blob| commit_deadline(seal, blob.name_by));

        let version = |SentVersion { object, content, damaged, .. }| {
            let content = match content {
                SentContent::Known => ReplicaContent::Known,
                SentContent::Attached => ReplicaContent::Body(body),
                SentContent::Staged => ReplicaContent::Parts(StagedVersion::of(&key, &object).upload(from, bucket.id)),
            };
            ReplicaVersion { object, content, damaged }
        };
        let step = match step {
            SentStep::Newest(sent) => ReplicaStep::Newest(sent.map(version)),
            SentStep::Older(sent) => ReplicaStep::Older(version(sent)),
            SentStep::Absent(id) => ReplicaStep::Absent(id),
        };
        let mut write = ReplicaWrite { bucket: bucket.id, key: key.clone(), from, as_of, read_ms, step };
        let written = self.router().replicate(bucket, write.clone(), name_by).await;
        // A node keeps the blob if an earlier write of this step has referenced it.
        if let Some(blob) =
            blob.filter(|_| written.as_ref().is_err_and(|error| !matches!(error, RouteError::Unknown(_))))
        {
            self.stores.local.reclaim(bucket, &key, blob.id);
        }
        let needs_key = matches!(written, Err(RouteError::Refused(Refusal::Replica(ReplicaRefusal::NeedsKey))));
        match &mut write.step {
            ReplicaStep::Newest(Some(version)) | ReplicaStep::Older(version) if needs_key => {
                self.rewrap_own_key(bucket, &key, &mut version.object).await?;
                version.content = ReplicaContent::Known;
                Ok(self.router().replicate(bucket, write, None).await?)
            }
            ReplicaStep::Newest(_) | ReplicaStep::Older(_) | ReplicaStep::Absent(_) | ReplicaStep::Moved { .. } => {
                Ok(written?)
            }
        }
    }

    /// Creates the upload unless it exists, and lists its parts.
    pub(super) async fn begin_staging(
        &self,
        bucket: &Bucket,
        from: SiteId,
        staged: &StagedVersion,
    ) -> Result<PartnerResponse, PartnerCallError> {
        let (key, id, attributes) = (&staged.key, staged.upload(from, bucket.id), Attributes::default());
        let upload =
            Upload { key: key.clone(), id, initiated_ms: 0, owner: STAGING.to_owned(), attributes, checksum: None };
        let create = Write::CreateUpload { bucket: bucket.id, upload };
        self.router().write(bucket, key, RequestModes::default(), create).await?;
        let (_, parts) = self.stores.local.all_parts(bucket, key, id).await?;
        Ok(PartnerResponse::Parts(parts.into_iter().map(|part| part.number).collect()))
    }

    pub(super) async fn stage_part(
        &self,
        bucket: &Bucket,
        from: SiteId,
        staged: &StagedVersion,
        number: u16,
        data: IncomingData,
    ) -> Result<PartnerResponse, PartnerCallError> {
        let (key, upload) = (&staged.key, staged.upload(from, bucket.id));
        let (body, blob) = self.receive(bucket, key, data).await?;
        // Only the bytes of the part are used, so it needs no digests.
        let (etag, checksum, salt) = (String::new(), None, None);
        let part = PutPart { bucket: bucket.id, key: key.clone(), upload, number, etag, checksum, body, salt };
        let blob = blob.map(|blob| (blob.id, blob.name_by));
        self.stores.local.commit(None, bucket, key, RequestModes::default(), Write::PutPart(part), blob).await?;
        Ok(PartnerResponse::Done)
    }

    pub(super) async fn abort_staging(
        &self,
        bucket: &Bucket,
        from: SiteId,
        staged: &StagedVersion,
    ) -> Result<PartnerResponse, PartnerCallError> {
        let (key, upload) = (&staged.key, staged.upload(from, bucket.id));
        let abort = Write::AbortUpload { bucket: bucket.id, key: key.clone(), upload };
        match self.router().write(bucket, key, RequestModes::default(), abort).await {
            Ok(_) | Err(RouteError::Refused(Refusal::NoSuchUpload)) => Ok(PartnerResponse::Done),
            Err(error) => Err(error.into()),
        }
    }

    /// Receives and verifies data: a little into memory, more onto the disks of a quorum.
    async fn receive(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        data: IncomingData,
    ) -> Result<(NewBody, Option<UploadedBlob>), PartnerCallError> {
        let (local, len) = (&self.stores.local, data.left());
        if len <= local.inline_max {
            return Ok((NewBody::Inline(data.collect().await?), None));
        }
        scheduler::heavy();
        let verdict = Arc::new(OnceLock::new());
        let verified = stream::try_unfold((data, verdict.clone()), |(mut data, verdict)| async move {
            let result = match data.next_piece().await {
                Ok(Some(piece)) => return Ok(Some((piece, (data, verdict)))),
                Ok(None) => data.finish().await,
                Err(error) => Err(error),
            };
            verdict.get_or_init(|| result);
            result.map(|()| None).map_err(|_| CallError::Aborted)
        });
        let uploaded = self.router().upload(bucket, key, Body { len: Some(len), stream: verified.boxed() }).await;
        let verdict = verdict.get().copied();
        if let (Ok(blob), None | Some(Err(_))) = (&uploaded, verdict) {
            local.reclaim(bucket, key, blob.id);
        }
        match (uploaded, verdict) {
            (Ok(blob), Some(Ok(()))) => Ok((NewBody::Blob { id: blob.id, len }, Some(blob))),
            (_, Some(Err(error))) => Err(error.into()),
            (Ok(_), None) => {
                Err(RouteError::SlowDown("a node responded before the upload was complete".to_owned()).into())
            }
            (Err(error), _) => Err(error.into()),
        }
    }
}
