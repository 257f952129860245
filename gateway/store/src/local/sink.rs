//! Stores a copy as an ordinary write of the bucket's owner.

use async_trait::async_trait;
use holdfast_cluster::router::{RequestModes, WriteResult};
use holdfast_gateway_protocol::body::Intake;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::condition::WriteCondition;
use holdfast_wire::encryption::SealedBy;
use holdfast_wire::id::{ObjectKey, UploadId};
use holdfast_wire::object::{Checksum, Upload};
use holdfast_wire::request::{CompleteUpload, Write, WriteOutcome};

use super::write::{NewObject, unexpected};
use super::{KeyUser, LocalStore, RequestedEncryption};
use crate::KmsKeyMap;
use crate::encryption::CustomerKey;
use crate::error::StoreError;
use crate::object::{ObjectHead, ObjectSink, PartPlan, ServerEncryption, StoredPart};

pub struct LocalSink<'a> {
    pub store: &'a LocalStore,
    pub bucket: &'a Bucket,
    pub key: &'a ObjectKey,
    pub condition: WriteCondition,
    /// The SSE-C key that was sent to the source.
    pub customer: Option<CustomerKey>,
}

impl LocalSink<'_> {
    /// An encrypted object stays encrypted, and SSE-KMS keeps its key unless the bucket's migration maps it. The
    /// client's key is used only if the source has used it, so that a reader cannot lock others out.
    pub fn encryption(&self, head: &ObjectHead) -> RequestedEncryption<&CustomerKey> {
        match (head.encryption, &self.customer) {
            (ServerEncryption::Customer, Some(customer)) => RequestedEncryption::Customer(customer),
            (ServerEncryption::None, _) => RequestedEncryption::BucketDefault,
            (ServerEncryption::Kms, _) => match KmsKeyMap::of(self.bucket).choice(&head.kms) {
                Some(choice) => RequestedEncryption::Kms(choice),
                None => RequestedEncryption::Cluster,
            },
            (ServerEncryption::Managed | ServerEncryption::Customer, _) => RequestedEncryption::Cluster,
        }
    }

    /// Creates `upload` with a new data key. If it already exists, it keeps its key.
    pub async fn begin(&self, head: &ObjectHead, mut upload: Upload) -> Result<Upload, StoreError> {
        let new = self.store.new_key(self.bucket, self.encryption(head), KeyUser::Cluster).await?;
        upload.attributes.seal = new.map(|new| new.seal);
        self.write(Write::CreateUpload { bucket: self.bucket.id, upload: upload.clone() }).await?;
        Ok(upload)
    }

    async fn write(&self, write: Write) -> Result<WriteResult, StoreError> {
        Ok(self.store.router.write(self.bucket, self.key, RequestModes::default(), write).await?)
    }
}

#[async_trait]
impl ObjectSink for LocalSink<'_> {
    const RESUMABLE: bool = false;

    type Upload = Upload;
    type Stored = WriteOutcome;

    async fn put(&self, head: &ObjectHead, body: Intake) -> Result<WriteOutcome, StoreError> {
        let (condition, owner) = (self.condition.clone(), self.bucket.owner.clone());
        let new = NewObject { key: self.key, condition, owner, attributes: head.attributes() };
        let (modes, encryption) = (RequestModes::default(), self.encryption(head));
        Ok(self.store.put(self.bucket, modes, new, encryption, KeyUser::Cluster, body).await?.0.outcome)
    }

    async fn create_upload(&self, head: &ObjectHead, plan: &PartPlan) -> Result<(Upload, Vec<StoredPart>), StoreError> {
        let (id, owner) = (UploadId(self.store.random.next_u128()), self.bucket.owner.clone());
        let (attributes, checksum) = (head.attributes(), Some(plan.checksum));
        let upload = Upload { key: self.key.clone(), id, initiated_ms: 0, owner, attributes, checksum };
        Ok((self.begin(head, upload).await?, Vec::new()))
    }

    async fn put_part(&self, upload: &Upload, number: u16, body: Intake) -> Result<StoredPart, StoreError> {
        let uses_key = upload.attributes.seal.as_ref().is_some_and(|seal| seal.by == SealedBy::Customer);
        let (size, customer) = (body.len, self.customer.as_ref().filter(|_| uses_key));
        let (modes, part) = (RequestModes::default(), (upload, number));
        let written = self.store.put_part(self.bucket, modes, part, customer, KeyUser::Cluster, body).await?;
        match written.outcome {
            WriteOutcome::Stored { etag, checksum, .. } => Ok(StoredPart { number, size, etag, checksum }),
            WriteOutcome::Deleted { .. } | WriteOutcome::Refused(_) => Err(unexpected(&written).into()),
        }
    }

    async fn complete_upload(
        &self,
        upload: &Upload,
        head: &ObjectHead,
        parts: Vec<StoredPart>,
        checksum: Option<Checksum>,
    ) -> Result<WriteOutcome, StoreError> {
        let complete = CompleteUpload {
            bucket: self.bucket.id,
            key: self.key.clone(),
            upload: upload.id,
            condition: self.condition.clone(),
            parts: parts.into_iter().map(|part| (part.number, part.etag)).collect(),
            etag: head.object.summary.etag.clone(),
            checksum,
        };
        Ok(self.write(Write::CompleteUpload(complete)).await?.outcome)
    }

    async fn abort_upload(&self, upload: &Upload) -> Result<(), StoreError> {
        self.write(Write::AbortUpload { bucket: self.bucket.id, key: self.key.clone(), upload: upload.id })
            .await
            .map(drop)
    }
}
