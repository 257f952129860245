//! Checks that the advice for users of MinIO names only commands, flags and variables that exist.

use super::definition;
use crate::config::key::ConfigKey;

const SOURCES: [&str; 6] = [
    include_str!("../mc/advice.rs"),
    include_str!("../mc/replication.rs"),
    include_str!("../minio/error.rs"),
    include_str!("../minio/features.rs"),
    include_str!("../../docs/minio.md"),
    include_str!("../../docs/results/conformance.md"),
];

/// The first word of a command line that is neither a subcommand, a flag nor an argument.
fn unknown_word<'a>(mut command: &clap::Command, line: &'a str) -> Option<&'a str> {
    for word in line.split_whitespace().filter(|word| !["\\", "…", "--help"].contains(word)) {
        if let Some(flag) = word.strip_prefix("--") {
            if !command.get_arguments().any(|argument| argument.get_long() == Some(flag)) {
                return Some(word);
            }
        } else if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
        } else if command.has_subcommands() && command.get_positionals().next().is_none() {
            return Some(word);
        }
    }
    None
}

#[test]
fn advice_names_commands_that_exist() {
    let mut root = definition();
    root.build();
    assert_eq!(unknown_word(&root, "cluster empty"), Some("empty"));
    assert_eq!(unknown_word(&root, "remote add NAME --to x"), Some("--to"));
    let lines = SOURCES.iter().flat_map(|source| source.split("`holdfast ").skip(1));
    let lines: Vec<_> = lines.filter_map(|rest| rest.split('`').next()).collect();
    let wrong: Vec<_> = lines.iter().filter(|line| unknown_word(&root, line).is_some()).collect();
    assert!(lines.len() > 40 && wrong.is_empty(), "of {}: {wrong:?}", lines.len());
}

#[test]
fn advice_names_variables_that_exist() {
    let words = SOURCES.iter().flat_map(|source| source.split(|c: char| !c.is_ascii_uppercase() && c != '_'));
    for variable in words.filter(|word| word.starts_with("HOLDFAST_") && !word.ends_with('_')) {
        let name = variable.trim_start_matches("HOLDFAST_").to_lowercase().replace('_', "-");
        assert!(ConfigKey::of(&name).is_some(), "{variable}");
    }
}
