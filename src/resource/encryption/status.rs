//! Counts records by master key, and gathers the facts for the [verdict](super::verdict).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_gateway_store::KmsKeyMap;
use holdfast_gateway_store::encryption::rewrap::newest_key;
use holdfast_gateway_store::encryption::{KeyProviderError, key_name};
use holdfast_gateway_store::local::KMS_COMMIT_TIME;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter};
use holdfast_wire::configuration::Document;
use holdfast_wire::encryption::KmsChoice;
use holdfast_wire::encryption::key_report::UNLISTED_TTL;
use holdfast_wire::encryption::rewrap::{Census, SealCounts};
use holdfast_wire::id::BucketId;
use holdfast_wire::migration::ShardBucketState;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::trial::KeyTrial;
use super::verdict::{KeyFacts, KeyVerdict};
use super::{MasterKey, provider, writers};
use crate::admin::{Admin, AdminError};

/// The master keys that stored objects need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EncryptionStatus {
    pub keys: Vec<KeyUsage>,
    pub sse_c: u64,
    pub unencrypted: u64,
    /// What could not be counted. Unless it is empty, the counts are partial and there is no verdict.
    pub unknown: Vec<String>,
    /// Which keys can be retired. It is empty unless all buckets were counted.
    pub verdicts: Vec<KeyVerdict>,
    /// The gateways whose key settings were checked.
    pub gateways: Vec<String>,
    /// The objects and stored secrets whose keys are missing or wrong.
    #[serde(default)]
    pub undecryptable: Vec<String>,
    /// Why some keys could not be tried.
    #[serde(default)]
    pub untried: Vec<String>,
}

/// The records of one bucket that need one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyUsage {
    pub key: MasterKey,
    pub bucket: String,
    /// Current and noncurrent versions.
    pub versions: u64,
    /// Objects that are kept for undelete.
    pub deleted: u64,
    /// Open multipart uploads.
    pub uploads: u64,
}

/// A validated request for the status.
pub struct StatusQuery {
    bucket: Option<BucketId>,
    buckets: Vec<Bucket>,
    /// The KMS keys to decide on besides those in use; `None` decides on no KMS key, and so does not wait.
    kms_keys: Option<BTreeSet<String>>,
}

impl StatusQuery {
    pub async fn new(admin: &Admin, bucket: Option<&str>, wait: bool, keys: &str) -> Result<Self, AdminError> {
        let bucket = match bucket {
            Some(name) => Some(admin.bucket(name).await?),
            None => None,
        };
        let mut names = BTreeSet::new();
        for id in keys.split(',').filter(|id| !id.is_empty()) {
            names.insert(key_name(id).map_err(AdminError::invalid)?.to_owned());
        }
        if wait {
            provider(admin)?;
        }

        let id = bucket.as_ref().map(|bucket| bucket.id);
        let buckets = match bucket {
            Some(bucket) => vec![bucket],
            None => default_encryption(admin).await?,
        };
        Ok(Self { bucket: id, buckets, kms_keys: wait.then_some(names) })
    }

    /// The order is what makes the verdict hold: first no gateway wraps with a key any more, then no record has it.
    pub async fn run(self, admin: &Admin) -> EncryptionStatus {
        let mut unknown = Vec::new();
        if self.bucket.is_some() {
            let census = count(admin, self.bucket, &mut unknown).await;
            return EncryptionStatus { unknown, ..self.describe(admin, census).await };
        }
        let mut gateways = writers::collect(admin, self.kms_keys.is_some()).await;
        let mut census = count(admin, None, &mut unknown).await;
        let mut undecided = Vec::new();
        let mut newest = self.newest_versions(admin, &census, &mut undecided).await;
        if let Some(keys) = admin.keys.as_ref().filter(|_| !newest.is_empty() && unknown.is_empty()) {
            // From then on, a gateway that still writes with an earlier version is listed.
            sleep(UNLISTED_TTL).await;
            gateways = writers::collect(admin, true).await;
            match writers::longest_cache(&gateways) {
                Ok(longest) => {
                    let known_for = |(name, version): (&String, &u32)| match version {
                        0 => Duration::ZERO,
                        _ => keys.known_for(name, *version),
                    };
                    let passed = newest.iter().map(known_for).min().unwrap_or_default();
                    sleep(longest.saturating_sub(passed) + KMS_COMMIT_TIME).await;
                    census = count(admin, None, &mut unknown).await;
                }
                Err(reason) => {
                    undecided.extend(std::mem::take(&mut newest).into_keys().map(|name| needed(name, reason.clone())));
                }
            }
        }
        // A default key or a migration may have been added during the wait.
        let buckets = default_encryption(admin)
            .await
            .map_err(|error| unknown.push(format!("failed to list the buckets: {error}")));
        let buckets = buckets.unwrap_or_default();
        let buckets = || self.buckets.iter().chain(&buckets);
        let migrating = buckets().filter(|it| matches!(ShardBucketState::of(it), ShardBucketState::Migrating(_)));
        let facts = KeyFacts {
            ring: &admin.ring_keys,
            newest,
            used: census.values().flat_map(|counts| counts.keys.keys().cloned()).collect(),
            defaults: buckets().filter_map(|it| Some((default_key(it)?, it.name.to_string()))).collect(),
            gateways: &gateways.reports,
            gap: writers::gap(admin, &gateways),
            migrations: migrating.map(|it| (it.name.to_string(), KmsKeyMap::of(it))).collect(),
        };
        let verdicts = if unknown.is_empty() { [facts.verdicts(), undecided].concat() } else { Vec::new() };
        let gateways = gateways.reports.iter().map(|report| report.gateway.clone()).collect();
        EncryptionStatus { unknown, verdicts, gateways, ..self.describe(admin, census).await }
    }

