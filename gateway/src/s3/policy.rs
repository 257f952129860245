//! Bucket access control: the bucket policy, the public access block and the ownership controls.

use holdfast_gateway_iam::ownership;
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::policy::minio::MinioBucketPolicy;
use holdfast_gateway_iam::policy::{MalformedPolicy, Policy, PolicyKind, public, within_limit};
use holdfast_gateway_iam::public_access::PublicAccess;
use holdfast_gateway_protocol::document_limits::POLICY_BYTES;
use holdfast_gateway_protocol::error::custom;
use holdfast_wire::acl::Acl;
use holdfast_wire::configuration::Document;
use holdfast_wire::remote::RemoteBucket;
use http::StatusCode;
use s3s::dto::{
    DeleteBucketOwnershipControlsInput, DeleteBucketOwnershipControlsOutput, DeleteBucketPolicyInput,
    DeleteBucketPolicyOutput, DeletePublicAccessBlockInput, DeletePublicAccessBlockOutput,
    GetBucketOwnershipControlsInput, GetBucketOwnershipControlsOutput, GetBucketPolicyInput, GetBucketPolicyOutput,
    GetBucketPolicyStatusInput, GetBucketPolicyStatusOutput, GetPublicAccessBlockInput, GetPublicAccessBlockOutput,
    ObjectOwnership, OwnershipControls, OwnershipControlsRule, PolicyStatus, PublicAccessBlockConfiguration,
    PutBucketOwnershipControlsInput, PutBucketOwnershipControlsOutput, PutBucketPolicyInput, PutBucketPolicyOutput,
    PutPublicAccessBlockInput, PutPublicAccessBlockOutput,
};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::unconfigured::MissingConfiguration;
use super::{ResponseStatus, S3Service};

/// Builds the 204 response that S3 returns for these operations.
fn done<T: Default>() -> S3Response<T> {
    let mut response = S3Response::new(T::default());
    response.extensions.insert(ResponseStatus(StatusCode::NO_CONTENT));
    response
}

pub async fn put(s3: &S3Service, req: S3Request<PutBucketPolicyInput>) -> S3Result<S3Response<PutBucketPolicyOutput>> {
    let input = req.input;
    let bucket = s3.bucket_now(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    let parse = |text: &str| {
        Policy::parse_replacing(text, PolicyKind::Bucket, bucket.name.as_str(), bucket.document(Document::Policy))
    };
    let mut text = within_limit(input.policy);
    let mut parsed = parse(&text);
    if parsed.is_err() && s3.config.minio.is_some() && text.len() <= POLICY_BYTES {
        match MinioBucketPolicy::of(&text) {
            Some(MinioBucketPolicy::Empty) => {
                s3.store_document(&bucket, Document::Policy, None).await?;
                return Ok(done());
            }
            Some(MinioBucketPolicy::Rewritten(rewritten)) => {
                // A position in the rewritten text would mean nothing to the client.
                parsed = parse(&rewritten).map_err(|error| MalformedPolicy { place: None, ..error });
                text = rewritten;
            }
            None => {}
        }
    }
    let policy = parsed.map_err(|error| custom("MalformedPolicy", StatusCode::BAD_REQUEST, error.to_string()))?;
    if public::is_public(&policy) && PublicAccess::of(&bucket).block_public_policy {
        return Err(s3_error!(
            AccessDenied,
            "Access Denied because public policies are blocked by the BlockPublicPolicy block public access setting."
        ));
    }
    s3.store_document(&bucket, Document::Policy, Some(text)).await?;
    Ok(done())
}

/// Returns the policy exactly as it was uploaded, unless it fitted only without its whitespace, or was valid only in
/// MinIO.
pub async fn get(s3: &S3Service, req: S3Request<GetBucketPolicyInput>) -> S3Result<S3Response<GetBucketPolicyOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let policy = bucket.document(Document::Policy).ok_or_else(|| MissingConfiguration::Policy.error())?.to_owned();
    Ok(S3Response::new(GetBucketPolicyOutput { policy: Some(policy) }))
}

pub async fn delete(
    s3: &S3Service,
    req: S3Request<DeleteBucketPolicyInput>,
) -> S3Result<S3Response<DeleteBucketPolicyOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    s3.store_document(&bucket, Document::Policy, None).await?;
    Ok(S3Response::new(DeleteBucketPolicyOutput::default()))
}

