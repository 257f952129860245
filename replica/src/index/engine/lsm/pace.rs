//! Merges go at a pace that clients do not feel. Left alone, one keeps a core for seconds and gives the device each table in one
//! piece, behind which the log's syncs wait. The library's only hook into a merge is its filter: this one keeps every row.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use lsm_tree::AbstractTree;
use lsm_tree::compaction::filter::Context;
use lsm_tree::compaction::{CompactionFilter, Factory, ItemAccessor, Verdict};
use lsm_tree::file::TABLES_FOLDER;

use super::{Shared, reclaim};
use crate::file::File;

/// Rows between two looks at the clock.
const LOOK_EVERY: u32 = 64;
/// Rows after which the device is given what was written.
const WRITEBACK_EVERY: u32 = 2048;
const WORK: Duration = Duration::from_micros(700);
const REST: Duration = Duration::from_micros(1500);
/// With so many flushed tables waiting there is no rest: long before writers would have to wait.
const HURRY_AT: usize = 10;

/// Paces the merges of a tree, once it knows it.
#[derive(Default)]
pub struct Pace(AssertUnwindSafe<OnceLock<Weak<Shared>>>);

impl Pace {
    pub fn follow(&self, shared: &Arc<Shared>) {
        self.0.get_or_init(|| Arc::downgrade(shared));
    }
}

impl Factory for Pace {
    fn name(&self) -> &str {
        "pace"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(Merge { shared: self.0.get().and_then(Weak::upgrade), rows: 0, rested: Instant::now() })
    }
}

struct Merge {
    shared: Option<Arc<Shared>>,
    rows: u32,
    rested: Instant,
}

impl CompactionFilter for Merge {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        self.rows = self.rows.wrapping_add(1);
        let Some(shared) = &self.shared else { return Ok(Verdict::Keep) };
        if self.rows.is_multiple_of(WRITEBACK_EVERY) {
            write_back(shared);
        }
        if self.rows.is_multiple_of(LOOK_EVERY) && self.rested.elapsed() >= WORK {
            reclaim::give_way(shared)?;
            if shared.tree.l0_run_count() < HURRY_AT && !shared.closing.load(Ordering::Relaxed) {
                std::thread::sleep(REST);
            }
            self.rested = Instant::now();
        }
        Ok(Verdict::Keep)
    }
}

/// The table that is being written is the newest, unless one was flushed meanwhile.
fn write_back(shared: &Shared) {
    let (folder, next) = (shared.tree.tree_config().path.join(TABLES_FOLDER), shared.tree.next_table_id());
    for id in next.saturating_sub(2)..next {
        // Nothing rests on this: the library syncs each table, and hears of every failure then.
        let _ = std::fs::File::open(folder.join(id.to_string())).and_then(|file| file.start_writeback(0, file.len()?));
    }
}
