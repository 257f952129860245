//! Imports one object. The write is conditional on what was seen locally, so a client's write is never overwritten.

use std::time::Duration;

use holdfast_gateway_store::transfer::Transfer;
use holdfast_gateway_store::{ObjectHead, ObjectStore, StoreError};
use holdfast_wire::backoff::Backoff;
use holdfast_wire::object::Summary;
use tokio_util::sync::CancellationToken;

use super::mark::{self, Relation};
use super::options::ImportOptions;
use crate::sdk::{SdkBucket, SdkSink, status};

const RETRIES: usize = 4;

const BACKOFF: Backoff = Backoff::unlimited(Duration::from_millis(250));

#[derive(Debug, PartialEq, Eq)]
pub enum ImportOutcome {
    /// This many bytes were copied.
    Copied(u64),
    /// The object was up to date.
    Same,
    /// A client has written the local object.
    Kept,
    /// The object no longer exists in the source.
    Gone,
    Interrupted,
}

/// The two sides of one bucket's import.
pub struct BucketImport<'a> {
    pub source: SdkBucket,
    pub target: SdkBucket,
    /// Whether the target bucket did not exist before.
    pub is_new: bool,
    pub options: &'a ImportOptions,
    pub stop: &'a CancellationToken,
}

/// Looks up an object; `None` if it does not exist.
pub async fn find(bucket: &SdkBucket, key: &str) -> Result<Option<ObjectHead>, StoreError> {
    match bucket.head(key, None).await {
        Err(error) if status(&error) == Some(404) => Ok(None),
        head => head.map(Some),
    }
}

impl BucketImport<'_> {
    /// Copies an object unless it is up to date.
    ///
    /// # Errors
    /// Returns a one-line reason if the object cannot be copied, or all attempts have failed.
    pub async fn object(&self, key: &str, listed: &Summary) -> Result<ImportOutcome, String> {
        let (mut delays, mut is_retry) = (BACKOFF.delays(RETRIES), false);
        loop {
            let error = match self.attempt(key, listed, is_retry).await {
                Ok(outcome) => return Ok(outcome),
                Err(StoreError::Cancelled) => return Ok(ImportOutcome::Interrupted),
                Err(StoreError::Sdk { status: Some(404), write: false, .. }) => return Ok(ImportOutcome::Gone),
                Err(error) => error,
            };
            if let StoreError::Sdk { write: true, message, .. } = &error
                && message.starts_with("KMS.NotFoundException")
            {
                return Err(format!("failed to write: {message} Create it, or select another with --kms-key OLD=NEW"));
            }
            // A write also gets a 400 if its body was damaged on the way, and a 412 if a client was faster.
            let (step, is_final) = match error {
                StoreError::Sdk { status, write: true, .. } => {
                    ("failed to write", matches!(status, Some(403 | 405 | 411 | 501)))
                }
                _ => ("failed to read", matches!(status(&error), Some(400 | 403 | 501))),
            };
            match delays.next().filter(|_| !is_final) {
                Some(delay) => tokio::time::sleep(delay).await,
                None => return Err(format!("{step}: {error}")),
            }
            is_retry = true;
        }
    }

    async fn attempt(&self, key: &str, listed: &Summary, is_retry: bool) -> Result<ImportOutcome, StoreError> {
        let compare = async {
            let local = if self.is_new && !is_retry { None } else { find(&self.target, key).await? };
            let Some(local) = local else { return Ok(None) };
            let source = self.options.kms_keys.apply(&self.source.head(key, None).await?);
            let relation = mark::relation(&source, &local, !self.options.allow_unencrypted);
            Ok::<_, StoreError>(Some((relation, local.object.summary.etag)))
        };
        let conditions = match self.stop.run_until_cancelled(compare).await.ok_or(StoreError::Cancelled)?? {
            None => (Some("*".to_owned()), None),
            // An earlier attempt has succeeded although its response was lost.
            Some((Relation::Same, _)) if is_retry => return Ok(ImportOutcome::Copied(listed.size)),
            Some((Relation::Same, _)) => return Ok(ImportOutcome::Same),
            Some((Relation::Foreign, _)) if !self.options.overwrite => return Ok(ImportOutcome::Kept),
            Some((Relation::Outdated | Relation::Foreign, etag)) => (None, Some(format!("\"{etag}\""))),
        };
        if self.options.dry_run {
            return Ok(ImportOutcome::Copied(listed.size));
        }
        let (keeps_encryption, attributes) = (!self.options.allow_unencrypted, mark::marked);
        let (kms_keys, plain) = (self.options.kms_keys.clone(), SdkSink::new(self.target.clone(), key.to_owned()));
        let sink = SdkSink { conditions, keeps_encryption, kms_keys, attributes, ..plain };
        let copied = Transfer { source: &self.source, sink: &sink, stop: self.stop }.copy(key, None, listed).await?;
        Ok(ImportOutcome::Copied(copied.size))
    }
}
