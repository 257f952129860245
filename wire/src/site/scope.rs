//! The names that a pair of sites does not replicate.
//!
//! Both sites have the same scope, and a standby can create nothing outside of it. So a name that the primary uses later
//! cannot collide with one at the standby.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::feed::target::matches;
use crate::identity::{EntityKind, Identities, IdentityChange, RecordName, RecordSubject, Reference};

/// The user that owns the site key, unless an operator names another key. It is always local.
pub const SITE_USER: &str = "holdfast-site";

/// The maximum number of patterns of each kind.
pub const PATTERNS_MAX: usize = 256;

/// Patterns in which `*` stands for any text. Each site has its own holder of a name that matches, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteScope {
    /// The names of buckets.
    pub excluded: BTreeSet<String>,
    /// The names of users, groups, roles and policies. An access key is local if its user is.
    pub local: BTreeSet<String>,
}

/// A reference between a local and a replicated identity. Either site could break it for the other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "{} {by:?} refers to {} {name:?}, but only one of them is local to this site; make both local, or neither",
    by_kind.as_str(),
    kind.as_str()
)]
pub struct CrossReference {
    pub by_kind: EntityKind,
    pub by: String,
    pub kind: EntityKind,
    pub name: String,
}

impl SiteScope {
    pub fn excludes(&self, bucket: &str) -> bool {
        self.excluded.iter().any(|pattern| matches(pattern, bucket))
    }

    /// Whether the user, group, role or policy with this name is local.
    pub fn is_local(&self, name: &str) -> bool {
        name == SITE_USER || self.local.iter().any(|pattern| matches(pattern, name))
    }

    /// Whether `identities` has this entry, and it is replicated.
    pub fn shares(&self, identities: &Identities, kind: EntityKind, name: &str) -> bool {
        identities.has(kind, name) && self.would_share(identities, kind, name)
    }

    fn would_share(&self, identities: &Identities, kind: EntityKind, name: &str) -> bool {
        match (kind, RecordSubject::of(name)) {
            (EntityKind::Key, _) => identities.keys.get(name).is_some_and(|key| !self.is_local(&key.user)),
            (EntityKind::Policy, Some(RecordSubject::Entity(kind, name))) => self.would_share(identities, kind, name),
            (EntityKind::Policy, Some(RecordSubject::Cluster)) => false,
            (EntityKind::Policy, Some(RecordSubject::AllIdentities)) => true,
            _ => !self.is_local(name),
        }
    }

    /// The replicated part of `identities`.
    pub fn shared(&self, identities: &Identities) -> Identities {
        identities.filtered(|kind, name| self.would_share(identities, kind, name))
    }

    /// The changes from the replicated part of `before` to that of `after`. Only what differs is visited.
    pub fn shared_changes(&self, before: &Identities, after: &Identities) -> Vec<IdentityChange> {
        let mut names: BTreeSet<(EntityKind, &String)> = after.changed_since(before).collect();
        // Whether the record of a key is replicated depends on the key.
        for id in after.keys.differences(&before.keys).map(|it| it.name) {
            names.extend(after.records_of_key(id).map(|name| (EntityKind::Policy, name)));
        }
        let (mut old, mut new) = (before.clone(), after.clone());
        for (kind, name) in names {
            for (all, shared) in [(before, &mut old), (after, &mut new)] {
                if !self.shares(all, kind, name) {
                    shared.remove_entry(kind, name);
                }
            }
        }
        old.changes_to(&new)
    }

    /// All references between local and replicated identities.
    pub fn crossing(&self, identities: &Identities) -> Vec<CrossReference> {
        identities.references().filter_map(|reference| self.crosses(reference)).collect()
    }

    /// The reference, if it is one between a local and a replicated identity.
    pub fn crosses(&self, (by_kind, by, kind, name): Reference<'_>) -> Option<CrossReference> {
        // A key and an inline policy are local if their owner is.
        let is_inline = matches!(RecordName::parse(name), Some(RecordName::Inline { .. }));
        let crosses = by_kind != EntityKind::Key && !is_inline && self.is_local(by) != self.is_local(name);
        crosses.then(|| CrossReference { by_kind, by: by.clone(), kind, name: name.clone() })
    }
}
