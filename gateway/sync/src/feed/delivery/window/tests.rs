mod replication;

use std::collections::BTreeSet;
use std::time::Duration;

use proptest::prelude::{Just, ProptestConfig, Strategy, any};
use proptest::{prop_oneof, proptest};

use super::model::{Sender, World};
use crate::feed::targets::TargetError;

fn outages() -> [TargetError; 3] {
    let (refused, unavailable) = ("connection refused".to_owned(), "status 503".to_owned());
    [TargetError::Unreachable(refused), TargetError::Rejected(unavailable), TargetError::TimedOut]
}

/// The times of the calls whose first key is `key`.
fn attempts(world: &World, key: &str) -> Vec<Duration> {
    let calls = world.receiver.calls.iter();
    calls.filter(|(_, keys)| keys.first().is_some_and(|first| first == key)).map(|(at, _)| *at).collect()
}

/// A world in which two changes of the key `bad` have been parked.
fn with_parked_key() -> World {
    let mut world = World::new(1, 1);
    world.write(&["bad"]);
    world.write(&["bad"]);
    world.run_ms(100);
    world.write(&["good"]);
    world.run_ms(6000);
    assert_eq!(world.shard.parked.len(), 2);
    world
}

#[test]
fn steady_writes_are_sent_once_and_promptly_for_one_entry_a_second() {
    let mut world = World::new(1, 1);
    for number in 0..100 {
        world.write(&[&format!("good-{}", number % 3), "skip"]);
        world.run_ms(100);
        assert_eq!(world.receiver.owed(""), 0);
    }
    world.run_ms(2000);
    assert_eq!((world.receiver.calls.len(), world.shard.cursor), (100, world.shard.last()));
    assert!((9..=12).contains(&world.shard.entries), "{}", world.shard.entries);
}

#[test]
fn an_idle_reader_passes_unwanted_changes_then_costs_nothing_and_is_released() {
    let mut world = World::new(1, 1);
    world.write_many("skip", 2500);
    world.run_ms(25_000);
    assert_eq!((world.shard.cursor, world.senders[0].released), (world.shard.last(), None));
    let entries = world.shard.entries;
    assert!(entries <= 3, "at most one entry for each page, not {entries}");
    world.run_ms(10_000);
    assert_eq!((world.shard.entries, world.receiver.calls.len()), (entries, 0));
    assert_eq!(world.senders[0].released, Some(false));
}

#[test]
fn an_outage_is_probed_with_changing_keys_parks_nothing_and_drains_at_full_speed() {
    for outage in outages() {
        let mut world = World::new(1, 1);
        world.receiver.outage = Some(outage.clone());
        world.write_many("good", 6000);
        world.run_ms(11_000);
        assert!(world.receiver.calls.len() < 80, "{outage}: {}", world.receiver.calls.len());
        world.receiver.calls.clear();
        world.run_ms(18_500);
        let probes = &world.receiver.calls;
        assert!((1..8).contains(&probes.len()), "{outage}: {probes:?}");
        assert!(probes.windows(2).all(|two| two[1].0 - two[0].0 >= Duration::from_secs(1)), "{outage}: {probes:?}");
        assert!(probes.windows(2).all(|two| two[0].1 != two[1].1), "{outage}: {probes:?}");
        assert!(world.shard.entries <= 1 && world.shard.parked.is_empty(), "{outage}");
        assert_eq!(world.shard.error, Some(outage.to_string()));
        assert!(world.senders[0].longest_silence < Duration::from_secs(2));

        world.receiver.outage = None;
        world.run_ms(37_000);
        assert_eq!((world.receiver.owed(""), world.shard.cursor), (0, world.shard.last()), "{outage}");
        assert_eq!((world.shard.parked.len(), world.shard.error.clone()), (0, None), "{outage}");
    }
}

#[test]
fn a_sender_that_cannot_reach_the_target_hands_the_reader_back() {
    for (outage, released) in outages().into_iter().zip([Some(true), None, Some(true)]) {
        let mut world = World::new(1, 1);
        world.receiver.outage = Some(outage.clone());
        world.write_many("good", 10);
        world.run_ms(80_000);
        assert_eq!((world.senders[0].released, world.shard.parked.len()), (released, 0), "{outage}");
    }
}

