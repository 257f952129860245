//! Copies between two stores: the bytes pass through this gateway.

use std::any::Any;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use holdfast_wire::condition::ReadCondition;
use holdfast_wire::elsewhere::RemoteBucket;
use holdfast_wire::error::CallError;
use holdfast_wire::object::{ChecksumAlgorithm, Detail, Object, Summary, SystemHeaders};
use holdfast_wire::request::RangeSpec;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, header};
use s3s::dto::{CopyObjectInput, CopyObjectResult, CopyPartResult, StreamingBlob, UploadPartCopyInput};
use s3s::{S3Result, s3_error};

use super::directives::Directives;
use super::part::source_range;
use crate::body::Intake;
use crate::call::Call;
use crate::checksum::DEFAULT;
use crate::checksum::claim::ChecksumClaim;
use crate::error::slow_down;
use crate::remote::download::{self, ResponseRange};
use crate::remote::object::ObjectDescription;
use crate::remote::request::{OutgoingRequest, check_key};
use crate::remote::upload::ClientBody;
use crate::remote::{RemoteError, RemoteStore};
use crate::s3::answer::{etag, int, timestamp};
use crate::s3::elsewhere::put;
use crate::s3::read::{ObjectBody, authorized_for};
use crate::s3::request::{modes, raw_attributes};
use crate::s3::{S3Service, condition, document, tags};

/// The source of a copy, in another store.
pub struct RemoteSource {
    store: Arc<RemoteStore>,
    get: OutgoingRequest,
}

impl RemoteSource {
    /// This object of the bucket `at`.
    pub async fn new(s3: &S3Service, at: &RemoteBucket, key: &str, version: Option<&str>) -> S3Result<Box<Self>> {
        check_key(key)?;
        let store = s3.remotes.as_ref().ok_or(RemoteError::Unknown)?.store(&at.remote).await?;
        let get = version
            .into_iter()
            .fold(OutgoingRequest::new(Method::GET, &at.bucket, key), |get, id| get.with("versionId", id));
        Ok(Box::new(Self { store, get }))
    }

    /// Its record, without a number, if the conditions on it hold.
    pub async fn record(&self, condition: &ReadCondition) -> S3Result<Object> {
        let head = self.store.read(&OutgoingRequest { method: Method::HEAD, ..self.get.clone() }).await?.head;
        let (size, described) = (ResponseRange::of(&head, false)?.len, ObjectDescription(&head.headers));
        let modified_ms = described.modified_ms().ok_or(RemoteError::nonsense("an object without a time"))?;
        let summary = Summary { size, modified_ms, etag: described.etag(), ..Summary::default() };
        condition.judge(&summary).map_err(|_| s3_error!(PreconditionFailed))?;
        Ok(Object { summary, detail: Detail { tags: self.store.tags(&self.get).await?, ..described.detail()? } })
    }

    /// Bytes of `object`, and of no later one.
    pub async fn body(&self, object: &Object, range: RangeSpec, algorithm: ChecksumAlgorithm) -> S3Result<Intake> {
        let (first, len) = range.of(object).map_err(|_| s3_error!(InvalidRange))?;
        let etag = HeaderValue::try_from(format!("\"{}\"", object.summary.etag)).map_err(|_| slow_down())?;
        let bytes = match len {
            0 => futures::stream::empty().boxed(),
            _ => download::part(self.store.clone(), self.get.clone(), etag, ResponseRange { first, len })
                .await
                .map_err(|_| slow_down())?,
        };
        Ok(Intake::of_source(bytes, len, ChecksumClaim::NONE.or(algorithm)))
    }
}

/// What a copy asks for whose target is in another store than its source.
pub struct CrossStoreCopy {
    condition: ReadCondition,
    range: Option<(u64, u64)>,
    /// `None`: the target is a part.
    directives: Option<Directives>,
}

impl CrossStoreCopy {
    /// Of an input of s3s, if it is that of a copy.
    pub fn of(input: &mut (dyn Any + Send)) -> S3Result<Option<Box<Self>>> {
        macro_rules! condition {
            ($input:expr) => {
                condition::of_read(
                    $input.copy_source_if_match.as_ref(),
                    $input.copy_source_if_none_match.as_ref(),
                    $input.copy_source_if_modified_since.as_ref(),
                    $input.copy_source_if_unmodified_since.as_ref(),
                )
            };
        }
        if let Some(input) = input.downcast_mut::<CopyObjectInput>() {
            let directives = Directives::new(
                input.metadata_directive.as_ref(),
                input.tagging_directive.as_ref(),
                raw_attributes!(input),
            )?;
            return Ok(Some(Box::new(Self {
                condition: condition!(input),
                range: None,
                directives: Some(directives),
            })));
        }
        let Some(input) = input.downcast_ref::<UploadPartCopyInput>() else { return Ok(None) };
        let range = input.copy_source_range.as_deref().map(source_range).transpose()?;
        Ok(Some(Box::new(Self { condition: condition!(input), range, directives: None })))
    }

