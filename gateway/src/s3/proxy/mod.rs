//! The proxy for remote buckets. A request is authorized locally, rebuilt, signed again and sent to the remote. Bodies
//! are streamed, and the remote's response is passed on with local names.

mod bulk;
mod cached;
mod copy;
mod document;
mod former_ids;
mod key_denials;
mod letter_case;
mod request;
mod site;
mod target;

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::FutureExt;
use holdfast_gateway_protocol::checksum;
use holdfast_gateway_protocol::checksum::claim::ChecksumClaim;
use holdfast_gateway_protocol::error::{of_route, slow_down};
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_store::RemoteError;
use holdfast_gateway_store::remote::request::{OutgoingRequest, copy_source};
use holdfast_gateway_store::remote::{
    LONG_RESPONSE_TIMEOUT, RESPONSE_TIMEOUT, RemoteStore, RequestPayload, download, response, upload,
};
use holdfast_wire::object::ChecksumAlgorithm;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::seam::scheduler;
use http::response::Parts;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use self::cached::CacheableGet;
pub use self::copy::CrossStoreCopy;
use self::document::{LocalNames, RemoteDocument};
pub use self::site::OperationSite;
pub use self::target::{RemotePurpose, RemoteTarget};
use super::complete::location;
use super::input::ClientBody;
use super::put::client_body;
use super::read::ObjectBody;
use super::{S3Service, delete};
use crate::auth::key_use;
use crate::call::{Call, DecisionSubject, ObjectName};

