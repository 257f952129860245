//! The policy model that the parser produces and the evaluator reads.

use super::condition::Condition;
use super::kms::KeyPattern;
use super::pattern::Pattern;
use super::principal::Principals;

/// What a policy is attached to, which determines the elements that it may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyKind {
    /// Attached to a user, group, role or session. It has no principals.
    Identity,
    /// Attached to a bucket. It has principals, and resources only in that bucket.
    Bucket,
    /// Attached to a role, and says who may assume it. It has principals and no resources.
    Trust,
}

/// The effect of a statement that applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "IAM's own names")]
pub enum Effect {
    Allow,
    Deny,
}

/// What a statement applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope<T> {
    /// Anything that one of these matches.
    Only(Vec<T>),
    /// Anything that none of these matches (`Not…`).
    AllBut(Vec<T>),
}

impl<T> Scope<T> {
    /// The patterns, whether negated or not.
    pub fn items(&self) -> &[T] {
        match self {
            Self::Only(items) | Self::AllBut(items) => items,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Statement {
    /// The statement ID, unique within the policy.
    pub sid: Option<String>,
    pub effect: Effect,
    /// `None` in policies that are attached to the caller.
    pub principals: Option<Scope<Principals>>,
    pub actions: Scope<Pattern>,
    /// `None` in trust policies.
    pub resources: Option<Scope<Pattern>>,
    /// Those of the resources that select master keys.
    pub keys: Vec<KeyPattern>,
    /// All of them must hold.
    pub conditions: Vec<Condition>,
    /// Resources of S3, IAM or KMS that no request ever names, as written.
    pub unmatched: Vec<String>,
    /// The ARNs of single users, groups and roles that match only while the entity has the path in them.
    pub with_path: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Policy {
    /// Statements in the order of the document.
    pub statements: Vec<Statement>,
}

impl Policy {
    /// Whether any condition or variable refers to a key that begins with `prefix` (lower case).
    pub fn asks_for(&self, prefix: &str) -> bool {
        self.statements.iter().any(|statement| statement.asks_for(prefix))
    }
}

impl Statement {
    /// Whether any condition or variable refers to a key that begins with `prefix` (lower case).
    pub fn asks_for(&self, prefix: &str) -> bool {
        let mut variables = self.resources.iter().flat_map(Scope::items).flat_map(Pattern::variables);
        variables.any(|key| key.starts_with(prefix)) || self.conditions.iter().any(|it| it.asks_for(prefix))
    }
}
