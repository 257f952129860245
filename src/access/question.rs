//! What a command line asks the admin API about who may do what, and how the answer is shown.

use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use super::provision::Provision;
use crate::text::{self, Markup, ReadFile, TextFileError, pem, secret};

/// One question to the admin API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminCall {
    /// The method.
    pub method: &'static str,
    /// The path, encoded.
    pub path: String,
    /// The body.
    pub body: AdminCallBody,
    /// How the answer is shown as text.
    pub view: TextView,
}

/// How an answer is shown as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextView {
    /// As a table, or a line for each member.
    Plain,
    /// As the JSON of a policy alone, so that it can be put back.
    Document,
    /// Buckets, with who gets in rather than with their policies.
    Buckets,
    /// Lifecycle rules, each in a sentence.
    Lifecycle,
    /// What came back; it is a failure if not all did.
    Undeleted,
    /// Access keys, with whether they have a policy rather than with its text.
    Keys,
    /// What the removal of a user or role has affected.
    Removed,
    /// The findings of a policy check; it is a failure if one is not accepted.
    Findings,
}

/// A body that may stand in files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCallBody {
    /// None.
    None,
    /// This one.
    Json(Value),
    /// JSON with the text of a file under `document`; `-` is the standard input.
    Document(PathBuf),
    /// JSON with the text of a policy file under this field.
    WithFile(Value, &'static str, PathBuf),
    /// A `provision.toml` with all that it names.
    Provision(PathBuf),
    /// JSON with the secret of a file under `secret_key`, and the certificates of another under `ca`.
    Remote {
        /// The rest.
        wish: Value,
        /// The file with the secret; `-` is the standard input.
        secret: PathBuf,
        /// The file with certificates.
        ca: Option<PathBuf>,
    },
}

impl AdminCallBody {
    /// The policy's file, if it has one.
    pub fn document(&self) -> Option<&Path> {
        match self {
            Self::Document(path) | Self::WithFile(_, _, path) => Some(path),
            Self::None | Self::Json(_) | Self::Provision(_) | Self::Remote { .. } => None,
        }
    }

    /// The body's bytes, with its files read by `read`.
    pub fn bytes(self, read: ReadFile<'_>) -> Result<Vec<u8>, TextFileError> {
        let file = |path: PathBuf| text::markup(&path, Markup::Json, read).map(Value::String);
        let body = match self {
            Self::None => return Ok(Vec::new()),
            Self::Json(body) => body,
            Self::Document(path) => json!({ "document": file(path)? }),
            Self::WithFile(mut body, field, path) => {
                body[field] = file(path)?;
                body
            }
            Self::Remote { mut wish, secret, ca } => {
                let text = text::read(&secret, read)?;
                wish["secret_key"] = secret::meant(&text, &["secret_key".to_owned()]).into();
                if let Some(ca) = ca {
                    wish["ca"] = pem::certificates(&ca, read)?.into();
                }
                wish
            }
            Self::Provision(path) => {
                let provision = Provision::load(&path, read)?;
                serde_json::to_value(provision).expect("a provision is always serializable")
            }
        };
        Ok(body.to_string().into_bytes())
    }
}
/// A provision that is longer than one request may be, as several: what others need comes first.
pub fn parts(body: Vec<u8>, most: usize) -> Vec<Vec<u8>> {
    const ORDER: [&str; 7] = ["policies", "users", "groups", "roles", "keys", "remotes", "buckets"];
    let Ok(Value::Object(mut all)) = serde_json::from_slice::<Value>(&body) else { return vec![body] };
    if body.len() <= most {
        return vec![body];
    }
    let (mut parts, mut part, mut len) = (Vec::new(), Map::new(), 0);
    for name in ORDER {
        let Some(Value::Array(entries)) = all.remove(name) else { continue };
        for entry in entries {
            let more = entry.to_string().len() + name.len() + 8;
            if len + more > most && len > 0 {
                parts.push(Value::Object(std::mem::take(&mut part)).to_string().into_bytes());
                len = 0;
            }
            len += more;
            if let Value::Array(list) = part.entry(name).or_insert_with(|| Value::Array(Vec::new())) {
                list.push(entry);
            }
        }
    }
    parts.push(Value::Object(part).to_string().into_bytes());
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_provision_goes_in_parts_and_nothing_is_lost() {
        let entry = |number| json!({ "name": format!("n{number}"), "document": "x".repeat(100) });
        let policies: Vec<_> = (0..30).map(entry).collect();
        let whole = json!({ "users": [{ "name": "u" }], "policies": policies, "keys": [] });
        let bytes = whole.to_string().into_bytes();
        assert_eq!(parts(bytes.clone(), bytes.len()), std::slice::from_ref(&bytes));
        let parts: Vec<Value> = parts(bytes, 1000).iter().map(|part| serde_json::from_slice(part).unwrap()).collect();
        assert!(parts.len() > 3 && parts.iter().all(|part| part.to_string().len() <= 1000));
        let all: Vec<_> = parts.iter().flat_map(|part| part["policies"].as_array().into_iter().flatten()).collect();
        assert!(all.into_iter().eq(&policies));
        assert_eq!(parts.last().unwrap()["users"][0]["name"], "u", "users come behind their policies");
    }
}
