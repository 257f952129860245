//! A list that is cloned without copying it, and the changes between two versions of a list.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A `Vec` whose clones share their items until one of them is changed. It is encoded like a `Vec`.
#[derive(Clone, Debug, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SharedList<T>(Arc<Vec<T>>);

impl<T> SharedList<T> {
    /// Whether one list is an unchanged clone of the other. This takes constant time.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl<T: PartialEq> SharedList<T> {
    /// Becomes a clone of `earlier` if it is equal, so that later comparisons of the two take constant time.
    pub fn reuse(&mut self, earlier: &Self) {
        if self == earlier {
            self.0 = earlier.0.clone();
        }
    }
}

impl<T: PartialEq> PartialEq for SharedList<T> {
    fn eq(&self, other: &Self) -> bool {
        self.is_same(other) || *self.0 == *other.0
    }
}

impl<T> Default for SharedList<T> {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl<T> Deref for SharedList<T> {
    type Target = Vec<T>;

    fn deref(&self) -> &Vec<T> {
        &self.0
    }
}

impl<T: Clone> DerefMut for SharedList<T> {
    fn deref_mut(&mut self) -> &mut Vec<T> {
        Arc::make_mut(&mut self.0)
    }
}

impl<T> From<Vec<T>> for SharedList<T> {
    fn from(items: Vec<T>) -> Self {
        Self(Arc::new(items))
    }
}

impl<T> FromIterator<T> for SharedList<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Vec::from_iter(items).into()
    }
}

impl<'a, T> IntoIterator for &'a SharedList<T> {
    type Item = &'a T;
    type IntoIter = std::slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, T: Clone> IntoIterator for &'a mut SharedList<T> {
    type Item = &'a mut T;
    type IntoIter = std::slice::IterMut<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

/// What turns one version of a list into the next.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ListChanges<T> {
    /// The new length.
    len: usize,
    /// The items that differ or are appended, by ascending position.
    items: Vec<(usize, T)>,
}

impl<T: Clone + PartialEq> ListChanges<T> {
    pub fn between(old: &[T], new: &[T]) -> Self {
        let changed = new.iter().enumerate().filter(|(at, item)| old.get(*at) != Some(*item));
        Self { len: new.len(), items: changed.map(|(at, item)| (at, item.clone())).collect() }
    }

    /// Returns `None` if the changes were made for another list, which is then left in an unspecified state.
    pub fn apply(self, list: &mut Vec<T>) -> Option<()> {
        list.truncate(self.len);
        for (at, item) in self.items {
            match at == list.len() {
                true => list.push(item),
                false => *list.get_mut(at)? = item,
            }
        }
        (list.len() == self.len).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_turn_any_list_into_any_other() {
        let lists: [&[u8]; 6] = [&[], &[1], &[1, 2, 3], &[1, 3], &[1, 9, 3], &[0, 1, 2, 3, 4]];
        for (old, new) in lists.iter().flat_map(|old| lists.map(|new| (*old, new))) {
            let mut list = old.to_vec();
            assert_eq!((ListChanges::between(old, new).apply(&mut list), &list[..]), (Some(()), new));
        }
        assert_eq!(ListChanges::between(&[1, 2, 3], &[1, 9, 3]).items, [(1, 9)]);
    }

    #[test]
    fn changes_for_a_longer_list_are_rejected() {
        for new in [[1, 2, 3], [1, 2, 9]] {
            assert_eq!(ListChanges::between(&[1, 2, 3], &new).apply(&mut vec![1]), None);
        }
    }

    #[test]
    fn a_shared_list_is_encoded_like_a_vec_and_copied_when_it_changes() {
        let list = SharedList::from(vec![1_u32, 300]);
        assert_eq!(crate::transport::encode(&list), crate::transport::encode(&vec![1_u32, 300]));
        let mut clone = list.clone();
        assert!(clone.is_same(&list));
        clone[0] = 2;
        assert_eq!((list[0], clone.is_same(&list)), (1, false));
    }
}
