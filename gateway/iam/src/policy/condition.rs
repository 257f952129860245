//! Conditions: an operator, a key and the accepted values. The request's values come from [`ConditionFacts`].

use std::borrow::Cow;
use std::cmp::Ordering;
use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use holdfast_text::timestamp;

use super::keys::ConditionKey;
use super::pattern::Pattern;
use super::principal::{POLICY_ARN, PRINCIPAL_ARN, without_path};
use super::value::{self, IpNetwork, Number};

/// A condition key as it is looked up. Case does not matter in any part of it, including a tag key and an issuer.
pub fn fold(key: &str) -> String {
    key.to_lowercase()
}

/// The values of a request's condition keys.
pub trait ConditionFacts {
    /// The values of a condition key (in lower case). `None` if the request does not have the key; several for a
    /// multivalued key.
    fn values(&self, key: &str) -> Option<Vec<Cow<'_, str>>>;

    /// Whether the key has a value that could not be determined. A condition on it then holds in a denial and fails in
    /// a grant.
    fn is_unknown(&self, _key: &str) -> bool {
        false
    }

    /// Whether a condition of a denial or a grant holds, if the values of its key cannot decide that.
    fn assumed_result(&self, condition: &Condition, denies: bool) -> Option<bool> {
        self.is_unknown(&condition.key).then_some(denies)
    }
}

/// A request in which no key has a value.
pub struct NoFacts;

impl ConditionFacts for NoFacts {
    fn values(&self, _: &str) -> Option<Vec<Cow<'_, str>>> {
        None
    }
}

/// How many values of a key have to match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantifier {
    /// No quantifier: one value has to match.
    One,
    /// `ForAllValues:`
    All,
    /// `ForAnyValue:`
    Any,
}

/// How numbers and dates are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "IAM's own names")]
pub enum Compare {
    Equals,
    LessThan,
    LessThanEquals,
    GreaterThan,
    GreaterThanEquals,
}

impl Compare {
    fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Equals => order.is_eq(),
            Self::LessThan => order.is_lt(),
            Self::LessThanEquals => order.is_le(),
            Self::GreaterThan => order.is_gt(),
            Self::GreaterThanEquals => order.is_ge(),
        }
    }
}

/// A test that is applied to a value of the request.
#[derive(Clone, Debug, PartialEq)]
pub enum ValueTest {
    /// A string, optionally with wildcards and optionally ignoring case.
    Text {
        pattern: Pattern,
        /// Whether case is ignored.
        any_case: bool,
    },
    Number(Compare, Number),
    /// A time in nanoseconds since 1970.
    Date(Compare, i128),
    /// `true` or `false`.
    Truth(bool),
    Binary(Vec<u8>),
    /// A range of addresses.
    Address(IpNetwork),
    /// An ARN, part by part.
    Arn(Box<[Pattern; 6]>),
}

impl ValueTest {
    pub(super) fn holds(&self, text: &str, facts: &dyn ConditionFacts) -> bool {
        match self {
            Self::Text { pattern, any_case: false } => pattern.matches(text, facts).unwrap_or(false),
            Self::Text { pattern, any_case: true } => pattern.matches_any_case(text, facts).unwrap_or(false),
            Self::Number(compare, number) => {
                Number::parse(text).and_then(|found| found.order(*number)).is_some_and(|order| compare.holds(order))
            }
            Self::Date(compare, date) => {
                timestamp::parse_date(text).is_some_and(|found| compare.holds(found.cmp(date)))
            }
            Self::Truth(truth) => value::truth(text) == Some(*truth),
            Self::Binary(bytes) => STANDARD.decode(text).is_ok_and(|found| found == *bytes),
            Self::Address(network) => text.parse::<IpAddr>().is_ok_and(|address| network.contains(address)),
            Self::Arn(patterns) => value::arn(text).is_some_and(|parts| {
                parts.iter().zip(patterns.iter()).all(|(part, pattern)| pattern.matches(part, facts).unwrap_or(false))
            }),
        }
    }
}

