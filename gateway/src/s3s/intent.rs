//! The [`Intent`] of each input type of s3s. An operation whose input has none does not compile.

use holdfast_gateway_iam::policy::keys::ActionKey as Key;
use holdfast_gateway_protocol::document::tags;
use http::HeaderMap;
use s3s::dto::*;
use s3s::{S3Result, s3_error};

use crate::call::{Intent, ObjectName, Params, Tags, source_name, timestamp};
use crate::guard::copied;
use crate::s3::{delete, upload_condition};

/// The parsed input of an operation.
pub trait Describe {
    /// What the operation will do. Where s3s has read something differently from S3, the input is corrected first, so
    /// that the handler and the access check see the same.
    fn intent(&mut self, headers: &HeaderMap) -> S3Result<Intent>;

    /// Drops the objects of a batch that were refused, so that no handler can delete them.
    fn retain(&mut self, _allowed: &[bool]) {}
}

/// Adds condition keys to parameters, each from a field of an input that is an optional string or string-like enum.
macro_rules! with {
    ($params:expr, $input:expr; $($key:ident = $field:ident),* $(,)?) => {
        $params$(.with(Key::$key, $input.$field.as_ref().map(|value| value.as_str())))*
    };
}

/// The parameters of an object's ACL.
macro_rules! acl {
    ($input:expr) => {
        with!(Params::default(), $input;
            Acl = acl,
            GrantFullControl = grant_full_control,
            GrantRead = grant_read,
            GrantReadAcp = grant_read_acp,
            GrantWriteAcp = grant_write_acp,
        )
    };
}

/// The parameters of an operation that describes a new object, without its tags.
macro_rules! new_object {
    ($input:expr) => {
        with!(acl!($input), $input;
            CustomerAlgorithm = sse_customer_algorithm,
            Encryption = server_side_encryption,
            KmsKeyId = ssekms_key_id,
            LegalHold = object_lock_legal_hold_status,
            LockMode = object_lock_mode,
            RedirectLocation = website_redirect_location,
            StorageClass = storage_class,
        )
        .with(Key::RetainUntil, $input.object_lock_retain_until_date.clone().and_then(timestamp).as_deref())
    };
}

/// Implements [`Describe`] for inputs that share one expression.
macro_rules! describe {
    ($($input:ident)+ => |$this:ident| $intent:expr) => {
        $(impl Describe for $input {
            fn intent(&mut self, _: &HeaderMap) -> S3Result<Intent> {
                let $this = self;
                Ok($intent)
            }
        })+
    };
}

fn bucket(name: &str, params: Params) -> Intent {
    object(name, "", params)
}

fn object(bucket: &str, key: &str, params: Params) -> Intent {
    Intent { target: ObjectName::new(bucket, key), params, ..Intent::default() }
}

/// The guard has refused an empty `versionId` in the query.
fn version(bucket: &str, key: &str, version: Option<&String>, params: Params) -> Intent {
    let target = ObjectName { version: version.cloned(), ..ObjectName::new(bucket, key) };
    Intent { target, params, ..Intent::default() }
}

fn tagged(mut params: Params, header: Option<&str>) -> S3Result<Params> {
    params.tags = header.map(tags::decode_header).transpose()?.unwrap_or_default();
    Ok(params)
}

fn tag_pairs(set: &[Tag]) -> Tags {
    set.iter().map(|tag| (tag.key.clone().unwrap_or_default(), tag.value.clone().unwrap_or_default())).collect()
}

/// The parameters of a write that does not create an object by itself.
fn partial(params: Params) -> Params {
    params.with(Key::CreatesObject, Some("false"))
}

/// The parameters of a write that creates an object under these conditions.
fn creating(params: Params, if_match: Option<&ETagCondition>, if_none_match: Option<&ETagCondition>) -> Params {
    let mut params = matching(params.with(Key::CreatesObject, Some("true")), if_match);
    // Only `*` keeps an object from being replaced, which is what policies with this key rely on. AWS accepts no other
    // value.
    match if_none_match {
        Some(ETagCondition::Any) => params = params.with(Key::IfNoneMatch, Some("*")),
        Some(ETagCondition::ETag(_)) => params.probes = true,
        None => {}
    }
    params
}

fn matching(mut params: Params, if_match: Option<&ETagCondition>) -> Params {
    params.probes |= matches!(if_match, Some(ETagCondition::ETag(_)));
    let value = if_match.map(|condition| match condition {
        ETagCondition::Any => "*",
        ETagCondition::ETag(tag) => tag.value(),
    });
    params.with(Key::IfMatch, value)
}

