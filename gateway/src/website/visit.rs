//! Answers one request of a visitor, with at most four S3 requests.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use holdfast_gateway_protocol::document::website::location;
use http::request::Parts;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use percent_encoding::percent_decode_str;
use s3s::dto::WebsiteConfiguration;

use super::page::{self, ErrorPage};
use super::request::{self, CONDITIONS, PREFLIGHT};
use super::routing::{self, Redirection, RequestedUrl, Route};
use super::{Websites, host};
use crate::auth::BucketLookup;
use crate::guard::head;
use crate::http::{FrontendBody, S3Channel};

/// The number of bytes up to which an unused S3 error document is read.
const ERROR_BYTES_MAX: usize = 64 << 10;

/// A request for the website of a bucket.
struct Visit<'a> {
    way: &'a S3Channel,
    parts: &'a Parts,
    bucket: &'a str,
    website: &'a WebsiteConfiguration,
    url: RequestedUrl<'a>,
}

/// An S3 request that yielded no object.
struct FailedRead {
    status: StatusCode,
    headers: HeaderMap,
}

pub async fn answer(websites: &Websites, way: &S3Channel, parts: &Parts) -> Response<FrontendBody> {
    let host = head::host(parts).unwrap_or_default();
    let page = match (find(websites, way, parts, host).await, requested_key(parts)) {
        (Ok((bucket, website)), Some(key)) => {
            let secure = way.client().origin.secure;
            let url = RequestedUrl { secure, host, key: &key, query: parts.uri.query() };
            return Visit { way, parts, bucket: &bucket, website: &website, url }.answer().await;
        }
        (Ok(_), None) => ErrorPage::of(StatusCode::BAD_REQUEST),
        (Err(page), _) => page,
    };
    way.respond(request::head(parts, parts.method.clone(), Uri::default(), &[]), page.response(&parts.method)).await
}

/// The decoded path without its first slash; `None` if it is not UTF-8.
fn requested_key(parts: &Parts) -> Option<String> {
    Some(percent_decode_str(parts.uri.path().strip_prefix('/')?).decode_utf8().ok()?.into_owned())
}

/// Admits the request, and returns the name and the configuration of the bucket that `host` stands for.
async fn find(
    websites: &Websites,
    way: &S3Channel,
    parts: &Parts,
    host: &str,
) -> Result<(String, Arc<WebsiteConfiguration>), ErrorPage> {
    let _place = way.admit(parts).await.map_err(|refusal| ErrorPage::of(refusal.status))?;
    if !matches!(parts.method, Method::GET | Method::HEAD | Method::OPTIONS) {
        return Err(ErrorPage::of(StatusCode::METHOD_NOT_ALLOWED));
    }
    let names = host::buckets(&websites.domains, host);
    for name in &names {
        match websites.buckets.find(name.as_str()).await {
            BucketLookup::Found(bucket) => {
                let website = websites.configurations.of(&bucket);
                let website = website.map_err(|_| ErrorPage::of(StatusCode::INTERNAL_SERVER_ERROR))?;
                let website = website.ok_or_else(|| ErrorPage::no_website(name.as_str()))?;
                return Ok((name.to_string(), website));
            }
            BucketLookup::Missing => {}
            BucketLookup::Unknown => return Err(ErrorPage::of(StatusCode::SERVICE_UNAVAILABLE)),
        }
    }
    Err(ErrorPage::no_bucket(names.first().map_or(host, |name| name.as_str())))
}

