//! Search filters (RFC 4515) with placeholders. Whatever replaces a placeholder is escaped, so it stays a value.

use ldap3::ldap_escape;

/// The matching rule with which Active Directory follows nested groups.
pub const IN_CHAIN: &str = "1.2.840.113556.1.4.1941";

/// Stands for a name while a template is checked. Its escape is valid only within a value, and completes no other escape.
const PROBE: &str = "*";

/// Finds a person by the name that they sign in with, which replaces `%s`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserFilter {
    text: String,
    attribute: String,
}

/// Finds the groups of a person, whose DN replaces `%d` and whose name replaces `%s`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupFilter(String);

impl UserFilter {
    pub fn parse(text: &str) -> Option<Self> {
        let text = parenthesized(text);
        let comparison = text.split_once("%s")?.0.rsplit('(').next()?;
        let attribute = comparison.split_once('=')?.0.to_ascii_lowercase();
        // Approximate and ordering matches would find other people.
        let is_equality = attribute.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        let filter = Self { text, attribute };
        let is_usable = !filter.text.contains("%d") && is_valid(&filter.named(PROBE)) && is_valid(&filter.anybody());
        (is_equality && is_usable).then_some(filter)
    }

    /// The first attribute that is compared with `%s`, in lowercase. It has the user's name.
    pub fn attribute(&self) -> &str {
        &self.attribute
    }

    pub fn named(&self, name: &str) -> String {
        fill(&self.text, &ldap_escape(name), "")
    }

    /// Matches everybody whom the filter finds under some name.
    pub fn anybody(&self) -> String {
        fill(&self.text.replace("*%s", "%s").replace("%s*", "%s"), "*", "")
    }
}

impl GroupFilter {
    /// A filter without a placeholder is refused, because it would put everybody into the same groups.
    pub fn parse(text: &str) -> Option<Self> {
        let filter = Self(parenthesized(text));
        ((text.contains("%d") || text.contains("%s")) && is_valid(&filter.of(PROBE, PROBE))).then_some(filter)
    }

    /// Whether groups list their members by name.
    pub fn uses_name(&self) -> bool {
        self.0.contains("%s")
    }

    /// Whether the members of a group's groups count as its own.
    pub fn is_nested(&self) -> bool {
        self.0.contains(IN_CHAIN)
    }

    pub fn of(&self, name: &str, dn: &str) -> String {
        fill(&self.0, &ldap_escape(name), &ldap_escape(dn))
    }

    /// Matches every group that the filter finds for somebody. `None` if a comparison names no attribute.
    pub fn anybody(&self) -> Option<String> {
        let widened = self.0.split('(').map(|part| match part.find(')') {
            Some(end) if part.contains("%d") || part.contains("%s") => {
                let attribute = part.split([':', '=', '~', '<', '>']).next().unwrap_or_default();
                format!("{attribute}=*{}", &part[end..])
            }
            _ => part.to_owned(),
        });
        Some(widened.collect::<Vec<_>>().join("(")).filter(|filter| is_valid(filter))
    }
}

fn parenthesized(text: &str) -> String {
    let text = text.trim();
    if text.starts_with('(') { text.to_owned() } else { format!("({text})") }
}

fn is_valid(filter: &str) -> bool {
    ldap3::parse_filter(filter).is_ok()
}

/// Replaces the placeholders of the template, and never those in the values.
fn fill(template: &str, name: &str, dn: &str) -> String {
    template.split("%s").map(|part| part.replace("%d", dn)).collect::<Vec<_>>().join(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_a_value() {
        let users = UserFilter::parse("(&(objectClass=user)(|(sAMAccountName=%s)(mail=%s)))").unwrap();
        assert_eq!(users.attribute(), "samaccountname");
        assert_eq!(users.anybody(), "(&(objectClass=user)(|(sAMAccountName=*)(mail=*)))");
        assert_eq!(UserFilter::parse("uid=%s").unwrap().named("*)(a=\\"), r"(uid=\2a\29\28a=\5c)");
        let groups = GroupFilter::parse("(|(member=%d)(memberUid=%s))").unwrap();
        assert_eq!(groups.of("%d", r"cn=%s\, (x)"), r"(|(member=cn=%s\5c, \28x\29)(memberUid=%d))");
    }

    #[test]
    fn filters_that_cannot_tell_people_apart_are_refused() {
        for text in ["", "(uid=ann)", "(uid=%s", "(uid~=%s)", "(uid>=%s)", "(%s=a)", "(&(uid=%s)(member=%d))"] {
            assert_eq!(UserFilter::parse(text), None, "{text}");
        }
        assert_eq!(GroupFilter::parse("(objectClass=group)"), None);
        assert!(GroupFilter::parse("(member:1.2.840.113556.1.4.1941:=%d)").is_some());
    }

    #[test]
    fn a_group_filter_is_widened_to_any_member() {
        let groups = GroupFilter::parse("(&(objectClass=group)(|(member:1.2.840.113556.1.4.1941:=%d)(memberUid=%s)))");
        assert_eq!(groups.unwrap().anybody().unwrap(), "(&(objectClass=group)(|(member=*)(memberUid=*)))");
    }
}
