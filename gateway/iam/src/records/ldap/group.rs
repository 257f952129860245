//! Groups that are mapped to a group in the directory. The directory decides which directory users are their members.

use std::collections::BTreeMap;

use holdfast_wire::identity::{Identities, IdentityChange, RecordName, UserGroup};

use super::index::LdapIndex;
use super::{Dn, is_directory_user};
use crate::records::{UnreadableRecord, read_json, remove, update_json};

/// The directory group to which a group is mapped.
pub fn group_dn(now: &Identities, group: &str) -> Result<Option<Dn>, UnreadableRecord> {
    if now.groups.contains_key(group) { stored_dn(now, group) } else { Ok(None) }
}

/// Whether a group has a mapping, even an unreadable one.
pub fn is_mapped_group(now: &Identities, group: &str) -> bool {
    now.groups.contains_key(group) && now.record(RecordName::LdapGroup(group)).is_some()
}

fn stored_dn(now: &Identities, group: &str) -> Result<Option<Dn>, UnreadableRecord> {
    read_json(now, RecordName::LdapGroup(group))
}

/// The groups that are mapped to a directory group.
pub fn groups_at(now: &Identities, dn: &Dn) -> Vec<String> {
    let groups = LdapIndex::Groups.names(now, dn.as_str()).into_iter();
    groups.filter(|group| now.groups.contains_key(group)).map(str::to_owned).collect()
}

/// The mapped groups of which a user is a member. It omits those with an unreadable mapping, which the user cannot
/// leave and which [block](super::LdapUser::access) the user.
pub fn mapped_groups_of(now: &Identities, user: &str) -> BTreeMap<String, Dn> {
    now.groups_of(user).filter_map(|(group, _)| Some((group.clone(), stored_dn(now, group).ok()??))).collect()
}

/// The changes that store a group and its mapping. While the mapping stays, so do the directory users in the group,
/// whatever `next` says. When it changes they leave, because the directory would no longer take them out.
pub fn set_group(now: &Identities, name: &str, mut next: UserGroup, dn: Option<&Dn>) -> Vec<IdentityChange> {
    let (known, before) = (now.groups.get(name), group_dn(now, name));
    let stays = before.is_ok_and(|before| before.as_ref() == dn);
    let keeps_members = stays && (dn.is_none() || known.is_some_and(|known| known.members == next.members));
    if !keeps_members {
        let is_of_directory = |member: &&String| is_directory_user(now, member);
        let local = next.members.iter().filter(|member| !is_of_directory(member));
        let kept = known.filter(|_| stays).into_iter().flat_map(|known| known.members.iter()).filter(is_of_directory);
        next.members = local.chain(kept).cloned().collect();
    }
    let group = (known != Some(&next)).then(|| IdentityChange::Group(name.to_owned(), Some(next)));
    group.into_iter().chain(set_mapping(now, name, dn)).collect()
}

/// The changes that must accompany the removal of a group.
pub fn forget_group(now: &Identities, name: &str) -> Vec<IdentityChange> {
    set_mapping(now, name, None)
}

fn set_mapping(now: &Identities, name: &str, dn: Option<&Dn>) -> Vec<IdentityChange> {
    let record = RecordName::LdapGroup(name);
    let new = dn.map(Dn::as_str);
    let (before, mut changes) = match stored_dn(now, name) {
        Ok(before) => (before, Vec::new()),
        Err(_) => (None, LdapIndex::Groups.clear(now, name, &[new])),
    };

    changes.extend(LdapIndex::Groups.replace(now, name, before.as_ref().map(Dn::as_str), new));
    changes.extend(dn.map_or_else(|| remove(now, record), |dn| update_json(now, record, dn)));
    changes
}
