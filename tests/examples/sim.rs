//! `sim PLAN --seed N`: runs one or more simulations and prints one line for each. The same seed gives the same trace in
//! every process, which the tests verify.
#![allow(clippy::disallowed_methods, reason = "the runs are simulated, not what starts and counts them")]

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::Parser;
use holdfast_tests::prove::search::{self, Simulator};
use holdfast_tests::sim::plan::{Kind, Plan, presets};
use holdfast_tests::sim::run::{PANIC, run};
use holdfast_wire::planted::PlantedBug;
use rustix::process::{Resource, Rlimit, setrlimit};

/// CPU seconds after which a run counts as hung, because a busy loop never advances simulated time. The longest run
/// that ever finished took 55 in a debug build.
const HANG_CPU_SECONDS: u64 = 300;

/// State of [`getrandom`].
static ENTROPY: AtomicU64 = AtomicU64::new(0);

/// Replaces the system call in this program, so that the seed determines hash map seeds, the branch order of `select!`
/// and Raft's election timeouts.
///
/// # Safety
/// `buffer` must be writable for `len` bytes, as for the system call.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(buffer: *mut u8, len: usize, _flags: u32) -> isize {
    for at in 0..len {
        let mut word = ENTROPY.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        // SAFETY: the caller promises that `len` bytes may be written.
        unsafe { buffer.add(at).write((word ^ (word >> 31)) as u8) };
    }
    len as isize
}

#[derive(Parser)]
#[command(about = "Run whole clusters in simulated time")]
struct Arguments {
    /// Comma-separated presets of `tests/src/sim/plan/templates.txt` (swarm, kill, power, …), `all`, or the words of a plan
    plan: String,
    /// Further words, such as 'nodes=5 no-erasure'
    #[arg(long, default_value = "")]
    with: String,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of consecutive seeds; each runs in its own process
    #[arg(long, default_value_t = 1)]
    seeds: u64,
    /// Simulated seconds of faults, which some presets multiply
    #[arg(long)]
    safety: Option<u64>,
    /// Start no further run after this many CPU seconds
    #[arg(long)]
    budget: Option<u64>,
    /// Begin with the preset at this position in the list, so that runs with a budget can take turns
    #[arg(long, default_value_t = 0)]
    turn: usize,
    /// Comma-separated bugs to plant, in a build with the feature `planted-faults`
    #[arg(long, default_value = "")]
    planted: String,
    /// Simplify a plan that fails for as long as it fails in the same way, and print it
    #[arg(long)]
    shrink: bool,
    /// Print the pairs of faults, jobs and features that have met; with several runs, those that have not
    #[arg(long)]
    pairs: bool,
    /// Print the log of a single run, with a filter such as `warn,holdfast_replica=debug`
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
    /// File to write the trace to
    #[arg(long)]
    trace: Option<std::path::PathBuf>,
}

fn main() -> ExitCode {
    match dispatch(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("sim: {error}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether all runs have passed.
fn dispatch(arguments: &Arguments) -> Result<bool, Box<dyn std::error::Error>> {
    let mut texts: Vec<&str> =
        if arguments.plan == "all" { presets().collect() } else { arguments.plan.split(',').collect() };
    let first = arguments.turn % texts.len();
    texts.rotate_left(first);

    let changes =
        arguments.safety.map_or(arguments.with.clone(), |safety| format!("{} safety={safety}", arguments.with));
    let plans = texts.iter().map(|text| Plan::draw(text, &changes, arguments.seed)).collect::<Result<Vec<_>, _>>()?;
    let simulator = Simulator { program: std::env::current_exe()?, planted: arguments.planted.clone() };

    if arguments.shrink {
        println!("{}", search::shrink(&simulator, plans[0].clone())?);
        return Ok(true);
    }
    if texts.len() > 1 || arguments.seeds > 1 {
        let seeds = arguments.seed..arguments.seed + arguments.seeds;
        return Ok(search::sweep(&simulator, &texts, &changes, seeds, arguments.budget, arguments.pairs)?);
    }

    let name = presets().find(|name| *name == texts[0]).unwrap_or("plan");
    run_one(arguments, name, &plans[0])
}

fn run_one(arguments: &Arguments, name: &str, plan: &Plan) -> Result<bool, Box<dyn std::error::Error>> {
    let mut planted: Vec<&str> = arguments.planted.split(',').filter(|name| !name.is_empty()).collect();
    planted.extend(plan.has(Kind::OldLeaders).then_some("vote-early"));
    // SAFETY: no other thread runs yet.
    unsafe { std::env::set_var("HOLDFAST_PLANTED", planted.join(",")) };
    let is_planted = |wanted: &str| PlantedBug::ALL.iter().any(|(name, bug)| *name == wanted && bug.is_planted());
    if let Some(wanted) = planted.iter().find(|wanted| !is_planted(wanted)) {
        return Err(format!("this build has no planted bug {wanted:?}").into());
    }

    setrlimit(Resource::Cpu, Rlimit { current: Some(HANG_CPU_SECONDS), maximum: Some(HANG_CPU_SECONDS + 1) })?;
    if let Some(filter) = arguments.log.clone() {
        // Hash maps that are created on this thread would change the seeds of those in the run.
        let start = move || {
            tracing_subscriber::fmt().with_env_filter(format!("error,{filter}")).without_time().with_ansi(false).init()
        };
        std::thread::spawn(start).join().expect("no other subscriber is set");
    }
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANIC.get_or_init(|| panic.to_string().replace('\n', " "));
        print_panic(panic);
    }));

    ENTROPY.store(plan.seed, Ordering::Relaxed);
    let run = run(plan);
    if let Some(path) = &arguments.trace {
        std::fs::write(path, run.trace.join("\n") + "\n").map_err(|error| format!("{}: {error}", path.display()))?;
    }

    println!("{name} seed {} trace {}: {}", plan.seed, run.digest(), run.figures);
    if arguments.pairs {
        let pairs: Vec<String> = run.pairs.iter().map(|(one, other)| format!("{one}+{other}")).collect();
        println!("{}{}", search::PAIRS, pairs.join(" "));
    }
    if let Some(violation) = &run.violation {
        println!("VIOLATED by {name} seed {}: {violation}\nThe plan is '{plan}'", plan.seed);
    }
    Ok(run.violation.is_none())
}
