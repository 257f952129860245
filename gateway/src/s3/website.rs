//! PutBucketWebsite, GetBucketWebsite and DeleteBucketWebsite. [`crate::website`] serves the sites.

use holdfast_gateway_protocol::document::website::validate;
use holdfast_gateway_protocol::xml::stored::write;
use holdfast_wire::configuration::Document;
use s3s::dto::{
    DeleteBucketWebsiteInput, DeleteBucketWebsiteOutput, GetBucketWebsiteInput, GetBucketWebsiteOutput,
    PutBucketWebsiteInput, PutBucketWebsiteOutput, WebsiteConfiguration,
};
use s3s::{S3Request, S3Response, S3Result};

use super::S3Service;
use super::unconfigured::MissingConfiguration;

pub async fn put(
    s3: &S3Service,
    req: S3Request<PutBucketWebsiteInput>,
) -> S3Result<S3Response<PutBucketWebsiteOutput>> {
    let input = &req.input;
    validate::configuration(&input.website_configuration)?;
    let bucket = (input.bucket.as_str(), input.expected_bucket_owner.as_deref());
    s3.set_document(bucket, Document::Website, Some(write(&input.website_configuration)?)).await?;
    Ok(S3Response::new(PutBucketWebsiteOutput {}))
}

pub async fn get(
    s3: &S3Service,
    req: S3Request<GetBucketWebsiteInput>,
) -> S3Result<S3Response<GetBucketWebsiteOutput>> {
    let bucket = (req.input.bucket.as_str(), req.input.expected_bucket_owner.as_deref());
    let website: WebsiteConfiguration = s3.document(bucket, Document::Website, MissingConfiguration::Website).await?;
    let WebsiteConfiguration { error_document, index_document, redirect_all_requests_to, routing_rules } = website;
    let output = GetBucketWebsiteOutput { error_document, index_document, redirect_all_requests_to, routing_rules };
    Ok(S3Response::new(output))
}

pub async fn delete(
    s3: &S3Service,
    req: S3Request<DeleteBucketWebsiteInput>,
) -> S3Result<S3Response<DeleteBucketWebsiteOutput>> {
    let bucket = (req.input.bucket.as_str(), req.input.expected_bucket_owner.as_deref());
    s3.set_document(bucket, Document::Website, None).await?;
    Ok(S3Response::new(DeleteBucketWebsiteOutput {}))
}
