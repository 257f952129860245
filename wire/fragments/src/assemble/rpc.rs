//! The request with which a reader learns what a node has of a blob, and reads its fragment.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use holdfast_wire::erasure::{CodeWidth, Seat};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::service::{Body, Service};
use holdfast_wire::transport::{decode, encode};
use serde::{Deserialize, Serialize};

use super::outline::{BlobOutline, table_sum};
use crate::form::{BlobForm, HeldBlob};
use crate::format::{self, SUM};
use crate::fragment::FragmentFooter;
use crate::protocol::FRAGMENT;

#[derive(Serialize, Deserialize)]
pub struct FragmentRequest {
    pub group: GroupId,
    pub id: BlobId,
    /// Whether to send the footer, which for a large blob is longer than a block.
    pub footer: bool,
    pub blocks: Option<FragmentSelection>,
}

/// The blocks to send. A holder of anything else sends none.
#[derive(Serialize, Deserialize)]
pub struct FragmentSelection {
    pub k: CodeWidth,
    /// `None` for any seat.
    pub seat: Option<Seat>,
    pub stripes: Range<u64>,
}

impl FragmentSelection {
    /// No fragment has this code, so no holder sends a block. It only announces that all of them will be requested.
    pub const READ_AHEAD: Self = Self { k: CodeWidth::COPIES, seat: None, stripes: 0..u64::MAX };
}

#[derive(Serialize, Deserialize)]
pub struct FragmentResponse {
    pub held: HeldBlob,
    pub created_ms: u64,
    /// Lets the caller compare footers without receiving one.
    pub table_sum: u32,
    /// If requested: the footer of a fragment, or the table of a copy.
    #[serde(with = "serde_bytes")]
    pub footer: Vec<u8>,
}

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
