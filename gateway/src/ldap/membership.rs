//! Finds a person's groups, and the entry of a mapped group.
//!
//! A search omits a group that the person has left exactly like one that is hidden or was moved out of reach. Leaving can
//! end a denial, so it counts only if the group's own entry says so. The same holds for a *newcomer*, whose
//! groups the rounds have not followed, and every group with denials. Active Directory can hide the members of a group
//! without a sign, so there the person's own entry must agree before a denial ends.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_gateway_iam::ldap::{self, DirectoryGroup, Dn, LdapMapping, LdapState};

use super::admission::IdentityView;
use super::directory::{Entry, LdapError, SearchOutcome, SearchScope};
use super::lookup::{ANY, Lookup, NO_ATTRIBUTE, search};
use super::person::{IDS, Person, id_filter, id_of};

/// The most groups of one person under one base.
const GROUPS_MAX: u16 = 10_000;
const OBJECT_CLASS: &str = "objectclass";
/// Matches a group that has members, in any of the usual schemas.
const HAS_MEMBERS: &str = "(|(member=*)(uniqueMember=*)(memberUid=*))";

/// What the directory says about the groups of one person.
#[derive(Clone, Debug, Default)]
pub struct Memberships {
    /// The groups that have the person, sorted by DN.
    pub found: Vec<DirectoryGroup>,
    /// The mapped groups of the person's user that the person has evidently left.
    pub left: BTreeSet<String>,
    /// Those about which the directory says neither.
    pub unconfirmed: BTreeSet<String>,
    /// The lost groups with denials that the user is not in yet, each with the successor that has the person.
    pub successors: BTreeMap<String, DirectoryGroup>,
}

/// Why a mapping has no entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LostGroup {
    #[error("{0} does not exist, or the service account may not read it")]
    Missing(Dn),
    #[error("{0} is outside ldap-group-base")]
    Outside(Dn),
    #[error("the entry at {0} has another ID than the group that was mapped")]
    Replaced(Dn),
    #[error("ldap-group-filter cannot match {0}")]
    Unmatched(Dn),
}

/// What the group filter makes of an entry, for any person.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FilterReach {
    /// It finds the entry for some member.
    Matches,
    /// The entry has members, and the filter finds it for none of them.
    Excluded,
    NoMembers,
}

