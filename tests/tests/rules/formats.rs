//! Nothing that applies the log depends on the release, so replicas of two releases compute the same state.
//!
//! The rule covers the state machine, every module of the replica that the index reaches, and all of `wire`. A helper
//! or a derived constant is therefore found where it is defined.

use std::collections::{BTreeMap, BTreeSet};

use crate::skips::{root, sources};

/// The names whose values change with each release.
const RELEASE_NAMES: [&str; 6] =
    ["VERSION", "NEWEST", "BASELINE", "PREVIOUS_BASELINE", "PREVIOUS_RELEASE", "CARGO_PKG_VERSION"];

/// The methods of a data directory's `Format` that return such a value.
const RELEASE_CALLS: [&str; 2] = ["format.newest()", "format.founding()"];

/// The only lines that may have such a name, by their file and their beginning.
const ALLOWED: [(&str, &str); 9] = [
    ("wire/src/handshake.rs", "pub const VERSION:"),
    ("wire/src/handshake.rs", "Self { key: secret.into(), other: None, versions: ProtocolVersions::new(VERSION) }"),
    ("wire/src/format.rs", "use crate::handshake::VERSION;"),
    ("wire/src/format.rs", "pub const NEWEST:"),
    ("wire/src/format.rs", "pub const BASELINE:"),
    ("wire/src/format.rs", "pub const PREVIOUS_BASELINE:"),
    ("wire/src/format.rs", "pub const PREVIOUS_RELEASE:"),
    // `needed_for_protocol!` is checked by the compiler, and computes nothing.
    ("wire/src/format.rs", "$crate::format::BASELINE <= $last,"),
    // A replica stops at an entry of a later format, and applies nothing of it.
    ("replica/src/index/command.rs", "const FORMAT_VERSIONS:"),
];

/// The text of each source file, by its path in the repository.
type Sources = BTreeMap<String, String>;

fn product_sources() -> Sources {
    let relative = sources().into_iter().map(|(path, text)| (path.strip_prefix(root()).unwrap().to_owned(), text));
    let named = relative.map(|(path, text)| (path.display().to_string(), text));
    named.filter(|(path, _)| !path.contains("tests/") && !path.ends_with("tests.rs")).collect()
}

/// The lines of a file, without its comments and its tests.
fn code(text: &str) -> impl Iterator<Item = &str> {
    text.lines().take_while(|line| *line != "mod tests {").map(str::trim).filter(|line| !line.starts_with("//"))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
}

/// The top-level module to which a file of the replica belongs.
fn module_of(path: &str) -> Option<&str> {
    words(path.strip_prefix("replica/src/")?).next()
}

/// The names that a line takes from the root of its crate.
fn imports(line: &str) -> impl Iterator<Item = &str> {
    line.split("crate::").skip(1).flat_map(|rest| words(rest).take(if rest.starts_with('{') { usize::MAX } else { 1 }))
}

/// The index, and the modules that it imports directly or through others.
fn applying_modules(sources: &Sources) -> BTreeSet<&str> {
    let mut modules = BTreeSet::new();
    let mut open = vec!["index"];
    while let Some(module) = open.pop() {
        if modules.insert(module) {
            let files = sources.iter().filter(|(path, _)| module_of(path) == Some(module));
            open.extend(files.flat_map(|(_, text)| code(text)).flat_map(imports));
        }
    }
    modules
}

/// The lines of a file that name the release. A private `VERSION` is that of the file's own encoding.
fn release_lines(text: &str) -> impl Iterator<Item = &str> {
    let has_own_version = code(text).any(|line| line.starts_with("const VERSION:"));
    code(text).filter(move |line| {
        let means_own_version = has_own_version && !line.contains("handshake::");
        let is_release_name = |word| RELEASE_NAMES.contains(&word) && !(word == "VERSION" && means_own_version);
        words(line).any(is_release_name) || RELEASE_CALLS.iter().any(|call| line.contains(call))
    })
}

fn violations(sources: &Sources) -> Vec<String> {
    let modules = applying_modules(sources);
    let is_covered = |path: &str| {
        path.starts_with("wire/")
            || path == "replica/src/raft/machine.rs"
            || module_of(path).is_some_and(|module| modules.contains(module))
    };

    let mut found = Vec::new();
    for (path, text) in sources.iter().filter(|(path, _)| is_covered(path)) {
        let is_allowed = |line: &str| ALLOWED.iter().any(|(file, start)| file == path && line.starts_with(start));
        found.extend(release_lines(text).filter(|line| !is_allowed(line)).map(|line| format!("{path}: {line}")));
    }
    found
}

#[test]
fn nothing_that_applies_the_log_depends_on_the_release() {
    let found = violations(&product_sources());
    assert!(found.is_empty(), "compare with the format of a feature, such as SITE_FORMAT:\n{}", found.join("\n"));
}

#[test]
fn direct_and_indirect_dependencies_on_the_release_are_found() {
    let sources = product_sources();
    let known = violations(&sources).len();

    for (path, line) in [
        ("replica/src/index/apply/mod.rs", "use holdfast_wire::format::NEWEST as LIMIT;"),
        ("replica/src/index/apply/mod.rs", "use crate::format::Format;"),
        ("replica/src/index/record.rs", "const MARK: u8 = holdfast_wire::handshake::VERSION;"),
        ("replica/src/raft/machine.rs", "use holdfast_wire::format::BASELINE;"),
        ("replica/src/raft/machine.rs", "let limit = self.format.newest();"),
        ("wire/src/site/formats.rs", "fn is_withheld(format: u8) -> bool { format > BASELINE }"),
        ("wire/src/format.rs", "pub const FEATURE_FORMAT: u8 = VERSION;"),
    ] {
        let mut planted = sources.clone();
        planted.get_mut(path).expect(path).insert_str(0, &format!("{line}\n"));
        assert!(violations(&planted).len() > known, "{path}: {line}");
    }
}
