//! A client's request to a moving bucket: what its handler needs is brought first. A read that would wait long for that, or cannot have it, is
//! answered by the other store.

use std::any::Any;
use std::time::Duration;

use holdfast_wire::id::{BucketId, ObjectKey, VersionId};
use holdfast_wire::moving::{KeySelection, MigrationStage};
use holdfast_wire::seam::scheduler;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use s3s::{S3Result, dto, s3_error};
use tokio::time::timeout;

use super::fetch::CUSTOMER;
use super::key::{PendingVersion, VersionLocation};
use super::{MigratingBucket, MigrationError};
use crate::body::Intake;
use crate::call::{Call, DecisionSubject, ObjectFingerprint};
use crate::error::slow_down;
use crate::guard::copied;
use crate::header::READ;
use crate::operation::Operation;
use crate::remote::object::ObjectDescription;
use crate::remote::upload::stream_of;
use crate::s3::fork::{RemotePurpose, RemoteTarget};
use crate::s3::read::ObjectBody;
use crate::s3::request::key;

/// A reader waits for so many bytes to be stored. More are passed through, and brought beside that.
const WAIT_BYTES_MAX: u64 = 8 << 20;
/// And so long.
const WAIT: Duration = Duration::from_secs(2);
/// Keys that a gateway brings for readers at a time. The others come with the copy.
const FETCHING_MAX: usize = 32;
/// Headers that make a write depend on the current object.
const CONDITIONS: [&str; 4] = ["if-match", "if-none-match", "x-amz-if-match-last-modified-time", "x-amz-if-match-size"];

/// A request as its handler will get it.
pub struct ParsedRequest<'a> {
    /// One of s3s's inputs.
    pub input: &'a mut (dyn Any + Send),
    /// Its headers.
    pub headers: &'a mut HeaderMap,
}

impl ParsedRequest<'_> {
    /// The version id that it names.
    fn version(&mut self) -> Option<&mut String> {
        macro_rules! among {
            ($($input:ident)*) => {$(
                if self.input.is::<dto::$input>() {
                    return self.input.downcast_mut::<dto::$input>()?.version_id.as_mut();
                }
            )*};
        }
        among! {
            GetObjectInput HeadObjectInput GetObjectAttributesInput DeleteObjectInput GetObjectAclInput PutObjectAclInput
            GetObjectTaggingInput PutObjectTaggingInput DeleteObjectTaggingInput
            GetObjectRetentionInput PutObjectRetentionInput GetObjectLegalHoldInput PutObjectLegalHoldInput
        }
        None
    }
}

impl MigratingBucket {
    /// Prepares a request for its handler, or says that the other store is to answer it.
    pub async fn prepare(
        &self,
        call: &Call,
        name: &str,
        parsed: &mut ParsedRequest<'_>,
    ) -> Result<Option<RemoteTarget>, MigrationError> {
        use Operation as Op;
        if self.origin.stage != MigrationStage::Finished {
            parsed.headers.insert(READ, HeaderValue::from_static("strong"));
        }
        if name.is_empty() {
            return self.states(KeySelection::These(Vec::new())).await.map(|_| None);
        }
        let (key, id) = (key(name.to_owned())?, parsed.version().cloned());
        if let Some(there) = self.begun_there(call, &key, parsed).await? {
            return Ok(Some(there));
        }
        let headers = &*parsed.headers;
        let version = match (call.operation, id.as_deref()) {
            (
                Op::GetObject
                | Op::HeadObject
                | Op::GetObjectAttributes
                | Op::GetObjectTagging
                | Op::GetObjectRetention
                | Op::GetObjectLegalHold,
                id,
            ) => match self.find(&key, id).await? {
                VersionLocation::Here(version) => version,
                VersionLocation::There(awaited) if self.bring_for_reader(call, &awaited).await? => {
                    id.map(|_| awaited.summary().version())
                }
                VersionLocation::There(awaited) => return self.read_there(call, &awaited, id.is_some()).map(Some),
            },
            (Op::DeleteObject, Some(id)) => self.need_all(&key, id).await?,
            (
                Op::GetObjectAcl
                | Op::PutObjectAcl
                | Op::PutObjectTagging
                | Op::DeleteObjectTagging
                | Op::PutObjectRetention
                | Op::PutObjectLegalHold,
                id,
            ) => self.need(&key, id).await?,
            (Op::RenameObject, _) => {
                let source =
                    parsed.input.downcast_ref::<dto::RenameObjectInput>().map(|input| input.rename_source.clone());
                // The handler refuses what is no key.
                if let Some(source) =
                    source.and_then(|text| copied::renamed(&text, self.bucket.name.as_str())?.parse().ok())
                {
                    self.need(&source, None).await?;
                }
                self.need(&key, None).await?
            }
            (Op::PutObject, _) if headers.get(header::IF_NONE_MATCH).is_some_and(|tag| tag == "*") => {
                match self.find(&key, None).await? {
                    VersionLocation::There(awaited) if !awaited.summary().marker => {
                        return Err(s3_error!(PreconditionFailed).into());
                    }
                    VersionLocation::There(_) | VersionLocation::Here(_) => None,
                }
            }
            _ if CONDITIONS.iter().any(|name| headers.contains_key(*name)) => self.need(&key, None).await?,
            // Needs nothing, but learns here that the move was aborted.
            _ => self.state(&key).await.map(|_| None)?,
        };
        if let (Some(named), Some(version)) = (parsed.version(), version) {
            *named = version.to_string();
        }
        Ok(None)
    }

