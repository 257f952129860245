//! Groups that are mapped to a group in the directory. The directory decides which directory users are their members.

use std::collections::BTreeMap;

use holdfast_wire::identity::{Identities, IdentityChange, LDAP_GROUP_RECORD, UserGroup};

use super::{Dn, indexed, read, reindex, user, write};

/// The directory group to which a group is mapped.
pub fn group_dn(now: &Identities, group: &str) -> Option<Dn> {
    stored_dn(now, group).filter(|_| now.groups.contains_key(group))
}

fn stored_dn(now: &Identities, group: &str) -> Option<Dn> {
    read(now, &format!("{LDAP_GROUP_RECORD}{group}"))
}

/// The groups that are mapped to a directory group.
pub fn groups_at(now: &Identities, dn: &Dn) -> Vec<String> {
    let mut groups = indexed(now, LDAP_GROUP_RECORD, dn.as_str());
    groups.retain(|group| now.groups.contains_key(group));
    groups
}

/// The mapped groups of which a user is a member.
pub fn mapped_groups_of(now: &Identities, user: &str) -> BTreeMap<String, Dn> {
    now.groups_of(user).filter_map(|(group, _)| Some((group.clone(), stored_dn(now, group)?))).collect()
}

/// The changes that store a group and its mapping. While the mapping stays, so do the directory users in the group,
/// whatever `next` says. When it changes they leave, because the directory would no longer take them out.
pub fn set_group(now: &Identities, name: &str, mut next: UserGroup, dn: Option<&Dn>) -> Vec<IdentityChange> {
    let (known, before) = (now.groups.get(name), group_dn(now, name));
    let stays = before.as_ref() == dn;
    let keeps_members = stays && (dn.is_none() || known.is_some_and(|known| known.members == next.members));
    if !keeps_members {
        let is_of_directory = |member: &&String| user(now, member).is_some();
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
    let before = stored_dn(now, name);
    let mut changes = reindex(now, LDAP_GROUP_RECORD, name, before.as_ref().map(Dn::as_str), dn.map(Dn::as_str));
    changes.extend(write(now, format!("{LDAP_GROUP_RECORD}{name}"), dn));
    changes
}
