//! Who carries a request out: a handler here, or [another store](super::elsewhere). A [moving](super::moving) bucket needs both.

use std::any::Any;
use std::sync::Arc;

use futures::FutureExt;
use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::condition::WriteCondition;
use holdfast_wire::elsewhere::RemoteBucket;
use holdfast_wire::id::VersionId;
use holdfast_wire::moving::MigrationStage;
use holdfast_wire::seam::scheduler;
use http::Response;
use s3s::dto::{Delete, DeleteObjectsInput, PostObjectInput, PutObjectInput, PutObjectOutput, UploadPartInput};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use super::answer::etag;
use super::copy::cross_store::CrossStoreCopy;
use super::moving::request::read_through;
use super::moving::switch::RegisteredWrite;
use super::moving::{MigratingBucket, MigrationError};
use super::request::{key, not_implemented};
use super::{ParsedRequest, S3Service};
use crate::call::{Call, ObjectName};
use crate::error::{of_route, slow_down};
use crate::operation::Operation;
use crate::remote::share::OperationSite;
use crate::remote::upload::ClientBody;

/// The place in another store that a request goes to.
pub struct RemoteTarget {
    pub(super) bucket: Arc<Bucket>,
    pub(super) at: RemoteBucket,
    pub(super) key: String,
    /// The objects of DeleteObjects that the caller may delete.
    pub(super) delete: Option<Delete>,
    pub(super) purpose: RemotePurpose,
    /// Of a copy whose source that store does not have.
    pub(super) across: Option<Box<CrossStoreCopy>>,
}

/// What a request to another store means for a move of its bucket.
pub(super) enum RemotePurpose {
    /// Nothing.
    Plain,
    /// It changes what a move would bring.
    Write(Option<RegisteredWrite>),
    /// It reads a version that is still to come, with these ids.
    ReadThrough { theirs: Option<String>, ours: VersionId },
    /// It completes an upload that was begun before the move.
    Complete(WriteCondition),
}

/// What a request brings besides its head and its document.
pub fn arriving<T: 'static>(req: &mut S3Request<T>) -> ClientBody {
    let trailers = req.trailing_headers.take();
    let input: &mut dyn Any = &mut req.input;
    let (body, len) = if let Some(put) = input.downcast_mut::<PutObjectInput>() {
        (put.body.take(), put.content_length)
    } else if let Some(part) = input.downcast_mut::<UploadPartInput>() {
        (part.body.take(), part.content_length)
    } else {
        (None, None)
    };
    ClientBody { body, len, trailers }
}

impl S3Service {
    /// Where a request is to be carried out, if not here.
    pub(crate) async fn elsewhere(&self, call: &Call, mut parsed: ParsedRequest<'_>) -> S3Result<Option<RemoteTarget>> {
        let ObjectName { bucket: name, key, .. } = &call.permit()?.intent().target;
        // The answer to a form is made here: its handler asks for the rest.
        if call.operation == Operation::PostObject || OperationSite::of(call.operation) == OperationSite::Here {
            return Ok(None);
        }
        let Some(bucket) = self.named(name).await? else { return Ok(None) };
        if RemoteBucket::of(&bucket).is_none() && MigrationStage::of(&bucket).is_none() {
            return self.crosses(call, None).await.map(|_| None);
        }
        async {
            match self.fork(call, bucket.clone(), key, &mut parsed).await {
                Err(MigrationError::Stale) => Ok(self
                    .fork(call, self.router.bucket_now(&bucket.name).await.map_err(of_route)?, key, &mut parsed)
                    .await?),
                forked => Ok(forked?),
            }
        }
        .boxed()
        .await
    }

    async fn fork(
        &self,
        call: &Call,
        bucket: Arc<Bucket>,
        key: &str,
        parsed: &mut ParsedRequest<'_>,
    ) -> Result<Option<RemoteTarget>, MigrationError> {
        // Parts are not waited for: their upload ends where it began.
        let (bucket, purpose) = match call.head.method.is_safe() || call.operation == Operation::UploadPart {
            true => (bucket, RemotePurpose::Plain),
            false => {
                self.writable(bucket).await.map(|(bucket, registered)| (bucket, RemotePurpose::Write(registered)))?
            }
        };
        let at = RemoteBucket::of(&bucket);
        let crosses = self.crosses(call, at.as_ref()).await?;
        match (at, MigratingBucket::of(self, &bucket)) {
            (Some(_), _) if OperationSite::of(call.operation) == OperationSite::Nobody => {
                Err(not_implemented(call.operation.name()).into())
            }
            (Some(at), _) => {
                let across = if crosses { CrossStoreCopy::of(parsed.input)? } else { None };
                let delete = parsed.input.downcast_ref::<DeleteObjectsInput>().map(|input| input.delete.clone());
                Ok(Some(RemoteTarget { bucket, at, key: key.to_owned(), delete, purpose, across }))
            }
            (None, Some(moving)) => moving.prepare(call, key, parsed).await,
            (None, None) => Ok(None),
        }
    }

