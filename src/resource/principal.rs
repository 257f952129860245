//! Deletes a user or a role permanently: a later holder of the name inherits no session, bucket, object or grant.

use holdfast_gateway_iam::records;
pub use holdfast_gateway_iam::removal::{Principal, TRUSTS_NOBODY};
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter};
use holdfast_wire::configuration::Document;
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};
use holdfast_wire::request::{Response, RootRefusal, RootRequest, TrailingField};
use holdfast_wire::site::{SiteMember, SiteRefusal, SiteScope};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::admin::{Admin, AdminError};
use crate::cluster::OperationError;
use crate::command::output::cell;
use crate::resource::{bucket, identity, key};

fn check_exists(principal: Principal<'_>, now: &Identities) -> Result<(), AdminError> {
    let (kind, name) = match principal {
        Principal::User(name) => (EntityKind::User, name),
        Principal::Role(name) => (EntityKind::Role, name),
    };
    if now.has(kind, name) { Ok(()) } else { Err(AdminError::NoSuch { kind, name: name.to_owned() }) }
}

/// The changes that remove a principal from the identities. A site that `follows` another changes only local roles.
pub fn changes(principal: Principal<'_>, now: &Identities, follows: Option<&SiteScope>) -> Vec<IdentityChange> {
    let mut changes = records::mark_removed(now, &principal.owner());
    for (name, role) in now.roles.iter().filter(|(name, _)| follows.is_none_or(|scope| scope.is_local(name))) {
        if !matches!(principal, Principal::Role(own) if own == name) {
            changes.extend(principal.erase_from_role(role).map(|role| IdentityChange::Role(name.clone(), Some(role))));
        }
    }
    match principal {
        Principal::User(name) => {
            changes.extend(now.keys_of(name).flat_map(|(id, _)| key::remove(now, id)));
            changes.push(IdentityChange::User(name.to_owned(), None));
            changes.extend(identity::remove_records(now, EntityKind::User, name));
        }
        Principal::Role(name) => {
            changes.push(IdentityChange::Role(name.to_owned(), None));
            changes.extend(identity::remove_records(now, EntityKind::Role, name));
        }
    }
    changes
}

/// What the removal of a user or role has affected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PrincipalRemoval {
    /// The buckets that it owned. They keep their objects, and only the root key and policies give access to them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub owned_buckets: Vec<String>,
    /// The buckets whose policies no longer grant it anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed_bucket_policies: Vec<String>,
    /// The roles whose trust policies no longer name it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed_trust_policies: Vec<String>,
    /// The buckets whose policies still mention its name, in a denial, a condition or a policy that the primary site
    /// decides. That applies to a later holder of the name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub still_named_in_buckets: Vec<String>,
}

/// Removes a user or a role. Bucket policies are changed first, so that repeating an interrupted removal completes it.
pub async fn remove(admin: &Admin, principal: Principal<'_>) -> Result<PrincipalRemoval, AdminError> {
    remove_if(admin, principal, |_| Ok(())).await
}

/// Like [`remove`], but `precondition` must accept the identities, both at first and when the removal is committed.
pub async fn remove_if(
    admin: &Admin,
    principal: Principal<'_>,
    precondition: impl Fn(&Identities) -> Result<(), AdminError>,
) -> Result<PrincipalRemoval, AdminError> {
    let check = |now: &Identities| check_exists(principal, now).and_then(|()| precondition(now));
    let before = admin.identities().await?;
    check(&before)?;
    // The root group would refuse only the last step, after the policies of excluded buckets had lost their grants.
    let (Principal::User(own) | Principal::Role(own)) = principal;
    let site = match admin.cluster.root(RootRequest::Identities { known: u64::MAX, copy: TrailingField(None) }).await? {
        Response::Identities(_, TrailingField(site)) => site.filter(|site| !site.takes_changes()),
        _ => None,
    };
    if let Some(site) = site.as_ref().filter(|site| !site.scope.is_local(own)) {
        return Err(OperationError::Refused(RootRefusal::Site(SiteRefusal::Follows(site.role))).into());
    }
    let follows = site.as_ref().map(|site| &site.scope);
    let (id, mut removed) = (records::owner_id(&before, &principal.owner()), PrincipalRemoval::default());
    for bucket in admin.select_buckets(BucketFilter::All, BucketDetail::Only(vec![Document::Policy])).await? {
        let (name, stored) = (bucket.name.as_str(), bucket.document(Document::Policy));
        removed.owned_buckets.extend((id.as_ref() == Ok(&bucket.owner)).then(|| name.to_owned()));
        let is_frozen = follows.is_some() && SiteMember::of(&bucket).is_some();
        let erased =
            |policy: Option<&str>| if is_frozen { policy.map(str::to_owned) } else { principal.erase_from(policy?) };
        if erased(stored).as_deref() != stored && bucket::policy::edit(admin, name, erased).await? {
            removed.changed_bucket_policies.push(name.to_owned());
        }
        let mentions = |text: String| ['"', '/'].iter().any(|before| text.contains(&format!("{before}{own}\"")));
        removed.still_named_in_buckets.extend(erased(stored).is_some_and(mentions).then(|| name.to_owned()));
    }
    let trusting = |change| match change {
        IdentityChange::Role(name, Some(_)) => Some(name),
        _ => None,
    };
    removed.changed_trust_policies = changes(principal, &before, follows).into_iter().filter_map(trusting).collect();
    admin.change_identities(|now| check(now).map(|()| changes(principal, now, follows))).await?;
    Ok(removed)
}

/// One sentence for each kind of thing that was affected.
pub fn report(response: &Value) -> String {
    let sentences = [
        (
            "owned_buckets",
            "These buckets keep their objects but have no owner now; use `holdfast bucket allow` to give access",
        ),
        ("changed_bucket_policies", "Its grants were removed from the policies of these buckets"),
        ("changed_trust_policies", "It was removed from the trust policies of these roles"),
        (
            "still_named_in_buckets",
            "The policies of these buckets still mention the name; check them before you use it again",
        ),
    ];
    let affected = sentences.into_iter().filter(|(field, _)| !response[field].is_null());
    affected.map(|(field, sentence)| format!("{sentence}: {}\n", cell(&response[field]))).collect()
}

#[cfg(test)]
mod tests {
    use holdfast_wire::identity::Role;

    use super::*;

    #[test]
    fn a_site_that_follows_changes_only_its_local_roles() {
        let trust = r#"{"Statement":{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam:::user/own"}}}"#.to_owned();
        let role = Role { trust, policies: [].into(), session_max_s: 3600 };
        let roles = ["own-role", "shared"].map(|name| (name.to_owned(), role.clone())).into();
        let now = Identities { roles, ..Identities::default() };
        let changed = |follows: Option<&SiteScope>| -> Vec<String> {
            let all = changes(Principal::User("own"), &now, follows);
            all.iter()
                .map(IdentityChange::entity)
                .filter(|it| it.0 == EntityKind::Role)
                .map(|it| it.1.to_owned())
                .collect()
        };
        assert_eq!(changed(None), ["own-role", "shared"]);
        assert_eq!(
            changed(Some(&SiteScope { local: ["own*".to_owned()].into(), ..SiteScope::default() })),
            ["own-role"]
        );
    }
}
