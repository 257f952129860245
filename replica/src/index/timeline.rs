//! Reads a shard's timeline, and the positions of other sites that the root group has witnessed.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;
use holdfast_wire::placement::HashRange;
use holdfast_wire::replication::{
    Era, LeaderRun, PairScope, Pairing, ReplicationLink, TimelinePosition, WitnessedPositions,
};
use holdfast_wire::site::SiteLink;

use super::key::{self, Table};
use super::reader::IndexReader;
use super::rows::decode;
use super::{Index, IndexError};

impl IndexReader {
    pub(super) fn timeline_end(&self) -> Result<Option<TimelinePosition>, IndexError> {
        let run = self.rows().record(&key::table(Table::Timeline))?;
        Ok(run.map(|run| TimelinePosition { range: self.range().unwrap_or(HashRange::ALL), run }))
    }

    /// The positions that meet the shard's range and are not in its timeline.
    pub fn lost_positions(&self, positions: &[TimelinePosition]) -> Result<Vec<TimelinePosition>, IndexError> {
        let range = self.range().unwrap_or(HashRange::ALL);
        let present = self.timeline_end()?.map(|end| end.run);

        let mut lost = Vec::new();
        for position in positions.iter().filter(|position| position.range.meets(&range)) {
            let ended: Option<LeaderRun> = self.rows().record(&key::replication::ended_run(position.run.id))?;
            if !present.iter().chain(&ended).any(|run| run.includes(&position.run)) {
                lost.push(*position);
            }
        }
        Ok(lost)
    }
}

impl Index {
    /// A position that includes every applied change to a paired bucket; `None` if the shard has no timeline.
    pub fn timeline_end(&self) -> Option<TimelinePosition> {
        let resident = &self.0.state.read().resident;
        Some(TimelinePosition { range: resident.shard.map_or(HashRange::ALL, |shard| shard.range), run: resident.run? })
    }

    /// Root: the positions of the present partner in the present era; `None` if the scope has no partner.
    pub fn witnessed(&self, scope: PairScope) -> Result<Option<WitnessedPositions>, IndexError> {
        let Some(pairing) = present_pairing(scope, self.site().as_deref(), |id| self.bucket(id)) else {
            return Ok(None);
        };

        let mut positions = Vec::new();
        for row in self.reader().rows().under(&key::replication::witnessed_in(scope)) {
            let stored: WitnessedPositions = decode(row)?;
            if stored.pairing == pairing {
                positions.extend(stored.positions);
            }
        }
        Ok(Some(WitnessedPositions { pairing, positions }))
    }
}

pub(super) fn present_pairing(
    scope: PairScope,
    site: Option<&SiteLink>,
    find_bucket: impl FnOnce(BucketId) -> Option<Arc<Bucket>>,
) -> Option<Pairing> {
    match scope {
        PairScope::Site => Some(Pairing { scope, partner: site?.partner?, era: site?.era }),
        PairScope::Bucket(id) => {
            let bucket = find_bucket(id).filter(|bucket| PairScope::of(bucket) == scope)?;
            Some(Pairing { scope, partner: ReplicationLink::of(&bucket)?.partner?.cluster, era: Era::of(&bucket) })
        }
    }
}
