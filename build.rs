//! Records the commit in optimized builds, such as that of `cargo install`, unless `BUILD_COMMIT` names it already.
//!
//! Unoptimized builds rely on that variable alone, because a rerun of this script rebuilds the library and its tests.

use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if !std::env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        return;
    }
    println!("cargo::rerun-if-env-changed=BUILD_COMMIT");
    // An unpacked archive may lie inside another project's repository.
    if std::env::var_os("BUILD_COMMIT").is_none()
        && git(&["rev-parse", "--show-prefix"]).is_some_and(|prefix| prefix.is_empty())
        && let Some(commit) = git(&["rev-parse", "HEAD"])
        && let Some(reflog) = git(&["rev-parse", "--git-path", "logs/HEAD"])
    {
        println!("cargo::rerun-if-changed={reflog}");
        println!("cargo::rustc-env=BUILD_COMMIT={commit}");
    }
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
