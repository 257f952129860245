//! Dispatches each operation to its handler. s3s has one method per operation.

use std::pin::pin;

use holdfast_gateway_store::attributed;
use s3s::access::{S3Access, S3AccessContext};
use s3s::dto::*;
use s3s::{S3, S3Request, S3Response, S3Result};

use super::{access, outcome};
use crate::auth::AccessChecker;
use crate::call::Call;
use crate::s3::input::{RoutedInput, RoutedRequest};
use crate::s3::unconfigured::{MissingConfiguration, absent};
use crate::s3::{
    Dispatched, S3Service, acl, attributes, bucket, complete, copy, delete, document, get, lifecycle, list, lock,
    multipart, notification, policy, post, put, rename, replication, stubs, tagging, unconfigured, uploads, version,
    versions, website,
};

/// Implements [`S3Access`] and [`S3`] from one list, so that no operation can be served without being authorized.
///
/// A request for a remote bucket is sent there. Otherwise `= FUNCTION` handles it, or `! WHAT` reports a configuration
/// that never exists. Operations without a line answer 501 `NotImplemented`. A trailing name selects the
/// [`RoutedInput`] that dispatching gets. `& FUNCTION` is like `=`, but lends the request, which saves frequent
/// operations from copying it.
macro_rules! operations {
    ($( $name:ident ($input:ident) -> $output:ident $how:tt $what:path $(, $routed:ident)? ; )*) => {
        #[async_trait::async_trait]
        impl S3Access for AccessChecker {
            async fn check(&self, cx: &mut S3AccessContext<'_>) -> S3Result<()> {
                access::admit(self, cx).await
            }

            $(
                async fn $name(&self, req: &mut S3Request<$input>) -> S3Result<()> {
                    access::authorize(self, req).await
                }
            )*
        }

        #[async_trait::async_trait]
        impl S3 for S3Service {
            $(
                async fn $name(&self, mut req: S3Request<$input>) -> S3Result<S3Response<$output>> {
                    let call = Call::of(&req.extensions).cloned();
                    if let Some(call) = &call {
                        let input = operations!(@ input req $($routed)?);
                        let request = RoutedRequest::new(input, &mut req.headers, &req.extensions);
                        match self.dispatch(call, request).await? {
                            Dispatched::Local => {}
                            Dispatched::Proxied(response) => return outcome::leave_with(call, response).await,
                        }
                    }
                    // Pinned, because the future is kilobytes in size and the wrapper would copy it.
                    let handler = pin!(operations!(@ $how self req $what));
                    let answer = attributed(call.as_deref().and_then(Call::actor), handler).await;
                    answer.inspect_err(|error| call.iter().for_each(|call| call.note_argument(error)))
                }
            )*
        }

        /// Every implemented operation: its method, how it is handled, and its handler.
        #[cfg(test)]
        pub(crate) const OPERATIONS: &[(&str, &str, &str)] =
            &[$((stringify!($name), stringify!($how), stringify!($what))),*];
    };
    (@ input $req:ident) => { RoutedInput::Other };
    (@ input $req:ident Version) => { RoutedInput::Version(&mut $req.input.version_id) };
    (@ input $req:ident $routed:ident) => { RoutedInput::$routed(&mut $req.input) };
    (@ = $s3:ident $req:ident $what:path) => { $what($s3, $req) };
    (@ & $s3:ident $req:ident $what:path) => { $what($s3, &mut $req) };
    (@ ! $s3:ident $req:ident $what:path) => {
        absent($s3, &$req.input.bucket, $req.input.expected_bucket_owner.as_deref(), $what)
    };
}

