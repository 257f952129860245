//! The S3 requests with which admin operations probe a remote.

use std::time::Duration;

use bytes::Bytes;
use holdfast_gateway::remote::RemoteStore;
use holdfast_gateway::remote::request::OutgoingRequest;
use holdfast_gateway::remote::store::{RemoteRequestError, RequestPayload};
use http::Method;

use crate::admin::AdminError;

/// The timeout for a request to a remote.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Describes a failure. Of the remote's response, only the S3 error code is passed on.
pub fn describe(refused: RemoteRequestError) -> String {
    match refused {
        RemoteRequestError::Said(error) => format!("it responded with {}", error.code().as_str()),
        RemoteRequestError::Trouble(trouble) => trouble.to_string(),
    }
}

pub fn remote_error(name: &str, why: impl ToString) -> AdminError {
    AdminError::Remote { name: name.to_owned(), why: why.to_string() }
}

pub async fn send(store: &RemoteStore, outgoing: &OutgoingRequest, body: Bytes) -> Result<(), RemoteRequestError> {
    store.ask(outgoing, RequestPayload::Whole(body), TIMEOUT).await.map(drop)
}

/// Checks that the remote accepts the credentials. `AccessDenied` for ListBuckets also proves that they are valid.
pub async fn probe(store: &RemoteStore) -> Result<(), RemoteRequestError> {
    match send(store, &OutgoingRequest::new(Method::GET, "", ""), Bytes::new()).await {
        Err(RemoteRequestError::Said(error)) if error.code().as_str() == "AccessDenied" => Ok(()),
        answer => answer,
    }
}

pub async fn has_bucket(store: &RemoteStore, bucket: &str) -> Result<bool, RemoteRequestError> {
    let versioning = OutgoingRequest::new(Method::GET, bucket, "").with("versioning", "");
    match send(store, &versioning, Bytes::new()).await {
        Ok(()) => Ok(true),
        Err(RemoteRequestError::Said(error)) if error.code().as_str() == "NoSuchBucket" => Ok(false),
        Err(refused) => Err(refused),
    }
}
