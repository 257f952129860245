//! Quotas: a bucket may grow in this shard up to its share, and a write that would exceed it is rejected entirely.
//!
//! The root leader distributes shares in rounds (`service::quota`). In each round, every shard first returns what it
//! can spare, and the leader then redistributes that. A round's number is an index in the root log. A shard that has
//! seen a round ignores older ones, so the sum of all shares never exceeds the quota, even if a stale root leader is
//! active.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;
use holdfast_wire::request::Refusal;
use holdfast_wire::usage::QuotaShare;

use super::draft::Draft;
use crate::index::IndexError;
use crate::index::command::{CommandOutcome, QuotaStep};
use crate::index::key::{self, Table};
use crate::index::record::QuotaAllowance;

/// Checks that the drafted changes do not grow the bucket beyond its share. `before` is its weight without them.
pub fn check_quota(draft: &Draft<'_>, bucket: &Bucket, before: QuotaShare) -> Result<Result<(), Refusal>, IndexError> {
    if bucket.configuration.quota.is_none() {
        return Ok(Ok(()));
    }
    let after = draft.usage(bucket.id).weight();
    let need = after.less(before);
    if need == QuotaShare::default() {
        return Ok(Ok(()));
    }
    let allowance: Option<QuotaAllowance> = draft.record(&key::bucket(Table::Allowances, bucket.id))?;
    let share = allowance.unwrap_or_default().share;
    let beyond = need.bytes > 0 && after.bytes > share.bytes || need.objects > 0 && after.objects > share.objects;
    Ok(if beyond { Err(Refusal::ShareUsedUp { need }) } else { Ok(()) })
}

/// Applies one step of a quota round.
pub fn step(
    draft: &mut Draft<'_>,
    bucket: BucketId,
    round: u64,
    step: QuotaStep,
) -> Result<CommandOutcome, IndexError> {
    let suffix = key::bucket(Table::Allowances, bucket);
    let known: Option<QuotaAllowance> = draft.record(&suffix)?;
    let heard = known.map_or(0, |known| known.round);
    if draft.bucket(bucket).is_none_or(|bucket| bucket.configuration.quota.is_none()) || heard > round {
        return Ok(CommandOutcome::None);
    }
    let usage = draft.usage(bucket);
    let share = match step {
        QuotaStep::Return { spare } => {
            let kept = usage.weight().plus(spare);
            known.map_or(usage.weight(), |known| known.share.min(kept))
        }
        QuotaStep::Take { share } if heard == round => share,
        QuotaStep::Take { .. } => return Ok(CommandOutcome::None),
    };
    draft.put(suffix, &QuotaAllowance { round, share });
    Ok(CommandOutcome::Shared { usage, share })
}

/// Removes the share of a bucket that no longer has a quota.
pub fn forget(draft: &mut Draft<'_>, bucket: BucketId) -> Result<(), IndexError> {
    let suffix = key::bucket(Table::Allowances, bucket);
    if draft.has(&suffix)? {
        draft.remove(suffix);
    }
    Ok(())
}
