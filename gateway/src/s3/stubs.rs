//! Bucket configurations that support only their default state. Setting that state succeeds; any other is rejected.

use holdfast_gateway_protocol::error::not_implemented;
use s3s::dto::{
    PutBucketAccelerateConfigurationInput, PutBucketAccelerateConfigurationOutput, PutBucketLoggingInput,
    PutBucketLoggingOutput, PutBucketRequestPaymentInput, PutBucketRequestPaymentOutput,
};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::S3Service;

/// Accepts only `BucketOwner` as the payer.
pub async fn put_request_payment(
    s3: &S3Service,
    req: S3Request<PutBucketRequestPaymentInput>,
) -> S3Result<S3Response<PutBucketRequestPaymentOutput>> {
    s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    match req.input.request_payment_configuration.payer.as_str() {
        "BucketOwner" => Ok(S3Response::new(PutBucketRequestPaymentOutput {})),
        "Requester" => Err(not_implemented("Requester Pays")),
        _ => Err(s3_error!(MalformedXML)),
    }
}

/// Accepts only a request that disables logging.
pub async fn put_logging(
    s3: &S3Service,
    req: S3Request<PutBucketLoggingInput>,
) -> S3Result<S3Response<PutBucketLoggingOutput>> {
    s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    match req.input.bucket_logging_status.logging_enabled {
        None => Ok(S3Response::new(PutBucketLoggingOutput {})),
        Some(_) => Err(not_implemented("Server access logging")),
    }
}

/// Accepts only the status `Suspended`.
pub async fn put_accelerate(
    s3: &S3Service,
    req: S3Request<PutBucketAccelerateConfigurationInput>,
) -> S3Result<S3Response<PutBucketAccelerateConfigurationOutput>> {
    s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    match req.input.accelerate_configuration.status.as_ref().map(|status| status.as_str()) {
        Some("Suspended") => Ok(S3Response::new(PutBucketAccelerateConfigurationOutput {})),
        Some("Enabled") => Err(not_implemented("Transfer acceleration")),
        _ => Err(s3_error!(MalformedXML)),
    }
}
