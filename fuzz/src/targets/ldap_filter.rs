//! LDAP search filters. The lines of an input are an operator's template, a user's name and a DN. If the template is
//! accepted, the name and the DN change only values of the filter that the server receives, and never its structure.

use holdfast_gateway::ldap::{GroupFilter, UserFilter};
use ldap3::asn1::{ASNTag, PL, StructureTag};

/// The bytes that stand for the name and the DN, which do not occur in UTF-8, and their escapes.
const NAME_MARK: (u8, &str) = (0xF8, r"\f8");
const DN_MARK: (u8, &str) = (0xF9, r"\f9");

pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let [template, name, dn] = text.splitn(3, '\n').collect::<Vec<_>>()[..] else { return };
    let has_mark = [NAME_MARK.1, DN_MARK.1].iter().any(|mark| template.to_ascii_lowercase().contains(mark));
    // Nobody signs in with an empty name.
    if has_mark || name.is_empty() || dn.is_empty() {
        return;
    }

    if let Some(users) = UserFilter::parse(template) {
        assert_eq!(sent(&users.named(name)), expected(template, name, dn), "{template:?} with {name:?}");
        assert!(ldap3::parse_filter(format!("(&(a=b){})", users.anybody())).is_ok(), "{template:?}");
    }
    if let Some(groups) = GroupFilter::parse(template) {
        assert_eq!(sent(&groups.of(name, dn)), expected(template, name, dn), "{template:?} with {name:?} and {dn:?}");
    }
}

/// The filter as the client encodes it.
fn sent(filter: &str) -> StructureTag {
    ldap3::parse_filter(filter).unwrap_or_else(|()| panic!("{filter:?} is not a filter")).into_structure()
}

/// Parses the template first, and only then puts the name and the DN into it.
fn expected(template: &str, name: &str, dn: &str) -> StructureTag {
    let marked = template.trim().replace("%s", NAME_MARK.1).replace("%d", DN_MARK.1);
    let parsed = ldap3::parse_filter(if marked.starts_with('(') { marked } else { format!("({marked})") });
    let mut filter =
        parsed.unwrap_or_else(|()| panic!("a placeholder is outside a value: {template:?}")).into_structure();
    substitute(&mut filter, name, dn);
    filter
}

fn substitute(filter: &mut StructureTag, name: &str, dn: &str) {
    match &mut filter.payload {
        PL::C(children) => children.iter_mut().for_each(|child| substitute(child, name, dn)),
        PL::P(value) => {
            for byte in std::mem::take(value) {
                match byte {
                    _ if byte == NAME_MARK.0 => value.extend_from_slice(name.as_bytes()),
                    _ if byte == DN_MARK.0 => value.extend_from_slice(dn.as_bytes()),
                    _ => value.push(byte),
                }
            }
        }
    }
}
