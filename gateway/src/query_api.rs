//! AWS's query protocol, which STS and IAM share: a form in the query or the body, and XML responses.

use std::collections::BTreeMap;

use holdfast_gateway_protocol::error_xml::element;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::query;
use http_body_util::{BodyExt, Limited};
use s3s::Body;

use crate::call::SignedHead;
use crate::guard::selection;

/// A service on the S3 port that uses the query protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryApi {
    Sts,
    Iam,
}

impl QueryApi {
    /// Returns `None` for the operations of S3.
    pub fn of(operation: Operation) -> Option<Self> {
        match operation {
            Operation::SecurityToken => Some(Self::Sts),
            Operation::IdentityManagement => Some(Self::Iam),
            _ => None,
        }
    }

    fn namespace(self) -> &'static str {
        match self {
            Self::Sts => "https://sts.amazonaws.com/doc/2011-06-15/",
            Self::Iam => "https://iam.amazonaws.com/doc/2010-05-08/",
        }
    }

    /// The response to `action`, which must be a known name. `fill` appends the elements of the result.
    pub fn document(self, action: &str, request_id: &str, fill: impl FnOnce(&mut String)) -> String {
        let mut xml = format!("<{action}Response xmlns=\"{}\"><{action}Result>", self.namespace());
        fill(&mut xml);
        xml += &format!("</{action}Result><ResponseMetadata>");
        element(&mut xml, "RequestId", request_id);
        xml + &format!("</ResponseMetadata></{action}Response>")
    }

    /// The error document. Codes from the signature check, which is shared with S3, get their names in this protocol.
    pub fn error_document(self, code: &str, message: &str, request_id: &str) -> String {
        let code = match code {
            "InvalidAccessKeyId" | "InvalidToken" => "InvalidClientTokenId",
            "SlowDown" => "Throttling",
            other => other,
        };
        let mut xml = format!("<ErrorResponse xmlns=\"{}\"><Error><Type>Sender</Type>", self.namespace());
        element(&mut xml, "Code", code);
        element(&mut xml, "Message", message);
        xml.push_str("</Error>");
        element(&mut xml, "RequestId", request_id);
        xml + "</ErrorResponse>"
    }
}

/// The reason why a form cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryFormError {
    #[error("The request body is incomplete, or has more than {0} bytes")]
    Incomplete(usize),
    #[error("The request body is not valid UTF-8")]
    Encoding,
    #[error("The Content-Type must be application/x-www-form-urlencoded")]
    ContentType,
    #[error("The parameter {0} is specified more than once")]
    Repeated(String),
}

/// The parameters of a request by name. It has no `Debug`, because values may be secret.
pub struct QueryForm(pub BTreeMap<String, String>);

impl QueryForm {
    /// Reads the parameters in the query and in a body of at most `max_bytes`.
    pub async fn read(head: &SignedHead, body: Body, max_bytes: usize) -> Result<Self, QueryFormError> {
        let bytes = Limited::new(body, max_bytes).collect().await;
        let bytes = bytes.map_err(|_| QueryFormError::Incomplete(max_bytes))?.to_bytes();
        let body = std::str::from_utf8(&bytes).map_err(|_| QueryFormError::Encoding)?;
        if !body.is_empty() && !selection::is_urlencoded(&head.headers) {
            return Err(QueryFormError::ContentType);
        }
        Self::parse(&format!("{}&{body}", head.uri.query().unwrap_or_default()))
    }

    pub fn parse(text: &str) -> Result<Self, QueryFormError> {
        let mut fields = BTreeMap::new();
        // Parameters that begin with `X-Amz-` belong to the signature.
        for pair in query::pairs(text).filter(|pair| !pair.name.to_ascii_lowercase().starts_with("x-amz-")) {
            if fields.insert(pair.name.to_string(), pair.value.to_string()).is_some() {
                return Err(QueryFormError::Repeated(pair.name.into_owned()));
            }
        }
        Ok(Self(fields))
    }

    /// The value of a parameter, which may be empty.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }
}
