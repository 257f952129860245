//! What a round finds out about one user, and what follows from it.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_gateway_iam::ldap::{self, LdapEdit, LdapMapping, LdapState, LdapUser};

use super::admission::IdentityView;
use super::directory::LdapError;
use super::lookup::Lookup;
use super::membership::Memberships;
use super::person::Person;

/// One user as it was stored when the round began, and what the directory has said since.
pub struct Survey {
    pub name: String,
    link: LdapUser,
    groups: BTreeMap<String, LdapMapping>,
    /// Whether an operator has left the user enabled.
    is_enabled: bool,
    /// Whether the user has access, apart from being stale.
    pub has_access: bool,
    finding: Finding,
}

enum Finding {
    /// The memberships omit the groups that are not mapped.
    Active(Person, Memberships),
    Inactive(Person, LdapState),
    Absent,
    /// With the reason.
    Unconfirmed(String),
}

impl Survey {
    /// Looks a user up. Only an outage is an error, so that one unreadable entry does not hold up the revocation of others.
    pub async fn of(lookup: &Lookup<'_>, view: &IdentityView, name: String) -> Result<Option<Self>, LdapError> {
        let now = &view.now;
        // A user with an unreadable link has no access to revoke.
        let (Some(user), Ok(Some(link))) = (now.users.get(&name), ldap::user(now, &name)) else { return Ok(None) };
        let groups = ldap::mapped_groups_of(now, &name);
        let finding = match find(lookup, view, &link).await {
            Ok(finding) => finding,
            Err(error) if error.is_outage() => return Err(error),
            Err(error) => Finding::Unconfirmed(error.to_string()),
        };
        let (is_enabled, has_access) = (user.enabled, link.access(now, &name).is_ok());
        Ok(Some(Self { name, link, groups, is_enabled, has_access, finding }))
    }

    /// Why the user could not be looked up, if that matters.
    pub fn doubt(&self) -> Option<&str> {
        match &self.finding {
            Finding::Unconfirmed(why)
                if self.has_access || self.is_enabled && self.link.state == LdapState::Pending =>
            {
                Some(why)
            }
            _ => None,
        }
    }

    /// `None` unless the person is active.
    pub fn memberships(&self) -> Option<&Memberships> {
        match &self.finding {
            Finding::Active(_, memberships) => Some(memberships),
            Finding::Inactive(..) | Finding::Absent | Finding::Unconfirmed(_) => None,
        }
    }

    /// Whether the directory says explicitly that the account is disabled.
    pub fn is_disabled(&self) -> bool {
        matches!(self.finding, Finding::Inactive(_, LdapState::Disabled))
    }

    /// Whether the user is about to lose access in a way that wrong settings or permissions would also cause.
    /// `lost` has the groups whose entries this round has not found.
    pub fn is_suspect(&self, lost: &BTreeSet<&str>) -> bool {
        self.has_access
            && match &self.finding {
                Finding::Active(_, memberships) => {
                    let granting: Vec<&String> = self
                        .groups
                        .iter()
                        .filter(|(_, mapping)| !mapping.entry.is_suspended)
                        .map(|(name, _)| name)
                        .collect();
                    let ends = |group: &&String| memberships.left.contains(*group) || lost.contains(group.as_str());
                    memberships.found.is_empty() && !granting.is_empty() && granting.iter().all(ends)
                }
                Finding::Inactive(..) | Finding::Absent | Finding::Unconfirmed(_) => !self.is_disabled(),
            }
    }

    /// Adds the consequences to `edit`, and returns their description. A user who has signed in or was changed since the
    /// round began is left to the next round.
    pub fn apply(&self, view: &IdentityView, edit: &mut LdapEdit<'_>) -> Vec<String> {
        let (now, name) = (&view.now, &self.name);
        let current = ldap::user(now, name).ok().flatten().filter(|link| link.agrees_with(&self.link));
        let Some(mut link) = current.filter(|_| now.users.contains_key(name) && view.manages(name)) else {
            return Vec::new();
        };
        let mut groups = None;
        match &self.finding {
            Finding::Active(person, _) | Finding::Inactive(person, _) if conflict(view, &link, person).is_some() => {}
            Finding::Active(person, memberships) => {
                link = view.confirmed(link, person);
                if self.has_same_groups(view) {
                    edit.suspend(&view.inherited(name, memberships));
                    groups = Some(view.groups_after(name, memberships));
                }
            }
            Finding::Inactive(person, state) => {
                (link.dn, link.id, link.state) = (person.dn.clone(), Some(person.id.clone()), *state);
            }
            // The entry of a declared user may be created later, but it must not get the keys of a predecessor.
            Finding::Absent if link.id.is_none() && now.keys_of(name).next().is_none() => {}
            Finding::Absent => link.state = LdapState::Gone,
            // The rounds go on renewing the others' deadline, so this user's is fixed where it stands.
            Finding::Unconfirmed(_) if link.state == LdapState::Active => link.deadline_ms = Some(link.until_ms(now)),
            Finding::Unconfirmed(_) => {}
        }
        edit.set(name, &link, groups.as_ref())
    }

    /// Whether the user has the groups that it had when the round began, and each is mapped to the same DN.
    fn has_same_groups(&self, view: &IdentityView) -> bool {
        let current = ldap::mapped_groups_of(&view.now, &self.name);
        let before = self.groups.iter().map(|(name, mapping)| (name, &mapping.dn));
        current.iter().map(|(name, mapping)| (name, &mapping.dn)).eq(before)
    }
}

async fn find(lookup: &Lookup<'_>, view: &IdentityView, link: &LdapUser) -> Result<Finding, LdapError> {
    let declared = if link.state == LdapState::Pending { lookup.at(&link.dn).await? } else { None };
    if let Some(why) = declared.as_ref().and_then(|person| conflict(view, link, person)) {
        return Ok(Finding::Unconfirmed(why));
    }
    if let Some(id) = link.id.clone().or_else(|| Some(declared.as_ref()?.id.clone())) {
        if let Some(person) = lookup.admitted(&id).await? {
            if person.is_disabled {
                return Ok(Finding::Inactive(person, LdapState::Disabled));
            }
            let mut memberships = lookup.memberships(view, &person).await?;
            memberships.found.retain(|group| !ldap::groups_mapped_to(&view.now, group).is_empty());
            return Ok(Finding::Active(person, memberships));
        }
        if let Some(person) = lookup.with_id(&id).await?.or(declared) {
            if person.is_disabled {
                return Ok(Finding::Inactive(person, LdapState::Disabled));
            }
            if link.state != LdapState::Excluded {
                lookup.confirm_excluded(&person).await?;
            }
            return Ok(Finding::Inactive(person, LdapState::Excluded));
        }
    }
    if link.state != LdapState::Gone {
        lookup.confirm_absent(&link.dn, link.id.as_deref()).await?;
    }
    Ok(Finding::Absent)
}

/// Why a pending user cannot get the entry for which it was declared: another user has it, or may have it.
fn conflict(view: &IdentityView, link: &LdapUser, person: &Person) -> Option<String> {
    match link.id.is_none().then(|| ldap::user_with_id(&view.now, &person.id))? {
        Ok(other) => other.map(|(other, _)| format!("the entry {} already belongs to the user {other:?}", link.dn)),
        Err(error) => Some(error.to_string()),
    }
}
