//! `.ci/suite` selects suites by the turn alone, and reports every failure and skip.

use std::fs;
use std::process::Command;

use crate::skips::root;

const TABLE: &str = "\
first   | always  | 1 | | passes with a gap | echo SKIPPED one case
even    | turn    | 1 | | is skipped        | sh -c 'echo no cluster; exit 3'
odd     | turn    | 1 | | fails             | false
last    | always  | 1 | | passes            | true
release | release | 1 | | passes            | true
";

struct Run {
    status: Option<i32>,
    /// The rows of the final table, without their durations.
    results: Vec<String>,
    output: String,
}

fn run(name: &str, turn: u32) -> Run {
    let folder = tempfile::tempdir().unwrap();
    let table = folder.path().join("table");
    fs::write(&table, TABLE).unwrap();

    let mut command = Command::new(root().join(".ci/suite"));
    command.arg(name).env("SUITES", table).env("SIM_TURN", turn.to_string());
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
    let run = run("ci", 4);

    assert_eq!(run.status, Some(0));
    assert_eq!(run.results, ["first passed", "even skipped", "last passed"]);
    let ending = "Skipped in first: one case\nSkipped even: no cluster\n\
                  To repeat this run: make suite NAME='ci' SIM_TURN=4\n";
    assert!(run.output.ends_with(ending), "{}", run.output);
}

#[test]
fn ci_stops_at_a_failure() {
    let run = run("ci", 5);

    assert_eq!(run.status, Some(1));
    assert_eq!(run.results, ["first passed", "odd FAILED", "last not run"]);
}

#[test]
fn all_runs_every_suite_despite_a_failure() {
    let run = run("all", 0);

    assert_eq!(run.status, Some(1));
    assert_eq!(run.results, ["first passed", "even skipped", "odd FAILED", "last passed", "release passed"]);
}

#[test]
fn a_named_suite_that_does_not_run_is_no_success() {
    assert_eq!(run("even", 0).status, Some(3));
    assert_eq!(run("unknown", 0).status, Some(2));
}
