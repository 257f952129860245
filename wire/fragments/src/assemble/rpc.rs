//! The request with which a reader learns what a node has of a blob, and reads its fragment.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use holdfast_wire::error::CallError;
use holdfast_wire::id::BlobId;
use holdfast_wire::service::{Body, Service};
use holdfast_wire::transport::{decode, encode};

use super::outline::{BlobOutline, table_sum};
use crate::form::{BlobForm, HeldBlob};
use crate::format::{self, SUM};
use crate::fragment::FragmentFooter;
use crate::protocol::{FRAGMENT, FragmentRequest, FragmentResponse};

impl FragmentResponse {
    /// Takes the outline from a response that includes the footer.
    pub fn into_outline(self, id: BlobId) -> Result<BlobOutline, CallError> {
        let table = match self.held.form {
            BlobForm::Copy => self.footer,
            BlobForm::Fragment(_) => self.fragment_footer()?.original().to_vec(),
        };
        if table.len() as u64 != format::blocks(self.held.len) * SUM as u64 || table_sum(&table) != self.table_sum {
            return Err(invalid_footer());
        }
        Ok(BlobOutline::new(id, self.held.len, self.created_ms, table))
    }

    pub fn fragment_footer(&self) -> Result<FragmentFooter, CallError> {
        let footer = FragmentFooter::parse(&self.footer).map_err(|_| invalid_footer())?;
        let held = HeldBlob { len: footer.trailer().len, form: BlobForm::Fragment(footer.kind()) };
        if held == self.held { Ok(footer) } else { Err(invalid_footer()) }
    }
}

fn invalid_footer() -> CallError {
    CallError::Malformed { reason: "the holder sent an invalid footer".to_owned() }
}

/// Sends a request. `within` is the timeout for the response, not for the blocks that follow it.
pub async fn request(
    holder: &dyn Service,
    request: FragmentRequest,
    within: Duration,
) -> Result<(FragmentResponse, BoxStream<'static, Result<Bytes, CallError>>), CallError> {
    let (response, payload) = holder.exchange(FRAGMENT.route, encode(&request), Body::empty(), within).await?;
    Ok((decode(&response)?, payload.stream))
}
