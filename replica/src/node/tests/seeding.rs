//! The randomness and the wall clock of a node test.
//!
//! A seed always determines the IDs and whatever else the nodes draw through their seams. Libraries draw from the
//! operating system instead: hash maps, the branch order of `select!` and Raft's election timeouts. These are seeded
//! too if [`SEED_VARIABLE`] is set. A test with paused time then repeats exactly, provided that it is alone in its
//! process, because tokio mixes a process-wide counter into the seed of each runtime.

use std::process::Command;
use std::sync::Arc;

use holdfast_wire::seam::{Clock, Random, SeededRandom, TokioClock};

const SEED_VARIABLE: &str = "NODE_TEST_SEED";
const DEFAULT_SEED: u64 = 1;

// Each test has its own thread. Its clusters share the generator and the clock, so a second cluster gets other IDs and
// a later time.
thread_local! {
    static RANDOM: Arc<SeededRandom> = Arc::new(SeededRandom::new(chosen_seed().unwrap_or(DEFAULT_SEED)));
    static CLOCK: Arc<TokioClock> = Arc::new(TokioClock::start());
}

fn chosen_seed() -> Option<u64> {
    std::env::var(SEED_VARIABLE).ok().map(|seed| seed.parse().expect("the seed is a number"))
}

pub fn random() -> Arc<dyn Random> {
    RANDOM.with(Arc::clone)
}

pub fn clock() -> Arc<dyn Clock> {
    CLOCK.with(Arc::clone)
}

/// Runs the body of a test so that it repeats exactly. Unless a seed is chosen, the test starts itself again in a
/// process of its own, with the default seed.
pub async fn repeatable(body: impl Future<Output = ()>) {
    if chosen_seed().is_some() {
        return body.await;
    }

    let thread = std::thread::current();
    let test = thread.name().expect("a test's thread has the name of the test");
    let mut process = Command::new(std::env::current_exe().expect("the test program has a path"));
    process.args(["--exact", test]).env(SEED_VARIABLE, DEFAULT_SEED.to_string());
    let output = process.output().expect("the test program starts");

    let report = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && report.contains(" 1 passed;"), "with {SEED_VARIABLE}={DEFAULT_SEED}: {report}");
}

/// Replaces the C library's function in this test program, as `tests/examples/sim.rs` does in the simulator. Without a
/// chosen seed it makes the system call, so that property tests keep drawing new cases.
///
/// # Safety
/// `buffer` must be writable for `len` bytes, as for the system call.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, len: usize, flags: u32) -> isize {
    thread_local! {
        static ENTROPY: Option<SeededRandom> = chosen_seed().map(|seed| SeededRandom::new(!seed));
    }

    ENTROPY.with(|entropy| {
        let Some(entropy) = entropy else {
            // SAFETY: the caller's arguments are passed on unchanged.
            return unsafe { libc::syscall(libc::SYS_getrandom, buffer, len, flags) } as isize;
        };
        for at in 0..len {
            // SAFETY: the caller promises that `len` bytes may be written.
            unsafe { buffer.add(at).write(entropy.next_u64() as u8) };
        }
        len as isize
    })
}