impl Lookup<'_> {
    /// Doubt about one group is no error, so that it does not hold up the person's other groups, unless the person is a
    /// newcomer and the group has denials.
    pub async fn memberships(&self, view: &IdentityView, person: &Person) -> Result<Memberships, LdapError> {
        let mut memberships = Memberships { found: self.groups(person).await?, ..Memberships::default() };
        let user = view.user_of(person).ok().flatten();
        let name = user.as_ref().map_or(&person.name, |(name, _)| name);
        memberships.successors = self.successors(view, name, &memberships.found).await?;
        if user.as_ref().is_none_or(|(_, link)| link.state != LdapState::Active) {
            self.confirm_newcomer(view, name, person, &memberships).await?;
        }
        let Some((user, _)) = user else { return Ok(memberships) };

        let mapped = view.mapped(&user, &memberships.found);
        for (name, mapping) in ldap::mapped_groups_of(&view.now, &user) {
            if mapped.contains_key(&name) {
                continue;
            }
            match self.has_left(person, &mapping, ldap::has_denials(&view.now, &name)).await {
                Ok(true) => memberships.left.insert(name),
                Err(error) if error.is_outage() => return Err(error),
                Ok(false) | Err(_) => memberships.unconfirmed.insert(name),
            };
        }
        Ok(memberships)
    }

    /// Fails unless each group with denials either gets the person as a member, or shows that it lacks them.
    async fn confirm_newcomer(
        &self,
        view: &IdentityView,
        user: &str,
        person: &Person,
        memberships: &Memberships,
    ) -> Result<(), LdapError> {
        let mapped = view.mapped(user, &memberships.found);
        for (name, mapping) in view.denying_groups(user) {
            if mapped.contains_key(&name) || memberships.successors.contains_key(&name) {
                continue;
            }
            match self.has_left(person, &mapping, true).await {
                Ok(true) => {}
                Err(error) if error.is_outage() => return Err(error),
                Ok(false) | Err(_) => return Err(LdapError::DenialsInDoubt(name)),
            }
        }
        Ok(())
    }

    /// An entry at the DN of a mapping is a successor only if the mapped entry is lost, and not merely renamed.
    async fn successors(
        &self,
        view: &IdentityView,
        user: &str,
        found: &[DirectoryGroup],
    ) -> Result<BTreeMap<String, DirectoryGroup>, LdapError> {
        let mut successors = BTreeMap::new();
        for entry in found {
            for (name, mapping) in view.denying_groups_at(user, entry) {
                match self.locate(&mapping).await {
                    Ok(Err(_)) => {
                        successors.insert(name, entry.clone());
                    }
                    Err(error) if error.is_outage() => return Err(error),
                    Ok(Ok(_)) | Err(_) => {}
                }
            }
        }
        Ok(successors)
    }

    /// All groups of a person, sorted by DN.
    pub async fn groups(&self, person: &Person) -> Result<Vec<DirectoryGroup>, LdapError> {
        if self.config.group_filter.uses_name() {
            self.confirm_own_name(person).await?;
        }
        self.search_groups(&self.config.group_filter.of(&person.name, &person.spelled_dn)).await
    }

    /// The negated filter matches only if the server can evaluate the filter (RFC 4511, 4.5.1.7).
    async fn has_left(&self, person: &Person, mapping: &LdapMapping, has_denials: bool) -> Result<bool, LdapError> {
        let Ok(group) = self.locate(mapping).await? else { return Ok(false) };

        let filter = format!("(!{})", self.config.group_filter.of(&person.name, &person.spelled_dn));
        if !self.entry_matches(&group.dn, &filter).await? {
            return Ok(false);
        }

        let needs_own_entry = has_denials && person.is_in_active_directory();
        Ok(match self.reach(&group.dn).await? {
            FilterReach::Excluded => false,
            FilterReach::NoMembers if needs_own_entry => self.lists_group(person, &group.dn).await? == Some(false),
            // The group shows its members, but one of them may be a group that does not.
            FilterReach::Matches if needs_own_entry && self.config.group_filter.is_nested() => {
                self.lists_group(person, &group.dn).await? != Some(true)
            }
            FilterReach::NoMembers | FilterReach::Matches => true,
        })
    }

    /// The entry of a mapping: the one with its ID if that is known, and otherwise the one at its DN.
    pub async fn locate(&self, mapping: &LdapMapping) -> Result<Result<DirectoryGroup, LostGroup>, LdapError> {
        let id = mapping.entry.id.as_deref();
        if let Some(group) = self.group_with_id(id).await? {
            return Ok(Ok(group));
        }

        let dn = mapping.current_dn();
        let Some(entry) = self.read(dn, ANY, id_attributes()).await? else {
            // A group that was never seen has no grants that could outlast it.
            if id.is_some() {
                self.confirm_absent(dn, id).await?;
            }
            return Ok(Err(LostGroup::Missing(dn.clone())));
        };

        let group = group_of(&entry)?;
        if mapping.excludes(&group) {
            return Ok(Err(LostGroup::Replaced(dn.clone())));
        }

        // The server may know a base under another spelling.
        let is_in_base = self.config.group_bases.iter().any(|base| group.dn.is_within(base))
            || self.group_with_id(group.id.as_deref()).await?.is_some();
        Ok(if is_in_base { Ok(group) } else { Err(LostGroup::Outside(dn.clone())) })
    }

    /// Whether the group filter finds this entry for some member, or the entry is a group without members.
    pub async fn can_match(&self, dn: &Dn) -> Result<bool, LdapError> {
        let reach = self.reach(dn).await?;
        if reach != FilterReach::NoMembers {
            return Ok(reach == FilterReach::Matches);
        }

        let entry = self.read(dn, ANY, vec![OBJECT_CLASS.to_owned()]).await?.unwrap_or_default();
        let classes: Vec<String> = entry.texts(OBJECT_CLASS).map(str::to_ascii_lowercase).collect();
        Ok(classes.is_empty() || classes.iter().any(|class| class.contains("group") || class.contains("role")))
    }

    async fn reach(&self, dn: &Dn) -> Result<FilterReach, LdapError> {
        let Some(filter) = self.config.group_filter.anybody() else { return Ok(FilterReach::Matches) };
        if self.entry_matches(dn, &filter).await? {
            return Ok(FilterReach::Matches);
        }

        self.confirm_defined(dn, "ldap-group-filter", &filter).await?;
        Ok(if self.entry_matches(dn, HAS_MEMBERS).await? { FilterReach::Excluded } else { FilterReach::NoMembers })
    }

    pub async fn entry_matches(&self, dn: &Dn, filter: &str) -> Result<bool, LdapError> {
        Ok(self.read(dn, filter, vec![NO_ATTRIBUTE.to_owned()]).await?.is_some())
    }

    async fn group_with_id(&self, id: Option<&str>) -> Result<Option<DirectoryGroup>, LdapError> {
        let Some(id) = id else { return Ok(None) };
        Ok(self.search_groups(&id_filter(id)).await?.pop())
    }

    async fn search_groups(&self, filter: &str) -> Result<Vec<DirectoryGroup>, LdapError> {
        let mut groups: Vec<DirectoryGroup> = Vec::new();
        for base in &self.config.group_bases {
            let search = search(base, SearchScope::Subtree, filter, id_attributes(), GROUPS_MAX);
            match self.connection.search(search).await? {
                // A group whose name cannot be parsed cannot be mapped either.
                SearchOutcome::Complete(found) => groups.extend(found.iter().filter_map(|it| group_of(it).ok())),
                SearchOutcome::Truncated(_) => return Err(LdapError::Truncated(base.clone())),
                SearchOutcome::NoBase => return Err(LdapError::NoBase(base.clone())),
            }
        }

        // One base may contain another.
        groups.sort_by(|one, other| one.dn.cmp(&other.dn));
        groups.dedup();
        Ok(groups)
    }
}

fn group_of(entry: &Entry) -> Result<DirectoryGroup, LdapError> {
    Ok(DirectoryGroup { dn: entry.dn.parse()?, id: id_of(entry) })
}

fn id_attributes() -> Vec<String> {
    IDS.into_iter().map(str::to_owned).collect()
}
