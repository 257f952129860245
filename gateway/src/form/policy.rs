//! POST policies: the allowed field values, the allowed file size and the expiration ("Creating a POST policy" in the
//! API reference). Pure.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_gateway_protocol::document_limits::{POST_POLICY_CONDITIONS, json_too_deep};
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use http::StatusCode;
use serde_json::{Map, Value};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::call::FormFields;

/// One condition; field names are in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PostCondition {
    /// The field equals the value.
    Eq { field: String, value: String },
    /// The field starts with the value.
    StartsWith { field: String, value: String },
    /// The file size is within this inclusive range.
    Length { least: u64, most: u64 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostPolicy {
    /// Unix milliseconds.
    pub(super) until_ms: i128,
    conditions: Vec<PostCondition>,
}

/// The allowed sizes of a file in bytes, inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SizeRange {
    pub least: u64,
    pub most: u64,
}

impl SizeRange {
    pub const ANY: Self = Self { least: 0, most: u64::MAX };

    pub fn check(self, file: u64) -> Result<(), GuardRefusal> {
        if file < self.least {
            let message = "Your proposed upload is smaller than the minimum allowed size";
            return Err(of_size("EntityTooSmall", message, file).with("MinSizeAllowed", self.least.to_string()));
        }
        if file > self.most {
            let message = "Your proposed upload exceeds the maximum allowed size";
            return Err(of_size("EntityTooLarge", message, file).with("MaxSizeAllowed", self.most.to_string()));
        }
        Ok(())
    }
}

impl PostPolicy {
    /// Parses the form's `policy` field.
    pub fn parse(text: &str) -> Result<Self, GuardRefusal> {
        let bytes = STANDARD.decode(text).map_err(|_| invalid("Invalid Base64."))?;
        let value: Value = serde_json::from_slice(&bytes)
            .map_err(|error| invalid(json_too_deep(&error).unwrap_or_else(|| "Invalid JSON.".to_owned())))?;
        let members = value.as_object().ok_or_else(|| invalid("Invalid JSON."))?;
        // Member names are case-sensitive.
        if let Some(other) = members.keys().find(|name| *name != "expiration" && *name != "conditions") {
            return Err(invalid(format!("Unexpected: '{other}'")));
        }
        let until = members.get("expiration").ok_or_else(|| invalid("Policy missing expiration."))?;
        let until = until.as_str().unwrap_or_default();
        let parsed = OffsetDateTime::parse(until, &Rfc3339);
        let parsed = parsed.map_err(|_| invalid(format!("Invalid 'expiration' value: '{until}'")))?;
        let conditions = members.get("conditions").ok_or_else(|| invalid("Policy missing conditions."))?;
        let conditions = conditions.as_array().ok_or_else(|| invalid("Invalid 'conditions' value: must be a List."))?;
        if conditions.len() > POST_POLICY_CONDITIONS {
            return Err(invalid(format!("The policy must not have more than {POST_POLICY_CONDITIONS} conditions.")));
        }
        let conditions = conditions.iter().map(PostCondition::parse).collect::<Result<_, _>>()?;
        Ok(Self { until_ms: parsed.unix_timestamp_nanos() / 1_000_000, conditions })
    }

    /// The file sizes that all conditions allow.
    pub fn sizes(&self) -> SizeRange {
        self.conditions.iter().fold(SizeRange::ANY, |all, condition| match *condition {
            PostCondition::Length { least, most } => {
                SizeRange { least: all.least.max(least), most: all.most.min(most) }
            }
            PostCondition::Eq { .. } | PostCondition::StartsWith { .. } => all,
        })
    }

    /// Checks whether the policy currently allows a form for `bucket` with a file of `file` bytes.
    pub fn judge(&self, fields: &FormFields, bucket: &str, file: u64, now_ms: u64) -> Result<(), GuardRefusal> {
        if self.until_ms <= i128::from(now_ms) {
            return Err(violated("Policy expired."));
        }
        for (name, _) in fields.iter() {
            let free = matches!(name, "x-amz-signature" | "policy" | "file")
                || name.starts_with("x-ignore-")
                || (FormFields::VERSION_2.contains(&name) && fields.is_version_2());
            if !free && !self.conditions.iter().any(|condition| condition.field() == Some(name)) {
                return Err(violated(format!("Extra input fields: {name}")));
            }
        }
        let named_bucket = fields.get("bucket").unwrap_or(bucket);
        let said = |field: &str| match field {
            "bucket" => named_bucket,
            field => fields.get(field).unwrap_or_default(),
        };
        let types_start = common_start(said("content-type").split(',').map(str::trim_start));
        for condition in &self.conditions {
            let met = match condition {
                PostCondition::Eq { field, value } => said(field) == value,
                PostCondition::StartsWith { field, value } if field == "content-type" => {
                    types_start.starts_with(value.as_bytes())
                }
                PostCondition::StartsWith { field, value } => said(field).starts_with(value.as_str()),
                &PostCondition::Length { least, most } => SizeRange { least, most }.check(file).map(|()| true)?,
            };
            if !met {
                return Err(violated(format!("Policy Condition failed: {condition}")));
            }
        }

        // The request's address selects the bucket, so a field must not satisfy a condition in its place.
        if named_bucket != bucket {
            return Err(violated("The field 'bucket' does not name the bucket of the request."));
        }
        Ok(())
    }
}

