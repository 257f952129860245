//! Runs end-to-end tests on real processes and file systems for many rounds, and collects their results.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::process::Command;

use super::{HarnessError, output, text};
use crate::cluster::binary;
use crate::failure::HARNESS;
use crate::fault;

/// A module of the end-to-end tests that installs faults.
#[derive(Clone, Copy, Debug)]
pub struct Suite {
    /// A description of the suite.
    pub what: &'static str,
    /// Its module in `tests/tests/e2e`.
    pub module: &'static str,
    /// The kinds of fault that the suite's ordinary tests must install.
    pub kinds: &'static [&'static str],
    /// The further kinds that its long tests, which have the attribute `ignore`, must install.
    pub long_kinds: &'static [&'static str],
    /// The suite's rounds per requested round.
    pub scale: f64,
    /// Whether the suite runs each test once, so that more rounds only increase its size.
    pub once: bool,
    /// Whether its servers use this program's build profile, for suites that reread all data repeatedly.
    pub optimized: bool,
}

const fn suite(what: &'static str, module: &'static str, kinds: &'static [&'static str]) -> Suite {
    Suite { what, module, kinds, long_kinds: &[], scale: 1.0, once: false, optimized: false }
}

const fn once(what: &'static str, module: &'static str, kinds: &'static [&'static str]) -> Suite {
    Suite { once: true, ..suite(what, module, kinds) }
}

pub const SUITES: [Suite; 20] = [
    suite("kills and pauses", "faults", &["leader-kill", "follower-kill", "pause", "cluster-kill"]),
    Suite {
        scale: 0.5,
        ..suite(
            "partitions, slow and reset connections",
            "network",
            &["partition", "one-way-partition", "gateway-partition", "lossy-network", "silent-peer", "duplicate"],
        )
    },
    suite(
        "packet loss and link failures",
        "packets",
        &["partition", "one-way-partition", "lossy-network", "silent-peer"],
    ),
    suite("power cuts on real file systems", "power", &["power-cut", "cluster-power-cut"]),
    Suite { optimized: true, ..suite("crash images at any flush", "images", &["crash-image"]) },
    Suite {
        scale: 0.5,
        long_kinds: &["index-rot"],
        ..suite("full disks and bit rot", "disk", &["disk-full", "blob-rot", "log-rot"])
    },
    suite(
        "failing and slow system calls",
        "syscalls",
        &["mid-write-kill", "sync-error", "read-error", "slow-disk", "hostile-key"],
    ),
    suite("clock jumps and low memory", "hosts", &["clock-jump", "clock-offset", "low-resources"]),
    Suite {
        long_kinds: &["client-disconnect", "slow-client"],
        ..suite("failing and slow clients or gateways", "clients", &["gateway-kill"])
    },
    once("membership changes", "members", &["disk-loss", "membership"]),
    Suite { scale: 0.5, ..suite("drains, removals and splits", "decommission", &["membership", "split"]) },
    Suite {
        scale: 0.5,
        long_kinds: &["power-cut", "cluster-power-cut"],
        ..suite("erasure coding", "erasure", &["disk-loss", "blob-rot", "membership"])
    },
    Suite {
        scale: 0.5,
        long_kinds: &["disk-loss", "power-cut"],
        ..suite("machines with several disks", "machines", &[])
    },
    Suite {
        scale: 0.5,
        long_kinds: &["leader-kill", "cluster-kill", "partition"],
        ..suite("replication to a second site", "replication", &[])
    },
    once("scrub and repair", "scrub", &["blob-rot"]),
    once("fault injection API", "fault_api", &["slow-disk", "partition"]),
    Suite { long_kinds: &["low-resources", "slow-client"], ..once("thousands of connections", "crowd", &[]) },
    once("Redis data loss", "redis", &["redis"]),
    once("bucket notifications", "events", &["leader-kill", "gateway-kill", "split"]),
    Suite { long_kinds: &["mixed-versions"], ..once("mixed versions", "upgrade", &[]) },
];

/// Whether the tests of a suite passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Passed,
    /// At least one test failed.
    Failed,
    /// The harness failed, which is neither a pass nor a failure.
    HarnessError,
}

/// How often a fault was injected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Installed {
    /// The number of reports.
    pub times: u64,
    /// The sum of the reported counts.
    pub counted: u64,
    /// The unit of the counts, or the evidence if it is not a number.
    pub unit: String,
}

impl Installed {
    fn add(&mut self, evidence: &str) {
        let numbered = evidence.split_once(' ').and_then(|(count, unit)| Some((count.parse::<u64>().ok()?, unit)));
        let (count, unit) = numbered.unwrap_or((0, evidence));
        self.times += 1;
        self.counted += count;
        unit.clone_into(&mut self.unit);
    }
}

