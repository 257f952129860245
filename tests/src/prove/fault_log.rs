//! Checks that a run of the end-to-end tests has reported every kind of fault that their suites require.

use std::path::Path;

use super::HarnessError;
use super::real::{SUITES, Suite};

/// Whether the log has the faults of all ordinary tests, or else those of the long tests in `long_module`. Prints the
/// missing ones.
pub fn check(path: &Path, long_module: Option<&str>) -> Result<bool, HarnessError> {
    let unreadable = |source| HarnessError::File { path: path.display().to_string(), source };
    let log = std::fs::read_to_string(path).map_err(unreadable)?;

    let mut is_complete = true;
    for suite in SUITES.iter().filter(|suite| long_module.is_none_or(|module| module == suite.module)) {
        let required = if long_module.is_some() { suite.long_kinds } else { suite.kinds };
        for kind in unreported(&log, suite, required) {
            println!("FAILED: no test of {}:: has injected the fault {kind}", suite.module);
            is_complete = false;
        }
    }
    Ok(is_complete)
}

/// The kinds among `required` that no test of `suite` has written to the log of [`crate::fault`].
///
/// A skipped fault counts as reported, because [`crate::skip`] lists it and decides whether it fails the run.
fn unreported(log: &str, suite: &Suite, required: &[&'static str]) -> Vec<&'static str> {
    let prefix = format!("{}::", suite.module);
    let lines = log.lines().filter(|line| line.starts_with(&prefix));
    let lists = lines.filter_map(|line| line.split(" | ").nth(1));
    let reported: Vec<&str> = lists.flat_map(|kinds| kinds.split(", ")).collect();

    required.iter().copied().filter(|kind| !reported.contains(kind)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_tests_of_a_suite_report_its_faults() {
        let suite = SUITES.iter().find(|suite| suite.module == "disk").unwrap();
        let log = "disk::a | blob-rot, log-rot\ndisks::b | disk-full\n";

        assert_eq!(unreported(log, suite, suite.kinds), ["disk-full"]);
        assert_eq!(unreported("", suite, suite.kinds), suite.kinds);
    }
}
