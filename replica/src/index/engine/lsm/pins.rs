//! Tracks open views, so that compaction keeps the rows that they can see.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// The number of open views at each sequence number.
#[derive(Debug, Default)]
pub struct ViewPins(Mutex<BTreeMap<u64, usize>>);

/// An open view. Its clones see the same rows.
#[derive(Debug)]
pub struct Pin {
    pins: Arc<ViewPins>,
    number: u64,
}

impl ViewPins {
    /// Opens a view at the number that `now` returns. `now` is called under the lock, so that [`lowest`](Self::lowest)
    /// cannot run between that call and the pin.
    pub fn pin(self: &Arc<Self>, now: impl FnOnce() -> u64) -> Pin {
        let mut open = self.0.lock();
        let number = now();
        *open.entry(number).or_default() += 1;
        Pin { pins: self.clone(), number }
    }

    /// The lowest number of an open view or, if there is none, of one that would be opened now.
    pub fn lowest(&self, now: impl FnOnce() -> u64) -> u64 {
        let open = self.0.lock();
        open.first_key_value().map_or_else(now, |(number, _)| *number)
    }
}

impl Pin {
    /// The view sees all batches below this sequence number.
    pub fn number(&self) -> u64 {
        self.number
    }
}

impl Clone for Pin {
    fn clone(&self) -> Self {
        self.pins.pin(|| self.number)
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut open = self.pins.0.lock();
        if let Some(count) = open.get_mut(&self.number) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.number);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_open_view_counts_until_its_last_clone_is_gone() {
        let pins = Arc::new(ViewPins::default());
        assert_eq!(pins.lowest(|| 9), 9);
        let (first, second) = (pins.pin(|| 3), pins.pin(|| 5));
        let clone = first.clone();
        drop(first);
        assert_eq!(pins.lowest(|| 9), 3);
        drop(clone);
        assert_eq!(pins.lowest(|| 9), 5);
        drop(second);
        assert_eq!(pins.lowest(|| 9), 9);
    }
}
