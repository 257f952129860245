//! Whether a bucket policy is public: "The meaning of 'public'", Amazon S3 User Guide, "Blocking public access".

use super::condition::{Condition, ConditionCheck, NoFacts, Quantifier, ValueTest};
use super::document::{Effect, Policy, Scope, Statement};
use super::principal::Principals;

/// Keys whose fixed values restrict a statement to known callers.
const RESTRICTING_KEYS: &[&str] = &[
    "aws:principalarn",
    "aws:principalaccount",
    "aws:principalorgid",
    "aws:sourceaccount",
    "aws:sourcearn",
    "aws:sourceip",
    "aws:sourceowner",
    "aws:sourcevpc",
    "aws:sourcevpce",
    "aws:userid",
    "aws:username",
    "s3:dataaccesspointaccount",
    "s3:dataaccesspointarn",
];

/// Whether the policy grants public access.
pub fn is_public(policy: &Policy) -> bool {
    policy.statements.iter().any(grants_public_access)
}

fn grants_public_access(statement: &Statement) -> bool {
    let everybody = match &statement.principals {
        Some(Scope::Only(listed)) => listed.contains(&Principals::Everybody),
        Some(Scope::AllBut(_)) => true,
        None => false,
    };
    statement.effect == Effect::Allow && everybody && !statement.conditions.iter().any(restricts_callers)
}

fn restricts_callers(condition: &Condition) -> bool {
    let ConditionCheck::Match { quantifier, negated: false, if_exists: false, tests } = &condition.demand else {
        return false;
    };
    // Without the key, `ForAllValues` holds.
    *quantifier != Quantifier::All && RESTRICTING_KEYS.contains(&condition.key.as_str()) && tests.iter().all(is_fixed)
}

fn is_fixed(test: &ValueTest) -> bool {
    match test {
        // That is the account and the user id of every unsigned request.
        ValueTest::Text { pattern, .. } => {
            pattern.is_fixed() && pattern.matches_any_case("anonymous", &NoFacts) == Some(false)
        }
        ValueTest::Address(network) => !network.is_wide(),
        // At least the account has to be specified.
        ValueTest::Arn(parts) => parts[2..].iter().all(super::pattern::Pattern::is_fixed),
        ValueTest::Number(..) | ValueTest::Date(..) | ValueTest::Truth(_) | ValueTest::Binary(_) => true,
    }
}
