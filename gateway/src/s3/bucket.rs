//! Buckets: create, head, list, delete, location, tags.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_cluster::router::RouteError;
use holdfast_gateway_iam::canned_acl::AclOwners;
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::policy::principal::ACCOUNT;
use holdfast_gateway_protocol::document::tags;
use holdfast_gateway_protocol::error::{not_implemented, of_route};
use holdfast_gateway_protocol::header::PLACEMENT;
use holdfast_wire::acl::Acl;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::BucketQuery;
use holdfast_wire::configuration::{BucketChange, Versioning};
use holdfast_wire::feed::FeedRefusal;
use holdfast_wire::format::EARLY_SPLIT_FORMAT;
use holdfast_wire::id::BucketName;
use holdfast_wire::placement::Placement;
use holdfast_wire::request::RootRefusal;
use http::{Extensions, HeaderMap, StatusCode};
use s3s::dto::{
    BucketLocationConstraint, BucketNamespace, CreateBucketInput, CreateBucketOutput, DeleteBucketInput,
    DeleteBucketOutput, DeleteBucketTaggingInput, DeleteBucketTaggingOutput, GetBucketLocationInput,
    GetBucketLocationOutput, GetBucketTaggingInput, GetBucketTaggingOutput, HeadBucketInput, HeadBucketOutput,
    ListBucketsInput, ListBucketsOutput, PutBucketTaggingInput, PutBucketTaggingOutput,
};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, dto, s3_error};
use tokio::time::Instant;

use super::answer::{listing, owner, timestamp};
use super::grants::acl_request;
use super::request::requester;
use super::{ResponseStatus, S3Service, notification};
use crate::auth::reserved_name;
use crate::call::{Call, CallerIdentity};
use crate::minio::RESERVED_BUCKET;
use crate::region::CLASSIC_REGION;

/// Maximum number of buckets in one ListBuckets page.
const PAGE_MAX: i32 = 10_000;

/// How long DeleteBucket waits for the events of an empty bucket to be delivered.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);

fn placement(headers: &HeaderMap) -> S3Result<Placement> {
    match headers.get(PLACEMENT).map(|value| value.to_str()) {
        None | Some(Ok("root")) => Ok(Placement::RootDirectory),
        Some(Ok("key")) => Ok(Placement::WholeKey),
        Some(_) => Err(s3_error!(InvalidArgument, "{PLACEMENT} must be either root or key")),
    }
}

pub async fn create(s3: &S3Service, mut req: S3Request<CreateBucketInput>) -> S3Result<S3Response<CreateBucketOutput>> {
    let input = &mut req.input;
    let name: BucketName = input.bucket.parse().map_err(|_| s3_error!(InvalidBucketName))?;
    let minio = s3.config.minio.as_ref();
    if minio.is_some() && name.as_str() == RESERVED_BUCKET {
        return Err(s3_error!(InvalidBucketName, "The bucket name {RESERVED_BUCKET} is reserved."));
    }
    let placement = placement(&req.headers)?;
    let lock = input.object_lock_enabled_for_bucket == Some(true);
    if input.bucket_namespace.as_ref().is_some_and(|namespace| namespace.as_str() != BucketNamespace::GLOBAL) {
        return Err(not_implemented("The account regional bucket namespace"));
    }
    // MinIO ignores this header, so a public ACL that comes with it must not take effect.
    let controls = input
        .object_ownership
        .as_ref()
        .filter(|_| minio.is_none())
        .map(|controls| controls.as_str().parse::<Ownership>());
    let controls =
        controls.transpose().map_err(|error| s3_error!(InvalidArgument, "x-amz-object-ownership: {error}"))?;
    let configuration = input.create_bucket_configuration.take().unwrap_or_default();
    if let Some(location) = configuration.location_constraint
        && !location.as_str().is_empty()
        && location.as_str() != s3.config.region
        && !s3.config.other_regions.contains(location.as_str())
    {
        return Err(s3_error!(InvalidLocationConstraint));
    }
    let tags = tags::of_bucket(configuration.tags.unwrap_or_default())?;
    let Some(owner) = requester(&req.extensions) else { return Err(s3_error!(AccessDenied)) };
    check_renames_tag(s3, &tags).await?;
    let owner = if minio.is_some() { ACCOUNT.to_owned() } else { owner };
    let parties = AclOwners { owner: &owner, bucket: &owner, object: false };
    let said = acl_request!(bucket input);
    let list = match controls.unwrap_or(s3.config.default_ownership).lists_count() {
        true => said.list(&parties)?,
        false => s3.check_disabled_acl(&said, &owner).map(|()| None).map_err(with_ownership)?,
    };
    let list = list.unwrap_or_else(|| Acl::private(&owner));
    let list = s3.resolve(list, &parties).await?;
    let documents = Ownership::documents(controls, s3.config.default_ownership, &list);
    let created = match existing_if_reserved(s3, &req.extensions, &name).await? {
        Some(bucket) => Err(RouteError::Root(RootRefusal::BucketExists(Box::new(bucket)))),
        None => s3.router.create_bucket(name.clone(), owner.clone(), placement, tags, (lock, documents)).await,
    };
    match created {
        Ok(_) => {}
        Err(RouteError::Root(RootRefusal::BucketExists(bucket))) if bucket.owner == owner || minio.is_some() => {
            if s3.config.region != CLASSIC_REGION || minio.is_some() {
                return Err(s3_error!(BucketAlreadyOwnedByYou));
            }
        }
        Err(error) => return Err(of_route(error)),
    }
    Ok(S3Response::new(CreateBucketOutput { location: Some(format!("/{name}")), ..Default::default() }))
}

