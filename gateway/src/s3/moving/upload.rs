//! Uploads that were begun while the bucket was elsewhere end there. The result is then written here as a client's, before Complete is answered.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_wire::condition::WriteCondition;
use holdfast_wire::id::ObjectKey;
use holdfast_wire::moving::{MigrationStage, VersionRank};
use holdfast_wire::request::{NotRead, Refusal, WriteOutcome};
use http::{Method, Response};
use s3s::S3ErrorCode;
use s3s::dto::CompleteMultipartUploadInput;

use super::request::{ParsedRequest, name_version};
use super::{MigratingBucket, MigrationError};
use crate::call::Call;
use crate::guard::query;
use crate::remote::object::ObjectDescription;
use crate::remote::request::{OutgoingRequest, leads_out};
use crate::remote::store::RemoteRequestError;
use crate::remote::upload::ClientBody;
use crate::s3::condition;
use crate::s3::copy::cross_store::CrossStoreCopy;
use crate::s3::fork::{RemotePurpose, RemoteTarget};

/// Seconds before each further attempt to fetch a completed upload.
const FETCH_RETRY_DELAYS_S: [u64; 3] = [1, 4, 16];

impl MigratingBucket {
    /// Where a request goes that names an upload of the other store.
    pub(super) async fn begun_there(
        &self,
        call: &Call,
        key: &ObjectKey,
        parsed: &mut ParsedRequest<'_>,
    ) -> Result<Option<RemoteTarget>, MigrationError> {
        let id = query::pairs(call.head.uri.query().unwrap_or_default()).find(|pair| pair.name == "uploadId");
        let Some(id) = id
            .map(|pair| pair.value)
            .filter(|_| self.origin.stage != MigrationStage::Finished && !leads_out(key.as_str()))
        else {
            return Ok(None);
        };
        // Those of another Holdfast look like ours.
        if let Ok(ours) = id.parse() {
            match self.s3.open_upload(&self.bucket, key, ours).await {
                Err(error) if *error.code() == S3ErrorCode::NoSuchUpload => {}
                open => return Ok(open.map(|_| None)?),
            }
        }
        let parts = OutgoingRequest::new(Method::GET, &self.origin.at.bucket, key.as_str())
            .with("uploadId", &id)
            .with("max-parts", "1");
        match self.store().await?.text(&parts).await {
            Err(RemoteRequestError::Said(error))
                if matches!(error.code(), S3ErrorCode::NoSuchUpload | S3ErrorCode::InvalidArgument) =>
            {
                return Ok(None);
            }
            open => drop(open?),
        }
        let purpose = match parsed.input.downcast_ref::<CompleteMultipartUploadInput>() {
            Some(input) => {
                RemotePurpose::Complete(condition::of_write(input.if_match.as_ref(), input.if_none_match.as_ref()))
            }
            None => RemotePurpose::Plain,
        };
        // The source of a part is what clients see here, which the other store may not have.
        Ok(Some(RemoteTarget { across: CrossStoreCopy::of(parsed.input)?, ..self.there(key, purpose) }))
    }

    /// Completes it there, and writes the object here. If that breaks off in between, the client gets an error and the report names the key.
    pub async fn complete(
        self,
        call: Arc<Call>,
        there: RemoteTarget,
        condition: WriteCondition,
    ) -> Result<Response<s3s::Body>, MigrationError> {
        let key = crate::s3::request::key(there.key.clone())?;
        let state = self.state(&key).await?;
        // Afterwards the places of its versions there are others.
        self.bring_all(&self.history(&key).await?, state).await?;
        self.judge(&key, &condition).await?;
        let mut answer =
            self.s3.carried_out(&call, &there, ClientBody { body: None, len: None, trailers: None }).await?;
        let id = ObjectDescription(answer.headers()).text("x-amz-version-id").filter(|_| self.origin.versioned);
        let document = String::from_utf8_lossy(&answer.body().bytes().unwrap_or_default()).into_owned();
        let fetch = || async {
            let history = self.history(&key).await?;
            let place = history.versions.iter().position(|entry| {
                !entry.summary.marker
                    && id.as_ref().is_none_or(|id| *id == entry.id)
                    && document.contains(&entry.summary.etag)
            });
            let version =
                self.fetch(&history, place.ok_or(MigrationError::Changed)?, &self.customer(&call).await?).await?;
            Ok::<_, MigrationError>((history.fingerprint(), version))
        };
        // The client cannot repeat its request: the upload is gone there.
        let mut fetched = fetch().await;
        for pause in FETCH_RETRY_DELAYS_S {
            if matches!(fetched, Err(MigrationError::Remote(_) | MigrationError::Here(_))) {
                tokio::time::sleep(Duration::from_secs(pause)).await;
                fetched = fetch().await;
            }
        }
        let ((history, version), rank) = (fetched?, VersionRank::Newest { condition, writes: state.writes });
        let outcome = self.commit(&key, history, rank, Some(version)).await?;
        if let WriteOutcome::Stored { version: Some(version), .. } = outcome {
            name_version(&mut answer, version);
        }
        Ok(answer)
    }

    /// Refuses what the shard would, while the upload is still open.
    async fn judge(&self, key: &ObjectKey, condition: &WriteCondition) -> Result<(), RouteError> {
        let current = match self.record_here(key, None).await {
            Ok(object) => Some(object.summary),
            Err(RouteError::Absent(_) | RouteError::NotRead(NotRead::DeleteMarker { .. })) => None,
            Err(error) => return Err(error),
        };
        condition.judge(current.as_ref()).map_err(|unmet| RouteError::Refused(Refusal::Condition(unmet)))
    }
}
