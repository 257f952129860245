//! The identities in the form that a gateway uses: secrets decrypted, policies compiled and groups resolved. The value
//! is immutable, and is rebuilt whenever the root group has a new version.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_gateway_iam::policy::Policy;
use holdfast_gateway_iam::records;
use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::id::ClusterId;
use holdfast_wire::identity::{self, Identities};
use sha2::{Digest, Sha256};

use super::keys::RootKey;
use crate::call::{CallerIdentity, Federation, Policies, Provenance};

/// The purpose for which secret keys are [encrypted](holdfast_wire::encryption::secrets).
pub const KEYS: &str = "access keys";

/// A SHA-256 hash.
pub type Fingerprint = [u8; 32];

/// An access key, which is valid unless it is disabled or expired.
pub struct DirectoryKey {
    pub secret: SigningSecret,
    /// Whether both the key and its user are enabled.
    pub enabled: bool,
    /// The expiry time in Unix milliseconds.
    pub expires_ms: Option<u64>,
    /// The hash of the encrypted secret as the root group stores it. It changes when the secret is re-encrypted.
    pub mark: Fingerprint,
    /// The caller of requests that are signed with this key.
    pub who: CallerIdentity,
}

pub struct DirectoryUser {
    /// Whether the user's keys and sessions are valid.
    pub enabled: bool,
    /// See [`records::removed_at`].
    removed_at: Option<u64>,
}

pub struct DirectoryRole {
    /// The trust policy, which says who may assume the role.
    pub trust: Policy,
    pub policies: Policies,
    /// The maximum session duration in seconds.
    pub session_max_s: u32,
    /// See [`records::owner_id`].
    pub id: Arc<str>,
    /// See [`records::removed_at`].
    removed_at: Option<u64>,
}

/// All users, roles and access keys of the cluster.
#[derive(Default)]
pub struct IdentityDirectory {
    /// The version of the identities in the root group.
    pub version: u64,
    /// The cluster whose identities these are.
    pub cluster: Option<ClusterId>,
    /// Keys by access key ID.
    pub keys: HashMap<String, DirectoryKey>,
    /// Users by name.
    pub users: HashMap<String, DirectoryUser>,
    /// Roles by name.
    pub roles: HashMap<String, DirectoryRole>,
}

/// Compiles the policies of identities, each at most once.
pub struct PolicyCompiler<'a> {
    identities: &'a Identities,
    compiled: HashMap<&'a str, Option<Arc<Policy>>>,
}

impl<'a> PolicyCompiler<'a> {
    /// Creates a compiler for the users, keys and roles of `identities`.
    pub fn new(identities: &'a Identities) -> Self {
        Self { identities, compiled: HashMap::new() }
    }

    /// The caller behind an access key, whether or not the key is enabled. `None` if the key does not exist or one of
    /// its policies cannot be parsed: that policy may contain a denial, so the key gets no access at all.
    pub fn user(&mut self, access_key: &str) -> Option<CallerIdentity> {
        let identities = self.identities;
        let name = &identities.keys.get(access_key)?.user;
        let groups = identities.groups.values().filter(|group| group.members.contains(name));
        let policies =
            self.all(identities.users.get(name)?.policies.iter().chain(groups.flat_map(|it| &it.policies)))?;
        let limits = match records::key_policy(identities, access_key) {
            Some(text) => vec![("key".to_owned(), read(access_key, text)?)],
            None => Vec::new(),
        };
        let id = records::owner_id(identities, name).into();
        Some(CallerIdentity::User {
            name: name.as_str().into(),
            id,
            access_key: access_key.into(),
            policies,
            limits: limits.into(),
        })
    }

