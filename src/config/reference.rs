//! The configuration reference that `holdfast config keys` prints.

use std::fmt::Write;

use super::key::{CommandRole, KEYS};

/// The table of `docs/configuration.md`.
pub fn markdown() -> String {
    let mut table =
        String::from("| key | environment | flag | default | commands | description |\n|---|---|---|---|---|---|\n");
    for key in KEYS {
        let (field, variable) = (key.field(), key.variable());
        let flag =
            if key.secret { format!("`--{}-file FILE`", key.name) } else { format!("`--{} {}`", key.name, key.value) };
        let default = if key.default.is_empty() { "–".to_owned() } else { format!("`{}`", key.default) };
        let roles: Vec<_> = key.roles.iter().map(|role| role.as_str()).collect();
        let roles = if roles.len() == CommandRole::ALL.len() { "all".to_owned() } else { roles.join(", ") };
        let about = key.about;
        let (field, variable) = match (key.name, key.secret) {
            ("config", _) => ("–".to_owned(), format!("`{variable}`")),
            (_, true) => (format!("`{field}`, `{field}_file`"), format!("`{variable}`, `{variable}_FILE`")),
            _ => (format!("`{field}`"), format!("`{variable}`")),
        };
        writeln!(table, "| {field} | {variable} | {flag} | {default} | {roles} | {about} |")
            .expect("writing to a string");
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documentation_has_this_very_table() {
        let page = include_str!("../../docs/configuration.md");
        let begin = "<!-- begin: holdfast config keys -->\n";
        let (_, rest) = page.split_once(begin).expect("the page marks where the table begins");
        let (table, _) = rest.split_once("<!-- end -->").expect("the page marks where the table ends");
        assert!(table == markdown(), "docs/configuration.md is stale: put the output of `holdfast config keys` there");
    }
}