    /// Begins to bring what somebody reads; says whether it is here now.
    async fn bring_for_reader(&self, call: &Call, awaited: &PendingVersion) -> Result<bool, MigrationError> {
        if call.operation != Operation::GetObject && awaited.bytes() > 0 {
            return Ok(false);
        }
        let customer = self.customer(call).await?;
        let Some(fetching) = FetchGuard::begin(self, &awaited.history.key) else { return Ok(false) };
        let bringing = self.s3.tasks.spawn(scheduler::beside(fetching.bring(awaited.clone(), customer)));
        if awaited.bytes() > WAIT_BYTES_MAX {
            return Ok(false);
        }
        match timeout(WAIT, bringing).await {
            Ok(Ok(Ok(()))) => Ok(true),
            Ok(Ok(Err(setback @ MigrationError::Remote(_)))) if awaited.place == awaited.state.brought => Err(setback),
            // A full disk, say. The copy will report it.
            Ok(_) | Err(_) => Ok(false),
        }
    }

    /// The headers with the client's encryption key, if they came and can go on over TLS.
    pub(super) async fn customer(&self, call: &Call) -> Result<HeaderMap, MigrationError> {
        let secure = self.store().await?.is_secure() && (call.origin.secure || self.s3.config.customer_keys_over_http);
        let headers = call.head.headers.iter().filter(|(name, _)| secure && CUSTOMER.contains(&name.as_str()));
        Ok(headers.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    fn read_there(&self, call: &Call, awaited: &PendingVersion, named: bool) -> Result<RemoteTarget, MigrationError> {
        let entry = &awaited.history.versions[awaited.place as usize];
        if !entry.summary.marker
            && call
                .based_on()
                .is_some_and(|judged| judged != DecisionSubject(Some(ObjectFingerprint::Write(entry.summary.seq))))
        {
            return Err(slow_down().into());
        }
        let theirs = (self.origin.versioned && (named || !entry.summary.marker)).then(|| entry.id.clone());
        Ok(self.there(&awaited.history.key, RemotePurpose::ReadThrough { theirs, ours: entry.summary.version() }))
    }

    /// The key in the other store.
    pub(super) fn there(&self, key: &ObjectKey, purpose: RemotePurpose) -> RemoteTarget {
        RemoteTarget {
            bucket: self.bucket.clone(),
            at: self.origin.at.clone(),
            key: key.to_string(),
            delete: None,
            purpose,
            across: None,
        }
    }
}

/// The other store's answer with the version's id here. Of a whole object the last piece waits until its ETag and checksum hold.
pub fn read_through(call: &Call, mut answer: Response<s3s::Body>, ours: VersionId) -> S3Result<Response<s3s::Body>> {
    if answer.headers().contains_key("x-amz-version-id") {
        name_version(&mut answer, ours);
    }
    let described = ObjectDescription(answer.headers());
    let whole = call.operation == Operation::GetObject && answer.status() == StatusCode::OK;
    let Some(left) = described.text("content-length").and_then(|len| len.parse().ok()).filter(|_| whole) else {
        return Ok(answer);
    };
    let claim = described.claim()?;
    Ok(answer.map(|body| {
        let (bytes, _) = stream_of(Intake::of_client(body, left, claim, None));
        s3s::Body::http_body_unsync(ObjectBody { bytes, left })
    }))
}

/// Says in an answer which version it is about.
pub(super) fn name_version(answer: &mut Response<s3s::Body>, version: VersionId) {
    answer
        .headers_mut()
        .insert("x-amz-version-id", HeaderValue::try_from(version.to_string()).expect("digits make a header"));
}

/// A key that this gateway brings for a reader, until this is dropped.
struct FetchGuard {
    moving: MigratingBucket,
    key: (BucketId, ObjectKey),
}

impl FetchGuard {
    fn begin(moving: &MigratingBucket, key: &ObjectKey) -> Option<Self> {
        let (mut all, key) = (moving.s3.moves.fetching.lock(), (moving.bucket.id, key.clone()));
        (all.len() < FETCHING_MAX && all.insert(key.clone())).then(|| Self { moving: moving.clone(), key })
    }

    async fn bring(self, awaited: PendingVersion, customer: HeaderMap) -> Result<(), MigrationError> {
        self.moving.bring(&awaited.history, awaited.state, awaited.place, &customer).await
    }
}

impl Drop for FetchGuard {
    fn drop(&mut self) {
        self.moving.s3.moves.fetching.lock().remove(&self.key);
    }
}
