//! Sends one change to a standby: reads a view of the key, and makes the standby equal to it.
//!
//! ```text
//! read a view ─▶ plan ─▶ each step: without data ─▶ with data ─▶ done
//!      ▲                                  │             │
//!      └── staged a large version, the version is gone, the view is stale, or announced this primary
//! ```

mod plan;
mod staging;

use holdfast_gateway_store::local::KeyUser;
use holdfast_gateway_store::{ByteRange, RemoteError, RemoteRequestError, StoreError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::encryption::SealedBy;
use holdfast_wire::feed::Change;
use holdfast_wire::id::{ObjectKey, VersionId};
use holdfast_wire::object::Object;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{ProgressSelection, ReplicaRefusal, ReplicationLink, ReplicationRefusal};
use holdfast_wire::site::SiteMember;

use self::staging::StagedUpload;
use super::partner::{Partner, PartnerRefusal, done};
use super::protocol::{
    PartnerCall, PartnerResponse, PlainDataKey, SentContent, SentVersion, StagedVersion, StepOrigin, StepRequest,
};
use super::{ReplicationError, Replicator};

/// The maximum number of views that one change reads. Each of its three versions may need one more after staging,
/// and the gate may need another.
const VIEWS_MAX: u32 = 8;

/// The result of a step or a view that has not failed.
#[derive(PartialEq, Eq)]
enum SendOutcome {
    Applied,
    /// A version's data was staged. That may have taken long, so the view must be read again.
    Staged,
}

/// The transfer of one change.
struct KeySender<'a> {
    replicator: &'a Replicator,
    bucket: &'a Bucket,
    change: &'a Change,
    partner: Partner,
    /// Whether the standby demands the proof for each step. Otherwise this sender finds it before it sends the step.
    is_gate_there: bool,
    /// The uploads that this sender has begun or resumed, and has not used yet.
    uploads: Vec<StagedUpload>,
    /// The number of bytes of data that were sent.
    sent: u64,
}

impl Replicator {
    /// Makes the standby's key equal for this change, and returns the number of bytes of data that were sent.
    pub(crate) async fn send_to_standby(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        change: &Change,
    ) -> Result<u64, ReplicationError> {
        let confirmed = match SiteMember::of(bucket) {
            Some(_) if link.partner.is_none() => Some(Box::pin(self.await_copy(bucket)).await?),
            _ => None,
        };
        let (bucket, link) = confirmed.as_ref().map_or((bucket, link), |(bucket, link)| (&**bucket, link));
        if !link.role.sends() {
            return Err(ReplicationRefusal::Role(link.role).into());
        }
        let partner = self.partner(bucket, &link.other).await?;
        Box::pin(self.check_history_for_sender(bucket, link)).await?;
        let mut sender =
            KeySender { replicator: self, bucket, change, partner, is_gate_there: true, uploads: Vec::new(), sent: 0 };
        let (mut last, mut announced) = (StoreError::Replaced.into(), false);
        for _ in 0..VIEWS_MAX {
            match sender.send_view().await {
                Ok(SendOutcome::Applied) => return Ok(sender.sent),
                Ok(SendOutcome::Staged) => {}
                Err(ReplicationError::Partner(PartnerRefusal::Replica(ReplicaRefusal::Unannounced))) if !announced => {
                    (sender.partner, announced) = (self.announce_again(bucket).await?, true);
                }
                Err(ReplicationError::Partner(PartnerRefusal::Unproven)) => sender.is_gate_there = false,
                Err(error) if needs_new_view(&error) => last = error,
                Err(error) => return Err(error),
            }
        }
        Err(last)
    }

    /// Announces this primary out of turn, and returns the partner to which it may send from now on.
    async fn announce_again(&self, bucket: &Bucket) -> Result<Partner, ReplicationError> {
        // The standby may lack settings that this gateway's record of the bucket lacks too.
        let before = self.same_bucket_now(bucket).await?;
        // An announcement replaces the time up to which the standby knows itself to be complete.
        let progress = self.router().replications(ProgressSelection::Of(bucket.id)).await?;
        self.announce(&before, progress.first().and_then(|progress| progress.complete_ms)).await?;
        // The report may have named a new standby, or fenced this bucket.
        let now = self.same_bucket_now(bucket).await?;
        match ReplicationLink::of(&now).ok_or(ReplicationRefusal::NotReplicated)? {
            link if link.role.sends() => self.partner(&now, &link.other).await,
            link => Err(ReplicationRefusal::Role(link.role).into()),
        }
    }
}

/// Whether the error may be the result of a later write, or of another sender's progress.
fn needs_new_view(error: &ReplicationError) -> bool {
    match error {
        ReplicationError::Partner(refusal) => {
            matches!(refusal, PartnerRefusal::NotStaged | PartnerRefusal::Replica(ReplicaRefusal::Stale))
        }
        // The second is a version that is removed while it is being read.
        ReplicationError::Store(error) => {
            matches!(
                error,
                StoreError::Replaced | StoreError::Remote(RemoteRequestError::Failed(RemoteError::BodyAborted))
            )
        }
        _ => false,
    }
}

