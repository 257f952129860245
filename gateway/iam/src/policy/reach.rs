//! Which keys of a bucket a caller can reach with any request. It asks the [evaluator](super::evaluate) about one sample
//! key for each resource pattern in the policies, once with the most favourable request and once with the least.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::condition::{Condition, ConditionFacts, NoFacts};
use super::document::{Effect, Scope, Statement};
use super::evaluate::{AccessQuery, Decision, PolicySet, StatementSource, evaluate_statements};
use super::pattern::Pattern;

/// Stands for a value that is not known, such as the name of a session. It is a noncharacter.
pub const ANY_TEXT: &str = "\u{fdd1}";
/// Takes the place of each wildcard in a sample key. It is a noncharacter too.
const ANY_CHARACTER: char = '\u{fdd0}';

/// The most patterns that are tried for one caller. Whoever owns a bucket can write thousands.
const PATTERNS_MAX: usize = 200;

/// Access to some keys, or to the bucket itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reach {
    /// A pattern of keys, in which `*` also stands for a variable that depends on the request.
    pub keys: String,
    /// The patterns among those keys to which there is no access.
    pub except: Vec<String>,
    /// What allows the access.
    pub source: StatementSource,
    /// The condition keys that the access depends on. It is empty if the access is unconditional.
    pub depends_on: BTreeSet<String>,
}

/// A question about all requests of one caller for one action.
pub struct ReachQuery<'a> {
    /// Its resource is the bucket's ARN, and its facts are those that all requests share.
    pub access: AccessQuery<'a>,
    pub policies: PolicySet<'a>,
    /// Whether the value of a condition key (in lower case) can differ between requests.
    pub varies: &'a dyn Fn(&str) -> bool,
}

/// The facts of the request that is most or least likely to be allowed.
struct ExtremeFacts<'a> {
    query: &'a ReachQuery<'a>,
    is_favourable: bool,
}

impl ConditionFacts for ExtremeFacts<'_> {
    fn values(&self, key: &str) -> Option<Vec<Cow<'_, str>>> {
        // The ID of a session varies only in its name, and principals can select the role by it.
        let is_open = || (self.query.varies)(key).then(|| vec![ANY_TEXT.into()]);
        let known = self.query.access.facts.values(key);
        if key == "aws:userid" { known } else { is_open().or(known) }
    }

    fn assumed_result(&self, condition: &Condition, denies: bool) -> Option<bool> {
        let of_extreme = self.query.is_open(condition).then_some(denies != self.is_favourable);
        of_extreme.or_else(|| condition.final_result(self.query.access.facts))
    }
}

