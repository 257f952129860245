//! Stored rows with an entry's pending changes on top.

use std::collections::btree_map::Range;
use std::iter::Peekable;

use bytes::Bytes;

use crate::index::key::Suffix;
use crate::index::rows::GroupRow;

/// Merges two sorted sequences. A change replaces or hides the row with the same key.
pub struct Overlay<'d, R: Iterator<Item = GroupRow>> {
    pub rows: Peekable<R>,
    pub changed: Peekable<Range<'d, Suffix, Option<Bytes>>>,
}

impl<R: Iterator<Item = GroupRow>> Iterator for Overlay<'_, R> {
    type Item = GroupRow;

    fn next(&mut self) -> Option<GroupRow> {
        loop {
            let from_rows = match (self.rows.peek(), self.changed.peek()) {
                (Some(Err(_)), _) | (Some(_), None) => true,
                (Some(Ok((row, _))), Some((changed, _))) if row[..] < changed[..] => true,
                (Some(Ok((row, _))), Some((changed, _))) => {
                    if row[..] == changed[..] {
                        self.rows.next();
                    }
                    false
                }
                (None, _) => false,
            };
            if from_rows {
                return self.rows.next();
            }
            let (suffix, value) = self.changed.next()?;
            if let Some(value) = value {
                return Some(Ok((Bytes::copy_from_slice(suffix), value.clone())));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The overlay yields what a map contains after the same changes, in the same order.
        #[test]
        fn changes_lie_on_top_of_rows(
            rows in prop::collection::btree_map("[abc]{1,2}", "[xy]", 0..8),
            changed in prop::collection::btree_map("[abc]{1,2}", prop::option::of("[xy]"), 0..8),
        ) {
            let mut whole = rows.clone();
            for (suffix, value) in &changed {
                match value {
                    Some(value) => whole.insert(suffix.clone(), value.clone()),
                    None => whole.remove(suffix),
                };
            }
            let rows = rows.into_iter().map(|(suffix, value)| Ok((Bytes::from(suffix), Bytes::from(value))));
            let changed: BTreeMap<Suffix, Option<Bytes>> =
                changed.into_iter().map(|(suffix, value)| (suffix.into_bytes(), value.map(Bytes::from))).collect();
            let overlay = Overlay { rows: rows.peekable(), changed: changed.range(Suffix::new()..).peekable() };
            let found: Vec<(Bytes, Bytes)> = overlay.map(Result::unwrap).collect();
            let whole: Vec<_> = whole.into_iter().map(|(suffix, value)| (Bytes::from(suffix), Bytes::from(value))).collect();
            prop_assert_eq!(found, whole);
        }
    }
}