impl KeySender<'_> {
    fn key(&self) -> &ObjectKey {
        &self.change.key
    }

    async fn send_view(&mut self) -> Result<SendOutcome, ReplicationError> {
        let named = self.change.version.unwrap_or(VersionId::Null);
        let mut ids = vec![named];
        ids.extend(self.uploads.iter().map(|upload| upload.id).filter(|id| *id != named));
        let read_ms = self.replicator.now_ms();
        let view = self.replicator.router().key_view(self.bucket, self.key(), &ids).await?;
        if SiteMember::of(self.bucket).is_some() && !PlantedBug::ObjectOvertakes.is_planted() {
            self.partner.needs = Some(Box::pin(self.replicator.await_settings(self.bucket)).await?);
        }

        let era = self.partner.needs.map_or(view.as_of.era, |settings| settings.era);
        self.partner.origin = view.position.0.map(|position| StepOrigin { era, position });
        self.replicator.clear_origin(self.bucket, &self.partner).await?;

        self.abort_obsolete(&view).await;
        for step in plan::steps(&view, named, self.change.kind) {
            let request = StepRequest { key: self.key().clone(), as_of: view.as_of, read_ms, step };
            if !self.is_gate_there
                && !Box::pin(self.replicator.clear_step(self.bucket, &self.partner, &request, self.change)).await?
            {
                return Err(StoreError::Replaced.into());
            }
            if self.send_step(request).await? == SendOutcome::Staged {
                return Ok(SendOutcome::Staged);
            }
        }
        Ok(SendOutcome::Applied)
    }

    async fn send_step(&mut self, mut request: StepRequest) -> Result<SendOutcome, ReplicationError> {
        let Some(SentVersion { object, content, .. }) = request.step.version().cloned() else {
            return self.apply(request).await;
        };
        let staged = StagedVersion::of(self.key(), &object);
        let is_staged = self.take_staged(&staged);
        let version = |request: &mut StepRequest, content, data_key| {
            if let Some(version) = request.step.version_mut() {
                // Where the data is stored, and how its key is wrapped here, is of no use to the standby.
                version.object = object.portable();
                version.object.detail.noncurrent_ms = object.detail.noncurrent_ms;
                (version.content, version.data_key) = (content, data_key);
            }
        };
        if content == SentContent::Known && !is_staged {
            version(&mut request, content, None);
            match self.apply(request.clone()).await {
                Err(ReplicationError::Partner(PartnerRefusal::Replica(ReplicaRefusal::NeedsContent))) => {}
                result => return result,
            }
        }
        let content = plan::with_data(&object);
        // This comes first, so that nothing is staged for a version that cannot be sent.
        let data_key = self.data_key(&object).await?;
        if content == SentContent::Staged && !is_staged {
            self.stage(object.summary.version(), staged).await?;
            return Ok(SendOutcome::Staged);
        }
        version(&mut request, content, data_key);
        if content == SentContent::Staged {
            return self.apply(request).await;
        }
        let (call, range) = (self.call_for(request), ByteRange { first: 0, len: staged.len });
        self.sent += self.send_data(call, &staged, range).await?;
        Ok(SendOutcome::Applied)
    }

    fn call_for(&self, request: StepRequest) -> PartnerCall {
        match self.is_gate_there {
            true => PartnerCall::ApplyIfProven(
                Box::new(request),
                Box::new(Change { actor: None, extension: None, ..self.change.clone() }),
            ),
            false => PartnerCall::Apply(Box::new(request)),
        }
    }

    async fn apply(&self, request: StepRequest) -> Result<SendOutcome, ReplicationError> {
        self.confirm(self.partner.call(self.call_for(request)).await?).map(|()| SendOutcome::Applied)
    }

    /// Fails unless the call has succeeded, and notes the position at which the standby has stored a step.
    fn confirm(&self, response: PartnerResponse) -> Result<(), ReplicationError> {
        match (response, self.partner.pairing(self.bucket)) {
            (PartnerResponse::Applied(position), Some(pairing)) => {
                self.replicator.witness.note(pairing, position);
                Ok(())
            }
            (response, _) => done(response),
        }
    }

    /// Sends a call with a range of a version's stored bytes, and returns their number.
    async fn send_data(
        &self,
        call: PartnerCall,
        version: &StagedVersion,
        range: ByteRange,
    ) -> Result<u64, ReplicationError> {
        let data = self.replicator.read_stored(self.bucket, &version.key, version.seq, range).await?;
        self.confirm(self.partner.send(call, range.len, data.ok_or(StoreError::Replaced)?).await?).map(|()| range.len)
    }

    /// Unwraps the data key of an SSE-S3 or SSE-KMS object.
    async fn data_key(&self, object: &Object) -> Result<Option<PlainDataKey>, ReplicationError> {
        if object.detail.seal.as_ref().is_none_or(|seal| seal.by == SealedBy::Customer) {
            return Ok(None);
        }
        if !self.partner.is_confidential() {
            return Err(ReplicationError::Unsendable(
                "the object is encrypted with SSE-S3 or SSE-KMS, and its key is only sent to an https endpoint",
            ));
        }
        let key = self.replicator.stores.local.key_of(object, None, KeyUser::Cluster).await;
        Ok(key.map_err(StoreError::Local)?.map(|key| PlainDataKey(*key.expose())))
    }
}
