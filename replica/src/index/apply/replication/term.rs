//! Shards: takes the site's [term](SiteTerm), and writes a member's rows for it only before they are next needed.

use holdfast_wire::id::BucketId;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::SiteTerm;

use super::history;
use crate::index::IndexError;
use crate::index::apply::{Draft, lifecycle};
use crate::index::command::CommandOutcome;
use crate::index::key::{self, Table};
use crate::index::record::Reindex;
use crate::index::site::TermRecord;

pub fn install(draft: &mut Draft<'_>, term: SiteTerm) -> Result<CommandOutcome, IndexError> {
    let before = draft.term();
    if term.count <= before.term.count {
        return Ok(CommandOutcome::Done);
    }

    let is_handed_over = term.handover != before.term.handover;
    let index = if is_handed_over { draft.place.position.index } else { before.index };
    draft.put_term(TermRecord { term, index, ..before });

    if !is_handed_over {
        return Ok(CommandOutcome::Done);
    }

    // Without a write, nothing else would end a reader that has work, or begin the expiry of objects.
    if term.role.sends() {
        for id in draft.buckets_with_suspended_rules() {
            draft.put(key::bucket(Table::Reindex, id), &Reindex::default());
        }
    }
    draft.active_feeds().into_iter().try_for_each(|id| settle(draft, id))?;
    Ok(CommandOutcome::Done)
}

/// Must precede whatever changes a bucket's objects, its record or its expiry rows.
pub fn settle(draft: &mut Draft<'_>, id: BucketId) -> Result<(), IndexError> {
    let record = draft.term();
    let Some(stored) = draft.stored_bucket(id).filter(|stored| record.term.is_ahead_of(stored)) else { return Ok(()) };
    let bucket = record.bucket(&stored);

    if lifecycle::in_force(&stored) != lifecycle::in_force(&bucket) {
        lifecycle::rules_changed(draft, &bucket);
    }
    let feed = record.feed(draft.feed(id), &bucket);
    draft.put_feed(id, feed);
    if let Some(resumed_ms) = record.resumed_ms
        && SiteRole::of(&bucket).is_some_and(SiteRole::sends_to_standby)
    {
        history::resume_bucket(draft, &bucket, resumed_ms.min(draft.place.now_ms))?;
    }
    draft.put_bucket((*bucket).clone());
    Ok(())
}
