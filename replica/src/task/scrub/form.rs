//! Checks that a fragment is the one that the blob's row and the node's seat call for.

use holdfast_wire::id::BlobId;

use super::ScrubWorker;
use crate::group::RaftGroup;

impl ScrubWorker {
    /// Whether a blob's file is a wrong fragment that repair does not know of.
    ///
    /// Files follow `Code` and `Seat` entries with a delay, during which repair has the blob in its queue. So the row is
    /// read first, then the queue, then the file, and the result counts only if no such entry was applied in between.
    pub(super) async fn is_misfit(&self, group: &RaftGroup, blob: BlobId) -> Result<bool, String> {
        let wanted = || {
            let reader = group.index().reader();
            let row = reader.blob_row(blob).map_err(|error| error.to_string())?;
            let coding = reader.coding().map_err(|error| error.to_string())?;
            let (seat, changed) = (coding.seats.get(&self.node).copied(), coding.changed);
            Ok::<_, String>(row.filter(|row| row.references > 0).map(|row| (row.k, seat, changed)))
        };
        let Some(before @ (k, seat, _)) = wanted()? else { return Ok(false) };
        if self.repair.is_pending(group.id(), blob) {
            return Ok(false);
        }
        // The blob store itself tells repair of a file that it cannot open.
        let Ok(Some(held)) = self.blobs.durable(group.id(), blob).await else { return Ok(false) };
        Ok(!held.form.fits(k, seat) && wanted()? == Some(before))
    }
}
