//! The strict policy parser: every element must be known, occur once and have the correct type.

use std::collections::BTreeSet;

use holdfast_gateway_protocol::document_limits::{POLICY_BYTES, json_too_deep};
use holdfast_text::TextPosition;

use super::action::{self, ActionLevel};
use super::arns::{Arns, MatchEffect};
use super::condition::{Condition, ConditionError, Operator, UNSUPPORTED_KEYS, fold, is_known_key};
use super::document::{Effect, Policy, PolicyKind, Scope, Statement};
use super::error::{MalformedPolicy, PolicyProblem};
use super::json::Json;
use super::kms::KeyPattern;
use super::pattern::Pattern;
use super::principal::{POLICY_ARN, PRINCIPAL_ARN, Principals};
use super::review::{Finding, review};
use super::value::arn;

/// The context in which a policy is parsed.
#[derive(Clone, Copy)]
struct PolicyParser<'a> {
    kind: PolicyKind,
    /// The bucket, for bucket policies.
    bucket: &'a str,
    variables: bool,
    /// Whether the policy is new, in which case a misspelled S3 action is an error. Stored policies may contain such
    /// actions and keep their meaning.
    new: bool,
}

impl Policy {
    /// Reads a policy that is attached to a user, a group, a role or a session.
    pub fn identity(text: &str) -> Result<Self, MalformedPolicy> {
        Self::parse(text, PolicyKind::Identity, "")
    }

    /// Reads a policy that is about to be stored or used for the first time. Unlike [`parse`](Self::parse), this
    /// refuses misspelt actions, condition keys that can never have a value, and denials that cannot be enforced.
    pub fn parse_new(text: &str, kind: PolicyKind, bucket: &str) -> Result<Self, MalformedPolicy> {
        Self::parse_replacing(text, kind, bucket, None)
    }

    /// As [`parse_new`](Self::parse_new), but tolerates what is wrong with the `stored` policy too. Tools write a
    /// policy back with a statement more or less, and that has to keep working.
    pub fn parse_replacing(
        text: &str,
        kind: PolicyKind,
        bucket: &str,
        stored: Option<&str>,
    ) -> Result<Self, MalformedPolicy> {
        let policy = Self::read(text, kind, bucket, stored != Some(text)).map_err(|error| error.placed(text))?;
        let stored = stored.and_then(|text| Self::parse(text, kind, bucket).ok());
        let known: BTreeSet<_> = stored.iter().flat_map(|stored| review(stored, kind)).map(|it| it.issue).collect();
        let is_new_error = |finding: &Finding| finding.issue.is_error() && !known.contains(&finding.issue);
        let Some(finding) = review(&policy, kind).into_iter().find(is_new_error) else {
            return Ok(policy);
        };
        Err(wrong(format!("Statement[{}]", finding.statement), PolicyProblem::Ineffective(finding.issue.into()))
            .placed(text))
    }

    /// Reads the policy of a bucket.
    pub fn bucket(text: &str, bucket: &str) -> Result<Self, MalformedPolicy> {
        Self::parse(text, PolicyKind::Bucket, bucket)
    }

    /// Reads a role's trust policy.
    pub fn trust(text: &str) -> Result<Self, MalformedPolicy> {
        Self::parse(text, PolicyKind::Trust, "")
    }

    /// Reads a policy of any kind. `bucket` is used only for bucket policies.
    pub fn parse(text: &str, kind: PolicyKind, bucket: &str) -> Result<Self, MalformedPolicy> {
        Self::read(text, kind, bucket, false).map_err(|error| error.placed(text))
    }