/// Reports whether the bucket policy is public. MinIO's answer for a bucket without one is that it is not.
pub async fn status(
    s3: &S3Service,
    req: S3Request<GetBucketPolicyStatusInput>,
) -> S3Result<S3Response<GetBucketPolicyStatusOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let text = bucket.document(Document::Policy).or(s3.config.minio.as_ref().map(|_| ""));
    let text = text.ok_or_else(|| MissingConfiguration::Policy.error())?;
    // A policy that cannot be parsed grants no access.
    let is_public = Policy::bucket(text, bucket.name.as_str()).is_ok_and(|policy| public::is_public(&policy));
    let policy_status = Some(PolicyStatus { is_public: Some(is_public) });
    Ok(S3Response::new(GetBucketPolicyStatusOutput { policy_status }))
}

pub async fn put_public_access(
    s3: &S3Service,
    req: S3Request<PutPublicAccessBlockInput>,
) -> S3Result<S3Response<PutPublicAccessBlockOutput>> {
    let input = req.input;
    let bucket = s3.bucket_now(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    let settings = PublicAccess::from(input.public_access_block_configuration);
    s3.store_document(&bucket, Document::PublicAccessBlock, Some(settings.document())).await?;
    Ok(S3Response::new(PutPublicAccessBlockOutput::default()))
}

pub async fn public_access(
    s3: &S3Service,
    req: S3Request<GetPublicAccessBlockInput>,
) -> S3Result<S3Response<GetPublicAccessBlockOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let found = PublicAccess::set(&bucket).ok_or_else(|| MissingConfiguration::PublicAccessBlock.error())?;
    let configuration = PublicAccessBlockConfiguration {
        block_public_acls: Some(found.block_public_acls),
        ignore_public_acls: Some(found.ignore_public_acls),
        block_public_policy: Some(found.block_public_policy),
        restrict_public_buckets: Some(found.restrict_public_buckets),
    };
    Ok(S3Response::new(GetPublicAccessBlockOutput { public_access_block_configuration: Some(configuration) }))
}

pub async fn delete_public_access(
    s3: &S3Service,
    req: S3Request<DeletePublicAccessBlockInput>,
) -> S3Result<S3Response<DeletePublicAccessBlockOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    s3.store_document(&bucket, Document::PublicAccessBlock, None).await?;
    Ok(S3Response::new(DeletePublicAccessBlockOutput::default()))
}

pub async fn put_ownership(
    s3: &S3Service,
    req: S3Request<PutBucketOwnershipControlsInput>,
) -> S3Result<S3Response<PutBucketOwnershipControlsOutput>> {
    let input = req.input;
    let bucket = s3.bucket_now(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    let [rule] = &input.ownership_controls.rules[..] else { return Err(s3_error!(MalformedXML)) };
    let asked: Ownership = rule.object_ownership.as_str().parse().map_err(|_| s3_error!(MalformedXML))?;
    if asked.lists_count() && RemoteBucket::needed_by(&bucket).is_some() {
        return Err(s3_error!(InvalidRequest, "ACLs cannot be enabled on a remote bucket"));
    }
    // Disabling ACLs must not silently revoke existing grants.
    let shared = ownership::list_of(&bucket) != Acl::private(&bucket.owner);
    if !asked.lists_count() && Ownership::of(&bucket).lists_count() && shared {
        let message = "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting";
        return Err(custom("InvalidBucketAclWithObjectOwnership", StatusCode::BAD_REQUEST, message));
    }
    s3.store_document(&bucket, Document::OwnershipControls, Some(asked.as_str().to_owned())).await?;
    Ok(S3Response::new(PutBucketOwnershipControlsOutput::default()))
}

pub async fn ownership(
    s3: &S3Service,
    req: S3Request<GetBucketOwnershipControlsInput>,
) -> S3Result<S3Response<GetBucketOwnershipControlsOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    bucket.document(Document::OwnershipControls).ok_or_else(|| MissingConfiguration::Ownership.error())?;
    let rule =
        OwnershipControlsRule { object_ownership: ObjectOwnership::from_static(Ownership::of(&bucket).as_str()) };
    let controls = OwnershipControls { rules: vec![rule] };
    Ok(S3Response::new(GetBucketOwnershipControlsOutput { ownership_controls: Some(controls) }))
}

/// Removes the ownership controls, so that the default for a bucket without them applies.
pub async fn delete_ownership(
    s3: &S3Service,
    req: S3Request<DeleteBucketOwnershipControlsInput>,
) -> S3Result<S3Response<DeleteBucketOwnershipControlsOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    s3.store_document(&bucket, Document::OwnershipControls, None).await?;
    Ok(S3Response::new(DeleteBucketOwnershipControlsOutput::default()))
}
