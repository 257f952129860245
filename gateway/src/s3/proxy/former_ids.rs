//! After a migration is aborted, clients may still hold version IDs and continuation tokens that it issued. They are
//! translated to what the remote understands.

use std::sync::Arc;

use holdfast_gateway_protocol::error::of_route;
use holdfast_gateway_store::remote::RemoteStore;
use holdfast_gateway_store::remote::history::Lister;
use holdfast_gateway_store::remote::request::OutgoingRequest;
use holdfast_wire::id::BucketId;
use holdfast_wire::migration::ingested_seq;
use holdfast_wire::request::ListFrom;
use s3s::S3Result;

use super::target::RemoteTarget;
use crate::s3::S3Service;
use crate::s3::list::untoken;

/// Whether a migration of the bucket has ever begun.
async fn was_migrating(s3: &S3Service, bucket: BucketId) -> S3Result<bool> {
    Ok(!s3.router.migrations(Some(bucket)).await.map_err(of_route)?.is_empty())
}

/// Translates a version ID of a key in the bucket `local`, which the remote calls `bucket`.
pub async fn version(
    s3: &S3Service,
    store: &Arc<RemoteStore>,
    local: BucketId,
    bucket: &str,
    key: &str,
    id: &str,
) -> S3Result<String> {
    if ingested_seq(id).is_none() || !was_migrating(s3, local).await? {
        return Ok(id.to_owned());
    }
    Ok(Lister { store: store.clone(), bucket: bucket.to_owned(), versions: true }.source_id(key, id).await?)
}

/// Translates the query of a request.
pub async fn query(
    s3: &S3Service,
    store: &Arc<RemoteStore>,
    target: &RemoteTarget,
    outgoing: &mut OutgoingRequest,
) -> S3Result<()> {
    let value = |name: &str| outgoing.query.iter().find(|(sent, _)| sent == name).map(|(_, value)| value.clone());
    let (marker, from) =
        (value("key-marker").unwrap_or_default(), value("continuation-token").as_deref().and_then(untoken));
    for (name, id) in &mut outgoing.query {
        match name.as_str() {
            "versionId" => *id = version(s3, store, target.bucket.id, &target.at.bucket, &target.key, id).await?,
            "version-id-marker" => *id = version(s3, store, target.bucket.id, &target.at.bucket, &marker, id).await?,
            _ => {}
        }
    }
    // A remote Holdfast issues the same tokens, so they are left alone unless there was a migration.
    if let Some(from) = from
        && was_migrating(s3, target.bucket.id).await.unwrap_or(false)
    {
        outgoing.query.retain(|(name, _)| name != "continuation-token" && name != "start-after");
        let after = match from {
            ListFrom::Start => return Ok(()),
            ListFrom::After(key) => key,
            ListFrom::AfterPrefix(prefix) => format!("{prefix}{}", char::MAX),
        };
        outgoing.query.push(("start-after".to_owned(), after));
    }
    Ok(())
}
