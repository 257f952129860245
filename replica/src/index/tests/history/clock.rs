//! Histories whose clock was wrong for a while.

use holdfast_wire::configuration::Versioning;
use holdfast_wire::history::HistoryWindow;
use holdfast_wire::request::Refusal;

use super::{BUCKET, Shard, plan_at, refusals, rewind, to};
use crate::index::command::Command;
use crate::index::tests::support::{delete, inline, put};

const ERROR_MS: u64 = 60_000;

fn shard(is_finalized: bool) -> Shard {
    let mut shard = Shard::new(Versioning::Off);
    shard.install(|home| home.configuration.relations.history = Some(HistoryWindow { days: 100, day_ms: ERROR_MS }));
    if is_finalized {
        shard.finalize();
    }
    shard.now_ms += 2 * ERROR_MS;
    shard
}

fn failing_keys(shard: &Shard, to_ms: u64) -> Vec<String> {
    let steps = plan_at(&shard.index, to(to_ms), shard.now_ms).unwrap();
    steps.into_iter().filter(|planned| planned.is_lost).map(|planned| planned.step.key.into()).collect()
}

#[test]
fn only_the_keys_that_were_dated_ahead_fail_and_they_stay_as_they_are() {
    for is_finalized in [false, true] {
        let mut shard = shard(is_finalized);
        shard.apply(put("other", inline("first")));
        let exact_ms = shard.now_ms;
        shard.now_ms += ERROR_MS;
        shard.apply(put("ahead", inline("first")));
        shard.apply(put("deleted", inline("first")));
        shard.now_ms -= ERROR_MS;

        shard.apply(put("ahead", inline("second")));
        let then_ms = shard.now_ms;
        shard.apply(delete(&["deleted", "other"]));
        assert_eq!(failing_keys(&shard, then_ms), ["ahead", "deleted"], "{is_finalized}");
        assert_eq!(failing_keys(&shard, exact_ms).is_empty(), is_finalized);

        shard.finalize();
        let steps = plan_at(&shard.index, to(then_ms), shard.now_ms).unwrap();
        assert_eq!(refusals(shard.apply(rewind(steps, 0))), [Refusal::SourceChanged, Refusal::NotKept]);
        assert_eq!(["ahead", "other"].map(|name| shard.text(name).unwrap()), ["second", "first"]);
    }
}

#[test]
fn an_idle_bucket_remembers_a_setback_after_the_clock_has_caught_up() {
    let mut shard = shard(true);
    shard.apply(put("ahead", inline("1")));
    let then_ms = shard.now_ms - ERROR_MS;

    for now_ms in [then_ms, then_ms + 2 * ERROR_MS] {
        shard.now_ms = now_ms;
        assert_eq!(shard.index.unrecorded_setbacks(now_ms, 0).unwrap(), [BUCKET]);
        shard.apply_now(Command::NoteTime { buckets: vec![BUCKET], before_ms: 0 });
        assert!(shard.index.unrecorded_setbacks(now_ms, 0).unwrap().is_empty());
    }
    assert_eq!(failing_keys(&shard, then_ms), ["ahead"]);
}

#[test]
fn changes_that_were_dated_too_early_put_the_times_until_the_correction_in_doubt() {
    let mut shard = shard(true);
    shard.apply(put("a", inline("good")));
    let then_ms = shard.now_ms + 1000;
    shard.now_ms -= ERROR_MS;
    shard.apply(put("a", inline("bad")));
    shard.now_ms += ERROR_MS + 2000;
    shard.apply(put("b", inline("corrected")));

    let setbacks = shard.index.reader().setbacks(BUCKET, shard.now_ms + ERROR_MS).unwrap();
    let is_in_doubt = |to_ms| setbacks.iter().any(|setback| setback.may_predate(to_ms));
    assert_eq!([then_ms - 2 * ERROR_MS, then_ms, shard.now_ms].map(is_in_doubt), [false, true, false]);
}

#[test]
fn a_leader_records_a_setback_that_leaves_the_times_of_a_quiet_bucket_in_order() {
    let mut shard = shard(true);
    let before_ms = shard.now_ms;
    shard.now_ms -= ERROR_MS;
    assert_eq!(shard.index.unrecorded_setbacks(shard.now_ms, before_ms).unwrap(), [BUCKET]);
    shard.apply(Command::NoteTime { buckets: vec![BUCKET], before_ms });
    assert!(shard.index.unrecorded_setbacks(shard.now_ms, before_ms).unwrap().is_empty());
    shard.apply(put("a", inline("bad")));

    assert!(shard.index.reader().setbacks(BUCKET, before_ms + 1000).unwrap()[0].may_predate(before_ms));
}
