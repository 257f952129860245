//! Creates and deletes buckets whose objects are stored in a remote.

use bytes::Bytes;
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_store::S3ErrorCode;
use holdfast_gateway_store::remote::RemoteStore;
use holdfast_gateway_store::remote::request::OutgoingRequest;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::{BucketName, RequestId};
use holdfast_wire::migration::MigrationOrigin;
use holdfast_wire::placement::Placement;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::request::RootRequest;
use http::Method;

use super::CLASSIC_REGION;
use super::request::{has_bucket, remote_error, send};
use crate::admin::{Admin, AdminError, InvalidInput};

/// Whether this can be a bucket name in a remote, where legacy or different naming rules may apply.
pub fn is_bucket_name(name: &str) -> bool {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    (1..=255).contains(&name.len()) && name.bytes().all(legal) && !matches!(name, "." | "..")
}

/// The local bucket `name`, if it exists. Fails unless its objects are, or were, in the remote bucket `at`.
pub async fn attached(admin: &Admin, name: &str, at: &RemoteBucket) -> Result<Option<Bucket>, AdminError> {
    match admin.bucket(name).await {
        Ok(bucket) if RemoteBucket::of(&bucket).as_ref() == Some(at) => Ok(Some(bucket)),
        // After a migration, a provision file may still name the source.
        Ok(bucket) if MigrationOrigin::of(&bucket).is_some_and(|origin| origin.at == *at) => Ok(Some(bucket)),
        Ok(_) => Err(remote_error(&at.remote, format!("a different bucket {name:?} already exists in this cluster"))),
        Err(AdminError::NoSuchBucket(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Creates a bucket whose objects are stored in a remote. `existing` attaches a bucket that the remote already has.
pub async fn create(
    admin: &Admin,
    name: &str,
    owner: &str,
    remote: &str,
    existing: Option<&str>,
) -> Result<Bucket, AdminError> {
    let parsed: BucketName = name.parse().map_err(|_| AdminError::BucketName(name.to_owned()))?;
    let at = RemoteBucket { remote: remote.to_owned(), bucket: existing.unwrap_or(name).to_owned() };
    if !is_bucket_name(&at.bucket) {
        let expected = "1 to 255 letters, digits, dots, hyphens and underscores";
        return Err(
            InvalidInput::Value { what: "the remote bucket's name".to_owned(), value: at.bucket, expected }.into()
        );
    }
    if let Some(bucket) = attached(admin, name, &at).await? {
        return Ok(bucket);
    }
    let store = super::connect(admin, remote).await?;
    let there = has_bucket(&store, &at.bucket).await.map_err(|error| remote_error(remote, error))?;
    match (there, existing) {
        (true, Some(_)) => {}
        (false, Some(theirs)) => return Err(remote_error(remote, format!("bucket {theirs:?} does not exist"))),
        (true, None) => {
            return Err(remote_error(
                remote,
                format!("bucket {name:?} already exists: attach it with --existing {name}"),
            ));
        }
        (false, None) => create_in_remote(admin, &store, remote, &at.bucket).await?,
    }
    let request = RequestId(admin.seams.random.next_u128());
    let create_bucket = RootRequest::CreateBucket {
        request,
        name: parsed,
        owner: admin.owner_id(owner).await?,
        placement: Placement::default(),
        tags: Vec::new(),
        lock: false,
        documents: vec![
            (Document::OwnershipControls, Ownership::Enforced.as_str().to_owned()),
            (Document::Remote, at.to_string()),
        ],
    };
    let made = admin.bucket_request(name, create_bucket).await;
    made.map_err(|error| match existing {
        Some(_) => error,
        None => remote_error(
            remote,
            format!("{error}; the bucket was created in the remote, so retry with --existing {name}"),
        ),
    })
}

async fn create_in_remote(admin: &Admin, store: &RemoteStore, remote: &str, bucket: &str) -> Result<(), AdminError> {
    let region = super::all(admin).await?.stores.remove(remote).map(|remote| remote.region);
    let place = region.filter(|region| region != CLASSIC_REGION).map(|region| {
        format!(
            "<CreateBucketConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
                 <LocationConstraint>{region}</LocationConstraint></CreateBucketConfiguration>"
        )
    });
    let create = OutgoingRequest::new(Method::PUT, bucket, "");
    let made = send(store, &create, place.unwrap_or_default().into()).await;
    made.map_err(|error| remote_error(remote, error))
}

/// Deletes an empty bucket in a remote. It succeeds if the bucket no longer exists.
pub async fn delete(admin: &Admin, at: &RemoteBucket) -> Result<(), AdminError> {
    let store = super::connect(admin, &at.remote).await?;
    match send(&store, &OutgoingRequest::new(Method::DELETE, &at.bucket, ""), Bytes::new()).await {
        Err(error) if error.has_code(&S3ErrorCode::NoSuchBucket) => Ok(()),
        answer => answer.map_err(|error| remote_error(&at.remote, error)),
    }
}
