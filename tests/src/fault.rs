//! Reports whether a fault was injected, was unavailable on this machine, or is unconfirmed. `prove` parses these
//! lines, and fails a run that lacks a required fault.

use std::fmt;
use std::fs::File;
use std::io::Write;

use crate::failure::Failure;
use crate::skip::{Need, skip};

/// Begins every line about a fault.
pub const MARK: &str = "FAULT ";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The fault was injected, with this evidence.
    Installed(String),
    /// The fault is unavailable on this machine, for this reason.
    Skipped(String),
    /// The fault was requested, but there is no evidence of it.
    Indeterminate(String),
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Installed(evidence) => write!(f, "installed: {evidence}"),
            Self::Skipped(reason) => write!(f, "skipped: {reason}"),
            Self::Indeterminate(reason) => write!(f, "indeterminate: {reason}"),
        }
    }
}

/// Prints a fault. The test runner hides the output of tests that pass, so this also appends the test's name and the
/// kinds to the file that `TEST_FAULT_LOG` names.
fn report(kinds: &str, what: &str, outcome: &Outcome) {
    println!("{MARK}{kinds} | {what} | {outcome}");

    let Some(path) = std::env::var_os("TEST_FAULT_LOG") else { return };
    let line = format!("{} | {kinds}\n", std::thread::current().name().unwrap_or_default());
    let mut log = File::options().append(true).open(path).expect("the fault log exists");
    log.write_all(line.as_bytes()).expect("the fault is logged");
}

/// Reports the outcome of a fault. `kinds` has comma-separated names, as `prove::real::SUITES` requires them.
///
/// # Errors
/// If nobody can tell whether it was there: then nothing else about the run counts.
#[track_caller]
pub fn state(kinds: &str, what: &str, outcome: &Outcome) -> Result<(), Failure> {
    report(kinds, what, outcome);
    match outcome {
        Outcome::Indeterminate(reason) => {
            Err(Failure::harness(format!("{what}: it cannot be told whether it was there: {reason}")))
        }
        Outcome::Installed(_) | Outcome::Skipped(_) => Ok(()),
    }
}

/// Reports a fault as injected if it was counted at least once.
#[track_caller]
pub fn counted(kinds: &str, what: &str, times: u64, unit: &str) -> Result<(), Failure> {
    let outcome = match times {
        0 => Outcome::Indeterminate(format!("no {unit}")),
        times => Outcome::Installed(format!("{times} {unit}")),
    };
    state(kinds, what, &outcome)
}

/// A fault that could not be installed because `need` failed: a [`skip`], and no pass for `prove`.
#[track_caller]
pub fn skipped(need: Need, kinds: &str, what: &str, reason: &dyn fmt::Display) {
    report(kinds, what, &Outcome::Skipped(reason.to_string()));
    skip(need, what, reason);
}
