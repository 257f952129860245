//! Development builds share their work, releases contain nothing that is meant for tests, and CI's mirror has exactly
//! the files of the clone.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::SystemTime;

use serde_json::Value;
use tempfile::TempDir;

use crate::skips::root;

/// The packages that a build with this selection resolves, each with its features.
fn resolved(selection: &[&str]) -> BTreeSet<String> {
    let mut command = Command::new(env!("CARGO"));
    command.args(["tree", "--locked", "--color=never", "--prefix=none", "--format={p} [{f}]"]).args(selection);
    let done = command.current_dir(root()).output().unwrap();
    assert!(done.status.success(), "{done:?}");

    let tree = String::from_utf8(done.stdout).unwrap();
    tree.lines().filter(|line| !line.is_empty()).map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

/// Every selection of `.ci/cargo` lies between these two.
#[test]
fn every_development_build_has_the_same_features() {
    let smallest = resolved(&["--package=holdfast-test-features", "--edges=no-dev"]);
    let largest = resolved(&["--workspace"]);

    let missing: Vec<_> = largest.difference(&smallest).collect();
    assert!(missing.is_empty(), "add the dev-dependencies behind these to tests/features/Cargo.toml: {missing:#?}");
}

/// The crates that `root` needs in Cargo's unit graph, each with whether it is needed for a macro or a build script.
fn dependencies(units: &[Value], root: usize) -> BTreeSet<(usize, bool)> {
    let mut found = BTreeSet::new();
    let mut open = vec![(root, false)];
    while let Some((index, is_below_tool)) = open.pop() {
        let kind = &units[index]["target"]["kind"][0];
        let is_for_tool = is_below_tool || kind == "proc-macro" || kind == "custom-build";
        if found.insert((index, is_for_tool)) {
            let edges = units[index]["dependencies"].as_array().unwrap();
            open.extend(edges.iter().map(|edge| (edge["index"].as_u64().unwrap() as usize, is_for_tool)));
        }
    }
    found
}

/// Cargo gives a macro's dependency other options if a program of the same build links it too.
#[test]
fn no_macro_is_compiled_again_for_the_tests_of_one_crate() {
    let mut command = Command::new(root().join(".ci/cargo"));
    command.args(["build", "--workspace", "--bins", "--tests", "-Zunstable-options", "--unit-graph"]);
    let done = command.env("RUSTC_BOOTSTRAP", "1").env("TEST_PROFILE", "dev").output().unwrap();
    assert!(done.status.success(), "{done:?}");

    let graph: Value = serde_json::from_slice(&done.stdout).unwrap();
    let units = graph["units"].as_array().unwrap();
    let roots = graph["roots"].as_array().unwrap().iter().map(|root| root.as_u64().unwrap() as usize);
    let builds: Vec<_> = roots.map(|root| dependencies(units, root)).collect();
    assert!(builds.len() > 10);

    for build in &builds {
        for &(index, _) in build.iter().filter(|(index, _)| !build.contains(&(*index, false))) {
            let is_linked_elsewhere = builds.iter().any(|other| other.contains(&(index, false)));
            assert!(!is_linked_elsewhere, "give {} a feature in tests/features/Cargo.toml", units[index]["pkg_id"]);
        }
    }
}

#[test]
fn a_release_has_nothing_that_is_meant_for_tests() {
    let release = resolved(&["--features=jemalloc", "--edges=no-dev"]);
    let tests = resolved(&["--workspace", "--features=holdfast-tests/planted-faults"]);
    let mentions = |packages: &BTreeSet<String>, name: &str| {
        packages.iter().any(|package| package.split([' ', '[', ',', ']']).any(|word| word == name))
    };

    for name in ["fixtures", "fuzzing", "planted-faults", "test-util", "holdfast-test-node", "proptest"] {
        assert!(mentions(&tests, name), "the tests no longer use {name}");
        assert!(!mentions(&release, name), "a release has {name}");
    }
}

/// A clone with these files, which all have the same old modification time.
fn clone_with(files: &[(&str, &str)]) -> TempDir {
    let clone = tempfile::tempdir().unwrap();
    let script = fs::read_to_string(root().join(".ci/mirror.py")).unwrap();

    for (name, text) in files.iter().copied().chain([(".ci/mirror.py", script.as_str())]) {
        let path = clone.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        File::open(path).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }
    clone
}

/// Mirrors `clone` into `directory`, and compares the two from within the mirror.
fn mirror_and_compare(clone: &Path, directory: &Path) -> Output {
    let mut command = Command::new("python3");
    command.arg(clone.join(".ci/mirror.py")).args(["diff", "--recursive", "--no-dereference", "."]).arg(clone);
    command.env("CI_DIR", directory).output().unwrap()
}

#[test]
fn the_mirror_follows_contents_and_dates_only_what_has_changed() {
    let directory = tempfile::tempdir().unwrap();
    let copy = |name: &str| -> PathBuf { directory.path().join("source").join(name) };
    let modified = |name: &str| copy(name).metadata().unwrap().modified().unwrap();

    let first = clone_with(&[("same", "1"), ("edited", "1"), ("gone/file", ""), ("link/file", ""), ("tool", "")]);
    let done = mirror_and_compare(first.path(), directory.path());
    assert!(done.status.success(), "{done:?}");
    let first_copied = modified("same");

    let second = clone_with(&[("same", "1"), ("edited", "2"), ("new/file", ""), ("tool", "")]);
    symlink("new", second.path().join("link")).unwrap();
    fs::set_permissions(second.path().join("tool"), fs::Permissions::from_mode(0o755)).unwrap();
    let done = mirror_and_compare(second.path(), directory.path());

    assert!(done.status.success(), "{done:?}");
    assert_eq!(modified("same"), first_copied);
    assert!(modified("edited") > first_copied);
    assert_eq!(copy("tool").metadata().unwrap().permissions().mode() & 0o777, 0o755);
}

#[test]
fn the_mirror_refuses_a_directory_with_other_files() {
    let clone = clone_with(&[]);
    let foreign = clone_with(&[("source/notes", "keep")]);

    let done = mirror_and_compare(clone.path(), foreign.path());

    assert!(!done.status.success());
    assert_eq!(fs::read_to_string(foreign.path().join("source/notes")).unwrap(), "keep");
}

#[test]
fn no_tool_replaces_a_directory_with_other_files() {
    let foreign = clone_with(&[("ruff/notes", "keep")]);

    let mut install = Command::new(root().join(".ci/tools"));
    let done = install.arg("ruff").env("TOOLS", foreign.path()).env("PIP_NO_INDEX", "1").output().unwrap();

    assert!(String::from_utf8_lossy(&done.stderr).contains("set TOOLS to an empty directory"), "{done:?}");
    assert_eq!(fs::read_to_string(foreign.path().join("ruff/notes")).unwrap(), "keep");
}
