//! Answers of the admin API as text: a list of objects is a table, an object is one line per member.

mod reports;
mod rules;

use holdfast_gateway::policy::{Policy, public};
use serde_json::{Value, json};

use super::question::TextView;

/// The answer as text.
pub fn text(view: TextView, answer: &Value) -> String {
    match view {
        TextView::Plain | TextView::Undeleted => plain(answer),
        TextView::Document => format!("{:#}\n", answer["document"]),
        TextView::Buckets => table(&answer.as_array().into_iter().flatten().map(bucket).collect::<Vec<_>>()),
        TextView::Keys => table(&answer.as_array().into_iter().flatten().map(key).collect::<Vec<_>>()),
        TextView::Removed => reports::removed(answer),
        TextView::Findings => reports::findings(answer),
        TextView::Lifecycle => rules::text(answer),
    }
}

/// What was asked for and did not come about, though the answer is sound.
pub fn missing(view: TextView, answer: &Value) -> Option<String> {
    if view == TextView::Findings {
        return reports::open_findings(answer);
    }
    let rows = answer.as_array().filter(|_| view == TextView::Undeleted)?;
    let left = rows.iter().filter(|row| row["back"] != true).count();
    match (rows.len(), left) {
        (0, _) => Some("nothing came back: nothing of that kind is gone (`--list` shows what is)".to_owned()),
        (_, 0) => None,
        (all, left) => Some(format!("{left} of {all} objects did not come back")),
    }
}

/// A bucket's row, with who gets in rather than by which statements.
fn bucket(bucket: &Value) -> Value {
    let name = bucket["name"].as_str().unwrap_or_default();
    let access = match &bucket["policy"] {
        Value::Null => "owner",
        policy if Policy::bucket(&policy.to_string(), name).is_ok_and(|policy| public::is_public(&policy)) => "public",
        _ => "by policy",
    };
    let mut row = bucket.clone();
    if let Some(row) = row.as_object_mut() {
        row.remove("policy");
        row.insert("access".to_owned(), json!(access));
    }
    row
}

/// A key's row. The policy itself is too long for a table, and `-o json` shows it.
fn key(key: &Value) -> Value {
    let mut row = key.clone();
    if let Some(policy) = row.get_mut("policy") {
        *policy = json!("own");
    }
    row
}

fn plain(answer: &Value) -> String {
    match answer {
        Value::Array(rows) if rows.iter().all(Value::is_object) => table(rows),
        Value::Array(items) => items.iter().map(|item| cell(item) + "\n").collect(),
        Value::Object(members) => {
            let (tables, lines): (Vec<_>, Vec<_>) = members.iter().partition(|(_, value)| rows(value).is_some());
            let lines: Vec<(String, &Value)> = lines.into_iter().flat_map(|(name, value)| named(name, value)).collect();
            let width = lines.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
            let lines = lines.iter().map(|(name, value)| format!("{name:width$}  {}\n", cell(value)));
            let tables = tables.iter().filter_map(|(name, value)| Some(format!("\n{name}\n{}", table(rows(value)?))));
            lines.chain(tables).collect()
        }
        other => cell(other) + "\n",
    }
}

/// The rows of a member that is a table.
fn rows(value: &Value) -> Option<&[Value]> {
    value.as_array().map(Vec::as_slice).filter(|rows| !rows.is_empty() && rows.iter().all(Value::is_object))
}

/// A member, or those of a member: `done.last`.
fn named<'a>(name: &str, value: &'a Value) -> Vec<(String, &'a Value)> {
    match value {
        Value::Object(inner) if !inner.is_empty() => {
            inner.iter().map(|(within, value)| (format!("{name}.{within}"), value)).collect()
        }
        value => vec![(name.to_owned(), value)],
    }
}

pub(super) fn cell(value: &Value) -> String {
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

/// What identifies a row.
const NAMES: [&str; 5] = ["access_key", "bucket", "id", "key", "name"];

fn table(rows: &[Value]) -> String {
    // What is left out where it is not set has a column all the same; first comes what a row is called.
    let mut names: Vec<&String> = rows.iter().filter_map(Value::as_object).flat_map(|row| row.keys()).collect();
    let rank = |name: &str| !NAMES.contains(&name);
    names.sort_by(|a, b| (rank(a), a).cmp(&(rank(b), b)));
    names.dedup();
    if names.is_empty() {
        return String::new();
    }
    let mut lines = vec![names.iter().map(|name| name.to_uppercase()).collect::<Vec<_>>()];
    lines.extend(rows.iter().map(|row| names.iter().map(|name| cell(&row[name.as_str()])).collect()));
    let widths: Vec<usize> = (0..names.len())
        .map(|column| lines.iter().map(|line| line[column].chars().count()).max().unwrap_or(0))
        .collect();
    let line = |line: &Vec<String>| {
        let cells = line.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned() + "\n"
    };
    lines.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lists_are_tables_and_objects_are_lines() {
        let users = json!([{ "name": "ann", "policies": ["a", "b"] }, { "name": "b", "policies": [] }]);
        let text = |answer: &Value| text(TextView::Plain, answer);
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

    #[test]
    fn buckets_are_shown_with_who_gets_in() {
        let policy = |principal: &str| json!({ "Statement": { "Effect": "Allow", "Principal": principal, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::b/*" } });
        let named = |policy: Value| json!({ "name": "b", "policy": policy });
        let mut ann = policy("*");
        ann["Statement"]["Principal"] = json!({ "AWS": "arn:aws:iam:::user/ann" });
        let buckets = json!([named(Value::Null), named(policy("*")), named(ann)]);
        assert_eq!(text(TextView::Buckets, &buckets), "NAME  ACCESS\nb     owner\nb     public\nb     by policy\n");
    }

    #[test]
    fn what_did_not_come_back_is_missing() {
        let row = |back: bool| json!({ "key": "k", "back": back });
        let missing = |rows: Value| missing(TextView::Undeleted, &rows);
        assert_eq!(missing(json!([row(true)])), None);
        assert!(missing(json!([])).is_some_and(|said| said.contains("nothing came back")));
        assert_eq!(missing(json!([row(true), row(false)])).as_deref(), Some("1 of 2 objects did not come back"));
    }
}
