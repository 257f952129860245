//! Checks that the pages, headings and repository files that the documentation refers to exist, and that its lists of
//! reliability tests are complete.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use holdfast_tests::prove::real::SUITES;
use holdfast_tests::sim::plan::presets;
use holdfast_wire::planted::PlantedBug;

/// Folders whose files pages name.
const FOLDERS: [&str; 15] = [
    "src",
    "wire",
    "cluster",
    "replica",
    "gateway",
    "text",
    "tls",
    "logging",
    "tests",
    "fuzz",
    "examples",
    "docs",
    "openshift",
    "observability",
    "compose",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("this crate is in a folder of the repository")
}

/// The pages in one folder.
fn pages_in(folder: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(root().join(folder)).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|end| end == "md")).collect()
}

/// The pages of the book.
fn manual() -> Vec<PathBuf> {
    ["docs", "docs/internals", "docs/results"].into_iter().flat_map(pages_in).collect()
}

/// The manual, and the pages outside it.
fn pages() -> Vec<PathBuf> {
    let mut pages = manual();
    pages.extend(pages_in("."));
    pages.push(root().join("openshift/README.md"));
    assert!(pages.len() > 20);
    pages
}

/// The lines outside of code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut code = false;
    text.lines().filter(move |line| {
        let fence = line.trim_start().starts_with("```");
        code ^= fence;
        !code && !fence
    })
}

fn headings(text: &str) -> impl Iterator<Item = &str> {
    prose(text).filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim())
}

/// The anchors of a page's headings, as GitHub makes them, and those of its `<a id="…">` elements.
fn anchors(text: &str) -> BTreeSet<String> {
    let kept = |c: char| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_');
    let explicit =
        prose(text).flat_map(|line| line.split("<a id=\"").skip(1)).filter_map(|rest| rest.split('"').next());
    headings(text)
        .map(|heading| heading.to_lowercase().chars().filter(|c| kept(*c)).collect::<String>().replace(' ', "-"))
        .chain(explicit.map(str::to_owned))
        .collect()
}

/// Whether a reference of the form `PAGE`, `PAGE#ANCHOR` or `PAGE "HEADING"` exists in the repository.
fn resolves(reference: &str) -> bool {
    let page = reference.split(['#', ' ']).next().unwrap();
    let Ok(text) = fs::read_to_string(root().join(page)) else { return false };

    let place = &reference[page.len()..];
    match place.strip_prefix('#') {
        Some(anchor) => anchors(&text).contains(anchor),
        None => place.is_empty() || headings(&text).any(|heading| heading == place.trim().trim_matches('"')),
    }
}

/// The targets of `](…)` links, except external ones.
fn links(text: &str) -> Vec<&str> {
    let ends = prose(text).flat_map(|line| line.split("](").skip(1)).filter_map(|rest| rest.split(')').next());
    ends.filter(|link| !link.contains("://")).collect()
}

/// Code spans that look like paths in the repository.
fn files(text: &str) -> Vec<&str> {
    let spans = prose(text).flat_map(|line| line.split('`').skip(1).step_by(2));
    let ours =
        |span: &&str| FOLDERS.iter().any(|folder| span.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/')));
    spans.filter(ours).filter(|span| !span.contains([' ', '*', '…'])).collect()
}

#[test]
fn links_lead_to_pages_and_headings() {
    let mut dead = Vec::new();
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        for link in links(&text) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.parent().unwrap().join(file) };
            let there = match fs::read_to_string(&target) {
                Ok(text) => anchor.is_empty() || anchors(&text).contains(anchor),
                // A picture.
                Err(_) => anchor.is_empty() && target.is_file(),
            };
            if !there {
                dead.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(dead.is_empty(), "dead links:\n{}", dead.join("\n"));
}

/// Released programs and alerts cannot be changed, and the URLs that they print cannot be redirected.
#[test]
fn links_of_released_versions_still_work() {
    let list = fs::read_to_string(root().join("tests/golden/links.txt")).unwrap();
    let released: Vec<_> = list.lines().filter(|line| !line.starts_with('#')).collect();
    assert!(released.len() > 100);

    let dead: Vec<_> = released.into_iter().filter(|reference| !resolves(reference)).collect();
    assert!(dead.is_empty(), "leave an anchor or a heading with a link to the new place of:\n{}", dead.join("\n"));

    for missing in ["docs/absent.md", "docs/runbooks.md#absent", "docs/runbooks.md \"Absent\""] {
        assert!(!resolves(missing), "{missing}");
    }
}

#[test]
fn files_that_pages_name_exist() {
    let mut gone = Vec::new();
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        let missing = files(&text).into_iter().filter(|file| !root().join(file).exists());
        gone.extend(missing.map(|file| format!("{}: {file}", page.display())));
    }
    assert!(gone.is_empty(), "pages name files that are not there:\n{}", gone.join("\n"));
}

