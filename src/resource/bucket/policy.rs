//! Bucket policies.

use holdfast_gateway::policy::{Policy, PolicyKind};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::error::CallError;
use holdfast_wire::id::RequestId;
use holdfast_wire::request::{RootRefusal, RootRequest};

use crate::admin::{Admin, AdminError, MAX_ATTEMPTS};
use crate::cluster::OperationError;

/// Sets or deletes a bucket's policy. Returns whether it has changed.
pub async fn set(admin: &Admin, name: &str, policy: Option<String>) -> Result<bool, AdminError> {
    let bucket = admin.bucket(name).await?;
    if bucket.document(Document::Policy) == policy.as_deref() {
        return admin.confirm_bucket(&bucket).await.map(|()| false);
    }
    let checked = policy
        .as_deref()
        .map(|text| Policy::parse_replacing(text, PolicyKind::Bucket, name, bucket.document(Document::Policy)))
        .transpose();
    checked.map_err(|error| AdminError::Policy { name: name.to_owned(), error })?;
    admin.change_bucket(name, BucketChange::Document(Document::Policy, policy)).await?;
    Ok(true)
}

/// Replaces a bucket's policy with the result of `change`, without losing a concurrent change. Returns whether it has
/// changed.
pub async fn edit(
    admin: &Admin,
    name: &str,
    change: impl Fn(Option<&str>) -> Option<String>,
) -> Result<bool, AdminError> {
    for _ in 0..MAX_ATTEMPTS {
        let bucket = admin.bucket(name).await?;
        if let Some(changed) = replace(admin, &bucket, change(bucket.document(Document::Policy))).await? {
            return Ok(changed);
        }
    }
    Err(OperationError::Refused(RootRefusal::Changed).into())
}

/// Sets or deletes the policy if it is still the one in `read`. Returns whether it has changed, or `None` after a
/// concurrent change.
async fn replace(admin: &Admin, read: &Bucket, policy: Option<String>) -> Result<Option<bool>, AdminError> {
    let name = read.name.as_str();
    // The remaining statements were accepted earlier, and must not block this change.
    let checked = policy.as_deref().map(|text| Policy::bucket(text, name)).transpose();
    checked.map_err(|error| AdminError::Policy { name: name.to_owned(), error })?;
    let before = read.document(Document::Policy);
    if before == policy.as_deref() {
        return admin.confirm_bucket(read).await.map(|()| Some(false));
    }
    let request = RootRequest::ReplaceDocument {
        request: RequestId(admin.seams.random.next_u128()),
        name: read.name.clone(),
        kind: Document::Policy,
        from: before.map(str::to_owned),
        to: policy.clone(),
    };
    match admin.bucket_request(name, request).await {
        Err(AdminError::Operation(OperationError::Refused(RootRefusal::Changed))) => Ok(None),
        // The leader of the root group runs a release that does not support this request.
        Err(AdminError::Operation(OperationError::Call { error: CallError::Malformed { .. }, .. })) => {
            admin.change_bucket(name, BucketChange::Document(Document::Policy, policy)).await.map(|_| Some(true))
        }
        answer => answer.map(|_| Some(true)),
    }
}
