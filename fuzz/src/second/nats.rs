//! A reference reader of what a NATS server sends. See "Client Protocol" and "JetStream wire API Reference" in the NATS
//! documentation.

use std::collections::BTreeMap;

use serde_json::Value;

/// For each subject, whether its first message says that a stream has stored what was published. Reading ends at an
/// error or an incomplete message.
pub fn acknowledgements(mut rest: &[u8]) -> BTreeMap<&str, bool> {
    let mut subjects = BTreeMap::new();
    while let Some((subject, headers, payload)) = next_message(&mut rest) {
        subjects.entry(subject).or_insert_with(|| !headers.starts_with(b"NATS/1.0 503") && is_stored(payload));
    }
    subjects
}

fn is_stored(payload: &[u8]) -> bool {
    let Ok(Value::Object(fields)) = serde_json::from_slice(payload) else { return false };
    fields.get("error").is_none_or(Value::is_null)
        && fields.get("stream").and_then(Value::as_str).is_some_and(|stream| !stream.is_empty())
        && fields.get("seq").and_then(Value::as_u64).is_some_and(|sequence| sequence > 0)
}

/// The subject, headers and payload of the next `MSG` or `HMSG`.
fn next_message<'a>(rest: &mut &'a [u8]) -> Option<(&'a str, &'a [u8], &'a [u8])> {
    loop {
        let line = next_line(rest)?;
        // The client reads only a part of the first line.
        if line.starts_with(b"INFO ") {
            continue;
        }

        let mut words = std::str::from_utf8(line).ok()?.split_ascii_whitespace();
        let has_headers = match words.next()? {
            "PING" | "PONG" | "+OK" | "INFO" => continue,
            "MSG" => false,
            "HMSG" => true,
            _ => return None,
        };
        let subject = words.next()?;
        let size: usize = words.next_back()?.parse().ok()?;
        let header_size: usize = if has_headers { words.next_back()?.parse().ok()? } else { 0 };

        let (headers, payload) = rest.split_off(..size)?.split_at_checked(header_size)?;
        // Anything but the end of the line means that the size is wrong.
        return matches!(next_line(rest)?, b"\r\n" | b"\n").then_some((subject, headers, payload));
    }
}

fn next_line<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let end = rest.iter().position(|byte| *byte == b'\n')?;
    rest.split_off(..=end)
}