#[test]
fn every_page_is_in_the_table_of_contents() {
    let docs = root().join("docs");
    let table = fs::read_to_string(docs.join("SUMMARY.md")).unwrap();
    let listed: BTreeSet<_> = links(&table).into_iter().map(|link| docs.join(link)).collect();
    for page in manual() {
        assert!(page.ends_with("SUMMARY.md") || listed.contains(&page), "docs/SUMMARY.md lacks {}", page.display());
    }
}

#[test]
fn the_reliability_page_lists_every_preset_planted_bug_suite_and_fuzz_target() {
    let page = fs::read_to_string(root().join("docs/internals/reliability.md")).unwrap();
    let corpus = fs::read_dir(root().join("fuzz/corpus")).unwrap().map(|entry| entry.unwrap().file_name());
    let lists: [(&str, Vec<String>); 4] = [
        ("Presets and planted bugs", presets().map(str::to_owned).collect()),
        ("Presets and planted bugs", PlantedBug::ALL.map(|(name, _)| name.to_owned()).into()),
        ("Real fault tests", SUITES.map(|suite| suite.module.to_owned()).into()),
        ("Fuzz targets", corpus.map(|name| name.to_string_lossy().replace(".tar.gz", "")).collect()),
    ];
    for (heading, names) in lists {
        let section = page.split("\n### ").find(|section| section.starts_with(heading)).expect(heading);
        let missing: Vec<_> = names.iter().filter(|name| !section.contains(&format!("`{name}`"))).collect();
        assert!(missing.is_empty(), "\"{heading}\" in docs/internals/reliability.md lacks {missing:?}");
    }
}

/// The `helm upgrade` commands with arguments that would reset every value that they do not name.
fn forgetful_upgrades(text: &str) -> Vec<String> {
    let text = text.replace("\\\n", " ");
    let commands = text.split("helm upgrade").skip(1).filter_map(|rest| rest.split(['`', '\n']).next());
    // The file of an installation with all of its values, which `helm get values` prints.
    let keeps_values = |it: &str| it.contains("--reuse-values") || it.contains("-f ours.yaml");
    commands.filter(|it| !it.trim().is_empty() && !keeps_values(it)).map(|it| format!("helm upgrade{it}")).collect()
}

#[test]
fn every_helm_upgrade_keeps_the_values_of_the_release() {
    let chart = root().join("openshift/helm/holdfast");
    let templates = fs::read_dir(chart.join("templates")).unwrap().map(|entry| entry.unwrap().path());
    let mut found = Vec::new();
    for file in pages().into_iter().chain(templates).chain([chart.join("values.yaml")]) {
        let commands = forgetful_upgrades(&fs::read_to_string(&file).unwrap());
        found.extend(commands.iter().map(|command| format!("{}: {command}", file.display())));
    }
    assert!(found.is_empty(), "these commands need --reuse-values:\n{}", found.join("\n"));
    let text = "`helm upgrade` or `helm upgrade … --set a=1`\nhelm upgrade r c \\\n  --reuse-values\n";
    assert_eq!(forgetful_upgrades(text), ["helm upgrade … --set a=1"]);
}

#[test]
fn what_is_looked_for_is_found() {
    let text = "# Stop, and `exit` codes\n```\n[no](code.md)\n```\nsee [a](b.md#c), [x](https://y.z) and `src/lib.rs`, `src`, `tests/*.rs`";
    assert_eq!(links(text), ["b.md#c"]);
    assert_eq!(files(text), ["src/lib.rs"]);
    assert_eq!(anchors(text), ["stop-and-exit-codes".to_owned()].into());
}
