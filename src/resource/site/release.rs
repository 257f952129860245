//! Opens the buckets that a site holds after a forced promotion.

use holdfast_wire::site::SiteRefusal;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{failure, replicator};
use crate::admin::{Admin, AdminError};

/// The held buckets to open.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ReleaseRequest {
    /// Nothing changes if one of them is not held.
    pub buckets: Vec<String>,
    /// Whether to open every held bucket instead.
    pub all: bool,
}

pub async fn release(admin: &Admin, request: &ReleaseRequest) -> Result<(), AdminError> {
    if request.all != request.buckets.is_empty() {
        return Err(AdminError::invalid("specify either `buckets` or `all`"));
    }

    let parse = |name: &String| name.parse().map_err(|_| AdminError::conflict(SiteRefusal::NotHeld(name.clone())));
    let names = request.buckets.iter().map(parse).collect::<Result<_, _>>()?;
    replicator(admin)?.end_holds((!request.all).then_some(names)).await.map_err(failure)
}
