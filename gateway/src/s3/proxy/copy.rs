//! Copies to a remote bucket from a different store. The data passes through this gateway.

use holdfast_gateway_protocol::error::slow_down;
use holdfast_gateway_protocol::xml::stored;
use holdfast_gateway_store::local::KeyUser;
use holdfast_gateway_store::remote::description::ObjectDescription;
use holdfast_gateway_store::remote::request::OutgoingRequest;
use holdfast_gateway_store::remote::{RemoteStore, response, upload};
use holdfast_gateway_store::request_headers;
use holdfast_wire::condition::ReadCondition;
use holdfast_wire::object::Object;
use http::{HeaderMap, HeaderName, HeaderValue, Response, header};
use s3s::dto::{CopyObjectResult, CopyPartResult};
use s3s::{S3Result, s3_error};

use crate::call::Call;
use crate::s3::answer::{etag, timestamp};
use crate::s3::copy::directives::Directives;
use crate::s3::copy::part::{range_in, source_range};
use crate::s3::copy::source::CopySource;
use crate::s3::input::RoutedInput;
use crate::s3::read::authorized_for;
use crate::s3::request::{modes, raw_attributes};
use crate::s3::{S3Service, condition};

pub struct CrossStoreCopy {
    condition: ReadCondition,
    range: Option<(u64, u64)>,
    /// `None` if the target is a part.
    directives: Option<Directives>,
}

impl CrossStoreCopy {
    /// Returns `None` unless the request is a copy.
    pub fn of(input: &mut RoutedInput<'_>) -> S3Result<Option<Box<Self>>> {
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
        if let RoutedInput::Copy(input) = input {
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
        let RoutedInput::CopyPart(input) = input else { return Ok(None) };
        let range = input.copy_source_range.as_deref().map(source_range).transpose()?;
        Ok(Some(Box::new(Self { condition: condition!(input), range, directives: None })))
    }

    /// Uploads the source's data to `store`, turning `outgoing` into a `PutObject` or `UploadPart`.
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
        let reader = KeyUser::Caller { call, bucket: &from.bucket, key: &from.key };
        let from = CopySource::open(s3, from, owner, modes, None, reader).await?;
        let head = from.head(&self.condition).await?;
        authorized_for(call, &head.object)?;
        let body = from.read(&head, range_in(&head, self.range)?, None).await?.ok_or_else(slow_down)?;
        outgoing.headers = self.headers(&outgoing.headers, &head.object)?;
        let stored = response::headers(&upload::put(store, outgoing, body, false).await?.headers);
        let (e_tag, last_modified) =
            (Some(etag(&ObjectDescription(&stored).etag())), Some(timestamp(store.shared().now_ms())));
        let result = match self.directives {
            Some(_) => stored::write(&CopyObjectResult { e_tag, last_modified, ..Default::default() })?,
            None => stored::write(&CopyPartResult { e_tag, last_modified, ..Default::default() })?,
        };
        let mut response = Response::new(result.into());
        *response.headers_mut() = without(&stored, &["content-", "etag", "x-amz-checksum-"]);
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        Ok(response)
    }

    /// Combines the request's headers with those that the target takes from its source.
    fn headers(&self, asked: &HeaderMap, source: &Object) -> S3Result<HeaderMap> {
        let resolved =
            ["x-amz-copy-", "x-amz-checksum-", "x-amz-meta", "x-amz-tagging", "content-", "cache-control", "expires"];
        let mut headers = without(asked, &resolved);
        let Some(attributes) = self.directives.as_ref().map(|directives| directives.resolve(source)) else {
            return Ok(headers);
        };
        for (name, value) in request_headers(&attributes) {
            match (HeaderName::try_from(&name), HeaderValue::try_from(value)) {
                (Ok(name), Ok(value)) => headers.insert(name, value),
                _ => return Err(s3_error!(InvalidArgument, "{name} cannot be sent to a remote store")),
            };
        }
        Ok(headers)
    }
}

fn without(headers: &HeaderMap, prefixes: &[&str]) -> HeaderMap {
    let kept = headers.iter().filter(|(name, _)| !prefixes.iter().any(|prefix| name.as_str().starts_with(prefix)));
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}
