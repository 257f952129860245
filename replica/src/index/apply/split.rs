//! Shard splits: the commands of the root group, and those in the shard's own log.

use holdfast_wire::id::GroupId;
use holdfast_wire::request::RootRefusal;
use holdfast_wire::split::{Split, SplitRefusal};

use super::draft::Draft;
use super::root::change_layout;
use crate::index::command::Outcome;
use crate::index::record::{Lineage, Shard, SplitUnderWay, Splits};

/// Shard: records a planned split.
pub fn plan(draft: &mut Draft<'_>, plan: Split) -> Outcome {
    if draft.planned() == Some(plan) || draft.lineage().child == Some(plan.child) {
        return Outcome::Done;
    }
    let later =
        draft.planned().map(|known| known.child).max(draft.lineage().child).is_none_or(|last| last < plan.child);
    if !later || draft.shard().and_then(|shard| shard.range.cut(plan.at)).is_none() {
        return Outcome::None;
    }
    draft.plan(Some(plan));
    Outcome::Done
}

/// Shard: cancels the planned split.
pub fn forget(draft: &mut Draft<'_>, child: GroupId) -> Outcome {
    if draft.planned().is_some_and(|planned| planned.child == child) {
        draft.plan(None);
    }
    Outcome::Done
}

/// Shard: performs the planned split. The [`split`](crate::index::split) module divides the rows.
pub fn split(draft: &mut Draft<'_>, child: GroupId, round: u64) -> Outcome {
    if draft.lineage().child == Some(child) {
        return Outcome::Done;
    }
    let Some(planned) = draft.planned().filter(|planned| planned.child == child) else { return Outcome::None };
    let Some(Shard { range, epoch }) = draft.shard() else { return Outcome::None };
    let Some((lower, _)) = range.cut(planned.at) else { return Outcome::None };
    draft.put_shard(Shard { range: lower, epoch });
    let lineage = Lineage { child: Some(child), ..draft.lineage() };
    draft.split(planned, round, lineage);
    Outcome::Done
}

/// Root: starts splitting a shard at the hash `at`.
pub fn begin(draft: &mut Draft<'_>, group: GroupId, at: u64) -> Result<Outcome, RootRefusal> {
    let (map, splits) = (draft.root().layout.map, draft.splits());
    let refuse = |refusal| Err(RootRefusal::Split(refusal));
    let Some(range) = map.group(group).and_then(|place| place.range) else {
        return refuse(SplitRefusal::NoSuchShard(group));
    };
    if let Some(SplitUnderWay { split, .. }) = splits.under_way {
        return refuse(SplitRefusal::UnderWay(split.parent));
    }
    if range.cut(at).is_none() {
        return refuse(SplitRefusal::Indivisible(group));
    }
    let child = splits.next_child(&map);
    let under_way = Some(SplitUnderWay { split: Split { parent: group, child, at }, round: 0 });
    draft.put_splits(Splits { next: GroupId(child.0 + 1), under_way });
    Ok(Outcome::Done)
}

/// Root: commits to the split once every member is ready.
pub fn cut(draft: &mut Draft<'_>, child: GroupId) -> Outcome {
    let (splits, round) = (draft.splits(), draft.place.position.index);
    match splits.under_way {
        Some(under_way) if under_way.split.child == child => {
            if under_way.round == 0 {
                draft.put_splits(Splits { under_way: Some(SplitUnderWay { round, ..under_way }), ..splits });
            }
            Outcome::Done
        }
        _ => Outcome::None,
    }
}

/// Root: cancels a split that is not yet committed.
pub fn give_up(draft: &mut Draft<'_>, child: GroupId) -> Outcome {
    let splits = draft.splits();
    match splits.under_way {
        Some(SplitUnderWay { split, round: 0 }) if split.child == child => {
            draft.put_splits(Splits { under_way: None, ..splits });
            Outcome::Done
        }
        _ => Outcome::None,
    }
}

/// Root: updates the shard map once both halves are serving.
pub fn end(draft: &mut Draft<'_>, child: GroupId) -> Outcome {
    let splits = draft.splits();
    let Some(SplitUnderWay { split, round: 1.. }) = splits.under_way.filter(|under_way| under_way.split.child == child)
    else {
        return Outcome::None;
    };
    let mut root = draft.root();
    if !root.layout.map.divide(split) {
        return Outcome::None;
    }
    change_layout(draft, root, |place| place.group == split.parent);
    draft.put_splits(Splits { under_way: None, ..splits });
    Outcome::Done
}
