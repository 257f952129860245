//! `prove`: the long test suite. Runs the selected parts (default: all) and writes the results into a Markdown page.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use holdfast_fuzz::{TARGETS, search};
use holdfast_tests::prove::ledger::Ledger;
use holdfast_tests::prove::seeds::SeedPlan;
use holdfast_tests::prove::{HarnessError, fault_log, page, planted_bugs, real, seeds, soak};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Seeds,
    Teeth,
    Real,
    Fuzz,
    Soak,
}

#[derive(Parser)]
#[command(about = "Run the long reliability tests and record their results")]
struct Arguments {
    /// Parts to run (default: all)
    parts: Vec<Part>,
    /// Number of simulation runs over all presets, including those of earlier invocations
    #[arg(long, default_value_t = 3000)]
    runs: u64,
    /// CPU seconds that this invocation may spend on simulation runs
    #[arg(long, default_value_t = 14400.0, env = "SIM_CPU_SECONDS")]
    cpu_seconds: f64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Length of the safety phase, simulated seconds
    #[arg(long, default_value_t = 8)]
    safety: u64,
    /// Rounds of faults in each test of real processes
    #[arg(long, default_value_t = 12, env = "TEST_ROUNDS")]
    rounds: u64,
    /// Run only these suites of real fault tests
    #[arg(long)]
    suites: Vec<String>,
    /// Run nothing, but check that the ordinary tests have reported all required faults in this `TEST_FAULT_LOG`
    #[arg(long, conflicts_with = "parts")]
    fault_log: Option<PathBuf>,
    /// Check the log for the faults of this suite's long tests instead
    #[arg(long, requires = "fault_log", value_parser = real::SUITES.map(|suite| suite.module))]
    long: Option<String>,
    /// The fuzz binary that `.ci/fuzz build` builds
    #[arg(long)]
    fuzz_program: Option<PathBuf>,
    /// Minimum seconds for each fuzz target
    #[arg(long, default_value_t = 120)]
    fuzz_seconds: u64,
    /// Plant these bugs only
    #[arg(long)]
    planted: Vec<String>,
    /// Length of the soak test; below 60 minutes, the warm-up is too short for it to pass
    #[arg(long, default_value_t = 60)]
    soak_minutes: u64,
    /// Markdown page to write the results into
    #[arg(long)]
    write: Option<PathBuf>,
    /// The commit under test, which the page names above each result
    #[arg(long, default_value = "", env = "BUILD_COMMIT")]
    commit: String,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let verdict = match &arguments.fault_log {
        Some(path) => fault_log::check(path, arguments.long.as_deref()),
        None => prove(&arguments),
    };

    match verdict {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("prove: harness error: {error}");
            ExitCode::from(2)
        }
    }
}

/// Whether all selected parts ran and passed, with every fault injected.
fn prove(arguments: &Arguments) -> Result<bool, HarnessError> {
    let wanted = |part| arguments.parts.is_empty() || arguments.parts.contains(&part);
    let sim = std::env::current_exe().unwrap_or_default().with_file_name("sim");
    let write = |part: &str, text: &str| {
        let text = page::with_commit(&arguments.commit, text);
        arguments.write.as_ref().map_or(Ok(()), |path| page::write(path, part, &text))
    };
    let show = |part: &str, text: String| {
        println!("{text}");
        write(part, &text)
    };
    // The ledger is kept beside the binaries, so that the next invocation resumes one that was interrupted or ran out
    // of budget.
    let mut ledger = Ledger::open(&sim.with_file_name("prove-ledger.jsonl"), &sim)?;
    if wanted(Part::Teeth) || wanted(Part::Seeds) {
        seeds::prove_determinism(&sim)?;
    }
    let mut sound = true;
    if wanted(Part::Teeth) {
        let shown = |bites: &[planted_bugs::PlantedBugResult]| write("teeth", &page::teeth(bites));
        let bites = planted_bugs::bite(&sim, &arguments.planted, &mut ledger, shown)?;
        sound &= bites.iter().all(|bite| bite.found.is_some());
        show("teeth", page::teeth(&bites))?;
    }
    if wanted(Part::Seeds) {
        let Arguments { seed: first, safety, runs, cpu_seconds: budget, .. } = *arguments;
        let shown = |sums: &_| write("seeds", &page::seeds(sums, safety));
        let sums = seeds::spend(&sim, SeedPlan { first, safety, runs, budget }, &mut ledger, shown)?;
        let missing = seeds::missing(&sums, runs);
        sound &= missing == 0 && sums.values().all(|sum| sum.violations.is_empty());
        show("seeds", page::seeds(&sums, arguments.safety))?;
        if missing > 0 {
            println!("{missing} of {runs} runs remain: the budget of {budget} CPU seconds is spent; rerun to continue");
        }
    }
    if wanted(Part::Real) {
        let so_far = |outcomes: &[real::Outcome]| show("real", page::real(outcomes));
        let outcomes = real::run(arguments.rounds, &arguments.suites, so_far)?;
        sound &= outcomes.iter().all(real::Outcome::proven);
    }
    if wanted(Part::Fuzz) {
        let program = arguments.fuzz_program.as_deref().ok_or(HarnessError::NoFuzzProgram)?;
        let results =
            search::run(program, &TARGETS, arguments.fuzz_seconds).map_err(|error| HarnessError::Fuzz(error.into()))?;
        sound &= results.iter().all(|result| result.failure.is_none());
        show("fuzz", search::table(&results))?;
    }
    if wanted(Part::Soak) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
        match runtime.block_on(soak::run(Duration::from_secs(60 * arguments.soak_minutes))) {
            Ok(soak) => {
                sound &= soak.is_steady();
                show("soak", soak.table())?;
                arguments.write.as_ref().map_or(Ok(()), |page| page::draw(page, "soak.svg", &soak.plot()))?;
            }
            Err(error) => {
                sound = false;
                show("soak", format!("The soak test **failed**: {error}\n"))?;
            }
        }
    }
    Ok(sound)
}
