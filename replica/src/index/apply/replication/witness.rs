//! Root group: keeps the [positions](WitnessedPositions) of other sites, in one row for each of their shards.

use holdfast_wire::id::BucketId;
use holdfast_wire::replication::{
    PairScope, Pairing, ReplicationProgress, TimelinePosition, WitnessChange, WitnessedPositions,
};

use crate::index::IndexError;
use crate::index::apply::Draft;
use crate::index::command::CommandOutcome;
use crate::index::key::{self, Table};
use crate::index::timeline::present_pairing;

/// The number of runs that are kept for one shard. A new run may follow a rollback, so it must not displace the
/// evidence before the next comparison, which is a few seconds away.
const RUNS_MAX: usize = 8;

pub fn change(draft: &mut Draft<'_>, change: WitnessChange) -> Result<CommandOutcome, IndexError> {
    match change {
        WitnessChange::Add(positions) => {
            for (pairing, position) in positions {
                update(draft, pairing, position, add)?;
            }
        }
        WitnessChange::Forget(WitnessedPositions { pairing, positions }) => {
            for position in positions {
                update(draft, pairing, position, |known, lost| known.retain(|it| *it != lost))?;
            }
            if let PairScope::Bucket(bucket) = pairing.scope {
                withdraw_recovery_point(draft, bucket)?;
            }
        }
    }
    Ok(CommandOutcome::Done)
}

/// Removes the rows of a scope that is no longer paired.
pub(super) fn clear(draft: &mut Draft<'_>, scope: PairScope) -> Result<(), IndexError> {
    for row in draft.before().under(&key::replication::witnessed_in(scope)) {
        draft.remove(row?.0.to_vec());
    }
    Ok(())
}

/// Nobody knows how far the standby has gone back, so it has no recovery point until the pass has ended.
fn withdraw_recovery_point(draft: &mut Draft<'_>, bucket: BucketId) -> Result<(), IndexError> {
    let stored: Option<ReplicationProgress> = draft.record(&key::bucket(Table::Replications, bucket))?;
    if let Some(stored) = stored.filter(|stored| stored.pass.is_some()) {
        let revision = stored.revision + 1;
        draft.put_progress(&ReplicationProgress { revision, worker: None, due_ms: 0, complete_ms: None, ..stored });
    }
    Ok(())
}

fn add(known: &mut Vec<TimelinePosition>, position: TimelinePosition) {
    if known.iter().any(|it| it.range == position.range && it.run.includes(&position.run)) {
        return;
    }

    // A position from before a split stays, because it also covers the other half.
    known.retain(|it| it.range != position.range || it.run.id != position.run.id);
    known.push(position);
    known.drain(..known.len().saturating_sub(RUNS_MAX));
}

fn update(
    draft: &mut Draft<'_>,
    pairing: Pairing,
    position: TimelinePosition,
    change: fn(&mut Vec<TimelinePosition>, TimelinePosition),
) -> Result<(), IndexError> {
    if present_pairing(pairing.scope, draft.site(), |id| draft.bucket(id)) != Some(pairing) {
        return Ok(());
    }

    let row = key::replication::witnessed(pairing.scope, position.range.first);
    let stored = draft.record::<WitnessedPositions>(&row)?.filter(|stored| stored.pairing == pairing);
    let mut positions = stored.map(|stored| stored.positions).unwrap_or_default();
    change(&mut positions, position);
    draft.put(row, &WitnessedPositions { pairing, positions });
    Ok(())
}
