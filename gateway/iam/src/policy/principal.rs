//! Callers, and the principals that policies name.

use super::condition::ConditionFacts;
use super::value;

/// The one account of a cluster. ARNs may leave it out.
pub const ACCOUNT: &str = "000000000000";

/// The caller of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller<'a> {
    /// An unauthenticated caller.
    Anonymous,
    User(&'a str),
    /// A session of a role.
    Role {
        role: &'a str,
        /// The session name.
        session: &'a str,
    },
    /// A federated identity that is assuming a role.
    Federated(&'a str),
}

impl Caller<'_> {
    /// The value of `aws:PrincipalArn`, which logs use too.
    pub fn arn(&self) -> Option<String> {
        match self {
            Self::Anonymous => None,
            Self::User(name) => Some(format!("arn:aws:iam::{ACCOUNT}:user/{name}")),
            Self::Role { role, session } => Some(format!("arn:aws:sts::{ACCOUNT}:assumed-role/{role}/{session}")),
            Self::Federated(provider) => Some(format!("arn:aws:iam::{ACCOUNT}:oidc-provider/{provider}")),
        }
    }
}

/// One principal of a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principals {
    /// `*`: everybody, including anonymous callers.
    Everybody,
    /// The account. A denial applies to all its users and roles. A grant only delegates to their own policies.
    Account,
    /// A user, by name.
    User(String),
    /// A user or role, by its [canonical id](crate::records::owner_id), which a later holder of the name does not
    /// share.
    Canonical(String),
    /// Every session of a role.
    Role(String),
    /// One session of a role.
    Session(String, String),
    /// An identity provider.
    Federated(String),
    /// An AWS service or another account, which can never be a caller here.
    Nobody,
}

impl Principals {
    /// Parses a value of the `AWS` element.
    pub fn parse_aws(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(Self::Everybody);
        }
        if is_account(text) {
            return Some(if text == ACCOUNT { Self::Account } else { Self::Nobody });
        }
        let [_, _, service, region, account, name] = value::arn(text)?;
        if !region.is_empty() || !(account.is_empty() || is_account(account)) || name.contains(['*', '?']) {
            return None;
        }
        let named = |rest: &str| (!rest.is_empty()).then(|| rest.to_owned());
        let found = match (service, name.split_once('/')) {
            ("iam", None) if name == "root" => Self::Account,
            // A path before the name is ignored.
            ("iam", Some(("user", rest))) => Self::User(named(rest.rsplit('/').next()?)?),
            ("iam", Some(("role", rest))) => Self::Role(named(rest.rsplit('/').next()?)?),
            ("sts", Some(("assumed-role", rest))) => {
                let (role, session) = rest.split_once('/')?;
                Self::Session(named(role)?, named(session)?)
            }
            _ => return None,
        };
        let ours = account.is_empty() || account == ACCOUNT;
        Some(if ours { found } else { Self::Nobody })
    }

    /// Whether it names `caller`, whose `aws:userid` is in `facts`.
    pub fn names(&self, caller: &Caller<'_>, facts: &dyn ConditionFacts) -> bool {
        let has_user_id = |id: &str| facts.values("aws:userid").is_some_and(|found| found == [id]);
        match (self, caller) {
            (Self::Canonical(id), Caller::User(_)) => has_user_id(id),
            (Self::Canonical(id), Caller::Role { session, .. }) => {
                id.strip_prefix("role/").is_some_and(|role| has_user_id(&format!("{role}:{session}")))
            }
            (Self::Everybody, _) => true,
            (Self::Account, Caller::User(_) | Caller::Role { .. }) => true,
            (Self::User(name), Caller::User(user)) => name == user,
            (Self::Role(name), Caller::Role { role, .. }) => name == role,
            (Self::Session(name, own), Caller::Role { role, session }) => name == role && own == session,
            (Self::Federated(provider), Caller::Federated(asking)) => provider == asking,
            _ => false,
        }
    }
}

/// The ARN of a user or role as requests spell it: in the partition `aws`, with the account, and without a path. `None`
/// if `text` is no such ARN or is spelled that way already.
pub fn canonical_arn(text: &str) -> Option<String> {
    let [_, partition, service @ ("iam" | "sts"), region, account, name] = value::arn(text)? else { return None };
    let has_wildcard = |text: &str| text.contains(['*', '?', '$']);
    let partition = if has_wildcard(partition) { partition } else { "aws" };
    let account = if account.is_empty() { ACCOUNT } else { account };
    let name = match (name.split_once('/'), name.rsplit_once('/')) {
        // Dropping the path of `role/team/*` would make it match every role.
        (Some((kind @ ("role" | "user"), _)), Some((_, last))) if !has_wildcard(name) => format!("{kind}/{last}"),
        _ => name.to_owned(),
    };
    Some(format!("arn:{partition}:{service}:{region}:{account}:{name}")).filter(|canonical| canonical != text)
}

fn is_account(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit())
}
