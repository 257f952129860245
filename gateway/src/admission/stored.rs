//! The last measurement of what the tenants with a limit on stored bytes have stored.

use std::collections::BTreeMap;

use arc_swap::ArcSwap;

/// The bytes by tenant. It is empty while no tenant has such a limit.
#[derive(Debug, Default)]
pub struct StoredBytes(ArcSwap<BTreeMap<String, u64>>);

impl StoredBytes {
    pub fn replace(&self, measured: BTreeMap<String, u64>) {
        self.0.store(measured.into());
    }

    pub fn is_empty(&self) -> bool {
        self.0.load().is_empty()
    }

    pub fn of(&self, tenant: &str) -> Option<u64> {
        self.0.load().get(tenant).copied()
    }
}
