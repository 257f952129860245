//! The top-level modules of a crate form layers: no module imports itself through others.

mod imports;
mod tokens;

use std::fs;

use self::imports::Imports;
use crate::skips::root;

/// The folders of the crates whose modules still form cycles. A new crate is checked from the start.
const EXEMPT: [&str; 2] = ["tests", "wire"];

/// The folders of the workspace's crates that have a library.
fn libraries() -> Vec<String> {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let members = manifest.split_once("members = [").and_then(|(_, rest)| rest.split_once(']')).unwrap().0;
    let folders = members.split('"').skip(1).step_by(2).chain(["."]);
    folders.filter(|folder| root().join(folder).join("src/lib.rs").is_file()).map(str::to_owned).collect()
}

#[test]
fn the_top_level_modules_of_a_crate_form_no_import_cycle() {
    let libraries = libraries();
    assert!(libraries.len() >= 5, "only {libraries:?} were found");
    let mut report = String::new();
    for folder in libraries.iter().filter(|folder| !EXEMPT.contains(&folder.as_str())) {
        let source = |file: &str| fs::read_to_string(root().join(folder).join("src").join(file)).ok();
        if let Some(edges) = Imports::read(&source).cycle() {
            report += &format!("\n{folder}/src:\n  {}", edges.join("\n  "));
        }
    }
    assert!(report.is_empty(), "move one of the items of each import cycle to a lower module:{report}");
}

/// The cycle of a crate in which `high` imports `middle`, `middle` imports `low`, and `low/inner.rs` has this text.
fn cycle_with(inner: &str) -> Option<Vec<String>> {
    let files = [
        ("lib.rs", "mod high; mod low; pub mod middle; pub use crate::high::Exported;"),
        ("high.rs", "use crate::middle::Middle;"),
        ("middle.rs", "use super::low;"),
        ("low/mod.rs", "mod inner; #[cfg(test)] mod fixtures;"),
        ("low/fixtures.rs", "use crate::high::High;"),
        ("low/inner.rs", inner),
    ];
    Imports::read(&|file| files.iter().find(|(name, _)| *name == file).map(|(_, text)| (*text).to_owned())).cycle()
}

#[test]
fn a_cycle_is_reported_with_an_import_for_each_edge() {
    let edges = [
        "high -> middle (high.rs uses crate::middle::Middle)",
        "middle -> low (middle.rs uses crate::low)",
        "low -> high (low/inner.rs uses crate::high::High)",
    ];
    assert_eq!(cycle_with("use crate::high::High;").unwrap(), edges);
}

#[test]
fn an_import_counts_however_it_is_written() {
    for inner in [
        "use crate::{low::{A, B}, high};",
        "use super::super::high::High;",
        "mod nested { use super::super::super::high; }",
        "use crate::Exported;",
        "fn f<'a>(_: &'a str) { g('\"', '{', '\\'', \"\\\"//\", r#\"\"\"#, crate::high::VALUE) }",
        "#[cfg(test)] mod tests {} use crate::high;",
        "struct S { #[cfg(test)] a: u8, b: crate::high::High }",
        "#[cfg(not(test))] use crate::high;",
    ] {
        assert_eq!(cycle_with(inner).map(|edges| edges.len()), Some(3), "{inner}");
    }
}

#[test]
fn tests_comments_and_strings_import_nothing() {
    for inner in [
        "use crate::low::Low; use super::high;",
        "/// [`crate::high`]\n/* crate::high */ const PATH: &str = \"crate::high\";",
        "#[cfg(test)] mod tests { use crate::high; }",
        "#[cfg(any(test, feature = \"fuzzing\"))] fn f<A, B>() { crate::high::f() }",
    ] {
        assert_eq!(cycle_with(inner), None, "{inner}");
    }
}