/// Corrects the source of a copy, in which s3s does not read `+` as a space.
fn copy_source(parsed: &mut CopySource, headers: &HeaderMap, params: Params) -> S3Result<(ObjectName, Params)> {
    let invalid =
        || s3_error!(InvalidArgument, "Copy Source must mention the source bucket and key: sourcebucket/sourcekey");
    *parsed = copied::source(headers).ok_or_else(invalid)?;
    let source = source_name(parsed)?;
    let params = params.with(Key::CopySource, Some(&format!("{}/{}", source.bucket, source.key)));
    Ok((source, params))
}

describe!(ListBucketsInput => |_input| Intent::default());

describe! {
    HeadBucketInput DeleteBucketInput GetBucketLocationInput ListMultipartUploadsInput
    GetBucketTaggingInput PutBucketTaggingInput DeleteBucketTaggingInput GetBucketAclInput
    GetBucketPolicyInput PutBucketPolicyInput DeleteBucketPolicyInput GetBucketPolicyStatusInput
    GetPublicAccessBlockInput PutPublicAccessBlockInput DeletePublicAccessBlockInput
    GetBucketOwnershipControlsInput PutBucketOwnershipControlsInput DeleteBucketOwnershipControlsInput
    GetBucketRequestPaymentInput PutBucketRequestPaymentInput GetBucketLoggingInput PutBucketLoggingInput
    GetBucketAccelerateConfigurationInput PutBucketAccelerateConfigurationInput
    GetBucketNotificationConfigurationInput PutBucketNotificationConfigurationInput
    GetBucketCorsInput PutBucketCorsInput DeleteBucketCorsInput
    GetBucketEncryptionInput PutBucketEncryptionInput DeleteBucketEncryptionInput
    GetBucketWebsiteInput PutBucketWebsiteInput DeleteBucketWebsiteInput
    GetBucketVersioningInput PutBucketVersioningInput GetObjectLockConfigurationInput PutObjectLockConfigurationInput
    GetBucketLifecycleConfigurationInput PutBucketLifecycleConfigurationInput DeleteBucketLifecycleInput
    GetBucketReplicationInput PutBucketReplicationInput DeleteBucketReplicationInput
    ListBucketAnalyticsConfigurationsInput GetBucketAnalyticsConfigurationInput DeleteBucketAnalyticsConfigurationInput
    ListBucketInventoryConfigurationsInput GetBucketInventoryConfigurationInput DeleteBucketInventoryConfigurationInput
    ListBucketMetricsConfigurationsInput GetBucketMetricsConfigurationInput DeleteBucketMetricsConfigurationInput
    ListBucketIntelligentTieringConfigurationsInput GetBucketIntelligentTieringConfigurationInput
    DeleteBucketIntelligentTieringConfigurationInput
    => |input| bucket(&input.bucket, Params::default())
}

describe!(CreateBucketInput => |input| {
    let mut params = with!(acl!(input), input;
        GrantWrite = grant_write, ObjectOwnership = object_ownership, BucketNamespace = bucket_namespace);
    if let Some(configuration) = &input.create_bucket_configuration {
        params = with!(params, configuration; LocationConstraint = location_constraint);
        params.tags = tag_pairs(configuration.tags.as_deref().unwrap_or_default());
    }
    params.object_lock = input.object_lock_enabled_for_bucket == Some(true);
    bucket(&input.bucket, params)
});

describe!(PutBucketAclInput => |input| bucket(&input.bucket, with!(acl!(input), input; GrantWrite = grant_write)));

describe!(ListObjectsInput ListObjectsV2Input ListObjectVersionsInput => |input| {
    let params = with!(Params::default(), input; Prefix = prefix, Delimiter = delimiter);
    bucket(&input.bucket, params.with(Key::MaxKeys, input.max_keys.map(|count| count.to_string()).as_deref()))
});

describe! {
    GetObjectInput HeadObjectInput GetObjectAttributesInput GetObjectAclInput GetObjectTaggingInput DeleteObjectTaggingInput
    GetObjectRetentionInput GetObjectLegalHoldInput
    => |input| version(&input.bucket, &input.key, input.version_id.as_ref(), Params::default())
}

describe!(PutObjectAclInput => |input| {
    version(&input.bucket, &input.key, input.version_id.as_ref(), with!(acl!(input), input; GrantWrite = grant_write))
});

describe!(PutObjectTaggingInput => |input| {
    let mut params = Params::default();
    params.tags = tag_pairs(&input.tagging.tag_set);
    version(&input.bucket, &input.key, input.version_id.as_ref(), params)
});

describe!(PutObjectRetentionInput => |input| {
    let retention = input.retention.clone().unwrap_or_default();
    let until = retention.retain_until_date.clone().and_then(timestamp);
    let mut params = with!(Params::default(), retention; LockMode = mode).with(Key::RetainUntil, until.as_deref());
    params.bypass_governance = input.bypass_governance_retention == Some(true);
    version(&input.bucket, &input.key, input.version_id.as_ref(), params)
});

