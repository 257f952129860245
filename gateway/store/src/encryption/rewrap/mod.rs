//! Moves the data keys of stored objects to the newest master keys, one page of a shard at a time. No object data is
//! read or written, and every page can be repeated.

mod plan;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use futures::future::join_all;
use holdfast_cluster::router::{RequestModes, RouteError, Router};
use holdfast_wire::bucket::{AckMode, Bucket};
use holdfast_wire::encryption::rewrap::{Rewrap, SealPage, SealSwap, SealedRecord};
use holdfast_wire::encryption::{Encryption, KmsChoice, MasterKeyVersion, Salt};
use holdfast_wire::request::{Refusal, Write, WriteOutcome};
use holdfast_wire::seam::Random;

pub use self::plan::KeyChange;
use crate::encryption::{DataKey, DecryptError, KeyProvider, KeyProviderError};

/// The number of data keys that are rewrapped concurrently. Each can need a request to the KMS.
const CONCURRENCY: usize = 16;

/// Why a page was not processed. Another attempt may succeed.
#[derive(Debug, thiserror::Error)]
pub enum RewrapError {
    #[error(transparent)]
    Route(#[from] RouteError),
    #[error("the KMS is unavailable: {0}")]
    Unavailable(String),
}

/// What has happened to the records of some pages.
#[derive(Debug, Default)]
pub struct RewrapTally {
    /// The rewrapped records, by their previous master key.
    pub rewrapped: BTreeMap<MasterKeyVersion, u64>,
    /// Records that had the newest key already.
    pub current: u64,
    /// Records that were changed or moved after they were listed. They need another pass.
    pub raced: u64,
    pub plain: u64,
    pub customer: u64,
    /// Each record that keeps its key, with the reason.
    pub failed: Vec<(SealedRecord, String)>,
}

impl RewrapTally {
    fn count_rewrapped(&mut self, record: &SealedRecord) {
        if let Some(master) = record.seal.by.master() {
            *self.rewrapped.entry(master).or_default() += 1;
        }
    }

    /// An unavailable KMS says nothing about the record, so it ends the page instead.
    fn fail(&mut self, record: SealedRecord, error: KeyProviderError) -> Result<(), RewrapError> {
        match error {
            KeyProviderError::Unavailable(reason) => return Err(RewrapError::Unavailable(reason)),
            error => self.failed.push((record, error.to_string())),
        }
        Ok(())
    }
}

/// The settings of a rewrap.
pub struct Rewrapper<'a> {
    pub keys: &'a dyn KeyProvider,
    pub random: &'a dyn Random,
    pub change: Option<&'a KeyChange>,
    /// Whether to do everything except store the new seals.
    pub dry_run: bool,
}

impl Rewrapper<'_> {
    /// Rewraps the records of a page that are not under their newest key.
    pub async fn page(
        &self,
        router: &Router,
        bucket: &Bucket,
        page: SealPage,
        tally: &mut RewrapTally,
    ) -> Result<(), RewrapError> {
        tally.plain += page.plain;
        tally.customer += page.customer;
        let swaps = self.prepare(page.records, tally).await?;
        let Some(first) = swaps.first().filter(|_| !self.dry_run) else {
            swaps.iter().for_each(|swap| tally.count_rewrapped(&swap.from));
            return Ok(());
        };
        let modes = RequestModes { ack: Some(AckMode::Majority), ..RequestModes::default() };
        let write = Write::Rewrap(Rewrap { bucket: bucket.id, swaps: swaps.clone() });
        let results = match router.write(bucket, &first.from.key, modes, write).await?.outcome {
            WriteOutcome::Deleted { keys, .. } if keys.len() == swaps.len() => keys,
            _ => return Err(RouteError::Unknown("a replica returned an unexpected response type".to_owned()).into()),
        };
        for (swap, result) in swaps.into_iter().zip(results) {
            match result {
                Ok(_) => tally.count_rewrapped(&swap.from),
                Err(Refusal::SourceChanged | Refusal::WrongShard) => tally.raced += 1,
                Err(refusal) => tally.failed.push((swap.from, refusal.to_string())),
            }
        }
        Ok(())
    }

    /// Computes the new seals, and counts the records that get none.
    async fn prepare(&self, records: Vec<SealedRecord>, tally: &mut RewrapTally) -> Result<Vec<SealSwap>, RewrapError> {
        let mut newest: BTreeMap<_, Result<MasterKeyVersion, KeyProviderError>> = BTreeMap::new();
        let mut work = Vec::new();
        for record in records {
            let choice = plan::choice(&record.seal.by, self.change);
            // The same name can mean a key of the ring for SSE-S3, and a key of the KMS for SSE-KMS.
            let id = choice.as_ref().map(|choice| choice.key_id.clone());
            let known = newest.get(&id).cloned();
            let target = match known {
                Some(known) => known,
                None => newest_key(self.keys, choice.as_ref(), self.random).await,
            };
            newest.insert(id, target.clone());
            match target {
                Ok(target) if plan::is_current(&record.seal.by, choice.as_ref(), &target) => tally.current += 1,
                Ok(_) => work.push(async move {
                    let result = self.reseal(&record.seal, choice.as_ref()).await;
                    (record, result)
                }),
                Err(error) => tally.fail(record, error)?,
            }
        }
        let mut swaps = Vec::new();
        while !work.is_empty() {
            let batch: Vec<_> = work.drain(..work.len().min(CONCURRENCY)).collect();
            for (from, result) in join_all(batch).await {
                match result {
                    Ok(to) => swaps.push(SealSwap { from, to }),
                    Err(error) => tally.fail(from, error)?,
                }
            }
        }
        Ok(swaps)
    }

    /// Wraps a data key again, and checks that the new seal yields the same key.
    async fn reseal(&self, seal: &Encryption, choice: Option<&KmsChoice>) -> Result<Encryption, KeyProviderError> {
        let key = self.keys.unwrap(seal).await?;
        let new = self.keys.wrap(choice, &key, seal.salt, self.random).await?;
        let proof = self.keys.unwrap(&new).await?;
        if proof.expose() == key.expose() { Ok(new) } else { Err(DecryptError.into()) }
    }
}

/// The master key that `keys` uses for new objects; `None` selects that of SSE-S3.
pub async fn newest_key(
    keys: &dyn KeyProvider,
    choice: Option<&KmsChoice>,
    random: &dyn Random,
) -> Result<MasterKeyVersion, KeyProviderError> {
    let key = DataKey::draw(random);
    let seal = keys.wrap(choice, &key, Salt::default(), random).await?;
    seal.by.master().ok_or(KeyProviderError::NoDefaultKey)
}