#[test]
fn a_change_is_parked_after_five_failures_or_30_seconds_while_others_succeed() {
    for (key, failures, still_open_ms) in [("bad", 5, 3000), ("slow", 3, 29_000)] {
        let mut world = World::new(1, 1);
        world.write(&[key]);
        world.write(&[key]);
        let mut ms = 0;
        while world.shard.parked.is_empty() {
            world.write(&["good"]);
            world.run_ms(100);
            assert_eq!(world.receiver.owed("good"), 0);
            ms += 100;
            assert!(ms < still_open_ms + 4000, "{key} was not parked");
        }
        assert!(ms > still_open_ms, "{key} was parked after {ms} ms");
        assert_eq!(attempts(&world, key).len(), failures, "{key}");
        let has_error: Vec<_> = world.shard.parked.values().map(|parked| !parked.error.is_empty()).collect();
        assert_eq!(has_error, [true, false], "{key}");
    }
}

#[test]
fn a_bad_event_that_was_alone_for_long_delays_no_other() {
    for (key, ms) in [("bad", 300_000), ("slow", 70_000)] {
        let mut world = World::new(1, 1);
        world.write(&[key]);
        world.run_ms(ms);
        assert!(world.shard.parked.is_empty() && attempts(&world, key).len() < 30, "{key}");
        world.write(&["good"]);
        world.run_ms(100);
        assert_eq!(world.receiver.owed("good"), 0, "{key}");
    }
}

#[test]
fn good_keys_get_past_any_run_of_bad_events() {
    // The number of bad keys, the number of changes of each, and the batch size.
    for (keys, changes, batch) in [(1, 7000, 1), (200, 1, 1), (7000, 1, 1), (3, 1, 100), (200, 1, 100)] {
        let mut world = World::new(1, batch);
        (0..changes).for_each(|_| world.write_many("bad", keys));
        world.write_many("good", 20);
        while world.receiver.owed("good") > 0 {
            assert!(world.now < Duration::from_secs(90), "{keys} keys with {changes} changes, batches of {batch}");
            world.run_ms(500);
        }
    }
}

#[test]
fn a_failed_batch_is_sent_singly_and_only_its_bad_event_is_parked() {
    let mut world = World::new(1, 10);
    world.write(&["good-1", "bad", "good-2"]);
    world.run_ms(200);
    let sizes: Vec<_> = world.receiver.calls.iter().map(|(_, keys)| keys.len()).collect();
    assert_eq!((sizes, world.receiver.owed("good")), (vec![3, 1, 1, 1], 0));
    world.run_ms(7000);
    assert_eq!(world.shard.parked.keys().map(|(key, _)| key.as_str()).collect::<Vec<_>>(), ["bad"]);
}

#[test]
fn parked_keys_are_retried_for_ever_without_log_entries_and_at_once_on_request() {
    let mut world = with_parked_key();
    let entries = world.shard.entries;
    world.run_ms(1_700_000);
    let times = attempts(&world, "bad");
    let longest = times.windows(2).map(|two| two[1] - two[0]).max().unwrap();
    assert!((600..603).contains(&longest.as_secs()) && times.len() < 20, "{times:?}");
    assert_eq!((world.shard.entries, world.senders[0].released), (entries, None));

    world.receiver.mended = true;
    world.shard.retries += 1;
    world.run_ms(1500);
    assert_eq!((world.receiver.owed(""), world.shard.parked.len()), (0, 0));
}

#[test]
fn a_parked_key_flows_again_although_it_is_written_continuously() {
    let mut world = with_parked_key();
    // More than one page of parked changes.
    (0..700).for_each(|_| world.write(&["bad"]));
    world.run_ms(2000);
    assert_eq!(world.shard.parked.len(), 702);
    world.receiver.mended = true;
    world.shard.retries += 1;
    for step in 0..1000 {
        world.write(&["bad"]);
        world.run_ms(30);
        assert!(step < 800 || world.shard.parked.is_empty() && world.receiver.owed("") < 5, "step {step}");
    }
}

#[test]
fn a_round_reaches_the_keys_behind_one_that_stays_bad() {
    let mut world = World::new(1, 1);
    (0..600).for_each(|_| world.write(&["bad-a"]));
    world.write(&["bad-b"]);
    world.run_ms(100);
    world.write(&["good"]);
    world.run_ms(9000);
    assert_eq!(world.shard.parked.len(), 601);
    world.receiver.calls.clear();
    world.shard.retries += 1;
    world.run_ms(1500);
    let tried: BTreeSet<_> = world.receiver.calls.iter().map(|(_, keys)| keys[0].as_str()).collect();
    assert_eq!(tried, BTreeSet::from(["bad-a", "bad-b"]));
}