describe!(PutObjectLegalHoldInput => |input| {
    let hold = input.legal_hold.clone().unwrap_or_default();
    version(&input.bucket, &input.key, input.version_id.as_ref(), with!(Params::default(), hold; LegalHold = status))
});

describe!(PutObjectInput PostObjectInput => |input| {
    let params = tagged(new_object!(input), input.tagging.as_deref())?;
    object(&input.bucket, &input.key, creating(params, input.if_match.as_ref(), input.if_none_match.as_ref()))
});

describe!(CreateMultipartUploadInput => |input| {
    object(&input.bucket, &input.key, partial(tagged(new_object!(input), input.tagging.as_deref())?))
});

describe!(UploadPartInput => |input| {
    let params = partial(with!(Params::default(), input; CustomerAlgorithm = sse_customer_algorithm));
    Intent { upload: Some(input.upload_id.clone()), ..object(&input.bucket, &input.key, params) }
});

describe!(CompleteMultipartUploadInput => |input| {
    upload_condition::add_to(input)?;
    let params = creating(Params::default(), input.if_match.as_ref(), input.if_none_match.as_ref());
    Intent { upload: Some(input.upload_id.clone()), ..object(&input.bucket, &input.key, params) }
});

describe!(AbortMultipartUploadInput ListPartsInput => |input| object(&input.bucket, &input.key, Params::default()));

describe!(RenameObjectInput => |input| {
    let source = copied::renamed(&input.rename_source, &input.bucket).filter(|key| !key.is_empty());
    let source = source.ok_or_else(|| s3_error!(InvalidArgument, "The rename source must be a UTF-8 object key"))?;
    let mut params =
        creating(Params::default(), input.destination_if_match.as_ref(), input.destination_if_none_match.as_ref());
    params.probes |= input.destination_if_modified_since.is_some() || input.destination_if_unmodified_since.is_some();
    params.inherits_tags = true;
    Intent { source: Some(ObjectName::new(&input.bucket, &source)), ..object(&input.bucket, &input.key, params) }
});

describe!(DeleteObjectInput => |input| {
    let mut params = matching(Params::default(), input.if_match.as_ref());
    params.probes |= input.if_match_size.is_some() || input.if_match_last_modified_time.is_some();
    params.bypass_governance = input.bypass_governance_retention == Some(true);
    version(&input.bucket, &input.key, input.version_id.as_ref(), params)
});

impl Describe for CopyObjectInput {
    fn intent(&mut self, headers: &HeaderMap) -> S3Result<Intent> {
        // Without REPLACE the copy keeps the tags of its source, whatever `x-amz-tagging` says.
        let replaces = self.tagging_directive.as_ref().is_some_and(|it| it.as_str() == TaggingDirective::REPLACE);
        let params = tagged(new_object!(self), self.tagging.as_deref().filter(|_| replaces))?;
        let mut params = with!(params, self; MetadataDirective = metadata_directive);
        params.inherits_tags = !replaces;
        let params = creating(params, self.if_match.as_ref(), self.if_none_match.as_ref());
        let (source, params) = copy_source(&mut self.copy_source, headers, params)?;
        Ok(Intent { source: Some(source), ..object(&self.bucket, &self.key, params) })
    }
}

impl Describe for UploadPartCopyInput {
    fn intent(&mut self, headers: &HeaderMap) -> S3Result<Intent> {
        let params = partial(with!(Params::default(), self; CustomerAlgorithm = sse_customer_algorithm));
        let (source, params) = copy_source(&mut self.copy_source, headers, params)?;
        let upload = Some(self.upload_id.clone());
        Ok(Intent { source: Some(source), upload, ..object(&self.bucket, &self.key, params) })
    }
}

impl Describe for DeleteObjectsInput {
    fn intent(&mut self, _: &HeaderMap) -> S3Result<Intent> {
        delete::check_batch(&self.delete.objects)?;
        let mut params = Params::default();
        params.bypass_governance = self.bypass_governance_retention == Some(true);
        let one = |object: &mut ObjectIdentifier| {
            // An empty version id means the current object, for the access check and for every store that deletes.
            object.version_id.take_if(|id| id.is_empty());
            let mut params = matching(params.clone(), object.e_tag.clone().map(ETagCondition::ETag).as_ref());
            params.probes |= object.size.is_some() || object.last_modified_time.is_some();
            version(&self.bucket, &object.key, object.version_id.as_ref(), params)
        };
        let batch = self.delete.objects.iter_mut().map(one).collect();
        Ok(Intent { batch, ..bucket(&self.bucket, params) })
    }

    fn retain(&mut self, allowed: &[bool]) {
        let mut allowed = allowed.iter();
        self.delete.objects.retain(|_| allowed.next() == Some(&true));
    }
}