impl S3Service {
    /// Sends a request to the remote and returns the response for the client.
    pub(super) async fn forward(
        &self,
        call: &Call,
        target: &RemoteTarget,
        body: ClientBody,
    ) -> S3Result<Response<s3s::Body>> {
        let headers = &call.head.headers;
        let expected = headers.get("x-amz-expected-bucket-owner").and_then(|value| value.to_str().ok());
        self.known(Ok(target.bucket.clone()), expected)?;
        let store = self.stores.remote(&target.at.remote).await?;
        let intent = call.permit()?.intent();
        let mut outgoing = request::of(call, intent, &target.at, store.endpoint().secure)?;
        let deleted = target.delete.iter().flat_map(|delete| &delete.objects).map(|object| &object.key);
        for key in deleted.chain([&target.key]).collect::<Vec<_>>() {
            store.check_key(&target.at.bucket, key).await?;
        }
        match &target.purpose {
            RemotePurpose::ReadThrough { source_id, .. } => {
                outgoing.query.retain(|(name, _)| name != "versionId");
                outgoing.query.extend(source_id.clone().map(|id| ("versionId".to_owned(), id)));
            }
            // Its conditions refer to the local object.
            RemotePurpose::Complete(_) => {
                drop([header::IF_MATCH, header::IF_NONE_MATCH].map(|name| outgoing.headers.remove(name)))
            }
            RemotePurpose::Plain | RemotePurpose::Write(_) => {
                former_ids::query(self, &store, target, &mut outgoing).await?
            }
        }
        key_denials::check_write(call, &store, &target.at.bucket, &outgoing.headers).boxed().await?;
        if let Some(copy) = &target.copy {
            return copy.copy(self, call, &store, outgoing).boxed().await;
        }
        // The remote decrypts for this cluster's access key, so the caller's own permission is checked here.
        let reads_through = matches!(target.purpose, RemotePurpose::ReadThrough { .. });
        let check_key = |described: &HeaderMap| {
            key_denials::check_read(call, &intent.target, described)?;
            if reads_through { self.authorize_source_read(call, target, described) } else { Ok(()) }
        };
        if call.operation == Operation::GetObjectAttributes && (reads_through || key_use::may_be_denied(call)) {
            let mut lookup = OutgoingRequest { method: Method::HEAD, ..outgoing.clone() };
            lookup.query.retain(|(name, _)| name == "versionId");
            check_key(&store.read_object(&lookup).await?.head.headers)?;
        }
        match call.operation {
            Operation::GetObject | Operation::HeadObject => {
                let subject = call.based_on();
                let ours =
                    subject.as_ref().map_or(Ok(false), |subject| request::as_authorized(subject, &mut outgoing))?;
                let answer = match call.operation {
                    Operation::GetObject => {
                        let (cached, large) = (
                            CacheableGet::of(self.stores.local.cache.as_ref(), &store, &outgoing),
                            self.config.inline_max,
                        );
                        get(store, outgoing, cached, large).await
                    }
                    _ => store.read_object(&outgoing).await.map(|answer| bare(&answer.head)).map_err(S3Error::from),
                };
                let decrypts = call.operation == Operation::GetObject || headers.contains_key("x-amz-checksum-mode");
                if decrypts
                    && let Ok(response) = &answer
                    && response.status().is_success()
                {
                    check_key(response.headers())?;
                }
                match (answer, subject) {
                    // The object was created or replaced after authorization, so the client has to retry.
                    (Ok(_), Some(DecisionSubject(None, _))) => Err(slow_down()),
                    (Err(error), _) if ours && *error.code() == S3ErrorCode::PreconditionFailed => Err(slow_down()),
                    (answer, _) => answer,
                }
            }
            Operation::PutObject | Operation::UploadPart | Operation::PostObject => {
                let declared = if call.operation == Operation::PostObject { &outgoing.headers } else { headers };
                let (claim, trailing) = (ChecksumClaim::of_headers(declared)?, declared.contains_key("x-amz-trailer"));
                let body = client_body(Some(call), body.body, body.len, claim)?;
                Ok(bare(&upload::put(&store, outgoing, body, trailing).await?))
            }
            Operation::DeleteObjects => self.delete_many(call, target, &store, outgoing).await,
            Operation::DeleteBucket => {
                match store.send(&outgoing, RequestPayload::Whole(Bytes::new()), RESPONSE_TIMEOUT).await {
                    Err(error) if !error.has_code(&S3ErrorCode::NoSuchBucket) => return Err(error.into()),
                    Ok(_) | Err(_) => {}
                }
                self.router.delete_bucket(target.bucket.name.clone()).await.map_err(of_route)?;
                let mut answer = Response::new(s3s::Body::empty());
                *answer.status_mut() = StatusCode::NO_CONTENT;
                Ok(answer)
            }
            _ => {
                if let Some(name @ ObjectName { bucket, key, version }) = &intent.source {
                    // The source is on the same remote, or this would be a cross-store copy.
                    let source = self.confirmed(bucket).await?.ok_or_else(slow_down)?;
                    let from = RemoteBucket::of(&source)
                        .filter(|from| from.remote == target.at.remote)
                        .ok_or_else(slow_down)?;
                    let expected = headers.get("x-amz-source-expected-bucket-owner");
                    let source_id = self.known(Ok(source), expected.and_then(|value| value.to_str().ok()))?.id;
                    store.check_key(&from.bucket, key).await?;
                    let version = match version {
                        Some(id) => Some(former_ids::version(self, &store, source_id, &from.bucket, key, id).await?),
                        None => None,
                    };
                    let source = copy_source(&from.bucket, key, version.as_deref());
                    outgoing.headers.insert("x-amz-copy-source", source);
                    if let Some(subject) = call.based_on() {
                        request::copied_as_authorized(&subject, &mut outgoing)?;
                    }
                    let mut lookup = OutgoingRequest::new(Method::HEAD, &from.bucket, key);
                    lookup.query.extend(version.map(|id| ("versionId".to_owned(), id)));
                    key_denials::check_copy_source(call, &store, (name, lookup), &mut outgoing).await?;
                    return self.forward_document(call, target, &store, outgoing, None).await;
                }
                let subject = call.based_on().filter(|_| outgoing.method == Method::GET);
                let again = subject.map(|subject| (subject, outgoing.clone()));
                let answer = self.forward_document(call, target, &store, outgoing, call.document()).await?;
                if let Some((subject, mut again)) = again {
                    // This request cannot be made conditional, so check afterwards that the object is still the
                    // authorized one.
                    again.method = Method::HEAD;
                    again.query.retain(|(name, _)| name == "versionId");
                    again.headers.clear();
                    request::as_authorized(&subject, &mut again)?;
                    store.read(&again).await.map_err(|_| slow_down())?;
                }
                Ok(answer)
            }
        }
    }

