//! Multipart uploads that began before the cutover continue on the source. The completed object is then copied as a
//! client's write, before the client gets its response.

use std::time::Duration;

use holdfast_cluster::admission::already_admitted;
use holdfast_cluster::router::RouteError;
use holdfast_wire::backoff::Backoff;
use holdfast_wire::condition::WriteCondition;
use holdfast_wire::id::{ObjectKey, UploadId};
use holdfast_wire::migration::{IngestContent, VersionRank};
use holdfast_wire::object::Object;
use holdfast_wire::request::{NotRead, Refusal, WriteOutcome};
use http::{HeaderMap, Method};
use s3s::{S3Error, S3ErrorCode};
use tokio_util::sync::CancellationToken;

use super::{MigratingBucket, MigrationError};
use crate::RemoteError;
use crate::local::LocalSink;
use crate::remote::request::{OutgoingRequest, has_dot_segments};
use crate::transfer::Transfer;

/// The client cannot repeat its request once the source has completed the upload, so the copy is retried.
const COPY_RETRIES: usize = 4;

const BACKOFF: Backoff = Backoff::unlimited(Duration::from_millis(1400));

impl MigratingBucket {
    /// Whether `id` names an upload that is open on the source. This can be the case even after the migration has
    /// finished, because MinIO does not list the uploads that began before its last restart.
    pub async fn is_source_upload(&self, key: &ObjectKey, id: &str) -> Result<bool, MigrationError> {
        if has_dot_segments(key.as_str()) {
            return Ok(false);
        }
        // The IDs of another Holdfast look like local ones. It lists all its uploads, so none outlives the migration.
        if let Ok(local) = id.parse::<UploadId>() {
            if self.is_finished() {
                return Ok(false);
            }
            match self.local.open_upload(&self.bucket, key, local).await.map_err(S3Error::from) {
                Err(error) if *error.code() == S3ErrorCode::NoSuchUpload => {}
                open => return Ok(open.map(|_| false)?),
            }
        }
        let store = match self.store().await {
            Err(RemoteError::Unknown | RemoteError::Unusable(_)) if self.is_finished() => return Ok(false),
            store => store?,
        };
        let parts = OutgoingRequest::new(Method::GET, &self.origin.at.bucket, key.as_str());
        match store.text(&parts.with("uploadId", id).with("max-parts", "1")).await {
            Err(error)
                if error.has_code(&S3ErrorCode::NoSuchUpload) || error.has_code(&S3ErrorCode::InvalidArgument) =>
            {
                Ok(false)
            }
            Err(error) if self.is_finished() && error.status().is_some() => Ok(false),
            open => Ok(open.map(|_| true)?),
        }
    }

    /// Prepares for completing an upload on the source, and rejects now what the shard would reject afterwards. Returns
    /// the number of local writes to the key so far.
    pub async fn before_completion(&self, key: &ObjectKey, condition: &WriteCondition) -> Result<u64, MigrationError> {
        let state = self.state(key).await?;
        if !state.complete {
            // The completion changes the positions of the key's versions in the source.
            self.ingest_all(&self.history(key).await?, state).await?;
        }
        let current = match self.local_record(key, None).await {
            Ok(object) => Some(object.summary),
            Err(RouteError::Absent(_) | RouteError::NotRead(NotRead::DeleteMarker { .. })) => None,
            Err(error) => return Err(error.into()),
        };
        condition.judge(current.as_ref()).map_err(|unmet| RouteError::Refused(Refusal::Condition(unmet)))?;
        Ok(state.writes)
    }

    /// Copies the object that the source has just completed. `document` and `id` are from the source's response. If
    /// this fails, the client gets an error and the report names the key.
    pub async fn after_completion(
        &self,
        key: &ObjectKey,
        (document, id): (&str, Option<&str>),
        (condition, writes): (&WriteCondition, u64),
        customer: &HeaderMap,
    ) -> Result<WriteOutcome, MigrationError> {
        let mut delays = BACKOFF.delays(COPY_RETRIES);
        let id = id.filter(|_| self.origin.versioned);
        let (history, version) = loop {
            let fetch = async {
                let history = self.history(key).await?;
                let place = history.versions.iter().position(|entry| {
                    !entry.summary.marker
                        && id.is_none_or(|id| id == entry.id)
                        && document.contains(&entry.summary.etag)
                });
                let place = place.ok_or(MigrationError::Changed)?;
                if !self.is_finished() {
                    return Ok(Completed::Fetched(
                        history.fingerprint(),
                        Box::new(self.fetch(&history, place, customer).await?),
                    ));
                }
                // Shards no longer ingest versions, so this is an ordinary write.
                let sink = LocalSink { condition: condition.clone(), ..self.sink(key, customer)? };
                let source = self.source(key, customer).await?;
                let transfer = Transfer { source: &source, sink: &sink, stop: &CancellationToken::new() };
                Ok(Completed::Written(transfer.copy(key.as_str(), id, &history.versions[place].summary).await?.stored))
            };
            // The source has completed the upload, so the disks cannot refuse it any more.
            match (already_admitted(fetch).await, delays.next()) {
                (Ok(Completed::Written(outcome)), _) => return Ok(outcome),
                (Ok(Completed::Fetched(history, version)), _) => break (history, version),
                (Err(MigrationError::Remote(_) | MigrationError::Local(_) | MigrationError::Corrupt), Some(delay)) => {
                    tokio::time::sleep(delay).await;
                }
                (Err(error), _) => return Err(error),
            }
        };
        let rank = VersionRank::Newest { condition: condition.clone(), writes };
        already_admitted(self.commit(key, history, rank, Some(*version))).await
    }
}

enum Completed {
    /// The fingerprint of the key's history, and the version to ingest.
    Fetched(u64, Box<(Object, IngestContent)>),
    Written(WriteOutcome),
}
