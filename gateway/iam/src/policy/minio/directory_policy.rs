//! Policies of users from an LDAP directory, for whom MinIO gives some keys and variables other values.
//!
//! | MinIO | its value there | Holdfast |
//! |---|---|---|
//! | `ldap:username` | the sign-in name | `aws:username` |
//! | `ldap:user`, `aws:username`, `aws:userid` | the user's DN | none |
//! | `ldap:groups`, `jwt:groups` | the DNs of the user's groups | none |

use serde_json::{Map, Value};

use super::translate::{Translation, translate};

const NAME_IN_MINIO: &str = "ldap:username";
const NAME: &str = "aws:username";
const DISTINGUISHED_NAMES: [&str; 5] = ["aws:userid", "aws:username", "jwt:groups", "ldap:groups", "ldap:user"];

/// Like [`translate`], for a policy that applies to directory users.
pub fn translate_for_directory(document: &Value) -> Result<Translation, String> {
    translate(&rewritten(document)?)
}

/// Whether the policy's effect depends on the name of a directory user.
pub fn uses_sign_in_name(document: &Value) -> bool {
    rewritten(document).is_ok_and(|rewritten| rewritten != *document)
}

/// The parsers of documents bound the depth.
fn rewritten(value: &Value) -> Result<Value, String> {
    let unknown =
        |key: &str| format!("for a directory user, {key} has distinguished names in MinIO, but not in Holdfast");
    let variable = |key: &str| format!("${{{key}}}");
    Ok(match value {
        Value::String(text) => match DISTINGUISHED_NAMES.into_iter().find(|key| text.contains(&variable(key))) {
            Some(key) => return Err(unknown(&variable(key))),
            None => text.replace(&variable(NAME_IN_MINIO), &variable(NAME)).into(),
        },
        Value::Array(values) => Value::Array(values.iter().map(rewritten).collect::<Result<_, _>>()?),
        Value::Object(fields) => {
            let mut next = Map::new();
            for (key, value) in fields {
                if DISTINGUISHED_NAMES.iter().any(|known| key.eq_ignore_ascii_case(known)) {
                    return Err(unknown(key));
                }
                let key = if key.eq_ignore_ascii_case(NAME_IN_MINIO) { NAME } else { key.as_str() };
                next.insert(key.to_owned(), rewritten(value)?);
            }
            Value::Object(next)
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn denial(resource: &str, key: &str) -> Value {
        let (resource, condition) = (format!("arn:aws:s3:::{resource}"), json!({ "StringEquals": { key: ["ann"] } }));
        json!({ "Statement": [{ "Effect": "Deny", "Action": "s3:GetObject", "Resource": resource, "Condition": condition }] })
    }

    #[test]
    fn the_sign_in_name_becomes_the_user_name() {
        let policy = denial("home/${ldap:username}/*", "ldap:username");
        let expected = translate(&denial("home/${aws:username}/*", "aws:username")).unwrap().text.unwrap();
        assert_eq!(translate_for_directory(&policy).unwrap().text, Some(expected));
        assert!(uses_sign_in_name(&policy) && !uses_sign_in_name(&denial("home/*", "aws:Referer")));
    }

    #[test]
    fn a_denial_by_distinguished_name_is_never_dropped() {
        for key in DISTINGUISHED_NAMES {
            for policy in [denial("home/*", key), denial(&format!("home/${{{key}}}/*"), "aws:Referer")] {
                assert!(translate_for_directory(&policy).unwrap_err().contains(key), "{policy}");
            }
        }
    }
}