/// The bytes with which all `texts` begin.
fn common_start<'a>(texts: impl Iterator<Item = &'a str>) -> &'a [u8] {
    let common = |one: &'a [u8], other: &'a [u8]| &one[..one.iter().zip(other).take_while(|(a, b)| a == b).count()];
    texts.map(str::as_bytes).reduce(common).unwrap_or_default()
}

impl PostCondition {
    /// The field that the condition tests.
    fn field(&self) -> Option<&str> {
        match self {
            Self::Eq { field, .. } | Self::StartsWith { field, .. } => Some(field),
            Self::Length { .. } => None,
        }
    }

    fn parse(value: &Value) -> Result<Self, GuardRefusal> {
        match value {
            Value::Object(members) => Self::simple(members),
            Value::Array(items) => Self::listed(items),
            _ => Err(invalid("Invalid Condition: must be an Object or a List.")),
        }
    }

    fn simple(members: &Map<String, Value>) -> Result<Self, GuardRefusal> {
        let only = members.iter().next().filter(|_| members.len() == 1);
        let message = "Invalid Simple-Condition: Simple-Conditions must have exactly one property specified.";
        let (name, value) = only.ok_or_else(|| invalid(message))?;
        let value = value.as_str().ok_or_else(|| invalid("Invalid Simple-Condition: value must be a string."))?;
        Ok(Self::Eq { field: name.to_ascii_lowercase(), value: value.to_owned() })
    }

    fn listed(items: &[Value]) -> Result<Self, GuardRefusal> {
        let [operator, first, second] = items else {
            return Err(invalid("Invalid Condition: a condition must have exactly three elements."));
        };
        let operator = operator.as_str().unwrap_or_default().to_ascii_lowercase();
        if operator == "content-length-range" {
            let message = "Invalid content-length-range: the limits must be numbers, with the minimum first.";
            let number = |value: &Value| value.as_u64().or_else(|| value.as_str()?.parse().ok());
            let bounds = number(first).zip(number(second)).filter(|(least, most)| least <= most);
            return bounds.map(|(least, most)| Self::Length { least, most }).ok_or_else(|| invalid(message));
        }
        let message = "Invalid Condition: the second element must be a field name that starts with a dollar sign.";
        let field = first.as_str().and_then(|name| name.strip_prefix('$')).ok_or_else(|| invalid(message))?;
        let field = field.to_ascii_lowercase();
        let value = second.as_str().ok_or_else(|| invalid("Invalid Condition: the third element must be a string."))?;
        let value = value.to_owned();
        match operator.as_str() {
            "eq" => Ok(Self::Eq { field, value }),
            "starts-with" => Ok(Self::StartsWith { field, value }),
            other => Err(invalid(format!("Invalid Condition: unknown operation '{other}'."))),
        }
    }
}

impl std::fmt::Display for PostCondition {
    /// Formats the condition as a JSON list, as in a policy.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (operator, field, value) = match self {
            Self::Eq { field, value } => ("eq", field, value),
            Self::StartsWith { field, value } => ("starts-with", field, value),
            Self::Length { least, most } => return write!(f, r#"["content-length-range", {least}, {most}]"#),
        };
        let quoted = |text: &str| Value::from(text).to_string();
        write!(f, "[{}, {}, {}]", quoted(operator), quoted(&format!("${field}")), quoted(value))
    }
}

/// 400 `InvalidPolicyDocument`: the policy is malformed.
fn invalid(what: impl AsRef<str>) -> GuardRefusal {
    let message = format!("Invalid Policy: {}", what.as_ref());
    GuardRefusal::new(StatusCode::BAD_REQUEST, "InvalidPolicyDocument", message, RefusalCause::Form)
}

/// 403 `AccessDenied`: the form violates its policy.
fn violated(what: impl AsRef<str>) -> GuardRefusal {
    GuardRefusal::access_denied(format!("Invalid according to Policy: {}", what.as_ref()), RefusalCause::Form)
}