impl fmt::Display for Installed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.times > 1 {
            write!(f, "{} times, ", self.times)?;
        }
        match self.counted {
            0 => f.write_str(&self.unit),
            count => write!(f, "{count} {}", self.unit),
        }
    }
}

/// The result of a suite.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub suite: Suite,
    pub rounds: u64,
    pub status: Status,
    /// The faults that were injected.
    pub installed: BTreeMap<String, Installed>,
    /// The kinds of the installed faults.
    pub kinds: BTreeSet<String>,
    /// The faults that were not injected, and so were not tested.
    pub missing: Vec<String>,
    /// Acknowledged writes that were read again.
    pub acknowledged: u64,
    /// Lines with measurements.
    pub figures: Vec<String>,
}

impl Outcome {
    /// Whether the suite passed with all its faults injected.
    pub fn proven(&self) -> bool {
        self.status == Status::Passed && self.missing.is_empty() && self.absent().is_empty()
    }

    /// The required kinds of fault that no test reported as installed.
    pub fn absent(&self) -> Vec<&'static str> {
        let required = self.suite.kinds.iter().chain(self.suite.long_kinds);
        required.copied().filter(|kind| !self.kinds.contains(*kind)).collect()
    }
}

/// Runs the suites of these modules, or all of them, and reports the results so far after each.
pub fn run(
    rounds: u64,
    modules: &[String],
    mut show: impl FnMut(&[Outcome]) -> Result<(), HarnessError>,
) -> Result<Vec<Outcome>, HarnessError> {
    let wanted = |suite: &Suite| modules.is_empty() || modules.iter().any(|module| module == suite.module);
    let mut outcomes = Vec::new();
    for suite in SUITES.into_iter().filter(wanted) {
        outcomes.push(one(suite, rounds)?);
        show(&outcomes)?;
    }
    Ok(outcomes)
}

fn one(suite: Suite, rounds: u64) -> Result<Outcome, HarnessError> {
    let rounds = ((rounds as f64 * suite.scale) as u64).max(1);
    let mut command = Command::new("cargo");
    command.args(["test", "--workspace", "--locked"]);
    // Use this program's build profile, so that nothing is built twice.
    if cfg!(feature = "planted-faults") {
        command.args(["--features", "holdfast-tests/planted-faults"]);
    }
    let tests = format!("{}::", suite.module);
    command.args(["--test", "e2e", "--", &tests, "--include-ignored", "--nocapture", "--test-threads", "1"]);
    command.env("TEST_ROUNDS", rounds.to_string());
    if suite.optimized {
        command.env("TEST_BINARY", binary::find()?);
    }
    let done = output(&mut command)?;
    let said = text(&done);
    if !said.contains("test result:") {
        return Err(HarnessError::NoFigures(said));
    }
    let outcome = read(suite, if suite.once { 1 } else { rounds }, done.status.success(), &said);
    println!("{}: {:?}, {} acknowledged writes", suite.what, outcome.status, outcome.acknowledged);
    // The page shows only the gaps.
    outcome.installed.iter().for_each(|(fault, times)| println!("  {fault}: {times}"));
    outcome.figures.iter().for_each(|figure| println!("  {figure}"));
    if outcome.status != Status::Passed {
        println!("{said}");
    }
    Ok(outcome)
}

fn read(suite: Suite, rounds: u64, passed: bool, said: &str) -> Outcome {
    let after = |line: &str, mark: &str| line.find(mark).map(|at| line[at + mark.len()..].to_owned());
    let (mut installed, mut there, mut missing) = (BTreeMap::new(), BTreeSet::new(), Vec::new());
    for fault in said.lines().filter_map(|line| after(line, fault::MARK)) {
        let parts: Vec<&str> = fault.splitn(3, " | ").collect();
        match parts[..] {
            [kinds, what, outcome] => match outcome.strip_prefix("installed: ") {
                Some(evidence) => {
                    there.extend(kinds.split(", ").map(str::to_owned));
                    installed.entry(format!("{what} ({kinds})")).or_insert_with(Installed::default).add(evidence)
                }
                None => missing.push(fault),
            },
            _ => missing.push(fault),
        }
    }
    missing.sort();
    missing.dedup();
    let gaps = said.lines().filter(|line| line.contains(", write gap p50 ")).map(str::to_owned);
    let figures = gaps.chain(said.lines().filter_map(|line| after(line, "FIGURE "))).collect();
    let acknowledged = said.lines().filter_map(|line| {
        let (before, _) = line.split_once(" acknowledged writes")?;
        before.rsplit(' ').next()?.parse::<u64>().ok()
    });
    let status = match passed {
        true => Status::Passed,
        false if only_the_harness(said) => Status::HarnessError,
        false => Status::Failed,
    };
    let acknowledged = acknowledged.sum();
    Outcome { suite, rounds, status, installed, kinds: there, missing, acknowledged, figures }
}

