//! Finds the master keys that a standby's objects need and that it cannot use.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_cluster::router::RouteError;
use holdfast_gateway_store::encryption::KeyProviderError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::encryption::Encryption;
use holdfast_wire::encryption::rewrap::SealHolder;
use holdfast_wire::placement::HashRange;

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
        Self { bucket, position: ScanPosition { point, after: Vec::new(), covered: 0 } }
    }

    pub fn has_ended(&self) -> bool {
        self.position.has_ended()
    }
}

struct ScanPosition {
    point: u64,
    after: Vec<u8>,
    /// The number of points of the hash space whose shards have been read to their end.
    covered: u128,
}

impl ScanPosition {
    fn has_ended(&self) -> bool {
        self.covered > u128::from(u64::MAX)
    }

    fn advance(&mut self, range: HashRange, next: Option<Vec<u8>>) {
        let is_shard_done = next.is_none();
        (self.point, self.after) = (range.first, next.unwrap_or_default());
        if is_shard_done {
            self.covered += u128::from(range.last.saturating_sub(range.first)) + 1;
            self.point = range.last.wrapping_add(1);
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_from_any_point_reads_every_page_of_every_shard_once() {
        let third = u64::MAX / 3;
        let shards = [(0, third), (third + 1, 2 * third), (2 * third + 1, u64::MAX)];
        for point in [0, third + 7, u64::MAX] {
            let (mut position, mut pages) = (ScanPosition { point, after: Vec::new(), covered: 0 }, Vec::new());
            while !position.has_ended() {
                let (first, last) = shards.into_iter().find(|(_, last)| position.point <= *last).unwrap();
                pages.push((first, position.after.clone()));
                position.advance(HashRange { first, last }, position.after.is_empty().then(|| vec![1]));
            }
            pages.sort();
            assert_eq!(pages, shards.map(|(first, _)| [(first, vec![]), (first, vec![1])]).concat());
        }
    }
}