/// What a condition requires.
#[derive(Clone, Debug, PartialEq)]
pub enum ConditionCheck {
    /// `Null`: the key must be absent, or present.
    Absent(bool),
    /// The key's values must match.
    Match {
        /// How many of the request's values must match.
        quantifier: Quantifier,
        /// Whether all tests must fail, instead of one having to pass.
        negated: bool,
        /// Whether a request without the key satisfies it.
        if_exists: bool,
        tests: Vec<ValueTest>,
    },
}

/// One key of one operator.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    /// The operator as written, for explanations.
    pub operator: String,
    /// In lower case.
    pub key: String,
    /// The key as written, for messages.
    pub written: String,
    pub demand: ConditionCheck,
}

impl Condition {
    /// Whether it holds. "IAM JSON policy elements: Condition operators" and "Multivalued context keys", AWS IAM User
    /// Guide.
    pub fn holds(&self, facts: &dyn ConditionFacts) -> bool {
        let values = facts.values(&self.key).filter(|values| !values.is_empty());
        let (quantifier, negated, if_exists, tests) = match &self.demand {
            ConditionCheck::Absent(absent) => return *absent == values.is_none(),
            ConditionCheck::Match { quantifier, negated, if_exists, tests } => {
                (*quantifier, *negated, *if_exists, tests)
            }
        };
        let Some(values) = values else {
            return match quantifier {
                Quantifier::One => if_exists || negated,
                Quantifier::All => true,
                Quantifier::Any => if_exists,
            };
        };
        let passes = |text: &str| tests.iter().any(|test| test.holds(text, facts));
        let matched = |value: &Cow<'_, str>| {
            passes(value)
                || ([POLICY_ARN, PRINCIPAL_ARN].contains(&self.key.as_str())
                    && without_path(value).is_some_and(|arn| passes(&arn)))
        };
        match (quantifier, negated) {
            (Quantifier::All, _) => values.iter().all(|value| matched(value) != negated),
            (Quantifier::Any, _) => values.iter().any(|value| matched(value) != negated),
            (Quantifier::One, false) => values.iter().any(matched),
            (Quantifier::One, true) => !values.iter().any(matched),
        }
    }

    /// Its result from now on, if it is a limit on the time of the request and that limit has passed.
    pub fn final_result(&self, now: &dyn ConditionFacts) -> Option<bool> {
        let ConditionCheck::Match { negated: false, tests, .. } = &self.demand else { return None };
        let is_time = ["aws:currenttime", "aws:epochtime"].contains(&self.key.as_str());
        let all_compare = |ways: [Compare; 2]| {
            tests
                .iter()
                .all(|test| matches!(test, ValueTest::Date(way, _) | ValueTest::Number(way, _) if ways.contains(way)))
        };

        let holds = is_time.then(|| self.holds(now))?;
        let has_passed = if holds {
            all_compare([Compare::GreaterThan, Compare::GreaterThanEquals])
        } else {
            all_compare([Compare::LessThan, Compare::LessThanEquals])
        };
        has_passed.then_some(holds)
    }

    /// The patterns that it compares values with.
    pub fn patterns(&self) -> impl Iterator<Item = &Pattern> {
        let tests = match &self.demand {
            ConditionCheck::Absent(_) => &[][..],
            ConditionCheck::Match { tests, .. } => tests,
        };
        tests.iter().flat_map(|test| match test {
            ValueTest::Text { pattern, .. } => std::slice::from_ref(pattern),
            ValueTest::Arn(patterns) => &patterns[..],
            _ => &[],
        })
    }

    /// The policy variables in its values, in lower case.
    pub fn variables(&self) -> impl Iterator<Item = &str> {
        self.patterns().flat_map(Pattern::variables)
    }

    /// Whether its key or a variable in it begins with `prefix` (lower case).
    pub fn asks_for(&self, prefix: &str) -> bool {
        self.key.starts_with(prefix) || self.variables().any(|key| key.starts_with(prefix))
    }
}

