//! Reads, lists and deletes the objects of one bucket.

use std::ops::Range;

use async_trait::async_trait;
use aws_sdk_s3::operation::head_object::builders::HeadObjectFluentBuilder;
use aws_sdk_s3::types::ChecksumMode;
use aws_sdk_s3::{Client, primitives};
use futures::{StreamExt, stream};
use holdfast_gateway_store::remote::description::ObjectDescription;
use holdfast_gateway_store::remote::response::{is_region, is_transcoded};
use holdfast_gateway_store::{ByteRange, ByteStream, ObjectHead, ObjectStore, PartSize, RemoteError, StoreError};
use holdfast_wire::error::CallError;
use holdfast_wire::object::Summary;
use http::HeaderMap;

use super::endpoint::S3Endpoint;
use super::error::{causes, read_error, status, write_error};
use super::raw::RawHeaders;

#[derive(Clone)]
pub struct SdkBucket {
    pub client: Client,
    pub name: String,
    pub(super) endpoint: S3Endpoint,
}

/// Lists the names of a store's buckets.
pub async fn bucket_names(endpoint: &S3Endpoint) -> Result<Vec<String>, StoreError> {
    let (mut pages, mut names) = (endpoint.client().list_buckets().into_paginator().send(), Vec::new());
    while let Some(page) = pages.next().await {
        names.extend(page.map_err(read_error)?.buckets().iter().filter_map(|bucket| bucket.name.clone()));
    }
    Ok(names)
}

impl SdkBucket {
    pub fn new(endpoint: &S3Endpoint, name: &str) -> Self {
        Self { client: endpoint.client(), name: name.to_owned(), endpoint: endpoint.clone() }
    }

    /// Switches to the bucket's own region if the store redirects there. Other failures are left to later requests.
    pub async fn follow_region(self) -> Self {
        let Err(error) = self.client.head_bucket().bucket(&self.name).send().await else { return self };
        let redirect = error.raw_response().filter(|response| matches!(response.status().as_u16(), 301 | 307 | 400));
        match redirect.and_then(|response| response.headers().get("x-amz-bucket-region")) {
            Some(region) if is_region(region) => Self::new(&self.endpoint.in_region(region), &self.name),
            Some(_) | None => self,
        }
    }

    /// Lists one page in the store's own order, which need not be sorted. Also returns the token of the next page.
    pub async fn list(
        &self,
        prefix: &str,
        token: Option<String>,
    ) -> Result<(Vec<(String, Summary)>, Option<String>), StoreError> {
        let request = self.client.list_objects_v2().bucket(&self.name).prefix(prefix);
        let page = request.set_continuation_token(token.clone()).send().await.map_err(read_error)?;
        let next = page.next_continuation_token.filter(|_| page.is_truncated == Some(true));
        if page.is_truncated == Some(true) && (next.is_none() || next == token) {
            return Err(RemoteError::invalid_response("a truncated listing has no new continuation token").into());
        }
        let entry = |object: aws_sdk_s3::types::Object| {
            let etag = object.e_tag.unwrap_or_default().trim_matches('"').to_owned();
            let modified_ms = object.last_modified.and_then(|at| at.to_millis().ok()).unwrap_or(0).max(0) as u64;
            Some((
                object.key?,
                Summary {
                    etag,
                    size: object.size.unwrap_or_default().max(0) as u64,
                    modified_ms,
                    ..Summary::default()
                },
            ))
        };
        Ok((page.contents.unwrap_or_default().into_iter().filter_map(entry).collect(), next))
    }

