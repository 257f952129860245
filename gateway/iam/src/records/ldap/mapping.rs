//! The link between a group and a group in the directory.
//!
//! The DN that the operator gave only selects the entry. Once that has been seen, its permanent ID counts, so a renamed
//! group keeps its mapping and a successor at the same DN inherits no grants.
//!
//! ```text
//! LdapGroup(NAME)                 the DN that the operator gave
//! LdapGroupIndex(DN, NAME)        null
//! LdapGroupIndex(ID, NAME)        null
//! LdapGroupIndex("entry", NAME)   the LdapMapping, once anything is known about the entry
//! ```
//! Release 0.2.0 rewrites the first two records whenever it stores a group, and leaves the others alone. The last one
//! therefore counts only while it has the DN of the first.

use holdfast_wire::identity::{Identities, IdentityChange, RecordName};
use serde::{Deserialize, Serialize};

use super::Dn;
use super::index::LdapIndex;
use crate::records::{UnreadableRecord, read_json, remove, update_json};

/// The key of the record about a group's entry. Unlike a DN or an ID, it has no `=`.
const ENTRY_KEY: &str = "entry";

/// A group as the directory shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryGroup {
    pub dn: Dn,
    /// The permanent ID as `ATTRIBUTE=VALUE`; `None` if the service account may not read it.
    pub id: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LdapMapping {
    /// The DN that the operator gave.
    pub dn: Dn,
    pub entry: MappedEntry,
}

/// What is known about the entry of a mapped group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MappedEntry {
    /// See [`DirectoryGroup::id`].
    pub id: Option<String>,
    /// Where the entry was last seen, unless that is the DN of the mapping.
    pub moved_to: Option<Dn>,
    /// When the group stops granting access, in Unix milliseconds. It is set while rounds cannot confirm the group.
    pub deadline_ms: Option<u64>,
    /// Whether the directory users in the group get only its denials.
    pub is_suspended: bool,
}

impl MappedEntry {
    /// The deadline of a group whose entry is evidently deleted, replaced or out of reach.
    pub const LOST: u64 = 0;
}

impl LdapMapping {
    /// Where the entry was last seen, or is expected.
    pub fn current_dn(&self) -> &Dn {
        self.entry.moved_to.as_ref().unwrap_or(&self.dn)
    }

    /// Whether the entry has been seen before, and `group` is another one.
    pub fn excludes(&self, group: &DirectoryGroup) -> bool {
        self.entry.id.is_some() && group.id.is_some() && self.entry.id != group.id
    }

    /// Records that `group` is the entry.
    pub fn follow(&mut self, group: &DirectoryGroup) {
        self.entry.id = group.id.clone().or(self.entry.id.take());
        self.entry.moved_to = (group.dn != self.dn).then(|| group.dn.clone());
    }
}

/// The mapping of a group, if the group exists and has one.
pub fn mapping(now: &Identities, group: &str) -> Result<Option<LdapMapping>, UnreadableRecord> {
    if now.groups.contains_key(group) { stored(now, group) } else { Ok(None) }
}

fn stored(now: &Identities, group: &str) -> Result<Option<LdapMapping>, UnreadableRecord> {
    let Some(dn) = read_json::<Dn>(now, RecordName::LdapGroup(group))? else { return Ok(None) };

    let entry = match LdapIndex::Groups.value::<LdapMapping>(now, ENTRY_KEY, group) {
        Ok(known) => known.filter(|known| known.dn == dn).map(|known| known.entry).unwrap_or_default(),
        Err(_) => MappedEntry { is_suspended: true, ..MappedEntry::default() },
    };
    Ok(Some(LdapMapping { dn, entry }))
}

/// The groups whose mappings were given this DN.
pub fn groups_at(now: &Identities, dn: &Dn) -> Vec<String> {
    let groups = LdapIndex::Groups.names(now, dn.as_str()).into_iter();
    groups.filter(|group| now.groups.contains_key(group)).map(str::to_owned).collect()
}

/// The groups that are mapped to a group of the directory. A name may occur twice.
pub fn groups_mapped_to(now: &Identities, group: &DirectoryGroup) -> Vec<String> {
    let mut names = groups_at(now, &group.dn);
    names.retain(|name| !mapping(now, name).is_ok_and(|known| known.is_some_and(|known| known.excludes(group))));

    let Some(id) = &group.id else { return names };
    // Release 0.2.0 leaves the index of IDs as it is when it changes a mapping.
    for name in LdapIndex::Groups.names(now, id) {
        if mapping(now, name).is_ok_and(|known| known.is_some_and(|known| known.entry.id == group.id)) {
            names.push(name.to_owned());
        }
    }
    names
}

/// The changes that store or remove a mapping. They leave the members as they are.
pub(super) fn set_mapping(now: &Identities, name: &str, next: Option<&LdapMapping>) -> Vec<IdentityChange> {
    let record = RecordName::LdapGroup(name);
    let new_dn = next.map(|next| next.dn.as_str());
    let new_id = next.and_then(|next| next.entry.id.as_deref());
    let (before, mut changes) = match stored(now, name) {
        Ok(before) => (before, Vec::new()),
        Err(_) => (None, LdapIndex::Groups.clear(now, name, &[new_dn, new_id, Some(ENTRY_KEY)])),
    };

    let old_dn = before.as_ref().map(|before| before.dn.as_str());
    let old_id = before.as_ref().and_then(|before| before.entry.id.as_deref());
    changes.extend(LdapIndex::Groups.replace(now, name, old_dn, new_dn));
    changes.extend(LdapIndex::Groups.replace(now, name, old_id, new_id));

    match next.filter(|next| next.entry != MappedEntry::default()) {
        Some(known) => changes.extend(LdapIndex::Groups.set_value(now, ENTRY_KEY, name, known)),
        None => changes.extend(LdapIndex::Groups.replace(now, name, Some(ENTRY_KEY), None)),
    }
    changes.extend(next.map_or_else(|| remove(now, record), |next| update_json(now, record, &next.dn)));
    changes
}
