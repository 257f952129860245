//! Finds the master keys that a standby's objects need and that it cannot use.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_cluster::router::RouteError;
use holdfast_gateway_store::encryption::KeyProviderError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::encryption::Encryption;
use holdfast_wire::encryption::rewrap::SealHolder;
use holdfast_wire::encryption::scan::ScanPosition;

use crate::replication::Replicator;
use crate::replication::control::{ControlError, contact, link_of};
use crate::replication::partner::unexpected_response;
use crate::replication::protocol::{KeyTrials, PartnerCall, PartnerResponse, UnusableKey};

/// A walk over one bucket's records at the standby, a page at a time.
pub(crate) struct KeyScan {
    pub bucket: Arc<Bucket>,
    position: ScanPosition,
}

impl KeyScan {
    /// It begins with the shard that holds `point`, so that scans which end early do not all see the same records.
    pub fn new(bucket: Arc<Bucket>, point: u64) -> Self {
        Self { bucket, position: ScanPosition::new(point) }
    }

    pub fn has_ended(&self) -> bool {
        self.position.has_ended()
    }
}

impl Replicator {
    /// Has the standby try the keys of the scan's next page.
    pub(crate) async fn scan_keys(&self, scan: &mut KeyScan) -> Result<Vec<UnusableKey>, ControlError> {
        let (bucket, link) = (&*scan.bucket, link_of(&scan.bucket)?);
        let call = PartnerCall::TryKeys { point: scan.position.point, after: scan.position.after.clone() };
        match contact(async { self.partner(bucket, &link.other).await?.call(call).await }).await? {
            PartnerResponse::Keys(KeyTrials { unusable, range, next }) => {
                scan.position.advance(range, next);
                Ok(unusable)
            }
            _ => Err(unexpected_response().into()),
        }
    }

    /// The standby's part. One record stands for all of the page that have the same key and version.
    pub(in crate::replication) async fn try_keys(
        &self,
        bucket: &Bucket,
        point: u64,
        after: Vec<u8>,
    ) -> Result<KeyTrials, RouteError> {
        let (page, range) = self.router().seals(bucket.id, point, after).await?;
        let mut examples = BTreeMap::new();
        for record in page.records.into_iter().filter(|record| matches!(record.holder, SealHolder::Version { .. })) {
            if let Some(master) = record.seal.by.master() {
                let key_id = record.seal.by.kms().map(|choice| choice.key_id.clone());
                examples.entry((master, key_id)).or_insert(record);
            }
        }
        let mut unusable = Vec::new();
        for ((master, _), record) in examples {
            if let Err(error) = self.try_key(&record.seal).await {
                unusable.push(UnusableKey { name: master.name, example: record.key, reason: error.to_string() });
            }
        }
        Ok(KeyTrials { unusable, range, next: page.next })
    }

    /// Unwraps a data key as a read would, and wraps it as a write with the same headers would.
    async fn try_key(&self, seal: &Encryption) -> Result<(), KeyProviderError> {
        let local = &self.stores.local;
        let missing = || KeyProviderError::Unavailable("neither kms-url nor encryption-keys is set".to_owned());
        let keys = local.keys.as_deref().ok_or_else(missing)?;
        let key = keys.unwrap(seal).await?;
        keys.wrap(seal.by.kms(), &key, seal.salt, &*local.random).await.map(drop)
    }
}