/// Returns `None` if the caller may create the bucket. Otherwise the name is [reserved](reserved_name), which is an error
/// unless the bucket exists: its owner may repeat the request.
async fn existing_if_reserved(s3: &S3Service, extensions: &Extensions, name: &BucketName) -> S3Result<Option<Bucket>> {
    let call = Call::of(extensions).filter(|call| !call.who().is_some_and(CallerIdentity::is_root));
    let Some(call) = call else { return Ok(None) };
    let remotes = s3.router.remotes(0).await.map_err(of_route)?.unwrap_or_default();
    let Err(refusal) = reserved_name::authorize(call, name.as_str(), &remotes) else { return Ok(None) };
    match s3.router.bucket_now(name).await {
        Ok(bucket) => {
            call.notes().refused = None;
            Ok(Some((*bucket).clone()))
        }
        Err(RouteError::NoSuchBucket) => Err(refusal),
        Err(error) => Err(of_route(error)),
    }
}

/// Maps the error to the one that S3 returns when a request both sets an ACL and disables ACLs.
fn with_ownership(error: S3Error) -> S3Error {
    match error.code() {
        S3ErrorCode::AccessControlListNotSupported => s3_error!(
            InvalidBucketAclWithObjectOwnership,
            "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting"
        ),
        _ => error,
    }
}

pub async fn head(s3: &S3Service, req: S3Request<HeadBucketInput>) -> S3Result<S3Response<HeadBucketOutput>> {
    s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let region = Some(s3.config.region.clone());
    Ok(S3Response::new(HeadBucketOutput { bucket_region: region, ..Default::default() }))
}

pub async fn list(s3: &S3Service, req: S3Request<ListBucketsInput>) -> S3Result<S3Response<ListBucketsOutput>> {
    let call = Call::of(&req.extensions);
    let input = req.input;
    let limit = match input.max_buckets {
        None => PAGE_MAX,
        Some(limit @ 1..=PAGE_MAX) => limit,
        Some(_) => return Err(s3_error!(InvalidArgument, "max-buckets must be between 1 and {PAGE_MAX}")),
    };
    let after = match input.continuation_token.as_deref() {
        None | Some("") => None,
        Some(token) => Some(untoken(token)?),
    };
    let Some((call, requester)) = call.zip(requester(&req.extensions)) else { return Err(s3_error!(AccessDenied)) };

    let mut buckets = Vec::new();
    if input.bucket_region.as_ref().is_none_or(|region| *region == s3.config.region) {
        let query = BucketQuery { after, prefix: input.prefix.clone().unwrap_or_default(), ..BucketQuery::default() };
        buckets = call.shown_buckets(&s3.router, query, limit as usize + 1).await.map_err(of_route)?;
    }

    let more = buckets.len() > limit as usize;
    buckets.truncate(limit as usize);
    let token = buckets.last().filter(|_| more).map(|bucket| URL_SAFE_NO_PAD.encode(bucket.name.as_str()));
    let region = (input.max_buckets.is_some() || input.prefix.is_some()).then(|| s3.config.region.clone());
    let buckets = buckets.iter().map(|bucket| dto::Bucket {
        name: Some(bucket.name.to_string()),
        creation_date: Some(timestamp(bucket.created_ms)),
        bucket_region: region.clone(),
        bucket_arn: None,
    });
    listing(ListBucketsOutput {
        buckets: Some(buckets.collect()),
        continuation_token: token,
        owner: Some(owner(&requester)),
        prefix: input.prefix,
    })
}

fn untoken(token: &str) -> S3Result<BucketName> {
    let bad = || s3_error!(InvalidArgument, "The continuation token provided is incorrect");
    let bytes = URL_SAFE_NO_PAD.decode(token).map_err(|_| bad())?;
    let name = String::from_utf8(bytes).map_err(|_| bad())?;
    BucketName::try_from(name).map_err(|_| bad())
}

