//! A persistent sorted map: an AVL tree whose clones share their nodes.
//!
//! A change copies only the path to its entry. Two maps with a common origin are therefore [compared](walk) in a time
//! that follows their difference, not their size. That comparison is what the persistent maps of other crates lack.

mod walk;

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

pub use self::walk::{Difference, Differences, Iter};

/// Values by name. A clone takes constant time, and a look-up or a change logarithmic time.
pub struct NameMap<V> {
    root: Link<V>,
    len: usize,
}

type Link<V> = Option<Arc<Node<V>>>;

const LEFT: usize = 0;
const RIGHT: usize = 1;

struct Node<V> {
    /// Shared separately, so that copying a path copies no names or values.
    entry: Arc<(String, V)>,
    children: [Link<V>; 2],
    height: u8,
}

impl<V> NameMap<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get(&self, name: &str) -> Option<&V> {
        self.get_key_value(name).map(|(_, value)| value)
    }

    pub fn get_key_value(&self, name: &str) -> Option<(&String, &V)> {
        let mut node = self.root.as_deref()?;
        while let Some(side) = node.side_of(name) {
            node = node.children[side].as_deref()?;
        }
        Some((&node.entry.0, &node.entry.1))
    }

    pub fn contains_key(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// All entries, sorted by name.
    pub fn iter(&self) -> Iter<'_, V> {
        Iter::all(&self.root)
    }

    /// The entries whose names are not less than `first`.
    pub fn iter_from(&self, first: &str) -> Iter<'_, V> {
        Iter::starting_at(&self.root, first)
    }

    /// The entries whose names begin with `prefix`.
    pub fn with_prefix<'a>(&'a self, prefix: &str) -> impl Iterator<Item = (&'a String, &'a V)> + use<'a, V> {
        let prefix = prefix.to_owned();
        self.iter_from(&prefix).take_while(move |(name, _)| name.starts_with(&prefix))
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.iter().map(|(name, _)| name)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The entries that were added, changed or removed since `before`, sorted by name.
    pub fn differences<'a>(&'a self, before: &'a Self) -> Differences<'a, V> {
        Differences::new(before.iter(), self.iter())
    }

    /// Sets an entry, and returns whether its name is new.
    pub fn insert(&mut self, name: String, value: V) -> bool {
        let is_new = insert(&mut self.root, Arc::new((name, value)));
        self.len += usize::from(is_new);
        is_new
    }

    /// Removes an entry, and returns whether it existed.
    pub fn remove(&mut self, name: &str) -> bool {
        let exists = self.contains_key(name);
        if exists {
            remove(&mut self.root, name);
            self.len -= 1;
        }
        exists
    }

    /// Changes every value. Those that no other map shares are changed in place.
    pub(super) fn update_all(&mut self, mut update: impl FnMut(&str, &mut V))
    where
        V: Clone,
    {
        let mut pending = Vec::from_iter(self.root.as_mut());
        while let Some(node) = pending.pop() {
            let Node { entry, children, .. } = Arc::make_mut(node);
            let (name, value) = Arc::make_mut(entry);
            update(name, value);
            pending.extend(children.iter_mut().flatten());
        }
    }
}

impl<V> Node<V> {
    /// The subtree in which `name` belongs; `None` if it is this node's.
    fn side_of(&self, name: &str) -> Option<usize> {
        match name.cmp(self.entry.0.as_str()) {
            Ordering::Less => Some(LEFT),
            Ordering::Equal => None,
            Ordering::Greater => Some(RIGHT),
        }
    }

    fn height_of(&self, side: usize) -> u8 {
        self.children[side].as_ref().map_or(0, |child| child.height)
    }

    fn measure(&mut self) {
        self.height = 1 + self.height_of(LEFT).max(self.height_of(RIGHT));
    }

    /// Restores the balance after one subtree has grown or shrunk by one level.
    fn balance(&mut self) {
        let high = if self.height_of(LEFT) > self.height_of(RIGHT) { LEFT } else { RIGHT };
        let low = 1 - high;
        if self.height_of(high) <= self.height_of(low) + 1 {
            return self.measure();
        }
        if let Some(child) = self.children[high].as_mut().filter(|child| child.height_of(low) > child.height_of(high)) {
            Arc::make_mut(child).rotate(low);
        }
        self.rotate(high);
    }

    /// Puts the child on `side` in this node's place.
    fn rotate(&mut self, side: usize) {
        let Some(mut lowered) = self.children[side].take() else { return };
        let child = Arc::make_mut(&mut lowered);
        self.children[side] = child.children[1 - side].take();
        self.measure();
        std::mem::swap(self, child);
        self.children[1 - side] = Some(lowered);
        self.measure();
    }
}

fn insert<V>(link: &mut Link<V>, entry: Arc<(String, V)>) -> bool {
    let Some(node) = link.as_mut().map(Arc::make_mut) else {
        *link = Some(Arc::new(Node { entry, children: [None, None], height: 1 }));
        return true;
    };
    let Some(side) = node.side_of(&entry.0) else {
        node.entry = entry;
        return false;
    };
    let is_new = insert(&mut node.children[side], entry);
    node.balance();
    is_new
}

fn remove<V>(link: &mut Link<V>, name: &str) {
    let Some(node) = link.as_mut().map(Arc::make_mut) else { return };
    if let Some(side) = node.side_of(name) {
        remove(&mut node.children[side], name);
    } else if let Some(successor) = take_first(&mut node.children[RIGHT]) {
        node.entry = successor;
    } else {
        *link = node.children[LEFT].take();
        return;
    }
    node.balance();
}

fn take_first<V>(link: &mut Link<V>) -> Option<Arc<(String, V)>> {
    let node = Arc::make_mut(link.as_mut()?);
    if let Some(first) = take_first(&mut node.children[LEFT]) {
        node.balance();
        return Some(first);
    }
    let first = node.entry.clone();
    *link = node.children[RIGHT].take();
    Some(first)
}

impl<V> Clone for Node<V> {
    fn clone(&self) -> Self {
        Self { entry: self.entry.clone(), children: self.children.clone(), height: self.height }
    }
}

impl<V> Clone for NameMap<V> {
    fn clone(&self) -> Self {
        Self { root: self.root.clone(), len: self.len }
    }
}

impl<V> Default for NameMap<V> {
    fn default() -> Self {
        Self { root: None, len: 0 }
    }
}

impl<V: PartialEq> PartialEq for NameMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.differences(other).next().is_none()
    }
}

impl<V: Eq> Eq for NameMap<V> {}

impl<V: fmt::Debug> fmt::Debug for NameMap<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests;