fn of_size(code: &'static str, message: &'static str, file: u64) -> GuardRefusal {
    GuardRefusal::new(StatusCode::BAD_REQUEST, code, message, RefusalCause::Form).with("ProposedSize", file.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_700_000_000_000;

    fn policy(conditions: &str) -> Result<PostPolicy, GuardRefusal> {
        let text = format!(r#"{{"expiration":"2999-01-01T00:00:00.000Z","conditions":{conditions}}}"#);
        PostPolicy::parse(&STANDARD.encode(text))
    }

    fn judged(conditions: &str, fields: &FormFields, file: u64) -> Option<(&'static str, String)> {
        let judged = policy(conditions).unwrap().judge(fields, "b", file, NOW);
        judged.err().map(|refusal| (refusal.code, refusal.message.into_owned()))
    }

    #[test]
    fn what_is_no_policy_is_said_to_be_none_and_why() {
        let of = |text: &str| PostPolicy::parse(&STANDARD.encode(text)).unwrap_err().message.into_owned();
        assert_eq!(PostPolicy::parse("!!").unwrap_err().message, "Invalid Policy: Invalid Base64.");
        assert_eq!(of("hello"), "Invalid Policy: Invalid JSON.");
        assert_eq!(of("[]"), "Invalid Policy: Invalid JSON.");
        assert_eq!(of(r#"{"conditions":[]}"#), "Invalid Policy: Policy missing expiration.");
        assert_eq!(of(r#"{"expiration":"2999-01-01T00:00:00Z"}"#), "Invalid Policy: Policy missing conditions.");
        assert_eq!(
            of(r#"{"expiration":"soon","conditions":[]}"#),
            "Invalid Policy: Invalid 'expiration' value: 'soon'"
        );
        assert_eq!(
            of(r#"{"EXPIRATION":"2999-01-01T00:00:00Z","conditions":[]}"#),
            "Invalid Policy: Unexpected: 'EXPIRATION'"
        );
        for conditions in [
            "{}",
            r#"[{"a":"b","c":"d"}]"#,
            r#"[{}]"#,
            r#"[{"a":1}]"#,
            r#"["eq"]"#,
            r#"[["eq","$a"]]"#,
            r#"[["eq","a","b"]]"#,
            r#"[["like","$a","b"]]"#,
            r#"[["content-length-range",0]]"#,
            r#"[["content-length-range",-1,2]]"#,
            r#"[["content-length-range",3,2]]"#,
        ] {
            assert_eq!(policy(conditions).unwrap_err().code, "InvalidPolicyDocument", "{conditions}");
        }
    }

    #[test]
    fn every_field_is_spoken_of_and_every_condition_met() {
        let fields =
            FormFields::from([("Key", "up/one"), ("Content-Type", "image/png, image/gif"), ("x-ignore-me", "1")]);
        let all = r#"[{"bucket":"b"},["Starts-With","$kEy","up/"],["starts-with","$Content-Type","image/"],["content-length-range","1",5]]"#;
        assert_eq!(judged(all, &fields, 5), None);
        assert_eq!(judged(all, &fields, 6).unwrap().0, "EntityTooLarge");
        assert_eq!(judged(all, &fields, 0).unwrap().0, "EntityTooSmall");
        let denied = |conditions: &str, fields: &FormFields| judged(conditions, fields, 1).unwrap();
        let failed = |what: &str| ("AccessDenied", format!("Invalid according to Policy: {what}"));
        assert_eq!(denied(r#"[["starts-with","$key",""]]"#, &fields), failed("Extra input fields: content-type"));
        let no_type = r#"[["starts-with","$key",""],["starts-with","$content-type","image/p"]]"#;
        let expected = failed(r#"Policy Condition failed: ["starts-with", "$content-type", "image/p"]"#);
        assert_eq!(denied(no_type, &fields), expected);
        let key = FormFields::from([("key", "a"), ("bucket", "c")]);
        let bucket = r#"[{"key":"a"},{"bucket":"b"}]"#;
        assert_eq!(denied(bucket, &key), failed(r#"Policy Condition failed: ["eq", "$bucket", "b"]"#));
        assert_eq!(denied(r#"[{"key":"a"},{"bucket":"c"}]"#, &FormFields::from([("key", "a")])).0, "AccessDenied");
    }

    #[test]
    fn a_policy_for_another_bucket_allows_nothing_whatever_the_fields_say() {
        let code = |conditions: &str, fields: FormFields| judged(conditions, &fields, 1).map(|(code, _)| code);
        let naming = |bucket: &str| FormFields::from([("bucket", bucket)]);

        for other in [r#"[{"bucket":"c"}]"#, r#"[["starts-with","$bucket","c"]]"#] {
            for fields in [FormFields::default(), naming("b"), naming("c")] {
                assert_eq!(code(other, fields), Some("AccessDenied"), "{other}");
            }
        }

        let own = r#"[{"bucket":"b"}]"#;
        assert_eq!(code(own, FormFields::default()), None);
        assert_eq!(code(own, naming("b")), None);
        assert_eq!(code(own, naming("c")), Some("AccessDenied"));
    }

    #[test]
    fn it_ends_when_it_says() {
        let text = STANDARD.encode(r#"{"expiration":"2023-11-14T22:13:20.000Z","conditions":[]}"#);
        let policy = PostPolicy::parse(&text).unwrap();
        let empty = FormFields::default();
        assert_eq!(
            policy.judge(&empty, "b", 0, NOW).unwrap_err().message,
            "Invalid according to Policy: Policy expired."
        );
        assert!(policy.judge(&empty, "b", 0, NOW - 1).is_ok());
    }
}
