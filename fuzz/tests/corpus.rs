//! Replays every saved input through its target: the corpus in `corpus/TARGET.tar.gz`, and the inputs in `found/TARGET`
//! that once exposed a bug.

#![expect(clippy::disallowed_methods, reason = "tests read files and start threads")]

use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_fuzz::TARGETS;

/// The limit for the total size of all inputs, in bytes.
const MAX_BYTES: usize = 2 << 20;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The entries of a directory in order, or none if it does not exist.
fn entries(dir: &Path) -> Vec<PathBuf> {
    let Ok(listing) = std::fs::read_dir(dir) else { return Vec::new() };
    let mut paths: Vec<PathBuf> = listing.map(|entry| entry.expect("a readable directory").path()).collect();
    paths.sort();
    paths
}

fn file_name(path: &Path) -> String {
    path.file_name().expect("a directory entry has a name").to_string_lossy().into_owned()
}

/// The name and contents of each file in a directory.
fn read_inputs(dir: &Path) -> Vec<(String, Vec<u8>)> {
    entries(dir).iter().map(|path| (file_name(path), std::fs::read(path).expect("a readable file"))).collect()
}

/// All inputs of a target. Panics if its archive is missing, damaged or empty. Tests run concurrently, so each passes
/// its own name as `test`.
fn inputs(test: &str, target: &str) -> Vec<(String, Vec<u8>)> {
    let archive = root().join(format!("corpus/{target}.tar.gz"));
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("corpus-{test}-{target}-{}", std::process::id()));
    std::fs::create_dir_all(&dir).expect("a temporary directory");
    let status = Command::new("tar").arg("-xzf").arg(&archive).current_dir(&dir).status().expect("tar is installed");
    let corpus = read_inputs(&dir);
    std::fs::remove_dir_all(&dir).expect("a removable directory");
    assert!(status.success(), "failed to unpack {}", archive.display());
    assert!(!corpus.is_empty(), "{} contains no inputs", archive.display());
    read_inputs(&root().join("found").join(target)).into_iter().chain(corpus).collect()
}

#[test]
fn every_kept_input_holds() {
    let mut threads = Vec::new();
    for target in TARGETS {
        let saved = inputs("replay", target.name);
        // Targets keep their state per thread.
        threads.push(std::thread::spawn(move || {
            for (name, input) in saved {
                if std::panic::catch_unwind(|| (target.run)(&input)).is_err() {
                    panic!("the input {name} fails the target {}", target.name);
                }
            }
        }));
    }
    let failed = threads.into_iter().filter_map(|thread| thread.join().err()).count();
    assert_eq!(failed, 0, "the panics above name the failing inputs");
}

#[test]
fn the_corpus_is_small_and_all_of_it_is_used() {
    for (dir, suffix) in [("corpus", ".tar.gz"), ("found", "")] {
        for path in entries(&root().join(dir)) {
            let name = file_name(&path);
            assert!(name.strip_suffix(suffix).and_then(holdfast_fuzz::target).is_some(), "{dir}/{name} has no target");
        }
    }
    let mut bytes = 0;
    for target in TARGETS {
        bytes += inputs("size", target.name).iter().map(|(_, input)| input.len()).sum::<usize>();
    }
    assert!(bytes <= MAX_BYTES, "the inputs take {bytes} bytes: minimise them with `make fuzz-corpus`");
}
