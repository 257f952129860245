//! The retention of a bucket's changes, for clients that pull them.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::feed::{FeedChange, FeedSettings, KEEP_MIN_MS};
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::READER;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::BucketError;
use crate::admin::{Admin, AdminError, InvalidInput};
use crate::text::timestamp;

/// The retention that keeps no changes.
pub const OFF: &str = "off";

/// A change to the retention of a bucket's changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangesSpec {
    /// A duration of at least ten minutes, such as `30m`, `12h` or `7d`, or `off`.
    pub keep: String,
}

/// The settings of a bucket's change feed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ChangesView {
    /// How long changes are kept for clients that pull them, such as `7d`, or `off`.
    pub keep: String,
    /// The targets of the bucket's notifications.
    pub targets: Vec<String>,
}

pub fn view(bucket: &Bucket) -> ChangesView {
    let settings = FeedSettings::of(bucket).unwrap_or_default();
    let keep = settings.keep_ms.map_or_else(|| OFF.to_owned(), timestamp::format_duration);
    ChangesView { keep, targets: settings.readers.into_keys().filter(|name| name != READER).collect() }
}

/// Parses a retention into milliseconds. Returns `None` for `off`.
pub fn parse(text: &str) -> Result<Option<u64>, InvalidInput> {
    match timestamp::parse_duration(text) {
        Some(ms) if ms >= KEEP_MIN_MS => Ok(Some(ms)),
        None if text == OFF => Ok(None),
        Some(_) | None => Err(InvalidInput::Value {
            what: "the retention of changes".to_owned(),
            value: text.to_owned(),
            expected: "a duration of at least ten minutes (10m, 12h, 7d), or off",
        }),
    }
}

/// The change that gives the bucket this retention, or `None` if it has it already.
pub fn change(bucket: &Bucket, keep_ms: Option<u64>) -> Option<BucketChange> {
    let current = FeedSettings::of(bucket).and_then(|settings| settings.keep_ms);
    (current != keep_ms).then_some(BucketChange::Feed(FeedChange::Keep(keep_ms)))
}

pub async fn set(admin: &Admin, name: &str, spec: &ChangesSpec) -> Result<ChangesView, AdminError> {
    let keep_ms = parse(&spec.keep)?;
    let bucket = admin.bucket(name).await?;
    if keep_ms.is_some() && RemoteBucket::of(&bucket).is_some() {
        return Err(AdminError::conflict(BucketError::NoFeed(name.to_owned())));
    }
    match change(&bucket, keep_ms) {
        Some(change) => Ok(view(&admin.change_bucket(name, change).await?)),
        None => admin.confirm_bucket(&bucket).await.map(|()| view(&bucket)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_kept_for_at_least_ten_minutes() {
        assert_eq!(parse("10m").unwrap(), Some(600_000));
        assert_eq!(parse("7d").unwrap(), Some(604_800_000));
        assert_eq!(parse("off").unwrap(), None);
        for text in ["599s", "0d", "", "7", "1w", "-1d", "2027-01-31", "never"] {
            assert!(parse(text).unwrap_err().to_string().contains("at least ten minutes"), "{text}");
        }
    }
}
