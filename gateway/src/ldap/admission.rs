//! Decides which user a person is, and what to store about them. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_gateway_iam::ldap::{self, DirectoryGroup, LdapBlock, LdapMapping, LdapState, LdapUser};
use holdfast_gateway_iam::records::UnreadableRecord;
use holdfast_wire::identity::Identities;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::SiteLink;

use super::membership::Memberships;
use super::person::Person;

/// The cluster's identities and its place in a pair of sites, at one time.
pub struct IdentityView {
    pub now: Identities,
    pub site: Option<Arc<SiteLink>>,
    /// Unix milliseconds.
    pub now_ms: u64,
    pub stale_max_ms: u64,
}

/// The user that a person signs in as.
pub struct Admission {
    pub name: String,
    pub link: LdapUser,
    /// The mapped groups that the user is in from now on.
    pub groups: BTreeSet<String>,
    /// Those of them in which the directory has found the person, with their entries.
    pub found: BTreeMap<String, DirectoryGroup>,
    /// Those that the user [inherits](IdentityView::inherited).
    pub inherited: BTreeSet<String>,
}

/// Why a person who is in the directory cannot sign in.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdmissionError {
    #[error("{0}")]
    Blocked(LdapBlock),
    #[error("none of the person's groups is mapped; map one with `holdfast group set NAME --ldap DN`")]
    Unmapped,
    #[error("{0:?} cannot be the name of a user; choose one with `holdfast user set NAME --ldap DN`")]
    InvalidName(String),
    #[error(
        "the name {0:?} belongs to a local user; remove that user, or choose another name with `holdfast user set \
         NAME --ldap DN`"
    )]
    LocalName(String),
    #[error(
        "the name {0:?} belongs to the user of another directory entry, such as a former employee; remove that user, \
         or choose another name with `holdfast user set NAME --ldap DN`"
    )]
    ReusedName(String),
    #[error("this site is not the primary, so it cannot create or update the user")]
    Standby,
    #[error(transparent)]
    Unreadable(#[from] UnreadableRecord),
}

impl IdentityView {
    /// Whether this site may change replicated identities.
    pub fn is_primary(&self) -> bool {
        self.site.as_ref().is_none_or(|site| site.takes_changes())
    }

    /// Whether this site may change the user.
    pub fn manages(&self, name: &str) -> bool {
        self.is_primary() || self.is_local(name)
    }

    fn is_local(&self, name: &str) -> bool {
        self.site.as_ref().is_some_and(|site| site.scope.is_local(name))
    }

    /// The groups that are mapped to these, each with its entry. A local user cannot be in a replicated group, or the
    /// reverse.
    pub fn mapped(&self, name: &str, found: &[DirectoryGroup]) -> BTreeMap<String, DirectoryGroup> {
        let mut mapped = BTreeMap::new();
        for entry in found {
            for group in ldap::groups_mapped_to(&self.now, entry) {
                if self.is_local(&group) == self.is_local(name) {
                    mapped.insert(group, entry.clone());
                }
            }
        }
        mapped
    }

    /// The groups with denials that the user could join, and that are bound to another entry than the one at their DN.
    pub fn denying_groups_at(&self, name: &str, entry: &DirectoryGroup) -> BTreeMap<String, LdapMapping> {
        let mut groups = ldap::denying_groups_at(&self.now, entry);
        groups.retain(|group, _| self.could_join(name, group));
        groups
    }

    /// The groups with denials that the user could join.
    pub fn denying_groups(&self, name: &str) -> BTreeMap<String, LdapMapping> {
        let mut groups = ldap::denying_groups(&self.now);
        groups.retain(|group, _| self.could_join(name, group));
        groups
    }

    fn could_join(&self, name: &str, group: &str) -> bool {
        let is_open = self.now.groups.get(group).is_some_and(|group| !group.members.contains(name));
        is_open && self.is_local(group) == self.is_local(name)
    }

    /// The lost groups that the user joins through their successors. The same change must suspend them.
    pub fn inherited(&self, name: &str, memberships: &Memberships) -> BTreeSet<String> {
        let mut successors = memberships.successors.clone();
        successors.retain(|group, entry| self.denying_groups_at(name, entry).contains_key(group));
        successors.into_keys().collect()
    }

    /// The mapped groups in which the person was found, the inherited ones, and those of the user that the person has
    /// not evidently left.
    pub fn groups_after(&self, name: &str, memberships: &Memberships) -> BTreeSet<String> {
        let kept =
            ldap::mapped_groups_of(&self.now, name).into_keys().filter(|group| !memberships.left.contains(group));
        kept.chain(self.mapped(name, &memberships.found).into_keys()).chain(self.inherited(name, memberships)).collect()
    }

    /// The user that belongs to a person's entry.
    pub fn user_of(&self, person: &Person) -> Result<Option<(String, LdapUser)>, UnreadableRecord> {
        match ldap::user_with_id(&self.now, &person.id)? {
            None => ldap::pending_user_at(&self.now, &person.dn),
            known => Ok(known),
        }
    }

