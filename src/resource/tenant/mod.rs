//! Tenants: their members, their limits and their [usage].

pub mod command;
pub mod routes;
pub mod usage;

use std::collections::BTreeMap;

use holdfast_wire::identity::{
    ANONYMOUS_TENANT, EntityKind, Identities, IdentityChange, NAMESPACE_PREFIX, RecordName, TenantLimits,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::admin::AdminError;
use crate::resource::bucket::quota::amount;
use crate::resource::identity::principal_name;

/// A change to the limits of a tenant. Omitted fields keep their values, and `none` removes a limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LimitsSpec {
    /// Requests per second at each gateway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests: Option<Value>,
    /// Bytes per second at each gateway, in both directions together: a number, or a size such as `100MiB`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<Value>,
    /// The number of buckets that the tenant's members own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub buckets: Option<Value>,
    /// The bytes in those buckets: a number, or a size such as `2TiB`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<Value>,
}

/// A tenant's members and limits. An absent value means no limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TenantView {
    pub name: String,
    /// The users and each `role/NAME` that are assigned to it.
    pub members: Vec<String>,
    /// Requests per second at each gateway.
    pub requests: Option<u64>,
    /// Bytes per second at each gateway.
    pub bandwidth: Option<u64>,
    pub buckets: Option<u64>,
    /// Stored bytes.
    pub bytes: Option<u64>,
    /// Present after an update if the limits apply to nobody yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The tenants that have limits or assigned members.
pub fn list(now: &Identities) -> Vec<TenantView> {
    let mut members: BTreeMap<&str, Vec<String>> = now.limited_tenants().map(|(name, _)| (name, Vec::new())).collect();
    for (member, tenant) in now.tenant_members() {
        members.entry(tenant).or_default().push(member.to_owned());
    }
    members.into_iter().map(|(name, members)| with_members(now, name, members)).collect()
}

pub fn view(now: &Identities, name: &str) -> TenantView {
    let members = now.tenant_members().filter(|(_, tenant)| *tenant == name).map(|(member, _)| member.to_owned());
    let mut tenant = with_members(now, name, members.collect());
    if tenant.members.is_empty() && !has_implicit_members(now, name) {
        tenant.warning = Some(format!("the tenant {name:?} has no members, so its limits apply to nobody yet"));
    }
    tenant
}

/// Whether callers can belong to this tenant without being assigned to it.
fn has_implicit_members(now: &Identities, name: &str) -> bool {
    let exists = match name.strip_prefix("role/") {
        Some(role) => now.has(EntityKind::Role, role),
        None => now.has(EntityKind::User, name),
    };
    name == ANONYMOUS_TENANT || name.starts_with(NAMESPACE_PREFIX) || (exists && now.tenant_of(name) == name)
}

fn with_members(now: &Identities, name: &str, members: Vec<String>) -> TenantView {
    let TenantLimits { requests, bandwidth, buckets, bytes } = now.tenant_limits(name);
    TenantView { name: name.to_owned(), members, requests, bandwidth, buckets, bytes, warning: None }
}

/// The tenant to which a user or `role/NAME` is assigned.
pub fn assigned(now: &Identities, member: &str) -> Option<String> {
    now.record(RecordName::TenantOf(member)).map(str::to_owned)
}

/// The change that assigns a user or `role/NAME` to the requested tenant. An empty name undoes that.
pub fn assign(now: &Identities, member: &str, requested: Option<&str>) -> Result<Option<IdentityChange>, AdminError> {
    match requested {
        None => Ok(None),
        Some("") => Ok(now.assign_tenant(member, None)),
        Some(tenant) => check_name(tenant).map(|()| now.assign_tenant(member, Some(tenant))),
    }
}

/// The change that updates the limits of a tenant, which need not have members yet.
pub fn limit(now: &Identities, name: &str, spec: &LimitsSpec) -> Result<Option<IdentityChange>, AdminError> {
    if name != ANONYMOUS_TENANT {
        if name.starts_with("system/") {
            return Err(AdminError::invalid(format!("system tenants cannot be limited, except {ANONYMOUS_TENANT}")));
        }
        check_name(name)?;
    }

    let known = now.tenant_limits(name);
    let updated = |what: &str, requested: &Option<Value>, has_unit: bool, known: Option<u64>| {
        requested.as_ref().map_or(Ok(known), |value| amount(what, value, has_unit))
    };
    let limits = TenantLimits {
        requests: updated("requests", &spec.requests, false, known.requests)?,
        bandwidth: updated("bandwidth", &spec.bandwidth, true, known.bandwidth)?,
        buckets: updated("buckets", &spec.buckets, false, known.buckets)?,
        bytes: updated("bytes", &spec.bytes, true, known.bytes)?,
    };

    if limits.requests == Some(0) || limits.bandwidth == Some(0) {
        return Err(AdminError::invalid("requests and bandwidth must be above 0; use `none` to remove a limit"));
    }
    if name == ANONYMOUS_TENANT && (limits.buckets.is_some() || limits.bytes.is_some()) {
        return Err(AdminError::invalid("anonymous callers own no buckets; limit their requests or bandwidth"));
    }
    // The limits would be stored and have no effect.
    let actual = now.tenant_of(name);
    if actual != name && limits != known && !limits.is_none() && view(now, name).members.is_empty() {
        return Err(AdminError::conflict(format!("{name:?} belongs to the tenant {actual:?}; limit that tenant")));
    }
    Ok(now.limit_tenant(name, limits))
}

