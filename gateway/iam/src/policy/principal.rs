//! Callers, and the principals that policies name.

use holdfast_wire::identity::EntityKind;

use super::condition::ConditionFacts;
use super::value;

/// The one account of a cluster. ARNs may leave it out.
pub const ACCOUNT: &str = "000000000000";

/// The condition key for the ARN of the calling user or role, in lower case.
pub const PRINCIPAL_ARN: &str = "aws:principalarn";
/// The condition key for the ARN of a policy that is attached or detached, in lower case.
pub const POLICY_ARN: &str = "iam:policyarn";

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
    /// The caller's ARN without a path.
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
    /// A user or role, but only while its ARN is this one, which has a path.
    WithPath(Box<Principals>, String),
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
            ("iam", Some(("user", rest))) => Self::User(named(rest.rsplit('/').next()?)?),
            ("iam", Some(("role", rest))) => Self::Role(named(rest.rsplit('/').next()?)?),
            ("sts", Some(("assumed-role", rest))) => {
                let (role, session) = rest.split_once('/')?;
                Self::Session(named(role)?, named(session)?)
            }
            _ => return None,
        };
        if !account.is_empty() && account != ACCOUNT {
            return Some(Self::Nobody);
        }

        let arn = canonical_arn(text).unwrap_or_else(|| text.to_owned());
        Some(if without_path(&arn).is_some() { Self::WithPath(Box::new(found), arn) } else { found })
    }

    /// The same principal under any path.
    pub fn by_name(self) -> Self {
        match self {
            Self::WithPath(named, _) => *named,
            other => other,
        }
    }

    /// Whether it names `caller`, whose `aws:userid` and `aws:PrincipalArn` are in `facts`.
    pub fn names(&self, caller: &Caller<'_>, facts: &dyn ConditionFacts) -> bool {
        let has_user_id = |id: &str| facts.values("aws:userid").is_some_and(|found| found == [id]);
        match (self, caller) {
            (Self::Canonical(id), Caller::User(_)) => has_user_id(id),
            (Self::Canonical(id), Caller::Role { session, .. }) => {
                id.strip_prefix("role/").is_some_and(|role| has_user_id(&format!("{role}:{session}")))
            }
            (Self::WithPath(named, arn), _) => {
                named.names(caller, facts) && facts.values(PRINCIPAL_ARN).is_some_and(|found| found == [arn.as_str()])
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

/// The ARN of a user, group, role or policy. `path` begins and ends with a slash.
pub fn entity_arn(kind: EntityKind, path: &str, name: &str) -> String {
    format!("arn:aws:iam::{ACCOUNT}:{}{path}{name}", kind.as_str())
}

/// An ARN of IAM or STS as requests spell it: in the partition `aws`, and with the account. `None` if `text` is no such
/// ARN or is spelled that way already.
pub fn canonical_arn(text: &str) -> Option<String> {
    let [_, partition, service @ ("iam" | "sts"), region, account, name] = value::arn(text)? else { return None };
    let partition = if has_wildcard(partition) { partition } else { "aws" };
    let account = if account.is_empty() { ACCOUNT } else { account };
    Some(format!("arn:{partition}:{service}:{region}:{account}:{name}")).filter(|canonical| canonical != text)
}

/// The ARN of a user, group, role or policy with its path left out; `None` if it has none. Names are unique whatever the path,
/// so policies may use this spelling too.
pub fn without_path(arn: &str) -> Option<String> {
    let [_, partition, "iam", region, account, resource] = value::arn(arn)? else { return None };
    let (kind @ ("group" | "policy" | "role" | "user"), rest) = resource.split_once('/')? else { return None };
    let (_, name) = rest.rsplit_once('/')?;
    Some(format!("arn:{partition}:iam:{region}:{account}:{kind}/{name}"))
}

/// Whether a part of an ARN has a wildcard or a variable.
pub fn has_wildcard(text: &str) -> bool {
    text.contains(['*', '?', '$'])
}

fn is_account(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit())
}
