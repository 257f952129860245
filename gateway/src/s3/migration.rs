//! Prepares a request to a migrating bucket for its ordinary handler, by ingesting the versions that it depends on. A
//! read that would wait long for that is proxied to the source instead.

use std::sync::Arc;

use holdfast_gateway_protocol::body::Intake;
use holdfast_gateway_protocol::checksum::claim::ChecksumClaim;
use holdfast_gateway_protocol::error::slow_down;
use holdfast_gateway_protocol::header::READ;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::query;
use holdfast_gateway_store::migration::{MigratingBucket, MigrationError, PendingVersion, VersionLocation};
use holdfast_gateway_store::remote::description::ObjectDescription;
use holdfast_gateway_store::remote::upload::verified_stream;
use holdfast_gateway_store::{Location, attributed, verify};
use holdfast_wire::id::{ObjectKey, VersionId};
use holdfast_wire::migration::KeySelection;
use holdfast_wire::request::WriteOutcome;
use holdfast_wire::seam::scheduler;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use s3s::{S3Result, s3_error};

use super::input::{ClientBody, RoutedInput, RoutedRequest};
use super::proxy::{CrossStoreCopy, RemotePurpose, RemoteTarget};
use super::read::ObjectBody;
use super::request::key;
use super::{S3Service, condition, upload_condition};
use crate::call::{Call, DecisionSubject, ObjectFingerprint};
use crate::guard::copied;

/// The headers that make a write depend on the current object.
const CONDITIONS: [&str; 4] = ["if-match", "if-none-match", "x-amz-if-match-last-modified-time", "x-amz-if-match-size"];

fn source_target(migrating: &MigratingBucket, key: &ObjectKey, purpose: RemotePurpose) -> RemoteTarget {
    let (bucket, at) = (migrating.bucket.clone(), migrating.origin.at.clone());
    RemoteTarget { bucket, at, key: key.to_string(), delete: None, purpose, copy: None }
}

impl S3Service {
    /// Returns a target if the source has to execute the request.
    pub(super) async fn prepare(
        &self,
        migrating: &MigratingBucket,
        call: &Call,
        name: &str,
        request: &mut RoutedRequest<'_>,
    ) -> Result<Option<RemoteTarget>, MigrationError> {
        use Operation as Op;
        if !migrating.is_finished() {
            request.headers.insert(READ, HeaderValue::from_static("strong"));
        }
        if name.is_empty() {
            migrating.states(KeySelection::These(Vec::new())).await?;
            if let RoutedInput::DeleteMany(input) = &request.input {
                let current = input.delete.objects.iter().filter(|object| object.version_id.is_none());
                migrating.preserve(current.filter_map(|object| object.key.parse().ok()).collect()).await?;
            }
            return Ok(None);
        }
        let (key, id) = (key(name.to_owned())?, request.version().cloned());
        let upload = query::pairs(call.head.uri.query().unwrap_or_default()).find(|pair| pair.name == "uploadId");
        if let Some(upload) = upload
            && migrating.is_source_upload(&key, upload_condition::stored_id(&upload.value)).await?
        {
            let purpose = match &request.input {
                RoutedInput::Complete(input) => {
                    RemotePurpose::Complete(condition::of_write(input.if_match.as_ref(), input.if_none_match.as_ref()))
                }
                _ => RemotePurpose::Plain,
            };
            // A part is copied from what clients see locally, which the source may not have.
            let copy = CrossStoreCopy::of(&mut request.input)?;
            return Ok(Some(RemoteTarget { copy, ..source_target(migrating, &key, purpose) }));
        }
        let headers = &*request.headers;
        let is_conditional = match &request.input {
            // Its condition may be that of the upload's start, which is in no header.
            RoutedInput::Complete(input) => input.if_match.is_some() || input.if_none_match.is_some(),
            _ => CONDITIONS.iter().any(|name| headers.contains_key(*name)),
        };
        let version = match (call.operation, id.as_deref()) {
            (
                Op::GetObject
                | Op::HeadObject
                | Op::GetObjectAttributes
                | Op::GetObjectTagging
                | Op::GetObjectRetention
                | Op::GetObjectLegalHold,
                id,
            ) => match migrating.find(&key, id).await? {
                VersionLocation::Local(version) => version,
                VersionLocation::Pending(pending) => {
                    let needs_data = call.operation == Op::GetObject || pending.bytes() == 0;
                    if !needs_data
                        || !migrating.ingest_for_reader(&pending, self.customer_headers(migrating, call).await?).await?
                    {
                        return read_source(migrating, call, &pending, id.is_some()).map(Some);
                    }
                    id.map(|_| pending.summary().version())
                }
            },
            (Op::DeleteObject, Some(id)) => migrating.require_all(&key, id).await?,
            (
                Op::GetObjectAcl
                | Op::PutObjectAcl
                | Op::PutObjectTagging
                | Op::DeleteObjectTagging
                | Op::PutObjectRetention
                | Op::PutObjectLegalHold,
                id,
            ) => migrating.require(&key, id).await?,
            (Op::RenameObject, _) => {
                // The handler rejects an invalid source.
                if let RoutedInput::Rename(input) = &request.input
                    && let Some(source) = copied::renamed(&input.rename_source, migrating.bucket.name.as_str())
                    && let Ok(source) = source.parse()
                {
                    migrating.require(&source, None).await?;
                }
                migrating.require(&key, None).await?
            }
            (Op::PutObject, _) if headers.get(header::IF_NONE_MATCH).is_some_and(|tag| tag == "*") => {
                match migrating.find(&key, None).await? {
                    VersionLocation::Pending(pending) if !pending.summary().marker => {
                        return Err(s3_error!(PreconditionFailed).into());
                    }
                    VersionLocation::Pending(_) | VersionLocation::Local(_) => None,
                }
            }
            _ if is_conditional => migrating.require(&key, None).await?,
            (operation, _) => {
                // This also detects that the migration was aborted.
                let state = migrating.state(&key).await?;
                let replaces = matches!(
                    operation,
                    Op::PutObject | Op::CopyObject | Op::CompleteMultipartUpload | Op::DeleteObject
                );
                if replaces && !state.complete && !state.null_dropped {
                    migrating.preserve(vec![key]).await?;
                }
                None
            }
        };
        if let (Some(named), Some(version)) = (request.version(), version) {
            *named = version.to_string();
        }
        Ok(None)
    }

