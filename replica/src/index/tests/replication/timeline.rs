//! A shard tells a rollback from restarts, new leaders and splits.

use holdfast_wire::configuration::Versioning;
use holdfast_wire::format::TIMELINE_FORMAT;
use holdfast_wire::id::{Epoch, GroupId, VersionId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::replication::{ReplicaRefusal, SiteRole, TimelinePosition};
use holdfast_wire::request::Refusal;
use holdfast_wire::split::Split;

use super::Side;
use crate::index::Index;
use crate::index::command::Command;
use crate::index::tests::support::SHARD;

impl Side {
    fn finalized(role: SiteRole) -> Self {
        let mut side = Self::new(role, Versioning::Off);
        side.apply(Command::raising_to(TIMELINE_FORMAT));
        side.apply(Command::SetRange { range: HashRange::ALL, epoch: Epoch(1) });
        side
    }

    fn resume_at(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        self.apply(Command::Resume);
    }

    fn change(&mut self) -> TimelinePosition {
        self.put("k", "x");
        self.index.timeline_end().unwrap()
    }
}

fn lost(index: &Index, positions: &[TimelinePosition]) -> Vec<TimelinePosition> {
    index.reader().lost_positions(positions).unwrap()
}

#[test]
fn later_writes_hide_no_lost_position_whatever_the_clock_says() {
    for (has_restarted, resumed_ms) in [(false, 500), (false, 1000), (true, 500), (true, 9000)] {
        let [mut original, mut rolled_back] = [SiteRole::Primary; 2].map(Side::finalized);
        let kept = original.change();
        rolled_back.change();
        if has_restarted {
            original.resume_at(2000);
        }
        let later = original.change();
        assert_eq!(lost(&rolled_back.index, &[kept, later]), [later]);

        rolled_back.resume_at(resumed_ms);
        assert!(rolled_back.change().run.last >= later.run.last);
        assert_eq!(lost(&rolled_back.index, &[kept, later]), [later]);
    }
}

#[test]
fn new_leaders_and_a_split_lose_no_position() {
    let mut side = Side::finalized(SiteRole::Primary);
    let split = Split { parent: SHARD, child: GroupId(9), at: 1 << 63 };
    let mut positions = vec![side.change()];
    side.apply(Command::PlanSplit(split));
    for now_ms in [9000, 500, 500] {
        side.resume_at(now_ms);
        positions.push(side.change());
    }

    side.apply(Command::Split { child: split.child, round: 1 });
    let child = side.index.newborn().unwrap();
    side.resume_at(600);
    positions.extend([&side.index, &child].map(|half| half.timeline_end().unwrap()));
    assert_eq!([&side.index, &child].map(|half| lost(half, &positions)), [[], []]);
}

#[test]
fn a_standby_refuses_an_old_state_although_the_log_of_its_primary_has_grown() {
    let [mut original, mut rolled_back] = [SiteRole::Primary; 2].map(Side::finalized);
    let mut standby = Side::finalized(SiteRole::Standby);
    original.change();
    original.remove("k", VersionId::Null);
    standby.receive(original.steps("k", VersionId::Null)).unwrap();

    rolled_back.change();
    rolled_back.apply(Command::Collect { before_ms: 0 });
    let received = standby.receive(rolled_back.steps("k", VersionId::Null));
    assert_eq!(received, Err(Refusal::Replica(ReplicaRefusal::Stale)));
}

#[test]
fn a_shard_that_is_not_finalized_has_no_timeline() {
    let mut side = Side::new(SiteRole::Primary, Versioning::Off);
    side.put("k", "x");
    side.resume_at(2000);
    assert_eq!(side.index.timeline_end(), None);
}
