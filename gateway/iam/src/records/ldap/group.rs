//! Groups that are mapped to a group in the directory. The directory decides which directory users are their members.
//!
//! Leaving a group can end a denial, so nobody leaves one with denials unless the directory confirms it. While the
//! directory cannot, the group is *suspended*: it denies its directory users what it denied before, and grants them nothing.

use std::collections::BTreeMap;

use holdfast_wire::identity::{Identities, IdentityChange, RecordName, UserGroup};

use super::mapping::set_mapping;
use super::{DirectoryGroup, Dn, LdapMapping, MappedEntry, groups_at, is_directory_user, mapping};
use crate::policy::document::Scope;
use crate::policy::{Effect, Policy};
use crate::records::{UnreadableRecord, read_json};

/// The DN that the operator gave for a group's mapping.
pub fn group_dn(now: &Identities, group: &str) -> Result<Option<Dn>, UnreadableRecord> {
    if now.groups.contains_key(group) { read_json(now, RecordName::LdapGroup(group)) } else { Ok(None) }
}

/// Whether a group has a mapping, even an unreadable one.
pub fn is_mapped_group(now: &Identities, group: &str) -> bool {
    now.groups.contains_key(group) && now.record(RecordName::LdapGroup(group)).is_some()
}

/// The readable mappings, by the names of their groups.
pub fn mappings(now: &Identities) -> BTreeMap<String, LdapMapping> {
    let readable = now.records_with_prefix(RecordName::LdapGroup("")).filter_map(|(record, _)| match record {
        RecordName::LdapGroup(name) => Some((name.to_owned(), mapping(now, name).ok()??)),
        _ => None,
    });
    readable.collect()
}

/// The mapped groups of which a user is a member. It omits those with an unreadable mapping, which the user cannot
/// leave and which [block](super::LdapUser::access) the user.
pub fn mapped_groups_of(now: &Identities, user: &str) -> BTreeMap<String, LdapMapping> {
    now.groups_of(user).filter_map(|(group, _)| Some((group.clone(), mapping(now, group).ok()??))).collect()
}

/// The groups whose entries were last seen at this DN, or are expected there. It reads all mappings.
pub fn groups_seen_at(now: &Identities, dn: &Dn) -> Vec<String> {
    let mut unreadable = groups_at(now, dn);
    unreadable.retain(|name| mapping(now, name).is_err());

    let readable = mappings(now).into_iter().filter(|(_, known)| known.current_dn() == dn);
    readable.map(|(name, _)| name).chain(unreadable).collect()
}

/// The groups with denials that were given the DN of `entry`, but are bound to another entry.
pub fn denying_groups_at(now: &Identities, entry: &DirectoryGroup) -> BTreeMap<String, LdapMapping> {
    let denying = groups_at(now, &entry.dn).into_iter().filter_map(|name| {
        let known = mapping(now, &name).ok()??;
        (known.excludes(entry) && may_deny(now, now.groups.get(&name)?)).then_some((name, known))
    });
    denying.collect()
}

/// The groups with denials whose entries have been seen. It reads all mappings.
pub fn denying_groups(now: &Identities) -> BTreeMap<String, LdapMapping> {
    let mut denying = mappings(now);
    denying.retain(|name, known| {
        let Some(group) = now.groups.get(name) else { return false };
        let was_seen = known.entry.id.is_some() || group.members.iter().any(|member| is_directory_user(now, member));
        was_seen && may_deny(now, group)
    });
    denying
}

/// Whether leaving the group could end a denial.
pub fn has_denials(now: &Identities, name: &str) -> bool {
    now.groups.get(name).is_some_and(|group| may_deny(now, group))
}

/// Whether a member gets only the [denials](only_denials) of a group.
pub fn is_suspended_for(now: &Identities, group: &str, member: &str) -> bool {
    let is_suspended = mapping(now, group).is_ok_and(|known| known.is_some_and(|known| known.entry.is_suspended));
    is_suspended && is_directory_user(now, member)
}

