//! The identities in the form that a gateway uses: secrets decrypted, policies parsed and groups resolved.
//!
//! A directory stands for one version of the identities. It resolves a key or a role from that version when it is first
//! used, so a new version costs only what has changed, and there are no dependencies to track. The only thing that it
//! takes over from its predecessor is the parsed form of each policy whose text is unchanged.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use holdfast_gateway_iam::policy::Policy;
use holdfast_gateway_iam::records::UnreadableRecord;
use holdfast_gateway_iam::records::details::Details;
use holdfast_gateway_iam::{ldap, records};
use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::id::ClusterId;
use holdfast_wire::identity::{self, EntityKind, Identities, NameMap};
use parking_lot::RwLock;
use sha2::{Digest, Sha256};

use super::keys::RootKey;
use super::tenants::TenantCache;
use crate::admission::Tenant;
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
    /// See [`DirectoryUser::stale_ms`].
    pub stale_ms: u64,
    /// The hash of the encrypted secret as the root group stores it. It changes when the secret is re-encrypted.
    pub mark: Fingerprint,
    /// The caller of requests that are signed with this key.
    pub who: CallerIdentity,
}

impl DirectoryKey {
    /// Whether the key is accepted at this time in Unix milliseconds.
    pub fn works(&self, now_ms: u64) -> bool {
        self.enabled && now_ms < self.stale_ms && self.expires_ms.is_none_or(|at| now_ms < at)
    }
}

pub struct DirectoryUser {
    /// Whether the user's keys and sessions are valid.
    pub enabled: bool,
    /// When they stop working unless the LDAP directory confirms the user again; `u64::MAX` for a local user.
    pub stale_ms: u64,
    /// See [`ldap::LdapUser::session_mark`]; `None` for a local user.
    session_mark: Option<String>,
    /// See [`records::removed_at`].
    removed_at: Option<u64>,
}

pub struct DirectoryRole {
    /// The trust policy, which says who may assume the role.
    pub trust: Policy,
    pub policies: Policies,
    /// The path in its ARN.
    pub path: Arc<str>,
    /// The maximum session duration in seconds.
    pub session_max_s: u32,
    /// See [`records::owner_id`].
    pub id: Arc<str>,
    /// See [`records::removed_at`].
    removed_at: Option<u64>,
}

/// For each stored policy, the result of parsing it once that is needed.
type ParsedPolicies = NameMap<Arc<OnceLock<Option<Arc<Policy>>>>>;

/// The results for the existing names that were asked for. `None` means that the entity is unusable.
type Resolved<T> = RwLock<HashMap<String, Option<Arc<T>>>>;

/// All users, roles and access keys of the cluster. Anything unusable (a secret of another cluster, a policy of a newer
/// release) is logged and skipped. Its owner then has no access, and nobody gains access in its place.
pub struct IdentityDirectory {
    /// The version of the identities in the root group.
    pub version: u64,
    /// The cluster whose identities these are.
    pub cluster: Option<ClusterId>,
    identities: Identities,
    seal: Seal,
    root: RootKey,
    parsed: ParsedPolicies,
    keys: Resolved<DirectoryKey>,
    users: Resolved<DirectoryUser>,
    roles: Resolved<DirectoryRole>,
    tenants: TenantCache,
}

/// Compiles the policies of identities, each at most once.
pub struct PolicyCompiler<'a> {
    identities: &'a Identities,
    compiled: HashMap<&'a str, Option<Arc<Policy>>>,
    /// Those of the directory that the identities belong to.
    shared: Option<&'a ParsedPolicies>,
}

impl<'a> PolicyCompiler<'a> {
    /// Creates a compiler for the users, keys and roles of `identities`.
    pub fn new(identities: &'a Identities) -> Self {
        Self { identities, compiled: HashMap::new(), shared: None }
    }

    /// The caller behind an access key, whether or not the key is enabled. `None` if the key does not exist or one of
    /// its policies cannot be parsed: that policy may contain a denial, so the key gets no access at all.
    pub fn user(&mut self, access_key: &str) -> Option<CallerIdentity> {
        let identities = self.identities;
        let name = &identities.keys.get(access_key)?.user;
        let limits = match records::key_policy(identities, access_key) {
            Some(_) => vec![("key".to_owned(), self.policy(&records::key_policy_name(access_key))?)],
            None => Vec::new(),
        };
        self.named(name, access_key, limits.into(), None)
    }

    /// The caller that a user is with a key or a session whose own policies are `limits`.
    pub fn named(
        &mut self,
        name: &str,
        access_key: &str,
        limits: Policies,
        session: Option<Arc<Provenance>>,
    ) -> Option<CallerIdentity> {
        let identities = self.identities;
        let policies = self.of_user(name)?;
        let id = readable(records::owner_id(identities, name))?.into();
        let path = self.path(EntityKind::User, name)?;
        Some(CallerIdentity::User {
            name: name.into(),
            path,
            id,
            access_key: access_key.into(),
            policies,
            limits,
            session,
        })
    }

