//! Reports whether this node and the processes that are connected to it allow the cluster to be finalized.

use holdfast_wire::encryption::key_report::KeyReport;
use holdfast_wire::error::CallError;
use holdfast_wire::format::FormatReport;
use tokio::time::Instant;

use super::Handler;

/// Handles [`FORMAT_REPORT`](crate::protocol::FORMAT_REPORT). The root group must have committed `cluster_format`.
pub fn report(handler: &Handler, cluster_format: u8) -> Result<FormatReport, CallError> {
    let format = &handler.coordinator.format;
    format.adopt(cluster_format).map_err(CallError::unavailable)?;

    let newest = format.newest();
    let gateways = handler.key_reports.lock().current(Instant::now()).reports;
    let older = gateways.into_iter().map(|(report, _)| report).filter(|report| report.newest_format < Some(newest));
    let older_gateways = older.map(|KeyReport { gateway, listen, .. }| format!("{gateway} ({listen})")).collect();

    Ok(FormatReport { newest, older_callers: format.older_callers(), older_gateways })
}
