//! The rule that empties the bucket of a deleted claim.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::lifecycle::Lifecycle;

use super::rules::{self, RuleEntry};
use crate::admin::AdminError;

/// The length of a day in the rule that empties a bucket, in milliseconds.
const EMPTYING_DAY_MS: u64 = 1000;

/// Whether the bucket is being emptied because its claim was deleted.
pub fn is_emptying(bucket: &Bucket) -> Result<bool, AdminError> {
    Ok(bucket.configuration.lifecycle == emptying_rules()?)
}

/// The rules under which every object, version and delete marker expires within seconds, unless it is locked.
pub fn emptying_rules() -> Result<Option<Lifecycle>, AdminError> {
    let id = "the bucket's claim was deleted".to_owned();
    let rule = RuleEntry { id, expire_days: Some(1), noncurrent_days: Some(1), ..RuleEntry::default() };
    rules::parse(&[rule], EMPTYING_DAY_MS)
}