fn check_name(tenant: &str) -> Result<(), AdminError> {
    let own_part = ["role/", NAMESPACE_PREFIX].iter().find_map(|prefix| tenant.strip_prefix(prefix)).unwrap_or(tenant);
    principal_name(own_part).map(drop).map_err(|_| {
        AdminError::invalid(format!(
            "{tenant:?} is not a valid tenant; use a name that a user could have, role/NAME or namespace/NAME"
        ))
    })
}

#[cfg(test)]
mod tests {
    use holdfast_wire::identity::ROOT_TENANT;
    use serde_json::json;

    use super::*;
    use crate::resource::identity::remove_records;

    fn limited(now: &Identities, name: &str, spec: Value) -> Result<Identities, AdminError> {
        let change = limit(now, name, &serde_json::from_value(spec).unwrap())?;
        Ok(now.change(change.into_iter().collect()).unwrap())
    }

    #[test]
    fn limits_keep_what_is_not_requested_and_leave_no_record_when_removed() {
        let none = Identities::default();
        let first = limited(&none, "shop", json!({ "requests": 500, "bandwidth": "1MiB" })).unwrap();
        let second = limited(&first, "shop", json!({ "requests": "none", "buckets": "3" })).unwrap();
        let expected = TenantLimits { bandwidth: Some(1 << 20), buckets: Some(3), ..TenantLimits::default() };
        assert_eq!(second.tenant_limits("shop"), expected);

        let removed = limited(&second, "shop", json!({ "bandwidth": "none", "buckets": "none" })).unwrap();
        assert_eq!(removed.records().count(), 0);
    }

    #[test]
    fn limits_that_could_not_work_are_refused() {
        let none = Identities::default();
        let now = none.change(assign(&none, "ann", Some("shop")).unwrap().into_iter().collect()).unwrap();
        for (name, spec) in [
            ("shop", json!({ "requests": 0 })),
            ("shop", json!({ "requests": "5kB" })),
            ("a,b", json!({ "requests": 1 })),
            ("role/", json!({ "requests": 1 })),
            ("ann", json!({ "requests": 1 })),
            (ROOT_TENANT, json!({ "requests": 1 })),
            (ANONYMOUS_TENANT, json!({ "buckets": 1 })),
        ] {
            assert!(limited(&now, name, spec.clone()).is_err(), "{name}: {spec}");
        }
        assert!(assign(&now, "ann", Some(ANONYMOUS_TENANT)).is_err());
    }

    #[test]
    fn a_system_tenant_is_refused_with_the_reason() {
        let refusal = limited(&Identities::default(), ROOT_TENANT, json!({ "requests": 1 })).err().unwrap();
        assert!(refusal.to_string().contains("system tenants cannot be limited"), "{refusal}");
    }

    #[test]
    fn only_a_tenant_without_members_has_a_warning() {
        let none = Identities::default();
        let now = none.change(assign(&none, "ann", Some("shop")).unwrap().into_iter().collect()).unwrap();
        let now = limited(&now, "shpo", json!({ "requests": 1 })).unwrap();

        assert!(view(&now, "shpo").warning.is_some());
        for name in ["shop", "namespace/shop", ANONYMOUS_TENANT] {
            assert_eq!(view(&now, name).warning, None, "{name}");
        }
    }

    #[test]
    fn a_removed_member_leaves_its_tenant() {
        let mut now = Identities::default();
        for member in ["app", "role/app"] {
            now = now.change(assign(&now, member, Some("shop")).unwrap().into_iter().collect()).unwrap();
        }
        assert_eq!(list(&now)[0].members, ["app", "role/app"]);

        let now = now.change(remove_records(&now, EntityKind::Role, "app")).unwrap();
        assert_eq!(list(&now)[0].members, ["app"]);
    }
}
