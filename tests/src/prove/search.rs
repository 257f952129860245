//! Searches with the simulator: it runs many plans, each in a process of its own, reports which pairs have met, and
//! shrinks a plan that fails.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;

use super::{HarnessError, cpu_seconds, output, text};
use crate::sim::plan::{Kind, Plan};

/// The start of the line that lists the pairs of a run.
pub const PAIRS: &str = "Met: ";
/// Any change of a plan changes its timing, so a simpler plan gets this many seeds to fail again.
const SEEDS_PER_CHANGE: u64 = 3;

pub struct Simulator {
    pub program: PathBuf,
    /// The bugs to plant, separated by commas.
    pub planted: String,
}

impl Simulator {
    /// Returns the output of a run, and whether it has passed.
    fn run(&self, arguments: &[&str]) -> Result<(String, bool), HarnessError> {
        let done = output(Command::new(&self.program).args(arguments).args(["--planted", &self.planted]))?;
        Ok((text(&done), done.status.success()))
    }

    /// The name of the invariant that a plan violates.
    fn violated(&self, plan: &Plan) -> Result<Option<String>, HarnessError> {
        let (said, has_passed) = self.run(&[&plan.to_string()])?;
        let invariant = said.lines().find(|line| line.starts_with("VIOLATED")).and_then(|line| line.split(": ").nth(1));
        Ok((!has_passed).then(|| invariant.unwrap_or("a crash").to_owned()))
    }
}

/// Runs each template with each seed, until `budget` CPU seconds are spent. Returns whether all runs have passed.
pub fn sweep(
    simulator: &Simulator,
    templates: &[&str],
    changes: &str,
    seeds: Range<u64>,
    budget: Option<u64>,
    reports_pairs: bool,
) -> Result<bool, HarnessError> {
    let mut runs_by_pair: BTreeMap<String, u64> = BTreeMap::new();
    let mut outcomes = Vec::new();
    for (seed, template) in seeds.flat_map(|seed| templates.iter().map(move |template| (seed, template))) {
        let began = cpu_seconds();
        if budget.is_some_and(|budget| began >= budget as f64) && !outcomes.is_empty() {
            break;
        }

        let (said, has_passed) =
            simulator.run(&[template, "--with", changes, "--seed", &seed.to_string(), "--pairs"])?;
        for line in said.lines() {
            match line.strip_prefix(PAIRS) {
                Some(pairs) => pairs.split(' ').for_each(|pair| *runs_by_pair.entry(pair.to_owned()).or_default() += 1),
                None if line.contains(" simulated, ") => println!("{line}, {:.2} s of CPU", cpu_seconds() - began),
                None => println!("{line}"),
            }
        }
        if !has_passed {
            println!("{template} seed {seed} has failed");
        }
        outcomes.push(has_passed);
    }

    let failed = outcomes.iter().filter(|has_passed| !**has_passed).count();
    println!("{} runs, {failed} failed, {:.0} s of CPU", outcomes.len(), cpu_seconds());
    if reports_pairs {
        println!("{}", pair_report(&runs_by_pair));
    }
    Ok(failed == 0)
}

/// A row for each kind, with the number of others that it has met, its rarest meeting, and those that it has not met.
fn pair_report(runs_by_pair: &BTreeMap<String, u64>) -> String {
    let mut lines = vec!["| Kind | Has met | Rarest, in runs | Has not met |\n|---|--:|---|---|".to_owned()];
    let mut meetings = 0;
    for kind in Kind::paired() {
        let runs = |other: &Kind| runs_by_pair.get(&format!("{}+{}", kind.min(*other), kind.max(*other))).copied();
        let others = Kind::paired().filter(|other| *other != kind);
        let met: Vec<(u64, Kind)> = others.clone().filter_map(|other| Some((runs(&other)?, other))).collect();
        let unmet: Vec<String> =
            others.filter(|other| runs(other).is_none()).map(|other| format!("`{other}`")).collect();

        let rarest = met.iter().min().map(|(runs, other)| format!("`{other}`, {runs}")).unwrap_or_default();
        lines.push(format!("| `{kind}` | {} | {rarest} | {} |", met.len(), unmet.join(", ")));
        meetings += met.len();
    }

    let kinds = Kind::paired().count();
    format!("{}\n\n{} of {} pairs have met.", lines.join("\n"), meetings / 2, kinds * (kinds - 1) / 2)
}

/// Simplifies a plan for as long as it violates the same invariant.
pub fn shrink(simulator: &Simulator, mut plan: Plan) -> Result<Plan, HarnessError> {
    let invariant = simulator.violated(&plan)?.ok_or_else(|| HarnessError::Passes(plan.to_string()))?;
    loop {
        let before = plan.clone();
        for change in before.simplifications() {
            let mut simpler = plan.with(&change).expect("a simplification is valid");
            // A rule may have undone the change.
            let attempts = if simpler == plan { 0 } else { SEEDS_PER_CHANGE };
            for _ in 0..attempts {
                if simulator.violated(&simpler)?.as_ref() == Some(&invariant) {
                    eprintln!("It also fails with {change}");
                    plan = simpler;
                    break;
                }
                simpler.seed += 1;
            }
        }
        if plan == before {
            return Ok(plan);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_counts_a_pair_once_and_names_what_has_not_met() {
        let report = pair_report(&[("kill+stop".to_owned(), 3), ("kill+sites".to_owned(), 2)].into());
        assert!(report.contains("| `kill` | 2 | `sites`, 2 | `power`, "), "{report}");
        assert!(report.contains("| `stop` | 1 | `kill`, 3 | `power`, ") && report.contains("\n2 of "), "{report}");
    }
}
