//! Runs many simulated clusters and sums the results per preset.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;

use serde::{Deserialize, Serialize};

use super::ledger::Ledger;
use super::{HarnessError, cpu_seconds, output, text};
use crate::sim::plan::{SWARM, presets};

/// The totals of one preset.
#[derive(Clone, Debug, Default)]
pub struct Sum {
    pub runs: u64,
    /// Simulated time, in seconds.
    pub simulated: f64,
    /// Faults injected.
    pub faults: u64,
    /// Operations of clients.
    pub operations: u64,
    /// Acknowledged writes among them.
    pub acknowledged: u64,
    /// The first line of each run's violation.
    pub violations: Vec<String>,
    /// CPU time, in seconds.
    pub cpu: f64,
}

impl Sum {
    fn add(&mut self, line: &str) -> Option<()> {
        let (_, figures) = line.split_once(": ")?;
        let mut numbers = figures.split(", ").map(|part| part.split_whitespace().next()?.parse::<f64>().ok());
        let mut next = || numbers.next().flatten();
        let (simulated, faults, operations, acknowledged) = (next()?, next()?, next()?, next()?);
        self.runs += 1;
        self.simulated += simulated;
        self.faults += faults as u64;
        self.operations += operations as u64;
        self.acknowledged += acknowledged as u64;
        Some(())
    }
}

/// The signal that ends the simulator when it exceeds its own CPU limit.
const SIGXCPU: i32 = 24;

/// One run of the simulator in a process of its own; its output, and whether it passed.
pub fn simulate(
    sim: &Path,
    preset: &str,
    seed: u64,
    safety: u64,
    flags: &[&str],
) -> Result<(bool, String), HarnessError> {
    let mut command = Command::new(sim);
    command.args([preset, "--seed", &seed.to_string(), "--safety", &safety.to_string()]);
    command.args(flags);
    let done = output(&mut command)?;
    let stood_still = done.status.signal() == Some(SIGXCPU);
    let verdict = if stood_still { "VIOLATED: the run hung and exceeded its CPU time limit\n" } else { "" };
    Ok((done.status.success(), format!("{verdict}{}", text(&done))))
}

/// Verifies that two processes with the same seed behave identically.
pub fn prove_determinism(sim: &Path) -> Result<(), HarnessError> {
    // With erasure coding, the path of an upload depends on how long the syncs of blobs take.
    for (preset, seed, safety) in [(SWARM, 7, 4), ("recode", 3, 8)] {
        if simulate(sim, preset, seed, safety, &[])? != simulate(sim, preset, seed, safety, &[])? {
            return Err(HarnessError::NotDeterministic);
        }
    }
    Ok(())
}

/// The result of one run.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Run {
    /// The simulator's result line, which is empty if it crashed.
    line: String,
    violation: Option<String>,
    /// CPU time, in seconds.
    cpu: f64,
}

/// How much to run.
#[derive(Clone, Copy, Debug)]
pub struct SeedPlan {
    /// The first seed.
    pub first: u64,
    /// Length of the safety phase, seconds.
    pub safety: u64,
    /// Total runs over all presets, including those of earlier invocations.
    pub runs: u64,
    /// CPU seconds that may be spent now.
    pub budget: f64,
}

