//! Prints results as text or as JSON.

use std::process::ExitCode;

use clap::{Args, ValueEnum};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::table::table;
use super::{CommandError, CommandResult, failed};
use crate::command::print::Stream::Stdout;
use crate::text::printable_value;

/// The `--output` flag.
#[derive(Clone, Copy, Debug, Args)]
pub struct OutputArgs {
    /// Output format
    #[arg(short = 'o', long = "output", default_value = "text", global = true, display_order = 900)]
    format: OutputFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum OutputFormat {
    Text,
    Json,
}

impl OutputArgs {
    pub fn is_json(self) -> bool {
        self.format == OutputFormat::Json
    }

    /// Selects JSON if a command's own `--json` flag is set.
    pub fn or_json(self, json: bool) -> Self {
        if json { Self { format: OutputFormat::Json } } else { self }
    }

    /// Like [`write`](Self::write), but returns success, so that a command can end with it.
    pub fn print<T: Serialize + DeserializeOwned>(self, value: &T, text: impl Fn(&T) -> String) -> CommandResult {
        self.write(value, text)?;
        Ok(ExitCode::SUCCESS)
    }

    /// Prints `value` as JSON, or as `text` formats it.
    pub fn write<T: Serialize + DeserializeOwned>(
        self,
        value: &T,
        text: impl Fn(&T) -> String,
    ) -> Result<(), CommandError> {
        match self.format {
            OutputFormat::Json => Stdout.json(serde_json::to_string_pretty(value).map_err(failed)?),
            OutputFormat::Text => Stdout.lines(&formatted(value, text).map_err(failed)?),
        }
        Ok(())
    }
}

/// Gives `text` a copy of `value` whose strings are printable, so that every line break in the result is its own.
fn formatted<T: Serialize + DeserializeOwned>(value: &T, text: impl Fn(&T) -> String) -> serde_json::Result<String> {
    let exact = serde_json::to_value(value)?;
    let escaped = printable_value(&exact);
    if escaped == exact {
        return Ok(text(value));
    }
    // A type that validates its strings may refuse the escaped ones.
    Ok(T::deserialize(&escaped).map_or_else(|_| plain(&escaped), |value| text(&value)))
}

/// Formats any response: a list of objects as a table, and an object as one line per member.
pub fn plain(response: &Value) -> String {
    match response {
        Value::Array(rows) if rows.iter().all(Value::is_object) => records(rows),
        Value::Array(items) => items.iter().map(|item| cell(item) + "\n").collect(),
        Value::Object(members) => {
            let (tables, lines): (Vec<_>, Vec<_>) = members.iter().partition(|(_, value)| rows(value).is_some());
            let lines: Vec<(String, &Value)> = lines.into_iter().flat_map(|(name, value)| named(name, value)).collect();
            let width = lines.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
            let lines = lines.iter().map(|(name, value)| format!("{name:width$}  {}\n", cell(value)));
            let tables = tables.iter().filter_map(|(name, value)| Some(format!("\n{name}\n{}", records(rows(value)?))));
            lines.chain(tables).collect()
        }
        other => cell(other) + "\n",
    }
}

/// The rows of a member that is a non-empty list of objects.
fn rows(value: &Value) -> Option<&[Value]> {
    value.as_array().map(Vec::as_slice).filter(|rows| !rows.is_empty() && rows.iter().all(Value::is_object))
}

/// A member with its name, or the members of a nested object with names such as `done.last`.
fn named<'a>(name: &str, value: &'a Value) -> Vec<(String, &'a Value)> {
    match value {
        Value::Object(inner) if !inner.is_empty() => {
            inner.iter().map(|(within, value)| (format!("{name}.{within}"), value)).collect()
        }
        value => vec![(name.to_owned(), value)],
    }
}

pub fn cell(value: &Value) -> String {
    match value {
        Value::Null => "–".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) if items.iter().all(|item| !item.is_object() && !item.is_array()) => {
            if items.is_empty() {
                "–".to_owned()
            } else {
                items.iter().map(cell).collect::<Vec<_>>().join(",")
            }
        }
        other => other.to_string(),
    }
}

/// The members that identify a row.
const NAMES: [&str; 5] = ["access_key", "bucket", "id", "key", "name"];

/// Formats objects as a table with a column for every member that any of them has. Identifying columns come first.
pub fn records(rows: &[Value]) -> String {
    let mut names: Vec<&String> = rows.iter().filter_map(Value::as_object).flat_map(|row| row.keys()).collect();
    names.sort_by_key(|name| (!NAMES.contains(&name.as_str()), *name));
    names.dedup();
    if names.is_empty() {
        return String::new();
    }
    let cells = |row: &Value| names.iter().map(|name| cell(&row[name.as_str()])).collect();
    table(names.iter().map(|name| name.to_uppercase()), rows.iter().map(cells))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_formatter_never_sees_a_control_character() {
        type Keys = std::collections::BTreeMap<String, Vec<String>>;
        let keys = Keys::from([("a\nb".to_owned(), vec!["\x1b[2J".to_owned(), "\n".to_owned()])]);
        let lines = |keys: &Keys| keys.iter().map(|(key, all)| format!("{key}\n{}\n", all.join(" "))).collect();
        assert_eq!(formatted(&keys, lines).unwrap(), "a\\nb\n\\u{1b}[2J \\n\n");
        assert_eq!(formatted(&'\n', char::to_string).unwrap(), "\\n\n", "the escaped text is not a char");
    }

    #[test]
    fn lists_are_tables_and_objects_are_lines() {
        let users = json!([{ "name": "ann", "policies": ["a", "b"] }, { "name": "b", "policies": [] }]);
        let text = plain;
        assert_eq!(text(&users), "NAME  POLICIES\nann   a,b\nb     –\n");
        assert_eq!(
            text(&json!([{ "name": "a", "days": 1 }, { "name": "b", "count": 2 }])),
            "NAME  COUNT  DAYS\na     –      1\nb     2      –\n"
        );
        assert_eq!(text(&json!({ "a": 1, "long": null })), "a     1\nlong  –\n");
        assert_eq!(text(&json!({})), "");
        let nested = json!({ "rules": [{ "id": "a", "days": 1 }], "done": { "last": null, "objects": 2 }, "x": [] });
        let expected = "done.last     –\ndone.objects  2\nx             –\n\nrules\nID  DAYS\na   1\n";
        assert_eq!(text(&nested), expected);
    }
}
