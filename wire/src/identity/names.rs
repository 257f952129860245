//! The members of a group.

use std::collections::BTreeSet;
use std::fmt;
use std::iter::Map;

use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use xxhash_rust::xxh3::xxh3_128;

use super::map::{Iter, NameMap};

/// A sorted set whose clones share their entries, like those of a [`NameMap`]. It is encoded like a `BTreeSet`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct NameSet {
    names: NameMap<()>,
    /// The XOR of the names' hashes.
    digest: u128,
}

impl NameSet {
    pub fn len(&self) -> usize {
        self.names.len()
    }

    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    pub fn contains(&self, name: &str) -> bool {
        self.names.contains_key(name)
    }

    pub fn iter(&self) -> impl Iterator<Item = &String> {
        self.names.keys()
    }

    /// The names that were added (`true`) or removed (`false`) since `before`.
    pub fn differences<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = (&'a String, bool)> {
        self.names.differences(&before.names).map(|it| (it.name, it.after.is_some()))
    }

    /// Adds a name, and returns whether it is new.
    pub fn insert(&mut self, name: String) -> bool {
        let is_new = !self.contains(&name);
        if is_new {
            self.digest ^= xxh3_128(name.as_bytes());
            self.names.insert(name, ());
        }
        is_new
    }

    /// Removes a name, and returns whether it was there.
    pub fn remove(&mut self, name: &str) -> bool {
        let existed = self.names.remove(name);
        if existed {
            self.digest ^= xxh3_128(name.as_bytes());
        }
        existed
    }

    pub(super) fn digest(&self) -> u128 {
        self.digest
    }
}

impl<'a> IntoIterator for &'a NameSet {
    type Item = &'a String;
    type IntoIter = Map<Iter<'a, ()>, fn((&'a String, &'a ())) -> &'a String>;

    fn into_iter(self) -> Self::IntoIter {
        self.names.iter().map(|(name, ())| name)
    }
}

impl Extend<String> for NameSet {
    fn extend<I: IntoIterator<Item = String>>(&mut self, names: I) {
        for name in names {
            self.insert(name);
        }
    }
}

impl FromIterator<String> for NameSet {
    fn from_iter<I: IntoIterator<Item = String>>(names: I) -> Self {
        let mut set = Self::default();
        set.extend(names);
        set
    }
}

impl<const N: usize> From<[String; N]> for NameSet {
    fn from(names: [String; N]) -> Self {
        Self::from_iter(names)
    }
}

impl From<BTreeSet<String>> for NameSet {
    fn from(names: BTreeSet<String>) -> Self {
        Self::from_iter(names)
    }
}

impl fmt::Debug for NameSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

impl Serialize for NameSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut names = serializer.serialize_seq(Some(self.len()))?;
        self.iter().try_for_each(|name| names.serialize_element(name))?;
        names.end()
    }
}

impl<'de> Deserialize<'de> for NameSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::<String>::deserialize(deserializer).map(Self::from_iter)
    }
}
