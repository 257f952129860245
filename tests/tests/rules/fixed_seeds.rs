//! Simulations with fixed seeds, each of which is known to reach a certain situation.

use std::path::Path;

use crate::sim::sim;

fn trace(dir: &Path, name: &str, seed: &str) -> String {
    let path = dir.join(name);
    let (sound, text) = sim(&["mixed", "--seed", seed, "--safety", "2", "--trace", &path.display().to_string()]);
    assert!(sound, "{text}");
    std::fs::read_to_string(path).expect("a trace was written")
}

/// Without this, no seed of any other test means anything.
#[test]
fn the_same_seed_gives_the_same_trace_in_every_process() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (first, again) = (trace(dir.path(), "first", "7"), trace(dir.path(), "again", "7"));
    let differs = first.lines().zip(again.lines()).find(|(a, b)| a != b);
    assert!(first == again, "two processes of one seed differ, first in {differs:?}");
    assert!(first.lines().count() > 100, "a trace of nothing");
    assert!(trace(dir.path(), "other", "8") != first, "the seed changes nothing");
}

#[test]
fn a_clock_that_is_behind_while_a_node_is_down_shortens_no_lock() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("trace");
    let (sound, text) = sim(&["clocks", "--seed", "9", "--safety", "3", "--trace", &path.display().to_string()]);
    assert!(sound, "{text}");
    let trace = std::fs::read_to_string(path).expect("a trace was written");
    assert!(trace.contains("is -31536000000 ms off after a power cut"));
}

#[test]
fn a_migration_under_faults_loses_nothing_and_reads_through_the_cache() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("trace");
    let (sound, text) = sim(&["migrate", "--seed", "2", "--safety", "3", "--trace", &path.display().to_string()]);
    assert!(sound, "{text}");
    let trace = std::fs::read_to_string(path).expect("a trace was written");
    assert!(trace.contains("simulated is finished") && trace.contains("histories is finished"));
    assert!(trace.contains("the cache tier had ") && !trace.contains("the cache tier had 0 hits"));
}

/// A run only passes if it has had a parked change, a gap or a refused write, depending on its seed.
#[test]
fn events_arrive_in_order_under_faults_or_a_gap_is_announced() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let run = |seed: &str, limit: &str| {
        let path = dir.path().join(seed);
        let (sound, text) = sim(&["feed", "--seed", seed, "--safety", "3", "--trace", &path.display().to_string()]);
        assert!(sound, "{text}");
        let trace = std::fs::read_to_string(path).expect("a trace was written");
        assert!(trace.contains(&format!("the feed ({limit}) had ")), "seed {seed} has no summary of its feed");
    };
    std::thread::scope(|scope| {
        for (seed, limit) in [("1", "Ample"), ("2", "Overflows"), ("4", "Strict")] {
            scope.spawn(move || run(seed, limit));
        }
    });
}

/// Three consecutive seeds have a forced promotion, a restore or salvage, and a planned switch.
#[test]
fn a_standby_follows_through_switches_and_the_same_seed_repeats_them() {
    let run = |seed: &str| {
        let (sound, text) = sim(&["sites", "--seed", seed, "--safety", "2"]);
        assert!(sound, "{text}");
        text
    };
    let [forced, recovered, planned] = ["1", "2", "3"].map(run);
    assert!(forced.contains(" 1 forced promotions"), "{forced}");
    assert!(recovered.contains(" 1 recoveries"), "{recovered}");
    assert!(planned.contains(" planned switches") && !planned.contains(" 0 planned switches"), "{planned}");
    for nothing in [" 0 faults", " 0 disturbed requests", " 0 splits"] {
        assert!([&forced, &recovered, &planned].iter().any(|text| !text.contains(nothing)), "every run has{nothing}");
    }
    // The output has a digest of the trace.
    assert_eq!(run("1"), forced);
}

