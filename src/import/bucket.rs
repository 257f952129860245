//! Creates a target bucket with the source's tags, versioning and default encryption.

use std::collections::BTreeSet;

use aws_sdk_s3::types::{
    BucketVersioningStatus, ServerSideEncryption, ServerSideEncryptionByDefault, ServerSideEncryptionConfiguration,
    ServerSideEncryptionRule, Tagging, VersioningConfiguration,
};
use holdfast_gateway_store::{KmsKeyMap, StoreError};
use holdfast_gateway_sync::migration::notifications::add_command;
use holdfast_wire::encryption::KmsChoice;

use super::options::ImportOptions;
use crate::sdk::{SdkBucket, read_error, status, write_error};

/// Treats a configuration that is not set, or that the store does not support, as absent.
fn optional<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(error) if matches!(status(&error), Some(404 | 501)) => Ok(None),
        result => result.map(Some),
    }
}

/// The rule that sets the bucket's default encryption, if there is one.
async fn default_encryption(bucket: &SdkBucket) -> Result<Option<ServerSideEncryptionRule>, StoreError> {
    let response =
        optional(bucket.client.get_bucket_encryption().bucket(&bucket.name).send().await.map_err(read_error))?;
    let configuration = response.and_then(|response| response.server_side_encryption_configuration);
    let rules = configuration.map(|all| all.rules).unwrap_or_default();
    Ok(rules.into_iter().find(|rule| rule.apply_server_side_encryption_by_default.is_some()))
}

/// The target's default key for a rule of the source; `None` for SSE-S3.
fn default_key(rule: &ServerSideEncryptionRule, keys: &KmsKeyMap) -> Option<KmsChoice> {
    let default = rule.apply_server_side_encryption_by_default.as_ref()?;
    if default.sse_algorithm == ServerSideEncryption::Aes256 {
        return None;
    }
    let key_id = default.kms_master_key_id.clone().filter(|id| !id.is_empty());
    keys.choice(&KmsChoice { key_id, bucket_key: rule.bucket_key_enabled == Some(true), ..KmsChoice::default() })
}

/// Names the destinations of the source's notifications. The rules are not copied: the source stays in use, so each
/// further import would send its events a second time.
async fn notification_notes(source: &SdkBucket) -> Vec<String> {
    let request = source.client.get_bucket_notification_configuration().bucket(&source.name);
    let rules = match optional(request.send().await.map_err(read_error)) {
        Ok(Some(rules)) => rules,
        Ok(None) => return Vec::new(),
        Err(error) => return vec![format!("event notifications are not copied, if there are any: {error}")],
    };
    let queues = rules.queue_configurations().iter().map(|rule| rule.queue_arn());
    let topics = rules.topic_configurations().iter().map(|rule| rule.topic_arn());
    let functions = rules.lambda_function_configurations().iter().map(|rule| rule.lambda_function_arn());
    let note = |arn: &str| {
        format!(
            "event notifications to {} are not copied; after the last import, run `{}` and add the rules again",
            arn.escape_debug(),
            add_command(arn, &source.name)
        )
    };
    queues.chain(topics).chain(functions).collect::<BTreeSet<_>>().into_iter().map(note).collect()
}

/// Prepares the target bucket, and adds notes about what is not copied. Returns whether the bucket is new.
pub async fn prepare(
    source: &SdkBucket,
    target: &SdkBucket,
    options: &ImportOptions,
    notes: &mut Vec<String>,
) -> Result<bool, String> {
    let in_source = |error| format!("failed to read the source bucket: {error}");
    let in_target = |error| format!("failed to prepare the target bucket: {error}");
    let (from, to, name) = (&source.client, &target.client, &target.name);
    let is_new = optional(to.head_bucket().bucket(name).send().await.map_err(read_error)).map_err(in_target)?.is_none();
    let lock = from.get_object_lock_configuration().bucket(name).send().await.ok();
    if lock.is_some_and(|lock| lock.object_lock_configuration.is_some_and(|lock| lock.object_lock_enabled.is_some())) {
        notes.push(
            "Object Lock settings, retention and legal holds are not copied; `holdfast migrate` keeps them".to_owned(),
        );
    }
    notes.extend(notification_notes(source).await);
    if is_new {
        let versioning =
            from.get_bucket_versioning().bucket(name).send().await.map_err(read_error).map_err(in_source)?;
        let tags =
            optional(from.get_bucket_tagging().bucket(name).send().await.map_err(read_error)).map_err(in_source)?;
        if options.dry_run {
            return Ok(true);
        }
        to.create_bucket().bucket(name).send().await.map_err(write_error).map_err(in_target)?;
        if versioning.status == Some(BucketVersioningStatus::Enabled) {
            let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled).build();
            let set = to.put_bucket_versioning().bucket(name).versioning_configuration(enabled).send().await;
            set.map_err(write_error).map_err(in_target)?;
        }
        if let Some(tags) = tags.map(|tags| tags.tag_set).filter(|tags| !tags.is_empty()) {
            let tags = Tagging::builder().set_tag_set(Some(tags)).build().expect("the tags are set");
            to.put_bucket_tagging().bucket(name).tagging(tags).send().await.map_err(write_error).map_err(in_target)?;
        }
    }
    if options.dry_run || options.allow_unencrypted {
        return Ok(is_new);
    }
    match default_encryption(source).await {
        Ok(Some(rule)) => {
            let kms = default_key(&rule, &options.kms_keys);
            let existing = default_encryption(target).await.map_err(in_target)?;
            let is_kms = existing.as_ref().map_or(kms.clone(), |own| default_key(own, &KmsKeyMap::default())).is_some();
            if is_kms {
                notes.push("users need kms:Decrypt and kms:GenerateDataKey for the bucket's default key".to_owned());
            } else if kms.is_some() {
                notes.push("the default encryption aws:kms is not copied, because the target has its own".to_owned());
            }
            if existing.is_none() {
                let advice = match kms {
                    Some(_) => "create its key or use --kms-key",
                    None => "set encryption-keys or use --allow-unencrypted",
                };
                let set = encrypt(target, kms).await;
                set.map_err(|error| format!("the source bucket is encrypted; {advice}: {error}"))?;
            }
        }
        Ok(None) => {}
        // Each object still keeps its own encryption.
        Err(error) => notes.push(format!("the default encryption is not copied, because it cannot be read: {error}")),
    }
    Ok(is_new)
}

/// Sets the default encryption to SSE-KMS, or otherwise to SSE-S3.
async fn encrypt(bucket: &SdkBucket, kms: Option<KmsChoice>) -> Result<(), StoreError> {
    let algorithm = if kms.is_some() { ServerSideEncryption::AwsKms } else { ServerSideEncryption::Aes256 };
    let KmsChoice { key_id, bucket_key, .. } = kms.unwrap_or_default();
    let default =
        ServerSideEncryptionByDefault::builder().sse_algorithm(algorithm).set_kms_master_key_id(key_id).build();
    let rule = ServerSideEncryptionRule::builder()
        .set_bucket_key_enabled(bucket_key.then_some(true))
        .apply_server_side_encryption_by_default(default.expect("the algorithm is set"));
    let configuration =
        ServerSideEncryptionConfiguration::builder().rules(rule.build()).build().expect("a rule is set");
    let request = bucket.client.put_bucket_encryption().bucket(&bucket.name);
    request.server_side_encryption_configuration(configuration).send().await.map(drop).map_err(write_error)
}
