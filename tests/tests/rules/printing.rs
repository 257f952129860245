//! The program prints only through the code that escapes control characters.

use crate::skips::{root, sources};

/// The binary, and the crates that only it uses.
const FOLDERS: [&str; 5] = ["src", "text", "tls", "logging", "gateway/cache"];

/// Ways to reach the terminal, and the files that may use them.
const WRITERS: [(&str, &[&str]); 6] = [
    ("print!(", &[]),
    ("println!(", &[]),
    ("stdout()", &["src/command/print.rs"]),
    ("stderr", &["src/command/print.rs", "logging/src/lines.rs", "src/process/machine/child.rs"]),
    (".verbatim(", &["src/command/print.rs", "src/cli/manual.rs"]),
    (".set_message(", &["src/import/progress.rs"]),
];

#[test]
fn no_code_prints_around_the_escaping() {
    let (mut allowed, mut forbidden) = (0, Vec::new());
    for (path, text) in sources() {
        let Some(path) = path.strip_prefix(root()).ok().filter(|path| FOLDERS.iter().any(|it| path.starts_with(it)))
        else {
            continue;
        };
        for line in text.lines().filter(|line| !line.trim_start().starts_with("//")) {
            let code = line.replace("stderr().is_terminal()", "");
            for (_, files) in WRITERS.iter().filter(|(writer, _)| code.contains(writer)) {
                match files.iter().any(|file| path.as_os_str() == *file) {
                    true => allowed += 1,
                    false => forbidden.push(format!("{}: {}", path.display(), line.trim())),
                }
            }
        }
    }
    assert!(forbidden.is_empty(), "print through src/command/print.rs: {forbidden:#?}");
    assert!(allowed >= 4, "the search has missed the known writers");
}
