//! A point-in-time view that counts the rows read from it, so that they can be checked against its stamp.

use bytes::Bytes;
use parking_lot::Mutex;

use super::layout::{self, IndexStamp};
use super::rows::RedisView;
use crate::index::engine::{EngineError, EngineRow, EngineView, KeySpace};

pub struct CountingView {
    view: RedisView,
    /// The stamp that the rows must add up to.
    pub stamp: IndexStamp,
    seen: Mutex<IndexStamp>,
}

impl CountingView {
    pub fn new(view: RedisView, stamp: IndexStamp) -> Self {
        debug_assert_eq!(view.number(), stamp.number);
        let seen = Mutex::new(IndexStamp { rows: 0, sum: 0, ..stamp });
        Self { view, stamp, seen }
    }

    /// Whether the rows read so far, each exactly once, are all the rows that the stamp describes.
    pub fn is_whole(&self) -> bool {
        *self.seen.lock() == self.stamp
    }
}

impl EngineView for CountingView {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.view.get(space, key)
    }

    fn range<'a>(&'a self, space: KeySpace, from: &[u8], to: &[u8]) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a> {
        let salt = self.view.salt();
        Box::new(self.view.range(space, from, to).inspect(move |row| {
            if let Ok((key, value)) = row {
                let member = layout::row(salt, space, key, value);
                self.seen.lock().count(None, Some(&member));
            }
        }))
    }
}
