//! Decides who executes a request: a local handler, or the [proxy](super::proxy) to a remote.

use std::sync::Arc;

use futures::FutureExt;
use holdfast_cluster::router::RouteError;
use holdfast_gateway_protocol::error::{not_implemented, of_route, slow_down};
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_store::migration::MigrationError;
use holdfast_gateway_store::{Location, RegisteredWrite};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::migration::MigrationStage;
use holdfast_wire::remote::RemoteBucket;
use http::Response;
use s3s::dto::{PostObjectInput, PutObjectOutput};
use s3s::{S3Request, S3Response, S3Result};

use super::S3Service;
use super::answer::etag;
use super::input::{ClientBody, RoutedInput, RoutedRequest};
use super::proxy::{CrossStoreCopy, OperationSite, RemotePurpose, RemoteTarget};
use super::request::key;
use super::upload_condition::UploadCondition;
use crate::call::{Call, CallerIdentity, ObjectName};

/// Who executes a request.
pub(crate) enum Dispatched {
    /// The request is ready for its local handler.
    Local,
    /// A remote has executed the request, or the server executes its extension and gets back its body.
    Proxied(Response<s3s::Body>),
}

impl S3Service {
    pub(crate) async fn dispatch(&self, call: &Arc<Call>, mut request: RoutedRequest<'_>) -> S3Result<Dispatched> {
        let ObjectName { bucket: name, key, .. } = &call.permit()?.intent().target;
        if call.extension.is_some() {
            return Ok(Dispatched::Proxied(request.take_body().handed_back()));
        }
        // The response to a form is built locally, so its handler calls `post_remote` instead.
        if call.operation == Operation::PostObject || OperationSite::of(call.operation) == OperationSite::Local {
            return Ok(Dispatched::Local);
        }
        let Some(bucket) = self.confirmed(name).await? else { return Ok(Dispatched::Local) };
        if !call.head.method.is_safe() {
            self.check_superseded(&bucket).await?;
        }
        if RemoteBucket::of(&bucket).is_none() && MigrationStage::of(&bucket).is_none() {
            return self.crosses(call, None).await.map(|_| Dispatched::Local);
        }
        // Boxed, so that requests to local buckets do not carry this large future.
        Box::pin(async {
            let target = match self.route(call, bucket.clone(), key, &mut request).await {
                Err(MigrationError::Stale) => {
                    let bucket = self.router.bucket_now(&bucket.name).await.map_err(of_route)?;
                    self.route(call, bucket, key, &mut request).await?
                }
                target => target?,
            };
            let Some(target) = target else { return Ok(Dispatched::Local) };
            self.execute(call, target, request.take_body()).await.map(Dispatched::Proxied)
        })
        .boxed()
        .await
    }

    async fn route(
        &self,
        call: &Call,
        bucket: Arc<Bucket>,
        key: &str,
        request: &mut RoutedRequest<'_>,
    ) -> Result<Option<RemoteTarget>, MigrationError> {
        // The cutover does not wait for parts, because their upload is completed where it began.
        let (bucket, purpose) = match call.head.method.is_safe() || call.operation == Operation::UploadPart {
            true => (bucket, RemotePurpose::Plain),
            false => self.writable(call, bucket).await.map(|(bucket, write)| (bucket, RemotePurpose::Write(write)))?,
        };
        let crosses = self.crosses(call, RemoteBucket::of(&bucket).as_ref()).await?;
        match Location::of(&bucket) {
            Location::Local => Ok(None),
            Location::Migrating(origin) => {
                self.prepare(&self.stores.migrating(bucket, origin), call, key, request).await
            }
            Location::Remote(_) if OperationSite::of(call.operation) == OperationSite::Unsupported => {
                Err(not_implemented(call.operation.name()).into())
            }
            // A remote that ignored the header would overwrite the object.
            Location::Remote(_)
                if call.operation == Operation::CreateMultipartUpload
                    && UploadCondition::of(&call.head.headers)?.is_some() =>
            {
                Err(not_implemented("A condition in CreateMultipartUpload for a remote bucket").into())
            }
            Location::Remote(at) => {
                let copy = if crosses { CrossStoreCopy::of(&mut request.input)? } else { None };
                let delete = match &request.input {
                    RoutedInput::DeleteMany(input) => Some(input.delete.clone()),
                    _ => None,
                };
                Ok(Some(RemoteTarget { bucket, at, key: key.to_owned(), delete, purpose, copy }))
            }
        }
    }

