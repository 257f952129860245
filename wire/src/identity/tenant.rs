//! Tenants, by which gateways share their resources and count their traffic.
//!
//! A tenant is only a name. Every user and every `role/NAME` is a tenant of its own, unless a [record](RecordName)
//! assigns it to another. A second kind of record has a tenant's limits. Both need [`TENANT_FORMAT`](crate::format::TENANT_FORMAT).

use std::borrow::Cow;
use std::fmt;

use super::{EntityKind, Identities, IdentityChange, IdentityEdit, RecordName};

/// The root key. It also has the buckets whose owner does not exist.
pub const ROOT_TENANT: &str = "system/root";
/// Callers without valid credentials.
pub const ANONYMOUS_TENANT: &str = "system/anonymous";
/// The requests of the admin API, `mc admin` and the console that do not go to S3.
pub const ADMIN_TENANT: &str = "system/admin";
/// The start of the tenant of a Kubernetes namespace.
pub const NAMESPACE_PREFIX: &str = "namespace/";
/// The start of the owner of a claim's bucket, which continues with `NAMESPACE/UID`.
pub const CLAIM_OWNER_PREFIX: &str = "claim/";

/// The optional limits of a tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TenantLimits {
    /// Requests per second at each gateway.
    pub requests: Option<u64>,
    /// Bytes per second at each gateway, in both directions together.
    pub bandwidth: Option<u64>,
    /// The number of buckets that its members own.
    pub buckets: Option<u64>,
    /// The bytes in those buckets, as a quota counts them.
    pub bytes: Option<u64>,
}

impl TenantLimits {
    /// Reads the stored form, such as `requests=500 buckets=10`.
    pub fn parse(text: &str) -> Self {
        let value = |name: &str| -> Option<u64> {
            text.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
        };
        Self {
            requests: value("requests"),
            bandwidth: value("bandwidth"),
            buckets: value("buckets"),
            bytes: value("bytes"),
        }
    }

    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    /// These limits, with those of `defaults` where they have none.
    pub fn or(self, defaults: Self) -> Self {
        Self {
            requests: self.requests.or(defaults.requests),
            bandwidth: self.bandwidth.or(defaults.bandwidth),
            buckets: self.buckets.or(defaults.buckets),
            bytes: self.bytes.or(defaults.bytes),
        }
    }
}

/// Prints the stored form.
impl fmt::Display for TenantLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { requests, bandwidth, buckets, bytes } = *self;
        let all = [("requests", requests), ("bandwidth", bandwidth), ("buckets", buckets), ("bytes", bytes)];
        let pairs: Vec<_> = all.into_iter().filter_map(|(name, limit)| Some(format!("{name}={}", limit?))).collect();
        f.write_str(&pairs.join(" "))
    }
}

impl Identities {
    /// The tenant of a user or of `role/NAME`.
    pub fn tenant_of<'a>(&'a self, member: &'a str) -> &'a str {
        self.record(RecordName::TenantOf(member)).unwrap_or(member)
    }