impl ReachQuery<'_> {
    /// The access to the bucket itself.
    pub fn bucket(&self) -> Option<Reach> {
        self.probe(self.access.resource, "*")
    }

    /// The access to objects. Narrower patterns are left out where a wider one says the same.
    pub fn objects(&self) -> Vec<Reach> {
        let Some(patterns) = self.key_patterns() else { return Vec::from_iter(self.some_keys()) };
        let mut allowed = Vec::new();
        let mut denied = Vec::new();
        for pattern in patterns {
            let sample = pattern.spelled(ANY_CHARACTER, ANY_CHARACTER);
            match self.probe(&format!("{}/{sample}", self.access.resource), &shown(&pattern)) {
                Some(reach) => allowed.push((pattern, reach)),
                None => denied.push(pattern),
            }
        }

        let is_implied = |pattern: &Pattern, reach: &Reach| {
            allowed.iter().any(|(wider, known)| {
                let is_exception = |other: &Pattern| includes(wider, other) && includes(other, pattern);
                is_wider(wider, pattern) && known.depends_on == reach.depends_on && !denied.iter().any(is_exception)
            })
        };
        let with_exceptions = |(pattern, reach): &(Pattern, Reach)| {
            let inside: Vec<&Pattern> = denied.iter().filter(|other| includes(pattern, other)).collect();
            let widest = inside.iter().filter(|one| !inside.iter().any(|other| is_wider(other, one)));
            Reach { except: widest.map(|pattern| shown(pattern)).collect(), ..reach.clone() }
        };
        allowed.iter().filter(|(pattern, reach)| !is_implied(pattern, reach)).map(with_exceptions).collect()
    }

    /// Every key, and each pattern that a statement about the action has for this bucket. Short patterns come first.
    /// `None` if there are too many.
    fn key_patterns(&self) -> Option<Vec<Pattern>> {
        let facts = &ExtremeFacts { query: self, is_favourable: true };
        let prefix = format!("{}/", self.access.resource);
        let of = |statement: &Statement| -> Vec<Pattern> {
            statement.resources.iter().flat_map(Scope::items).flat_map(|it| it.after(&prefix, facts)).collect()
        };

        let mut patterns = Vec::from_iter(Pattern::new("*", false, true));
        patterns.extend(self.statements().flat_map(of));

        // What a denial takes away or exempts may overlap the other patterns only in part.
        for denial in self.statements().filter(|statement| statement.effect == Effect::Deny) {
            let own = of(denial);
            if patterns.len() * own.len() > PATTERNS_MAX * PATTERNS_MAX {
                return None;
            }
            let shared: Vec<Pattern> =
                own.iter().flat_map(|one| patterns.iter().filter_map(|other| shared_keys(one, other))).collect();
            patterns.extend(shared);
            put_in_order(&mut patterns);
            if patterns.len() > PATTERNS_MAX {
                return None;
            }
        }

        put_in_order(&mut patterns);
        (patterns.len() <= PATTERNS_MAX).then_some(patterns)
    }

    /// The access that the first grant would give, as conditional access to every key. It may list too much.
    fn some_keys(&self) -> Option<Reach> {
        let facts = &ExtremeFacts { query: self, is_favourable: true };
        let prefix = format!("{}/", self.access.resource);
        let grants = self.statements().filter(|statement| statement.effect == Effect::Allow);
        let granted =
            grants.flat_map(|it| it.resources.iter().flat_map(Scope::items)).flat_map(|it| it.after(&prefix, facts));
        let samples = granted.map(|pattern| pattern.spelled(ANY_CHARACTER, ANY_CHARACTER));

        let source = [ANY_CHARACTER.to_string()].into_iter().chain(samples).find_map(|sample| {
            let query = AccessQuery { resource: &format!("{prefix}{sample}"), facts, ..self.access };
            match evaluate_statements(&query, &self.policies, |statement| statement.effect == Effect::Allow) {
                Decision::Allowed(source) => Some(source),
                _ => None,
            }
        })?;
        Some(Reach { keys: "*".to_owned(), except: Vec::new(), source, depends_on: ["the key".to_owned()].into() })
    }

    fn probe(&self, resource: &str, keys: &str) -> Option<Reach> {
        let decide = |is_favourable| {
            let facts = &ExtremeFacts { query: self, is_favourable };
            let is_kept: fn(&Statement) -> bool = if is_favourable { decides_like_its_sample } else { |_| true };
            evaluate_statements(&AccessQuery { resource, facts, ..self.access }, &self.policies, is_kept)
        };
        let reach = |source, depends_on| Reach { keys: keys.to_owned(), except: Vec::new(), source, depends_on };

        let Decision::Allowed(possible) = decide(true) else { return None };
        Some(match decide(false) {
            Decision::Allowed(certain) => reach(certain, BTreeSet::new()),
            _ => reach(possible, self.open_keys(resource)),
        })
    }

    /// The varying condition keys of the statements that can apply to `resource`.
    fn open_keys(&self, resource: &str) -> BTreeSet<String> {
        let can_apply = |statement: &&Statement| {
            let facts = &ExtremeFacts { query: self, is_favourable: statement.effect == Effect::Allow };
            statement.applies(&AccessQuery { resource, facts, ..self.access })
        };
        let conditions = self.statements().filter(can_apply).flat_map(|statement| &statement.conditions);
        let mut keys: BTreeSet<String> =
            conditions.filter(|condition| self.is_open(condition)).map(|condition| condition.written.clone()).collect();

        // What is left is a denial of some of these keys, or a conditional one of the owner's access.
        if keys.is_empty() {
            keys.insert("the request".to_owned());
        }
        keys
    }

    fn is_open(&self, condition: &Condition) -> bool {
        let varies = (self.varies)(&condition.key) || condition.variables().any(self.varies);
        varies && condition.final_result(self.access.facts).is_none()
    }

    fn statements(&self) -> impl Iterator<Item = &Statement> {
        let of_caller = self.policies.identity.iter().chain(self.policies.session);
        let policies = of_caller.map(|(_, policy)| *policy).chain(self.policies.bucket);
        policies
            .flat_map(|policy| &policy.statements)
            .filter(|statement| statement.names(&self.access) && statement.covers_action(self.access.action))
    }
}

fn put_in_order(patterns: &mut Vec<Pattern>) {
    patterns.sort_by_cached_key(|pattern| {
        let text = pattern.spelled('*', '?');
        (text != "*", text.len(), text)
    });
    patterns.dedup();
}

/// A pattern for keys that both match, unless one of them includes the other.
fn shared_keys(one: &Pattern, other: &Pattern) -> Option<Pattern> {
    if includes(one, other) || includes(other, one) { None } else { one.overlap(other) }
}

fn shown(pattern: &Pattern) -> String {
    pattern.spelled('*', '?').replace(ANY_TEXT, "*")
}

fn is_wider(wider: &Pattern, narrower: &Pattern) -> bool {
    // `?` matches the sample for `*`.
    let is_exact = |pattern: &Pattern| !pattern.can_single_out(ANY_CHARACTER);
    includes(wider, narrower) && (!includes(narrower, wider) || (is_exact(wider) && !is_exact(narrower)))
}

fn includes(wider: &Pattern, narrower: &Pattern) -> bool {
    wider.matches(&narrower.spelled(ANY_CHARACTER, ANY_CHARACTER), &NoFacts) == Some(true)
}

