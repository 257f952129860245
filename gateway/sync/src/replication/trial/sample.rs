//! Reads a part of one version at both sites, and compares.

use std::time::Duration;

use bytes::Bytes;
use futures::future::ready;
use futures::{StreamExt, TryStreamExt, stream};
use holdfast_cluster::router::RouteError;
use holdfast_gateway_store::local::KeyUser;
use holdfast_gateway_store::{ByteRange, encryption};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::encryption::{SealedBy, spans, stored_range};
use holdfast_wire::error::CallError;
use holdfast_wire::replication::ListedRecord;
use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::xxh3_64;

use crate::replication::control::{ControlError, contact, link_of};
use crate::replication::partner::unexpected_response;
use crate::replication::protocol::{PartnerCall, PartnerResponse, SAMPLE_BYTES, SampleFingerprint, SampleRange};
use crate::replication::{PartnerRefusal, ReplicationError, Replicator};

/// How long a difference waits for the changes that may explain it.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of comparing one version. Each text completes a sentence about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SampleOutcome {
    Equal {
        bytes: u64,
    },
    /// A client has changed or removed it meanwhile.
    Changed,
    /// The standby's copy is missing, different or unreadable.
    Faulty(String),
    /// The standby can read it, but there is nothing to compare it with.
    Uncompared(String),
}

#[derive(Debug, thiserror::Error)]
pub(in crate::replication) enum SampleError {
    #[error(transparent)]
    Route(#[from] RouteError),
    #[error(transparent)]
    Data(#[from] CallError),
    #[error("its data key cannot be decrypted: {0}")]
    Key(String),
}

/// What one site has read: nothing if it lacks the version, or the reason for a failure.
type Reading = Result<Option<SampleFingerprint>, String>;

impl Replicator {
    /// Compares a random part of a version with the standby's. An error is not about this version.
    pub(crate) async fn compare_sample(
        &self,
        bucket: &Bucket,
        record: &ListedRecord,
    ) -> Result<SampleOutcome, ControlError> {
        let first = self.seams.random.next_u64() % (record.summary.size.saturating_sub(SAMPLE_BYTES) + 1);
        let range = SampleRange { key: record.key.clone(), seq: record.summary.seq, first };
        let before = self.read_here(bucket, &range).await;
        let outcome = judge(&before, &self.read_there(bucket, &range).await?);
        if matches!(outcome, SampleOutcome::Equal { .. } | SampleOutcome::Changed) {
            return Ok(outcome);
        }
        if timeout(SETTLE_TIMEOUT, self.until_sent(bucket)).await.is_err() {
            return Ok(SampleOutcome::Faulty("differs at the standby, and the backlog is not being sent".to_owned()));
        }
        let theirs = self.read_there(bucket, &range).await?;
        let ours = self.read_here(bucket, &range).await;
        let has_changed = matches!((&before, &ours), (Ok(before), Ok(ours)) if before != ours);
        Ok(if has_changed { SampleOutcome::Changed } else { judge(&ours, &theirs) })
    }

    async fn read_here(&self, bucket: &Bucket, range: &SampleRange) -> Reading {
        Box::pin(self.read_sample(bucket, range, false)).await.map_err(|error| error.to_string())
    }

    async fn read_there(&self, bucket: &Bucket, range: &SampleRange) -> Result<Reading, ControlError> {
        let link = link_of(bucket)?;
        contact(async {
            match self.partner(bucket, &link.other).await?.call(PartnerCall::ReadSample(range.clone())).await {
                Ok(PartnerResponse::Sample(fingerprint)) => Ok(Ok(fingerprint)),
                Ok(_) => Err(unexpected_response()),
                Err(ReplicationError::Partner(PartnerRefusal::Other(reason))) => Ok(Err(reason)),
                Err(error) => Err(error),
            }
        })
        .await
    }

    /// Waits until the sender has passed every change that was made before the call.
    async fn until_sent(&self, bucket: &Bucket) {
        let mut earlier = None;
        loop {
            if let Some(now) = self.router().replication_backlog(bucket).await
                && now.has_passed(earlier.get_or_insert_with(|| now.clone()))
            {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Reads a sample from the disks; `None` if there is no such version. Only a client can decrypt an SSE-C version.
    pub(in crate::replication) async fn read_sample(
        &self,
        bucket: &Bucket,
        SampleRange { key, seq, first }: &SampleRange,
        decrypts: bool,
    ) -> Result<Option<SampleFingerprint>, SampleError> {
        let Some(object) = self.fetch_version(bucket, key, *seq, None).await?.map(|it| it.object) else {
            return Ok(None);
        };
        let first = object.summary.size.min(*first);
        let plain = (first, SAMPLE_BYTES.min(object.summary.size - first));
        let (first, len) = stored_range(&object, plain);
        let Some(data) = self.read_stored(bucket, key, *seq, ByteRange { first, len }).await? else { return Ok(None) };
        let stored = Bytes::from(data.try_collect::<Vec<Bytes>>().await?.concat());
        let fingerprint = SampleFingerprint { record: object.digest(), data: xxh3_64(&stored), len: plain.1 };
        if decrypts && object.detail.seal.as_ref().is_some_and(|seal| seal.by != SealedBy::Customer) {
            let data_key = self.stores.local.key_of(&object, None, KeyUser::Cluster).await;
            let data_key =
                data_key.map_err(|it| SampleError::Key(it.message().unwrap_or(it.code().as_str()).into()))?;
            if let Some(data_key) = data_key {
                let plaintext = encryption::open(&data_key, spans(&object, plain), stream::iter([Ok(stored)]).boxed());
                plaintext.try_for_each(|_| ready(Ok(()))).await?;
            }
        }
        Ok(Some(fingerprint))
    }
}

fn judge(ours: &Reading, theirs: &Reading) -> SampleOutcome {
    let faulty = |what: &str| SampleOutcome::Faulty(what.to_owned());
    match (ours, theirs) {
        (Ok(None), _) => SampleOutcome::Changed,
        (_, Err(reason)) => faulty(&format!("cannot be read at the standby: {reason}")),
        (_, Ok(None)) => faulty("is missing at the standby"),
        (Err(reason), Ok(Some(_))) => SampleOutcome::Uncompared(format!("cannot be read at this site: {reason}")),
        (Ok(Some(ours)), Ok(Some(theirs))) if ours.record != theirs.record => {
            faulty("has different metadata, tags or locks at the standby")
        }
        (Ok(Some(ours)), Ok(Some(theirs))) if ours != theirs => faulty("has different data at the standby"),
        (Ok(Some(ours)), Ok(Some(_))) => SampleOutcome::Equal { bytes: ours.len },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_equal_readings_are_a_success() {
        let read = |record, data| Ok(Some(SampleFingerprint { record, data, len: 9 }));
        let failed = || Err("bad block".to_owned());
        for (ours, theirs, expected) in [
            (read(1, 2), read(1, 2), "Equal { bytes: 9 }"),
            (read(1, 2), read(1, 3), "Faulty(\"has different data"),
            (read(1, 2), read(4, 2), "Faulty(\"has different metadata"),
            (read(1, 2), Ok(None), "Faulty(\"is missing"),
            (read(1, 2), failed(), "Faulty(\"cannot be read at the standby: bad block"),
            (failed(), failed(), "Faulty(\"cannot be read at the standby"),
            (failed(), read(1, 2), "Uncompared"),
            (Ok(None), read(1, 2), "Changed"),
        ] {
            let outcome = format!("{:?}", judge(&ours, &theirs));
            assert!(outcome.starts_with(expected), "{ours:?} and {theirs:?} are {outcome}");
        }
    }
}
