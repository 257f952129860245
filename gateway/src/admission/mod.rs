//! Shares a gateway between its tenants, enforces their optional limits, and counts their traffic.
//!
//! ```text
//!  caller known ─▶ rate ─▶ request and memory ─▶ work ─▶ handler ─▶ bodies, paced ─▶ usage
//!                  └──────────── gate, by the rule in share ───┘
//! ```
//!
//! The [front](crate::front) applies these parts to each request, and closes slow clients when something runs short.

mod cost;
mod gate;
mod lease;
mod ledger;
mod rate;
mod share;
mod stored;
mod upload;
pub mod usage;

use std::sync::Arc;

use holdfast_wire::identity::{Identities, TenantLimits};

pub use self::cost::{is_listing, work_units};
pub use self::gate::{FairGate, Permit};
pub use self::lease::WorkLease;
pub use self::ledger::OverLimit;
pub use self::rate::{Bandwidth, Pacer};
pub use self::share::{Amounts, Capacity, LIGHT_UNITS_MAX, Resource, SMALL_BODY};
pub use self::stored::StoredBytes;
pub use self::upload::UploadTurns;

/// The tenant of a caller, as of one version of the identities.
#[derive(Debug)]
pub struct Tenant {
    pub name: Arc<str>,
    pub limits: TenantLimits,
}

impl Tenant {
    pub fn named(name: &str, identities: &Identities) -> Arc<Self> {
        Arc::new(Self { name: name.into(), limits: identities.tenant_limits(name) })
    }
}
