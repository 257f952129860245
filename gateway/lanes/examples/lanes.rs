//! Prints how many bytes the kernel hashes in a second of CPU time, for 1 to 16 streams.
//!
//! `cargo run --release -p holdfast-gateway-lanes --example lanes`

use std::hint::black_box;

use holdfast_gateway_lanes::{Input, Kernel, Md5};

/// The bytes of each stream in one call, as in the gateway.
const PIECE: usize = 256 << 10;
const STREAMS_MAX: usize = 16;
const CALLS: usize = 4;
/// Each turn measures every case, so that a busy neighbor affects all of them alike.
const TURNS: usize = 31;

fn main() {
    let kernel = Kernel::detect();
    let bodies: Vec<Vec<u8>> = (1..=STREAMS_MAX).map(|lane| vec![lane as u8; PIECE]).collect();
    let pieces: Vec<[&[u8]; 1]> = bodies.iter().map(|body| [body.as_slice()]).collect();
    let mut streams = vec![Md5::default(); STREAMS_MAX];
    let (mut alone, mut together) = (Vec::new(), vec![Vec::new(); STREAMS_MAX]);
    for _ in 0..TURNS {
        alone.push(speed(PIECE, || {
            black_box(fast_md5::digest(black_box(&bodies[0])));
        }));
        for (count, speeds) in (1..).zip(&mut together) {
            speeds.push(speed(count * PIECE, || {
                let inputs = streams.iter_mut().zip(&pieces[..count]).map(|(md5, pieces)| Input::new(md5, pieces));
                kernel.update(inputs.collect());
            }));
        }
    }
    let (alone, best) = median_and_best(alone);
    println!("MiB per CPU second with {}. fast-md5 alone: median {alone:.0}, best {best:.0}.\n", kernel.name());
    println!("| Streams | Median | Best | Median ÷ fast-md5 |\n|---|---|---|---|");
    for (count, (median, best)) in (1..).zip(together.into_iter().map(median_and_best)) {
        println!("| {count} | {median:.0} | {best:.0} | {:.2} |", median / alone);
    }
}

/// The speed of `call`, which hashes `bytes`, in MiB per CPU second.
fn speed(bytes: usize, mut call: impl FnMut()) -> f64 {
    let began = cpu_seconds();
    (0..CALLS).for_each(|_| call());
    (CALLS * bytes) as f64 / f64::from(1 << 20) / (cpu_seconds() - began)
}

fn median_and_best(mut speeds: Vec<f64>) -> (f64, f64) {
    speeds.sort_by(f64::total_cmp);
    (speeds[TURNS / 2], speeds[TURNS - 1])
}

fn cpu_seconds() -> f64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call only writes to `time`.
    assert_eq!(unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) }, 0);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
