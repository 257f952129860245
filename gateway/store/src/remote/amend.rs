//! Changes the current object of a key on a remote: its tags, its locks and its existence.

use std::time::Duration;

use bytes::Bytes;
use holdfast_gateway_protocol::checksum;
use holdfast_gateway_protocol::document::lock::mode_name;
use holdfast_gateway_protocol::xml::stored;
use holdfast_wire::lock::Retention;
use holdfast_wire::object::ChecksumAlgorithm;
use http::{HeaderName, HeaderValue, Method, header};
use s3s::S3ErrorCode;
use s3s::dto::{Tag, Tagging};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::exchange::RequestPayload;
use super::objects::RemoteObjects;
use super::request::OutgoingRequest;
use super::shared::RESPONSE_TIMEOUT;
use super::store::RemoteStore;
use crate::StoreError;

impl RemoteObjects {
    pub async fn set_tags(&self, key: &str, tags: &[(String, String)]) -> Result<(), StoreError> {
        let request = |method| OutgoingRequest::new(method, &self.bucket, key).with("tagging", "");
        let tag = |(key, value): &(String, String)| Tag { key: Some(key.clone()), value: Some(value.clone()) };
        match tags {
            [] => self.change(request(Method::DELETE), String::new()).await,
            _ => {
                let document = stored::write(&Tagging { tag_set: tags.iter().map(tag).collect() })?;
                self.change(request(Method::PUT), document).await
            }
        }
    }

    /// Sets or removes the retention. `bypass` asks to override one in governance mode.
    pub async fn set_retention(&self, key: &str, retention: Option<Retention>, bypass: bool) -> Result<(), StoreError> {
        let mut request = OutgoingRequest::new(Method::PUT, &self.bucket, key).with("retention", "");
        if bypass {
            let name = HeaderName::from_static("x-amz-bypass-governance-retention");
            request = request.header(name, HeaderValue::from_static("true"));
        }
        let inner = retention.map(retention_text).map_or_else(String::new, |(mode, until)| {
            format!("<Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate>")
        });
        self.change(request, format!("<Retention>{inner}</Retention>")).await
    }

    pub async fn set_legal_hold(&self, key: &str, on: bool) -> Result<(), StoreError> {
        let request = OutgoingRequest::new(Method::PUT, &self.bucket, key).with("legal-hold", "");
        self.change(request, format!("<LegalHold><Status>{}</Status></LegalHold>", if on { "ON" } else { "OFF" })).await
    }

    /// Deletes a key without naming a version, so a versioned bucket keeps its data.
    pub async fn delete(&self, key: &str) -> Result<(), StoreError> {
        match self.change(OutgoingRequest::new(Method::DELETE, &self.bucket, key), String::new()).await {
            Err(StoreError::Remote(error)) if error.has_code(&S3ErrorCode::NoSuchKey) => Ok(()),
            deleted => deleted,
        }
    }

    async fn change(&self, request: OutgoingRequest, document: String) -> Result<(), StoreError> {
        exchange(&self.store, request, document, RESPONSE_TIMEOUT).await.map(drop)
    }
}

/// The mode and the date of a retention, as S3 writes them.
pub(super) fn retention_text(retention: Retention) -> (&'static str, String) {
    let until = OffsetDateTime::from_unix_timestamp_nanos(i128::from(retention.until_ms) * 1_000_000);
    let until = until.ok().and_then(|until| until.format(&Rfc3339).ok()).unwrap_or_default();
    (mode_name(retention.mode), until)
}

/// Sends a request with an XML document, which may be empty, and returns the body of the response.
pub(super) async fn exchange(
    store: &RemoteStore,
    mut request: OutgoingRequest,
    document: String,
    limit: Duration,
) -> Result<Bytes, StoreError> {
    if !document.is_empty() {
        request = request.header(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        request = request.with_md5(&checksum::of(ChecksumAlgorithm::Md5, document.as_bytes()));
    }
    let response = store.send(&request, RequestPayload::Whole(document.into()), limit).await?;
    Ok(response.document().await?.1)
}
