//! Finds the tenant of a caller, and admits the request for it.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use holdfast_gateway_protocol::error::slow_down;
use holdfast_wire::identity::{ANONYMOUS_TENANT, Identities, ROOT_TENANT};
use parking_lot::RwLock;
use s3s::S3Result;

use super::Keyring;
use super::directory::IdentityDirectory;
use crate::admission::Tenant;
use crate::call::{Call, CallerIdentity};

impl Keyring {
    /// Identifies the owner of a verified key, and admits the request for its tenant. That can take many seconds, so
    /// the result is the caller as of afterwards.
    pub async fn admit(&self, call: &Call, access_key: &str, token: Option<&str>) -> S3Result<CallerIdentity> {
        let before = self.directory();
        let who = self.identify(access_key, token).await?;
        call.enter(before.tenant(&who), "").await?;

        self.check_secret_since(&before, access_key)?;
        self.identify(access_key, token).await
    }

    /// Fails if the key has got another secret since a signature was verified with that of `before`.
    pub(super) fn check_secret_since(&self, before: &IdentityDirectory, access_key: &str) -> S3Result<()> {
        match before.key(access_key).zip(self.mark(access_key)) {
            Some((verified, current)) if verified.mark != current => Err(slow_down()),
            _ => Ok(()),
        }
    }
}

/// The tenants of one version of the identities. It grows only with the callers that have shown valid credentials.
#[derive(Default)]
pub struct TenantCache {
    anonymous: OnceLock<Arc<Tenant>>,
    root: OnceLock<Arc<Tenant>>,
    users: RwLock<HashMap<Arc<str>, Arc<Tenant>>>,
    roles: RwLock<HashMap<Arc<str>, Arc<Tenant>>>,
}

impl TenantCache {
    /// All keys and sessions of a user or role have the same tenant.
    pub fn tenant(&self, who: &CallerIdentity, identities: &Identities) -> Arc<Tenant> {
        let named = |name: &str| Tenant::named(name, identities);
        let (known, prefix, name) = match who {
            CallerIdentity::Anonymous => return self.anonymous.get_or_init(|| named(ANONYMOUS_TENANT)).clone(),
            CallerIdentity::Root { .. } => return self.root.get_or_init(|| named(ROOT_TENANT)).clone(),
            CallerIdentity::User { name, .. } => (&self.users, "", name),
            CallerIdentity::Session { role, .. } => (&self.roles, "role/", role),
        };
        if let Some(tenant) = known.read().get(name) {
            return tenant.clone();
        }

        let tenant = named(identities.tenant_of(&format!("{prefix}{name}")));
        known.write().insert(name.clone(), tenant.clone());
        tenant
    }
}
