//! Renders results into a Markdown page, between two markers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

use super::planted_bugs::{Finder, PlantedBugResult};
use super::real::{Outcome, Status};
use super::seeds::Sum;
use super::{Bound, HarnessError};

/// The marker before a generated section.
fn begin(part: &str) -> String {
    format!("<!-- prove:{part} -->")
}

/// The marker after every generated section.
const END: &str = "<!-- prove:end -->";

/// The simulation results, in total and per preset.
pub fn seeds(sums: &BTreeMap<String, Sum>, safety: u64) -> String {
    let mut all = Sum::default();
    for sum in sums.values() {
        all.runs += sum.runs;
        all.simulated += sum.simulated;
        all.cpu += sum.cpu;
        all.faults += sum.faults;
        all.operations += sum.operations;
        all.acknowledged += sum.acknowledged;
        all.violations.extend(sum.violations.iter().cloned());
    }
    let failed = Bound { failed: all.violations.len() as u64, of: all.runs };
    let Sum { simulated, cpu, faults, operations, acknowledged, .. } = all;
    let mut text = format!(
        "Runs that violated an invariant: {failed}. The runs covered {faults} faults, {operations} operations and \
         {acknowledged} acknowledged writes. They simulated {:.0} minutes in {cpu:.0} s of CPU, with {safety} s of \
         faults per run.\n\nRuns/faults per preset: ",
        simulated / 60.0
    );
    let each = sums.iter().map(|(name, sum)| format!("`{name}` {}/{}", sum.runs, sum.faults));
    let _ = writeln!(text, "{}.", each.collect::<Vec<_>>().join(", "));
    for violation in &all.violations {
        let _ = writeln!(text, "\n- {violation}");
    }
    text
}

/// The planted bugs, with what detected each and how many seeds that took.
pub fn teeth(bites: &[PlantedBugResult]) -> String {
    // A bug with several finders counts once, and only if all of them have caught it.
    let bugs: BTreeSet<&str> = bites.iter().map(|bite| bite.fault).collect();
    let missed: BTreeSet<&str> = bites.iter().filter(|bite| bite.found.is_none()).map(|bite| bite.fault).collect();
    let found = bugs.len() - missed.len();
    let mut times: Vec<f64> = bites.iter().filter(|bite| bite.found.is_some()).map(|bite| bite.cpu).collect();
    times.sort_by(f64::total_cmp);
    let median = times.get(times.len() / 2).copied().unwrap_or(0.0);
    let each = bites.iter().map(|bite| {
        let by = match (bite.finder, &bite.found) {
            (_, None) => "**not caught**".to_owned(),
            (Finder::Seeds(preset), Some((seed, _))) => format!("`{preset}`, seed {seed}"),
            (Finder::Test(_), Some(_)) => "a unit test".to_owned(),
        };
        format!("`{}` ({by})", bite.fault)
    });
    let each = each.collect::<Vec<_>>().join(", ");
    format!("Planted bugs caught: {found} of {}, after a median of {median:.1} s of CPU: {each}.\n", bugs.len())
}

/// The table of tests with real processes. The evidence for each fault and other details are only printed during the
/// run.
pub fn real(outcomes: &[Outcome]) -> String {
    let mut text = "| Suite | Rounds | Result | Acknowledged writes lost | Longest write outage, p50 / p99 in ms |\n\
                    |---|---|---|---|---|\n"
        .to_owned();
    for outcome in outcomes {
        let passed = match outcome.status {
            Status::Passed if outcome.proven() => "passed".to_owned(),
            Status::Passed => format!("**incomplete**: {}", cell(&lacking(outcome))),
            Status::Failed => "**failed**".to_owned(),
            Status::HarnessError => "**harness error**: no result".to_owned(),
        };
        let acknowledged = match (outcome.status, outcome.acknowledged) {
            (_, 0) => "–".to_owned(),
            (Status::Passed, of) => Bound { failed: 0, of }.to_string(),
            (_, of) => format!("of {of}"),
        };
        let gaps: Vec<_> = outcome.figures.iter().filter_map(|figure| gap(figure)).collect();
        let _ = writeln!(
            text,
            "| {} (`{}`) | {} | {passed} | {acknowledged} | {} |",
            outcome.suite.what,
            outcome.suite.module,
            outcome.rounds,
            cell(&gaps)
        );
    }
    text
}

/// Abbreviates a line such as `a leader killed: 12 times, write gap p50 1090 ms, p99 1343 ms, longest 1343 ms`.
fn gap(figure: &str) -> Option<String> {
    let (what, rest) = figure.split_once(": ")?;
    let (_, rest) = rest.split_once(", write gap p50 ")?;
    let (p50, rest) = rest.split_once(" ms, p99 ")?;
    let (p99, _) = rest.split_once(" ms")?;
    Some(format!("{what} {p50} / {p99}"))
}