    /// The tenant for which the buckets of this canonical ID count. The root group's state machine depends on it.
    pub fn tenant_of_owner<'a>(&'a self, owner: &'a str) -> Cow<'a, str> {
        if let Some((namespace, _)) = owner.strip_prefix(CLAIM_OWNER_PREFIX).and_then(|rest| rest.split_once('/')) {
            return format!("{NAMESPACE_PREFIX}{namespace}").into();
        }

        let (member, incarnation) = owner.split_once(';').unwrap_or((owner, ""));
        let exists = match member.strip_prefix("role/") {
            Some(role) => self.has(EntityKind::Role, role),
            None => self.has(EntityKind::User, member),
        };
        let is_current = match self.record(RecordName::Removed(member)) {
            Some(removed) => removed.starts_with(&format!(r#"{{"Id":"{incarnation}""#)),
            None => incarnation.is_empty(),
        };
        Cow::Borrowed(if exists && is_current { self.tenant_of(member) } else { ROOT_TENANT })
    }

    pub fn tenant_limits(&self, tenant: &str) -> TenantLimits {
        self.record(RecordName::TenantLimits(tenant)).map(TenantLimits::parse).unwrap_or_default()
    }

    /// The tenants that have limits.
    pub fn limited_tenants(&self) -> impl Iterator<Item = (&str, TenantLimits)> {
        self.records_with_prefix(RecordName::TenantLimits("")).filter_map(|(name, text)| match name {
            RecordName::TenantLimits(tenant) => Some((tenant, TenantLimits::parse(text))),
            _ => None,
        })
    }

    /// The users and roles that are assigned to a tenant, each with that tenant.
    pub fn tenant_members(&self) -> impl Iterator<Item = (&str, &str)> {
        self.records_with_prefix(RecordName::TenantOf("")).filter_map(|(name, tenant)| match name {
            RecordName::TenantOf(member) => Some((member, tenant)),
            _ => None,
        })
    }

    /// The change that assigns a user or `role/NAME` to a tenant or to none, unless there is nothing to change.
    pub fn assign_tenant(&self, member: &str, tenant: Option<&str>) -> Option<IdentityChange> {
        let name = RecordName::TenantOf(member);
        (self.record(name) != tenant).then(|| name.set(tenant.map(str::to_owned)))
    }

    /// The change that replaces the limits of a tenant, unless there is nothing to change.
    pub fn limit_tenant(&self, tenant: &str, limits: TenantLimits) -> Option<IdentityChange> {
        let text = (!limits.is_none()).then(|| limits.to_string());
        (self.tenant_limits(tenant) != limits).then(|| RecordName::TenantLimits(tenant).set(text))
    }
}

impl IdentityChange {
    /// The oldest format that has this change.
    pub fn format(&self) -> u8 {
        let Self::Policy(name, _) = self else { return 1 };
        RecordName::parse(name).map_or(1, RecordName::format)
    }
}

impl IdentityEdit {
    /// The oldest format that has the change for which this edit stands.
    pub fn format(&self) -> u8 {
        match self {
            Self::Whole(change) => change.format(),
            Self::Group { .. } => 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{RecordSubject, User};

    fn with_users(names: &[&str]) -> Identities {
        let user = User { enabled: true, policies: [].into() };
        let changes = names.iter().map(|name| IdentityChange::User((*name).to_owned(), Some(user.clone())));
        Identities::default().change(changes.collect()).unwrap()
    }

    #[test]
    fn the_records_of_tenants_keep_their_bytes_and_need_format_5() {
        let before = with_users(&["ann"]);
        let limits = TenantLimits { requests: Some(5), bandwidth: Some(6), buckets: Some(0), bytes: Some(8) };
        let changes = [before.assign_tenant("role/app", Some("shop")), before.limit_tenant("shop", limits)];
        let changes = Vec::from(changes.map(Option::unwrap));
        let stored = |name: &str, text: &str| IdentityChange::Policy(name.to_owned(), Some(text.to_owned()));
        assert_eq!(changes[0], stored("holdfast,tenant-of,role/app", "shop"));
        assert_eq!(changes[1], stored("holdfast,tenant-limits,shop", "requests=5 bandwidth=6 buckets=0 bytes=8"));
        assert!(changes.iter().all(|change| change.format() == 5));
        assert_eq!(RecordName::TenantOf("role/app").subject(), RecordSubject::Entity(EntityKind::Role, "app"));

        let after = before.change(changes).unwrap();
        assert_eq!(Vec::from_iter(after.limited_tenants()), [("shop", limits)]);
        assert_eq!(Vec::from_iter(after.tenant_members()), [("role/app", "shop")]);
        assert_eq!(after.limit_tenant("shop", limits), None);
        assert_eq!(before.assign_tenant("ann", None), None);
    }

    #[test]
    fn a_bucket_counts_for_the_tenant_of_its_present_owner() {
        let users = with_users(&["ann", "bob", "eve"]);
        let removed = RecordName::Removed("eve").set(Some(r#"{"Id":"40","Statement":{}}"#.to_owned()));
        let now = users.change(vec![users.assign_tenant("ann", Some("shop")).unwrap(), removed]).unwrap();

        for (owner, tenant) in [
            ("ann", "shop"),
            ("bob", "bob"),
            ("eve;40", "eve"),
            ("eve;4", ROOT_TENANT),
            ("eve", ROOT_TENANT),
            ("role/bob", ROOT_TENANT),
            ("AKROOT", ROOT_TENANT),
            ("claim/team/1234", "namespace/team"),
        ] {
            assert_eq!(now.tenant_of_owner(owner), tenant, "{owner}");
        }
    }
}