#[test]
fn access_follows_a_whole_site_through_a_forced_promotion() {
    let (sound, text) = sim(&["sites", "--seed", "5", "--safety", "2"]);
    assert!(sound, "{text}");
    for nothing in [" 0 forced promotions", " 0 changes of settings", " 0 disturbed requests"] {
        assert!(!text.contains(nothing), "{text}");
    }
}

/// In this seed a drain is refused because of the zones, and another is accepted.
#[test]
fn shards_get_homes_in_other_zones_and_on_disks_with_room() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("trace");
    let (sound, text) = sim(&["zones", "--seed", "4", "--safety", "1", "--trace", &path.display().to_string()]);
    assert!(sound, "{text}");
    let trace = std::fs::read_to_string(path).expect("a trace was written");
    assert!(trace.contains("safely: accepted") && trace.contains("safely: refused"), "a kind of drain is missing");
}

/// This seed turns coding on, off and on again, moves the shard, and turns coding off for good.
#[test]
fn blobs_are_coded_moved_and_decoded_again() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("trace");
    let (sound, text) = sim(&["recode", "--seed", "6", "--safety", "1", "--trace", &path.display().to_string()]);
    assert!(sound, "{text}");
    assert!(text.contains(" blobs coded") && !text.contains(" 0 blobs coded"), "{text}");
    for path in [" stored as fragments in the PUT", " fallbacks", " coded in the background"] {
        assert!(text.contains(path) && !text.contains(&format!(" 0{path}")), "{text}");
    }
    let trace = std::fs::read_to_string(path).expect("a trace was written");
    assert_eq!(trace.matches("has no seats").count(), 2, "the shard gives up its seats after each `off`");
    assert!(trace.contains("FewerVoters"), "no removal was refused");
    assert!(trace.contains("the status names it as lost"), "no object was lost at the end");
}

#[test]
fn nothing_is_lost_with_the_log_segments_of_running_or_stopped_nodes() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("trace");
    for (seed, event) in [("1", "The log was saved"), ("2", "restarts without")] {
        let (sound, text) = sim(&["cleanup", "--seed", seed, "--safety", "1", "--trace", &path.display().to_string()]);
        assert!(sound, "{text}");
        assert!(
            std::fs::read_to_string(&path).expect("a trace was written").contains(event),
            "the trace lacks `{event}`"
        );
    }
}

/// This seed loses an object unless the voters that stay read their files.
#[test]
fn nodes_are_removed_while_files_vanish_and_rot() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("trace");
    let (sound, text) = sim(&["decay", "--seed", "1", "--safety", "5", "--trace", &path.display().to_string()]);
    assert!(sound, "{text}");

    let trace = std::fs::read_to_string(path).expect("a trace was written");
    for event in ["is Vanished on all disks but", "is BitFlipped on all disks but", "its disk is destroyed"] {
        assert!(trace.contains(event), "the trace lacks `{event}`");
    }
}

#[test]
#[ignore = "long: `make suite NAME=long-surge` runs it"]
fn shards_split_at_once_beside_faults_a_drain_coding_a_feed_and_a_backup() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("trace");
    let (sound, text) = sim(&["surge", "--seed", "1", "--safety", "4", "--trace", &path.display().to_string()]);
    assert!(sound, "{text}");
    assert!(!text.contains(" 0 faults") && !text.contains(" 0 blobs coded"), "{text}");

    let trace = std::fs::read_to_string(path).expect("a trace was written");
    for event in ["splits are under way at once", "its disk is destroyed", "the feed (Ample) had ", "backup: "] {
        assert!(trace.contains(event), "the trace lacks `{event}`");
    }
}

#[test]
fn each_turn_begins_with_the_next_scenario() {
    // The budget ends in the first run.
    let first = |turn| sim(&["power,kill", "--turn", turn, "--safety", "1", "--budget", "1"]).1;
    assert!(first("1").starts_with("kill seed 1 ") && first("2").starts_with("power seed 1 "));
}