pub async fn delete(s3: &S3Service, req: S3Request<DeleteBucketInput>) -> S3Result<S3Response<DeleteBucketOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let deadline = Instant::now() + DELIVERY_TIMEOUT;
    let mut deleted = s3.router.delete_bucket(bucket.name.clone()).await;
    // Each attempt freezes the bucket in every shard, so the next one waits until it is likely to succeed.
    while matches!(deleted, Err(RouteError::Root(RootRefusal::Feed(FeedRefusal::Undelivered))))
        && notification::await_delivery(s3, bucket.id, deadline).await
    {
        // The request was not authorized for another bucket that has taken the name meanwhile.
        if s3.router.bucket_now(&bucket.name).await.map_err(of_route)?.id != bucket.id {
            return Err(s3_error!(NoSuchBucket));
        }
        deleted = s3.router.delete_bucket(bucket.name.clone()).await;
    }
    if matches!(deleted, Err(RouteError::Root(RootRefusal::BucketNotEmpty))) && bucket.versioning() != Versioning::Off {
        return Err(s3_error!(BucketNotEmpty, "You must delete all versions in the bucket."));
    }
    deleted.map_err(of_route)?;
    Ok(S3Response::new(DeleteBucketOutput {}))
}

pub async fn location(
    s3: &S3Service,
    req: S3Request<GetBucketLocationInput>,
) -> S3Result<S3Response<GetBucketLocationOutput>> {
    s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let region = s3.config.region.clone();
    let location_constraint = (region != CLASSIC_REGION).then(|| BucketLocationConstraint::from(region));
    Ok(S3Response::new(GetBucketLocationOutput { location_constraint }))
}

pub async fn tagging(
    s3: &S3Service,
    req: S3Request<GetBucketTaggingInput>,
) -> S3Result<S3Response<GetBucketTaggingOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    if bucket.tags.is_empty() {
        return Err(s3_error!(NoSuchTagSet, "The TagSet does not exist"));
    }
    Ok(S3Response::new(GetBucketTaggingOutput { tag_set: tags::to_set(&bucket.tags) }))
}

pub async fn put_tagging(
    s3: &S3Service,
    req: S3Request<PutBucketTaggingInput>,
) -> S3Result<S3Response<PutBucketTaggingOutput>> {
    let input = req.input;
    let tags = tags::of_bucket(input.tagging.tag_set)?;
    let bucket = s3.bucket_now(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    // Provisioning or a migration may have stored the tag, and clients write back the tags that they read.
    if bucket.states_renames().is_none() {
        check_renames_tag(s3, &tags).await?;
    }

    s3.router.change_bucket(bucket.name.clone(), BucketChange::Tags(tags)).await.map_err(of_route)?;
    let mut response = S3Response::new(PutBucketTaggingOutput {});
    response.extensions.insert(ResponseStatus(StatusCode::NO_CONTENT));
    Ok(response)
}

/// Refuses [`Bucket::RENAMES_TAG`] until the cluster is finalized, because release 0.2.0 refuses tag sets that have it.
async fn check_renames_tag(s3: &S3Service, tags: &[(String, String)]) -> S3Result<()> {
    holdfast_wire::needed_for_protocol!(5);
    let tag = Bucket::RENAMES_TAG;
    if tags.iter().any(|(name, _)| name == tag) && !s3.router.reaches_format(EARLY_SPLIT_FORMAT).await {
        return Err(s3_error!(
            InvalidTag,
            "The tag {tag} needs data format {EARLY_SPLIT_FORMAT}: run `holdfast cluster finalize`"
        ));
    }
    Ok(())
}

pub async fn delete_tagging(
    s3: &S3Service,
    req: S3Request<DeleteBucketTaggingInput>,
) -> S3Result<S3Response<DeleteBucketTaggingOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let change = (!bucket.tags.is_empty()).then_some(BucketChange::Tags(Vec::new()));
    s3.router.ensure_bucket(&bucket.name, change).await.map_err(of_route)?;
    Ok(S3Response::new(DeleteBucketTaggingOutput {}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placement_is_root_or_key() {
        let headers =
            |value: &'static str| HeaderMap::from_iter([(PLACEMENT.parse().unwrap(), value.parse().unwrap())]);
        assert_eq!(placement(&HeaderMap::new()).unwrap(), Placement::RootDirectory);
        assert_eq!(placement(&headers("root")).unwrap(), Placement::RootDirectory);
        assert_eq!(placement(&headers("key")).unwrap(), Placement::WholeKey);
        assert!(placement(&headers("hash")).is_err());
    }

    #[test]
    fn a_list_is_called_impossible_beside_ownership_alone() {
        let code = |error| with_ownership(error).code().as_str().to_owned();
        assert_eq!(code(s3_error!(AccessControlListNotSupported)), "InvalidBucketAclWithObjectOwnership");
        assert_eq!(code(s3_error!(InvalidArgument)), "InvalidArgument");
        assert_eq!(
            with_ownership(s3_error!(AccessControlListNotSupported)).status_code(),
            Some(StatusCode::BAD_REQUEST)
        );
    }

    #[test]
    fn tokens_come_back_or_are_refused() {
        assert_eq!(untoken(&URL_SAFE_NO_PAD.encode("my-bucket")).unwrap().as_str(), "my-bucket");
        assert!(untoken("?").is_err() && untoken(&URL_SAFE_NO_PAD.encode("No Bucket")).is_err());
    }
}
