//! Makes text that others have chosen, such as keys and the errors of remote stores, safe to print and to log. It can
//! then neither control a terminal, nor forge a line, nor reorder the text around it.

use std::fmt::Write;

use serde_json::Value;

use super::is_invisible;

/// Whether a character is a control character, a line break, a bidirectional control or otherwise invisible.
pub fn is_unprintable(c: char) -> bool {
    c.is_control() || is_invisible(c) || matches!(c, '\u{61c}' | '\u{2028}' | '\u{2029}' | '\u{206a}'..='\u{206f}')
}

fn escape(text: &str, write: impl Fn(&mut String, char)) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_unprintable(c) { write(&mut escaped, c) } else { escaped.push(c) }
    }
    escaped
}

/// Escapes the [unprintable](is_unprintable) characters as `\n` or `\u{1b}`. Applying it twice changes nothing more.
pub fn printable(text: &str) -> String {
    escape(text, |escaped, c| escaped.extend(c.escape_default()))
}

/// Escapes the unprintable characters that JSON allows in strings. The document keeps its value and its layout.
pub fn printable_json(json: &str) -> String {
    escape(json, |escaped, c| match c.is_ascii_whitespace() {
        true => escaped.push(c),
        false => write!(escaped, "\\u{:04x}", u32::from(c)).expect("a string accepts any text"),
    })
}

/// Makes every string and every member name of `value` [printable].
pub fn printable_value(value: &Value) -> Value {
    match value {
        Value::String(text) => printable(text).into(),
        Value::Array(items) => items.iter().map(printable_value).collect(),
        Value::Object(members) => members.iter().map(|(name, it)| (printable(name), printable_value(it))).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_are_escaped_and_letters_are_not() {
        let text = "é日本\x1b[2J\r\n\t\x7f\u{85}\u{9b}\u{61c}\u{2028}\u{202e}\u{2066}";
        assert_eq!(printable(text), r"é日本\u{1b}[2J\r\n\t\u{7f}\u{85}\u{9b}\u{61c}\u{2028}\u{202e}\u{2066}");
        assert_eq!(printable(&printable(text)), printable(text));
    }

    #[test]
    fn json_keeps_its_value_for_every_character() {
        let value = serde_json::json!({ "\u{202e}": [String::from_iter('\0'..=char::MAX)] });
        let json = printable_json(&format!("{value:#}"));
        assert!(!json.contains(|c| c != '\n' && is_unprintable(c)));
        assert_eq!(json.lines().count(), 5);
        assert!(serde_json::from_str::<Value>(&json).unwrap() == value);
    }
}
