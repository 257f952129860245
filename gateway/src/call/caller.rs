//! The caller of a request, after the signature has been verified.

use std::sync::Arc;

use holdfast_gateway_iam::policy::principal::{ACCOUNT, entity_arn};
use holdfast_gateway_iam::policy::{AccessQuery, Caller, ConditionFacts, Decision, Policy, PolicySet, evaluate};
use holdfast_wire::id::ClusterId;
use holdfast_wire::identity::EntityKind;
use serde::{Deserialize, Serialize};

/// The owner of objects that anonymous callers write: the canonical ID that S3 uses for them.
pub const ANONYMOUS: &str = "65a011a29cdf8ec533ec3d1ccaae921c";

/// A policy with its name, compiled.
pub type NamedPolicy = (String, Arc<Policy>);

/// Borrows policies in the form that the evaluator takes.
pub fn named(all: &[NamedPolicy]) -> Vec<(&str, &Policy)> {
    all.iter().map(|(name, policy)| (name.as_str(), &**policy)).collect()
}

/// A shared list of named policies.
pub type Policies = Arc<Vec<NamedPolicy>>;

/// The caller of a request.
#[derive(Clone, Debug)]
pub enum CallerIdentity {
    /// An unauthenticated caller.
    Anonymous,
    /// The root key, which has every permission.
    Root { access_key: Arc<str> },
    /// A user, authenticated by one of its access keys or by a session that began with its directory password.
    User {
        name: Arc<str>,
        /// The path in its ARN.
        path: Arc<str>,
        /// Its [canonical id](holdfast_gateway_iam::records::owner_id).
        id: Arc<str>,
        access_key: Arc<str>,
        /// The user's policies and its groups'.
        policies: Policies,
        /// The policy of the key or session, if it has one.
        limits: Policies,
        /// When the session was started; `None` for an access key.
        session: Option<Arc<Provenance>>,
    },
    /// A session of a role.
    Session {
        role: Arc<str>,
        /// The path in the role's ARN.
        path: Arc<str>,
        /// The role's [canonical id](holdfast_gateway_iam::records::owner_id).
        id: Arc<str>,
        /// The session name.
        session: Arc<str>,
        access_key: Arc<str>,
        policies: Policies,
        /// The session policy, if there is one.
        limits: Policies,
        /// When and by whom the session was started.
        provenance: Arc<Provenance>,
    },
}

/// When and by whom a session was started. It is encrypted in the session token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// Unix milliseconds.
    pub issued_ms: u64,
    /// The version of the identities at that time. A later removal of the role or of an ancestor ends the session.
    pub version: u64,
    /// The cluster that issued the session. A restore or salvage creates a new cluster, in which the same names may
    /// belong to other users.
    pub cluster: Option<ClusterId>,
    /// The user who assumed the first role of the chain.
    pub user: Option<String>,
    /// The roles through which this one was assumed.
    pub roles: Vec<String>,
    /// The web identity that assumed this role.
    pub federation: Option<Federation>,
}

impl Provenance {
    /// Whether the session, or one before it in its chain, is from a release that did not record who started it.
    pub fn is_unrecorded(&self) -> bool {
        self.version == 0
    }
}

/// An identity that a provider or a proxy has authenticated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Federation {
    /// The issuer without its scheme, as policies name it.
    pub provider: String,
    /// The `sub` claim.
    pub subject: String,
    /// The accepted `aud` claim; `None` behind a proxy.
    pub audience: Option<String>,
}

impl CallerIdentity {
    /// The caller in the form that the policy evaluator takes.
    pub fn caller(&self) -> Caller<'_> {
        match self {
            Self::Anonymous => Caller::Anonymous,
            Self::Root { access_key } => Caller::User(access_key),
            Self::User { name, .. } => Caller::User(name),
            Self::Session { role, session, .. } => Caller::Role { role, session },
        }
    }

    /// The owner of buckets that this caller creates.
    pub fn owner(&self) -> Option<String> {
        match self {
            Self::Anonymous => None,
            Self::Root { access_key } => Some(access_key.to_string()),
            Self::User { id, .. } | Self::Session { id, .. } => Some(id.to_string()),
        }
    }

    /// Whether the caller is `owner`.
    pub fn owns(&self, owner: &str) -> bool {
        match self {
            Self::Anonymous => false,
            Self::Root { .. } => true,
            Self::User { id, .. } | Self::Session { id, .. } => **id == *owner,
        }
    }

    /// Whether the caller is the root key.
    pub fn is_root(&self) -> bool {
        matches!(self, Self::Root { .. })
    }

    /// When and by whom the caller's session was started, if its credentials are temporary.
    pub fn provenance(&self) -> Option<&Provenance> {
        match self {
            Self::Anonymous | Self::Root { .. } => None,
            Self::User { session, .. } => session.as_deref(),
            Self::Session { provenance, .. } => Some(provenance),
        }
    }

    /// Whether the caller has the temporary credentials of a role or a directory user.
    pub fn is_session(&self) -> bool {
        self.provenance().is_some()
    }

    /// The access key that signed the request.
    pub fn access_key(&self) -> Option<&str> {
        match self {
            Self::Anonymous => None,
            Self::Root { access_key } | Self::User { access_key, .. } | Self::Session { access_key, .. } => {
                Some(access_key)
            }
        }
    }

    /// The caller's identity policies, and the policy that limits its key or session.
    pub fn policies(&self) -> (&[NamedPolicy], &[NamedPolicy]) {
        match self {
            Self::Anonymous | Self::Root { .. } => (&[], &[]),
            Self::User { policies, limits, .. } | Self::Session { policies, limits, .. } => (policies, limits),
        }
    }

    /// Decides an action by the caller's own policies, without any bucket policy or ACL.
    pub fn decide(&self, action: &str, resource: &str, facts: &dyn ConditionFacts) -> Decision {
        let (identity, limits) = self.policies();
        let policies = PolicySet { identity: &named(identity), session: &named(limits), ..PolicySet::default() };
        evaluate(&AccessQuery { action, resource, caller: self.caller(), facts }, &policies)
    }

    /// The user or web identity that began a session's chain of roles, if it is known.
    pub fn assumed_by(&self) -> Option<String> {
        let Self::Session { provenance, .. } = self else { return None };
        let federated = provenance.federation.as_ref().map(|it| format!("{}:{}", it.provider, it.subject));
        federated.or_else(|| provenance.user.clone())
    }

    /// Distinguishes callers that have the same ARN: a user from a removed user of that name, and a session from one
    /// to which somebody else gave the same name. `None` for the first user of a name, root and anonymous callers.
    pub fn distinct_id(&self) -> Option<String> {
        match self {
            Self::Anonymous | Self::Root { .. } => None,
            Self::User { name, id, .. } => (id != name).then(|| id.to_string()),
            Self::Session { id, access_key, provenance, .. } => Some(match &provenance.federation {
                Some(Federation { provider, subject, .. }) => format!("{id},{provider}:{subject}"),
                None => format!("{id},{access_key}"),
            }),
        }
    }

    /// The caller's ARN, for logs.
    pub fn arn(&self) -> String {
        match self {
            Self::Root { .. } => format!("arn:aws:iam::{}:root", ACCOUNT),
            Self::User { name, path, .. } => entity_arn(EntityKind::User, path, name),
            other => other.caller().arn().unwrap_or_else(|| "anonymous".to_owned()),
        }
    }
}
