//! Root group: the switch of erasure coding, and the number of voters that it depends on.

use holdfast_wire::erasure::{CodeWidth, ErasureRefusal, ErasureSetting, VOTERS_MAX};
use holdfast_wire::placement::GroupPlacement;
use holdfast_wire::request::RootRefusal;

use super::draft::Draft;
use super::layout::change_layout;
use crate::index::command::CommandOutcome;
use crate::index::record::RootRecord;

/// Checks that every shard can be coded, now and when it has as many voters as it should.
pub fn check_codable(root: &RootRecord) -> Result<(), ErasureRefusal> {
    let shards = root.layout.map.shards().map(|place| place.voters.len());
    match shards.chain([usize::from(root.replicas)]).find(|voters| CodeWidth::for_voters(*voters).is_none()) {
        Some(voters) => Err(ErasureRefusal::VoterCount(u8::try_from(voters).unwrap_or(u8::MAX))),
        None => Ok(()),
    }
}

/// Checks that the replication factor can be raised to `replicas`.
pub fn check_replicas(root: &RootRecord, replicas: u8) -> Result<(), ErasureRefusal> {
    let nodes = root.layout.nodes.iter().filter(|node| !root.layout.draining.contains(&node.id)).count();
    let nodes = u8::try_from(nodes).unwrap_or(u8::MAX);
    if replicas <= root.replicas {
        Err(ErasureRefusal::OnlyUpwards(root.replicas))
    } else if usize::from(replicas) > VOTERS_MAX {
        Err(ErasureRefusal::TooManyReplicas)
    } else if nodes < replicas {
        Err(ErasureRefusal::TooFewNodes { wanted: replicas, nodes })
    } else {
        Ok(())
    }
}

pub fn switch(draft: &mut Draft<'_>, enabled: bool) -> Result<CommandOutcome, RootRefusal> {
    if draft.erasure().enabled != enabled {
        if enabled {
            check_codable(&draft.root()).map_err(RootRefusal::Erasure)?;
        }
        draft.put_erasure(ErasureSetting { enabled, since_ms: draft.place.now_ms });
    }
    Ok(CommandOutcome::Done)
}

pub fn set_replicas(draft: &mut Draft<'_>, replicas: u8) -> Result<CommandOutcome, RootRefusal> {
    let mut root = draft.root();
    check_replicas(&root, replicas).map_err(RootRefusal::Erasure)?;
    (root.replicas, root.layout.copies) = (replicas, replicas);
    change_layout(draft, root, |_| false);
    Ok(CommandOutcome::Done)
}

/// Makes a change to the shard map, unless erasure coding is on and the change leaves a shard with fewer voters. Each
/// voter holds one fragment, so a majority of fewer voters might not rebuild a blob.
pub fn keeping_voters(
    draft: &mut Draft<'_>,
    change: impl FnOnce(&mut Draft<'_>) -> Result<CommandOutcome, RootRefusal>,
) -> Result<CommandOutcome, RootRefusal> {
    if !draft.erasure().enabled {
        return change(draft);
    }
    let before = draft.root().layout.map;
    let outcome = change(draft)?;
    let shrinks =
        |place: &GroupPlacement| before.group(place.group).is_some_and(|old| place.voters.len() < old.voters.len());
    if draft.root().layout.map.shards().any(shrinks) {
        draft.start_over();
        return Err(RootRefusal::Erasure(ErasureRefusal::FewerVoters));
    }
    Ok(outcome)
}
