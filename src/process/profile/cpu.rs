//! CPU profiles: a signal samples the running thread's stack for every hundredth of a second of CPU time.

use std::time::Duration;

use super::ProfileError;
use super::encode::{Profile, StackFrame};

/// Samples per second of CPU time. Not 100, to avoid running in lockstep with periodic work.
const FREQUENCY: i32 = 99;
/// Libraries in which the signal handler must not unwind the stack, because their locks may be held.
const BLOCKLIST: [&str; 4] = ["libc", "libgcc", "pthread", "vdso"];

/// Profiles the process for the given duration. Dropping the future stops sampling.
pub async fn profile(over: Duration) -> Result<Vec<u8>, ProfileError> {
    let guard = pprof::ProfilerGuardBuilder::default().frequency(FREQUENCY).blocklist(&BLOCKLIST).build()?;
    tokio::time::sleep(over).await;
    // Resolving symbols takes seconds the first time.
    tokio::task::spawn_blocking(move || encode(&guard, over)).await?
}

fn encode(guard: &pprof::ProfilerGuard<'_>, over: Duration) -> Result<Vec<u8>, ProfileError> {
    let report = guard.report().build()?;
    let period = 1_000_000_000 / FREQUENCY as u64;
    let kinds = [("samples", "count"), ("cpu", "nanoseconds")];
    let mut profile = Profile::new(&kinds, (("cpu", "nanoseconds"), period), over.as_nanos() as u64);
    for (frames, count) in &report.data {
        let count = u64::try_from(*count).unwrap_or_default();
        let mut stack: Vec<Vec<StackFrame>> = frames
            .frames
            .iter()
            .map(|place| {
                let frame = |symbol: &pprof::Symbol| StackFrame {
                    function: symbol.name(),
                    file: symbol.filename.as_ref().map_or(String::new(), |file| file.display().to_string()),
                    line: symbol.lineno(),
                };
                place.iter().map(frame).collect()
            })
            .collect();
        stack.push(vec![StackFrame {
            function: format!("thread {}", frames.thread_name_or_id()),
            ..StackFrame::default()
        }]);
        profile.add(stack, &[count, count * period]);
    }
    Ok(profile.finish())
}
