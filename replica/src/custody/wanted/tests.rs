use super::batch::BATCH;
use super::*;
use crate::custody::share::ShareState;
use crate::index::ComparisonCursor;

const GROUP: GroupId = GroupId(1);

fn named(blob: u128) -> Effects {
    Effects { referenced: vec![BlobId(blob)], ..Effects::default() }
}

fn try_first(repair: &Repair, outcome: RepairOutcome) {
    repair.tried(repair.batch()[0], outcome);
}

#[tokio::test]
async fn a_group_is_whole_up_to_the_first_entry_whose_blob_is_missing() {
    let repair = Repair::default();
    assert_eq!(repair.report(GROUP, 9).whole_to, 9);
    repair.applied(GROUP, 10, &named(1));
    repair.applied(GROUP, 12, &named(2));
    assert_eq!(repair.report(GROUP, 12).whole_to, 9);
    try_first(&repair, RepairOutcome::Settled);
    assert_eq!((repair.missing(GROUP), repair.report(GROUP, 12).whole_to), (1, 11));
    repair.want(GROUP, BlobId(3));
    assert_eq!(repair.report(GROUP, 12).whole_to, 0, "an old one is missing");
}

#[tokio::test]
async fn a_lost_blob_is_excused_for_a_barrier_and_never_counts_as_present() {
    let repair = Repair::default();
    repair.applied(GROUP, 10, &named(1));
    repair.surveyed(BlobQuery { group: GROUP, blob: BlobId(1) }, [NodeId(4)].into(), Duration::ZERO);
    for (outcome, obtainable_to, reachable_to) in
        [(RepairOutcome::Lost, 12, 12), (RepairOutcome::Unreachable, 9, 12), (RepairOutcome::Failed, 9, 9)]
    {
        try_first(&repair, outcome);
        let report = repair.report(GROUP, 12);
        assert_eq!((report.whole_to, report.missing, &report.failing[..]), (9, 1, &[BlobId(1)][..]));
        assert_eq!((report.obtainable_to, report.reachable_to()), (obtainable_to, reachable_to), "{outcome:?}");
        assert_eq!([3, 4].map(|node| report.whole_without(NodeId(node))), [9, reachable_to], "{outcome:?}");
    }
}

#[tokio::test]
async fn a_large_lost_blob_is_searched_for_less_often() {
    let (repair, read_time, began) = (Repair::default(), Duration::from_secs(200), Instant::now());
    repair.want(GROUP, BlobId(1));
    repair.surveyed(BlobQuery { group: GROUP, blob: BlobId(1) }, BTreeSet::new(), read_time);
    try_first(&repair, RepairOutcome::Lost);
    assert!(repair.batch()[0].until > began + read_time);
}

#[tokio::test]
async fn neither_a_failing_blob_nor_a_backlog_holds_up_the_rest() {
    let repair = Repair::default();
    (1..=2 * BATCH as u128).for_each(|blob| repair.want(GROUP, BlobId(blob)));
    repair.want(GroupId(2), BlobId(7));
    try_first(&repair, RepairOutcome::Failed);
    let first: Vec<_> = repair.batch().iter().take(2).map(|want| (want.group.0, want.blob.0)).collect();
    assert_eq!(first, [(2, 7), (1, 2)]);
}

#[tokio::test]
async fn a_decoded_blob_is_missing_from_its_entry_whatever_an_earlier_attempt_has_found() {
    let (repair, decoded) = (Repair::default(), || Effects { uncoded: vec![BlobId(1)], ..Effects::default() });
    repair.applied(GROUP, 10, &decoded());
    let earlier = repair.batch()[0];
    repair.applied(GROUP, 12, &decoded());
    repair.tried(earlier, RepairOutcome::Settled);
    assert_eq!(repair.report(GROUP, 12).whole_to, 9);
    try_first(&repair, RepairOutcome::Settled);
    assert_eq!(repair.report(GROUP, 12).whole_to, 12);
}

#[tokio::test]
async fn coded_shards_are_refilled_one_by_one_with_urgent_blobs_first_and_none_starves() {
    let (repair, second) = (Repair::default(), GroupId(2));
    for group in [GROUP, second] {
        repair.seated(group, Some(Seat(0)));
        (1..=100).for_each(|blob| repair.want(group, BlobId(blob)));
    }
    repair.corrupted(second, BlobId(77));
    let of_second = || -> Vec<u128> {
        repair.batch().iter().take(30).filter(|want| want.group == second).map(|want| want.blob.0).collect()
    };
    assert_eq!(of_second(), [77, 1, 2]);
    let of_first = repair.batch().into_iter().filter(|want| want.group == GROUP);
    of_first.for_each(|want| repair.tried(want, RepairOutcome::Failed));
    assert_eq!(of_second().len(), 15, "a shard that is stuck loses its precedence");
}

