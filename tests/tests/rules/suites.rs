//! `.ci/suite` selects suites by the turn alone, and reports every failure and skip.

use std::fs;
use std::process::Command;

use crate::skips::root;

/// The last row must count although it has no newline.
const TABLE: &str = "\
first   | always  | 0:01 | | passes with a gap | echo SKIPPED one case
even    | 0       | 0:01 | | is skipped        | sh -c 'echo no cluster; exit 3'
odd     | 1       | 0:01 | | fails             | false
third   | 2       | 0:09 | | sees its seeds    | test $SIM_TURN/$PROPTEST_RNG_SEED = 5/5
last    | always  | 0:01 | | passes            | true
release | release | 0:01 | | passes            | true";

struct Run {
    status: Option<i32>,
    /// The rows of the final table, without their durations.
    results: Vec<String>,
    output: String,
}

fn run(name: &str, turn: u32) -> Run {
    run_table(TABLE, name, turn)
}

fn run_table(rows: &str, name: &str, turn: u32) -> Run {
    let folder = tempfile::tempdir().unwrap();
    let table = folder.path().join("table");
    fs::write(&table, rows).unwrap();

    let mut command = Command::new(root().join(".ci/suite"));
    command.arg(name).env("SUITES", table).envs(["SIM_TURN", "PROPTEST_RNG_SEED"].map(|name| (name, turn.to_string())));
    let done = command.env("CARGO_TARGET_DIR", folder.path()).env("TOOLS", folder.path()).output().unwrap();

    let output = String::from_utf8(done.stdout).unwrap();
    let rows = output.lines().skip_while(|line| !line.starts_with("suite ")).skip(1);
    let rows = rows.take_while(|line| line.starts_with(char::is_lowercase));
    let results =
        rows.map(|row| row.split_whitespace().filter(|word| !word.contains(':')).collect::<Vec<_>>().join(" "));
    Run { status: done.status.code(), results: results.collect(), output }
}

#[test]
fn ci_lists_what_it_skipped_and_how_to_repeat_it() {
    let run = run("ci", 3);

    assert_eq!(run.status, Some(0));
    assert_eq!(run.results, ["first passed", "even skipped", "last passed"]);
    let ending = "Skipped in first: one case\nSkipped even: no cluster\n\
                  To repeat this run: make suite NAME='ci' SIM_TURN=3\n";
    assert!(run.output.ends_with(ending), "{}", run.output);
}

#[test]
fn ci_stops_at_a_failure() {
    let run = run("ci", 4);

    assert_eq!(run.status, Some(1));
    assert_eq!(run.results, ["first passed", "odd FAILED", "last not run"]);
}

#[test]
fn all_runs_every_suite_despite_a_failure() {
    let run = run("all", 5);

    assert_eq!(run.status, Some(1));
    assert_eq!(
        run.results,
        ["first passed", "even skipped", "odd FAILED", "third passed", "last passed", "release passed"]
    );
}

#[test]
fn all_fails_if_a_suite_is_skipped() {
    let run = run_table(&TABLE.replace("| false", "| true").replace("echo SKIPPED one case", "true"), "all", 5);

    assert_eq!(run.status, Some(3), "{}", run.output);
    assert_eq!(run.results.last().unwrap(), "release passed");
}

#[test]
fn all_fails_if_a_suite_leaves_out_a_part() {
    let table = TABLE.replace("| false", "| true").replace("exit 3", "exit 0");
    let run = run_table(&table, "all", 5);

    assert_eq!(run.status, Some(3), "{}", run.output);
    assert!(run.output.contains("Skipped in first: one case"), "{}", run.output);
    assert_eq!(run_table(&table.replace("echo SKIPPED one case", "true"), "all", 5).status, Some(0));
}

#[test]
fn a_named_suite_that_does_not_run_is_no_success() {
    assert_eq!(run("even", 0).status, Some(3));
    assert_eq!(run("unknown", 0).status, Some(2));
}

/// Runs `make turn` in a small clone, and returns whether it succeeded and the number that it left.
fn make_turn(turn: u32) -> (bool, u32) {
    let clone = tempfile::tempdir().unwrap();
    let mut copy = Command::new("cp");
    copy.args(["--parents", "Makefile", ".ci/suite", ".ci/mirror.py"]).arg(clone.path());
    assert!(copy.current_dir(root()).status().unwrap().success());
    fs::write(clone.path().join(".ci/suites"), TABLE).unwrap();
    fs::write(clone.path().join(".ci/turn"), format!("{turn}\n")).unwrap();

    let mirror = tempfile::tempdir().unwrap();
    let mut make = Command::new("make");
    make.args(["turn", "ARGS=--list"]).env("CI_DIR", mirror.path()).env_remove("MAKEFLAGS");
    let done = make.current_dir(clone.path()).output().unwrap();

    let number = fs::read_to_string(clone.path().join(".ci/turn")).unwrap();
    (done.status.success(), number.trim().parse().unwrap())
}

#[test]
fn the_turn_advances_only_if_the_whole_next_slice_passes() {
    assert_eq!(make_turn(2), (false, 2), "the next slice is skipped");
    assert_eq!(make_turn(3), (false, 3), "the next slice fails");
    assert_eq!(make_turn(4), (true, 5));
}