    /// A role; `None` if it does not exist or one of its policies or records cannot be read.
    pub fn role(&mut self, name: &str) -> Option<DirectoryRole> {
        let identity::Role { trust, policies, session_max_s } = self.identities.roles.get(name)?;
        let trust = Policy::trust(trust).inspect_err(|error| {
            tracing::error!(role = name, %error, "failed to parse a role's trust policy; the role cannot be assumed");
        });
        let owner = format!("role/{name}");
        Some(DirectoryRole {
            trust: trust.ok()?,
            policies: self.all(policies.iter())?,
            path: self.path(EntityKind::Role, name)?,
            session_max_s: *session_max_s,
            id: readable(records::owner_id(self.identities, &owner))?.into(),
            removed_at: readable(records::removed_at(self.identities, &owner))?,
        })
    }

    /// The policies of a group; `None` if it does not exist or one of them cannot be parsed.
    pub fn group(&mut self, name: &str) -> Option<Policies> {
        self.all(self.identities.groups.get(name)?.policies.iter())
    }

    /// `None` if the path is unknown, because a denial may select it.
    fn path(&self, kind: EntityKind, name: &str) -> Option<Arc<str>> {
        Some(readable(Details::of(self.identities, kind, name))?.path.into())
    }

    /// The policies of a user and of its groups.
    fn of_user(&mut self, user: &str) -> Option<Policies> {
        let identities = self.identities;
        let mut all = Vec::new();
        for name in &identities.users.get(user)?.policies {
            all.push((name.clone(), self.policy(name)?));
        }

        for (group_name, group) in identities.groups_of(user) {
            let is_suspended = ldap::is_suspended_for(identities, group_name, user);
            for name in &group.policies {
                let policy = self.policy(name)?;
                all.push((name.clone(), if is_suspended { Arc::new(ldap::only_denials(&policy)) } else { policy }));
            }
        }
        Some(all.into())
    }

    fn all(&mut self, names: impl Iterator<Item = &'a String>) -> Option<Policies> {
        let mut all = Vec::new();
        for name in names {
            all.push((name.clone(), self.policy(name)?));
        }
        Some(all.into())
    }

    /// The document that is stored under `name`; `None` if there is none or it cannot be parsed.
    fn policy(&mut self, name: &str) -> Option<Arc<Policy>> {
        let (name, text) = self.identities.policies.get_key_value(name)?;
        match self.shared.and_then(|shared| shared.get(name)) {
            Some(parsed) => parsed.get_or_init(|| read(name, text)).clone(),
            None => self.compiled.entry(name).or_insert_with(|| read(name, text)).clone(),
        }
    }
}

fn read(name: &str, text: &str) -> Option<Arc<Policy>> {
    let policy = Policy::identity(text).inspect_err(|error| {
        tracing::error!(policy = name, %error, "invalid policy; identities that have it are denied access");
    });
    policy.ok().map(Arc::new)
}

fn readable<T>(decoded: Result<T, UnreadableRecord>) -> Option<T> {
    decoded.inspect_err(|error| tracing::error!(%error, "invalid record; its user or role is denied access")).ok()
}

impl IdentityDirectory {
    /// Creates the directory of `identities`, whose secrets `seal` decrypts.
    pub fn new(identities: &Identities, seal: &Seal, root: &RootKey) -> Self {
        let (seal, root) = (seal.clone(), root.clone());
        let (none, parsed, keys, users, roles, tenants) = Default::default();
        Self { version: 0, cluster: None, identities: none, seal, root, parsed, keys, users, roles, tenants }
            .updated(identities)
    }

    /// The directory of other identities, which are usually a later version of these.
    pub fn updated(&self, identities: &Identities) -> Self {
        let mut parsed = self.parsed.clone();
        for changed in identities.policies.differences(&self.identities.policies) {
            match changed.after {
                Some(_) => parsed.insert(changed.name.clone(), Arc::default()),
                None => parsed.remove(changed.name),
            };
        }
        Self {
            version: identities.version,
            cluster: self.cluster,
            identities: identities.clone(),
            seal: self.seal.clone(),
            root: self.root.clone(),
            parsed,
            keys: Resolved::default(),
            users: Resolved::default(),
            roles: Resolved::default(),
            tenants: TenantCache::default(),
        }
    }

    pub fn identities(&self) -> &Identities {
        &self.identities
    }

