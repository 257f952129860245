//! GetBucketAcl, PutBucketAcl, GetObjectAcl and PutObjectAcl. If the bucket's Object Ownership setting disables ACLs,
//! the only grant is full control for the bucket owner.

use holdfast_gateway_iam::canned_acl::AclOwners;
use holdfast_gateway_iam::ownership;
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_wire::acl::Acl;
use holdfast_wire::configuration::Document;
use holdfast_wire::request::Amendment;
use s3s::dto::{
    GetBucketAclInput, GetBucketAclOutput, GetObjectAclInput, GetObjectAclOutput, PutBucketAclInput,
    PutBucketAclOutput, PutObjectAclInput, PutObjectAclOutput,
};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::answer::owner;
use super::grants::{acl_request, shown};
use super::lock::LockTarget;
use super::read::as_authorized;
use super::request::version;
use super::{S3Service, grants};

pub async fn bucket(s3: &S3Service, req: S3Request<GetBucketAclInput>) -> S3Result<S3Response<GetBucketAclOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let list = match Ownership::of(&bucket).lists_count() {
        true => ownership::list_of(&bucket),
        false => Acl::private(&bucket.owner),
    };
    Ok(S3Response::new(GetBucketAclOutput { grants: Some(shown(&list)), owner: Some(owner(&bucket.owner)) }))
}

pub async fn object(s3: &S3Service, mut req: S3Request<GetObjectAclInput>) -> S3Result<S3Response<GetObjectAclOutput>> {
    let input = &mut req.input;
    let version = version(input.version_id.as_deref())?;
    let name = std::mem::take(&mut input.key);
    let owner_expected = input.expected_bucket_owner.as_deref();
    let (bucket, object) = s3.record(&req.headers, &input.bucket, owner_expected, name, version).await?;
    as_authorized(&req.extensions, &object)?;
    let (id, list) = match Ownership::of(&bucket).lists_count() {
        true => (&object.summary.owner, object.detail.acl),
        false => (&bucket.owner, None),
    };
    let list = list.unwrap_or_else(|| Acl::private(id));
    let output = GetObjectAclOutput { grants: Some(shown(&list)), owner: Some(owner(id)), ..Default::default() };
    Ok(S3Response::new(output))
}

pub async fn put_bucket(s3: &S3Service, req: S3Request<PutBucketAclInput>) -> S3Result<S3Response<PutBucketAclOutput>> {
    let input = req.input;
    let bucket = s3.bucket_now(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    let said = acl_request!(bucket input, input.access_control_policy.as_ref());
    if !Ownership::of(&bucket).lists_count() {
        s3.check_disabled_acl_change(&said, &bucket.owner)?;
        return Ok(S3Response::new(PutBucketAclOutput {}));
    }
    let parties = AclOwners { owner: &bucket.owner, bucket: &bucket.owner, object: false };
    let list = said.list(&parties)?.ok_or_else(|| s3_error!(MissingSecurityHeader))?;
    grants::allowed(&bucket, &list)?;
    let list = s3.resolve(list, &parties).await?;
    s3.store_document(&bucket, Document::Acl, Some(ownership::document(&list))).await?;
    Ok(S3Response::new(PutBucketAclOutput {}))
}

pub async fn put_object(
    s3: &S3Service,
    mut req: S3Request<PutObjectAclInput>,
) -> S3Result<S3Response<PutObjectAclOutput>> {
    let input = &mut req.input;
    let version = version(input.version_id.as_deref())?;
    let name = std::mem::take(&mut input.key);
    let expected = input.expected_bucket_owner.as_deref();
    let (bucket, object) = s3.record(&req.headers, &input.bucket, expected, name.clone(), version).await?;
    as_authorized(&req.extensions, &object)?;
    let said = acl_request!(bucket input, input.access_control_policy.as_ref());
    if !Ownership::of(&bucket).lists_count() {
        s3.check_disabled_acl_change(&said, &bucket.owner)?;
        return Ok(S3Response::new(PutObjectAclOutput::default()));
    }
    let parties = AclOwners { owner: &object.summary.owner, bucket: &bucket.owner, object: true };
    let list = said.list(&parties)?.ok_or_else(|| s3_error!(MissingSecurityHeader))?;
    grants::allowed(&bucket, &list)?;
    let list = s3.resolve(list, &parties).await?;
    // Set the ACL on the version that was read and authorized, never on a newer one.
    let seen = object.summary.version().to_string();
    let subject = LockTarget { bucket: &input.bucket, owner: expected, key: name, version: Some(&seen) };
    let kept = Some(list).filter(|list| *list != Acl::private(parties.owner));
    s3.amend((&req.headers, &req.extensions), subject, Amendment::Acl(kept), |_| PutObjectAclOutput::default()).await
}
