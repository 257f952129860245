//! `.ci/toolchain` goes on with a sufficient compiler if it cannot install the pinned one.

use std::process::{Command, Output};

use crate::skips::root;

/// A rustup without a network. Its toolchains are named after their versions.
const OFFLINE_RUSTUP: &str = r#"
    rustup() { [ "$*" = 'toolchain list' ] && printf '%s\n' $INSTALLED; }
    rustc() { echo "rustc $RUSTUP_TOOLCHAIN (0000000 2026-01-01)"; }
    export -f rustup rustc
    exec "$0" "$@"
"#;
const OLDEST: &str = concat!(env!("CARGO_PKG_RUST_VERSION"), ".0");

fn choose(installed: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new("bash");
    command.args(["-c", OFFLINE_RUSTUP]).arg(root().join(".ci/toolchain")).args(arguments);
    command.env("INSTALLED", installed).env_remove("RUSTUP_TOOLCHAIN").output().unwrap()
}

#[test]
fn the_newest_installed_release_is_used_and_named() {
    for (others, expected) in [("1.9.0 1.900.0-nightly", OLDEST), ("1.200.1", "1.200.1")] {
        let done = choose(&format!("{others} {OLDEST}"), &[]);

        assert!(done.status.success(), "{done:?}");
        assert_eq!(String::from_utf8_lossy(&done.stdout).trim(), expected);
        assert!(String::from_utf8_lossy(&done.stderr).contains(&format!("installed Rust {expected}")), "{done:?}");
    }
}

#[test]
fn an_older_compiler_is_refused_with_the_required_version() {
    let done = choose(&format!("1.99.1 {OLDEST}-beta.1"), &[]);

    assert!(!done.status.success() && done.stdout.is_empty(), "{done:?}");
    assert!(String::from_utf8_lossy(&done.stderr).contains(&format!("requires Rust {OLDEST}")), "{done:?}");
}

#[test]
fn lints_and_releases_accept_only_the_pinned_compiler() {
    assert!(!choose("1.200.1", &["pinned"]).status.success());
}
