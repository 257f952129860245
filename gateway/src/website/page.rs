//! The responses that are not objects: redirects and the built-in error pages. Pure.

use bytes::Bytes;
use holdfast_gateway_protocol::error_xml::escape;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};

use super::routing::Redirection;

/// An error, as the website endpoint of S3 reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorPage {
    pub status: StatusCode,
    code: &'static str,
    message: &'static str,
    /// A label, and text from the visitor.
    detail: Option<(&'static str, String)>,
}

impl ErrorPage {
    /// The page for a status. It does not repeat the S3 error, which may describe policies or a remote store.
    pub fn of(status: StatusCode) -> Self {
        let (code, message) = match status.as_u16() {
            403 => ("AccessDenied", "Access Denied"),
            404 => ("NoSuchKey", "The specified key does not exist."),
            405 => ("MethodNotAllowed", "The specified method is not allowed against this resource."),
            412 => ("PreconditionFailed", "At least one of the pre-conditions you specified did not hold."),
            416 => ("InvalidRange", "The requested range is not satisfiable."),
            400..=499 => ("InvalidRequest", "The request is not valid."),
            503 => ("ServiceUnavailable", "The service is unavailable. Please try again."),
            _ => ("InternalError", "We encountered an internal error. Please try again."),
        };
        Self { status, code, message, detail: None }
    }

    pub fn no_bucket(name: &str) -> Self {
        let (code, message) = ("NoSuchBucket", "The specified bucket does not exist.");
        Self { status: StatusCode::NOT_FOUND, code, message, detail: Some(("BucketName", name.to_owned())) }
    }

    pub fn no_website(bucket: &str) -> Self {
        let message = "The specified bucket does not have a website configuration.";
        Self { code: "NoSuchWebsiteConfiguration", message, ..Self::no_bucket(bucket) }
    }

    pub fn with_key(self, key: &str) -> Self {
        Self { detail: Some(("Key", key.to_owned())), ..self }
    }

    /// Adds the headers that name the error, which a response to HEAD and an error document have too.
    pub fn describe(&self, headers: &mut HeaderMap) {
        headers.insert("x-amz-error-code", HeaderValue::from_static(self.code));
        headers.insert("x-amz-error-message", HeaderValue::from_static(self.message));
    }

    /// The response to a request with this method.
    pub fn response(&self, method: &Method) -> Response<Bytes> {
        let html = self.html();
        let length = html.len();
        let mut response = Response::new(if *method == Method::HEAD { Bytes::new() } else { html.into() });
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
        headers.insert(header::CONTENT_LENGTH, length.into());
        if self.status == StatusCode::METHOD_NOT_ALLOWED {
            headers.insert(header::ALLOW, HeaderValue::from_static("GET, HEAD, OPTIONS"));
        }
        self.describe(headers);
        response
    }

    fn html(&self) -> String {
        let Self { status, code, message, detail } = self;
        let mut html = format!(
            "<!DOCTYPE html>\n<html>\n<head><title>{status}</title></head>\n<body>\n<h1>{status}</h1>\n<ul>\n\
             <li>Code: {code}</li>\n<li>Message: {message}</li>\n"
        );
        if let Some((label, text)) = detail {
            html.push_str(&format!("<li>{label}: "));
            escape(&mut html, text);
            html.push_str("</li>\n");
        }
        html + "</ul>\n</body>\n</html>\n"
    }
}

/// The response for a redirect.
pub fn redirect(redirection: Redirection) -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = redirection.status;
    let location = HeaderValue::try_from(redirection.location).expect("an escaped location is printable ASCII");
    response.headers_mut().insert(header::LOCATION, location);
    response
}

/// Gives `response` the headers of the S3 response that it replaces, except those that describe the replaced content.
pub fn inherit(response: &mut Response<Bytes>, replaced: &HeaderMap) {
    let is_range_error = response.status() == StatusCode::RANGE_NOT_SATISFIABLE;
    for (name, value) in replaced {
        let applies = match name.as_str() {
            "connection" | "retry-after" | "vary" | "x-amz-id-2" | "x-amz-request-id" => true,
            "content-range" => is_range_error,
            other => other.starts_with("access-control-"),
        };
        if applies {
            response.headers_mut().append(name, value.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_from_the_visitor_stays_text_and_head_has_no_body() {
        let page = ErrorPage::of(StatusCode::NOT_FOUND).with_key("<script>&");
        let (get, head) = (page.response(&Method::GET), page.response(&Method::HEAD));
        let html = String::from_utf8_lossy(get.body());
        assert!(html.contains("<h1>404 Not Found</h1>") && html.contains("Key: &lt;script&gt;&amp;<"), "{html}");
        assert!(head.body().is_empty());
        assert_eq!(head.headers(), get.headers());
    }
}