    fn read(text: &str, kind: PolicyKind, bucket: &str, new: bool) -> Result<Self, MalformedPolicy> {
        if text.len() > POLICY_BYTES {
            return Err(wrong("", PolicyProblem::TooLarge(POLICY_BYTES)));
        }
        let tree: Json = serde_json::from_str(text).map_err(|error| no_json(text, &error))?;
        let mut members = object(tree, "", "an object")?;
        let version = take(&mut members, "Version").map(|value| text_of(value, "Version")).transpose()?;
        let variables = match version.as_deref() {
            Some("2012-10-17") => true,
            Some("2008-10-17") | None => false,
            Some(other) => return Err(wrong("Version", PolicyProblem::Version(other.to_owned()))),
        };
        if let Some(id) = take(&mut members, "Id") {
            text_of(id, "Id")?;
        }
        let statements = take(&mut members, "Statement").ok_or_else(|| wrong("Statement", PolicyProblem::Missing))?;
        if let Some((name, _)) = members.first() {
            return Err(wrong(name, PolicyProblem::UnknownElement));
        }
        let statements = one_or_more(statements, "Statement")?;
        let reader = PolicyParser { kind, bucket, variables, new };
        let read = |(index, tree)| reader.statement(tree, &format!("Statement[{index}]"));
        let statements: Vec<Statement> = statements.into_iter().enumerate().map(read).collect::<Result<_, _>>()?;
        let mut sids = BTreeSet::new();
        for (index, statement) in statements.iter().enumerate() {
            if let Some(sid) = statement.sid.as_ref().filter(|sid| !sids.insert(*sid)) {
                return Err(wrong(format!("Statement[{index}].Sid"), PolicyProblem::SameSid(sid.clone())));
            }
        }
        Ok(Self { statements })
    }
}

