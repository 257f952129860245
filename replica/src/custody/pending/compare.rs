//! Compares a group's rows with the disk, in steps, and queues every blob of which this node lacks its share.

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::planted::PlantedBug;
use tokio::time::{Instant, sleep};

use super::{PendingError, with_queue};
use crate::custody::Custody;
use crate::custody::share::{self, ShareState};
use crate::group::RaftGroup;
use crate::index::ComparisonCursor;

/// The most blobs that one step compares.
const PAGE: usize = 256;
/// A step ends after this time, so that a slow disk delays neither other groups nor saves.
const STEP_TIME: Duration = Duration::from_millis(100);
/// A comparison that vanished files have begun rests for as long as it has worked while it finds nothing, up to this.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Takes the next step, if a comparison is under way and there is room for its findings. Returns the number of blobs
/// that it has compared, or `None` if it took no step.
pub async fn compare(custody: &Custody, group: &Arc<RaftGroup>) -> Result<Option<u64>, PendingError> {
    let (id, index) = (group.id(), group.index());
    let Some(step) = with_queue(custody, group, |queue| queue.comparison_step())? else { return Ok(None) };
    if custody.unreduced.is_overfull(id) {
        return Ok(None);
    }
    let Some(totals) = index.count_blobs()? else { return Ok(Some(0)) };
    with_queue(custody, group, |queue| queue.total = totals.blobs)?;
    if !index.coding().seats.is_empty() {
        custody.blobs.sync_earlier_names().await?;
    }
    let (page, seat) = (index.reader().blob_rows(step.cursor.after, PAGE)?, custody.seat_in(group));
    let began = Instant::now();
    let mut cursor = step.cursor;
    let mut found = Vec::new();
    for &(blob, row) in &page {
        let state = share::inspect(custody, id, blob, row, seat).await;
        found.extend((state != ShareState::Held).then_some((blob, state)));
        cursor = ComparisonCursor { after: Some(blob), compared: cursor.compared + 1 };
        if found.len() >= step.room || began.elapsed() >= STEP_TIME {
            break;
        }
    }
    let compared = cursor.compared - step.cursor.compared;
    let has_seen_page = compared == page.len() as u64 || PlantedBug::CursorSkips.is_planted();
    let is_done = has_seen_page && page.len() < PAGE;
    with_queue(custody, group, |queue| queue.compared(step, &found, (!is_done).then_some(cursor)))?;
    if !found.is_empty() {
        custody.repair.work.notify_one();
    } else if !is_done && with_queue(custody, group, |queue| queue.is_doubted())? {
        sleep(began.elapsed().min(PAUSE_MAX)).await;
    }
    Ok(Some(compared))
}