operations! {
    create_bucket(CreateBucketInput) -> CreateBucketOutput = bucket::create;
    head_bucket(HeadBucketInput) -> HeadBucketOutput = bucket::head;
    list_buckets(ListBucketsInput) -> ListBucketsOutput = bucket::list;
    delete_bucket(DeleteBucketInput) -> DeleteBucketOutput = bucket::delete;
    get_bucket_location(GetBucketLocationInput) -> GetBucketLocationOutput = bucket::location;
    get_bucket_tagging(GetBucketTaggingInput) -> GetBucketTaggingOutput = bucket::tagging;
    put_bucket_tagging(PutBucketTaggingInput) -> PutBucketTaggingOutput = bucket::put_tagging;
    delete_bucket_tagging(DeleteBucketTaggingInput) -> DeleteBucketTaggingOutput = bucket::delete_tagging;

    put_object(PutObjectInput) -> PutObjectOutput & put::object, Put;
    post_object(PostObjectInput) -> PostObjectOutput = post::object;
    get_object(GetObjectInput) -> GetObjectOutput & get::object, Version;
    head_object(HeadObjectInput) -> HeadObjectOutput & get::head, Version;
    get_object_tagging(GetObjectTaggingInput) -> GetObjectTaggingOutput = tagging::get, Version;
    put_object_tagging(PutObjectTaggingInput) -> PutObjectTaggingOutput = tagging::put, Version;
    delete_object_tagging(DeleteObjectTaggingInput) -> DeleteObjectTaggingOutput = tagging::delete, Version;
    get_object_attributes(GetObjectAttributesInput) -> GetObjectAttributesOutput = attributes::object, Version;
    rename_object(RenameObjectInput) -> RenameObjectOutput = rename::object, Rename;
    copy_object(CopyObjectInput) -> CopyObjectOutput = copy::object, Copy;
    delete_object(DeleteObjectInput) -> DeleteObjectOutput = delete::object, Version;
    delete_objects(DeleteObjectsInput) -> DeleteObjectsOutput = delete::objects, DeleteMany;
    list_objects(ListObjectsInput) -> ListObjectsOutput = list::v1;
    list_objects_v2(ListObjectsV2Input) -> ListObjectsV2Output = list::v2;
    list_object_versions(ListObjectVersionsInput) -> ListObjectVersionsOutput = versions::list;

    create_multipart_upload(CreateMultipartUploadInput) -> CreateMultipartUploadOutput = multipart::create, CreateUpload;
    upload_part(UploadPartInput) -> UploadPartOutput = multipart::upload_part, Part;
    upload_part_copy(UploadPartCopyInput) -> UploadPartCopyOutput = copy::part::object, CopyPart;
    complete_multipart_upload(CompleteMultipartUploadInput) -> CompleteMultipartUploadOutput = complete::upload, Complete;
    abort_multipart_upload(AbortMultipartUploadInput) -> AbortMultipartUploadOutput = multipart::abort;
    list_multipart_uploads(ListMultipartUploadsInput) -> ListMultipartUploadsOutput = uploads::list;
    list_parts(ListPartsInput) -> ListPartsOutput = uploads::parts;

    get_bucket_acl(GetBucketAclInput) -> GetBucketAclOutput = acl::bucket;
    put_bucket_acl(PutBucketAclInput) -> PutBucketAclOutput = acl::put_bucket;
    get_object_acl(GetObjectAclInput) -> GetObjectAclOutput = acl::object, Version;
    put_object_acl(PutObjectAclInput) -> PutObjectAclOutput = acl::put_object, Version;

    get_bucket_policy(GetBucketPolicyInput) -> GetBucketPolicyOutput = policy::get;
    put_bucket_policy(PutBucketPolicyInput) -> PutBucketPolicyOutput = policy::put;
    delete_bucket_policy(DeleteBucketPolicyInput) -> DeleteBucketPolicyOutput = policy::delete;
    get_bucket_policy_status(GetBucketPolicyStatusInput) -> GetBucketPolicyStatusOutput = policy::status;
    get_public_access_block(GetPublicAccessBlockInput) -> GetPublicAccessBlockOutput = policy::public_access;
    put_public_access_block(PutPublicAccessBlockInput) -> PutPublicAccessBlockOutput = policy::put_public_access;
    delete_public_access_block(DeletePublicAccessBlockInput) -> DeletePublicAccessBlockOutput = policy::delete_public_access;
    get_bucket_ownership_controls(GetBucketOwnershipControlsInput) -> GetBucketOwnershipControlsOutput = policy::ownership;
    put_bucket_ownership_controls(PutBucketOwnershipControlsInput) -> PutBucketOwnershipControlsOutput = policy::put_ownership;
    delete_bucket_ownership_controls(DeleteBucketOwnershipControlsInput) -> DeleteBucketOwnershipControlsOutput = policy::delete_ownership;
    put_bucket_request_payment(PutBucketRequestPaymentInput) -> PutBucketRequestPaymentOutput = stubs::put_request_payment;
    put_bucket_logging(PutBucketLoggingInput) -> PutBucketLoggingOutput = stubs::put_logging;
    put_bucket_accelerate_configuration(PutBucketAccelerateConfigurationInput) -> PutBucketAccelerateConfigurationOutput = stubs::put_accelerate;
    put_bucket_notification_configuration(PutBucketNotificationConfigurationInput) -> PutBucketNotificationConfigurationOutput = notification::put;

    put_bucket_cors(PutBucketCorsInput) -> PutBucketCorsOutput = document::put_cors;
    get_bucket_cors(GetBucketCorsInput) -> GetBucketCorsOutput = document::cors;
    delete_bucket_cors(DeleteBucketCorsInput) -> DeleteBucketCorsOutput = document::delete_cors;
    put_bucket_encryption(PutBucketEncryptionInput) -> PutBucketEncryptionOutput = document::put_encryption;
    get_bucket_encryption(GetBucketEncryptionInput) -> GetBucketEncryptionOutput = document::encryption;
    delete_bucket_encryption(DeleteBucketEncryptionInput) -> DeleteBucketEncryptionOutput = document::delete_encryption;
    put_bucket_website(PutBucketWebsiteInput) -> PutBucketWebsiteOutput = website::put;
    get_bucket_website(GetBucketWebsiteInput) -> GetBucketWebsiteOutput = website::get;
    delete_bucket_website(DeleteBucketWebsiteInput) -> DeleteBucketWebsiteOutput = website::delete;

    get_bucket_versioning(GetBucketVersioningInput) -> GetBucketVersioningOutput = version::of_bucket;
    put_bucket_versioning(PutBucketVersioningInput) -> PutBucketVersioningOutput = version::put_bucket;
    get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput) -> GetBucketLifecycleConfigurationOutput = lifecycle::get;
    put_bucket_lifecycle_configuration(PutBucketLifecycleConfigurationInput) -> PutBucketLifecycleConfigurationOutput = lifecycle::put;
    delete_bucket_lifecycle(DeleteBucketLifecycleInput) -> DeleteBucketLifecycleOutput = lifecycle::delete;
    get_object_lock_configuration(GetObjectLockConfigurationInput) -> GetObjectLockConfigurationOutput = lock::configuration;
    put_object_lock_configuration(PutObjectLockConfigurationInput) -> PutObjectLockConfigurationOutput = lock::put_configuration;
    get_object_retention(GetObjectRetentionInput) -> GetObjectRetentionOutput = lock::retention, Version;
    put_object_retention(PutObjectRetentionInput) -> PutObjectRetentionOutput = lock::put_retention, Version;
    get_object_legal_hold(GetObjectLegalHoldInput) -> GetObjectLegalHoldOutput = lock::legal_hold, Version;
    put_object_legal_hold(PutObjectLegalHoldInput) -> PutObjectLegalHoldOutput = lock::put_legal_hold, Version;

    get_bucket_logging(GetBucketLoggingInput) -> GetBucketLoggingOutput = unconfigured::logging;
    get_bucket_notification_configuration(GetBucketNotificationConfigurationInput) -> GetBucketNotificationConfigurationOutput = notification::get;
    get_bucket_accelerate_configuration(GetBucketAccelerateConfigurationInput) -> GetBucketAccelerateConfigurationOutput = unconfigured::accelerate;
    get_bucket_request_payment(GetBucketRequestPaymentInput) -> GetBucketRequestPaymentOutput = unconfigured::request_payment;

    put_bucket_replication(PutBucketReplicationInput) -> PutBucketReplicationOutput = replication::put;
    get_bucket_replication(GetBucketReplicationInput) -> GetBucketReplicationOutput = replication::get;
    delete_bucket_replication(DeleteBucketReplicationInput) -> DeleteBucketReplicationOutput = replication::delete;

    list_bucket_analytics_configurations(ListBucketAnalyticsConfigurationsInput) -> ListBucketAnalyticsConfigurationsOutput = unconfigured::analytics;
    list_bucket_intelligent_tiering_configurations(ListBucketIntelligentTieringConfigurationsInput) -> ListBucketIntelligentTieringConfigurationsOutput = unconfigured::intelligent_tiering;
    list_bucket_inventory_configurations(ListBucketInventoryConfigurationsInput) -> ListBucketInventoryConfigurationsOutput = unconfigured::inventory;
    list_bucket_metrics_configurations(ListBucketMetricsConfigurationsInput) -> ListBucketMetricsConfigurationsOutput = unconfigured::metrics;

    get_bucket_analytics_configuration(GetBucketAnalyticsConfigurationInput) -> GetBucketAnalyticsConfigurationOutput ! MissingConfiguration::Configuration;
    delete_bucket_analytics_configuration(DeleteBucketAnalyticsConfigurationInput) -> DeleteBucketAnalyticsConfigurationOutput ! MissingConfiguration::Configuration;
    get_bucket_intelligent_tiering_configuration(GetBucketIntelligentTieringConfigurationInput) -> GetBucketIntelligentTieringConfigurationOutput ! MissingConfiguration::Configuration;
    delete_bucket_intelligent_tiering_configuration(DeleteBucketIntelligentTieringConfigurationInput) -> DeleteBucketIntelligentTieringConfigurationOutput ! MissingConfiguration::Configuration;
    get_bucket_inventory_configuration(GetBucketInventoryConfigurationInput) -> GetBucketInventoryConfigurationOutput ! MissingConfiguration::Configuration;
    delete_bucket_inventory_configuration(DeleteBucketInventoryConfigurationInput) -> DeleteBucketInventoryConfigurationOutput ! MissingConfiguration::Configuration;
    get_bucket_metrics_configuration(GetBucketMetricsConfigurationInput) -> GetBucketMetricsConfigurationOutput ! MissingConfiguration::Configuration;
    delete_bucket_metrics_configuration(DeleteBucketMetricsConfigurationInput) -> DeleteBucketMetricsConfigurationOutput ! MissingConfiguration::Configuration;
}