    /// A role; `None` if it does not exist or one of its policies cannot be read.
    pub fn role(&mut self, name: &str) -> Option<DirectoryRole> {
        let identity::Role { trust, policies, session_max_s } = self.identities.roles.get(name)?;
        let trust = Policy::trust(trust).inspect_err(|error| {
            tracing::error!(role = name, %error, "failed to parse a role's trust policy; the role cannot be assumed");
        });
        let owner = format!("role/{name}");
        Some(DirectoryRole {
            trust: trust.ok()?,
            policies: self.all(policies.iter())?,
            session_max_s: *session_max_s,
            id: records::owner_id(self.identities, &owner).into(),
            removed_at: records::removed_at(self.identities, &owner),
        })
    }

    fn all(&mut self, names: impl Iterator<Item = &'a String>) -> Option<Policies> {
        let mut all = Vec::new();
        for name in names {
            let text = self.identities.policies.get(name)?;
            all.push((name.clone(), self.compiled.entry(name).or_insert_with(|| read(name, text)).clone()?));
        }
        Some(all.into())
    }
}

fn read(name: &str, text: &str) -> Option<Arc<Policy>> {
    let policy = Policy::identity(text).inspect_err(|error| {
        tracing::error!(policy = name, %error, "invalid policy; identities that have it are denied access");
    });
    policy.ok().map(Arc::new)
}

impl IdentityDirectory {
    /// Compiles `identities`. Anything unusable (a secret of another cluster, a policy of a newer release) is logged
    /// and skipped. Its owner then has no access, and nobody gains access in its place.
    pub fn new(identities: &Identities, seal: &Seal, root: &RootKey) -> Self {
        let mut users = HashMap::with_capacity(identities.users.len());
        for (name, user) in &identities.users {
            // A user with the name of the root key would own everything that root owns.
            if root.is(name) {
                tracing::error!(
                    user = name,
                    "a user has the same name as the root access key; the user is denied access"
                );
                continue;
            }
            users.insert(
                name.clone(),
                DirectoryUser { enabled: user.enabled, removed_at: records::removed_at(identities, name) },
            );
        }
        let mut compiler = PolicyCompiler::new(identities);
        let mut keys = HashMap::with_capacity(identities.keys.len());
        for (id, key) in &identities.keys {
            let (Some(user), Some(who)) = (users.get(&key.user), compiler.user(id)) else { continue };
            let opened = seal.open(&records::context_of(identities, id), &key.sealed).ok();
            let Some(secret) = opened.and_then(|plain| String::from_utf8(plain).ok()).filter(|_| !root.is(id)) else {
                tracing::error!(
                    key = id,
                    "failed to decrypt a secret key with the cluster secret; the access key is unusable"
                );
                continue;
            };
            let (secret, mark) = (SigningSecret::new(secret), Sha256::digest(&key.sealed).into());
            let enabled = key.enabled && user.enabled;
            keys.insert(id.clone(), DirectoryKey { secret, enabled, expires_ms: key.expires_ms, mark, who });
        }
        let roles = identities.roles.keys().filter_map(|name| Some((name.clone(), compiler.role(name)?))).collect();
        Self { version: identities.version, cluster: None, keys, users, roles }
    }

    /// The provenance of a session that starts now, without its ancestors.
    pub fn provenance(&self, issued_ms: u64, federation: Option<Federation>) -> Provenance {
        Provenance { issued_ms, version: self.version, cluster: self.cluster, federation, ..Provenance::default() }
    }

    /// The role of a session, unless the session has ended: that role, a role through which it was assumed or the user
    /// who began the chain was removed since, even if the name is in use again, or that user is disabled.
    pub fn role_of_session(&self, role: &str, provenance: &Provenance) -> Option<&DirectoryRole> {
        let is_same = |removed_at: Option<u64>| removed_at.is_none_or(|version| version < provenance.version);
        let lasting = |name: &str| self.roles.get(name).filter(|role| is_same(role.removed_at));
        let user_lasts =
            |name: &String| self.users.get(name).is_some_and(|user| user.enabled && is_same(user.removed_at));
        let ancestors_last =
            provenance.user.iter().all(user_lasts) && provenance.roles.iter().all(|it| lasting(it).is_some());
        lasting(role).filter(|_| ancestors_last && provenance.cluster.is_none_or(|id| Some(id) == self.cluster))
    }
}
