//! Installs the rows of a node's groups.
//!
//! A group's vote in the log is written last, and marks the group as done. An interrupted group starts again from the
//! backup, so its state never depends on where the interruption came.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_wire::expiry::PauseCause;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::placement::GroupPlacement;

use super::plan::{PlannedGroup, RestorePlan};
use super::target::Target;
use super::{RestoreError, source};
use crate::index::engine::Engine;
use crate::index::transplant::Transplant;
use crate::index::{Index, IndexError, drop_deleted_buckets, is_in_force};
use crate::position::{Ballot, Position};
use crate::raft::types::MemberSets;

/// A group whose rows are arriving.
struct Arriving {
    place: GroupPlacement,
    index: Index,
    transplant: Transplant,
}

/// Installs `groups`, which all come from the backup's group `from`, in one pass over its `bytes` of rows.
pub async fn install(
    target: &Target<'_>,
    plan: &RestorePlan,
    node: NodeId,
    (from, bytes): (GroupId, u64),
    groups: Vec<(GroupPlacement, PlannedGroup)>,
) -> Result<(), RestoreError> {
    let (failed, mut missing) = (RestoreError::in_group(from), Vec::new());
    for (place, group) in groups {
        let has_voted = target.log.group(place.group).ballot().is_some();
        if !(has_voted && is_in_force(&**target.engine, place.group).map_err(failed)?) {
            missing.push((place, group));
        }
    }
    if missing.is_empty() {
        target.progress.done(bytes, 0);
        return Ok(());
    }
    let source = target.source(plan).await?;
    let shared = Arc::new(plan.clone());
    let (engine, planned) = (target.engine.clone(), shared.clone());
    let begin_all = move || missing.into_iter().map(|(place, group)| begin(&engine, &planned, place, group)).collect();
    let begun: Result<Vec<Arriving>, IndexError> = target.lane.run(begin_all).await;
    let mut arriving = begun.map_err(failed)?;

    let mut rows = source.rows(&plan.backup.name, from);
    while let Some(chunk) = source::next(&mut rows).await? {
        target.progress.read(chunk.len() as u64);
        let plan = shared.clone();
        let push = move || {
            for group in &mut arriving {
                group.transplant.push(chunk.clone(), &mut |root| plan.take_over(root))?;
            }
            Ok(arriving)
        };
        arriving = target.lane.run(push).await.map_err(failed)?;
    }

    for group in arriving {
        let (id, planned) = (group.place.group, shared.clone());
        let format = group.transplant.format();
        target.format.need(format.into()).map_err(RestoreError::at(&target.config.data))?;
        let position = target.lane.run(move || activate(group, &planned)).await.map_err(RestoreError::in_group(id))?;
        let log = target.log.group(id);
        log.purge(position);
        // The new node ids are the highest of all, so this vote supersedes any vote of the old members in that term.
        let ballot = Ballot { term: position.term, node, committed: false };
        log.save_ballot(ballot).await.map_err(RestoreError::at(&target.config.data.join("log")))?;
    }
    Ok(())
}

fn begin(
    engine: &Arc<dyn Engine>,
    plan: &RestorePlan,
    place: GroupPlacement,
    group: PlannedGroup,
) -> Result<Arriving, IndexError> {
    let index = Index::open(engine.clone(), place.group)?;
    if index.applied().position.is_some() {
        index.clear()?;
    }
    // The disk may have no room for the rows of an earlier attempt too.
    while index.sweep()? {}
    let transplant = Transplant::new(&index).with_coding(plan.coding(&place));
    let transplant = match place.range.filter(|_| group.is_part) {
        Some(range) => transplant.with_range(&index, range, place.group == group.source),
        None => transplant,
    };
    Ok(Arriving { place, index, transplant })
}

/// Makes the verified rows the group's durable state, and returns its position.
fn activate(Arriving { place, index, transplant }: Arriving, plan: &RestorePlan) -> Result<Position, IndexError> {
    let voters: BTreeSet<NodeId> = place.voters.iter().copied().collect();
    let members = |at| MemberSets { position: Some(at), voters: vec![voters.clone()], nodes: voters.clone() }.encode();
    let position = transplant.finish(plan.layout.version, members)?;
    if place.group != GroupId::ROOT {
        drop_deleted_buckets(&index, |id| plan.buckets.contains(&id), plan.now_ms)?;
    }
    index.restore_erasure_switch(plan.erasure, plan.now_ms)?;
    index.begin_paused(PauseCause::Restore, plan.now_ms)?;
    index.persist()?;
    Ok(position)
}
