//! Collects the changes to several directory users, who may share groups.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::identity::{Identities, IdentityChange, User, UserGroup};

use super::mapping::set_mapping;
use super::user::set_user;
use super::{DirectoryGroup, LdapUser, MappedEntry, mapped_groups_of, mapping, user};

/// Changes to directory users. Only what differs from `now` is changed.
pub struct LdapEdit<'a> {
    now: &'a Identities,
    changes: Vec<IdentityChange>,
    groups: BTreeMap<String, UserGroup>,
    lost: BTreeSet<String>,
}

impl<'a> LdapEdit<'a> {
    pub fn new(now: &'a Identities) -> Self {
        Self { now, changes: Vec::new(), groups: BTreeMap::new(), lost: BTreeSet::new() }
    }

    /// Stores a user's link, and creates the user if necessary. `groups` replaces its mapped groups. Returns a phrase for
    /// each change that belongs in the audit log.
    pub fn set(&mut self, name: &str, next: &LdapUser, groups: Option<&BTreeSet<String>>) -> Vec<String> {
        let (now, mut phrases) = (self.now, Vec::new());
        if !now.users.contains_key(name) {
            let user = User { enabled: true, policies: BTreeSet::new() };
            self.changes.push(IdentityChange::User(name.to_owned(), Some(user)));
        }
        let before = user(now, name).ok().flatten();
        if before.as_ref().is_none_or(|before| !before.agrees_with(next)) {
            phrases.push(format!("the entry {} is {}", next.dn, next.state.as_str()));
        }
        if before.as_ref() != Some(next) {
            self.changes.extend(set_user(now, name, Some(next)));
        }
        let Some(wanted) = groups else { return phrases };
        let had: BTreeSet<String> = mapped_groups_of(now, name).into_keys().collect();
        for group in had.symmetric_difference(wanted) {
            let Some(stored) = now.groups.get(group) else { continue };
            // `had` omits a group whose mapping is unreadable.
            if stored.members.contains(name) == wanted.contains(group) {
                continue;
            }
            let members = &mut self.groups.entry(group.clone()).or_insert_with(|| stored.clone()).members;
            if wanted.contains(group) {
                members.insert(name.to_owned());
                phrases.push(format!("joined the group {group}"));
            } else {
                members.remove(name);
                phrases.push(format!("left the group {group}"));
            }
        }
        phrases
    }

    /// Stores the ID of a group's entry, unless the group has one. Call it at most once for each group.
    pub fn bind(&mut self, name: &str, group: &DirectoryGroup) {
        if let Ok(Some(mut next)) = mapping(self.now, name)
            && next.entry.id.is_none()
        {
            next.follow(group);
            self.changes.extend(set_mapping(self.now, name, Some(&next)));
        }
    }

    /// Suspends groups whose entries are lost, so that a user can join them for their denials alone.
    pub fn suspend(&mut self, groups: &BTreeSet<String>) {
        self.lost.extend(groups.iter().cloned());
    }

    pub fn finish(mut self) -> Vec<IdentityChange> {
        for name in &self.lost {
            let Ok(Some(mut next)) = mapping(self.now, name) else { continue };
            next.entry.deadline_ms = Some(MappedEntry::LOST);
            next.entry.is_suspended = true;
            self.changes.extend(set_mapping(self.now, name, Some(&next)));
        }

        self.changes.extend(self.groups.into_iter().map(|(name, group)| IdentityChange::Group(name, Some(group))));
        self.changes
    }
}
