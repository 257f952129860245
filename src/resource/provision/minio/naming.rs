//! Names for the users and groups that MinIO knows only by their distinguished names.

use holdfast_gateway_protocol::document_limits::IDENTITY_NAME_CHARS;

use crate::resource::identity;

/// Leaves room for the suffix of [`unused`].
const NAME_CHARS: usize = IDENTITY_NAME_CHARS - 8;

/// A valid name that resembles the value of the first attribute of `dn`.
pub fn of_entry(dn: &str) -> String {
    let is_legal = |character: char| identity::principal_name(&format!("a{character}a")).is_ok();
    let name: String = first_value(dn).chars().filter(|character| is_legal(*character)).take(NAME_CHARS).collect();
    identity::principal_name(name.trim()).unwrap_or("ldap").to_owned()
}

/// `name`, or else the first of `name-2`, `name-3` and so on that is not taken.
pub fn unused(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let stem: String = name.chars().take(NAME_CHARS).collect();
    let numbered = (2..u32::MAX).map(|number| format!("{stem}-{number}"));
    std::iter::once(name.to_owned()).chain(numbered).find(|name| !is_taken(name)).unwrap_or_default()
}

/// The value of the first attribute of `dn`, in its own spelling and without the escapes of RFC 4514.
pub fn first_value(dn: &str) -> String {
    let (mut rest, mut value) = (dn.split_once('=').unwrap_or_default().1.as_bytes(), Vec::new());
    let digit = |byte: &u8| char::from(*byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    loop {
        let (byte, tail) = match rest {
            [b'\\', high, low, tail @ ..] if let Some((high, low)) = digit(high).zip(digit(low)) => {
                (high * 16 + low, tail)
            }
            [] | [b',' | b'+', ..] => return String::from_utf8_lossy(&value).trim().to_owned(),
            [b'\\', byte, tail @ ..] | [byte, tail @ ..] => (*byte, tail),
        };
        value.push(byte);
        rest = tail;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_entry_gets_a_valid_name() {
        for (dn, name) in [
            ("uid=Bob,ou=people,dc=io", "Bob"),
            ("CN=Smith\\, Jo,DC=io", "Smith Jo"),
            ("cn=Ren\\C3\\A9e\\2C R+sn=x,dc=io", "Renée R"),
            ("cn=a/b,dc=io", "ab"),
            ("cn=\\,,dc=io", "ldap"),
        ] {
            assert_eq!(of_entry(dn), name);
        }
        let long = of_entry(&format!("cn={},dc=io", "x".repeat(500)));
        assert!(identity::principal_name(&unused(&long, |name| name == long)).is_ok());
        assert_eq!(unused("a", |name| ["a", "a-2"].contains(&name)), "a-3");
    }
}
