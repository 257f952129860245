//! Distinguished names. The normal form of a name denotes the entry that a reference reader finds in its text, and is
//! itself a name. Any escaped text is exactly one value.

use holdfast_gateway_iam::ldap::Dn;

use crate::bounds::measured;
use crate::second::dn::{comparable, components};

/// A name of this many bytes is within the limit, even if all of it has to be escaped.
const SHORT: usize = 600;

pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    check_name(&text);
    check_value(&text);
}

fn check_name(text: &str) {
    let expected = components(text);
    let (parsed, held) = measured(|| text.parse::<Dn>());
    assert!(held <= 4096 + 64 * text.len(), "{held} bytes for {text:?}");

    let Ok(dn) = parsed else {
        return assert!(expected.is_none() || text.len() > SHORT, "a valid name is refused: {text:?}");
    };
    let expected = expected.unwrap_or_else(|| panic!("an invalid name is accepted: {text:?}"));
    assert_eq!(components(dn.as_str()).as_ref(), Some(&expected), "{text:?} became {dn}");
    assert!(dn.as_str().parse().as_ref() == Ok(&dn), "the normal form is not read as itself: {dn}");
    let capitals = text.to_ascii_uppercase().parse::<Dn>();
    assert!(capitals.as_ref() == Ok(&dn) || text.len() > SHORT, "the case matters in {text:?}");

    let parent = dn.parent().and_then(|parent| components(parent.as_str()));
    assert_eq!(parent.unwrap_or_default(), expected[1..], "the parent of {dn}");
}

/// Escapes the text as a server does.
fn check_value(text: &str) {
    let Ok(dn) = format!("cn={},dc=org", ldap3::dn_escape(text)).parse::<Dn>() else {
        return assert!(comparable(text).is_empty() || text.len() > SHORT, "an escaped value is refused: {text:?}");
    };
    let expected = [("CN", comparable(text)), ("DC", "ORG".to_owned())];
    let expected = expected.map(|(attribute, value)| vec![(attribute.to_owned(), value)]);
    assert_eq!(components(dn.as_str()), Some(expected.into()), "{text:?} became {dn}");
}
