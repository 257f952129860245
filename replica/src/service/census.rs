//! Streams the count of a shard's records by master key. The scan can outlast any deadline, so the body reports
//! progress until the result follows.

use bytes::Bytes;
use holdfast_wire::encryption::rewrap::{CENSUS_DONE, CENSUS_WORKING};
use holdfast_wire::error::CallError;
use holdfast_wire::service::Body;
use holdfast_wire::transport::encode;

use crate::index::CensusScan;

/// The number of pages between two reports of progress.
const PAGES: usize = 16;

pub fn body(scan: CensusScan) -> Body {
    Body::streamed(futures::stream::try_unfold(Some(scan), next_chunk))
}

async fn next_chunk(scan: Option<CensusScan>) -> Result<Option<(Bytes, Option<CensusScan>)>, CallError> {
    let Some(mut scan) = scan else { return Ok(None) };
    for _ in 0..PAGES {
        if !scan.step().map_err(CallError::unavailable)? {
            return Ok(Some((encode(&(CENSUS_DONE, &scan.census)), None)));
        }
        tokio::task::yield_now().await;
    }
    Ok(Some((Bytes::from_static(&[CENSUS_WORKING]), Some(scan))))
}
