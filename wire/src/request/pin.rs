//! Ties a write to the object whose tags authorized it.

use serde::{Deserialize, Serialize};

use crate::id::{ObjectKey, Seq, VersionId};
use crate::object::Object;

/// An object as the access check saw it. A write that carries it is refused with
/// [`SourceChanged`](super::Refusal::SourceChanged) if the object was replaced or tagged differently since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectPin {
    /// A key in the bucket and the shard of the write.
    pub key: ObjectKey,
    /// `None` stands for the current object.
    pub version: Option<VersionId>,
    /// The write that created the object; `None` if there was no object.
    pub seq: Option<Seq>,
    pub tags: Vec<(String, String)>,
}

impl ObjectPin {
    pub fn matches(&self, object: &Object) -> bool {
        self.seq == Some(object.summary.seq) && self.tags == object.detail.tags
    }
}
