//! The `[[buckets.events]]` of a provision file: notification rules. Unlike `PutBucketNotificationConfiguration`, they
//! send no test event, because a target may start after the cluster.

use holdfast_gateway_sync::feed::rules::{NotificationRules, PlainRule};
use holdfast_wire::remote::Remotes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::error::ProvisionError;

/// A rule that sends a bucket's events to a target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EventEntry {
    /// The `configurationId` of the events. The default is derived from the rule.
    pub id: Option<String>,
    /// The name of a remote whose `for` includes the bucket.
    pub target: String,
    /// Event types, such as `s3:ObjectCreated:*`.
    pub events: Vec<String>,
    /// Only keys with this prefix. It is not URL-encoded.
    #[serde(default)]
    pub prefix: String,
    /// Only keys with this suffix. It is not URL-encoded.
    #[serde(default)]
    pub suffix: String,
}

/// Validates the rules of a bucket.
pub fn rules(bucket: &str, entries: &[EventEntry], region: &str) -> Result<NotificationRules, ProvisionError> {
    let plain = |EventEntry { id, target, events, prefix, suffix }| PlainRule { id, target, events, prefix, suffix };
    let rules: Vec<_> = entries.iter().cloned().map(plain).collect();
    NotificationRules::from_plain(&rules, region).map_err(|error| ProvisionError::Events(bucket.to_owned(), error))
}

/// Checks that the bucket may use all targets of its rules.
pub fn check_targets(bucket: &str, rules: &NotificationRules, remotes: &Remotes) -> Result<(), ProvisionError> {
    let is_open = |target: &String| remotes.stores.get(target).is_some_and(|remote| remote.accepts_events_of(bucket));
    match rules.targets().into_iter().find(|target| !is_open(target)) {
        Some(target) => Err(ProvisionError::NoTarget { bucket: bucket.to_owned(), target }),
        None => Ok(()),
    }
}