/// Whether every failed test reported a harness error in its panic.
fn only_the_harness(said: &str) -> bool {
    // The last list under this heading has the names alone.
    let names = said.rsplit_once("\nfailures:\n").map_or("", |(_, after)| after);
    let failed: Vec<&str> = names.lines().map_while(|line| line.strip_prefix("    ")).collect();
    let panics = || said.lines().zip(said.lines().skip(1)).filter(|(place, _)| place.contains(" panicked at "));
    let by_itself = |name: &&str| {
        let thread = format!("thread '{name}' ");
        panics().any(|(place, why)| place.contains(&thread) && why.starts_with(HARNESS))
    };
    !failed.is_empty() && failed.iter().all(by_itself)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAID: &str = "test a ... FAULT power-cut | power cuts on Xfs | skipped: no\n\
                        FAULT leader-kill | kill | installed: 2 kills\n\
                        FAULT leader-kill | kill | installed: 3 kills\nFAULT other | a clock | installed: 1986\n\
                        9 operations, 5 acknowledged writes, 0 unknown\nFIGURE p99 5 ms\n\
                        leader killed: 6 times, write gap p50 400 ms, p99 600 ms\ntest result: ok";

    #[test]
    fn reads_figures_and_what_is_missing() {
        let outcome = read(SUITES[3], 7, true, SAID);
        assert_eq!((outcome.acknowledged, outcome.rounds), (5, 7));
        assert_eq!(outcome.figures, ["leader killed: 6 times, write gap p50 400 ms, p99 600 ms", "p99 5 ms"]);
        assert_eq!(outcome.missing, ["power-cut | power cuts on Xfs | skipped: no"]);
        let installed = outcome.installed.iter().map(|(fault, times)| format!("{fault}: {times}"));
        assert_eq!(installed.collect::<Vec<_>>(), ["a clock (other): 1986", "kill (leader-kill): 2 times, 5 kills"]);
        assert!(!outcome.proven(), "a fault was not there");
    }

    #[test]
    fn a_suite_without_one_of_its_faults_has_proven_nothing() {
        for suite in SUITES {
            let outcome = |kinds: &[&str]| {
                let faults: String =
                    kinds.iter().map(|kind| format!("FAULT {kind}, other | x | installed: 1 time\n")).collect();
                read(suite, 1, true, &(faults + "test result: ok"))
            };
            let required = [suite.kinds, suite.long_kinds].concat();
            assert!(outcome(&required).proven(), "{}", suite.module);
            assert_eq!(outcome(&[]).absent(), required, "{}", suite.module);
            assert!(!outcome(&[]).proven() && !outcome(&required[1..]).proven(), "{}", suite.module);
        }
    }

    fn failed(why: &[(&str, &str)]) -> Status {
        let names: String = why.iter().map(|(name, _)| format!("    {name}\n")).collect();
        let panics = why.iter().map(|(name, why)| format!("\nthread '{name}' (7) panicked at a.rs:2:19:\n{why}\n"));
        let said = format!("failures:\n\nfailures:\n{names}\ntest result: FAILED.\n{}", panics.collect::<String>());
        read(SUITES[0], 1, false, &said).status
    }

    #[test]
    fn a_test_that_did_not_work_is_neither_passed_nor_failed() {
        let harness = format!("{HARNESS}no answer (at x)");
        assert_eq!(read(SUITES[0], 1, false, "test result: FAILED").status, Status::Failed);
        assert_eq!(failed(&[("a", &harness)]), Status::HarnessError);
        assert_eq!(failed(&[("a", &harness), ("b", &harness)]), Status::HarnessError);
        assert_eq!(read(SUITES[0], 1, true, "test result: ok").status, Status::Passed);
    }

    #[test]
    fn a_test_that_did_not_work_hides_none_that_failed() {
        let harness = format!("{HARNESS}no answer (at x)");
        assert_eq!(failed(&[("a", &harness), ("b", "a key is lost")]), Status::Failed);
        assert_eq!(failed(&[("b", "a key is lost"), ("a", &harness)]), Status::Failed);
        assert_eq!(failed(&[("a", &format!("a key is lost, after {harness}"))]), Status::Failed);
    }
}