/// A policy that allows nothing. Its statements keep their numbers, by which decisions name them.
pub fn only_denials(policy: &Policy) -> Policy {
    let mut denials = policy.clone();
    for statement in denials.statements.iter_mut().filter(|statement| statement.effect == Effect::Allow) {
        statement.actions = Scope::Only(Vec::new());
    }
    denials
}

/// The changes that store a group and its mapping. While the mapping stays, so do the directory users in the group,
/// whatever `next` says. They leave when it is removed, and lose the group's grants when it selects another entry.
pub fn set_group(now: &Identities, name: &str, mut next: UserGroup, dn: Option<&Dn>) -> Vec<IdentityChange> {
    let before = mapping(now, name);
    let Some(dn) = dn else {
        if before != Ok(None) {
            next.members = next.members.iter().filter(|member| !is_directory_user(now, member)).cloned().collect();
        }
        return store(now, name, next, None);
    };

    let members = now.groups.get(name).map(|known| known.members.clone()).unwrap_or_default();
    if next.members != members {
        let local = next.members.iter().filter(|member| !is_directory_user(now, member));
        let kept = members.iter().filter(|member| is_directory_user(now, member));
        next.members = local.chain(kept).cloned().collect();
    }

    let entry = match before.ok().flatten() {
        Some(before) if before.dn == *dn => before.entry,
        Some(before) if before.current_dn() == dn => MappedEntry { moved_to: None, ..before.entry },
        _ => MappedEntry { is_suspended: end_grants(now, &mut next), ..MappedEntry::default() },
    };
    store(now, name, next, Some(&LdapMapping { dn: dn.clone(), entry }))
}

/// The changes that store what a round has found out about a group. They end its grants if its deadline has passed.
pub fn update_mapping(now: &Identities, name: &str, mut next: LdapMapping, now_ms: u64) -> Vec<IdentityChange> {
    let Some(mut group) = now.groups.get(name).cloned() else { return Vec::new() };

    if next.entry.deadline_ms.is_some_and(|deadline_ms| deadline_ms <= now_ms) {
        next.entry.is_suspended = end_grants(now, &mut group);
    }
    store(now, name, group, Some(&next))
}

/// The changes after which a mapping whose entry is lost takes the next entry that is found at `dn`, which must be the
/// mapping's DN.
pub fn release_lost_entry(now: &Identities, name: &str, dn: &Dn) -> Vec<IdentityChange> {
    let Ok(Some(mut lost)) = mapping(now, name) else { return Vec::new() };
    if lost.dn != *dn || lost.entry.deadline_ms != Some(MappedEntry::LOST) {
        return Vec::new();
    }

    lost.entry.id = None;
    lost.entry.moved_to = None;
    set_mapping(now, name, Some(&lost))
}

/// The changes that must accompany the removal of a group.
pub fn forget_group(now: &Identities, name: &str) -> Vec<IdentityChange> {
    set_mapping(now, name, None)
}

/// Takes the directory users out of a group, unless that could end a denial. Returns whether any of them stay, so that
/// the group must be suspended.
fn end_grants(now: &Identities, group: &mut UserGroup) -> bool {
    if !may_deny(now, group) {
        group.members = group.members.iter().filter(|member| !is_directory_user(now, member)).cloned().collect();
    }
    group.members.iter().any(|member| is_directory_user(now, member))
}

fn may_deny(now: &Identities, group: &UserGroup) -> bool {
    let only_allows = |name: &String| {
        let policy = now.policy_document(name).and_then(|text| Policy::identity(text).ok());
        policy.is_some_and(|policy| policy.statements.iter().all(|statement| statement.effect == Effect::Allow))
    };
    !group.policies.iter().all(only_allows)
}

fn store(now: &Identities, name: &str, group: UserGroup, next: Option<&LdapMapping>) -> Vec<IdentityChange> {
    let is_changed = now.groups.get(name) != Some(&group);
    let change = is_changed.then(|| IdentityChange::Group(name.to_owned(), Some(group)));
    change.into_iter().chain(set_mapping(now, name, next)).collect()
}
