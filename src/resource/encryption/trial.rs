//! Tries the keys that the counted objects need, and the cluster secret.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::bucket::Bucket;
use holdfast_wire::encryption::MasterKeyVersion;
use holdfast_wire::encryption::rewrap::Census;
use holdfast_wire::id::BucketId;

use crate::admin::Admin;
use crate::cluster::key_check::{BucketScan, KeyCheck, describe};

/// After this many pages, a bucket is read only until each of its keys has been tried.
const PAGES: usize = 100;

#[derive(Default)]
pub struct KeyTrial {
    pub undecryptable: Vec<String>,
    pub untried: Vec<String>,
}

impl KeyTrial {
    /// Tries the buckets of `census`. For the `whole_cluster`, it adds the secrets and what other gateways have found.
    pub async fn run(admin: &Admin, buckets: &[Bucket], census: &Census, whole_cluster: bool) -> Self {
        let mut trial = Self::default();
        if let Some(check) = &admin.cluster.key_check {
            for bucket in buckets {
                let keys = census.get(&bucket.id).into_iter().flat_map(|counts| &counts.keys);
                let needed = keys.filter(|(_, held)| held.versions + held.uploads > 0).map(|(key, _)| key).collect();
                let objects = format!("objects of bucket {}", bucket.name);
                trial.try_bucket(admin, check, bucket.id, &objects, needed).await;
            }
            if whole_cluster {
                match check.try_all_secrets(&admin.cluster).await {
                    Ok(findings) => trial.undecryptable.extend(findings),
                    Err(error) => trial.untried.push(format!("the stored secrets: {error}")),
                }
            }
        } else {
            trial.untried.push("this process has no gateway; use --admin to select one".to_owned());
        }

        if whole_cluster && trial.undecryptable.is_empty() {
            for report in admin.cluster.gateway_keys().await.reports {
                let findings = report.undecryptable.iter();
                trial.undecryptable.extend(findings.map(|finding| format!("{finding} (on {})", report.gateway)));
            }
        }
        trial
    }

    async fn try_bucket(
        &mut self,
        admin: &Admin,
        check: &KeyCheck,
        bucket: BucketId,
        objects: &str,
        mut needed: BTreeSet<&MasterKeyVersion>,
    ) {
        let mut failures = BTreeMap::new();
        let mut next = (!needed.is_empty()).then(|| BucketScan::new(bucket, 0));
        let mut pages = 0;
        while let Some(scan) = next.take().filter(|_| pages < PAGES || !needed.is_empty()) {
            pages += 1;
            match check.try_page(admin.cluster.router(), &scan).await {
                Ok(page) => {
                    needed.retain(|key| !page.keys.contains_key(key));
                    failures.extend(page.keys.into_iter().filter_map(|(key, failure)| Some((key, failure?))));
                    self.untried.extend(page.is_partial.then(|| format!("{objects}: the KMS is unavailable")));
                    next = page.next.filter(|_| !page.is_partial);
                }
                Err(error) => self.untried.push(format!("{objects}: {error}")),
            }
        }
        self.undecryptable.extend(failures.iter().map(|(key, reason)| describe(objects, key, reason)));
    }
}