    pub async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.client.delete_object().bucket(&self.name).key(key).send().await.map(drop).map_err(write_error)
    }

    /// Reads an object, or a range of it; `None` if it does not exist.
    pub async fn read(&self, key: &str, range: Option<Range<u64>>) -> Result<Option<ByteStream>, StoreError> {
        let range = range.map(|range| format!("bytes={}-{}", range.start, range.end - 1));
        match self.client.get_object().bucket(&self.name).key(key).set_range(range).send().await {
            Err(error) if error.as_service_error().is_some_and(|error| error.is_no_such_key()) => Ok(None),
            object => Ok(Some(byte_stream(object.map_err(read_error)?.body))),
        }
    }

    /// Returns the headers of an object as it is stored. Some stores describe a decompressed one unless gzip is
    /// accepted.
    async fn headers(&self, request: HeadObjectFluentBuilder) -> Result<HeaderMap, StoreError> {
        let mut raw = RawHeaders::default();
        loop {
            request.clone().bucket(&self.name).customize().interceptor(raw.clone()).send().await.map_err(read_error)?;
            let headers = std::mem::take(&mut *raw.response.lock());
            if raw.gzip || !is_transcoded(&headers) {
                return Ok(headers);
            }
            raw.gzip = true;
        }
    }

    async fn tags(&self, key: &str, version: Option<&str>) -> Result<Vec<(String, String)>, StoreError> {
        let request =
            self.client.get_object_tagging().bucket(&self.name).key(key).set_version_id(version.map(str::to_owned));
        let mut tags: Vec<_> =
            request.send().await.map_err(read_error)?.tag_set.into_iter().map(|tag| (tag.key, tag.value)).collect();
        tags.sort_unstable();
        Ok(tags)
    }
}

fn byte_stream(body: primitives::ByteStream) -> ByteStream {
    stream::unfold(body, |mut body| async move {
        let chunk = body.next().await?;
        Some((chunk.map_err(|error| CallError::Unknown { reason: causes(&error) }), body))
    })
    .boxed()
}

#[async_trait]
impl ObjectStore for SdkBucket {
    async fn head(&self, key: &str, version: Option<&str>) -> Result<ObjectHead, StoreError> {
        let mode = self.endpoint.reads_checksums.then_some(ChecksumMode::Enabled);
        let request = self.client.head_object().key(key).set_version_id(version.map(str::to_owned));
        let headers = self.headers(request.set_checksum_mode(mode)).await?;
        let mut head = ObjectDescription(&headers).head(key, version)?;
        // Not every store shows the count of tags, so the tags are requested in any case.
        let has_tags = headers.get("x-amz-tagging-count").is_some_and(|count| count != "0");
        head.object.detail.tags = match self.tags(key, version).await {
            Err(error) if !has_tags && matches!(status(&error), Some(400..=499 | 501)) => Vec::new(),
            tags => tags?,
        };
        Ok(head)
    }

    async fn get(&self, head: &ObjectHead, range: ByteRange) -> Result<ByteStream, StoreError> {
        let bytes = (range != head.whole()).then(|| format!("bytes={}-{}", range.first, range.first + range.len - 1));
        let request = self.client.get_object().bucket(&self.name).key(&head.key).set_version_id(head.version.clone());
        let request = request.if_match(format!("\"{}\"", head.object.summary.etag)).set_range(bytes);
        let gzip =
            head.object.detail.headers.content_encoding.as_ref().is_some_and(|encoding| encoding.contains("gzip"));
        match request
            .customize()
            .interceptor(RawHeaders { gzip, ..RawHeaders::default() })
            .send()
            .await
            .map_err(read_error)
        {
            Err(error) if status(&error) == Some(412) => Err(StoreError::Replaced),
            object => Ok(byte_stream(object?.body)),
        }
    }

    async fn part_size(&self, head: &ObjectHead, number: u16) -> Result<PartSize, StoreError> {
        let request = self.client.head_object().key(&head.key).set_version_id(head.version.clone());
        match self.headers(request.part_number(number.into())).await {
            Ok(headers) => Ok(ObjectDescription(&headers).part_size(head, headers.contains_key("content-range"))),
            Err(error) => match status(&error) {
                Some(400 | 416) => Ok(PartSize::Missing),
                Some(401..=499 | 501) => Ok(PartSize::Unknown),
                _ => Err(error),
            },
        }
    }
}
