//! The root group keeps the other site's positions.

use holdfast_wire::placement::HashRange;
use holdfast_wire::replication::{
    Era, LeaderRun, PairScope, RunId, TimelinePosition, WitnessChange, WitnessedPositions,
};
use holdfast_wire::site::SiteChange;

use super::Site;
use crate::index::command::RootCommand;

fn position(index: u64, last: u64) -> TimelinePosition {
    TimelinePosition { range: HashRange::ALL, run: LeaderRun { id: RunId { index, time_ms: 0 }, last } }
}

#[test]
fn a_position_outlasts_late_requests_and_new_runs_but_not_its_era() {
    let (_, mut west) = Site::pair();
    let witnessed = |site: &Site| site.index.witnessed(PairScope::Site).unwrap().unwrap();
    let pairing = witnessed(&west).pairing;
    let positions = [position(1, 5), position(1, 9), position(1, 7), position(8, 20)];
    let add = RootCommand::Witness(WitnessChange::Add(positions.map(|position| (pairing, position)).to_vec()));
    west.apply(add.clone()).unwrap();
    assert_eq!(witnessed(&west).positions, [position(1, 9), position(8, 20)]);

    let lost = WitnessedPositions { pairing, positions: vec![position(1, 9)] };
    west.apply(RootCommand::Witness(WitnessChange::Forget(lost))).unwrap();
    assert_eq!(witnessed(&west).positions, [position(8, 20)]);

    west.change(SiteChange::Promote { from: Era(0), to: Era(1), granted: false }).unwrap();
    west.apply(add).unwrap();
    assert_eq!(witnessed(&west).positions, []);
}
