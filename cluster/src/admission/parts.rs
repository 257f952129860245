//! Which parts of multipart uploads go first when not all can be served. Pure.
//!
//! An upload fails with any of its parts, and wastes the others. Refusals therefore fall on those that have stored least.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

const REMEMBERED_PARTS: usize = 64;

/// A part of a multipart upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadPart {
    /// Any text that identifies the upload.
    pub upload: String,
    pub number: u32,
}

/// The part with the lowest rank goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartRank {
    OfBegunUpload { is_first_attempt: bool, stored: Reverse<u32>, number: u32 },
    OfNewUpload,
}

/// The uploads of the parts that have left the queue most recently.
#[derive(Default)]
pub struct BegunParts(VecDeque<String>);

/// How many parts each waiting upload has probably stored.
pub struct UploadProgress<'a>(BTreeMap<&'a str, u32>);

impl BegunParts {
    pub fn add(&mut self, part: UploadPart) {
        self.0.truncate(REMEMBERED_PARTS - 1);
        self.0.push_front(part.upload);
    }

    /// An upload has stored the parts before its first waiting one, and at least those that began here.
    pub fn progress<'a>(&self, waiting: impl Iterator<Item = &'a UploadPart>) -> UploadProgress<'a> {
        let mut uploads: BTreeMap<&str, u32> = BTreeMap::new();
        for part in waiting {
            let before = part.number.saturating_sub(1);
            uploads.entry(&part.upload).and_modify(|stored| *stored = before.min(*stored)).or_insert(before);
        }

        for (upload, stored) in &mut uploads {
            let begun = self.0.iter().filter(|begun| begun == upload).count();
            *stored = (*stored).max(begun as u32);
        }
        UploadProgress(uploads)
    }
}

impl UploadProgress<'_> {
    pub fn rank(&self, part: &UploadPart, is_retry: bool) -> PartRank {
        match self.0.get(part.upload.as_str()) {
            None | Some(0) => PartRank::OfNewUpload,
            Some(&stored) => {
                PartRank::OfBegunUpload { is_first_attempt: !is_retry, stored: Reverse(stored), number: part.number }
            }
        }
    }
}