impl PolicyParser<'_> {
    fn statement(self, tree: Json, at: &str) -> Result<Statement, MalformedPolicy> {
        let mut members = object(tree, at, "an object")?;
        let path = |name: &str| format!("{at}.{name}");
        let sid = take(&mut members, "Sid").map(|value| text_of(value, &path("Sid"))).transpose()?;
        if let Some(bad) = sid.as_ref().filter(|sid| self.kind == PolicyKind::Identity && !is_sid(sid)) {
            return Err(wrong(path("Sid"), PolicyProblem::Sid(bad.clone())));
        }
        let sid = sid.filter(|sid| !sid.is_empty());
        let effect = take(&mut members, "Effect").ok_or_else(|| wrong(path("Effect"), PolicyProblem::Missing))?;
        let effect = match text_of(effect, &path("Effect"))?.as_str() {
            "Allow" => Effect::Allow,
            "Deny" => Effect::Deny,
            other => return Err(wrong(path("Effect"), PolicyProblem::Effect(other.to_owned()))),
        };
        let mut arns = Arns::default();
        let principals = self.principals(&mut members, at, effect, &mut arns)?;
        let (actions, names) = self.actions(&mut members, at)?;
        let resources = self.resources(&mut members, at, effect, &mut arns)?;
        if let (Scope::Only(_), Some(Scope::Only(listed))) = (&actions, &resources) {
            self.check_levels(&names, listed, &path("Action"))?;
        }
        let conditions = match take(&mut members, "Condition") {
            None => Vec::new(),
            Some(tree) => self.conditions(tree, &path("Condition"), effect, &mut arns)?,
        };
        if let Some((name, _)) = members.first() {
            return Err(wrong(path(name), PolicyProblem::UnknownElement));
        }
        let Arns { unmatched, with_path } = arns;
        let keys = resources.iter().flat_map(Scope::items).filter_map(KeyPattern::of).collect();
        Ok(Statement { sid, effect, principals, actions, resources, keys, conditions, unmatched, with_path })
    }

    fn principals(
        self,
        members: &mut Vec<(String, Json)>,
        at: &str,
        effect: Effect,
        arns: &mut Arns,
    ) -> Result<Option<Scope<Principals>>, MalformedPolicy> {
        let Some((negated, tree)) = either(members, "Principal", "NotPrincipal", at)? else {
            return match self.kind {
                PolicyKind::Identity => Ok(None),
                PolicyKind::Bucket | PolicyKind::Trust => Err(wrong(format!("{at}.Principal"), PolicyProblem::Missing)),
            };
        };
        let at = format!("{at}.{}", if negated { "NotPrincipal" } else { "Principal" });
        if self.kind == PolicyKind::Identity {
            return Err(wrong(at, PolicyProblem::PrincipalNotAllowed));
        }
        if negated && effect == Effect::Allow {
            return Err(wrong(at, PolicyProblem::AllowNotPrincipal));
        }
        let mut listed = Vec::new();
        match tree {
            Json::Text(text) if text == "*" => listed.push(Principals::Everybody),
            Json::Text(text) => return Err(wrong(at, PolicyProblem::Principal(text))),
            tree => {
                for (kind, values) in object(tree, &at, "\"*\" or an object")? {
                    let at = format!("{at}.{kind}");
                    for text in texts(values, &at)? {
                        let principal = match kind.as_str() {
                            "AWS" => Principals::parse_aws(&text),
                            "CanonicalUser" if !text.is_empty() => Some(Principals::Canonical(text.clone())),
                            "Federated" if !text.is_empty() => {
                                let provider =
                                    text.split_once(":oidc-provider/").map_or(text.as_str(), |(_, name)| name);
                                Some(Principals::Federated(provider.to_owned()))
                            }
                            "Service" if !text.is_empty() => Some(Principals::Nobody),
                            "CanonicalUser" | "Federated" | "Service" => None,
                            _ => return Err(wrong(at, PolicyProblem::UnknownElement)),
                        };
                        let principal = principal.ok_or_else(|| wrong(&at, PolicyProblem::Principal(text)))?;
                        listed.push(arns.principal(principal, match_effect(effect, negated)));
                    }
                }
            }
        }
        if listed.is_empty() {
            return Err(wrong(at, PolicyProblem::Empty));
        }
        Ok(Some(if negated { Scope::AllBut(listed) } else { Scope::Only(listed) }))
    }

    /// The actions, and their texts.
    fn actions(
        self,
        members: &mut Vec<(String, Json)>,
        at: &str,
    ) -> Result<(Scope<Pattern>, Vec<String>), MalformedPolicy> {
        let Some((negated, tree)) = either(members, "Action", "NotAction", at)? else {
            return Err(wrong(format!("{at}.Action"), PolicyProblem::Missing));
        };
        let at = format!("{at}.{}", if negated { "NotAction" } else { "Action" });
        let names = texts(tree, &at)?;
        let mut patterns = Vec::with_capacity(names.len());
        for name in &names {
            let bad = || wrong(&at, PolicyProblem::Action { name: name.clone(), suggestion: suggest_action(name) });
            if !self.is_action(name) || self.new && suggest_action(name).is_some() {
                return Err(bad());
            }
            patterns.push(Pattern::new(name, false, true).map_err(|_| bad())?);
        }
        Ok((if negated { Scope::AllBut(patterns) } else { Scope::Only(patterns) }, names))
    }

    fn is_action(self, name: &str) -> bool {
        if name == "*" {
            return true;
        }
        let Some((service, rest)) = name.split_once(':') else { return false };
        let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '*' | '?');
        if rest.is_empty()
            || !rest.chars().all(legal)
            || !service.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
        {
            return false;
        }
        match self.kind {
            PolicyKind::Identity => !service.is_empty(),
            PolicyKind::Trust => service.eq_ignore_ascii_case("sts"),
            PolicyKind::Bucket => service.eq_ignore_ascii_case("s3") && !known(rest).is_empty(),
        }
    }

    fn resources(
        self,
        members: &mut Vec<(String, Json)>,
        at: &str,
        effect: Effect,
        arns: &mut Arns,
    ) -> Result<Option<Scope<Pattern>>, MalformedPolicy> {
        let found = either(members, "Resource", "NotResource", at)?;
        let Some((negated, tree)) = found else {
            return match self.kind {
                PolicyKind::Trust => Ok(None),
                PolicyKind::Identity | PolicyKind::Bucket => {
                    Err(wrong(format!("{at}.Resource"), PolicyProblem::Missing))
                }
            };
        };
        let at = format!("{at}.{}", if negated { "NotResource" } else { "Resource" });
        if self.kind == PolicyKind::Trust {
            return Err(wrong(at, PolicyProblem::UnknownElement));
        }
        let mut patterns = Vec::new();
        for text in texts(tree, &at)? {
            let text = arns.resource(text, match_effect(effect, negated));
            let pattern = Pattern::new(&text, self.variables, true)
                .map_err(|_| wrong(&at, PolicyProblem::Variable(text.clone())))?;
            if !self.is_resource(&text, &pattern) {
                return Err(wrong(at, PolicyProblem::Resource(text)));
            }
            patterns.push(pattern);
        }
        Ok(Some(if negated { Scope::AllBut(patterns) } else { Scope::Only(patterns) }))
    }

    fn is_resource(self, text: &str, pattern: &Pattern) -> bool {
        if text == "*" {
            return true;
        }
        let Some([_, _, _, _, _, rest]) = arn(text) else { return false };
        if self.kind != PolicyKind::Bucket {
            return !rest.is_empty();
        }
        let names_bucket = rest.split('/').next().is_some_and(|name| {
            Pattern::new(name, self.variables, true).is_ok_and(|name| name.could_match(self.bucket))
        });
        let bucket = format!("arn:aws:s3:::{}", self.bucket);
        pattern.could_match(&bucket)
            || pattern.could_match(&format!("{bucket}/"))
            || names_bucket && text.starts_with("arn:aws:s3:::")
    }

    /// Checks that every action without a wildcard applies to one of the resources.
    fn check_levels(self, actions: &[String], resources: &[Pattern], at: &str) -> Result<(), MalformedPolicy> {
        if self.kind != PolicyKind::Bucket {
            return Ok(());
        }
        let bucket = format!("arn:aws:s3:::{}", self.bucket);
        let about_bucket = resources.iter().any(|resource| resource.could_match(&bucket));
        // A pattern for objects continues after the bucket name.
        let about_objects = resources.iter().any(|resource| !resource.is_fixed() || !resource.could_match(&bucket));
        for name in actions {
            let Some((_, rest)) = name.split_once(':') else { continue };
            let fits = known(rest).iter().any(|level| match level {
                ActionLevel::Account => false,
                ActionLevel::Bucket => about_bucket,
                ActionLevel::Object => about_objects,
            });
            if !fits {
                return Err(wrong(at, PolicyProblem::ActionWithoutResource(name.clone())));
            }
        }
        Ok(())
    }

    fn conditions(
        self,
        tree: Json,
        at: &str,
        effect: Effect,
        arns: &mut Arns,
    ) -> Result<Vec<Condition>, MalformedPolicy> {
        let mut conditions = Vec::new();
        for (name, keys) in object(tree, at, "an object")? {
            let at = format!("{at}.{name}");
            let operator = Operator::parse(&name).ok_or_else(|| wrong(&at, PolicyProblem::Operator(name.clone())))?;
            for (key, values) in object(keys, &at, "an object")? {
                let at = format!("{at}.{key}");
                let lower = fold(&key);
                let known = match self.kind {
                    _ if UNSUPPORTED_KEYS.contains(&lower.as_str()) => false,
                    PolicyKind::Bucket => is_known_key(&lower),
                    PolicyKind::Identity | PolicyKind::Trust => {
                        lower.split_once(':').is_some_and(|(a, b)| !a.is_empty() && !b.is_empty())
                    }
                };
                if !known {
                    return Err(wrong(at, PolicyProblem::ConditionKey(key)));
                }
                let mut values = scalars(values, &at)?;
                if matches!(lower.as_str(), PRINCIPAL_ARN | "aws:federatedprovider" | POLICY_ARN) {
                    let on_match = match_effect(effect, operator.is_negated());
                    values = values.into_iter().map(|value| arns.entity(value, on_match)).collect();
                }
                let demand = operator.demand(&values, self.variables).map_err(|(value, bad)| match bad {
                    ConditionError::Value => {
                        wrong(&at, PolicyProblem::ConditionValue { operator: name.clone(), value })
                    }
                    ConditionError::Variable => wrong(&at, PolicyProblem::Variable(value)),
                })?;
                conditions.push(Condition { operator: name.clone(), key: lower, written: key, demand });
            }
        }
        Ok(conditions)
    }
}

