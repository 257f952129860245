//! Shows what a sign-in would find, without a password and without changing anything.

use std::collections::BTreeSet;

use holdfast_gateway_iam::ldap;
use holdfast_gateway_iam::records::inline;

use super::LdapService;
use super::admission::AdmissionError;
use super::directory::LdapError;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LdapCheck {
    pub entry: Option<CheckedEntry>,
    /// The user that the person is, or would become.
    pub user: Option<String>,
    /// The mapped groups.
    pub groups: Vec<String>,
    /// The policies of the user and of all its groups.
    pub policies: Vec<String>,
    /// Why a sign-in with the right password would fail.
    pub refusal: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckedEntry {
    pub dn: String,
    pub id: String,
    pub name: String,
    /// The DNs of all groups, mapped or not.
    pub groups: Vec<String>,
}

impl LdapService {
    pub async fn check(&self, name: &str) -> Result<LdapCheck, LdapError> {
        let refused = |why: &str| LdapCheck { refusal: Some(why.to_owned()), ..LdapCheck::default() };
        let lookup = self.lookup().await?;
        let person = match lookup.named(name).await {
            Ok(Some(person)) => person,
            Ok(None) => return Ok(refused("no entry under ldap-user-base matches ldap-user-filter with this name")),
            Err(LdapError::Ambiguous) => return Ok(refused("more than one entry matches this name")),
            Err(error) => return Err(error),
        };
        let Ok(view) = self.view().await else { return Ok(refused("the cluster's identities are unavailable")) };
        let memberships = match lookup.memberships(&view, &person).await {
            Err(error @ LdapError::DenialsInDoubt(_)) => return Ok(refused(&error.to_string())),
            memberships => memberships?,
        };
        let (now, admitted) = (&view.now, view.admit(&person, &memberships, |name| self.is_new_name(name)));
        let admitted = admitted.and_then(|it| match view.manages(&it.name) || view.admits_unchanged(&it) {
            true => Ok(it.name),
            false => Err(AdmissionError::Standby),
        });
        let user = admitted.clone().ok().or_else(|| Some(view.user_of(&person).ok()??.0));
        let groups: BTreeSet<String> = match &user {
            Some(user) => view.groups_after(user, &memberships),
            None => view.mapped(&person.name, &memberships.found).into_keys().collect(),
        };
        let mut policies: BTreeSet<String> = BTreeSet::new();
        let mut denials: BTreeSet<String> = BTreeSet::new();
        for name in &groups {
            let is_suspended = ldap::mapping(now, name).is_ok_and(|it| it.is_some_and(|it| it.entry.is_suspended));
            let attached = now.groups.get(name).into_iter().flat_map(|group| group.policies.iter().cloned());
            let is_inherited = memberships.successors.contains_key(name);
            if is_suspended || is_inherited { denials.extend(attached) } else { policies.extend(attached) }
        }
        if let Some(user) = &user {
            let others = now.groups_of(user).filter(|(group, _)| !ldap::is_mapped_group(now, group));
            policies.extend(others.flat_map(|(_, group)| group.policies.iter().cloned()));
            policies.extend(now.users.get(user).into_iter().flat_map(|user| user.policies.iter().cloned()));
        }
        let label = |name: &String| inline::label(name).unwrap_or_else(|| name.clone());
        let denials = denials.difference(&policies).map(|name| format!("{} (only its denials)", label(name)));
        let dns = memberships.found.iter().map(|group| group.dn.to_string()).collect();
        Ok(LdapCheck {
            entry: Some(CheckedEntry { dn: person.spelled_dn, id: person.id, name: person.name, groups: dns }),
            user,
            groups: groups.into_iter().collect(),
            policies: policies.iter().map(label).chain(denials).collect(),
            refusal: admitted.err().map(|error| error.to_string()),
        })
    }
}
