//! `mc idp ldap policy` and `mc idp ldap accesskey`. MinIO names users and groups by their distinguished names; here
//! they are the directory users and the mapped groups that have those names.

use std::collections::BTreeSet;

use holdfast_gateway::ldap::{EnrollError, LdapService, LdapSubject};
use holdfast_gateway_iam::ldap::{self, Dn};
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};
use serde_json::{Map, Value, json};

use super::call::{Call, Reply};
use super::error::McError;
use super::policies::{self, Attachment, ChangePolicies, Holder};
use super::{accounts, managed};
use crate::admin::AdminError;
use crate::resource::group::{self, GroupSpec};
use crate::resource::provision::minio::naming;
use crate::resource::{identity, inline};
use crate::text::timestamp;

/// A group of the directory, which need not be mapped yet.
pub struct LdapGroup {
    pub written: String,
    dn: Dn,
}

#[derive(Debug, thiserror::Error)]
#[error("the groups {0:?} and {1:?} both have this distinguished name: change them with `holdfast group set`")]
struct MappedTwice(String, String);

pub async fn change_policies(call: &mut Call<'_>, attachment: Attachment) -> Reply {
    let request: ChangePolicies = call.decrypted().await?;
    let holder = holder(call, request.target()?, attachment).await?;
    policies::apply(call, &holder, &request.policies, attachment).await
}

/// The directory's user or group that a request names.
pub async fn holder(call: &Call<'_>, target: (EntityKind, String), attachment: Attachment) -> Result<Holder, McError> {
    service(call)?;
    Ok(match target {
        (EntityKind::Group, written) => Holder::LdapGroup(LdapGroup { dn: parse(&written)?, written }),
        (_, name) if attachment == Attachment::Attach => Holder::LdapUser(enroll(call, &name).await?),
        // The entry may be gone, and the directory may be down.
        (_, name) => Holder::LdapUser(stored_user(&call.admin().identities().await?, &name)?),
    })
}

/// Finds a sign-in name or a DN in the directory. Returns the name of its user, who is created if necessary.
pub async fn enroll(call: &Call<'_>, name: &str) -> Result<String, McError> {
    let dn = as_dn(name);
    let subject = dn.as_ref().map_or(LdapSubject::Name(name), LdapSubject::Dn);
    service(call)?.enroll(subject, call.request_id).await.map_err(|error| match error {
        EnrollError::NotFound => no_such_user(name).into(),
        EnrollError::Refused(_) => AdminError::conflict(error).into(),
        EnrollError::Unavailable(why) => McError::Directory(why),
    })
}

/// Lists the mappings that the query names, or else all by their policies.
pub async fn entities(call: &Call<'_>) -> Reply {
    service(call)?;
    let now = call.admin().identities().await?;
    let (users, groups, policies) = (call.queries("user"), call.queries("group"), call.queries("policy"));
    let of_group = |name: &str| {
        let policies = visible(&now.groups.get(name)?.policies);
        Some(json!({ "group": dn_of(&now, EntityKind::Group, name)?.as_str(), "policies": policies }))
    };
    let of_user = |name: String| {
        let groups: Vec<_> = now.groups_of(&name).filter_map(|(group, _)| of_group(group)).collect();
        let (dn, policies) = (dn_of(&now, EntityKind::User, &name)?, visible(&now.users.get(&name)?.policies));
        Some(json!({ "user": dn.as_str(), "policies": policies, "memberOfMappings": groups }))
    };
    let user_mappings: Vec<_> = users.iter().filter_map(|name| of_user(stored_user(&now, name).ok()?)).collect();
    let dns = groups.iter().map(|written| parse(written)).collect::<Result<Vec<_>, _>>()?;
    let group_mappings: Vec<_> =
        dns.iter().flat_map(|dn| ldap::groups_seen_at(&now, dn)).filter_map(|name| of_group(&name)).collect();
    let all = users.is_empty() && groups.is_empty() && policies.is_empty();
    let names = if all { now.named_policies().map(|(name, _)| name.clone()).collect() } else { policies };
    let policy_mappings: Vec<_> = names.iter().filter_map(|name| holders(&now, name)).collect();
    call.encrypted(json!({
        "timestamp": timestamp::format(call.admin().seams.clock.unix_millis()),
        "userMappings": user_mappings,
        "groupMappings": group_mappings,
        "policyMappings": policy_mappings,
    }))
    .await
}

/// Sessions are not stored, so it lists none.
pub async fn list_keys(call: &Call<'_>) -> Reply {
    service(call)?;
    let (now, named) = (call.admin().identities().await?, call.queries("userDNs"));
    let users: Vec<String> = match call.query("all") == "true" {
        true => ldap::user_names(&now),
        false => named.iter().filter_map(|name| stored_user(&now, name).ok()).collect(),
    };
    let mut listed = Map::new();
    for name in users.iter().filter(|_| call.query("listType") != "sts-only") {
        let keys: Vec<_> = now.keys_of(name).map(|(id, key)| accounts::describe(call.admin(), &now, id, key)).collect();
        if let Some(dn) = dn_of(&now, EntityKind::User, name).filter(|_| !keys.is_empty()) {
            listed.insert(dn.to_string(), json!({ "serviceAccounts": keys }));
        }
    }
    call.encrypted(listed.into()).await
}

/// Whether the directory decides who has this policy.
pub fn holds(now: &Identities, policy: &str) -> bool {
    now.holders_of(policy).any(|(kind, name)| identity::is_of_directory(now, kind, name))
}

