//! The provisioner of `ObjectBucketClaim`s (`objectbucket.io/v1alpha1`), which `holdfast claims` runs.
//!
//! ```text
//! watch ─▶ backlog ─▶ provisioner:  observe ─▶ goal, plan ─▶ execute one step ─┐
//!                                      ▲                                       │
//!                                      └───────────────────────────────────────┘
//! ```
//! Watches only say which claim to look at. Every step is one change, decided from fresh reads of Kubernetes and of the
//! root group, so the process has no state that a crash could lose.
//!
//! Read `claim`, `class` and `record` first, then the pure core: `goal`, `plan`, `access` and `backlog`. Tenants can edit
//! their claims, so whatever decides about access or deletion is in the *record*, the cluster-scoped `ObjectBucket`.

mod access;
mod backlog;
mod claim;
mod class;
mod execute;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod goal;
mod json;
mod kubernetes;
mod manifest;
pub mod metrics;
mod observe;
mod plan;
mod problem;
mod provisioner;
mod quota;
mod record;
#[cfg(test)]
mod tests;
mod watch;

use std::sync::Arc;

use holdfast_cluster::worker::Workers;
use holdfast_wire::metrics::MetricsRegistry;
use holdfast_wire::seam::Seams;
use parking_lot::Mutex;
use tokio::sync::Notify;

pub use self::access::is_claim_user;
use self::backlog::Backlog;
use self::claim::Claim;
use self::class::Class;
pub use self::kubernetes::{Kubernetes, KubernetesError};
use self::provisioner::Provisioner;
use self::record::Record;
use self::watch::Watcher;
use crate::admin::Admin;
use crate::config::ClaimsConfig;
use crate::tls::{Sources, TlsError};

/// What the watchers and the provisioner share.
pub struct Claims {
    config: ClaimsConfig,
    kubernetes: Kubernetes,
    backlog: Mutex<Backlog>,
    /// Wakes the provisioner after a watcher has changed the backlog.
    changed: Notify,
}

impl Claims {
    /// Loads the CA of the Kubernetes API, and adds the metrics of claims to `registry`.
    pub fn new(
        config: &ClaimsConfig,
        seams: &Seams,
        sources: Sources,
        registry: &mut MetricsRegistry,
    ) -> Result<Arc<Self>, TlsError> {
        let claims = Arc::new(Self {
            config: config.clone(),
            kubernetes: Kubernetes::new(&config.kubernetes_url, &config.service_account, seams, sources)?,
            backlog: Mutex::new(Backlog::new(config)),
            changed: Notify::new(),
        });
        let counted = claims.clone();
        registry.register(move |page| metrics::collect(page, &counted.backlog.lock().counts()));
        Ok(claims)
    }

    pub fn start(self: &Arc<Self>, admin: &Admin, workers: &Workers) {
        workers.spawn(Watcher::<Class>::new(self.clone()));
        workers.spawn(Watcher::<Record>::new(self.clone()));
        workers.spawn(Watcher::<Claim>::new(self.clone()));
        workers.spawn(Provisioner::new(self.clone(), admin.clone()));
    }

    /// Returns a callback that explains why the process is not ready, while a new claim would go unnoticed.
    pub fn waiting(self: &Arc<Self>) -> Box<dyn Fn() -> Option<String> + Send + Sync> {
        let claims = self.clone();
        Box::new(move || claims.backlog.lock().waiting())
    }
}