    /// A compiler that shares the parsed policies of this directory.
    pub fn compiler(&self) -> PolicyCompiler<'_> {
        PolicyCompiler { shared: Some(&self.parsed), ..PolicyCompiler::new(&self.identities) }
    }

    pub fn key(&self, id: &str) -> Option<Arc<DirectoryKey>> {
        resolved(&self.keys, &self.identities.keys, id, |key| self.resolve_key(id, key))
    }

    pub fn role(&self, name: &str) -> Option<Arc<DirectoryRole>> {
        resolved(&self.roles, &self.identities.roles, name, |_| self.compiler().role(name))
    }

    pub fn tenant(&self, who: &CallerIdentity) -> Arc<Tenant> {
        self.tenants.tenant(who, &self.identities)
    }

    /// All usable roles, sorted by name.
    pub fn roles(&self) -> impl Iterator<Item = (&String, Arc<DirectoryRole>)> {
        self.identities.roles.keys().filter_map(|name| Some((name, self.role(name)?)))
    }

    /// A user with the name of the root key is unusable, because it would own everything that root owns.
    pub fn user(&self, name: &str) -> Option<Arc<DirectoryUser>> {
        resolved(&self.users, &self.identities.users, name, |user| {
            let link = readable(ldap::user(&self.identities, name))?;
            let removed_at = readable(records::removed_at(&self.identities, name))?;
            let access = link.as_ref().map_or(Ok(u64::MAX), |link| link.access(&self.identities, name));
            (!self.root.is(name)).then(|| DirectoryUser {
                enabled: user.enabled && access.is_ok(),
                stale_ms: access.unwrap_or(0),
                session_mark: link.as_ref().map(ldap::LdapUser::session_mark),
                removed_at,
            })
        })
    }

    fn resolve_key(&self, id: &str, key: &identity::AccessKey) -> Option<DirectoryKey> {
        if self.root.is(&key.user) {
            tracing::error!(
                user = key.user.as_str(),
                "a user has the same name as the root access key; the user is denied access"
            );
        }
        let (user, who) = (self.user(&key.user)?, self.compiler().user(id)?);
        let opened = self.seal.open(&records::context_of(&self.identities, id), &key.sealed).ok();
        let Some(secret) = opened.and_then(|plain| String::from_utf8(plain).ok()).filter(|_| !self.root.is(id)) else {
            tracing::error!(
                key = id,
                "failed to decrypt a secret key with the cluster secret; the access key is unusable"
            );
            return None;
        };
        let (secret, mark) = (SigningSecret::new(secret), Sha256::digest(&key.sealed).into());
        Some(DirectoryKey {
            secret,
            enabled: key.enabled && user.enabled,
            expires_ms: key.expires_ms,
            stale_ms: user.stale_ms,
            mark,
            who,
        })
    }

    /// The provenance of a session that starts now, without its ancestors.
    pub fn provenance(&self, issued_ms: u64, federation: Option<Federation>) -> Provenance {
        Provenance { issued_ms, version: self.version, cluster: self.cluster, federation, ..Provenance::default() }
    }

    /// The role of a session, unless the session has ended: that role, a role through which it was assumed or the user
    /// who began the chain was removed since, even if the name is in use again, or that user is disabled.
    pub fn role_of_session(&self, role: &str, provenance: &Provenance, now_ms: u64) -> Option<Arc<DirectoryRole>> {
        let lasting = |name: &str| self.role(name).filter(|role| precedes(role.removed_at, provenance));
        let ancestors_last = provenance.user.iter().all(|name| self.lasting_user(name, provenance, now_ms).is_some())
            && provenance.roles.iter().all(|it| lasting(it).is_some());
        lasting(role).filter(|_| ancestors_last && self.has_issued(provenance))
    }

    /// Whether a directory user's session with this mark goes on. It ends like one that the user began by assuming a
    /// role, and also when the user is signed out.
    pub fn keeps_user_session(&self, mark: &str, provenance: &Provenance, now_ms: u64) -> bool {
        let user = provenance.user.as_ref().and_then(|name| self.lasting_user(name, provenance, now_ms));
        user.is_some_and(|user| user.session_mark.as_deref() == Some(mark)) && self.has_issued(provenance)
    }

    fn lasting_user(&self, name: &str, provenance: &Provenance, now_ms: u64) -> Option<Arc<DirectoryUser>> {
        self.user(name).filter(|user| user.enabled && now_ms < user.stale_ms && precedes(user.removed_at, provenance))
    }

    fn has_issued(&self, provenance: &Provenance) -> bool {
        provenance.cluster.is_none_or(|id| Some(id) == self.cluster)
    }
}

/// Whether the last removal of a name, if there was any, came before a session began.
fn precedes(removed_at: Option<u64>, provenance: &Provenance) -> bool {
    removed_at.is_none_or(|version| version < provenance.version)
}

/// Resolves an entity at most once. Unknown names are not remembered, because anybody can send them.
fn resolved<Stored, T>(
    results: &Resolved<T>,
    stored: &NameMap<Stored>,
    name: &str,
    resolve: impl FnOnce(&Stored) -> Option<T>,
) -> Option<Arc<T>> {
    if let Some(known) = results.read().get(name) {
        return known.clone();
    }
    let result = resolve(stored.get(name)?).map(Arc::new);
    results.write().insert(name.to_owned(), result.clone());
    result
}

#[cfg(test)]
mod tests;
