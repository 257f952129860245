//! The requests that bypass the operations of s3s after it has verified their signature: those for STS and IAM,
//! those for the change feed, those of another site, and those with UTF-8 in a system header. A request for the feed is
//! only authorized here, and that of another site only hands back its body; the server then runs them.
//!
//! s3s rejects such a header only after it has consumed the body. So it is first made to hand back the body, and is
//! then called again without the header.

use std::sync::Arc;

use holdfast_gateway_protocol::operation::Operation;
use http::{Extensions, HeaderMap, Method, Request, Response, Uri, header};
use s3s::route::S3Route;
use s3s::{Body, S3Request, S3Response, S3Result, s3_error};

use crate::auth::AccessChecker;
use crate::call::{Call, Intent, ObjectName};
use crate::feed::watch;
use crate::guard;
use crate::guard::host::Domains;
use crate::iam::Iam;
use crate::s3::input::{TEXT_HEADERS, Withheld};
use crate::sts::Sts;

pub struct Routes {
    pub sts: Sts,
    pub iam: Arc<Iam>,
    pub access: AccessChecker,
    pub domains: Domains,
}

/// The value of a header, if it is UTF-8 that s3s cannot parse.
pub fn non_ascii<'a>(headers: &'a HeaderMap, name: &http::HeaderName) -> Option<&'a str> {
    std::str::from_utf8(headers.get(name)?.as_bytes()).ok().filter(|text| !text.is_ascii())
}

/// Whether s3s returns the request's body, which may be of any size, as that of its response.
pub fn hands_back_body(call: &Call) -> bool {
    call.operation.is_of_partner() || has_utf8_header(call)
}

/// Whether a request needs the first of those two passes.
fn has_utf8_header(call: &Call) -> bool {
    matches!(call.operation, Operation::PutObject | Operation::CopyObject | Operation::CreateMultipartUpload)
        && !call.is_admitted()
        && TEXT_HEADERS.iter().any(|name| non_ascii(&call.head.headers, name).is_some())
}

/// Builds the request for the second pass; `None` unless `response` is the successful result of a first.
pub fn second_pass(call: &Call, response: &mut Response<Body>) -> Option<Request<Body>> {
    let withheld = response.extensions_mut().remove::<Withheld>()?;
    let mut request = call.head.unsigned().map(|()| std::mem::take(response.body_mut()));
    let headers = request.headers_mut();
    for (name, _) in TEXT_HEADERS.iter().zip(&withheld.texts).filter(|(_, text)| text.is_some()) {
        headers.remove(name);
    }
    // The length is that of the decoded body.
    for name in ["x-amz-content-sha256", "x-amz-decoded-content-length", "content-length"] {
        headers.remove(name);
    }
    headers.extend(response.headers_mut().remove(header::CONTENT_LENGTH).map(|len| (header::CONTENT_LENGTH, len)));
    request.extensions_mut().insert(withheld);
    Some(request)
}

#[async_trait::async_trait]
impl S3Route for Routes {
    fn is_match(&self, method: &Method, uri: &Uri, headers: &HeaderMap, extensions: &mut Extensions) -> bool {
        self.sts.is_match(method, uri, headers, extensions)
            || Call::of(extensions).is_some_and(|call| {
                call.operation == Operation::IdentityManagement
                    || call.operation.is_extension()
                    || hands_back_body(call)
            })
    }

    /// These requests are authorized later, by their action.
    async fn check_access(&self, _: &mut S3Request<Body>) -> S3Result<()> {
        Ok(())
    }

    async fn call(&self, mut req: S3Request<Body>) -> S3Result<S3Response<Body>> {
        let call = Call::of(&req.extensions).cloned().ok_or_else(|| s3_error!(AccessDenied, "Access Denied"))?;
        if call.operation == Operation::SecurityToken {
            return self.sts.call(req).await;
        }
        if call.operation == Operation::IdentityManagement {
            return Box::pin(self.iam.call(&call, req)).await;
        }
        let head = call.head.parts();
        let [bucket, key] =
            [guard::bucket(&head, &self.domains), guard::key(&head, &self.domains)].map(Option::unwrap_or_default);
        call.signed_with(req.credentials.as_ref());
        let access_key = req.credentials.as_ref().map(|credentials| credentials.access_key.as_str());
        self.access.admit(&call, access_key, (&bucket, &key)).await?;
        if call.operation.watches() {
            self.access.authorize(&call, watch::intent(&call, &bucket)).await?;
            return Ok(S3Response::new(Body::empty()));
        }
        if call.operation == Operation::GetBucketReplicationMetrics {
            let intent = Intent { target: ObjectName::new(&bucket, ""), ..Intent::default() };
            self.access.authorize(&call, intent).await?;
            return Ok(S3Response::new(Body::empty()));
        }
        if call.operation.is_of_partner() {
            return Ok(S3Response::new(req.input));
        }
        let texts = TEXT_HEADERS.map(|name| non_ascii(&head.headers, &name).map(str::to_owned));
        let mut response = S3Response::new(req.input);
        response.headers.extend(req.headers.remove(header::CONTENT_LENGTH).map(|len| (header::CONTENT_LENGTH, len)));
        response.extensions.insert(Withheld { texts });
        Ok(response)
    }
}