fn match_effect(effect: Effect, negated: bool) -> MatchEffect {
    if (effect == Effect::Deny) == negated { MatchEffect::Admits } else { MatchEffect::Restricts }
}

/// The levels of the S3 actions that a pattern matches.
fn known(pattern: &str) -> Vec<ActionLevel> {
    let Ok(pattern) = Pattern::new(&pattern.to_ascii_lowercase(), false, true) else { return Vec::new() };
    let mut levels = Vec::new();
    for (name, level) in action::all() {
        if !levels.contains(&level) && pattern.could_match(&name.to_ascii_lowercase()) {
            levels.push(level);
        }
    }
    levels
}

/// Suggests a replacement for an invalid S3 action.
fn suggest_action(name: &str) -> Option<&'static str> {
    let (service, action) = name.split_once(':')?;
    let unknown = service.eq_ignore_ascii_case("s3") && known(action).is_empty();
    if unknown { action::suggest_action(action) } else { None }
}

fn is_sid(sid: &str) -> bool {
    sid.chars().all(|c| c.is_ascii_alphanumeric())
}

fn wrong(at: impl Into<String>, problem: PolicyProblem) -> MalformedPolicy {
    MalformedPolicy { at: at.into(), place: None, problem }
}

/// The JSON parser's error, with the offending character.
fn no_json(text: &str, error: &serde_json::Error) -> MalformedPolicy {
    let message = json_too_deep(error).unwrap_or_else(|| error.to_string());
    let reason = message.rsplit_once(" at line ").map_or(message.as_str(), |(reason, _)| reason);
    let before: usize = text.split_inclusive('\n').take(error.line().saturating_sub(1)).map(str::len).sum();
    let offset = text.floor_char_boundary(before + error.column().saturating_sub(1));
    let found = text[offset..].chars().next().filter(|_| !error.is_eof());
    let found = found.map(|found| format!(", found {found:?}")).unwrap_or_default();
    let place = Some(TextPosition::of(text, offset));
    MalformedPolicy { place, ..wrong("", PolicyProblem::NotJson(format!("{reason}{found}"))) }
}