/// A denial of `?` covers the sample for `*`, but not the other keys, so it must not hide a reader.
fn decides_like_its_sample(statement: &Statement) -> bool {
    let singles_out = |pattern: &Pattern| pattern.can_single_out(ANY_CHARACTER);
    statement.effect == Effect::Allow
        || !matches!(&statement.resources, Some(Scope::Only(listed)) if listed.iter().any(singles_out))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::policy::{Caller, Policy};

    fn statement(effect: &str, element: &str, resource: &str) -> Value {
        json!({ "Effect": effect, "Action": "s3:GetObject", element: format!("arn:aws:s3:::{resource}") })
    }

    fn allow(resource: &str) -> Value {
        statement("Allow", "Resource", resource)
    }

    fn from_office(mut statement: Value) -> Value {
        statement["Condition"] = json!({ "IpAddress": { "aws:SourceIp": "10.0.0.0/8" } });
        statement
    }

    fn timed(mut statement: Value, operator: &str, year: u32) -> Value {
        statement["Condition"] = json!({ operator: { "aws:CurrentTime": format!("{year}-01-01T00:00:00Z") } });
        statement
    }

    struct In2030;

    impl ConditionFacts for In2030 {
        fn values(&self, key: &str) -> Option<Vec<Cow<'_, str>>> {
            (key == "aws:currenttime").then(|| vec!["2030-06-01T00:00:00Z".into()])
        }
    }

    /// What a user with these statements can read in the bucket `team-a`.
    fn readable(statements: &[Value]) -> Vec<String> {
        let policy =
            Policy::identity(&json!({ "Version": "2012-10-17", "Statement": statements }).to_string()).unwrap();
        let resource = "arn:aws:s3:::team-a";
        let query = ReachQuery {
            access: AccessQuery { action: "s3:GetObject", resource, caller: Caller::User("ann"), facts: &In2030 },
            policies: PolicySet { identity: &[("p", &policy)], ..PolicySet::default() },
            varies: &|key| ["aws:currenttime", "aws:sourceip"].contains(&key),
        };
        let describe = |Reach { keys, except, depends_on, .. }| {
            let except = except.iter().map(|keys| format!(" but {keys}"));
            keys + &except.chain(depends_on.iter().map(|key| format!(" if {key}"))).collect::<String>()
        };
        query.objects().into_iter().map(describe).collect()
    }

    #[test]
    fn keys_exceptions_and_conditions_are_found() {
        let deny = |resource| statement("Deny", "Resource", resource);
        let deny_all_but = |resource| statement("Deny", "NotResource", resource);
        for (statements, expected) in [
            (vec![allow("*"), allow("team-a/logs/*")], &["*"][..]),
            (vec![allow("team-b/*"), allow("team-a")], &[]),
            (vec![allow("team-?/q1.csv")], &["q1.csv"]),
            (vec![allow("team-*/logs/*")], &["logs/*", "*/logs/*"]),
            (vec![allow("team-a/*"), deny("*/secret/*")], &["* but secret/* but */secret/*"]),
            (vec![allow("team-a/logs/*"), deny("team-a/*")], &[]),
            (vec![statement("Allow", "NotResource", "team-a/secret/*")], &["* but secret/*"]),
            (vec![allow("team-a/logs/*"), deny_all_but("team-a/*.txt")], &["logs/*.txt"]),
            (vec![allow("team-a/a*cd"), deny_all_but("team-a/ab*d")], &["ab*cd"]),
            (vec![from_office(allow("team-a/*")), allow("team-a/open/*")], &["* if aws:SourceIp", "open/*"]),
            (vec![allow("team-a/*"), from_office(deny("*"))], &["* if aws:SourceIp"]),
            (vec![allow("team-a/*"), deny("team-a/?")], &["* if the request"]),
            (
                vec![statement("Allow", "NotResource", "team-a/secret/*"), allow("team-a/secret/hr/*")],
                &["* but secret/*", "secret/hr/*"],
            ),
            ((0..PATTERNS_MAX).map(|number| allow(&format!("team-a/{number}"))).collect(), &["* if the key"]),
            (vec![allow("team-a/a/*"), deny("team-a/*.csv")], &["a/* but a/*.csv"]),
            (
                vec![allow("team-a/a/*"), deny_all_but("team-a/*.csv"), deny_all_but("team-a/*/pub/*")],
                &["a/*/pub/*.csv"],
            ),
            (vec![allow("team-a/${aws:SourceIp}/x")], &["*/x"]),
            (vec![timed(allow("*"), "DateLessThan", 2030)], &[]),
            (vec![timed(allow("*"), "DateLessThan", 2031)], &["* if aws:CurrentTime"]),
            (vec![timed(allow("*"), "DateGreaterThan", 2030)], &["*"]),
            (vec![timed(allow("*"), "DateGreaterThan", 2031)], &["* if aws:CurrentTime"]),
            (vec![allow("*"), timed(deny("*"), "DateGreaterThan", 2030)], &[]),
        ] {
            assert_eq!(readable(&statements), expected, "{statements:?}");
        }
    }
}