    /// The version of each KMS key that this process wraps with. Every gateway has it once its cache has expired.
    async fn newest_versions(
        &self,
        admin: &Admin,
        census: &Census,
        undecided: &mut Vec<KeyVerdict>,
    ) -> BTreeMap<String, u32> {
        let mut newest = BTreeMap::new();
        let (Some(mut names), Some(keys)) = (self.kms_keys.clone(), admin.keys.as_deref()) else { return newest };
        for counts in census.values() {
            names.extend(counts.keys.keys().filter(|key| key.version.is_some()).map(|key| key.name.clone()));
        }
        for name in names {
            let choice = KmsChoice { key_id: Some(name.clone()), ..KmsChoice::default() };
            match newest_key(keys, Some(&choice), &*admin.seams.random).await {
                Ok(key) => newest.extend(key.version.map(|version| (name, version))),
                Err(KeyProviderError::Disabled { .. }) => drop(newest.insert(name, 0)),
                Err(error) => undecided.push(needed(name, format!("its newest version is unknown: {error}"))),
            }
        }
        newest
    }

    async fn describe(&self, admin: &Admin, census: Census) -> EncryptionStatus {
        let names: BTreeMap<_, _> = self.buckets.iter().map(|bucket| (bucket.id, &bucket.name)).collect();
        let KeyTrial { undecryptable, untried } =
            KeyTrial::run(admin, &self.buckets, &census, self.bucket.is_none()).await;
        let mut status = EncryptionStatus { undecryptable, untried, ..EncryptionStatus::default() };
        for (id, SealCounts { keys, plain, customer }) in census {
            status.unencrypted += plain;
            status.sse_c += customer;
            let bucket = names.get(&id).map_or_else(|| format!("(bucket {id})"), |name| name.to_string());
            status.keys.extend(keys.into_iter().map(|(key, counts)| KeyUsage {
                key: key.into(),
                bucket: bucket.clone(),
                versions: counts.versions,
                deleted: counts.deleted,
                uploads: counts.uploads,
            }));
        }
        status.keys.sort_by(|a, b| (&a.key, &a.bucket).cmp(&(&b.key, &b.bucket)));
        status
    }
}

/// The verdict on a KMS key of which every version must be kept.
fn needed(name: String, reason: String) -> KeyVerdict {
    KeyVerdict { name, kms: true, needed_because: Some(reason), oldest_needed_version: None }
}

/// Counts the shards in the order of their ranges, each in one snapshot. A seal moves only within a shard.
async fn count(admin: &Admin, bucket: Option<BucketId>, unknown: &mut Vec<String>) -> Census {
    let (mut all, mut next) = (Census::new(), Some(0));
    while let Some(point) = next {
        let shard = match admin.cluster.router().census(bucket, point).await {
            Ok(shard) => shard,
            Err(error) => {
                unknown.push(format!("failed to count the shards: {error}"));
                break;
            }
        };
        match shard.result {
            Ok(census) => census.into_iter().for_each(|(id, counts)| all.entry(id).or_default().add(counts)),
            Err(error) => unknown.push(format!("failed to count shard {}: {error}", shard.group)),
        }
        next = shard.range.last.checked_add(1);
    }
    all
}

/// The name of the key that the bucket's default encryption selects.
fn default_key(bucket: &Bucket) -> Option<String> {
    let document = roxmltree::Document::parse(bucket.document(Document::Encryption)?).ok()?;
    let id = document.descendants().find(|node| node.tag_name().name() == "KMSMasterKeyID")?.text()?;
    key_name(id).ok().map(str::to_owned)
}

/// All buckets, with only their default encryption among the documents.
async fn default_encryption(admin: &Admin) -> Result<Vec<Bucket>, AdminError> {
    admin.select_buckets(BucketFilter::All, BucketDetail::Only(vec![Document::Encryption])).await
}
