//! Writes full buffers to the disk in small steps.
//!
//! The library's own flush hands all its output to the device at once, and the log's syncs wait behind it. This one
//! starts the writeback as it goes. Unless writers need the flush to finish, it pauses after each step, and waits until
//! the device has written the previous one. A throttled volume would otherwise still queue the whole buffer.

use std::path::Path;
use std::sync::atomic::Ordering;

use lsm_tree::file::{BLOBS_FOLDER, TABLES_FOLDER};
use lsm_tree::merge::Merger;
use lsm_tree::mvcc_stream::MvccStream;
use lsm_tree::{AbstractTree, InternalValue};

use super::LsmShared;
use crate::file::{File, await_writeback};

/// A device writes this much in about the time of one sync of the log.
const STEP_BYTES: usize = 256 << 10;

/// Flushes all sealed buffers atomically, and returns their size. `pause` is called after each step, until another
/// buffer is sealed, and returns whether the flush has time to wait. Without `pause`, there are no steps.
pub fn flush_sealed(shared: &LsmShared, pause: Option<&dyn Fn() -> bool>) -> lsm_tree::Result<u64> {
    let tree = &shared.tree;
    let _only_flush = tree.get_flush_lock();
    let buffers = shared.sealed.lock().clone();

    // Only a key's newest row is written. The views that see an older one keep the version of the tree with its buffer.
    let rows = MvccStream::new(Merger::new(buffers.iter().map(|buffer| buffer.iter().map(Ok)).collect()));
    let mut output = FlushOutput { folder: &tree.tree_config().path, files: None, step_bytes: 0 };
    let is_behind = || shared.sealed.lock().len() > buffers.len();
    let buffered = || shared.buffered.load(Ordering::Acquire);
    let mut pace = FlushPace { matched: buffered() };
    let paced = rows.inspect(|row| {
        if let (Some(pause), Ok(row)) = (pause, row)
            && output.ends_step(row)
        {
            if !is_behind() && pause() && !pace.must_hurry(buffered()) {
                output.await_writeback();
            }
            output.start_writeback();
        }
    });
    let Some((tables, value_files)) = tree.flush_to_tables(paced)? else { return Ok(0) };

    let ids: Vec<_> = buffers.iter().map(|buffer| buffer.id()).collect();
    let register = || tree.register_tables(&tables, value_files.as_deref(), None, &ids, shared.watermark());
    shared.commits.run(tree, register)?;
    shared.sealed.lock().drain(..buffers.len());

    let bytes = buffers.iter().map(|buffer| buffer.size()).sum();
    shared.retired.add_buffers(buffers);
    Ok(bytes)
}

/// Keeps a flush faster than the writes that fill the next buffer, however long its steps wait behind the log. Pure.
struct FlushPace {
    /// The buffered bytes at the start, plus the steps that have not waited since.
    matched: u64,
}

impl FlushPace {
    /// Whether the next step begins without waiting for the device. One does for each step's worth of new writes.
    fn must_hurry(&mut self, buffered: u64) -> bool {
        let matched = self.matched + STEP_BYTES as u64;
        if buffered < matched {
            return false;
        }
        self.matched = matched;
        true
    }
}

/// The table and the value file that a flush is writing.
struct FlushOutput<'a> {
    folder: &'a Path,
    /// They are opened after the first step.
    files: Option<Vec<std::fs::File>>,
    step_bytes: usize,
}

impl FlushOutput<'_> {
    /// Counts a row, and returns whether that completes a step.
    fn ends_step(&mut self, row: &InternalValue) -> bool {
        self.step_bytes += row.key.user_key.len() + row.value.len();
        if self.step_bytes < STEP_BYTES {
            return false;
        }
        self.step_bytes = 0;
        true
    }

    fn start_writeback(&mut self) {
        let open = || [TABLES_FOLDER, BLOBS_FOLDER].iter().filter_map(|part| newest(&self.folder.join(part))).collect();
        for file in self.files.get_or_insert_with(open) {
            // Errors can be ignored: the library syncs each file and detects any failure then.
            let _ = file.len().and_then(|len| file.start_writeback(0, len));
        }
    }

    fn await_writeback(&self) {
        for file in self.files.iter().flatten() {
            // The library has opened the file first, so its sync reports the same error.
            let _ = await_writeback(file);
        }
    }
}

/// Opens the file with the highest number. Rarely that is a compaction's, and the flush is then written all at once.
fn newest(folder: &Path) -> Option<std::fs::File> {
    let numbers = std::fs::read_dir(folder).ok()?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let highest: u64 = numbers.max()?;
    std::fs::File::open(folder.join(highest.to_string())).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_skips_one_wait_for_each_step_of_new_writes() {
        let step = STEP_BYTES as u64;
        let mut pace = FlushPace { matched: 32 * step };
        let hurries = [32, 34, 34, 34, 35].map(|steps| pace.must_hurry(steps * step));
        assert_eq!(hurries, [false, true, true, false, true]);
    }
}
