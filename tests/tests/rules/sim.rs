//! The quick simulation: as many runs as fit in sixteen CPU seconds, of the generator and of the presets, beginning with the one whose turn it is.
//! `SIM_CPU_SECONDS=600` extends it, and `make prove` runs the long version with planted bugs.

use std::path::PathBuf;
use std::process::Command;

use holdfast_tests::cluster::binary;

/// Built beside the program under test.
fn program() -> PathBuf {
    binary::find().expect("everything is built").with_file_name("examples").join("sim")
}

pub fn sim(arguments: &[&str]) -> (bool, String) {
    let output = Command::new(program()).args(arguments).output().expect("the simulator is built");
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&text).into_owned())
}

#[test]
fn no_seed_of_the_quick_gate_breaks_a_promise() {
    let budget = std::env::var("SIM_CPU_SECONDS").ok().and_then(|text| text.parse().ok()).unwrap_or(16);
    // Side by side: a simulation has one thread.
    let half = u64::max(budget / 2, 1).to_string();
    // The Makefile reads it from `.ci/turn`.
    let turn = format!("--turn={}", std::env::var("SIM_TURN").as_deref().unwrap_or("0"));
    let run = |(presets, safety)| {
        sim(&[presets, &turn, "--seed", "100", "--seeds", "100000", "--safety", safety, "--budget", &half])
    };
    std::thread::scope(|scope| {
        // The budget ends within the first seeds, so each side takes one half.
        let sides = [("all", "4"), ("swarm", "2")];
        for side in sides.map(|side| scope.spawn(move || run(side))) {
            let (sound, text) = side.join().expect("the run does not panic");
            println!("{text}");
            assert!(sound, "{text}");
        }
    });
}