/// A parsed condition operator, without values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operator {
    quantifier: Quantifier,
    if_exists: bool,
    negated: bool,
    family: OperatorFamily,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OperatorFamily {
    Null,
    Text { wild: bool, any_case: bool },
    Number(Compare),
    Date(Compare),
    Truth,
    Binary,
    Address,
    Arn,
}

/// The reason why a condition is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionError {
    /// The value does not fit the operator.
    Value,
    /// A malformed policy variable.
    Variable,
}

impl Operator {
    /// Parses an operator name.
    pub fn parse(name: &str) -> Option<Self> {
        let (quantifier, rest) = match name.split_once(':') {
            None => (Quantifier::One, name),
            Some(("ForAllValues", rest)) => (Quantifier::All, rest),
            Some(("ForAnyValue", rest)) => (Quantifier::Any, rest),
            Some(_) => return None,
        };
        let (rest, if_exists) = match rest.strip_suffix("IfExists") {
            Some(rest) => (rest, true),
            None => (rest, false),
        };
        let text = |wild, any_case| OperatorFamily::Text { wild, any_case };
        use Compare::{Equals, GreaterThan, GreaterThanEquals, LessThan, LessThanEquals};
        let (family, negated) = match rest {
            "StringEquals" => (text(false, false), false),
            "StringNotEquals" => (text(false, false), true),
            "StringEqualsIgnoreCase" => (text(false, true), false),
            "StringNotEqualsIgnoreCase" => (text(false, true), true),
            "StringLike" => (text(true, false), false),
            "StringNotLike" => (text(true, false), true),
            "NumericEquals" => (OperatorFamily::Number(Equals), false),
            "NumericNotEquals" => (OperatorFamily::Number(Equals), true),
            "NumericLessThan" => (OperatorFamily::Number(LessThan), false),
            "NumericLessThanEquals" => (OperatorFamily::Number(LessThanEquals), false),
            "NumericGreaterThan" => (OperatorFamily::Number(GreaterThan), false),
            "NumericGreaterThanEquals" => (OperatorFamily::Number(GreaterThanEquals), false),
            "DateEquals" => (OperatorFamily::Date(Equals), false),
            "DateNotEquals" => (OperatorFamily::Date(Equals), true),
            "DateLessThan" => (OperatorFamily::Date(LessThan), false),
            "DateLessThanEquals" => (OperatorFamily::Date(LessThanEquals), false),
            "DateGreaterThan" => (OperatorFamily::Date(GreaterThan), false),
            "DateGreaterThanEquals" => (OperatorFamily::Date(GreaterThanEquals), false),
            "Bool" => (OperatorFamily::Truth, false),
            "BinaryEquals" => (OperatorFamily::Binary, false),
            "IpAddress" => (OperatorFamily::Address, false),
            "NotIpAddress" => (OperatorFamily::Address, true),
            "ArnEquals" | "ArnLike" => (OperatorFamily::Arn, false),
            "ArnNotEquals" | "ArnNotLike" => (OperatorFamily::Arn, true),
            "Null" if !if_exists && quantifier == Quantifier::One => (OperatorFamily::Null, false),
            _ => return None,
        };
        Some(Self { quantifier, if_exists, negated, family })
    }

    /// Whether the condition holds if no value matches.
    pub fn is_negated(self) -> bool {
        self.negated
    }

    /// Builds the requirement for these values, of which there is at least one.
    pub fn demand(self, values: &[String], variables: bool) -> Result<ConditionCheck, (String, ConditionError)> {
        if self.family == OperatorFamily::Null {
            let [value] = values else { return Err((values.join(","), ConditionError::Value)) };
            let absent = value::truth(value).ok_or_else(|| (value.clone(), ConditionError::Value))?;
            return Ok(ConditionCheck::Absent(absent));
        }
        let test = |value: &String| self.test(value, variables).map_err(|bad| (value.clone(), bad));
        let tests = values.iter().map(test).collect::<Result<_, _>>()?;
        Ok(ConditionCheck::Match {
            quantifier: self.quantifier,
            negated: self.negated,
            if_exists: self.if_exists,
            tests,
        })
    }