#[tokio::test]
async fn a_comparison_counts_down_and_begins_again_after_a_snapshot() {
    let repair = Repair::default();
    let step = || repair.with(GROUP, |queue| queue.comparison_step()).unwrap();
    let state = || (repair.missing(GROUP), repair.report(GROUP, 5).whole_to);
    repair.with(GROUP, |queue| queue.total = 10);
    repair.rescan(GROUP);
    assert_eq!(state(), (10, 0));
    let (first, cursor) = (step(), ComparisonCursor { after: Some(BlobId(4)), compared: 4 });
    repair.with(GROUP, |queue| queue.compared(first, &[(BlobId(3), ShareState::Absent)], Some(cursor)));
    assert_eq!(state(), (7, 0));
    try_first(&repair, RepairOutcome::Settled);
    let last = step();
    repair.rescan(GROUP);
    repair.with(GROUP, |queue| queue.compared(last, &[], None));
    assert_eq!(state(), (10, 0));
    let again = step();
    repair.with(GROUP, |queue| queue.compared(again, &[], None));
    assert_eq!(state(), (0, 5));
}

/// A queue with a window of 8, and the backlog that an index would keep for it.
struct Saved {
    repair: Repair,
    backlog: BTreeMap<BlobId, Lack>,
}

impl Saved {
    fn new() -> Self {
        Self { repair: Repair::new(RepairLimits { window: 8, spot_check: 0 }), backlog: BTreeMap::new() }
    }

    /// Saves the queue and fills its window again. Returns the log index up to which the journal is no longer needed.
    fn turn(&mut self, applied: u64) -> u64 {
        self.repair.with(GROUP, |queue| {
            let mut plan = queue.plan_save(applied, &[]);
            plan.rows.retain(|(blob, _)| !self.backlog.get(blob).is_some_and(|row| queue.unpark(*blob, row.clone())));
            self.backlog.retain(|blob, _| !plan.settlement.removed.contains(blob));
            self.backlog.extend(plan.rows.iter().cloned());
            let through = plan.settlement.through;
            queue.saved(plan, true);
            if let Some((after, room)) = queue.reload_step() {
                let rows = self.backlog.iter().filter(|(blob, _)| Some(**blob) > after).take(room);
                queue.reload(rows.map(|(blob, row)| (*blob, row.clone())).collect());
            }
            through
        })
    }

    fn try_all(&self, outcome: impl Fn(BlobId) -> RepairOutcome) {
        self.repair.batch().into_iter().for_each(|item| self.repair.tried(item, outcome(item.blob)));
    }
}

#[tokio::test]
async fn a_new_blob_stays_in_the_journal_for_one_save_and_then_gets_a_row() {
    let mut saved = Saved::new();
    saved.repair.applied(GROUP, 10, &named(1));
    assert_eq!((saved.turn(12), saved.backlog.len()), (9, 0));
    assert_eq!((saved.turn(12), saved.backlog.len()), (12, 1));
    saved.try_all(|_| RepairOutcome::Settled);
    assert_eq!((saved.turn(12), saved.backlog.len()), (12, 0));
}

#[tokio::test(start_paused = true)]
async fn parked_blobs_are_reported_with_their_verdicts_and_all_get_their_turn() {
    let mut saved = Saved::new();
    (1..=100).for_each(|blob| saved.repair.applied(GROUP, 10 + blob as u64, &named(blob)));
    tokio::time::advance(Duration::from_secs(1)).await;
    for _ in 0..60 {
        saved.turn(200);
        assert!(saved.repair.batch().len() <= 3 * 8);
        assert_eq!(saved.repair.report(GROUP, 200).whole_to, 10);
        saved.try_all(|blob| if blob.0 <= 60 { RepairOutcome::Lost } else { RepairOutcome::Settled });
    }
    // A read queues a blob again, whether it is parked or not.
    (1..=3).for_each(|blob| saved.repair.want(GROUP, BlobId(20 * blob)));
    saved.try_all(|_| RepairOutcome::Lost);
    saved.turn(200);
    let report = saved.repair.report(GROUP, 200);
    assert_eq!((report.missing, report.obtainable_to, saved.backlog.len()), (60, 200, 60));
    assert_eq!(report.unreadable.0.map(|unreadable| unreadable.blobs.lost), Some(60));
    for _ in 0..20 {
        saved.try_all(|_| RepairOutcome::Settled);
        saved.turn(200);
    }
    assert_eq!((saved.repair.report(GROUP, 200).whole_to, saved.backlog.len()), (200, 0));
}

#[tokio::test]
async fn the_verdicts_of_an_earlier_process_do_not_count() {
    let mut saved = Saved::new();
    let lost = Lack { last: RepairOutcome::Lost, ..Lack::since(7) };
    saved.backlog.extend((1..=20).map(|blob| (BlobId(blob), lost.clone())));
    saved.repair.with(GROUP, |queue| queue.load(20, None));
    saved.turn(50);
    let report = saved.repair.report(GROUP, 50);
    assert_eq!((report.missing, report.reachable_to(), report.unreadable.0), (20, 0, None));
}

#[tokio::test]
async fn the_verdicts_of_parked_blobs_expire_when_other_nodes_can_be_asked() {
    let mut saved = Saved::new();
    (1..=20).for_each(|blob| saved.repair.want(GROUP, BlobId(blob)));
    saved.try_all(|_| RepairOutcome::Unreachable);
    saved.turn(50);
    assert_eq!(saved.repair.report(GROUP, 50).reachable_to(), 50);
    saved.repair.expire_verdicts(GROUP);
    let report = saved.repair.report(GROUP, 50);
    assert_eq!((report.missing, report.reachable_to()), (20, 0));
}
