//! Lists, describes and removes single versions of a key on a remote.

use http::Method;
use s3s::S3ErrorCode;

use super::amend::exchange;
use super::description::ObjectDescription;
use super::listing::RemoteListEntry;
use super::objects::RemoteObjects;
use super::request::OutgoingRequest;
use super::shared::RESPONSE_TIMEOUT;
use super::walk::{FEW, ListScope};
use crate::{ObjectHead, RemoteRequestError, StoreError};

impl RemoteObjects {
    /// Lists a key's versions and delete markers; `None` if that takes more than `pages` requests. In a store without
    /// versioning, the object is the `null` version.
    pub async fn versions(&self, key: &str, pages: usize) -> Result<Option<Vec<RemoteListEntry>>, RemoteRequestError> {
        let scope = ListScope { store: &self.store, bucket: &self.bucket, versions: true };
        match scope.entries_within(key, FEW, pages).await {
            Err(error) if error.has_code(&S3ErrorCode::NotImplemented) => {
                ListScope { versions: false, ..scope }.entries_within(key, FEW, pages).await
            }
            listed => listed,
        }
    }

    /// Describes a version without its tags. `None` means that it is gone (404), is a delete marker (405), or needs a
    /// customer's key (400).
    pub async fn version(&self, key: &str, id: &str) -> Result<Option<ObjectHead>, RemoteRequestError> {
        let request = OutgoingRequest::new(Method::HEAD, &self.bucket, key).with("versionId", id);
        match self.store.read_object(&request).await {
            Err(error) if matches!(error.status(), Some(400 | 404 | 405)) => Ok(None),
            response => Ok(Some(ObjectDescription(&response?.head.headers).head(key, Some(id))?)),
        }
    }

    /// Removes a version for good. It never asks to bypass a retention.
    pub async fn remove_version(&self, key: &str, id: &str) -> Result<(), StoreError> {
        let request = OutgoingRequest::new(Method::DELETE, &self.bucket, key).with("versionId", id);
        match exchange(&self.store, request, String::new(), RESPONSE_TIMEOUT).await {
            Err(StoreError::Remote(error))
                if error.has_code(&S3ErrorCode::NoSuchKey) || error.has_code(&S3ErrorCode::NoSuchVersion) =>
            {
                Ok(())
            }
            removed => removed.map(drop),
        }
    }
}
