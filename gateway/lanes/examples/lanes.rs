//! Prints how many MiB the kernels hash in a second of CPU time, for 1 to 16 streams.
//!
//! `cargo run --release -p holdfast-gateway-lanes --example lanes`

use std::hint::black_box;

// `ring` brings an older version, in which clippy does not find the function that `clippy.toml` forbids.
use getrandom as _;
use holdfast_gateway_lanes::{Hashes, Kernels};
use sha2::Digest;

/// The bytes of each stream in one call, as in the gateway.
const PIECE: usize = 256 << 10;
const STREAMS: [usize; 10] = [1, 2, 3, 4, 5, 6, 8, 10, 12, 16];
const CALLS: usize = 4;
/// Each turn measures every case, so that a busy neighbor affects all of them alike.
const TURNS: usize = 31;

/// Hashes the given streams, each of which is a list of pieces.
type Hash = Box<dyn Fn(&[&[&[u8]]])>;

/// One way to hash, and its speeds for each number of streams.
struct Row {
    name: String,
    hash: Hash,
    speeds: Vec<Vec<f64>>,
}

impl Row {
    fn of_kernel(name: String, hash: impl Fn(&[&[&[u8]]]) + 'static) -> Self {
        Self { name, hash: Box::new(hash), speeds: vec![Vec::new(); STREAMS.len()] }
    }

    /// A library hashes one stream at a time, so only the first column is measured.
    fn of_library<T: 'static>(name: &str, digest: fn(&[u8]) -> T) -> Self {
        let hash: Hash = Box::new(move |streams| drop(black_box(digest(black_box(streams[0][0])))));
        Self { name: name.to_owned(), hash, speeds: vec![Vec::new()] }
    }
}

fn main() {
    let bodies: Vec<Vec<u8>> = (1..=STREAMS[STREAMS.len() - 1]).map(|lane| vec![lane as u8; PIECE]).collect();
    let pieces: Vec<[&[u8]; 1]> = bodies.iter().map(|body| [body.as_slice()]).collect();
    let streams: Vec<&[&[u8]]> = pieces.iter().map(|pieces| &pieces[..]).collect();

    let mut rows = rows();
    for _ in 0..TURNS {
        for row in &mut rows {
            for (count, speeds) in STREAMS.into_iter().zip(&mut row.speeds) {
                speeds.push(speed(count * PIECE, || (row.hash)(&streams[..count])));
            }
        }
    }

    println!("| Streams | {} |", STREAMS.map(|count| count.to_string()).join(" | "));
    println!("|---|{}", "---|".repeat(STREAMS.len()));
    for row in rows {
        let mut cells: Vec<_> = row.speeds.into_iter().map(|speeds| format!("{:.0}", median(speeds))).collect();
        cells.resize(STREAMS.len(), String::new());
        println!("| {} | {} |", row.name, cells.join(" | "));
    }
}

fn rows() -> Vec<Row> {
    let fastest = Kernels::detect();
    let mut rows = vec![
        Row::of_library("MD5, `fast-md5`", fast_md5::digest),
        Row::of_kernel(format!("MD5, {}", fastest.md5_name()), move |streams| hash_bodies(fastest, streams, false)),
        Row::of_library("SHA-256, `sha2`", |bytes| sha2::Sha256::digest(bytes)),
        Row::of_library("SHA-256, `ring`", |bytes| ring::digest::digest(&ring::digest::SHA256, bytes)),
    ];
    for kernels in Kernels::with_each_sha256().into_iter().filter(|kernels| kernels.sha256_name() != "scalar") {
        let name = format!("SHA-256, {}", kernels.sha256_name());
        rows.push(Row::of_kernel(name, move |streams| drop(black_box(kernels.sha256_of_each(streams)))));
    }
    rows.push(Row::of_kernel("MD5 and SHA-256".to_owned(), move |streams| hash_bodies(fastest, streams, true)));
    rows
}

fn hash_bodies(kernels: Kernels, streams: &[&[&[u8]]], with_sha256: bool) {
    let mut hashes = vec![Hashes::new(with_sha256); streams.len()];
    kernels.update(&mut hashes.iter_mut().zip(streams.iter().copied()).collect::<Vec<_>>());
    black_box(hashes);
}

/// The speed of `call`, which hashes `bytes`, in MiB per CPU second.
fn speed(bytes: usize, mut call: impl FnMut()) -> f64 {
    let began = cpu_seconds();
    (0..CALLS).for_each(|_| call());
    (CALLS * bytes) as f64 / f64::from(1 << 20) / (cpu_seconds() - began)
}

fn median(mut speeds: Vec<f64>) -> f64 {
    speeds.sort_by(f64::total_cmp);
    speeds[TURNS / 2]
}

fn cpu_seconds() -> f64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call only writes to `time`.
    assert_eq!(unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) }, 0);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