    /// Forwards a request whose bodies are small documents.
    async fn forward_document(
        &self,
        call: &Call,
        target: &RemoteTarget,
        store: &RemoteStore,
        mut outgoing: OutgoingRequest,
        document: Option<&str>,
    ) -> S3Result<Response<s3s::Body>> {
        let answer = match (&outgoing.method, document) {
            (&Method::GET | &Method::HEAD, _) => store.read(&outgoing).await?,
            (_, document) => {
                let limit = match call.operation {
                    Operation::CompleteMultipartUpload | Operation::CopyObject | Operation::UploadPartCopy => {
                        LONG_RESPONSE_TIMEOUT
                    }
                    _ => RESPONSE_TIMEOUT,
                };
                let body = document.map(|document| Bytes::from(document::named(document).into_owned()));
                if let Some(body) = &body {
                    let md5 = STANDARD.encode(checksum::of(ChecksumAlgorithm::Md5, body));
                    outgoing.headers.insert("content-md5", HeaderValue::try_from(md5).expect("base64 makes a header"));
                }
                store.send(&outgoing, RequestPayload::Whole(body.unwrap_or_default()), limit).await?
            }
        };
        if outgoing.method == Method::HEAD || answer.head.status == StatusCode::NOT_MODIFIED {
            return Ok(bare(&answer.head));
        }
        let (head, body) = answer.document().await?;
        let text =
            std::str::from_utf8(&body).map_err(|_| RemoteError::invalid_response("the document is not UTF-8"))?;
        if text.trim().is_empty() {
            return match document::is_expected(call.operation, &outgoing.method) {
                true => Err(RemoteError::invalid_response("the response has no document").into()),
                false => Ok(bare(&head)),
            };
        }
        let bucket = target.bucket.name.as_str();
        let location = location(&call.head.headers, bucket, &target.key);
        let ours = LocalNames { bucket, owner: &target.bucket.owner, location: &location };
        match document::read(call.operation, text, &ours) {
            Ok(RemoteDocument::Document(document)) => {
                let mut response = bare(&head);
                response.headers_mut().remove(header::CONTENT_LENGTH);
                *response.body_mut() = document.into();
                Ok(response)
            }
            Ok(RemoteDocument::Error(code)) => Err(response::within(&code).into()),
            Err(failure) => {
                store.report(&failure);
                Err(failure.into())
            }
        }
    }

    async fn delete_many(
        &self,
        call: &Call,
        target: &RemoteTarget,
        store: &Arc<RemoteStore>,
        outgoing: OutgoingRequest,
    ) -> S3Result<Response<s3s::Body>> {
        let refused = delete::refusals(call)?;
        let mut delete = target.delete.clone().ok_or_else(|| s3_error!(MalformedXML))?;
        for object in &mut delete.objects {
            if let Some(id) = &mut object.version_id {
                *id = former_ids::version(self, store, target.bucket.id, &target.at.bucket, &object.key, id).await?;
            }
        }
        let answer = match delete.objects.is_empty() {
            true => None,
            false => Some(self.forward_document(call, target, store, outgoing, Some(&bulk::document(&delete)?)).await?),
        };
        let text = answer.as_ref().and_then(|answer| answer.body().bytes());
        let text = text.as_deref().map(String::from_utf8_lossy);
        if call.permit()?.intent().params.bypass_governance {
            let failed = text.as_deref().map(bulk::failed).unwrap_or_default();
            let asked = delete.objects.iter().map(|object| (object.key.clone(), object.version_id.clone()));
            let deleted = asked.filter(|named| !failed.contains(named));
            call.notes().bypassed_keys.extend(deleted.map(|(key, version)| delete::audited(&key, version.as_deref())));
        }
        if refused.is_empty()
            && let Some(answer) = answer
        {
            return Ok(answer);
        }
        let mut merged = Response::new(s3s::Body::from(bulk::merge(text.as_deref(), &refused)));
        merged.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        Ok(merged)
    }
}

/// Builds a response without a body.
fn bare(head: &Parts) -> Response<s3s::Body> {
    let mut response = Response::new(s3s::Body::empty());
    (*response.status_mut(), *response.headers_mut()) = (head.status, response::headers(&head.headers));
    response
}

/// Reads an object. Bodies of more than `large` bytes are cached.
async fn get(
    store: Arc<RemoteStore>,
    outgoing: OutgoingRequest,
    cached: Option<CacheableGet>,
    large: u64,
) -> S3Result<Response<s3s::Body>> {
    if let Some(cached) = &cached
        && let Some((head, body)) = cached.answer().await?
    {
        let mut response = bare(&head);
        if let Some((bytes, left)) = body {
            scheduler::heavy();
            *response.body_mut() = s3s::Body::http_body_unsync(ObjectBody { bytes, left });
        }
        return Ok(response);
    }
    let answer = store.read_object(&outgoing).await?;
    let mut response = bare(&answer.head);
    if answer.head.status == StatusCode::NOT_MODIFIED {
        return Ok(response);
    }
    let ranged =
        outgoing.headers.contains_key(header::RANGE) || outgoing.query.iter().any(|(name, _)| name == "partNumber");
    let span = download::range_of(&answer.head, ranged).inspect_err(|failure| store.report(failure))?;
    if span.len > large {
        scheduler::heavy();
    }
    let object = cached.as_ref().and_then(|cached| cached.object(&answer.head, span)).filter(|body| body.len > large);
    let mut bytes = download::stream(store, outgoing, answer, span);
    if let (Some(cached), Some(body)) = (cached, object) {
        bytes = cached.keep(body, span, bytes);
    }
    *response.body_mut() = s3s::Body::http_body_unsync(ObjectBody { bytes, left: span.len });
    Ok(response)
}
