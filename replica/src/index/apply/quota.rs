//! Quotas: a bucket may grow in this shard up to its share, and a write that would exceed it is rejected entirely.
//!
//! The root leader distributes shares in rounds (`service::quota`). In each round, every shard first returns what it
//! can spare, and the leader then redistributes that. A round's number is an index in the root log. A shard that has
//! seen a round ignores older ones, so the sum of all shares never exceeds the quota, even if a stale root leader is
//! active.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::format::HISTORY_DETAIL_FORMAT;
use holdfast_wire::history::HistoryUsage;
use holdfast_wire::id::BucketId;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::request::{Amend, Amendment, Refusal, Write};
use holdfast_wire::usage::{QuotaShare, Usage};

use super::draft::Draft;
use crate::index::IndexError;
use crate::index::command::{CommandOutcome, QuotaStep};
use crate::index::key::{self, Table};
use crate::index::record::QuotaAllowance;

/// A bucket's counters before a write that its quota may refuse.
pub struct GrowthCheck {
    usage: Usage,
    history: HistoryUsage,
    is_delete: bool,
}

impl GrowthCheck {
    /// Quotas never block a rewind, the removal of tags, or what a primary has accepted.
    pub fn before(draft: &Draft<'_>, bucket: &Bucket, write: &Write) -> Option<Self> {
        bucket.configuration.quota?;
        let is_limited = match write {
            Write::Rewind(_) | Write::RestrictedRewind(..) => false,
            Write::Amend(Amend { change: Amendment::Tags(tags), .. }) => !tags.is_empty(),
            Write::Delete { .. } => {
                draft.format() >= HISTORY_DETAIL_FORMAT && !PlantedBug::DeletesUnlimited.is_planted()
            }
            _ => true,
        };
        (is_limited && SiteRole::of(bucket) != Some(SiteRole::Standby)).then(|| Self {
            usage: draft.usage(bucket.id),
            history: draft.history(bucket.id).unwrap_or_default().usage,
            is_delete: matches!(write, Write::Delete { .. }),
        })
    }

    /// Checks that the drafted changes do not grow the bucket beyond its share.
    pub fn check(&self, draft: &Draft<'_>, bucket: BucketId) -> Result<Result<(), Refusal>, IndexError> {
        let after = draft.usage(bucket).weight();
        let mut need = after.less(self.usage.weight());
        if self.is_delete {
            need = QuotaShare { bytes: if self.only_empties(draft, bucket) { 0 } else { need.bytes }, objects: 0 };
        }
        if need == QuotaShare::default() {
            return Ok(Ok(()));
        }

        let allowance: Option<QuotaAllowance> = draft.record(&key::bucket(Table::Allowances, bucket))?;
        let share = allowance.unwrap_or_default().share;
        let beyond = need.bytes > 0 && after.bytes > share.bytes || need.objects > 0 && after.objects > share.objects;
        Ok(if beyond { Err(Refusal::ShareUsedUp { need }) } else { Ok(()) })
    }

    /// Whether a delete pays for the changes that it adds to the history with progress towards an empty bucket, so that
    /// it cannot be repeated forever. Each current object less pays for one change, and each removed version for two:
    /// the removal of its delete marker may uncover an older version. `index::marker_removals` forecasts this.
    fn only_empties(&self, draft: &Draft<'_>, bucket: BucketId) -> bool {
        let added = draft.history(bucket).unwrap_or_default().usage.less(self.history);
        added.changes + draft.usage(bucket).objects <= self.usage.objects + 2 * added.objects
    }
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
