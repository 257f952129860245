//! Measures what the tenants store, for their limits and for the metrics.
//!
//! A measurement reads the usage of every bucket, so it is made only on demand: by a gateway while some tenant has a
//! limit on stored bytes, and by a voter of the root group while its metrics are being scraped.

use std::cmp::Reverse;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_gateway::admission::StoredBytes;
use holdfast_gateway::admission::usage::LABELS_MAX;
use holdfast_gateway::assembly::AssembledGateway;
use holdfast_gateway::auth::Keyring;
use holdfast_wire::id::GroupId;
use holdfast_wire::identity::Identities;
use holdfast_wire::metrics::{Labels, MetricsPage};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::admin::{Admin, AdminError};
use crate::resource::bucket::quota;
use crate::resource::tenant::usage::{Stored, stored_by_tenant};

/// The interval of the measurements for limits. A tenant can exceed its limit by what it writes in this time.
const LIMIT_INTERVAL: Duration = Duration::from_secs(10);
const METRICS_INTERVAL: Duration = Duration::from_secs(50);

/// The last measurement, as the metrics show it. Cheap to clone.
#[derive(Clone, Default)]
pub struct TenantSample(Arc<Mutex<SampleState>>);

#[derive(Default)]
struct SampleState {
    /// The largest tenants, each with its limit on stored bytes.
    largest: Vec<(String, Stored, Option<u64>)>,
    /// Whether the metrics have been scraped since the measurement.
    is_wanted: bool,
}

impl TenantSample {
    pub fn collect(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let mut state = self.0.lock();
        state.is_wanted = true;

        let samples = |value: fn(&Stored, Option<u64>) -> Option<u64>| -> Vec<(Labels, u64)> {
            let values = state.largest.iter().filter_map(|(name, stored, limit)| Some((name, value(stored, *limit)?)));
            values.map(|(name, value)| (vec![("tenant", name.clone())], value)).collect()
        };
        let help = "Bytes in the buckets of each of the 50 largest tenants, as a quota counts them.";
        page.gauge("holdfast_tenant_stored_bytes", help, samples(|stored, _| Some(stored.bytes)))?;
        let help = "Limit on the stored bytes of those tenants, if set.";
        page.gauge("holdfast_tenant_quota_bytes", help, samples(|_, limit| limit))?;
        page.gauge("holdfast_tenant_buckets", "Buckets of those tenants.", samples(|stored, _| Some(stored.buckets)))
    }
}

pub struct TenantSampler {
    admin: Admin,
    sample: TenantSample,
    /// The identities of this process's gateway, and the measurement by which it enforces their limits.
    gateway: Option<(Arc<Keyring>, Arc<StoredBytes>)>,
    metrics_due: Instant,
}

impl TenantSampler {
    pub fn new(admin: Admin, sample: TenantSample, gateway: Option<&AssembledGateway>) -> Self {
        let gateway = gateway.map(|gateway| (gateway.keyring.clone(), gateway.server.stored_bytes().clone()));
        Self { admin, sample, gateway, metrics_due: Instant::now() }
    }

    async fn measure(&mut self, exports: bool) -> Result<(), AdminError> {
        let identities = self.admin.identities().await?;
        let tenants = stored_by_tenant(&quota::usage(&self.admin, None).await?, &identities);

        if let Some((_, enforced)) = &self.gateway {
            let bytes = |name: &str| tenants.get(name).map_or(0, |stored| stored.bytes);
            enforced.replace(with_byte_limit(&identities).map(|name| (name.to_owned(), bytes(name))).collect());
        }

        if exports {
            let mut tenants = Vec::from_iter(tenants);
            tenants.sort_by_key(|(_, stored)| Reverse(stored.bytes));
            let largest = tenants.into_iter().take(LABELS_MAX).map(|(name, stored)| {
                let limit = identities.tenant_limits(&name).bytes;
                (name, stored, limit)
            });
            *self.sample.0.lock() = SampleState { largest: largest.collect(), is_wanted: false };
            self.metrics_due = Instant::now() + METRICS_INTERVAL;
        }
        Ok(())
    }
}

fn with_byte_limit(identities: &Identities) -> impl Iterator<Item = &str> {
    identities.limited_tenants().filter(|(_, limits)| limits.bytes.is_some()).map(|(name, _)| name)
}

impl Worker for TenantSampler {
    const NAME: &'static str = "tenant-storage";

    fn interval(&self) -> Option<Duration> {
        Some(LIMIT_INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let exports = self.admin.cluster.router().membership().view().local_voter(GroupId::ROOT).is_some();
        if !exports {
            *self.sample.0.lock() = SampleState::default();
        }

        let is_scraped = exports && self.sample.0.lock().is_wanted && Instant::now() >= self.metrics_due;
        // The measurement after the last limit is removed empties the gateway's table.
        let enforces = self.gateway.as_ref().is_some_and(|(keyring, enforced)| {
            !enforced.is_empty() || with_byte_limit(keyring.directory().identities()).count() > 0
        });
        if (is_scraped || enforces)
            && let Err(error) = self.measure(exports).await
        {
            tracing::debug!(%error, "failed to measure the stored bytes of tenants; the last measurement stays in force");
            activity.failed(error);
        }
        Next::Interval
    }
}
