//! Tries the master keys on the wrapped data keys of stored objects, a page at a time.

use std::collections::BTreeMap;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_gateway_store::encryption::KeyProviderError;
use holdfast_wire::encryption::rewrap::SealHolder;
use holdfast_wire::encryption::scan::ScanPosition;
use holdfast_wire::encryption::{Encryption, MasterKeyVersion};
use holdfast_wire::id::BucketId;

use super::KeyCheck;

/// The number of master keys that the cluster status names.
const FINDINGS_MAX: usize = 8;

/// A walk over the records of one bucket.
#[derive(Clone, Debug)]
pub struct BucketScan {
    bucket: BucketId,
    position: ScanPosition,
}

impl BucketScan {
    /// It begins with the shard that holds `point`.
    pub fn new(bucket: BucketId, point: u64) -> Self {
        Self { bucket, position: ScanPosition::new(point) }
    }
}

/// What one page has shown.
#[derive(Default)]
pub struct PageTrial {
    /// The keys that were tried, each with the reason if it has failed.
    pub keys: BTreeMap<MasterKeyVersion, Option<String>>,
    /// Whether keys were left out, because the KMS is unavailable.
    pub is_partial: bool,
    /// The number of records that the shard has read.
    pub records: u64,
    /// `None` at the end of the bucket.
    pub next: Option<BucketScan>,
}

/// A finding about the `objects` that need `key`.
pub fn describe(objects: &str, MasterKeyVersion { name, version }: &MasterKeyVersion, reason: &str) -> String {
    match version {
        Some(version) => format!("{objects} with KMS key {name} version {version} cannot be decrypted: {reason}"),
        None => format!("{objects} with ring key {name} cannot be decrypted: {reason}"),
    }
}

impl KeyCheck {
    /// Tries the page at which `scan` stands, and keeps its failures as findings. Deleted objects do not count.
    pub async fn try_page(&self, router: &Router, scan: &BucketScan) -> Result<PageTrial, RouteError> {
        let (mut page, range) = match router.seals(scan.bucket, scan.position.point, scan.position.after.clone()).await
        {
            Err(RouteError::NoSuchBucket) => return Ok(PageTrial::default()),
            read => read?,
        };
        let mut next = scan.clone();
        next.position.advance(range, page.next);
        let mut trial = PageTrial {
            records: page.records.len() as u64 + page.plain + page.customer,
            next: Some(next).filter(|next| !next.position.has_ended()),
            ..PageTrial::default()
        };

        // A KMS key costs a request, so only its oldest record is tried: newer ones may have a namesake of a lost key.
        page.records.retain(|record| !matches!(record.holder, SealHolder::Deleted(_)));
        page.records.sort_by_key(|record| {
            if let SealHolder::Version { seq, .. } = record.holder { seq.index } else { u64::MAX }
        });
        for record in page.records {
            let Some(key) = record.seal.by.master() else { continue };
            let earlier = trial.keys.get(&key);
            if earlier.is_some_and(Option::is_some) || key.version.is_some() && (earlier.is_some() || trial.is_partial)
            {
                continue;
            }
            match self.failure(&record.seal).await {
                Ok(failure) => drop(trial.keys.insert(key, failure)),
                Err(_) => trial.is_partial = true,
            }
        }

        let mut findings = self.findings.lock();
        for (key, reason) in trial.keys.iter().filter_map(|(key, failure)| Some((key, failure.clone()?))) {
            // The owner of a key may disable it for years, which is not a fault of the cluster.
            let is_disabled = reason.ends_with(KeyProviderError::DENIED_BY_POLICY);
            if !is_disabled && findings.master_keys.len() < FINDINGS_MAX && !findings.master_keys.contains_key(key) {
                findings.master_keys.insert(key.clone(), (reason, scan.clone()));
            }
        }
        Ok(trial)
    }

    /// Drops the findings whose pages no longer show them. Returns whether there were any.
    pub(super) async fn review_master_keys(&self, router: &Router) -> Result<bool, RouteError> {
        let mut has_dropped = false;
        let findings = self.findings.lock().master_keys.clone();
        for (key, (_, scan)) in findings {
            let trial = self.try_page(router, &scan).await?;
            if trial.keys.get(&key).map_or(!trial.is_partial, Option::is_none) {
                self.findings.lock().master_keys.remove(&key);
                has_dropped = true;
            }
        }
        Ok(has_dropped)
    }

    /// Why a data key cannot be unwrapped. An outage of the KMS proves nothing, and is the only error.
    async fn failure(&self, seal: &Encryption) -> Result<Option<String>, KeyProviderError> {
        let Some(keys) = &self.master_keys else {
            return Ok(Some("neither encryption-keys nor kms-url is set".to_owned()));
        };
        match keys.unwrap(seal).await {
            Ok(_) => Ok(None),
            Err(outage @ KeyProviderError::Unavailable(_)) if self.has_kms => Err(outage),
            Err(KeyProviderError::Unavailable(reason)) => Ok(Some(reason)),
            Err(KeyProviderError::Decrypt(_)) => {
                Ok(Some("they were encrypted with another key of that name".to_owned()))
            }
            Err(error) => Ok(Some(error.to_string())),
        }
    }
}
