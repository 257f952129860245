//! The two forms in which a node stores a blob.

use std::fmt;

use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use serde::{Deserialize, Serialize};

/// What a blob's file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobForm {
    Copy,
    Fragment(FragmentKind),
}

impl BlobForm {
    /// Whether a member with `seat` may keep this form of a blob whose row has `k`. A copy is as good as any fragment.
    /// Nothing calls for a particular fragment from a member that has lost its seat because it is leaving.
    pub fn fits(self, k: CodeWidth, seat: Option<Seat>) -> bool {
        match self {
            Self::Copy => true,
            Self::Fragment(kind) => kind.k == k && seat.is_none_or(|seat| seat == kind.seat),
        }
    }
}

impl fmt::Display for BlobForm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Copy => f.write_str("a copy"),
            Self::Fragment(kind) => write!(f, "the fragment of seat {} with k = {}", kind.seat, kind.k.0),
        }
    }
}

/// What a node has of a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldBlob {
    /// The length of the whole blob in bytes, whatever the form.
    pub len: u64,
    pub form: BlobForm,
}
