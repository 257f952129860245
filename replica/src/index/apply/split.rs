//! Shard splits: the commands of the root group, and those in the shard's own log.

use holdfast_wire::format::EARLY_SPLIT_FORMAT;
use holdfast_wire::id::{BucketId, GroupId};
use holdfast_wire::request::RootRefusal;
use holdfast_wire::split::{SPLITS_MAX, Split, SplitRefusal};

use super::draft::Draft;
use super::layout::change_layout;
use crate::index::command::CommandOutcome;
use crate::index::record::{ActiveSplit, Lineage, ShardRecord, Splits};

/// Shard: records a planned split.
pub fn plan(draft: &mut Draft<'_>, plan: Split) -> CommandOutcome {
    if draft.planned() == Some(plan) || draft.lineage().child == Some(plan.child) {
        return CommandOutcome::Done;
    }
    let later =
        draft.planned().map(|known| known.child).max(draft.lineage().child).is_none_or(|last| last < plan.child);
    if !later || draft.shard().and_then(|shard| shard.range.cut(plan.at)).is_none() {
        return CommandOutcome::None;
    }
    draft.plan(Some(plan));
    CommandOutcome::Done
}

/// Shard: cancels the planned split.
pub fn forget(draft: &mut Draft<'_>, child: GroupId) -> CommandOutcome {
    if draft.planned().is_some_and(|planned| planned.child == child) {
        draft.plan(None);
    }
    CommandOutcome::Done
}

/// Shard: performs the planned split. The [`split`](crate::index::split) module divides the rows.
pub fn split(draft: &mut Draft<'_>, child: GroupId, round: u64) -> CommandOutcome {
    if draft.lineage().child == Some(child) {
        return CommandOutcome::Done;
    }
    let Some(planned) = draft.planned().filter(|planned| planned.child == child) else { return CommandOutcome::None };
    let Some(ShardRecord { range, epoch }) = draft.shard() else { return CommandOutcome::None };
    let Some((lower, _)) = range.cut(planned.at) else { return CommandOutcome::None };
    draft.put_shard(ShardRecord { range: lower, epoch });
    let lineage = Lineage { child: Some(child), ..draft.lineage() };
    draft.split(planned, round, lineage);
    CommandOutcome::Done
}

/// Precedes a raise of the format. The root group notes which buckets existed before renames left a mark.
pub fn finalize(draft: &mut Draft<'_>) -> CommandOutcome {
    let next_bucket = draft.root().next_bucket;
    if draft.format() < EARLY_SPLIT_FORMAT && next_bucket > BucketId(1) {
        let splits = draft.splits();
        draft.put_splits(Splits::new(splits.next, splits.under_way(), next_bucket));
    }
    CommandOutcome::Done
}

/// Root: starts splitting a shard at the hash `at`.
pub fn begin(draft: &mut Draft<'_>, group: GroupId, at: u64) -> Result<CommandOutcome, RootRefusal> {
    let (map, splits) = (draft.root().layout.map, draft.splits());
    let refuse = |refusal| Err(RootRefusal::Split(refusal));
    let Some(range) = map.group(group).and_then(|place| place.range) else {
        return refuse(SplitRefusal::NoSuchShard(group));
    };
    let mut under_way = splits.under_way();
    if let Some(shard) = split_obstacle(&under_way, group, draft.format()) {
        return refuse(SplitRefusal::UnderWay(shard));
    }
    if range.cut(at).is_none() {
        return refuse(SplitRefusal::Indivisible(group));
    }

    let child = splits.next_child(&map);
    under_way.push(ActiveSplit { split: Split { parent: group, child, at }, round: 0 });
    draft.put_splits(Splits::new(GroupId(child.0 + 1), under_way, splits.first_tracked()));
    Ok(CommandOutcome::Done)
}

/// The shard whose split has to end before that of `group` can begin, if the root group has this `format`.
pub fn split_obstacle(under_way: &[ActiveSplit], group: GroupId, format: u8) -> Option<GroupId> {
    let limit = if format >= EARLY_SPLIT_FORMAT { SPLITS_MAX } else { 1 };
    let own = under_way.iter().find(|active| active.split.parent == group);
    own.or(under_way.first().filter(|_| under_way.len() >= limit)).map(|active| active.split.parent)
}

/// Root: commits to the split once every member is ready, unless another split is committed. So the map never lacks more
/// than one shard.
pub fn cut(draft: &mut Draft<'_>, child: GroupId) -> CommandOutcome {
    let splits = draft.splits();
    let mut under_way = splits.under_way();
    if let Some(committed) = under_way.iter().find(|active| active.is_committed()) {
        return if committed.split.child == child { CommandOutcome::Done } else { CommandOutcome::None };
    }

    let Some(active) = under_way.iter_mut().find(|active| active.split.child == child) else {
        return CommandOutcome::None;
    };
    active.round = draft.place.position.index;
    draft.put_splits(splits.with(under_way));
    CommandOutcome::Done
}

/// Root: cancels a split that is not yet committed.
pub fn give_up(draft: &mut Draft<'_>, child: GroupId) -> CommandOutcome {
    let splits = draft.splits();
    let mut under_way = splits.under_way();
    let Some(at) = under_way.iter().position(|active| active.split.child == child && !active.is_committed()) else {
        return CommandOutcome::None;
    };

    under_way.remove(at);
    draft.put_splits(splits.with(under_way));
    CommandOutcome::Done
}

/// Root: adds the new shard to the map. The parent has committed the split.
pub fn end(draft: &mut Draft<'_>, child: GroupId) -> CommandOutcome {
    let splits = draft.splits();
    let mut under_way = splits.under_way();
    let Some(at) = under_way.iter().position(|active| active.split.child == child && active.is_committed()) else {
        return CommandOutcome::None;
    };

    let split = under_way.remove(at).split;
    let mut root = draft.root();
    if !root.layout.map.divide(split) {
        return CommandOutcome::None;
    }
    change_layout(draft, root, |place| place.group == split.parent);
    draft.put_splits(splits.with(under_way));
    CommandOutcome::Done
}
