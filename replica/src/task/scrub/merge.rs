//! Merges the blobs of several groups by ID, and cuts that sequence into windows.
//!
//! Each group has its own position. One that a split or a move adds during a scrub thus starts from its first blob, and
//! fills the windows alone until it has caught up with the others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use holdfast_wire::id::{BlobId, GroupId};

/// The most files in a window. A larger window shortens the seeks, and a restart repeats up to one window.
const WINDOW_FILES: usize = 1024;

/// The blobs that have been read from the indexes, and are not in a window yet.
#[derive(Default)]
pub(super) struct BlobMerge {
    /// The next blobs of each group, with their lengths. A group whose page is empty has no more.
    pages: BTreeMap<GroupId, VecDeque<(BlobId, u64)>>,
}

impl BlobMerge {
    /// Takes the next blobs of `groups`, in the order of their IDs, until their lengths add up to `bytes`. The window
    /// is empty when all groups are finished. Unless `is_merged`, it has only blobs of the first unfinished group.
    ///
    /// `list` returns a page of a group's blobs that follow an ID, or that the scrub has not verified if there is none.
    /// After an error, the merge must not be used again.
    pub fn next_window<E>(
        &mut self,
        groups: &[GroupId],
        is_merged: bool,
        bytes: u64,
        list: impl Fn(GroupId, Option<BlobId>) -> Result<Vec<(BlobId, u64)>, E>,
    ) -> Result<Vec<(GroupId, BlobId)>, E> {
        self.pages.retain(|group, _| groups.contains(group));
        let mut heads = BTreeSet::new();
        for &group in groups {
            let is_known = self.pages.contains_key(&group);
            let page = match self.pages.remove(&group) {
                Some(page) => page,
                None => list(group, None)?.into(),
            };
            // A group that has just arrived has no blobs until its snapshot is installed, so it is listed again.
            if page.is_empty() && !is_known {
                continue;
            }

            heads.extend(page.front().map(|(blob, _)| (*blob, group)));
            self.pages.insert(group, page);
            if !is_merged && !heads.is_empty() {
                break;
            }
        }

        let mut window = Vec::new();
        let mut taken_bytes = 0;
        while let Some((blob, group)) = heads.pop_first() {
            let page = self.pages.entry(group).or_default();
            taken_bytes += page.pop_front().map_or(0, |(_, len)| len);
            window.push((group, blob));
            if page.is_empty() {
                *page = list(group, Some(blob))?.into();
            }
            if window.len() == WINDOW_FILES || taken_bytes >= bytes {
                break;
            }
            heads.extend(page.front().map(|(next, _)| (*next, group)));
        }
        Ok(window)
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    /// The next window of up to four blobs. Group `g` has the blobs `g`, `10 + g` and `20 + g`, in pages of two.
    fn window(merge: &mut BlobMerge, groups: &[u32], is_merged: bool) -> Vec<u128> {
        let list = |group: GroupId, after: Option<BlobId>| {
            let blobs = [0, 10, 20].map(|tens| BlobId(tens + u128::from(group.0)));
            let page = blobs.into_iter().filter(|blob| Some(*blob) > after).take(2);
            Ok::<Vec<(BlobId, u64)>, Infallible>(page.map(|blob| (blob, 100)).collect())
        };
        let groups: Vec<GroupId> = groups.iter().copied().map(GroupId).collect();
        merge.next_window(&groups, is_merged, 400, list).unwrap().iter().map(|(_, blob)| blob.0).collect()
    }

    #[test]
    fn a_group_that_arrives_catches_up_and_one_that_leaves_is_dropped() {
        let mut merge = BlobMerge::default();
        assert_eq!(window(&mut merge, &[1, 2], true), [1, 2, 11, 12]);
        assert_eq!(window(&mut merge, &[1, 3], true), [3, 13, 21, 23]);
        assert!(window(&mut merge, &[1, 3], true).is_empty());
    }

    #[test]
    fn a_group_that_arrives_before_its_snapshot_is_read_afterwards() {
        let mut merge = BlobMerge::default();
        let empty = |_: GroupId, _: Option<BlobId>| Ok::<Vec<(BlobId, u64)>, Infallible>(Vec::new());
        assert!(merge.next_window(&[GroupId(3)], true, 400, empty).unwrap().is_empty());
        assert_eq!(window(&mut merge, &[3], true), [3, 13, 23]);
    }

    #[test]
    fn groups_take_turns_until_they_are_merged() {
        let mut merge = BlobMerge::default();
        assert_eq!(window(&mut merge, &[1, 2, 3], false), [1, 11, 21]);
        assert_eq!(window(&mut merge, &[1, 2, 3], true), [2, 3, 12, 13]);
    }
}
