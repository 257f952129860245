//! The S3 error for a request that is rejected before s3s sees it, and the cause for metrics.

use std::borrow::Cow;

use bytes::Bytes;
use http::StatusCode;

use super::error_xml;

/// The message of 503 `SlowDown`.
pub const SLOW_DOWN: &str = "Please reduce your request rate.";

macro_rules! causes {
    ($($(#[$doc:meta])* $name:ident = $label:literal),* $(,)?) => {
        /// The cause of a rejection, used as a metric label.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum RefusalCause { $($(#[$doc])* $name),* }

        impl RefusalCause {
            /// All causes, in the order of their discriminants.
            pub const ALL: &'static [RefusalCause] = &[$(RefusalCause::$name),*];

            /// The value of the metric label.
            pub fn label(self) -> &'static str {
                match self { $(Self::$name => $label),* }
            }
        }
    };
}

causes! {
    /// Too many connections.
    Connections = "connections",
    /// Too many requests in flight.
    InFlight = "in_flight",
    /// Too many body bytes in flight.
    InFlightBytes = "in_flight_bytes",
    /// A malformed or oversized head.
    Head = "head",
    /// A query with unsupported or conflicting parameters.
    Query = "query",
    /// Credentials that are repeated, malformed or of an unsupported kind.
    Credentials = "credentials",
    /// A form upload that is malformed or violates its policy.
    Form = "form",
    /// A cross-origin request that no rule allows.
    Cors = "cors",
    /// The fault API has closed this gateway.
    Fault = "fault",
    /// Request headers that were sent too slowly.
    SlowHead = "slow_head",
    /// A request body that was sent too slowly.
    SlowBody = "slow_body",
    /// A response that was read too slowly.
    SlowRead = "slow_read",
    /// An idle or stalled connection that was closed to make room for others.
    Shed = "shed",
    /// A request body that was interrupted or badly framed.
    BrokenBody = "broken_body",
    /// A document that is malformed or requests an unsupported feature.
    Document = "document",
    /// A request that has waited too long behind those of its own tenant.
    Work = "work",
    /// A tenant's limit on requests per second.
    RequestRate = "request_rate",
    /// A tenant's limit on bytes per second.
    Bandwidth = "bandwidth",
    /// A write for which the disks had no room.
    DiskBacklog = "disk_backlog",
}

/// The S3 error for a rejected request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct GuardRefusal {
    /// The HTTP status.
    pub status: StatusCode,
    /// The S3 error code.
    pub code: &'static str,
    pub message: Cow<'static, str>,
    /// Further elements of the error document, in order.
    pub details: Vec<(&'static str, String)>,
    /// The cause, for metrics.
    pub cause: RefusalCause,
    /// Whether the document has the form of S3 Control, whose clients find the code only inside `ErrorResponse`.
    pub is_for_control: bool,
}

impl GuardRefusal {
    /// Creates a rejection with any status and code.
    pub fn new(
        status: StatusCode,
        code: &'static str,
        message: impl Into<Cow<'static, str>>,
        cause: RefusalCause,
    ) -> Self {
        Self { status, code, message: message.into(), details: Vec::new(), cause, is_for_control: false }
    }

    /// 400 `InvalidArgument`.
    pub fn invalid_argument(message: impl Into<Cow<'static, str>>, cause: RefusalCause) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "InvalidArgument", message, cause)
    }

    /// 400 `InvalidRequest`.
    pub fn invalid_request(message: impl Into<Cow<'static, str>>, cause: RefusalCause) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "InvalidRequest", message, cause)
    }

    /// 403 `AccessDenied`.
    pub fn access_denied(message: impl Into<Cow<'static, str>>, cause: RefusalCause) -> Self {
        Self::new(StatusCode::FORBIDDEN, "AccessDenied", message, cause)
    }

    /// 405 `MethodNotAllowed`.
    pub fn method_not_allowed(cause: RefusalCause) -> Self {
        let message = "The specified method is not allowed against this resource.";
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed", message, cause)
    }

    /// The response to S3 Control. After this code, Terraform manages a bucket's tags through S3 itself.
    pub fn control_not_supported() -> Self {
        Self { is_for_control: true, ..Self::method_not_allowed(RefusalCause::Query) }
    }

    /// 411 `MissingContentLength`.
    pub fn missing_content_length() -> Self {
        let message = "You must provide the Content-Length HTTP header.";
        Self::new(StatusCode::LENGTH_REQUIRED, "MissingContentLength", message, RefusalCause::Head)
    }

    /// 501 `NotImplemented`.
    pub fn not_implemented(cause: RefusalCause) -> Self {
        let message = match cause {
            RefusalCause::Head => "A header you provided implies functionality that is not implemented",
            _ => "A header or query you provided implies functionality that is not implemented.",
        };
        Self::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", message, cause)
    }

    /// 503 `SlowDown`.
    pub fn slow_down(cause: RefusalCause) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "SlowDown", SLOW_DOWN, cause)
    }

    /// 400 `RequestTimeout`: the client was too slow.
    pub fn request_timeout(cause: RefusalCause) -> Self {
        let message = "Your socket connection to the server was not read from or written to within the timeout period. \
                       Idle connections will be closed.";
        Self::new(StatusCode::BAD_REQUEST, "RequestTimeout", message, cause)
    }

    /// Adds an element to the error document.
    pub fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.details.push((name, value.into()));
        self
    }

    /// The error document.
    pub fn xml(&self, resource: &str, request_id: &str, host_id: &str) -> Bytes {
        let mut xml = String::with_capacity(384 + self.message.len());
        let (start, end) = match self.is_for_control {
            true => ("<ErrorResponse><Error>", "</Error></ErrorResponse>"),
            false => ("<Error>", "</Error>"),
        };
        xml.push_str("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
        xml.push_str(start);
        error_xml::element(&mut xml, "Code", self.code);
        error_xml::element(&mut xml, "Message", &self.message);
        for (name, value) in &self.details {
            error_xml::element(&mut xml, name, value);
        }
        error_xml::element(&mut xml, "Resource", resource);
        error_xml::element(&mut xml, "RequestId", request_id);
        error_xml::element(&mut xml, "HostId", host_id);
        xml.push_str(end);
        xml.into()
    }
}
