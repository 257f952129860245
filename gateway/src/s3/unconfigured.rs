//! Unsupported bucket configurations. Reads respond as S3 does when nothing is configured; writes return 501.

use holdfast_gateway_protocol::error::custom;
use http::StatusCode;
use s3s::dto::{
    GetBucketAccelerateConfigurationInput, GetBucketAccelerateConfigurationOutput, GetBucketLoggingInput,
    GetBucketLoggingOutput, GetBucketRequestPaymentInput, GetBucketRequestPaymentOutput,
    ListBucketAnalyticsConfigurationsInput, ListBucketAnalyticsConfigurationsOutput,
    ListBucketIntelligentTieringConfigurationsInput, ListBucketIntelligentTieringConfigurationsOutput,
    ListBucketInventoryConfigurationsInput, ListBucketInventoryConfigurationsOutput,
    ListBucketMetricsConfigurationsInput, ListBucketMetricsConfigurationsOutput, Payer,
};
use s3s::{S3Error, S3Request, S3Response, S3Result, s3_error};

use super::S3Service;

/// A kind of bucket configuration that is not set. Each has its own S3 error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingConfiguration {
    Policy,
    Lifecycle,
    Cors,
    Website,
    Replication,
    Encryption,
    PublicAccessBlock,
    Ownership,
    /// An analytics, Intelligent-Tiering, inventory or metrics configuration, of which a bucket can have many.
    Configuration,
}

impl MissingConfiguration {
    /// Returns the 404 error for the missing configuration.
    pub fn error(self) -> S3Error {
        let mut error = match self {
            Self::Policy => s3_error!(NoSuchBucketPolicy, "The bucket policy does not exist"),
            Self::Lifecycle => s3_error!(NoSuchLifecycleConfiguration),
            Self::Cors => s3_error!(NoSuchCORSConfiguration, "The CORS configuration does not exist"),
            Self::Website => s3_error!(NoSuchWebsiteConfiguration),
            Self::Replication => s3_error!(ReplicationConfigurationNotFoundError),
            Self::Encryption => s3_error!(ServerSideEncryptionConfigurationNotFoundError),
            Self::PublicAccessBlock => custom(
                "NoSuchPublicAccessBlockConfiguration",
                StatusCode::NOT_FOUND,
                "The public access block configuration was not found",
            ),
            Self::Ownership => s3_error!(OwnershipControlsNotFoundError),
            Self::Configuration => {
                custom("NoSuchConfiguration", StatusCode::NOT_FOUND, "The specified configuration does not exist.")
            }
        };
        error.set_status_code(StatusCode::NOT_FOUND);
        error
    }
}

/// Checks that the bucket exists, then reports that the configuration does not.
pub async fn absent<T>(
    s3: &S3Service,
    bucket: &str,
    expected_owner: Option<&str>,
    what: MissingConfiguration,
) -> S3Result<S3Response<T>> {
    s3.bucket_now(bucket, expected_owner).await?;
    Err(what.error())
}

/// Always reports that logging is disabled.
pub async fn logging(
    s3: &S3Service,
    req: S3Request<GetBucketLoggingInput>,
) -> S3Result<S3Response<GetBucketLoggingOutput>> {
    s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    Ok(S3Response::new(GetBucketLoggingOutput::default()))
}

/// Always reports that acceleration is not configured.
pub async fn accelerate(
    s3: &S3Service,
    req: S3Request<GetBucketAccelerateConfigurationInput>,
) -> S3Result<S3Response<GetBucketAccelerateConfigurationOutput>> {
    s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    Ok(S3Response::new(GetBucketAccelerateConfigurationOutput::default()))
}

/// Always reports that the bucket owner pays.
pub async fn request_payment(
    s3: &S3Service,
    req: S3Request<GetBucketRequestPaymentInput>,
) -> S3Result<S3Response<GetBucketRequestPaymentOutput>> {
    s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let payer = Some(Payer::from_static(Payer::BUCKET_OWNER));
    Ok(S3Response::new(GetBucketRequestPaymentOutput { payer }))
}

macro_rules! empty_lists {
    ($($(#[$doc:meta])* $name:ident($input:ident) -> $output:ident;)*) => {$(
        $(#[$doc])*
        pub async fn $name(s3: &S3Service, req: S3Request<$input>) -> S3Result<S3Response<$output>> {
            s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
            Ok(S3Response::new($output { is_truncated: Some(false), ..Default::default() }))
        }
    )*};
}

// A bucket can have many of each of these configurations in S3. In Holdfast the lists are always empty.
empty_lists! {
    /// Returns an empty list of analytics configurations.
    analytics(ListBucketAnalyticsConfigurationsInput) -> ListBucketAnalyticsConfigurationsOutput;
    /// Returns an empty list of Intelligent-Tiering configurations.
    intelligent_tiering(ListBucketIntelligentTieringConfigurationsInput) -> ListBucketIntelligentTieringConfigurationsOutput;
    /// Returns an empty list of inventory configurations.
    inventory(ListBucketInventoryConfigurationsInput) -> ListBucketInventoryConfigurationsOutput;
    /// Returns an empty list of metrics configurations.
    metrics(ListBucketMetricsConfigurationsInput) -> ListBucketMetricsConfigurationsOutput;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_configured_is_a_404_of_s3s_own_code() {
        for (what, code) in [
            (MissingConfiguration::Policy, "NoSuchBucketPolicy"),
            (MissingConfiguration::Lifecycle, "NoSuchLifecycleConfiguration"),
            (MissingConfiguration::Cors, "NoSuchCORSConfiguration"),
            (MissingConfiguration::Website, "NoSuchWebsiteConfiguration"),
            (MissingConfiguration::Replication, "ReplicationConfigurationNotFoundError"),
            (MissingConfiguration::Encryption, "ServerSideEncryptionConfigurationNotFoundError"),
            (MissingConfiguration::PublicAccessBlock, "NoSuchPublicAccessBlockConfiguration"),
            (MissingConfiguration::Ownership, "OwnershipControlsNotFoundError"),
            (MissingConfiguration::Configuration, "NoSuchConfiguration"),
        ] {
            let error = what.error();
            assert_eq!(error.code().as_str(), code);
            assert_eq!(error.status_code(), Some(StatusCode::NOT_FOUND), "{code}");
        }
    }
}