    /// Returns the request's SSE-C headers if they have arrived securely and can be passed on securely.
    async fn customer_headers(&self, migrating: &MigratingBucket, call: &Call) -> Result<HeaderMap, MigrationError> {
        match call.origin.secure || self.config.customer_keys_over_http {
            true => migrating.customer_headers(&call.head.headers).await,
            false => Ok(HeaderMap::new()),
        }
    }

    /// Checks `kms:Decrypt` for a version that the source serves, whose response headers are `described`.
    pub(super) fn authorize_source_read(
        &self,
        call: &Call,
        target: &RemoteTarget,
        described: &HeaderMap,
    ) -> S3Result<()> {
        let Location::Migrating(origin) = Location::of(&target.bucket) else { return Err(slow_down()) };
        self.stores.migrating(target.bucket.clone(), origin).authorize_read(call, &key(target.key.clone())?, described)
    }

    /// Completes an upload on the source, and copies the object.
    pub(super) async fn complete_on_source(
        self,
        call: Arc<Call>,
        target: RemoteTarget,
    ) -> S3Result<Response<s3s::Body>> {
        let (tasks, actor) = (self.tasks().clone(), call.actor());
        let work = async move {
            let (Location::Migrating(origin), RemotePurpose::Complete(condition)) =
                (Location::of(&target.bucket), &target.purpose)
            else {
                return Err(slow_down());
            };
            let (migrating, key) = (self.stores.migrating(target.bucket.clone(), origin), key(target.key.clone())?);
            let writes = migrating.before_completion(&key, condition).await?;
            let customer = self.customer_headers(&migrating, &call).await?;
            let mut response = self.forward(&call, &target, ClientBody::default()).await?;
            let id = ObjectDescription(response.headers()).text("x-amz-version-id");
            let document = String::from_utf8_lossy(&response.body().bytes().unwrap_or_default()).into_owned();
            let outcome =
                migrating.after_completion(&key, (&document, id.as_deref()), (condition, writes), &customer).await?;
            if let WriteOutcome::Stored { version: Some(version), .. } = outcome {
                set_version(&mut response, version);
            }
            Ok(response)
        };
        // Run in a separate task, so that a client disconnect cannot cancel the work halfway.
        tasks.spawn(scheduler::beside(attributed(actor, Box::pin(work)))).await.map_err(|_| slow_down())?
    }
}

fn read_source(
    migrating: &MigratingBucket,
    call: &Call,
    pending: &PendingVersion,
    named: bool,
) -> Result<RemoteTarget, MigrationError> {
    let summary = pending.summary();
    let authorized = Some(ObjectFingerprint::Write(summary.seq));
    if !summary.marker && call.based_on().is_some_and(|DecisionSubject(object, _)| object != authorized) {
        return Err(slow_down().into());
    }
    let source_id = (migrating.origin.versioned && (named || !summary.marker)).then(|| pending.source_id().to_owned());
    Ok(source_target(
        migrating,
        &pending.history.key,
        RemotePurpose::ReadThrough { source_id, local_id: summary.version() },
    ))
}

/// Gives the source's response the local version ID. The last chunk of a whole object is held back until it is
/// verified.
pub fn read_through(
    call: &Call,
    mut response: Response<s3s::Body>,
    local_id: VersionId,
) -> S3Result<Response<s3s::Body>> {
    if response.headers().contains_key("x-amz-version-id") {
        set_version(&mut response, local_id);
    }
    if call.operation != Operation::GetObject || response.status() != StatusCode::OK {
        return Ok(response);
    }
    let head = ObjectDescription(response.headers()).head("", None)?;
    let (left, claim) = (head.object.summary.size, verify::claim(&head, None).unwrap_or(ChecksumClaim::NONE));
    Ok(response.map(|body| {
        let (bytes, _) = verified_stream(Intake::of_client(body, left, claim, None));
        s3s::Body::http_body_unsync(ObjectBody { bytes, left })
    }))
}

fn set_version(response: &mut Response<s3s::Body>, version: VersionId) {
    let value = HeaderValue::try_from(version.to_string()).expect("digits make a header");
    response.headers_mut().insert("x-amz-version-id", value);
}