/// The faults that tests reported as not installed, and the required ones that no test mentioned.
fn lacking(outcome: &Outcome) -> Vec<String> {
    let said = outcome.missing.iter().map(|fault| format!("not installed: {fault}"));
    let kinds = outcome.absent();
    said.chain((!kinds.is_empty()).then(|| format!("missing faults: {}", kinds.join(", ")))).collect()
}

/// Lines in one cell of a table.
fn cell(lines: &[String]) -> String {
    lines.iter().map(|line| line.replace('|', "/")).collect::<Vec<_>>().join("<br>")
}

/// Prefixes a result with the commit that it was measured on. `commit` is empty outside a Git checkout.
pub fn with_commit(commit: &str, text: &str) -> String {
    match commit {
        "" => format!("The commit is unknown.\n\n{text}"),
        _ => format!("Commit `{commit:.7}`.\n\n{text}"),
    }
}

/// Puts `text` into a part of the page at `path`.
pub fn write(path: &Path, part: &str, text: &str) -> Result<(), HarnessError> {
    let file = |source| HarnessError::File { path: path.display().to_string(), source };
    let page = std::fs::read_to_string(path).map_err(file)?;
    let page = replaced(&page, part, text).ok_or_else(|| HarnessError::Markers(path.display().to_string()))?;
    std::fs::write(path, page).map_err(file)
}

/// Writes a picture into the directory of the page at `path`.
pub fn draw(path: &Path, name: &str, svg: &str) -> Result<(), HarnessError> {
    let path = path.with_file_name(name);
    std::fs::write(&path, svg).map_err(|source| HarnessError::File { path: path.display().to_string(), source })
}

fn replaced(page: &str, part: &str, text: &str) -> Option<String> {
    let (before, rest) = page.split_once(&begin(part))?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{}\n{}\n{END}{after}", begin(part), text.trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prove::real::SUITES;

    #[test]
    fn a_part_is_replaced_and_the_rest_stays() {
        let page = "a\n<!-- prove:teeth -->\nold\n<!-- prove:end -->\nb\n<!-- prove:seeds -->\n<!-- prove:end -->\n";
        let new = replaced(page, "teeth", "new\n").unwrap();
        assert_eq!(new, page.replace("old", "new"));
        assert_eq!(replaced(&new, "teeth", "new"), Some(new.clone()), "writing twice changes nothing");
        assert_eq!(replaced(page, "real", "x"), None);
    }

    #[test]
    fn a_result_names_its_commit() {
        assert_eq!(with_commit("7538f97c1", "passed"), "Commit `7538f97`.\n\npassed");
        assert_eq!(with_commit("", "passed"), "The commit is unknown.\n\npassed");
    }

    #[test]
    fn what_was_not_caught_or_not_installed_stands_out() {
        let bite = PlantedBugResult { fault: "x", finder: Finder::Test("t"), found: None, cpu: 1.0 };
        let text = teeth(std::slice::from_ref(&bite));
        assert!(text.contains("0 of 1") && text.contains("`x` (**not caught**)"), "{text}");
        assert!(teeth(&[PlantedBugResult { found: Some((0, "it fails".to_owned())), ..bite }]).contains("1 of 1"));
        let mut outcome = Outcome {
            suite: SUITES[3],
            rounds: 1,
            status: Status::Passed,
            installed: BTreeMap::new(),
            kinds: ["power-cut", "cluster-power-cut"].map(str::to_owned).into(),
            missing: vec!["power-cut | cuts on Xfs | skipped: no".to_owned()],
            acknowledged: 0,
            figures: Vec::new(),
        };
        assert!(
            real(&[outcome.clone()])
                .contains("| **incomplete**: not installed: power-cut / cuts on Xfs / skipped: no |")
        );
        outcome.missing.clear();
        assert!(real(&[outcome.clone()]).contains("| passed |"));
        outcome.kinds.clear();
        assert!(real(&[outcome]).contains("| **incomplete**: missing faults: power-cut, cluster-power-cut |"));
    }

    #[test]
    fn what_broke_a_promise_is_named() {
        let broken = Sum { runs: 3, violations: vec!["kill seed 2: a key is lost".to_owned()], ..Sum::default() };
        let text =
            seeds(&[("calm".to_owned(), Sum { runs: 4, ..Sum::default() }), ("kill".to_owned(), broken)].into(), 8);
        assert!(text.contains("**1** of 7") && text.contains("`kill` 3/0") && text.contains("\n- kill seed 2: a key"));
    }

    #[test]
    fn of_figures_the_page_has_the_gaps() {
        let figure = "leader killed: 6 times, write gap p50 400 ms, p99 600 ms, longest 700 ms";
        assert_eq!(gap(figure).as_deref(), Some("leader killed 400 / 600"));
        assert_eq!(gap("a disk wiped: 1024 MiB after 3.8 s"), None);
    }
}
