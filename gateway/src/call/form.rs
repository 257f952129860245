//! The fields that precede the file in a form upload, and the file.

use std::collections::BTreeMap;

/// A file whose length is known only at its end, because other fields may follow it.
pub struct LargeFormFile {
    pub body: s3s::Body,
    /// The length if it is the last field.
    pub max_len: u64,
}

impl LargeFormFile {
    /// The line break after the last boundary is optional. Without it, a file exceeds `max_len` by this many bytes.
    pub const OPTIONAL_END: u64 = 2;
}

/// Form fields by lower-case name. A repeated field becomes a list, as in policy conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FormFields(BTreeMap<String, String>);

impl FormFields {
    /// The fields of Signature Version 2, which the policy need not mention.
    pub const VERSION_2: [&str; 2] = ["awsaccesskeyid", "signature"];

    /// Whether the form is signed with Signature Version 2.
    pub fn is_version_2(&self) -> bool {
        self.get("x-amz-signature").is_none() && Self::VERSION_2.iter().any(|name| self.get(name).is_some())
    }

    /// The session token. An empty one counts as none.
    pub fn token(&self) -> Option<&str> {
        self.get("x-amz-security-token").filter(|token| !token.is_empty())
    }

    /// The value of a field, whose name is given in lower case.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// All fields, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The mutable value of a field.
    pub fn get_mut(&mut self, name: &str) -> Option<&mut String> {
        self.0.get_mut(name)
    }

    /// Adds a field.
    pub fn add(&mut self, name: &str, value: String) {
        let name = name.to_ascii_lowercase();
        match self.0.get_mut(&name) {
            Some(known) => {
                known.push(',');
                known.push_str(&value);
            }
            None => {
                self.0.insert(name, value);
            }
        }
    }
}

impl<const N: usize> From<[(&str, &str); N]> for FormFields {
    fn from(pairs: [(&str, &str); N]) -> Self {
        let mut fields = Self::default();
        pairs.into_iter().for_each(|(name, value)| fields.add(name, value.to_owned()));
        fields
    }
}