    /// Waits until a write may begin, and returns the current record of its bucket.
    async fn writable(&self, call: &Call, bucket: Arc<Bucket>) -> S3Result<(Arc<Bucket>, Option<RegisteredWrite>)> {
        let id = bucket.id;
        let (bucket, registered) = self.stores.writable(bucket).await?;
        // The request was authorized for an earlier bucket of the same name. The client's retry is authorized again.
        if bucket.id != id && !call.who().is_some_and(CallerIdentity::is_root) {
            return Err(slow_down());
        }
        Ok((bucket, registered))
    }

    /// Whether the request is a copy whose source and target are in different stores.
    async fn crosses(&self, call: &Call, target: Option<&RemoteBucket>) -> S3Result<bool> {
        if matches!(call.operation, Operation::CopyObject | Operation::UploadPartCopy)
            && let Some(source) = &call.permit()?.intent().source
            && let source = Box::pin(self.confirmed(&source.bucket)).await?.and_then(|bucket| RemoteBucket::of(&bucket))
            && source.as_ref().map(|at| &at.remote) != target.map(|at| &at.remote)
        {
            return match call.head.headers.contains_key("x-amz-copy-source-server-side-encryption-customer-key") {
                true => Err(not_implemented("Copying an SSE-C object between stores")),
                false => Ok(true),
            };
        }
        Ok(false)
    }

    /// Looks up a bucket with its confirmed location. A missing bucket is left for the handler to report.
    pub(super) async fn confirmed(&self, name: &str) -> S3Result<Option<Arc<Bucket>>> {
        let Ok(name) = name.parse() else { return Ok(None) };
        match self.stores.confirmed(&name).await {
            Err(RouteError::NoSuchBucket) => Ok(None),
            bucket => bucket.map(Some).map_err(of_route),
        }
    }

    /// Uploads a form's file if its bucket is remote. Otherwise the request is ready for `PutObject`.
    pub(super) async fn post_remote(
        &self,
        req: &mut S3Request<PostObjectInput>,
    ) -> S3Result<Option<S3Response<PutObjectOutput>>> {
        let Some(call) = Call::of(&req.extensions).cloned() else { return Ok(None) };
        let input = &mut req.input;
        let Some(bucket) = self.confirmed(&input.bucket).await? else { return Ok(None) };
        self.check_superseded(&bucket).await?;
        let (bucket, registered) = self.writable(&call, bucket).await?;
        let at = match Location::of(&bucket) {
            Location::Local => return Ok(None),
            Location::Remote(at) => at,
            Location::Migrating(origin) => {
                let (migrating, key) = (self.stores.migrating(bucket, origin), key(input.key.clone())?);
                if input.if_match.is_some() || input.if_none_match.is_some() {
                    migrating.require(&key, None).boxed().await?;
                }
                migrating.preserve(vec![key]).boxed().await?;
                return Ok(None);
            }
        };
        let purpose = RemotePurpose::Write(registered);
        let target = RemoteTarget { bucket, at, key: input.key.clone(), delete: None, copy: None, purpose };
        let body = ClientBody { body: input.body.take(), len: input.content_length };
        let response = self.execute(&call, target, body).boxed().await?;
        let text = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
        Ok(Some(S3Response::new(PutObjectOutput {
            e_tag: text("etag").map(|tag| etag(tag.trim_matches('"'))),
            version_id: text("x-amz-version-id").map(str::to_owned),
            ..Default::default()
        })))
    }

    /// Has a remote execute a request.
    async fn execute(&self, call: &Arc<Call>, target: RemoteTarget, body: ClientBody) -> S3Result<Response<s3s::Body>> {
        match &target.purpose {
            RemotePurpose::Write(registered) if call.operation != Operation::DeleteBucket => {
                let forward = self.forward(call, &target, body).boxed();
                self.stores.write_remote(&target.bucket, registered.as_ref(), forward).await
            }
            RemotePurpose::Plain | RemotePurpose::Write(_) => self.forward(call, &target, body).boxed().await,
            RemotePurpose::ReadThrough { local_id, .. } => {
                super::migration::read_through(call, self.forward(call, &target, body).boxed().await?, *local_id)
            }
            RemotePurpose::Complete(_) => self.clone().complete_on_source(call.clone(), target).await,
        }
    }
}
