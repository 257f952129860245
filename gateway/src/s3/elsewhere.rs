//! Operations on buckets whose objects are in [another store](crate::remote): made anew, sent there, and answered with what comes back.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::FutureExt;
use holdfast_wire::object::ChecksumAlgorithm;
use holdfast_wire::seam::scheduler;
use http::response::Parts;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use super::complete::location;
use super::fork::{RemotePurpose, RemoteTarget};
use super::read::ObjectBody;
use super::{S3Service, delete};
use crate::body::ReceivedBody;
use crate::call::{Call, DecisionSubject, ObjectName};
use crate::checksum;
use crate::error::{of_route, slow_down};
use crate::operation::Operation;
use crate::remote::cached::CacheableGet;
use crate::remote::document::{self, LocalNames, RemoteDocument};
use crate::remote::download::{self, ResponseRange};
use crate::remote::request::{self, OutgoingRequest};
use crate::remote::store::{LONG_RESPONSE_TIMEOUT, RESPONSE_TIMEOUT, RemoteRequestError, RequestPayload};
use crate::remote::upload::{self, ClientBody};
use crate::remote::{RemoteError, RemoteStore, bulk, response};

impl S3Service {
    /// Sends a request there, and makes its answer.
    pub(super) async fn carried_out(
        &self,
        call: &Call,
        there: &RemoteTarget,
        arriving: ClientBody,
    ) -> S3Result<Response<s3s::Body>> {
        let headers = &call.head.headers;
        let expected = headers.get("x-amz-expected-bucket-owner").and_then(|value| value.to_str().ok());
        self.known(Ok(there.bucket.clone()), expected)?;
        let remotes = self.remotes.as_ref().ok_or(RemoteError::Unknown)?;
        let store = remotes.store(&there.at.remote).await?;
        let intent = call.permit()?.intent();
        let mut outgoing = request::of(call, intent, &there.at, store.is_secure())?;
        match &there.purpose {
            RemotePurpose::ReadThrough { theirs, .. } => {
                outgoing.query.retain(|(name, _)| name != "versionId");
                outgoing.query.extend(theirs.clone().map(|id| ("versionId".to_owned(), id)));
            }
            // Its conditions are about the object here.
            RemotePurpose::Complete(_) => {
                drop([header::IF_MATCH, header::IF_NONE_MATCH].map(|name| outgoing.headers.remove(name)))
            }
            RemotePurpose::Plain | RemotePurpose::Write(_) => {}
        }
        if let Some(across) = &there.across {
            return across.copy(self, call, &store, outgoing).boxed().await;
        }
        match call.operation {
            Operation::GetObject | Operation::HeadObject => {
                let judged = call.based_on();
                let ours = judged.as_ref().map_or(Ok(false), |judged| request::as_authorized(judged, &mut outgoing))?;
                let answer = match call.operation {
                    Operation::GetObject => {
                        let (cached, large) =
                            (CacheableGet::of(self.cache.as_ref(), &store, &outgoing), self.config.inline_max);
                        get(store, outgoing, cached, large).await
                    }
                    _ => store.read(&outgoing).await.map(|answer| bare(&answer.head)).map_err(S3Error::from),
                };
                match (answer, judged) {
                    // Replaced meanwhile, or made: the client is to ask again.
                    (Ok(_), Some(DecisionSubject(None))) => Err(slow_down()),
                    (Err(error), _) if ours && *error.code() == S3ErrorCode::PreconditionFailed => Err(slow_down()),
                    (answer, _) => answer,
                }
            }
            Operation::PutObject | Operation::UploadPart | Operation::PostObject => {
                let said = if call.operation == Operation::PostObject { &outgoing.headers.clone() } else { headers };
                put(&store, outgoing, arriving, said).await
            }
            Operation::DeleteObjects => self.delete_many(call, there, &store, outgoing).await,
            Operation::DeleteBucket => {
                let gone = |refused: &RemoteRequestError| matches!(refused, RemoteRequestError::Said(error) if *error.code() == S3ErrorCode::NoSuchBucket);
                match store.ask(&outgoing, RequestPayload::Whole(Bytes::new()), RESPONSE_TIMEOUT).await {
                    Err(refused) if !gone(&refused) => return Err(refused.into()),
                    Ok(_) | Err(_) => {}
                }
                self.router.delete_bucket(there.bucket.name.clone()).await.map_err(of_route)?;
                let mut answer = Response::new(s3s::Body::empty());
                *answer.status_mut() = StatusCode::NO_CONTENT;
                Ok(answer)
            }
            _ => {
                if let Some(ObjectName { bucket, key, version }) = &intent.source {
                    // It is in the same store: otherwise the request is not here.
                    let (source, from) = self.away(bucket).await?.ok_or_else(slow_down)?;
                    let expected = headers.get("x-amz-source-expected-bucket-owner");
                    self.known(Ok(source), expected.and_then(|value| value.to_str().ok()))?;
                    request::check_key(key)?;
                    let source = request::copy_source(&from.bucket, key, version.as_deref());
                    outgoing.headers.insert("x-amz-copy-source", source);
                    if let Some(judged) = call.based_on() {
                        request::copied_as_authorized(&judged, &mut outgoing)?;
                    }
                    return self.ask_document(call, there, &store, outgoing, None).await;
                }
                let judged = call.based_on().filter(|_| outgoing.method == Method::GET);
                let again = judged.map(|judged| (judged, outgoing.clone()));
                let answer = self.ask_document(call, there, &store, outgoing, call.document()).await?;
                if let Some((judged, mut again)) = again {
                    // What cannot be asked for on a condition is looked at once more.
                    again.method = Method::HEAD;
                    again.query.retain(|(name, _)| name == "versionId");
                    again.headers.clear();
                    request::as_authorized(&judged, &mut again)?;
                    store.read(&again).await.map_err(|_| slow_down())?;
                }
                Ok(answer)
            }
        }
    }

