//! The CPU time and peak memory of every parser, for an input and for one that is ten times as large. `make parsers`
//! prints the table. The test fails if a cost grows much faster than its input.

mod inputs;
mod refusals;

use crate::bounds::{cpu_micros, measured};

/// Linear growth is 10, and quadratic growth 100. Buffers that double and a busy machine account for the margin.
const GROWTH_MAX: u64 = 30;
/// Differences below these are noise, in microseconds and in bytes.
const NOISE: Cost = Cost { micros: 2000, peak: 64 << 10 };
/// No input may take more memory than this, in bytes.
const MEMORY_CAP: u64 = 32 << 20;

/// A parser, with a way to make inputs for it.
struct Parser {
    name: &'static str,
    /// Makes an input of the given scale, which is 1 or 10.
    input: fn(usize) -> Vec<u8>,
    /// Processes an input, and panics unless the outcome is the intended one.
    run: fn(&[u8]),
}

#[derive(Clone, Copy, Debug)]
struct Cost {
    micros: u64,
    /// The most bytes that were allocated at a time.
    peak: u64,
}

impl Parser {
    /// The size of the input and the lowest cost of up to five runs. Slow inputs are run twice.
    fn measure(&self, scale: usize) -> (usize, Cost) {
        let input = (self.input)(scale);
        let mut least = Cost { micros: u64::MAX, peak: u64::MAX };
        for run in 1..=5 {
            inputs::prepare();
            let before = cpu_micros();
            let ((), peak) = measured(|| (self.run)(&input));
            least = Cost { micros: least.micros.min(cpu_micros() - before), peak: least.peak.min(peak as u64) };
            if run >= 2 && least.micros > 10_000 {
                break;
            }
        }
        (input.len(), least)
    }
}

#[test]
fn time_and_memory_are_linear() {
    let mut failed = Vec::new();
    println!("| Input | kB at 1× | kB at 10× | CPU ms at 1× | CPU ms at 10× | Peak kB at 1× | Peak kB at 10× |");
    println!("|---|---|---|---|---|---|---|");
    for parser in inputs::PARSERS {
        let Ok([(small, one), (large, ten)]) = std::panic::catch_unwind(|| [1, 10].map(|scale| parser.measure(scale)))
        else {
            failed.push(parser.name);
            continue;
        };
        let figures = [small as u64, large as u64, one.micros, ten.micros, one.peak, ten.peak];
        println!(
            "| {} | {} |",
            parser.name,
            figures.map(|figure| format!("{:.1}", figure as f64 / 1000.0)).join(" | ")
        );
        let is_linear =
            ten.micros <= GROWTH_MAX * one.micros + NOISE.micros && ten.peak <= GROWTH_MAX * one.peak + NOISE.peak;
        if !is_linear || ten.peak > MEMORY_CAP {
            failed.push(parser.name);
        }
    }
    assert!(failed.is_empty(), "these cost too much, or had an unexpected outcome: {failed:?}");
}