    /// `link`, after the directory has confirmed that the person is active.
    pub fn confirmed(&self, mut link: LdapUser, person: &Person) -> LdapUser {
        (link.dn, link.id, link.state) = (person.dn.clone(), Some(person.id.clone()), LdapState::Active);
        // The primary's rounds do not cover the local users of its standby.
        link.deadline_ms = (!self.is_primary()).then(|| self.renewed(link.deadline_ms.unwrap_or(0)));
        link
    }

    /// A deadline stays until half of its time has passed, so that most confirmations write nothing.
    fn renewed(&self, until_ms: u64) -> u64 {
        if until_ms >= self.now_ms + self.stale_max_ms / 2 { until_ms } else { self.now_ms + self.stale_max_ms }
    }

    /// Whether the user has the grants of a group that the directory does not confirm. A sign-in must not prolong them,
    /// because a round that is stopped gives the group no deadline.
    fn has_unconfirmed_grants(&self, name: &str, memberships: &Memberships) -> bool {
        let mut groups = self.now.groups_of(name).map(|(group, _)| group);
        groups.any(|group| memberships.unconfirmed.contains(group) && !ldap::is_suspended_for(&self.now, group, name))
    }

    /// Like [`identify`](Self::identify), but the user must have a policy or a group.
    pub fn admit(
        &self,
        person: &Person,
        memberships: &Memberships,
        is_valid: impl Fn(&str) -> bool,
    ) -> Result<Admission, AdmissionError> {
        let (now, admission) = (&self.now, self.identify(person, memberships, is_valid)?);
        let is_stale = self.manages(&admission.name) && self.now_ms >= admission.link.until_ms(now);
        if is_stale && self.has_unconfirmed_grants(&admission.name, memberships) {
            return Err(AdmissionError::Blocked(LdapBlock::Stale));
        }

        let has_policy = now.users.get(&admission.name).is_some_and(|user| !user.policies.is_empty());
        let is_in_other_group = now.groups_of(&admission.name).any(|(group, _)| !ldap::is_mapped_group(now, group));
        let has_access = has_policy || is_in_other_group || !admission.found.is_empty();
        has_access.then_some(admission).ok_or(AdmissionError::Unmapped)
    }

    /// The user of a person with these directory groups. `is_valid` tests the name of a new user.
    pub fn identify(
        &self,
        person: &Person,
        memberships: &Memberships,
        is_valid: impl Fn(&str) -> bool,
    ) -> Result<Admission, AdmissionError> {
        let now = &self.now;
        if person.is_disabled {
            return Err(AdmissionError::Blocked(LdapBlock::Directory(LdapState::Disabled)));
        }
        let (name, link) = match (self.user_of(person)?, person.name.clone()) {
            (Some(known), _) => known,
            (None, name) if !is_valid(&name) => return Err(AdmissionError::InvalidName(name)),
            (None, name) if !now.users.contains_key(&name) => {
                let link = LdapUser::new(now, &name, person.dn.clone())?;
                (name, link)
            }
            (None, name) if ldap::is_directory_user(now, &name) => return Err(AdmissionError::ReusedName(name)),
            (None, name) => return Err(AdmissionError::LocalName(name)),
        };
        let found = self.mapped(&name, &memberships.found);
        let groups = self.groups_after(&name, memberships);
        if now.users.get(&name).is_some_and(|user| !user.enabled) {
            return Err(AdmissionError::Blocked(LdapBlock::Operator));
        }
        for group in now.groups_of(&name).map(|(group, _)| group).chain(&groups) {
            ldap::group_dn(now, group)?;
        }
        let stored_deadline_ms = link.deadline_ms;
        let mut link = if self.manages(&name) { self.confirmed(link, person) } else { link };
        let until_ms = link.until_ms(now);
        let is_in_doubt = self.has_unconfirmed_grants(&name, memberships);
        if self.is_primary() && !is_in_doubt && self.renewed(until_ms) != until_ms {
            link.confirmed_until_ms = self.renewed(until_ms);
        }
        if !self.is_primary() && is_in_doubt {
            link.deadline_ms = stored_deadline_ms.or(link.deadline_ms);
        }

        let inherited = self.inherited(&name, memberships);
        Ok(Admission { name, link, groups, found, inherited })
    }

    /// Whether a user that this site cannot change may sign in as it is stored, which must not be with a group that the
    /// person has left.
    pub fn admits_unchanged(&self, Admission { name, link, groups, .. }: &Admission) -> bool {
        self.site.as_ref().is_none_or(|site| site.role != SiteRole::Fenced)
            && link.access(&self.now, name).is_ok_and(|until_ms| self.now_ms < until_ms)
            && ldap::mapped_groups_of(&self.now, name).keys().all(|group| groups.contains(group))
    }
}
