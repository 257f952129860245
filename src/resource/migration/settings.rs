//! Copies the settings of a source bucket, for migrations of whole stores.

use holdfast_gateway_iam::policy::minio::{Translation, translate_bucket_policy};
use holdfast_gateway_iam::policy::{Policy, PolicyKind};
use holdfast_gateway_sync::migration::notifications::SourceNotifications;
use holdfast_gateway_sync::migration::source;
use holdfast_gateway_sync::migration::source::BucketSettings;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::remote::RemoteBucket;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::{Admin, AdminError};
use crate::resource::remote;
use crate::resource::remote::request::remote_error;

/// The settings that a migration with `settings` would copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingsView {
    /// Such as `policy` or `lifecycle rules`. Every migration also copies versioning, Object Lock and encryption.
    pub copied: Vec<String>,
    /// The settings that cannot be copied, with the reasons.
    pub notes: Vec<String>,
}

pub async fn source_buckets(admin: &Admin, name: &str) -> Result<Vec<String>, AdminError> {
    source::bucket_names(&remote::connect(admin, name).await?).await.map_err(|error| remote_error(name, error))
}

pub async fn show(admin: &Admin, remote: &str, bucket: &str) -> Result<SettingsView, AdminError> {
    let at = RemoteBucket { remote: remote.to_owned(), bucket: bucket.to_owned() };
    let mut settings = read(admin, &at, bucket).await?;
    let mut notifications = notifications(admin, &at).await?;
    if let Some(local) = remote::bucket::attached(admin, bucket, &at).await? {
        settings.note_conflicts(&local);
        notifications.yield_to(&local);
    }
    let copied = settings.changes.iter().map(|(description, _)| *description);
    let copied = copied.chain(notifications.has_rules().then_some("event notifications")).map(str::to_owned).collect();
    Ok(SettingsView { copied, notes: [settings.notes, notifications.notes].concat() })
}

/// The notification rules that the migration would copy at its cutover.
async fn notifications(admin: &Admin, at: &RemoteBucket) -> Result<SourceNotifications, AdminError> {
    let store = remote::connect(admin, &at.remote).await?;
    Ok(match SourceNotifications::read(&store, &at.bucket).await {
        Ok(Some(text)) => SourceNotifications::select(&text, &at.bucket, &remote::all(admin).await?),
        Ok(None) => SourceNotifications::default(),
        Err(error) => SourceNotifications::unreadable(&error),
    })
}

/// Reads the settings for the local bucket `name`. An unsupported policy is an error, because it may deny access.
pub(super) async fn read(admin: &Admin, at: &RemoteBucket, name: &str) -> Result<BucketSettings, AdminError> {
    let store = remote::connect(admin, &at.remote).await?;
    let settings = BucketSettings::read(&store, &at.bucket, admin.day_ms).await;
    let mut settings = settings.map_err(|error| remote_error(&at.remote, error))?;
    if let Some(text) = settings.policy.as_deref().filter(|_| settings.is_minio) {
        let translated = serde_json::from_str(text).map_err(|error| error.to_string());
        let Translation { text, notes } = translated
            .and_then(|document| translate_bucket_policy(&document, name))
            .map_err(|why| AdminError::invalid(format!("the policy of bucket {name:?} cannot be translated: {why}")))?;
        settings.policy = text;
        settings.notes.extend(notes.into_iter().map(|note| format!("the policy {note}")));
    }
    if let Some(policy) = settings.policy.take() {
        Policy::parse_replacing(&policy, PolicyKind::Bucket, name, None)
            .map_err(|error| AdminError::Policy { name: name.to_owned(), error })?;
        // It comes after the Block Public Access settings, which may restrict it.
        settings.changes.push(("policy", BucketChange::Document(Document::Policy, Some(policy))));
    }
    Ok(settings)
}