impl Visit<'_> {
    async fn answer(&self) -> Response<FrontendBody> {
        let method = &self.parts.method;
        if *method == Method::OPTIONS {
            let response = self.way.s3(Request::from_parts(self.own_head(PREFLIGHT), None)).await;
            return match response.status().is_success() {
                true => response,
                false => {
                    let failed = FailedRead::of(response);
                    replace(ErrorPage::of(failed.status).response(method), &failed.headers)
                }
            };
        }
        let key = match routing::route(self.website, self.url) {
            Route::Redirect(to) => return self.way.respond(self.own_head(&[]), page::redirect(to)).await,
            Route::Object(key) => key,
        };
        let read = self.read(method.clone(), &key, CONDITIONS).await;
        let status = read.as_ref().map_or_else(|failed| failed.status, Response::status);
        // These responses do not show whether the object redirects or uses SSE-KMS. Neither changes the ETag.
        if matches!(status.as_u16(), 304 | 412 | 416) {
            match self.probe(&key).await.map(|headers| object_redirect(&headers)) {
                Ok(Some(redirect)) => return redirect,
                Err(refused) if refused.status.is_client_error() => return self.recover(&key, refused).await,
                Ok(None) | Err(_) => {}
            }
        }
        match read {
            Ok(object) => object_redirect(object.headers()).unwrap_or(object),
            Err(failed) => self.recover(&key, failed).await,
        }
    }

    /// Answers a request whose object could not be read.
    async fn recover(&self, key: &str, mut failed: FailedRead) -> Response<FrontendBody> {
        if let Some((index, to)) = routing::folder(self.website, self.url, failed.status) {
            match self.probe(&index).await {
                Ok(_) => return replace(page::redirect(to), &failed.headers),
                // The folder may exist, and caches would keep a 404.
                Err(unknown) if unknown.status.is_server_error() => failed = unknown,
                Err(_) => {}
            }
        }
        if let Some(to) = routing::rule(self.website, self.url, Some(failed.status)) {
            return replace(page::redirect(to), &failed.headers);
        }
        let page = ErrorPage::of(failed.status).with_key(key);
        if let Some(key) = routing::error_document(self.website, failed.status)
            && let Ok(mut document) = self.read(self.parts.method.clone(), key, &[]).await
        {
            *document.status_mut() = page.status;
            // A cache would send these with its next request for the missing object.
            for name in [header::ETAG, header::LAST_MODIFIED, header::ACCEPT_RANGES] {
                document.headers_mut().remove(name);
            }
            page.describe(document.headers_mut());
            return document;
        }
        replace(page.response(&self.parts.method), &failed.headers)
    }

    /// The headers of an object, if the visitor may read it.
    async fn probe(&self, key: &str) -> Result<HeaderMap, FailedRead> {
        self.read(Method::HEAD, key, &[]).await.map(|response| response.into_parts().0.headers)
    }

    async fn read(
        &self,
        method: Method,
        key: &str,
        further: &[&'static str],
    ) -> Result<Response<FrontendBody>, FailedRead> {
        let Some(uri) = request::object_uri(self.bucket, key) else {
            return Err(FailedRead { status: StatusCode::NOT_FOUND, headers: HeaderMap::new() });
        };
        let response = self.way.s3(Request::from_parts(request::head(self.parts, method, uri, further), None)).await;
        if !response.status().is_success() && response.status() != StatusCode::NOT_MODIFIED {
            return Err(FailedRead::of(response));
        }
        // HeadObject needs no permission for the key, but it must agree with GetObject here.
        let encryption = response.headers().get("x-amz-server-side-encryption");
        if encryption.is_some_and(|algorithm| algorithm.as_bytes().starts_with(b"aws:kms")) {
            return Err(FailedRead { status: StatusCode::FORBIDDEN, headers: response.into_parts().0.headers });
        }
        Ok(response)
    }

    /// The visitor's request in path style, for a preflight or for the access log. It must not be used to read.
    fn own_head(&self, further: &[&'static str]) -> Parts {
        let uri = request::object_uri(self.bucket, self.url.key).or_else(|| format!("/{}/", self.bucket).parse().ok());
        request::head(self.parts, self.parts.method.clone(), uri.unwrap_or_default(), further)
    }
}

impl FailedRead {
    fn of(response: Response<FrontendBody>) -> Self {
        let (parts, body) = response.into_parts();
        // A response that is dropped unread counts as interrupted.
        drop(Limited::new(body, ERROR_BYTES_MAX).collect().now_or_never());
        Self { status: parts.status, headers: parts.headers }
    }
}

/// The redirect of an object with these headers, if it has one.
fn object_redirect(headers: &HeaderMap) -> Option<Response<FrontendBody>> {
    let value = String::from_utf8_lossy(headers.get("x-amz-website-redirect-location")?.as_bytes());
    let to = Redirection { status: StatusCode::MOVED_PERMANENTLY, location: location::of_object(&value)? };
    Some(replace(page::redirect(to), headers))
}

/// Sends `response` instead of the S3 response that had these headers.
fn replace(mut response: Response<Bytes>, replaced: &HeaderMap) -> Response<FrontendBody> {
    page::inherit(&mut response, replaced);
    response.map(|body| Full::new(body).map_err(|never| match never {}).boxed_unsync())
}