    fn test(self, value: &str, variables: bool) -> Result<ValueTest, ConditionError> {
        let pattern = |text: &str, wild| Pattern::new(text, variables, wild).map_err(|_| ConditionError::Variable);
        Ok(match self.family {
            OperatorFamily::Text { wild, any_case } => ValueTest::Text { pattern: pattern(value, wild)?, any_case },
            OperatorFamily::Number(compare) => {
                ValueTest::Number(compare, Number::parse(value).ok_or(ConditionError::Value)?)
            }
            OperatorFamily::Date(compare) => {
                ValueTest::Date(compare, timestamp::parse_date(value).ok_or(ConditionError::Value)?)
            }
            OperatorFamily::Truth => ValueTest::Truth(value::truth(value).ok_or(ConditionError::Value)?),
            OperatorFamily::Binary => ValueTest::Binary(STANDARD.decode(value).map_err(|_| ConditionError::Value)?),
            OperatorFamily::Address => ValueTest::Address(IpNetwork::parse(value).ok_or(ConditionError::Value)?),
            OperatorFamily::Arn => {
                let [a, b, c, d, e, f] = value::arn(value).ok_or(ConditionError::Value)?;
                let pattern = |part| pattern(part, true);
                ValueTest::Arn(Box::new([pattern(a)?, pattern(b)?, pattern(c)?, pattern(d)?, pattern(e)?, pattern(f)?]))
            }
            OperatorFamily::Null => return Err(ConditionError::Value),
        })
    }
}

/// The condition keys that S3 supports in bucket policies, in lower case. Tag keys follow a `/`.
const KEYS: &[&str] = &[
    "s3:authtype",
    "s3:dataaccesspointaccount",
    "s3:dataaccesspointarn",
    "s3:delimiter",
    "s3:if-match",
    "s3:if-none-match",
    "s3:locationconstraint",
    "s3:max-keys",
    "s3:object-lock-legal-hold",
    "s3:object-lock-mode",
    "s3:object-lock-remaining-retention-days",
    "s3:object-lock-retain-until-date",
    "s3:objectcreationoperation",
    "s3:prefix",
    "s3:requestobjecttagkeys",
    "s3:resourceaccount",
    "s3:signatureage",
    "s3:signatureversion",
    "s3:versionid",
    "s3:x-amz-acl",
    "s3:x-amz-content-sha256",
    "s3:x-amz-copy-source",
    "s3:x-amz-grant-full-control",
    "s3:x-amz-grant-read",
    "s3:x-amz-grant-read-acp",
    "s3:x-amz-grant-write",
    "s3:x-amz-grant-write-acp",
    "s3:x-amz-metadata-directive",
    "s3:x-amz-object-ownership",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-server-side-encryption-aws-kms-key-id",
    "s3:x-amz-server-side-encryption-customer-algorithm",
    "s3:x-amz-storage-class",
    "s3:x-amz-website-redirect-location",
];

/// S3 keys that never have a value here. A policy that uses one would not work as written, so it is rejected.
pub const UNSUPPORTED_KEYS: &[&str] = &["s3:tlsversion"];

/// Whether a stored bucket policy may contain `key` (in lower case). New policies are [reviewed](super::review) as
/// well.
pub fn is_known_key(key: &str) -> bool {
    let tagged = |prefix: &str| key.strip_prefix(prefix).is_some_and(|tag| !tag.is_empty());
    match key.split_once(':') {
        Some(("iam" | "kms", _)) => false,
        _ if ConditionKey::parse(key).is_some() => true,
        Some(("s3", _)) => {
            KEYS.contains(&key)
                || tagged("s3:existingobjecttag/")
                || tagged("s3:requestobjecttag/")
                || tagged("s3:buckettag/")
        }
        Some(("aws", rest)) => !rest.is_empty(),
        // Claims from identity providers.
        Some((provider, rest)) => provider.contains('.') && !rest.is_empty(),
        None => false,
    }
}
