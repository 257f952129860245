//! Checks and changes the owner of a bucket.

use holdfast_gateway_iam::ownership;
use holdfast_wire::acl::{Acl, Grantee};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::identity::EntityKind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::{Admin, AdminError};

/// A request to give a bucket to another owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OwnerSpec {
    /// An existing user, or the access key ID of the root user.
    pub owner: String,
}

/// The result of changing a bucket's owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct OwnerChange {
    pub owner: String,
    pub previous_owner: String,
    /// What the change does not cover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Whether `name` is the root key or an existing user.
pub async fn exists(admin: &Admin, name: &str) -> Result<bool, AdminError> {
    Ok(admin.root() == Some(name) || admin.identities().await?.users.contains_key(name))
}

/// Explains that `bucket` does not belong to `owner`; `None` if it does.
pub async fn mismatch(admin: &Admin, bucket: &Bucket, owner: &str) -> Result<Option<String>, AdminError> {
    Ok((bucket.owner != admin.owner_id(owner).await?).then(|| {
        let name = &bucket.name;
        let present = if admin.root() == Some(bucket.owner.as_str()) { "the root user" } else { bucket.owner.as_str() };
        let command = format!("holdfast bucket owner {name} {owner}");
        format!("bucket {name} already exists and belongs to {present}: change that with `{command}`")
    }))
}

/// Fails if the caller has asked for an owner, and `bucket` has another.
pub async fn require(admin: &Admin, bucket: &Bucket, asked: Option<&str>) -> Result<(), AdminError> {
    let Some(asked) = asked else { return Ok(()) };
    mismatch(admin, bucket, asked).await?.map_or(Ok(()), |text| Err(AdminError::conflict(text)))
}

pub async fn set(admin: &Admin, name: &str, spec: &OwnerSpec) -> Result<OwnerChange, AdminError> {
    let bucket = admin.bucket(name).await?;
    if !exists(admin, &spec.owner).await? {
        return Err(AdminError::NoSuch { kind: EntityKind::User, name: spec.owner.clone() });
    }
    let owner = admin.owner_id(&spec.owner).await?;
    if owner == bucket.owner {
        admin.confirm_bucket(&bucket).await?;
        return Ok(OwnerChange { owner, previous_owner: bucket.owner, warning: None });
    }
    let acl_before = bucket.document(Document::Acl).map(str::to_owned);
    let acl = acl_before
        .as_ref()
        .map(|_| ownership::document(&handed_over(ownership::list_of(&bucket), &bucket.owner, &owner)));
    admin.change_bucket(name, BucketChange::Owner { owner: owner.clone(), acl_before, acl }).await?;
    let warning = ownership::Ownership::of(&bucket)
        .lists_count()
        .then(|| "ACLs are enabled, so existing objects keep their owners and ACLs".to_owned());
    Ok(OwnerChange { owner, previous_owner: bucket.owner, warning })
}

/// Gives the grants of the previous owner to the new one. The previous owner would otherwise keep full control.
fn handed_over(mut acl: Acl, from: &str, to: &str) -> Acl {
    let from = Grantee::Owner(from.to_owned());
    for grant in acl.0.iter_mut().filter(|grant| grant.grantee == from) {
        grant.grantee = Grantee::Owner(to.to_owned());
    }
    acl
}

#[cfg(test)]
mod tests {
    use holdfast_wire::acl::Permission;

    use super::*;

    #[test]
    fn the_previous_owner_keeps_no_grant_and_everybody_else_does() {
        let shared = |owner| Acl::private(owner).and(Grantee::Owner("eve".to_owned()), Permission::Read);
        assert_eq!(handed_over(shared("ann"), "ann", "bob"), shared("bob"));
    }
}
