//! The authorization hooks of s3s, which are called after the signature check and again with the parsed input. s3s
//! skips them if no key provider is set, so the gateway always sets one.

use std::sync::Arc;

use http::Extensions;
use s3s::access::S3AccessContext;
use s3s::{S3Request, S3Result, s3_error};

use super::intent::Describe;
use crate::auth::AccessChecker;
use crate::call::Call;

/// Identifies the caller before the input is parsed.
pub async fn admit(access: &AccessChecker, cx: &mut S3AccessContext<'_>) -> S3Result<()> {
    let call = called(cx.extensions_mut())?.clone();
    let (ours, theirs) = (call.operation.name(), cx.s3_op().name());
    // A request that was admitted as one operation must not be carried out as another.
    if ours != theirs {
        tracing::error!(ours, theirs, "the gateway and s3s resolved a request to different operations; rejecting it");
        return Err(s3_error!(NotImplemented, "{theirs} is not implemented"));
    }
    if call.is_admitted() {
        return Ok(());
    }
    call.signed_with(cx.credentials());
    let bucket = || (cx.s3_path().get_bucket_name().unwrap_or_default(), "");
    let named = cx.s3_path().as_object().unwrap_or_else(bucket);
    access.admit(&call, cx.credentials().map(|credentials| credentials.access_key.as_str()), named).await
}

/// Authorizes the exact input that the handler will receive.
pub async fn authorize<T: Describe>(access: &AccessChecker, request: &mut S3Request<T>) -> S3Result<()> {
    let call = called(&request.extensions)?;
    let intent = request.input.intent(&request.headers).inspect_err(|error| call.note_argument(error))?;
    request.input.retain(access.authorize(call, intent).await?.allowed());
    Ok(())
}

/// The record that the server attaches to each request.
fn called(extensions: &Extensions) -> S3Result<&Arc<Call>> {
    Call::of(extensions).ok_or_else(|| s3_error!(AccessDenied, "Access Denied"))
}