    /// Sends the source's bytes to `store`, as the PutObject or UploadPart that `outgoing` is without its source.
    pub async fn copy(
        &self,
        s3: &S3Service,
        call: &Call,
        store: &RemoteStore,
        mut outgoing: OutgoingRequest,
    ) -> S3Result<Response<s3s::Body>> {
        let (headers, modes) = (&call.head.headers, modes(&call.head.headers)?);
        let owner = headers.get("x-amz-source-expected-bucket-owner").and_then(|owner| owner.to_str().ok());
        let from = call.permit()?.intent().source.as_ref().ok_or_else(|| s3_error!(AccessDenied))?;
        let from = s3.source(from, owner).await?;
        let source = s3.source_record(&from, modes, &self.condition).await?;
        authorized_for(call, &source)?;
        let range = match self.range {
            Some((_, last)) if last >= source.summary.size => return Err(s3_error!(InvalidRange)),
            Some((first, last)) => RangeSpec::FromTo { first, last },
            None => RangeSpec::All,
        };
        let key = s3.key_of(&source, None)?;
        let Intake { bytes, len, .. } =
            s3.source_body(&from, modes, &source, (range, key.as_ref()), DEFAULT).await?.ok_or_else(slow_down)?;
        let body =
            s3s::Body::http_body_unsync(ObjectBody { bytes: bytes.map_err(|_| CallError::Aborted).boxed(), left: len });
        outgoing.headers = self.headers(&outgoing.headers, &source)?;
        let arriving = ClientBody { body: Some(StreamingBlob::from(body)), len: int(len), trailers: None };
        let mut answer =
            put(store, outgoing, arriving, &HeaderMap::new()).await.map_err(|error| match error.code() {
                // The source broke off: the client has sent no body.
                s3s::S3ErrorCode::IncompleteBody => slow_down(),
                _ => error,
            })?;
        let (e_tag, last_modified) =
            (Some(etag(&ObjectDescription(answer.headers()).etag())), Some(timestamp(store.common().now_ms())));
        let result = match self.directives {
            Some(_) => document::write(&CopyObjectResult { e_tag, last_modified, ..Default::default() })?,
            None => document::write(&CopyPartResult { e_tag, last_modified, ..Default::default() })?,
        };
        *answer.headers_mut() = without(answer.headers(), &["content-", "etag", "x-amz-checksum-"]);
        answer.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        Ok(answer.map(|_| result.into()))
    }

    /// Those that were asked for, with what the target takes over from its source.
    fn headers(&self, asked: &HeaderMap, source: &Object) -> S3Result<HeaderMap> {
        let resolved =
            ["x-amz-copy-", "x-amz-checksum-", "x-amz-meta", "x-amz-tagging", "content-", "cache-control", "expires"];
        let mut headers = without(asked, &resolved);
        let Some(attributes) = self.directives.as_ref().map(|directives| directives.resolve(source)) else {
            return Ok(headers);
        };
        let SystemHeaders {
            content_type,
            content_encoding,
            content_language,
            content_disposition,
            cache_control,
            expires,
            ..
        } = attributes.headers;
        let system = [
            ("content-type", content_type),
            ("content-encoding", content_encoding),
            ("content-language", content_language),
            ("content-disposition", content_disposition),
            ("cache-control", cache_control),
            ("expires", expires),
            ("x-amz-tagging", (!attributes.tags.is_empty()).then(|| tags::encode_header(&attributes.tags))),
        ];
        let system = system.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
        for (name, value) in
            system.chain(attributes.metadata.into_iter().map(|(name, value)| (format!("x-amz-meta-{name}"), value)))
        {
            match (HeaderName::try_from(&name), HeaderValue::try_from(value)) {
                (Ok(name), Ok(value)) => headers.insert(name, value),
                _ => return Err(s3_error!(InvalidArgument, "{name} cannot be sent to another store")),
            };
        }
        Ok(headers)
    }
}

fn without(headers: &HeaderMap, prefixes: &[&str]) -> HeaderMap {
    let kept = headers.iter().filter(|(name, _)| !prefixes.iter().any(|prefix| name.as_str().starts_with(prefix)));
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}
