//! No test passes by being skipped: skips are counted, unexpected ones fail in CI, and a make target runs every ignored
//! test.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_tests::prove::real::SUITES;
use holdfast_tests::skip::{Need, report};

pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("this crate is in a folder of the repository")
}

/// All Rust files of the workspace but this one, with their text.
pub fn sources() -> Vec<(PathBuf, String)> {
    let mut open = ["src", "wire", "cluster", "replica", "gateway", "text", "tls", "logging", "tests", "fuzz/src"]
        .map(|dir| root().join(dir))
        .to_vec();
    let mut found = Vec::new();
    while let Some(path) = open.pop() {
        if path.is_dir() {
            open.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|end| end == "rs") && !path.ends_with(file!()) {
            found.push((path.clone(), fs::read_to_string(path).unwrap()));
        }
    }
    found
}

/// The names and commands of the suites in `.ci/suites`.
fn suites() -> Vec<(String, String)> {
    let table = fs::read_to_string(root().join(".ci/suites")).unwrap();
    let rows = table.lines().filter(|line| !line.starts_with('#'));
    let ends = rows.filter_map(|row| Some((row.split_once('|')?.0, row.rsplit_once('|')?.1)));
    ends.map(|(name, command)| (name.trim().to_owned(), command.trim().to_owned())).collect()
}

/// The commands of `make TARGET`.
fn commands(makefile: &str, target: &str) -> String {
    if let Some(suite) = target.strip_prefix("suite NAME=") {
        return suites().into_iter().filter(|(name, _)| name == suite).map(|(_, command)| command).collect();
    }

    let target = target.strip_prefix("bench ARGS=").unwrap_or(target);
    let rule = makefile.lines().skip_while(|line| !line.starts_with(&format!("{target}:"))).skip(1);
    rule.take_while(|line| line.starts_with('\t')).collect()
}

/// Whether the target that `attribute` names runs the test `name` in the file `path`.
fn is_run(makefile: &str, attribute: &str, path: &Path, name: &str) -> bool {
    let Some(target) = attribute.split("`make ").nth(1).and_then(|rest| rest.split('`').next()) else { return false };
    let module = path.strip_prefix(root().join("tests/tests/e2e")).ok().and_then(|path| path.iter().next());
    let module = module.and_then(|module| Path::new(module).file_stem()?.to_str());
    if target == "prove" {
        return SUITES.iter().any(|suite| module == Some(suite.module));
    }

    let commands = commands(makefile, target);
    if let Some(suite) = commands.strip_prefix(".ci/tests faults ") {
        return module == Some(suite);
    }

    let runs_ignored = commands.contains("--ignored") || commands.starts_with(".ci/tests long ");
    runs_ignored && commands.split_whitespace().any(|word| word.ends_with(&format!("::{name}")))
}

/// `make prove` would stop at a test that has been moved or renamed.
#[test]
fn the_tests_that_find_planted_bugs_exist() {
    let (table, sources) = (fs::read_to_string(root().join("tests/src/prove/planted_bugs.rs")).unwrap(), sources());
    let quoted = table.split("Finder::Test(").filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next());
    let tests: Vec<&str> = quoted.collect();
    assert!(tests.len() > 5, "only {tests:?} were found");
    for test in tests {
        let (module, name) = test.rsplit_once("::").unwrap();
        let file = format!("src/{}", module.replace("::", "/"));
        let is_module = |path: &Path| {
            let path = path.with_extension("");
            let path = if path.ends_with("mod") { path.parent().unwrap() } else { &path };
            path.ends_with(&file) || path.join("tests").ends_with(&file)
        };
        let exists = sources.iter().any(|(path, text)| is_module(path) && text.contains(&format!("fn {name}(")));
        assert!(exists, "there is no test {test}");
    }
}

#[test]
fn a_make_target_runs_every_ignored_test() {
    let makefile = fs::read_to_string(root().join("Makefile")).unwrap();
    let mut ignored = 0;
    for (path, text) in sources() {
        for rest in text.split("#[ignore").skip(1) {
            let (attribute, rest) = rest.split_once("fn ").expect("a test follows");
            let name = rest.split('(').next().unwrap_or_default();
            let advice = "its reason must name, as `make TARGET`, a target that runs it";
            assert!(is_run(&makefile, attribute, &path, name), "{}: {name} is ignored: {advice}", path.display());
            ignored += 1;
        }
    }
    assert!(ignored > 10, "only {ignored} were found");
    let path = root().join("tests/tests/e2e/golden.rs");
    for (attribute, name) in
        [("slow", "make"), ("`make prove`", "make"), ("`make test`", "make"), ("`make golden`", "other")]
    {
        assert!(!is_run(&makefile, attribute, &path, name), "{attribute} {name}");
    }
}

#[test]
fn no_test_prints_a_skip_of_its_own() {
    for (path, text) in sources().into_iter().filter(|(path, _)| !path.ends_with("tests/src/fault.rs")) {
        let prints = text.lines().map(str::to_lowercase).filter(|line| line.contains("println!"));
        for line in prints {
            let skips = line.contains("skip") || line.contains("return println!") || line.contains("nothing tested");
            assert!(!skips, "{}: use `holdfast_tests::skip` instead of {line}", path.display());
        }
    }
}

#[test]
fn only_an_unexpected_skip_fails_and_only_in_ci() {
    let fails = |strict, need| std::panic::catch_unwind(|| report(&mut Vec::new(), strict, need, "x", &"y")).is_err();
    let (present, absent) = (Need::Package("dpkg"), Need::Loop("no-such-file-system"));
    assert_eq!(fails(true, present), Path::new("/usr/bin/apt-cache").exists());
    assert!(!fails(false, present) && !fails(true, absent));
    assert_eq!(fails(true, Need::Root), rustix::process::getuid().is_root());
}

#[test]
fn the_summary_lists_every_skip_before_the_totals() {
    let mut output = b"test a ... ".to_vec();
    report(&mut output, false, Need::Loop("no-such-file-system"), "power cuts", &"two\nlines");
    output.extend(
        b"test result: ok. 3 passed; 0 failed; 2 ignored\ntest result: FAILED. 1 passed; 1 failed; 0 ignored\n",
    );
    let script = ["sh", "-c", r#"printf %s "$0" >&2; exit 7"#, &String::from_utf8(output).unwrap()];
    let done = Command::new(root().join(".ci/count")).args(script).output().unwrap();
    let said = String::from_utf8(done.stdout).unwrap();
    let summary: Vec<_> = said.lines().skip_while(|line| *line != "1 skipped:").collect();
    assert_eq!(
        (done.status.code(), summary.len(), summary.last()),
        (Some(7), 3, Some(&"4 passed, 1 failed")),
        "{said}"
    );
    assert!(summary[1].contains("the_totals: power cuts: two lines (this machine lacks Loop("), "{said}");
}
