//! Who asks, once the signature has been checked.

use std::sync::Arc;

use holdfast_wire::id::ClusterId;
use serde::{Deserialize, Serialize};

use crate::policy::{Caller, Policy};

/// Who owns what anonymous callers write: S3's own id for them.
pub const ANONYMOUS: &str = "65a011a29cdf8ec533ec3d1ccaae921c";

/// A policy with its name, compiled.
pub type NamedPolicy = (String, Arc<Policy>);

/// Policies as a decision takes them.
pub fn named(all: &[NamedPolicy]) -> Vec<(&str, &Policy)> {
    all.iter().map(|(name, policy)| (name.as_str(), &**policy)).collect()
}

/// Several of them.
pub type Policies = Arc<Vec<NamedPolicy>>;

/// Somebody who asks.
#[derive(Clone, Debug)]
pub enum CallerIdentity {
    /// Nobody that we know.
    Anonymous,
    /// The root key, which may do everything.
    Root {
        /// Its public half.
        access_key: Arc<str>,
    },
    /// A user, by one of its keys.
    User {
        /// The user's name.
        name: Arc<str>,
        /// Its [canonical id](crate::auth::records::owner_id).
        id: Arc<str>,
        /// The key's public half.
        access_key: Arc<str>,
        /// The user's policies and its groups'.
        policies: Policies,
        /// The key's own policy, if it has one.
        limits: Policies,
    },
    /// A session of a role.
    Session {
        /// The role's name.
        role: Arc<str>,
        /// The role's [canonical id](crate::auth::records::owner_id).
        id: Arc<str>,
        /// What the session calls itself.
        session: Arc<str>,
        /// The key's public half.
        access_key: Arc<str>,
        /// The role's policies.
        policies: Policies,
        /// What the session was limited to.
        limits: Policies,
        /// When and by whom the session was started.
        provenance: Arc<Provenance>,
    },
}

/// When and by whom a session was started. It is sealed into the session token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// Unix milliseconds.
    pub issued_ms: u64,
    /// The version of the identities at that time. A later removal of the role or of an ancestor ends the session.
    pub version: u64,
    /// The cluster that issued it. A restore or salvage makes another cluster, in which the same names may be other users.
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
    /// For the evaluator.
    pub fn caller(&self) -> Caller<'_> {
        match self {
            Self::Anonymous => Caller::Anonymous,
            Self::Root { access_key } => Caller::User(access_key),
            Self::User { name, .. } => Caller::User(name),
            Self::Session { role, session, .. } => Caller::Role { role, session },
        }
    }

    /// What buckets that it makes have as their owner.
    pub fn owner(&self) -> Option<String> {
        match self {
            Self::Anonymous => None,
            Self::Root { access_key } => Some(access_key.to_string()),
            Self::User { id, .. } | Self::Session { id, .. } => Some(id.to_string()),
        }
    }

    /// Whether it owns what `owner` owns.
    pub fn owns(&self, owner: &str) -> bool {
        match self {
            Self::Anonymous => false,
            Self::Root { .. } => true,
            Self::User { id, .. } | Self::Session { id, .. } => **id == *owner,
        }
    }

    /// Whether it may do everything.
    pub fn is_root(&self) -> bool {
        matches!(self, Self::Root { .. })
    }

    /// The key that signed.
    pub fn access_key(&self) -> Option<&str> {
        match self {
            Self::Anonymous => None,
            Self::Root { access_key } | Self::User { access_key, .. } | Self::Session { access_key, .. } => {
                Some(access_key)
            }
        }
    }

    /// What speaks for and against it: its policies, and the policy that limits its key or session.
    pub fn policies(&self) -> (&[NamedPolicy], &[NamedPolicy]) {
        match self {
            Self::Anonymous | Self::Root { .. } => (&[], &[]),
            Self::User { policies, limits, .. } | Self::Session { policies, limits, .. } => (policies, limits),
        }
    }

    /// For logs.
    pub fn arn(&self) -> String {
        match self {
            Self::Root { .. } => format!("arn:aws:iam::{}:root", crate::policy::principal::ACCOUNT),
            other => other.caller().arn().unwrap_or_else(|| "anonymous".to_owned()),
        }
    }
}
