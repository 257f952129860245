//! The entities of one kind, with their reverse indexes and their digest. Every change updates all three.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::{Deref, Index};

use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use xxhash_rust::xxh3::xxh3_128;

use super::map::{Iter, NameMap};
use super::{AccessKey, EntityKind, NameSet, RecordSubject, Role, User, UserGroup};

/// A value among the [`Identities`](super::Identities).
pub trait Entity: Clone + PartialEq + Serialize {
    /// The attached policies.
    fn policies(&self) -> Option<&BTreeSet<String>> {
        None
    }

    /// The members of a group, the user of a key, or the key that a record is about.
    fn subjects(&self, _name: &str) -> NameSet {
        NameSet::default()
    }

    fn digest(&self, name: &str) -> u128 {
        digest(&(name, self))
    }
}

impl Entity for User {
    fn policies(&self) -> Option<&BTreeSet<String>> {
        Some(&self.policies)
    }
}

impl Entity for UserGroup {
    fn policies(&self) -> Option<&BTreeSet<String>> {
        Some(&self.policies)
    }

    fn subjects(&self, _: &str) -> NameSet {
        self.members.clone()
    }

    fn digest(&self, name: &str) -> u128 {
        digest(&(name, &self.policies, self.members.digest()))
    }
}

impl Entity for Role {
    fn policies(&self) -> Option<&BTreeSet<String>> {
        Some(&self.policies)
    }
}

impl Entity for String {
    fn subjects(&self, name: &str) -> NameSet {
        match RecordSubject::of(name) {
            Some(RecordSubject::Entity(EntityKind::Key, id)) => [id.to_owned()].into(),
            _ => NameSet::default(),
        }
    }
}

impl Entity for AccessKey {
    fn subjects(&self, _: &str) -> NameSet {
        [self.user.clone()].into()
    }
}

pub(super) fn digest(value: &impl Serialize) -> u128 {
    xxh3_128(&postcard::to_vec(value).expect("identities are always encodable"))
}

/// Entities by name. It is read as a [`NameMap`], and encoded like a `BTreeMap`.
#[derive(Clone)]
pub struct Entities<T> {
    entries: NameMap<T>,
    by_policy: ReverseIndex,
    by_subject: ReverseIndex,
    /// The XOR of the entries' digests.
    digest: u128,
}

impl<T: Entity> Entities<T> {
    pub fn insert(&mut self, name: String, value: T) {
        self.reindex(&name, Some(&value));
        self.entries.insert(name, value);
    }

    /// Removes an entry, and returns whether it existed.
    pub fn remove(&mut self, name: &str) -> bool {
        self.reindex(name, None);
        self.entries.remove(name)
    }

    /// The names of the entries to which `policy` is attached.
    pub(super) fn holding<'a>(&'a self, policy: &str) -> impl Iterator<Item = &'a String> + use<'a, T> {
        self.by_policy.get(policy)
    }

    /// The entries that have this [subject](Entity::subjects).
    pub(super) fn about<'a>(&'a self, subject: &str) -> impl Iterator<Item = (&'a String, &'a T)> + use<'a, T> {
        self.by_subject.get(subject).filter_map(move |name| self.entries.get_key_value(name))
    }

    /// A hash of the contents, whatever the order of the changes was.
    pub(super) fn digest(&self) -> u128 {
        self.digest
    }

    /// Prepares everything but the entry itself for its new value.
    fn reindex(&mut self, name: &str, after: Option<&T>) {
        let (both, none) = ([self.entries.get(name), after], BTreeSet::new());
        self.digest = both.into_iter().flatten().fold(self.digest, |sum, value| sum ^ T::digest(value, name));
        let [old, new] = both.map(|value| value.and_then(T::policies).unwrap_or(&none));
        for policy in old.symmetric_difference(new) {
            self.by_policy.set(policy, name, new.contains(policy));
        }
        let [old, new] = both.map(|value| value.map(|value| T::subjects(value, name)).unwrap_or_default());
        for (subject, is_added) in new.differences(&old) {
            self.by_subject.set(subject, name, is_added);
        }
    }
}

impl Entities<AccessKey> {
    /// Changes the secret of every key, given its ID. Secrets that no clone shares are changed in place, so that the
    /// caller can wipe them.
    pub fn update_secrets(&mut self, mut update: impl FnMut(&str, &mut Vec<u8>)) {
        let mut sum = 0;
        self.entries.update_all(|id, key| {
            update(id, &mut key.sealed);
            sum ^= AccessKey::digest(key, id);
        });
        self.digest = sum;
    }
}

/// For each name, the entries that refer to it.
#[derive(Clone, Default)]
struct ReverseIndex(NameMap<NameMap<()>>);

impl ReverseIndex {
    fn get<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a String> + use<'a> {
        self.0.get(name).into_iter().flat_map(|referrers| referrers.keys())
    }

    fn set(&mut self, name: &str, referrer: &str, refers: bool) {
        let mut referrers = self.0.get(name).cloned().unwrap_or_default();
        match refers {
            true => referrers.insert(referrer.to_owned(), ()),
            false => referrers.remove(referrer),
        };
        match referrers.is_empty() {
            true => self.0.remove(name),
            false => self.0.insert(name.to_owned(), referrers),
        };
    }
}

impl<T> Deref for Entities<T> {
    type Target = NameMap<T>;

    fn deref(&self) -> &NameMap<T> {
        &self.entries
    }
}

impl<T, Name: AsRef<str> + ?Sized> Index<&Name> for Entities<T> {
    type Output = T;

    fn index(&self, name: &Name) -> &T {
        self.entries.get(name.as_ref()).expect("the caller knows that the entry exists")
    }
}

impl<'a, T> IntoIterator for &'a Entities<T> {
    type Item = (&'a String, &'a T);
    type IntoIter = Iter<'a, T>;

    fn into_iter(self) -> Iter<'a, T> {
        self.entries.iter()
    }
}

impl<T> Default for Entities<T> {
    fn default() -> Self {
        let (by_policy, by_subject) = Default::default();
        Self { entries: NameMap::default(), by_policy, by_subject, digest: 0 }
    }
}

impl<T: Entity> Extend<(String, T)> for Entities<T> {
    fn extend<I: IntoIterator<Item = (String, T)>>(&mut self, entries: I) {
        entries.into_iter().for_each(|(name, value)| self.insert(name, value));
    }
}

impl<T: Entity> FromIterator<(String, T)> for Entities<T> {
    fn from_iter<I: IntoIterator<Item = (String, T)>>(entries: I) -> Self {
        let mut entities = Self::default();
        entities.extend(entries);
        entities
    }
}

impl<T: Entity, const N: usize> From<[(String, T); N]> for Entities<T> {
    fn from(entries: [(String, T); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<T: PartialEq> PartialEq for Entities<T> {
    fn eq(&self, other: &Self) -> bool {
        self.entries == other.entries
    }
}

impl<T: Eq> Eq for Entities<T> {}

impl<T: fmt::Debug> fmt::Debug for Entities<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.entries, f)
    }
}

impl<T: Serialize> Serialize for Entities<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut entries = serializer.serialize_map(Some(self.entries.len()))?;
        self.entries.iter().try_for_each(|(name, value)| entries.serialize_entry(name, value))?;
        entries.end()
    }
}

impl<'de, T: Entity + Deserialize<'de>> Deserialize<'de> for Entities<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<String, T>::deserialize(deserializer).map(Self::from_iter)
    }
}