/// Runs the generator as often as all other presets together, with consecutive seeds, until there are enough runs or the budget is spent. Runs
/// in the ledger are not repeated. `shown` is called after every seed.
pub fn spend(
    sim: &Path,
    wanted: SeedPlan,
    ledger: &mut Ledger,
    mut shown: impl FnMut(&BTreeMap<String, Sum>) -> Result<(), HarnessError>,
) -> Result<BTreeMap<String, Sum>, HarnessError> {
    let mut sums: BTreeMap<String, Sum> = BTreeMap::new();
    let (began, mut runs) = (cpu_seconds(), 0);
    for seed in wanted.first.. {
        let mut fresh = false;
        // Half of the runs are the generator's. Their seeds do not depend on the first one.
        let count = presets().count() as u64 - 1;
        let drawn = (0..count).map(|number| (SWARM, seed * count + number));
        for (preset, seed) in presets().filter(|name| *name != SWARM).map(|name| (name, seed)).chain(drawn) {
            let what = format!("seeds/{}/{preset}/{seed}", wanted.safety);
            let run = match ledger.result::<Run>(&what) {
                Some(run) => run,
                None if cpu_seconds() - began >= wanted.budget => continue,
                None => {
                    fresh = true;
                    let run = one(sim, preset, seed, wanted.safety)?;
                    ledger.keep(what, &run)?;
                    run
                }
            };
            runs += 1;
            let sum = sums.entry(preset.to_string()).or_default();
            if sum.add(&run.line).is_none() {
                // The simulator crashed, which is a product failure without a result line.
                sum.runs += 1;
            }
            sum.cpu += run.cpu;
            sum.violations.extend(run.violation);
        }
        if fresh {
            shown(&sums)?;
        }
        if runs >= wanted.runs || cpu_seconds() - began >= wanted.budget {
            return Ok(sums);
        }
    }
    Ok(sums)
}

/// The number of requested runs that the budget did not cover.
pub fn missing(sums: &BTreeMap<String, Sum>, wanted: u64) -> u64 {
    wanted.saturating_sub(sums.values().map(|sum| sum.runs).sum())
}

fn one(sim: &Path, preset: &str, seed: u64, safety: u64) -> Result<Run, HarnessError> {
    let before = cpu_seconds();
    let (sound, said) = simulate(sim, preset, seed, safety, &[])?;
    let line = said.lines().find(|line| line.contains(" simulated, ")).unwrap_or_default().to_owned();
    let broken = said.lines().find(|line| line.starts_with("VIOLATED") || line.contains("panicked at"));
    let violation = match (sound, broken) {
        (true, _) if line.is_empty() => return Err(HarnessError::NoFigures(said)),
        (true, _) => None,
        (false, Some(why)) => Some(format!("{preset} seed {seed}: {why}")),
        // There is neither a verdict nor a panic, so it was killed externally or never started.
        (false, None) => return Err(HarnessError::NoFigures(said)),
    };
    if let Some(why) = &violation {
        println!("{why}");
    }
    Ok(Run { line, violation, cpu: cpu_seconds() - before })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_the_simulator_says() {
        let mut sum = Sum::default();
        let line = "kill seed 3 trace 00ff: 9.5 s simulated, 4 faults, 700 operations, 300 acknowledged writes, \
                    9 group checks";
        assert_eq!(sum.add(line), Some(()));
        assert_eq!((sum.runs, sum.faults, sum.operations, sum.acknowledged), (1, 4, 700, 300));
        assert_eq!(sum.add("no figures"), None);
    }

    #[test]
    fn what_the_budget_leaves_out_is_missing_until_the_ledger_has_it() {
        let dir = tempfile::tempdir().unwrap();
        let (path, program) = (dir.path().join("ledger"), dir.path().join("sim"));
        std::fs::write(&program, "never run").unwrap();
        let mut ledger = Ledger::open(&path, &program).unwrap();
        let left_out = |ledger: &mut Ledger, runs| {
            let wanted = SeedPlan { first: 1, safety: 8, runs, budget: 0.0 };
            missing(&spend(&program, wanted, ledger, |_| Ok(())).unwrap(), runs)
        };
        assert_eq!(left_out(&mut ledger, 30), 30);
        let all = presets().count() as u64 - 1;
        for preset in presets().filter(|name| *name != SWARM) {
            let line = format!("{preset} seed 1: 9.5 s simulated, 4 faults, 700 operations, 300 acknowledged writes");
            ledger.keep(format!("seeds/8/{preset}/1"), &Run { line, violation: None, cpu: 1.0 }).unwrap();
        }
        assert_eq!(left_out(&mut ledger, all + 10), 10);
        assert_eq!(left_out(&mut ledger, all), 0);
    }
}
