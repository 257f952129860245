//! An example configuration file, generated from the table of settings, with every setting commented out.

use std::fmt::Write;

use super::key::{CommandRole, KEYS};

const WIDTH: usize = 110;

const HEAD: &str = "\
# Holdfast configuration. Every server setting is listed as a comment, with its default or the format of its value.
# Environment variables (HOLDFAST_…) override this file, and flags override both.
# Validate it with `holdfast config check --role server --config FILE`.
";

pub fn example() -> String {
    let (mut file, mut rare) = (HEAD.to_owned(), false);
    for key in
        KEYS.iter().filter(|key| key.name != "config" && key.roles.iter().any(|role| *role != CommandRole::Client))
    {
        if !key.usual && !rare {
            rare = true;
            file.push_str("\n# Advanced settings. Most installations do not need these.\n");
        }
        file.push('\n');
        let (mut line, about) = ("#".to_owned(), key.about.replace('`', ""));
        for word in about.split_whitespace() {
            if line.len() + word.len() > WIDTH {
                writeln!(file, "{line}").expect("writing to a string");
                line = "#".to_owned();
            }
            write!(line, " {word}").expect("writing to a string");
        }
        writeln!(file, "{line}\n# {}", key.example()).expect("writing to a string");
    }
    file
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::layer::{Value, defaults, file};

    #[test]
    fn every_line_that_sets_something_is_read_as_the_default() {
        let text = example();
        let file = |text: &str| file(std::path::Path::new("example.toml"), text);
        assert!(file(&text).unwrap().is_empty(), "it sets nothing by itself");
        let sets = |line: &&str| line.split_once(" = ").is_some_and(|(field, _)| !field.contains(' '));
        let lines: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("# ")).filter(sets).collect();
        let layer = file(&lines.join("\n")).unwrap();
        let running = KEYS.iter().filter(|key| key.name != "config" && key.roles != [CommandRole::Client]);
        for key in running {
            let set = layer.get(key.name).unwrap_or_else(|| panic!("{} is missing", key.name));
            match defaults().get(key.name) {
                Some(default) => assert!(set.value == default.value, "{}", key.name),
                None => assert_eq!(matches!(set.value, Value::InFile(_)), key.secret, "{}", key.name),
            }
        }
    }
}