    /// Whether it is a copy whose source is not in the store of its target.
    async fn crosses(&self, call: &Call, target: Option<&RemoteBucket>) -> S3Result<bool> {
        if matches!(call.operation, Operation::CopyObject | Operation::UploadPartCopy)
            && let Some(source) = &call.permit()?.intent().source
            && Box::pin(self.away(&source.bucket)).await?.as_ref().map(|(_, at)| &at.remote)
                != target.map(|at| &at.remote)
        {
            return match call.head.headers.contains_key("x-amz-copy-source-server-side-encryption-customer-key") {
                true => Err(not_implemented("Copying an object with a customer's key between stores")),
                false => Ok(true),
            };
        }
        Ok(false)
    }

    /// The bucket of this name. One that is not there is the handler's business.
    async fn named(&self, name: &str) -> S3Result<Option<Arc<Bucket>>> {
        let Ok(name) = name.parse() else { return Ok(None) };
        match self.confirmed(&name).await {
            Err(RouteError::NoSuchBucket) => Ok(None),
            bucket => bucket.map(Some).map_err(of_route),
        }
    }

    /// The same, if its objects are not here.
    pub(super) async fn away(&self, name: &str) -> S3Result<Option<(Arc<Bucket>, RemoteBucket)>> {
        Ok(self.named(name).await?.and_then(|bucket| RemoteBucket::of(&bucket).map(|at| (bucket, at))))
    }

    /// Puts the file of a form where its bucket is, if that is elsewhere.
    pub(super) async fn put_elsewhere(
        &self,
        req: &mut S3Request<PostObjectInput>,
    ) -> S3Result<Option<S3Response<PutObjectOutput>>> {
        let Some(call) = Call::of(&req.extensions).cloned() else { return Ok(None) };
        let input = &mut req.input;
        let Some(bucket) = self.named(&input.bucket).await? else { return Ok(None) };
        let (bucket, registered) = self.writable(bucket).await?;
        let Some(at) = RemoteBucket::of(&bucket) else {
            if let Some(moving) =
                MigratingBucket::of(self, &bucket).filter(|_| input.if_match.is_some() || input.if_none_match.is_some())
            {
                Box::pin(moving.need(&key(input.key.clone())?, None)).await?;
            }
            return Ok(None);
        };
        let there = RemoteTarget {
            bucket,
            at,
            key: input.key.clone(),
            delete: None,
            across: None,
            purpose: RemotePurpose::Write(registered),
        };
        let arriving = ClientBody { body: input.body.take(), len: input.content_length, trailers: None };
        let answer = Box::pin(self.answered_there(&call, there, arriving)).await?;
        let text = |name: &str| answer.headers().get(name).and_then(|value| value.to_str().ok());
        Ok(Some(S3Response::new(PutObjectOutput {
            e_tag: text("etag").map(|tag| etag(tag.trim_matches('"'))),
            version_id: text("x-amz-version-id").map(str::to_owned),
            ..Default::default()
        })))
    }

    /// Has another store carry out a request. s3s could not write its answer, so that is left with the call, and an error returned in any case.
    pub(crate) async fn pass_on(&self, call: &Arc<Call>, there: RemoteTarget, arriving: ClientBody) -> S3Error {
        match self.answered_there(call, there, arriving).await {
            Ok(answer) => {
                call.answer(answer);
                S3Error::with_message(S3ErrorCode::InternalError, "answered by another store")
            }
            Err(error) => error,
        }
    }

    async fn answered_there(
        &self,
        call: &Arc<Call>,
        there: RemoteTarget,
        arriving: ClientBody,
    ) -> S3Result<Response<s3s::Body>> {
        if let (RemotePurpose::Complete(condition), Some(moving)) =
            (&there.purpose, MigratingBucket::of(self, &there.bucket))
        {
            // A client that leaves must not stop this half way.
            let condition = condition.clone();
            let completed = self.tasks.spawn(scheduler::beside(moving.complete(call.clone(), there, condition)));
            return Ok(completed.await.map_err(|_| slow_down())??);
        }
        let answer = self.carried_out(call, &there, arriving).boxed();
        match &there.purpose {
            RemotePurpose::Write(registered) if call.operation != Operation::DeleteBucket => {
                self.written_there(&there.bucket, registered.as_ref(), answer).await
            }
            RemotePurpose::ReadThrough { ours, .. } => read_through(call, answer.await?, *ours),
            RemotePurpose::Plain | RemotePurpose::Write(_) | RemotePurpose::Complete(_) => answer.await,
        }
    }
}
