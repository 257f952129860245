//! Finds the tenant of a caller, once for each version of the identities.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use holdfast_wire::identity::{ANONYMOUS_TENANT, Identities, ROOT_TENANT};
use parking_lot::RwLock;

use crate::admission::Tenant;
use crate::call::CallerIdentity;

/// It grows only with the callers that have shown valid credentials.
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
