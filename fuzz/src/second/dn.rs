//! A reference reader of distinguished names (RFC 4514), which also allows the spaces of RFC 1779 around separators.

/// An attribute's type and its value, as they are compared: in uppercase, and with single spaces between words.
pub type Assertion = (String, String);

/// The components of a name, each with its assertions in sorted order. `None` if the text is not a name, or has a
/// quoted, binary or blank value.
pub fn components(text: &str) -> Option<Vec<Vec<Assertion>>> {
    let mut rest = text.as_bytes();
    let mut components = Vec::new();
    let mut assertions = Vec::new();
    loop {
        assertions.push((attribute(&mut rest)?, value(&mut rest)?));

        let separator = rest.split_off_first();
        if separator != Some(&b'+') {
            assertions.sort();
            components.push(std::mem::take(&mut assertions));
        }
        if separator.is_none() {
            return Some(components);
        }
    }
}

/// A value in the form in which it is compared.
pub fn comparable(value: &str) -> String {
    let words: Vec<&str> = value.split(' ').filter(|word| !word.is_empty()).collect();
    words.join(" ").chars().flat_map(char::to_uppercase).collect()
}

/// Reads a type and its equals sign.
fn attribute(rest: &mut &[u8]) -> Option<String> {
    let end = rest.iter().position(|byte| *byte == b'=')?;
    let name = std::str::from_utf8(&rest[..end]).ok()?.trim_matches(' ');
    *rest = &rest[end + 1..];

    let is_legal = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '.');
    is_legal.then(|| name.to_ascii_uppercase())
}

/// Reads a value up to the separator that ends it.
fn value(rest: &mut &[u8]) -> Option<String> {
    while let [b' ', tail @ ..] = *rest {
        *rest = tail;
    }
    if rest.starts_with(b"#") {
        return None;
    }

    let mut plain = Vec::new();
    loop {
        let (byte, length) = match **rest {
            [] | [b',' | b'+', ..] => break,
            [b'"' | b';', ..] | [b'\\'] => return None,
            [b'\\', high, ..] if high.is_ascii_hexdigit() => (hex::decode(rest.get(1..3)?).ok()?[0], 3),
            [b'\\', special, ..] => (special, 2),
            [byte, ..] => (byte, 1),
        };
        plain.push(byte);
        *rest = &rest[length..];
    }
    Some(comparable(std::str::from_utf8(&plain).ok()?)).filter(|value| !value.is_empty())
}
