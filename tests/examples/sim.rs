//! `sim SCENARIO --seed N`: runs one or more simulations and prints one line for each. `--trace FILE` records every
//! event. The same seed gives the same trace in every process, which the tests verify.
#![allow(clippy::disallowed_methods, reason = "the runs are simulated, not what starts and counts them")]

use std::process::{ExitCode, ExitStatus};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use holdfast_tests::sim::coding::is_coded_seed;
use holdfast_tests::sim::custody::CopyRequirement;
use holdfast_tests::sim::run::{Options, run};
use holdfast_tests::sim::scenario::Scenario;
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
    /// Comma-separated scenarios from `tests/src/sim/scenario.rs` (kill, power, partition, mixed, …), or `all`
    scenario: String,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of consecutive seeds; each runs in its own process
    #[arg(long, default_value_t = 1)]
    seeds: u64,
    /// Length of the safety phase, simulated seconds
    #[arg(long, default_value_t = 12)]
    safety: u64,
    /// Number of storage nodes
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Start no further run after this many CPU seconds
    #[arg(long)]
    budget: Option<u64>,
    /// Begin with the scenario at this position in the list, so that runs with a budget can take turns
    #[arg(long, default_value_t = 0)]
    turn: usize,
    /// A bug to plant, in a build with the feature `planted-faults`
    #[arg(long, default_value = "")]
    planted: String,
    /// Plant `vote-early`, which leaders of older releases have, and demand only that the last copy of each blob stays
    #[arg(long)]
    old_leaders: bool,
    /// Use erasure coding where there are three voters or more; by default in the seeds 20 to 39, 60 to 79, and so on
    #[arg(long, value_name = "true|false", conflicts_with = "old_leaders")]
    erasure: Option<bool>,
    /// Let disks take no time unless a fault throttles them, to see whether a failure depends on that
    #[arg(long)]
    instant_disks: bool,
    /// Print the log of a single run, with a filter such as `warn,holdfast_replica=debug`
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
    /// File to write the trace to
    #[arg(long)]
    trace: Option<std::path::PathBuf>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let mut planted = vec![arguments.planted.as_str(), if arguments.old_leaders { "vote-early" } else { "" }];
    planted.retain(|name| !name.is_empty());
    // SAFETY: no other thread runs yet.
    unsafe { std::env::set_var("HOLDFAST_PLANTED", planted.join(",")) };
    for wanted in planted {
        if !PlantedBug::ALL.iter().any(|(name, fault)| *name == wanted && fault.is_planted()) {
            eprintln!("sim: this build has no planted bug {wanted:?}");
            return ExitCode::from(2);
        }
    }
    let mut scenarios: Vec<Scenario> = match arguments.scenario.as_str() {
        "all" => Scenario::ALL.to_vec(),
        names => names.split(',').map(Scenario::of).collect::<Option<_>>().unwrap_or_default(),
    };
    if scenarios.is_empty() {
        eprintln!("sim: unknown scenario {}", arguments.scenario);
        return ExitCode::from(2);
    }
    let first = arguments.turn % scenarios.len();
    scenarios.rotate_left(first);
    if scenarios.len() > 1 || arguments.seeds > 1 {
        return many(&arguments, &scenarios);
    }
    let limit = Rlimit { current: Some(HANG_CPU_SECONDS), maximum: Some(HANG_CPU_SECONDS + 1) };
    if let Err(error) = setrlimit(Resource::Cpu, limit) {
        eprintln!("sim: failed to limit CPU time: {error}");
    }
    if let Some(filter) = arguments.log.clone() {
        // Hash maps that are created on this thread would change the seeds of those in the run.
        let start = move || {
            tracing_subscriber::fmt().with_env_filter(format!("error,{filter}")).without_time().with_ansi(false).init()
        };
        std::thread::spawn(start).join().expect("no other subscriber is set");
    }
    ENTROPY.store(arguments.seed, Ordering::Relaxed);
    let options = Options {
        scenario: scenarios[0],
        seed: arguments.seed,
        safety: Duration::from_secs(arguments.safety),
        nodes: arguments.nodes,
        shards: 2,
        instant_disks: arguments.instant_disks,
        demand: if arguments.old_leaders { CopyRequirement::LastCopy } else { CopyRequirement::Majority },
        // Older releases have no erasure coding.
        erasure: arguments.erasure.unwrap_or(is_coded_seed(arguments.seed) && !arguments.old_leaders),
    };
    let run = run(&options);
    if let Some(path) = &arguments.trace
        && let Err(error) = std::fs::write(path, run.trace.join("\n") + "\n")
    {
        eprintln!("sim: {}: {error}", path.display());
        return ExitCode::from(2);
    }
    println!("{} seed {} trace {}: {}", options.scenario, options.seed, run.digest(), run.figures);
    match run.violation {
        None => ExitCode::SUCCESS,
        Some(violation) => {
            println!("VIOLATED by {} seed {}: {violation}", options.scenario, options.seed);
            ExitCode::FAILURE
        }
    }
}

/// Runs each simulation in its own process, sequentially, until the budget is spent.
fn many(arguments: &Arguments, scenarios: &[Scenario]) -> ExitCode {
    let began = Instant::now();
    let (mut runs, mut failed) = (0, 0);
    'all: for seed in arguments.seed..arguments.seed + arguments.seeds {
        for scenario in scenarios {
            if arguments.budget.is_some_and(|budget| cpu_seconds() >= budget) {
                break 'all;
            }
            let program = std::env::current_exe().unwrap_or_default();
            let status = std::process::Command::new(program)
                .args([&scenario.to_string(), "--seed", &seed.to_string()])
                .args(["--planted", &arguments.planted])
                .args(["--safety", &arguments.safety.to_string(), "--nodes", &arguments.nodes.to_string()])
                .args(arguments.old_leaders.then_some("--old-leaders"))
                .args(arguments.instant_disks.then_some("--instant-disks"))
                .args(arguments.erasure.map(|erasure| format!("--erasure={erasure}")))
                .status();
            runs += 1;
            if !status.as_ref().is_ok_and(ExitStatus::success) {
                failed += 1;
                println!("{scenario} seed {seed} failed: {status:?}");
            }
        }
    }
    println!(
        "{runs} runs, {failed} failed, {} s of CPU, {:.0?}; at most {:.4} of runs fail, with 95 % confidence",
        cpu_seconds(),
        began.elapsed(),
        3.0 / runs as f64
    );
    if failed == 0 && runs > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// CPU time of the runs so far: `cutime` and `cstime` of proc(5), which count hundredths of a second.
fn cpu_seconds() -> u64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields: Vec<&str> = stat.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace().collect();
    let ticks = |at: usize| fields.get(at).and_then(|field| field.parse::<u64>().ok()).unwrap_or(u64::MAX / 4);
    (ticks(13) + ticks(14)) / 100
}
