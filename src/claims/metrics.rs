//! Metrics of the provisioner. No label names a claim or a namespace.

use std::fmt;

use holdfast_wire::metrics::{MetricsPage, unlabeled};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClaimCounts {
    pub is_watching: bool,
    pub pending: u64,
    pub bound: u64,
    pub failed: u64,
    pub deleting: u64,
    pub errors: u64,
    pub orphaned_keys: u64,
}

pub fn collect(page: &mut MetricsPage<'_>, counts: &ClaimCounts) -> fmt::Result {
    let ClaimCounts { is_watching, pending, bound, failed, deleting, errors, orphaned_keys } = *counts;
    let states = [("pending", pending), ("bound", bound), ("failed", failed), ("deleting", deleting)];
    let states = states.map(|(state, count)| (vec![("state", state.to_owned())], count));
    page.gauge("holdfast_claims", "Bucket claims of this provisioner, as last seen.", states)?;
    let watching = unlabeled(u64::from(is_watching));
    page.gauge("holdfast_claims_watching", "1 while the watches of the Kubernetes API work.", watching)?;
    let help = "Access keys of claims that do not exist in this Kubernetes cluster.";
    page.gauge("holdfast_claims_orphaned_keys", help, unlabeled(orphaned_keys))?;
    let help = "Attempts to serve a claim that ended with an error of Kubernetes or Holdfast.";
    page.counter("holdfast_claims_errors_total", help, unlabeled(errors))
}
