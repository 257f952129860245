//! The forms in which changes of the identities travel, so that a message is no larger than its change.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::entities::digest;
use super::{EntityKind, Identities, IdentityChange, UserGroup};

/// Identifies a state of the identities. The version alone does not, because a restored, rolled-back or other cluster
/// uses the same numbers for other contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdentityStamp {
    pub version: u64,
    /// A hash of the contents.
    pub digest: u128,
}

/// An [`IdentityChange`] for a receiver that has the identities on which it is based.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityEdit {
    Whole(IdentityChange),
    /// The new value of an existing group, without the members that stay.
    Group {
        name: String,
        policies: BTreeSet<String>,
        added: Vec<String>,
        removed: Vec<String>,
    },
}

/// Brings a copy of the identities up to date.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityUpdate {
    Whole(Box<Identities>),
    /// There are no edits if the copy is current.
    Edits {
        edits: Vec<IdentityEdit>,
        result: IdentityStamp,
    },
}

impl Identities {
    pub fn stamp(&self) -> IdentityStamp {
        let Self { version, users, groups, roles, policies, keys } = self;
        let parts = [users.digest(), groups.digest(), roles.digest(), policies.digest(), keys.digest()];
        IdentityStamp { version: *version, digest: digest(&parts) }
    }

    /// The short form of changes that are based on these identities.
    pub fn shorten(&self, changes: Vec<IdentityChange>) -> Vec<IdentityEdit> {
        let shorten = |change| match change {
            IdentityChange::Group(name, Some(group)) if self.groups.contains_key(&name) => {
                let (mut added, mut removed) = (Vec::new(), Vec::new());
                for (member, is_added) in group.members.differences(&self.groups[&name].members) {
                    let list = if is_added { &mut added } else { &mut removed };
                    list.push(member.clone());
                }
                IdentityEdit::Group { name, policies: group.policies, added, removed }
            }
            change => IdentityEdit::Whole(change),
        };
        changes.into_iter().map(shorten).collect()
    }

    /// The inverse of [`shorten`](Self::shorten).
    pub fn expand(&self, edits: Vec<IdentityEdit>) -> Vec<IdentityChange> {
        let expand = |edit| match edit {
            IdentityEdit::Whole(change) => change,
            IdentityEdit::Group { name, policies, added, removed } => {
                let mut members = self.groups.get(&name).map(|group| group.members.clone()).unwrap_or_default();
                members.extend(added);
                for member in &removed {
                    members.remove(member);
                }
                IdentityChange::Group(name, Some(UserGroup { members, policies }))
            }
        };
        edits.into_iter().map(expand).collect()
    }

    /// The update for a copy that is equal to `known`, or whose contents are unknown.
    pub fn update_from(&self, known: Option<&Self>) -> IdentityUpdate {
        match known {
            Some(known) => IdentityUpdate::Edits { edits: known.shorten(known.changes_to(self)), result: self.stamp() },
            None => IdentityUpdate::Whole(Box::new(self.clone())),
        }
    }

    /// The identities of the update's sender; `None` if the update does not fit this copy.
    pub fn updated(&self, update: IdentityUpdate) -> Option<Self> {
        match update {
            IdentityUpdate::Whole(identities) => Some(*identities),
            IdentityUpdate::Edits { edits, result } => {
                let next = Self { version: result.version, ..self.change(self.expand(edits)).ok()? };
                (next.stamp() == result).then_some(next)
            }
        }
    }
}

impl IdentityEdit {
    /// The entry that it sets or removes.
    pub fn entity(&self) -> (EntityKind, &str) {
        match self {
            Self::Whole(change) => change.entity(),
            Self::Group { name, .. } => (EntityKind::Group, name),
        }
    }
}
