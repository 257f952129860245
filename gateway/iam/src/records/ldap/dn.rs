//! Distinguished names (RFC 4514), in a form in which two spellings of one name are equal.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

const BYTES_MAX: usize = 2048;
/// The limit for a name in its normal form, where an escape takes three bytes for one.
const NORMAL_BYTES_MAX: usize = 3 * BYTES_MAX;

/// A distinguished name in lowercase, without insignificant spaces. Special characters in values are escaped in hex, so
/// every comma separates two components.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dn(String);

/// The text is not a distinguished name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a distinguished name like cn=analysts,ou=groups,dc=example,dc=org")]
pub struct DnError(String);

impl Dn {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name of the entry that contains this one.
    pub fn parent(&self) -> Option<Self> {
        self.0.split_once(',').map(|(_, parent)| Self(parent.to_owned()))
    }

    /// Whether this is `base`, or an entry below it.
    pub fn is_within(&self, base: &Self) -> bool {
        self.0.strip_suffix(base.as_str()).is_some_and(|rest| rest.is_empty() || rest.ends_with(','))
    }
}

impl FromStr for Dn {
    type Err = DnError;

    fn from_str(text: &str) -> Result<Self, DnError> {
        let component = |text| {
            let mut pairs = split(text, b'+').map(pair).collect::<Option<Vec<_>>>()?;
            pairs.sort();
            Some(pairs.join("+"))
        };
        let bounded = Some(text).filter(|text| text.len() <= NORMAL_BYTES_MAX);
        let components = bounded.and_then(|text| split(text, b',').map(component).collect::<Option<Vec<_>>>());
        let normal = components.map(|all| all.join(",")).filter(|normal| text.len() <= BYTES_MAX || normal == text);
        normal.map(Self).ok_or_else(|| DnError(text.chars().take(256).collect()))
    }
}

impl fmt::Display for Dn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Splits at each separator that is not escaped.
fn split(text: &str, separator: u8) -> impl Iterator<Item = &str> {
    let mut is_escaped = false;
    text.split(move |c: char| {
        let separates = !is_escaped && c == char::from(separator);
        is_escaped = !is_escaped && c == '\\';
        separates
    })
}

/// Normalizes `TYPE=VALUE`.
fn pair(text: &str) -> Option<String> {
    let (attribute, value) = text.split_once('=')?;
    let attribute = attribute.trim_matches(' ');
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    let value = unescape(value.trim_start_matches(' '))?;
    let words: Vec<&str> = value.split(' ').filter(|word| !word.is_empty()).collect();
    if attribute.is_empty() || !attribute.bytes().all(is_legal) || words.is_empty() {
        return None;
    }
    let mut normal = format!("{}=", attribute.to_ascii_lowercase());
    for c in words.join(" ").chars().map(fold) {
        match c.is_ascii_control() || "\"#+,;<=>\\".contains(c) {
            true => normal += &format!("\\{:02x}", u32::from(c)),
            false => normal.push(c),
        }
    }
    Some(normal)
}

/// The lowercase letter of an uppercase one. Look-alikes such as the Kelvin sign stay as they are, because a server may
/// tell them from the letter.
fn fold(c: char) -> char {
    c.to_lowercase().next().filter(|lower| lower.to_uppercase().eq([c])).unwrap_or(c)
}

/// Returns `None` for the quoted and the binary form of a value, which servers do not send for names.
fn unescape(text: &str) -> Option<String> {
    let (mut bytes, mut plain) = (text.bytes(), Vec::new());
    let digit = |byte: u8| char::from(byte).to_digit(16).map(|digit| digit as u8);
    while let Some(byte) = bytes.next() {
        plain.push(match byte {
            b'\\' => match bytes.next()? {
                high if high.is_ascii_hexdigit() => digit(high)? * 16 + digit(bytes.next()?)?,
                special => special,
            },
            b'"' | b';' => return None,
            b'#' if plain.is_empty() => return None,
            byte => byte,
        });
    }
    String::from_utf8(plain).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn normal(text: &str) -> String {
        text.parse::<Dn>().unwrap().0
    }

    #[test]
    fn spellings_of_one_name_are_equal() {
        for (text, expected) in [
            ("CN=Analysts, OU = Groups ,DC=Example", "cn=analysts,ou=groups,dc=example"),
            (r"cn=Smith\, Ann,dc=org", r"cn=smith\2c ann,dc=org"),
            (r"cn=Smith\2C   Ann,dc=org", r"cn=smith\2c ann,dc=org"),
            (r"cn=J\C3\9CRGEN,dc=org", "cn=jürgen,dc=org"),
            ("uid=b+cn=a,dc=org", "cn=a+uid=b,dc=org"),
            (r"cn=a\\,dc=org", r"cn=a\5c,dc=org"),
            (r"cn=\#1,dc=org", r"cn=\231,dc=org"),
        ] {
            assert_eq!((normal(text), normal(expected)), (expected.to_owned(), expected.to_owned()));
        }
    }

    #[test]
    fn different_names_stay_different() {
        assert_ne!(normal(r"cn=a\,ou=admins,dc=org"), normal("cn=a,ou=admins,dc=org"));
        assert_ne!(normal("cn=\u{212a}eys,dc=org"), normal("cn=keys,dc=org"));
        assert_eq!(r"cn=a\,ou=b,dc=org".parse::<Dn>().unwrap().parent().unwrap().as_str(), "dc=org");
    }

    #[test]
    fn other_text_is_refused() {
        let long = format!("cn={}", "X".repeat(BYTES_MAX));
        for text in ["", "ann", "cn=", "=a", "cn=a,", "cn=a;dc=b", r"cn=a\", r"cn=\4", r"cn=\ff", "cn=\"a\"", &long] {
            assert!(text.parse::<Dn>().is_err(), "{text}");
        }
        assert!(format!("cn={}", "x".repeat(NORMAL_BYTES_MAX)).parse::<Dn>().is_err());
    }
}
