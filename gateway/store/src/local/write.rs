//! Writes objects and parts: receives and verifies the data, then commits the record that references it.

use futures::future::BoxFuture;
use holdfast_cluster::admission::DiskWork;
use holdfast_cluster::router::{RequestModes, RouteError, UploadedBlob, WriteResult};
use holdfast_gateway_protocol::body::{Intake, ReceivedBody};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::condition::WriteCondition;
use holdfast_wire::encryption::{Encryption, stored_len};
use holdfast_wire::id::{BlobId, ObjectKey, RequestId, UploadId};
use holdfast_wire::object::{Attributes, NewBody, Part, Upload};
use holdfast_wire::request::{PutObject, PutPart, Write};
use holdfast_wire::seam::scheduler;
use holdfast_wire::service::Body;
use tokio::time::Instant;

use super::keys::{NewObjectKey, commit_deadline};
use super::{KeyUser, LocalStore, RequestedEncryption};
use crate::encryption;
use crate::encryption::CustomerKey;
use crate::error::StoreError;
use crate::verify::PARTS_MAX;

/// An object to write, without its data.
pub struct NewObject<'a> {
    pub key: &'a ObjectKey,
    pub condition: WriteCondition,
    pub owner: String,
    pub attributes: Attributes,
}

/// A body that was received and verified.
pub struct IngestedBody {
    pub body: NewBody,
    pub received: ReceivedBody,
    /// For a blob, the deadline for the write that references it.
    pub name_by: Option<Instant>,
}

/// The error for a write outcome of the wrong kind, which a replica of this version never returns.
pub fn unexpected(answer: &WriteResult) -> s3s::S3Error {
    holdfast_gateway_protocol::error::of_route(RouteError::Unknown(format!(
        "unexpected write outcome: {:?}",
        answer.outcome
    )))
}

impl LocalStore {
    /// Writes an object. Also returns how it was encrypted. The key is obtained before the body is read.
    pub async fn put(
        &self,
        bucket: &Bucket,
        modes: RequestModes,
        NewObject { key, condition, owner, mut attributes }: NewObject<'_>,
        encryption: RequestedEncryption<&CustomerKey>,
        user: KeyUser<'_>,
        body: Intake,
    ) -> Result<(WriteResult, Option<Encryption>), StoreError> {
        let mut new = self.new_key(bucket, encryption, user).await?;
        let IngestedBody { body, received, name_by } = self.receive_object(bucket, key, body, new.as_mut()).await?;
        let once = user.request_id_with(&received);
        let (etag, seal) = (NewObjectKey::etag(new.as_ref(), received.etag), new.map(|new| new.seal));
        attributes.seal.clone_from(&seal);
        let (checksum, blob) = (Some(received.checksum), blob_of(&body).zip(name_by));
        let put = PutObject { bucket: bucket.id, key: key.clone(), condition, owner, attributes, etag, checksum, body };
        if blob.is_none() && seal.as_ref().is_some_and(Encryption::is_wrapped_by_kms) {
            return Box::pin(self.put_inline_with_kms(once, bucket, modes, put)).await;
        }
        Ok((self.commit(once, bucket, key, modes, Write::Put(put), blob).await?, seal))
    }

    /// The wait for the disks can outlast the wrapped key, which is therefore [renewed](Self::renew) afterwards.
    async fn put_inline_with_kms(
        &self,
        once: Option<RequestId>,
        bucket: &Bucket,
        modes: RequestModes,
        mut put: PutObject,
    ) -> Result<(WriteResult, Option<Encryption>), StoreError> {
        let began = Instant::now();
        let key = &put.key.clone();
        let work = DiskWork::entry(1, put.body.len());

        let writing = async move {
            self.renew(put.attributes.seal.as_mut(), began).await?;
            let seal = put.attributes.seal.clone();
            let written = self.commit(once, bucket, key, modes, Write::Put(put), None).await?;
            Ok::<_, StoreError>((written, seal))
        };
        self.router.with_room(bucket, key, work, writing).await?
    }

    pub async fn put_part(
        &self,
        bucket: &Bucket,
        modes: RequestModes,
        (upload, number): (&Upload, u16),
        customer: Option<&CustomerKey>,
        user: KeyUser<'_>,
        body: Intake,
    ) -> Result<WriteResult, StoreError> {
        let (key, new) = (&upload.key, self.part_key(upload.attributes.seal.as_ref(), customer, user).await?);
        let IngestedBody { body, received, name_by } = self.receive(bucket, key, body, new.as_ref()).await?;
        let once = user.request_id_with(&received);
        let (etag, salt) = (NewObjectKey::etag(new.as_ref(), received.etag), new.map(|new| new.seal.salt));
        let (checksum, blob) = (Some(received.checksum), blob_of(&body).zip(name_by));
        let part =
            PutPart { bucket: bucket.id, key: key.clone(), upload: upload.id, number, etag, checksum, body, salt };
        Ok(self.commit(once, bucket, key, modes, Write::PutPart(part), blob).await?)
    }

    /// Runs `writing`, which stores `len` bytes, once the disks have room. A copy that is refused has thus read nothing.
    pub async fn with_room<T, E: From<StoreError>>(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        len: u64,
        writing: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let work = if len <= self.inline_max { DiskWork::entry(1, len) } else { DiskWork::upload(Some(len)) };
        self.router.with_room(bucket, key, work, writing).await.map_err(StoreError::Route)?
    }

