//! Walks one map in order, or two maps side by side without entering the subtrees that they share.

use std::ops::ControlFlow;
use std::ptr;

use super::{LEFT, Link, Node, RIGHT};

/// The entries of a [`NameMap`](super::NameMap), sorted by name.
pub struct Iter<'a, V> {
    /// The last one comes first.
    pending: Vec<Pending<'a, V>>,
}

enum Pending<'a, V> {
    Subtree(&'a Node<V>),
    Entry(&'a (String, V)),
}

impl<'a, V> Iter<'a, V> {
    pub(super) fn all(root: &'a Link<V>) -> Self {
        Self { pending: Vec::from_iter(root.as_deref().map(Pending::Subtree)) }
    }

    pub(super) fn starting_at(root: &'a Link<V>, first: &str) -> Self {
        let (mut iter, mut next) = (Self { pending: Vec::new() }, root.as_deref());
        while let Some(node) = next {
            let side = if node.entry.0.as_str() < first { RIGHT } else { LEFT };
            if side == LEFT {
                iter.push_from(node);
            }
            next = node.children[side].as_deref();
        }
        iter
    }

    /// Adds a node's own entry and those after it.
    fn push_from(&mut self, node: &'a Node<V>) {
        self.pending.extend(node.children[RIGHT].as_deref().map(Pending::Subtree));
        self.pending.push(Pending::Entry(&node.entry));
    }

    /// Takes the next entry, or replaces the next subtree by its parts.
    fn advance(&mut self) -> Option<&'a (String, V)> {
        match self.pending.pop()? {
            Pending::Entry(entry) => Some(entry),
            Pending::Subtree(node) => {
                self.push_from(node);
                self.pending.extend(node.children[LEFT].as_deref().map(Pending::Subtree));
                None
            }
        }
    }
}

impl<'a, V> Iterator for Iter<'a, V> {
    type Item = (&'a String, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        while !self.pending.is_empty() {
            if let Some((name, value)) = self.advance() {
                return Some((name, value));
            }
        }
        None
    }
}

/// An entry in which two maps differ. `None` means that a map lacks it.
#[derive(Debug, PartialEq, Eq)]
pub struct Difference<'a, V> {
    pub name: &'a String,
    pub before: Option<&'a V>,
    pub after: Option<&'a V>,
}

/// See [`NameMap::differences`](super::NameMap::differences).
pub struct Differences<'a, V> {
    before: Iter<'a, V>,
    after: Iter<'a, V>,
}

/// The walks that take the next step.
enum Turn {
    Before,
    After,
    Both,
}

impl<'a, V> Differences<'a, V> {
    pub(super) fn new(before: Iter<'a, V>, after: Iter<'a, V>) -> Self {
        Self { before, after }
    }
}

impl<'a, V: PartialEq> Differences<'a, V> {
    /// Does a constant amount of work, and breaks with the next item if that has found it.
    pub(super) fn step(&mut self) -> ControlFlow<Option<Difference<'a, V>>> {
        let turn = match (self.before.pending.last(), self.after.pending.last()) {
            (None, None) => return ControlFlow::Break(None),
            (Some(Pending::Subtree(old)), Some(Pending::Subtree(new))) if ptr::eq(*old, *new) => {
                self.before.pending.pop();
                self.after.pending.pop();
                return ControlFlow::Continue(());
            }
            // The higher subtree may contain the lower one.
            (Some(Pending::Subtree(old)), Some(Pending::Subtree(new))) if old.height < new.height => Turn::After,
            (Some(Pending::Subtree(_)), _) | (Some(_), None) => Turn::Before,
            (_, Some(Pending::Subtree(_))) | (None, Some(_)) => Turn::After,
            (Some(Pending::Entry(old)), Some(Pending::Entry(new))) => match old.0.cmp(&new.0) {
                std::cmp::Ordering::Less => Turn::Before,
                std::cmp::Ordering::Equal => Turn::Both,
                std::cmp::Ordering::Greater => Turn::After,
            },
        };
        let (old, new) = match turn {
            Turn::Before => (self.before.advance(), None),
            Turn::After => (None, self.after.advance()),
            Turn::Both => (self.before.advance(), self.after.advance()),
        };
        let is_same = old.zip(new).is_some_and(|(old, new)| ptr::eq(old, new) || old.1 == new.1);
        match old.or(new).filter(|_| !is_same) {
            None => ControlFlow::Continue(()),
            Some((name, _)) => {
                ControlFlow::Break(Some(Difference { name, before: old.map(|it| &it.1), after: new.map(|it| &it.1) }))
            }
        }
    }
}

impl<'a, V: PartialEq> Iterator for Differences<'a, V> {
    type Item = Difference<'a, V>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let ControlFlow::Break(item) = self.step() {
                return item;
            }
        }
    }
}