impl LdapGroup {
    /// The name of the group that is mapped to it.
    pub fn find(&self, now: &Identities) -> Result<Option<String>, AdminError> {
        let mut names = ldap::groups_seen_at(now, &self.dn).into_iter();
        match (names.next(), names.next()) {
            (Some(one), Some(other)) => Err(AdminError::conflict(MappedTwice(one, other))),
            (name, _) => Ok(name),
        }
    }

    /// The changes after which it has exactly these policies. As in MinIO, a mapping ends with its last policy.
    pub fn changes(&self, now: &Identities, policies: BTreeSet<String>) -> Result<Vec<IdentityChange>, AdminError> {
        // An operator may have given the group local members or inline policies.
        let is_only_a_mapping = |name: &str| {
            let group = &now.groups[name];
            group.members.iter().all(|member| ldap::is_directory_user(now, member))
                && inline::names(&group.policies).is_empty()
        };
        let name = match self.find(now)? {
            Some(name) if policies.is_empty() && is_only_a_mapping(&name) => return Ok(group::remove(now, &name)),
            Some(name) => name,
            None if policies.is_empty() => return Ok(Vec::new()),
            None => naming::unused(&naming::of_entry(&self.written), |name| now.groups.contains_key(name)),
        };
        // A renamed group keeps the DN that it was given, which a provision file may repeat.
        let is_mapped = matches!(ldap::group_dn(now, &name), Ok(Some(_)));
        let spec = GroupSpec {
            ldap: (!is_mapped).then(|| self.written.clone()),
            policies: Some(policies),
            ..GroupSpec::default()
        };
        group::changes(now, &name, &spec)
    }
}

fn service<'a>(call: &Call<'a>) -> Result<&'a LdapService, McError> {
    let advice = "LDAP is not configured. Set HOLDFAST_LDAP_URL, or MINIO_IDENTITY_LDAP_* under the name minio";
    call.admin().ldap.as_deref().ok_or(McError::Argument(advice))
}

pub fn as_dn(text: &str) -> Option<Dn> {
    text.parse().ok().filter(|_| text.contains('='))
}

fn parse(written: &str) -> Result<Dn, McError> {
    as_dn(written).ok_or(McError::Argument("Specify a group by its distinguished name"))
}

/// The directory user who has this name or DN.
fn stored_user(now: &Identities, name: &str) -> Result<String, AdminError> {
    let found = match as_dn(name) {
        Some(dn) => ldap::user_at(now, &dn)?,
        None => ldap::is_directory_user(now, name).then(|| name.to_owned()),
    };
    found.ok_or_else(|| no_such_user(name))
}

fn no_such_user(name: &str) -> AdminError {
    AdminError::NoSuch { kind: EntityKind::User, name: name.to_owned() }
}

/// The DN for a list, which omits the users and groups whose records are unreadable.
fn dn_of(now: &Identities, kind: EntityKind, name: &str) -> Option<Dn> {
    match kind {
        EntityKind::User => ldap::user(now, name).ok()?.map(|user| user.dn),
        EntityKind::Group => ldap::mapping(now, name).ok()?.map(|mapping| mapping.current_dn().clone()),
        _ => None,
    }
}

fn holders(now: &Identities, policy: &str) -> Option<Value> {
    // MinIO sends null for an empty list.
    let dns = |wanted: EntityKind| {
        let names = now.holders_of(policy).filter(|(kind, _)| *kind == wanted);
        let dns: Vec<Dn> = names.filter_map(|(kind, name)| dn_of(now, kind, name)).collect();
        (!dns.is_empty()).then_some(dns)
    };
    (holds(now, policy) && !managed::is_managed(policy) && now.named_policy(policy).is_some())
        .then(|| json!({ "policy": policy, "users": dns(EntityKind::User), "groups": dns(EntityKind::Group) }))
}

fn visible(policies: &BTreeSet<String>) -> Vec<String> {
    identity::named_policies(policies).into_iter().filter(|name| !managed::is_managed(name)).collect()
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_iam::ldap::{DirectoryGroup, LdapEdit};

    use super::*;

    fn at(written: &str) -> LdapGroup {
        LdapGroup { written: written.to_owned(), dn: written.parse().unwrap() }
    }

    #[test]
    fn a_renamed_group_is_known_only_by_its_new_dn() {
        let old = at("cn=old,dc=org");
        let new = at("cn=new,dc=org");
        let policies = BTreeSet::from(["read".to_owned()]);
        let policy = IdentityChange::Policy("read".to_owned(), Some("{}".to_owned()));
        let now = Identities::default().change(vec![policy]).unwrap();
        let now = now.change(old.changes(&now, policies.clone()).unwrap()).unwrap();
        let name = old.find(&now).unwrap().unwrap();

        let mut edit = LdapEdit::new(&now);
        edit.bind(&name, &DirectoryGroup { dn: new.dn.clone(), id: Some("entryuuid=1".to_owned()) });
        let renamed = now.change(edit.finish()).unwrap();

        assert_eq!(old.find(&renamed).unwrap(), None);
        assert_eq!(dn_of(&renamed, EntityKind::Group, &name).as_ref(), Some(&new.dn));
        assert!(new.changes(&renamed, policies).unwrap().is_empty());
        let detached = renamed.change(new.changes(&renamed, BTreeSet::new()).unwrap()).unwrap();
        assert!(!detached.groups.contains_key(&name));
    }
}