fn take(members: &mut Vec<(String, Json)>, name: &str) -> Option<Json> {
    let index = members.iter().position(|(known, _)| known == name)?;
    Some(members.remove(index).1)
}

/// The element that has one of two names, and whether it has the second.
fn either(
    members: &mut Vec<(String, Json)>,
    name: &'static str,
    not: &str,
    at: &str,
) -> Result<Option<(bool, Json)>, MalformedPolicy> {
    match (take(members, name), take(members, not)) {
        (Some(_), Some(_)) => Err(wrong(at, PolicyProblem::Both(name))),
        (Some(tree), None) => Ok(Some((false, tree))),
        (None, Some(tree)) => Ok(Some((true, tree))),
        (None, None) => Ok(None),
    }
}

fn object(tree: Json, at: &str, expected: &'static str) -> Result<Vec<(String, Json)>, MalformedPolicy> {
    match tree {
        Json::Object(members) => Ok(members),
        _ => Err(wrong(at, PolicyProblem::Type(expected))),
    }
}

fn text_of(tree: Json, at: &str) -> Result<String, MalformedPolicy> {
    match tree {
        Json::Text(text) => Ok(text),
        _ => Err(wrong(at, PolicyProblem::Type("a string"))),
    }
}

/// The elements of a list that is not empty. A single element may be written without the list.
fn one_or_more(tree: Json, at: &str) -> Result<Vec<Json>, MalformedPolicy> {
    match tree {
        Json::List(list) if list.is_empty() => Err(wrong(at, PolicyProblem::Empty)),
        Json::List(list) => Ok(list),
        one => Ok(vec![one]),
    }
}

/// A string or a list of strings, not empty.
fn texts(tree: Json, at: &str) -> Result<Vec<String>, MalformedPolicy> {
    let read = |(index, tree)| match tree {
        Json::Text(text) => Ok(text),
        _ => Err(wrong(format!("{at}[{index}]"), PolicyProblem::Type("a string or a list of strings"))),
    };
    one_or_more(tree, at)?.into_iter().enumerate().map(read).collect()
}

/// Like [`texts`], but also accepts booleans and numbers and converts them to text.
fn scalars(tree: Json, at: &str) -> Result<Vec<String>, MalformedPolicy> {
    let read = |(index, tree)| match tree {
        Json::Text(text) | Json::Number(text) => Ok(text),
        Json::Bool(truth) => Ok(truth.to_string()),
        _ => Err(wrong(format!("{at}[{index}]"), PolicyProblem::Type("a string, a number or a boolean"))),
    };
    one_or_more(tree, at)?.into_iter().enumerate().map(read).collect()
}
