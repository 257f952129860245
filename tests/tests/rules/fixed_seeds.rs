//! Simulations with fixed seeds, each of which is known to reach a certain situation.

use crate::sim::sim;

/// Runs a preset with further words, which must pass. Returns its output, followed by its trace.
fn traced(preset: &str, words: &str) -> String {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("trace");
    let (sound, text) = sim(&[preset, "--with", words, "--trace", &path.display().to_string()]);
    assert!(sound, "{text}");
    text + &std::fs::read_to_string(path).expect("a trace was written")
}

/// Checks that a run passes, has each of the events, and has counted none of the figures as 0.
fn reaches(preset: &str, words: &str, events: &[&str], figures: &[&str]) {
    let trace = traced(preset, words);
    let summary = trace.lines().next().expect("a run prints its figures");
    for event in events {
        assert!(trace.contains(event), "the trace of {preset} {words} lacks `{event}`");
    }
    for figure in figures {
        assert!(summary.contains(figure) && !summary.contains(&format!(" 0 {figure}")), "no {figure}: {summary}");
    }
}

/// Without this, no seed of any other test means anything.
#[test]
fn the_same_seed_gives_the_same_trace_in_every_process() {
    for (preset, words) in [("mixed", "seed=7 safety=2"), ("sites", "seed=1 safety=1"), ("swarm", "seed=3 safety=1")] {
        let (first, again) = (traced(preset, words), traced(preset, words));
        let differs = first.lines().zip(again.lines()).find(|(a, b)| a != b);
        assert!(first == again, "two processes of one seed differ, first in {differs:?}");
        assert!(first.lines().count() > 50, "a trace of nothing");
    }

    let digest = |words| traced("calm", words).split_once(" trace ").expect("a run has a digest").1[..16].to_owned();
    assert_ne!(digest("seed=7 safety=0"), digest("seed=8 safety=0"), "the seed changes nothing");
}

#[test]
fn the_plans_that_have_found_faults_pass() {
    for plan in include_str!("plans.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        reaches(plan, "", &[], &["faults"]);
    }
}

#[test]
fn a_failing_plan_is_shrunk_to_the_faults_that_matter() {
    let plan = "seed=1 safety=1 clients=1 pause weather embedded";
    let (sound, text) = sim(&[plan, "--planted", "blob-unsynced", "--shrink"]);
    let shrunk = text.lines().find(|line| line.starts_with("seed=")).unwrap_or_default();
    assert!(sound && !shrunk.is_empty(), "{text}");
    assert!(["pause", "weather", "embedded"].iter().all(|word| !shrunk.contains(word)), "{text}");
}

#[test]
fn a_clock_that_is_behind_while_a_node_is_down_shortens_no_lock() {
    reaches("clocks", "seed=1 safety=3 clients=1", &["is -31536000000 ms off after a power cut"], &[]);
}

#[test]
fn a_migration_under_faults_loses_nothing_and_reads_through_the_cache() {
    let trace = traced("migrate", "seed=2 safety=3");
    assert!(trace.contains("simulated is finished") && trace.contains("histories is finished"));
    assert!(trace.contains("the cache tier had ") && !trace.contains("the cache tier had 0 hits"));
}

/// A run only passes if it has had a parked change, a gap or a refused write, depending on its limit.
#[test]
fn events_arrive_in_order_under_faults_or_a_gap_is_announced() {
    std::thread::scope(|scope| {
        for (word, limit) in [("", "Ample"), ("feed-overflow", "Overflows"), ("feed-strict", "Strict")] {
            let words = format!("safety=3 no-erasure no-feed-overflow no-feed-strict {word}");
            scope.spawn(move || reaches("feed", &words, &[&format!("the feed ({limit}) had ")], &[]));
        }
    });
}

#[test]
fn a_standby_follows_through_switches_promotions_and_recoveries() {
    for (word, figure) in [
        ("", "planned switches"),
        ("site-force", "forced promotions"),
        ("site-recovery", "recoveries"),
        ("whole-site", "changes of settings"),
    ] {
        let words = format!("safety=3 nodes=1 no-site-force no-site-recovery no-whole-site {word}");
        reaches("sites", &words, &[], &[figure, "faults", "disturbed requests"]);
    }
}

/// In this seed a drain is refused because of the zones, and another is accepted.
#[test]
fn shards_get_homes_in_other_zones_and_on_disks_with_room() {
    reaches("zones", "seed=6 safety=1", &["safely: accepted", "safely: refused"], &[]);
}

/// This seed turns coding on, off and on again, moves the shard, and turns coding off for good.
#[test]
fn blobs_are_coded_moved_and_decoded_again() {
    // The run itself fails unless blobs have taken every path.
    let trace = traced("recode", "seed=6 safety=1");
    assert_eq!(trace.matches("has no seats").count(), 2, "the shard gives up its seats after each `off`");
    assert!(trace.contains("FewerVoters"), "no removal was refused");
    assert!(trace.contains("the status names it as lost"), "no object was lost at the end");
}

#[test]
fn nothing_is_lost_with_the_log_segments_of_running_or_stopped_nodes() {
    reaches("cleanup", "seed=1 safety=8 clients=1 no-@outages", &["The log was saved", "restarts without"], &[]);
}

#[test]
fn nodes_are_removed_while_files_vanish_and_rot() {
    reaches("decay", "seed=1 safety=5", &["is Vanished on", "is Hidden on", "its disk is destroyed"], &[]);
}

#[test]
fn a_backup_of_encrypted_and_locked_objects_is_restored_after_days_have_passed() {
    let plan = "seed=1 safety=4 clients=1 tick-ms=4 embedded encryption locks tenants backup leap kill";
    reaches(plan, "", &["minutes pass", "the restored objects are read"], &[]);
}

#[test]
#[ignore = "long: `make suite NAME=long-surge` runs it"]
fn shards_split_at_once_beside_faults_a_drain_coding_a_feed_and_a_backup() {
    let events = ["splits are under way at once", "its disk is destroyed", "the feed (Ample) had ", "backup: "];
    reaches("surge", "seed=1 safety=4", &events, &["faults", "fragments written"]);
}

#[test]
fn each_turn_begins_with_the_next_preset() {
    // The budget ends in the first run.
    let first = |turn| sim(&["power,kill", "--turn", turn, "--safety", "1", "--budget", "0"]).1;
    assert!(first("1").starts_with("kill seed 1 ") && first("2").starts_with("power seed 1 "));
}
