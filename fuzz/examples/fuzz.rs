//! All libFuzzer targets in one binary, so that it is linked once.
//!
//! With `HOLDFAST_FUZZ_TARGET`, it is libFuzzer for that target. Without it, it takes the arguments `SECONDS [TARGET…]`,
//! starts itself for each target, and prints the table of results.

#![no_main]

use std::error::Error;
use std::sync::OnceLock;

use holdfast_fuzz::search::{self, TARGET_VARIABLE};
use holdfast_fuzz::{TARGETS, Target};

static CHOSEN: OnceLock<Target> = OnceLock::new();

libfuzzer_sys::fuzz_target!(init: start(), |data: &[u8]| {
    (CHOSEN.get().expect("a target is chosen at the start").run)(data);
});

/// Returns only if libFuzzer is to run.
fn start() {
    let status = match std::env::var(TARGET_VARIABLE) {
        Ok(name) => match named(&name) {
            Ok(target) => return CHOSEN.set(target).expect("libFuzzer starts once"),
            Err(error) => Err(error),
        },
        Err(_) => search_all().map(|has_passed| i32::from(!has_passed)),
    };
    std::process::exit(status.unwrap_or_else(|error| {
        eprintln!("fuzz: {error}");
        2
    }))
}

/// Returns whether all targets have passed.
fn search_all() -> Result<bool, Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let seconds = arguments.next().and_then(|text| text.parse().ok()).ok_or("the arguments are SECONDS [TARGET…]")?;
    let targets = arguments.map(|name| named(&name)).collect::<Result<Vec<_>, _>>()?;
    let targets = if targets.is_empty() { &TARGETS[..] } else { &targets };

    let results = search::run(&std::env::current_exe()?, targets, seconds)?;
    print!("{}", search::table(&results));
    Ok(results.iter().all(|result| result.failure.is_none()))
}

fn named(name: &str) -> Result<Target, Box<dyn Error>> {
    holdfast_fuzz::target(name).ok_or_else(|| format!("{name:?} is not a target").into())
}