#[test]
fn a_gap_replaces_the_dropped_changes_and_is_announced_once() {
    let mut world = World::new(1, 1);
    world.receiver.outage = outages().into_iter().next();
    world.write_many("lost", 20);
    world.write_many("good", 20);
    world.run_ms(2000);
    world.overflow(20);
    world.run_ms(2000);
    world.receiver.outage = None;
    world.receiver.calls.clear();
    world.run_ms(15_000);
    assert_eq!((world.receiver.gaps, world.shard.gap, world.receiver.owed("")), (1, None, 0));
    assert!(world.receiver.calls.iter().flat_map(|(_, keys)| keys).all(|key| key.starts_with("good")));
}

#[derive(Clone, Debug)]
enum Step {
    Write(Vec<&'static str>),
    Run(u64),
    Crash(usize),
    Pause(usize, bool),
    NewRules(usize),
    Halt(usize),
    Outage(Option<usize>),
    Mend(bool),
    Retry,
    Overflow(usize),
    Replay(usize),
}

fn step(keys: Vec<&'static str>) -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => proptest::collection::vec(proptest::sample::select(keys), 1..3).prop_map(Step::Write),
        6 => (1..60_u64).prop_map(Step::Run),
        4 => (500..6000_u64).prop_map(Step::Run),
        1 => (0..2_usize).prop_map(Step::Crash),
        3 => (0..2_usize, any::<bool>()).prop_map(|(sender, paused)| Step::Pause(sender, paused)),
        1 => (0..6_usize).prop_map(|choice| if choice < 2 { Step::Halt(choice) } else { Step::NewRules(choice % 2) }),
        1 => proptest::option::of(0..3_usize).prop_map(Step::Outage),
        2 => any::<bool>().prop_map(Step::Mend),
        1 => Just(Step::Retry),
        1 => (1..4_usize).prop_map(Step::Overflow),
        2 => any::<usize>().prop_map(Step::Replay),
    ]
}

/// Replaces the senders that have released the reader, as a claim does.
fn claim(world: &mut World) {
    let released = world.senders.iter_mut().filter(|sender| sender.released.is_some());
    released.for_each(|sender| *sender = Sender::new(world.policy));
}

/// Takes the steps, then mends everything and expects the backlog to drain.
fn play(mut world: World, steps: Vec<Step>) {
    let mut halted = [false; 2];
    for step in steps {
        match step {
            Step::Write(keys) => world.write(&keys),
            Step::Run(ms) => world.run_ms(ms),
            Step::Crash(sender) => world.senders[sender] = Sender::new(world.policy),
            Step::Pause(sender, paused) => world.senders[sender].paused = paused,
            Step::NewRules(sender) => world.senders[sender].change_rules(None),
            Step::Halt(sender) => {
                halted[sender] = true;
                world.senders[sender].change_rules(Some("suspended"));
            }
            Step::Outage(kind) => world.receiver.outage = kind.map(|kind| outages()[kind].clone()),
            Step::Mend(mended) => world.receiver.mended = mended,
            Step::Retry => world.shard.retries += 1,
            Step::Overflow(changes) => world.overflow(changes),
            Step::Replay(choice) => world.replay(choice),
        }
        claim(&mut world);
    }
    (world.receiver.outage, world.receiver.mended) = (None, true);
    for (sender, halted) in world.senders.iter_mut().zip(halted) {
        sender.paused = false;
        if halted {
            sender.change_rules(None);
        }
    }
    let deadline = world.now + Duration::from_secs(700);
    while world.shard.cursor < world.shard.last() || !world.shard.parked.is_empty() || world.shard.gap.is_some() {
        assert!(world.now < deadline, "delivery is stuck");
        world.run_ms(1000);
        claim(&mut world);
    }
    assert_eq!(world.receiver.owed(""), 0);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn two_senders_that_crash_at_any_point_tell_everything_in_order(
        steps in proptest::collection::vec(
            step(vec!["good-1", "good-2", "good-3", "bad-1", "bad-2", "slow", "skip"]),
            1..100,
        ),
        batch in 1..4_usize,
    ) {
        play(World::new(2, batch), steps);
    }

    #[test]
    fn two_senders_that_crash_at_any_point_replicate_everything(
        steps in proptest::collection::vec(
            step(vec!["good-1", "good-2", "huge", "bad-huge", "bad", "slow", "sealed", "gone", "skip"]),
            1..100,
        ),
    ) {
        play(World::replicating(2), steps);
    }
}
