//! The long test suite, which runs all reliability tests and records their results and confidence bounds.
//!
//! [`seeds`] and [`search`] (simulated clusters), [`planted_bugs`] (planted bugs, each of which must be found), [`real`] (processes
//! and file systems), [`ledger`] (what was run already), [`page`] (the table in `docs/results/reliability.md`). The
//! fuzz targets have their own runner in `fuzz/src/search.rs`.

use std::fmt;
use std::process::{Command, Output};

pub mod fault_log;
pub mod ledger;
pub mod page;
pub mod planted_bugs;
pub mod real;
pub mod search;
pub mod seeds;
pub mod soak;

/// An error that is neither a pass nor a failure of the product.
#[derive(Debug, thiserror::Error)]
pub enum HarnessError {
    /// A test program failed to start.
    #[error("failed to run {program}: {source}")]
    Program { program: String, source: std::io::Error },
    /// There is no program to test.
    #[error(transparent)]
    Binary(#[from] crate::cluster::binary::NoBinary),
    /// A file of the harness could not be read or written.
    #[error("{path}: {source}")]
    File { path: String, source: std::io::Error },
    /// The page lacks the markers for the results.
    #[error("{0} lacks the markers that enclose the generated results")]
    Markers(String),
    /// The fuzz binary is missing.
    #[error("no fuzz binary was given: `.ci/fuzz build` builds one and prints its path")]
    NoFuzzProgram,
    /// The fuzz targets could not be run.
    #[error("{0}")]
    Fuzz(Box<dyn std::error::Error + Send + Sync>),
    /// Two runs with the same seed differed.
    #[error("the simulator is not deterministic: two runs with the same seed differ")]
    NotDeterministic,
    /// Only a plan that fails can be shrunk.
    #[error("the plan '{0}' passes")]
    Passes(String),
    /// A run printed no results.
    #[error("no results in this output: {0}")]
    NoFigures(String),
}

/// The upper bound on the failure rate at 95 % confidence, given `failed` of `of` independent runs. With no failures,
/// this is the rule of three.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bound {
    pub failed: u64,
    pub of: u64,
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.failed, self.of) {
            (_, 0) => f.write_str("not measured"),
            (0, of) => write!(f, "0 of {of} (at most {:.1e})", 3.0 / of as f64),
            (failed, of) => write!(f, "**{failed}** of {of}"),
        }
    }
}

/// Runs a program to completion.
fn output(command: &mut Command) -> Result<Output, HarnessError> {
    let program = command.get_program().to_string_lossy().into_owned();
    command.output().map_err(|source| HarnessError::Program { program, source })
}

/// Standard output followed by standard error.
fn text(output: &Output) -> String {
    let bytes = [&output.stdout[..], &output.stderr[..]].concat();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// CPU seconds of all processes that this one has waited for: `cutime` and `cstime` of proc(5), in hundredths.
fn cpu_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields: Vec<&str> = stat.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace().collect();
    let ticks = |at: usize| fields.get(at).and_then(|field| field.parse::<f64>().ok()).unwrap_or(0.0);
    (ticks(13) + ticks(14)) / 100.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_failures_have_a_bound_and_failures_stand_out() {
        assert_eq!(Bound { failed: 0, of: 3000 }.to_string(), "0 of 3000 (at most 1.0e-3)");
        assert_eq!(Bound { failed: 2, of: 9 }.to_string(), "**2** of 9");
        assert_eq!(Bound { failed: 0, of: 0 }.to_string(), "not measured");
    }
}