    /// Everything whose bodies are small.
    async fn ask_document(
        &self,
        call: &Call,
        there: &RemoteTarget,
        store: &RemoteStore,
        mut outgoing: OutgoingRequest,
        document: Option<&str>,
    ) -> S3Result<Response<s3s::Body>> {
        let answer = match (&outgoing.method, document) {
            (&Method::GET | &Method::HEAD, _) => store.read(&outgoing).await?,
            (_, document) => {
                let patience = match call.operation {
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
                store.ask(&outgoing, RequestPayload::Whole(body.unwrap_or_default()), patience).await?
            }
        };
        if outgoing.method == Method::HEAD || answer.head.status == StatusCode::NOT_MODIFIED {
            return Ok(bare(&answer.head));
        }
        let (head, body) = answer.document().await?;
        let text = std::str::from_utf8(&body).map_err(|_| RemoteError::nonsense("a document that is no UTF-8"))?;
        if text.trim().is_empty() {
            return match document::is_owed(call.operation, &outgoing.method) {
                true => Err(RemoteError::nonsense("nothing where a document was asked for").into()),
                false => Ok(bare(&head)),
            };
        }
        let bucket = there.bucket.name.as_str();
        let location = location(&call.head.headers, bucket, &there.key);
        let ours = LocalNames { bucket, owner: &there.bucket.owner, location: &location };
        match document::read(call.operation, text, &ours) {
            Ok(RemoteDocument::Document(document)) => {
                let mut response = bare(&head);
                response.headers_mut().remove(header::CONTENT_LENGTH);
                *response.body_mut() = document.into();
                Ok(response)
            }
            Ok(RemoteDocument::Error(code)) => Err(response::within(&code).into()),
            Err(trouble) => {
                store.complain(&trouble);
                Err(trouble.into())
            }
        }
    }

    async fn delete_many(
        &self,
        call: &Call,
        there: &RemoteTarget,
        store: &RemoteStore,
        outgoing: OutgoingRequest,
    ) -> S3Result<Response<s3s::Body>> {
        let refused = delete::refusals(call)?;
        let delete = there.delete.as_ref().ok_or_else(|| s3_error!(MalformedXML))?;
        let answer = match delete.objects.is_empty() {
            true => None,
            false => Some(self.ask_document(call, there, store, outgoing, Some(&bulk::document(delete)?)).await?),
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

/// Sends a body, of which the headers `said` must hold.
pub(super) async fn put(
    store: &RemoteStore,
    mut outgoing: OutgoingRequest,
    arriving: ClientBody,
    said: &HeaderMap,
) -> S3Result<Response<s3s::Body>> {
    let (payload, sent) = upload::payload(arriving, said, &mut outgoing).await?;
    if matches!(payload, RequestPayload::Streamed { .. }) {
        scheduler::heavy();
    }
    let answered = store.ask(&outgoing, payload, RESPONSE_TIMEOUT).await;
    match (answered, sent.verdict()) {
        // What the client did to its body explains more than what came of it.
        (_, Some(Err(error))) => Err(error.into()),
        (Err(refused), _) => Err(refused.into()),
        (Ok(_), None) => {
            let early = RemoteError::nonsense("a success before the end of a body");
            store.complain(&early);
            Err(early.into())
        }
        (Ok(answer), Some(Ok(received))) => {
            let (head, _) = answer.document().await?;
            as_sent(store, &head.headers, &received)?;
            Ok(bare(&head))
        }
    }
}

/// A head without a body: that of a HEAD, and of what has nothing to tell.
fn bare(head: &Parts) -> Response<s3s::Body> {
    let mut response = Response::new(s3s::Body::empty());
    (*response.status_mut(), *response.headers_mut()) = (head.status, response::headers(&head.headers));
    response
}

/// An object; bodies that are longer than `large` perhaps out of the cache.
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
    let answer = store.read(&outgoing).await?;
    let mut response = bare(&answer.head);
    if answer.head.status == StatusCode::NOT_MODIFIED {
        return Ok(response);
    }
    let ranged =
        outgoing.headers.contains_key(header::RANGE) || outgoing.query.iter().any(|(name, _)| name == "partNumber");
    let span = ResponseRange::of(&answer.head, ranged).inspect_err(|trouble| store.complain(trouble))?;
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

/// Whether what is there is what was sent: an ETag that is an MD5 says it.
fn as_sent(store: &RemoteStore, headers: &HeaderMap, received: &ReceivedBody) -> Result<(), RemoteError> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let etag = text("etag").trim_matches('"');
    let md5 = etag.len() == 32 && etag.bytes().all(|byte| byte.is_ascii_hexdigit());
    let sealed = text("x-amz-server-side-encryption").starts_with("aws:kms")
        || headers.contains_key("x-amz-server-side-encryption-customer-algorithm");
    if md5 && !sealed && !etag.eq_ignore_ascii_case(&received.etag) {
        let other = RemoteError::nonsense("it has stored other bytes than were sent");
        store.complain(&other);
        return Err(other);
    }
    Ok(())
}
