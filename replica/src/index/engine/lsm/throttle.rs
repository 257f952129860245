//! Throttles compactions so that they do not affect client latency. An unthrottled compaction occupies a core for
//! seconds and writes each table in one burst, which delays the log's syncs. The library's only hook into a compaction
//! is its filter, so the throttle is a filter that keeps every row. It also releases the [commit lock](super::commit) for
//! the time of the merge.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use lsm_tree::AbstractTree;
use lsm_tree::compaction::filter::Context;
use lsm_tree::compaction::{CompactionFilter, Factory, ItemAccessor, Verdict};
use lsm_tree::file::TABLES_FOLDER;

use super::{LsmShared, compaction, reclaim};
use crate::file::File;

/// The number of rows between two clock checks.
const CHECK_INTERVAL: u32 = 64;
/// The number of rows after which writeback to the device is started.
const WRITEBACK_INTERVAL: u32 = 2048;
const WORK: Duration = Duration::from_micros(700);
const PAUSE: Duration = Duration::from_micros(1500);
/// Throttling stops when this many more flushed tables wait than trigger a compaction, well before writers would stall.
const BACKLOG: usize = 4;

/// Throttles the compactions of a tree, once it has been attached to one.
#[derive(Default)]
pub struct MergeThrottle(AssertUnwindSafe<OnceLock<Weak<LsmShared>>>);

impl MergeThrottle {
    pub fn follow(&self, shared: &Arc<LsmShared>) {
        self.0.get_or_init(|| Arc::downgrade(shared));
    }
}

impl Factory for MergeThrottle {
    fn name(&self) -> &str {
        "pace"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        let shared = self.0.get().and_then(Weak::upgrade);
        if let Some(shared) = &shared {
            shared.commits.release();
        }
        Box::new(Merge { shared, rows: 0, rested: Instant::now() })
    }
}

struct Merge {
    shared: Option<Arc<LsmShared>>,
    rows: u32,
    rested: Instant,
}

impl CompactionFilter for Merge {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        self.rows = self.rows.wrapping_add(1);
        let Some(shared) = &self.shared else { return Ok(Verdict::Keep) };
        if self.rows.is_multiple_of(WRITEBACK_INTERVAL) {
            write_back(shared);
        }
        if self.rows.is_multiple_of(CHECK_INTERVAL) && self.rested.elapsed() >= WORK {
            reclaim::give_way(shared)?;
            let keeps_up = shared.tree.l0_run_count() < compaction::merged_at(shared) + BACKLOG;
            if keeps_up && !shared.closing.load(Ordering::Relaxed) {
                std::thread::sleep(PAUSE);
            }
            self.rested = Instant::now();
        }
        Ok(Verdict::Keep)
    }

    /// The library holds neither its versions nor its compaction state here, and commits next.
    fn finish(self: Box<Self>) {
        if let Some(shared) = &self.shared {
            shared.commits.acquire();
        }
    }
}

/// Starts writeback of the two newest tables. The one being written is the newest, unless a flush has added another.
fn write_back(shared: &LsmShared) {
    let (folder, next) = (shared.tree.tree_config().path.join(TABLES_FOLDER), shared.tree.next_table_id());
    for id in next.saturating_sub(2)..next {
        // Errors can be ignored: the library syncs each table and detects any failure then.
        let _ = std::fs::File::open(folder.join(id.to_string())).and_then(|file| file.start_writeback(0, file.len()?));
    }
}
