//! Measures what the tenants store, for their limits and for the metrics.
//!
//! A measurement reads the usage of every bucket, so it is made only on demand: by a gateway while some tenant has a
//! limit on stored bytes, and by a voter of the root group while its metrics are being scraped. It is not repeated
//! while the shards and the identities stay as they are.

use std::cmp::Reverse;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::membership::MembershipView;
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
    /// Whether this process was a voter of the root group in the last round.
    has_exported: bool,
    recent: RecentInputs,
}

/// What a measurement depends on. Every shard has a copy of every bucket, so its log also shows changes of those.
#[derive(Clone, Debug, PartialEq, Eq)]
struct MeasurementInputs {
    /// The applied index of each shard's leader.
    shards: Vec<(GroupId, u64)>,
    identities_version: u64,
}

/// The inputs of the last two measurements. One would not do, because a new bucket reaches the shards before it is listed.
#[derive(Default)]
struct RecentInputs([Option<MeasurementInputs>; 2]);

impl RecentInputs {
    fn cover(&self, inputs: Option<&MeasurementInputs>) -> bool {
        inputs.is_some() && self.0.iter().all(|recent| recent.as_ref() == inputs)
    }

    fn push(&mut self, inputs: Option<MeasurementInputs>) {
        self.0 = [self.0[1].take(), inputs];
    }
}

/// `None` unless the leader of every shard is heard.
fn applied_indexes(view: &MembershipView) -> Option<Vec<(GroupId, u64)>> {
    let now = Instant::now();
    let applied = |group: GroupId| {
        let heartbeat = view.alive(view.leader(group)?.node, now)?;
        Some((group, heartbeat.groups.iter().find(|status| status.group == group)?.applied))
    };
    view.map().shards().map(|place| applied(place.group)).collect()
}

impl TenantSampler {
    pub fn new(admin: Admin, sample: TenantSample, gateway: Option<&AssembledGateway>) -> Self {
        let gateway = gateway.map(|gateway| (gateway.keyring.clone(), gateway.server.stored_bytes().clone()));
        Self {
            admin,
            sample,
            gateway,
            metrics_due: Instant::now(),
            has_exported: false,
            recent: RecentInputs::default(),
        }
    }

    async fn measure(&mut self, exports: bool) -> Result<(), AdminError> {
        let identities = self.admin.identities().await?;
        let shards = applied_indexes(&self.admin.cluster.router().membership().view());
        let inputs = shards.map(|shards| MeasurementInputs { shards, identities_version: identities.version });
        if self.recent.cover(inputs.as_ref()) {
            return Ok(());
        }

        let tenants = stored_by_tenant(&quota::usage(&self.admin, None).await?, &identities);
        self.recent.push(inputs);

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
        if std::mem::replace(&mut self.has_exported, exports) != exports {
            self.recent = RecentInputs::default();
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_measurement_is_skipped_only_after_two_with_the_same_known_inputs() {
        let inputs = |applied: u64| MeasurementInputs { shards: vec![(GroupId(1), applied)], identities_version: 1 };
        let mut recent = RecentInputs::default();
        assert!(!recent.cover(None));

        for is_covered in [false, true] {
            recent.push(Some(inputs(7)));
            assert_eq!(recent.cover(Some(&inputs(7))), is_covered);
        }
        assert!(!recent.cover(Some(&inputs(8))));
        assert!(!recent.cover(Some(&MeasurementInputs { identities_version: 2, ..inputs(7) })));
    }
}