    /// Looks up an upload in progress. Call it before reading a part's body, so that no data is transferred for an
    /// upload that no longer exists.
    pub async fn open_upload(&self, bucket: &Bucket, key: &ObjectKey, id: UploadId) -> Result<Upload, StoreError> {
        Ok(self.router.list_parts(bucket, key, id, u16::MAX, 1).await?.0)
    }

    /// Lists all parts of an upload in ascending order.
    pub async fn all_parts(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        id: UploadId,
    ) -> Result<(Upload, Vec<Part>), RouteError> {
        let mut all: Vec<Part> = Vec::new();
        loop {
            let after = all.last().map_or(0, |part| part.number);
            let (upload, parts, more) = self.router.list_parts(bucket, key, id, after, PARTS_MAX.into()).await?;
            let progress = !parts.is_empty();
            all.extend(parts);
            if !more || !progress {
                return Ok((upload, all));
            }
        }
    }

    /// [Receives](Self::receive) the body of a whole object, and [renews](Self::renew) its new key.
    pub async fn receive_object(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        intake: Intake,
        new: Option<&mut NewObjectKey>,
    ) -> Result<IngestedBody, StoreError> {
        let began = Instant::now();
        let ingested = self.receive(bucket, key, intake, new.as_deref()).await?;
        let mut seal = new.map(|new| &mut new.seal);
        let renewed = self.renew(seal.as_deref_mut(), began).await;
        if let (Err(_), Some(blob)) = (&renewed, blob_of(&ingested.body)) {
            self.reclaim(bucket, key, blob);
        }
        renewed?;

        let name_by = ingested.name_by.map(|name_by| commit_deadline(seal.as_deref(), name_by));
        Ok(IngestedBody { name_by, ..ingested })
    }

    /// Receives a body: a small one into memory, a large one onto the disks of a quorum. On success, its length and
    /// checksums match what was declared. The body is encrypted if a key is given.
    pub async fn receive(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        intake: Intake,
        encryption: Option<&NewObjectKey>,
    ) -> Result<IngestedBody, StoreError> {
        if intake.len <= self.inline_max {
            let (bytes, received) = intake.collect().await?;
            let bytes = match encryption {
                Some(key) => encryption::seal(&key.segment(), &bytes),
                None => bytes,
            };
            return Ok(IngestedBody { body: NewBody::Inline(bytes), received, name_by: None });
        }
        scheduler::heavy();
        let plain = (!intake.may_be_shorter).then_some(intake.len);
        let (mut stream, verification) = intake.stream_in(Some(&self.hash_pool));
        if let Some(key) = encryption {
            stream = match plain {
                Some(len) => encryption::seal_stream(key.segment(), len, stream),
                None => encryption::seal_to_end(key.segment(), stream),
            };
        }
        let stored = |plain: u64| if encryption.is_some() { stored_len(plain) } else { plain };
        let uploaded = Box::pin(self.router.upload(bucket, key, Body { len: plain.map(stored), stream })).await;
        match (uploaded, verification.take()) {
            (Ok(UploadedBlob { id, name_by }), Some(Ok(received))) => Ok(IngestedBody {
                body: NewBody::Blob { id, len: stored(received.len) },
                received,
                name_by: Some(name_by),
            }),
            (Ok(UploadedBlob { id, .. }), Some(Err(error))) => {
                self.reclaim(bucket, key, id);
                Err(error.into())
            }
            // The response came before the end of the body, so the blob cannot be complete.
            (Ok(UploadedBlob { id, .. }), None) => {
                self.reclaim(bucket, key, id);
                Err(RouteError::SlowDown("a node responded before the upload was complete".to_owned()).into())
            }
            (Err(_), Some(Err(error))) => Err(error.into()),
            (Err(error), _) => Err(error.into()),
        }
    }

    /// Deletes an uploaded blob that no object will reference. Runs in the background, so the response is not delayed.
    pub fn reclaim(&self, bucket: &Bucket, key: &ObjectKey, blob: BlobId) {
        self.tasks.spawn(self.router.drop_blob(bucket, key, blob));
    }

    /// Commits a write before the deadline of its blob. The blob is reclaimed if the write was definitely not applied,
    /// or repeats an earlier one with the request ID `once`.
    pub fn commit<'a>(
        &'a self,
        once: Option<RequestId>,
        bucket: &'a Bucket,
        key: &'a ObjectKey,
        modes: RequestModes,
        write: Write,
        blob: Option<(BlobId, Instant)>,
    ) -> BoxFuture<'a, Result<WriteResult, RouteError>> {
        Box::pin(async move {
            let Some((id, by)) = blob else { return self.router.write_as(once, bucket, key, modes, write).await };
            let written = Box::pin(self.router.write_as_by((once, by), bucket, key, modes, write)).await;
            let is_unused = match &written {
                Ok(written) => written.unused_blob,
                Err(error) => !matches!(error, RouteError::Unknown(_)),
            };
            if is_unused {
                self.reclaim(bucket, key, id);
            }
            written
        })
    }
}

fn blob_of(body: &NewBody) -> Option<BlobId> {
    match body {
        NewBody::Blob { id, .. } => Some(*id),
        NewBody::Inline(_) => None,
    }
}
