//! Replaces the SSE-KMS keys of a source with keys of this cluster, as `--kms-key` asks. Pure.

use std::fmt;
use std::str::FromStr;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::encryption::KmsChoice;

use super::{ObjectHead, ServerEncryption};
use crate::encryption::key_name;

/// Matches every key that no other entry names.
const ANY: &str = "*";
/// The replacement that selects SSE-S3.
const SSE_S3: &str = "AES256";
/// The replacement that selects the cluster's default key.
const DEFAULT_KEY: &str = "aws:kms";

/// Entries of the form `OLD=NEW`, separated by commas. A key without an entry keeps its ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KmsKeyMap(Vec<(String, String)>);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not OLD=NEW, where OLD is a key ID or *, and NEW is a key ID, aws:kms or AES256")]
pub struct ParseKeyMapError(String);

impl KmsKeyMap {
    /// The map of a bucket's migration.
    pub fn of(bucket: &Bucket) -> Self {
        bucket.document(Document::KeyMap).and_then(|text| text.parse().ok()).unwrap_or_default()
    }

    /// The SSE-KMS parameters of a copy; `None` if it is to use SSE-S3.
    pub fn choice(&self, source: &KmsChoice) -> Option<KmsChoice> {
        let named = source.key_id.as_deref().and_then(|id| self.0.iter().find(|(old, _)| is_same_key(old, id)));
        let key_id = match named.or_else(|| self.0.iter().find(|(old, _)| old == ANY)).map(|(_, new)| new.as_str()) {
            None => source.key_id.clone(),
            Some(SSE_S3) => return None,
            Some(DEFAULT_KEY) => None,
            Some(id) => Some(id.to_owned()),
        };
        Some(KmsChoice { key_id, ..source.clone() })
    }

    /// Whether some key is mapped to the key `name`.
    pub fn maps_to(&self, name: &str) -> bool {
        self.0.iter().any(|(_, new)| is_same_key(new, name))
    }

    /// Whether the copy of an object that names this key keeps it.
    pub fn keeps(&self, name: &str) -> bool {
        !self.0.iter().any(|(old, _)| old == ANY || is_same_key(old, name))
    }

    /// Describes an object with the encryption that its copy is to have.
    pub fn apply(&self, source: &ObjectHead) -> ObjectHead {
        match source.kms().map(|choice| self.choice(choice)) {
            None => source.clone(),
            Some(Some(kms)) => ObjectHead { kms, ..source.clone() },
            Some(None) => ObjectHead { encryption: ServerEncryption::Managed, ..source.clone() },
        }
    }
}

impl FromStr for KmsKeyMap {
    type Err = ParseKeyMapError;

    fn from_str(text: &str) -> Result<Self, ParseKeyMapError> {
        let entry = |entry: &str| match entry.split_once('=') {
            Some((old, new)) if !old.is_empty() && (new == DEFAULT_KEY || key_name(new).is_ok()) => {
                Ok((old.to_owned(), new.to_owned()))
            }
            Some(_) | None => Err(ParseKeyMapError(entry.to_owned())),
        };
        text.split(',').map(entry).collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Display for KmsKeyMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(|(old, new)| format!("{old}={new}")).collect::<Vec<_>>().join(","))
    }
}

/// A source may have key IDs that are not valid here, which match only as they are spelled.
fn is_same_key(one: &str, other: &str) -> bool {
    one == other || key_name(one).is_ok_and(|name| key_name(other) == Ok(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapped(map: &str, id: &str) -> Option<Option<String>> {
        let source = KmsChoice { key_id: Some(id.to_owned()), ..KmsChoice::default() };
        map.parse::<KmsKeyMap>().unwrap().choice(&source).map(|choice| choice.key_id)
    }

    #[test]
    fn a_named_entry_wins_in_any_spelling_and_other_keys_keep_their_ids() {
        assert_eq!(mapped("*=AES256,hr=payroll", "arn:aws:kms:hr"), Some(Some("payroll".to_owned())));
        assert_eq!(mapped("*=AES256,hr=payroll", "web"), None);
        assert_eq!(mapped("hr=aws:kms", "hr"), Some(None));
        assert_eq!(mapped("hr=AES256", "arn:aws:kms:web"), Some(Some("arn:aws:kms:web".to_owned())));
    }

    #[test]
    fn only_complete_entries_are_accepted() {
        assert_eq!("a=b,*=AES256".parse::<KmsKeyMap>().unwrap().to_string(), "a=b,*=AES256");
        for text in ["", "a", "=b", "a=", "a=*", "a=b,"] {
            assert!(text.parse::<KmsKeyMap>().is_err(), "{text}");
        }
    }
}
