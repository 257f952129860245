//! The S3 requests with which admin operations probe a remote.

use std::time::Duration;

use bytes::Bytes;
use holdfast_gateway_store::remote::request::OutgoingRequest;
use holdfast_gateway_store::remote::{RemoteStore, RequestPayload};
use holdfast_gateway_store::{RemoteRequestError, S3ErrorCode};
use http::Method;

use crate::admin::AdminError;

/// The timeout for a request to a remote.
const TIMEOUT: Duration = Duration::from_secs(8);

pub fn remote_error(name: &str, why: impl ToString) -> AdminError {
    AdminError::Remote { name: name.to_owned(), why: why.to_string() }
}

pub async fn send(store: &RemoteStore, outgoing: &OutgoingRequest, body: Bytes) -> Result<(), RemoteRequestError> {
    store.send(outgoing, RequestPayload::Whole(body), TIMEOUT).await.map(drop)
}

/// Checks that the remote accepts the credentials. `AccessDenied` for ListBuckets also proves that they are valid.
pub async fn probe(store: &RemoteStore) -> Result<(), RemoteRequestError> {
    match send(store, &OutgoingRequest::new(Method::GET, "", ""), Bytes::new()).await {
        Err(error) if error.has_code(&S3ErrorCode::AccessDenied) => Ok(()),
        answer => answer,
    }
}

pub async fn has_bucket(store: &RemoteStore, bucket: &str) -> Result<bool, RemoteRequestError> {
    let versioning = OutgoingRequest::new(Method::GET, bucket, "").with("versioning", "");
    match send(store, &versioning, Bytes::new()).await {
        Ok(()) => Ok(true),
        Err(error) if error.has_code(&S3ErrorCode::NoSuchBucket) => Ok(false),
        Err(error) => Err(error),
    }
}
