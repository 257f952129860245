//! Fetching one version: its record, and its bytes, verified and on disk. Large ones come part by part into a hidden upload, so that after a stop
//! only missing parts are fetched.

use holdfast_cluster::router::RequestModes;
use holdfast_wire::id::{ObjectKey, UploadId};
use holdfast_wire::moving::{IngestContent, STAGING};
use holdfast_wire::object::{Attributes, Checksum, ChecksumKind, NewBody, Object, ObjectPart, Part, Summary, Upload};
use holdfast_wire::request::{PutPart, Write};
use http::{HeaderMap, HeaderValue, Method, header};
use s3s::{S3Error, S3ErrorCode};
use xxhash_rust::xxh3::xxh3_128;

use super::{MigratingBucket, MigrationError};
use crate::body::Intake;
use crate::checksum::claim::ChecksumClaim;
use crate::checksum::{DEFAULT, combine};
use crate::error::slow_down;
use crate::remote::RemoteError;
use crate::remote::download::{self, ResponseRange};
use crate::remote::history::KeyHistory;
use crate::remote::object::ObjectDescription;
use crate::remote::request::{OutgoingRequest, leads_out};
use crate::remote::store::RemoteRequestError;
use crate::s3::complete::all_parts;
use crate::s3::encryption::{NewObjectKey, PartKey, RequestedEncryption};
use crate::s3::put::{BYTES_MAX, IngestedBody};
use crate::seal::{CustomerKey, SegmentKey};

/// The headers that carry a customer's key.
pub const CUSTOMER: [&str; 3] = [
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
];
/// Bytes of a part, where the other store does not tell its own.
const PART: u64 = 64 << 20;

/// A version whose head has been read.
struct VersionFetch<'a> {
    key: &'a ObjectKey,
    get: &'a OutgoingRequest,
    described: ObjectDescription<'a>,
    summary: &'a Summary,
    wanted: &'a RequestedEncryption,
}

impl MigratingBucket {
    /// The request for a version in the other store.
    pub(super) fn get_there(&self, history: &KeyHistory, place: usize) -> Result<OutgoingRequest, MigrationError> {
        if leads_out(history.key.as_str()) {
            return Err(MigrationError::LeadsOut);
        }
        let get = OutgoingRequest::new(Method::GET, &self.origin.at.bucket, history.key.as_str());
        Ok(if self.origin.versioned { get.with("versionId", &history.versions[place].id) } else { get })
    }

    /// The version at `place`; `customer`: the headers with a client's key for it.
    pub(super) async fn fetch(
        &self,
        history: &KeyHistory,
        place: usize,
        customer: &HeaderMap,
    ) -> Result<(Object, IngestContent), MigrationError> {
        let summary = Summary { owner: self.bucket.owner.clone(), ..history.versions[place].summary.clone() };
        let (mut object, content) = match summary.marker {
            true => (Object { summary, ..Object::default() }, IngestContent::Body(NewBody::Inline(Default::default()))),
            false => {
                let get = OutgoingRequest { headers: customer.clone(), ..self.get_there(history, place)? };
                self.fetch_object(&history.key, get, summary).await?
            }
        };
        object.detail.noncurrent_ms = history.versions[..place].last().map(|newer| newer.summary.modified_ms);
        Ok((object, content))
    }

    async fn fetch_object(
        &self,
        key: &ObjectKey,
        get: OutgoingRequest,
        mut summary: Summary,
    ) -> Result<(Object, IngestContent), MigrationError> {
        let store = self.store().await?;
        let in_parts = summary.size > BYTES_MAX || summary.size > 0 && summary.etag.contains('-');
        let mut first = OutgoingRequest { method: if in_parts { Method::HEAD } else { Method::GET }, ..get.clone() };
        first.headers.insert("x-amz-checksum-mode", HeaderValue::from_static("ENABLED"));
        let tags = store.tags(&get).await?;
        let answer = store.read(&first).await?;
        let (span, headers) = (ResponseRange::of(&answer.head, false)?, answer.head.headers.clone());
        let described = ObjectDescription(&headers);
        let [algorithm, secret, md5] = CUSTOMER.map(|name| get.headers.get(name).and_then(|value| value.to_str().ok()));
        let wanted = match CustomerKey::of_headers(algorithm, secret, md5).map_err(S3Error::from)? {
            // Only if the store has used it: a reader must not be able to lock others out.
            Some(customer) if headers.contains_key(CUSTOMER[0]) => RequestedEncryption::Customer(Box::new(customer)),
            _ if described.is_encrypted() => RequestedEncryption::Cluster,
            _ => RequestedEncryption::AsBucketSays,
        };
        if span.len != summary.size || described.etag() != summary.etag {
            return Err(MigrationError::Changed);
        }
        let mut detail = described.detail()?;
        if self.bucket.configuration.lock.is_some() {
            store.shows_locks(&get, detail.lock).await?;
        }
        let (content, checksum) = if in_parts {
            drop(answer);
            match self.stage(&VersionFetch { key, get: &get, described, summary: &summary, wanted: &wanted }).await {
                // Whoever fetches the same has ended it.
                Err(MigrationError::Here(error)) if *error.code() == S3ErrorCode::NoSuchUpload => {
                    return Err(slow_down().into());
                }
                staged => {
                    let (id, parts, checksum) = staged?;
                    detail.parts = parts;
                    (IngestContent::Parts(id), checksum)
                }
            }
        } else {
            let new = self.s3.new_key(&self.bucket, &wanted)?;
            let intake =
                Intake::of_client(download::stream(store, get, answer, span), span.len, described.claim()?, None);
            let taken = self.take_in(key, intake, new.as_ref().map(NewObjectKey::segment)).await?;
            detail.seal = new.map(|new| new.seal);
            (IngestContent::Body(taken.body), Some(taken.received.checksum))
        };
        summary.checksum = checksum.as_ref().map(|checksum| (checksum.algorithm, checksum.kind));
        (detail.tags, detail.checksum) = (tags, checksum.map(|checksum| checksum.value));
        Ok((Object { summary, detail }, content))
    }

    /// What is wrong with the bytes is the other store's doing, not a client's.
    async fn take_in(
        &self,
        key: &ObjectKey,
        intake: Intake,
        seal: Option<SegmentKey>,
    ) -> Result<IngestedBody, MigrationError> {
        self.s3.take_in(&self.bucket, key, intake, seal).await.map_err(|error| match error.code() {
            S3ErrorCode::BadDigest => damaged(),
            S3ErrorCode::IncompleteBody => broken(),
            _ => error.into(),
        })
    }

    /// The upload, its parts as they were verified, and the checksum of the whole.
    async fn stage(
        &self,
        fetching: &VersionFetch<'_>,
    ) -> Result<(UploadId, Vec<ObjectPart>, Option<Checksum>), MigrationError> {
        let VersionFetch { key, get, described, summary, wanted } = *fetching;
        let (s3, bucket, modes) = (&self.s3, &*self.bucket, RequestModes::default());
        let theirs = self.part_sizes(fetching).await?;
        let each = PART.max(summary.size.div_ceil(10_000));
        let sizes = theirs
            .clone()
            .unwrap_or_else(|| (0..summary.size.div_ceil(each)).map(|at| each.min(summary.size - at * each)).collect());
        let told = described.checksum().filter(|told| theirs.is_some() || told.kind == ChecksumKind::FullObject);
        let (algorithm, kind) =
            told.as_ref().map_or((DEFAULT, ChecksumKind::FullObject), |told| (told.algorithm, told.kind));

        // The same for all who fetch this version.
        let name = format!("{} {} {} {sizes:?} {key}", self.origin.id, summary.seq, summary.etag);
        let id = UploadId(xxh3_128(name.as_bytes()));
        let attributes = Attributes { seal: s3.new_key(bucket, wanted)?.map(|new| new.seal), ..Attributes::default() };
        let upload =
            Upload { key: key.clone(), id, initiated_ms: 0, owner: STAGING.to_owned(), attributes, checksum: None };
        s3.router.write(bucket, key, modes, Write::CreateUpload { bucket: bucket.id, upload }).await?;
        let (upload, staged) = all_parts(&s3.router, bucket, key, id).await?;

        let mut span = ResponseRange { first: 0, len: 0 };
        for (number, len) in (1..).zip(sizes) {
            span = ResponseRange { first: span.first + span.len, len };
            if staged.binary_search_by_key(&number, |part| part.number).is_ok() {
                continue;
            }
            let bytes = download::part(self.store().await?, get.clone(), described.0[header::ETAG].clone(), span).await;
            let intake = Intake::of_client(bytes.map_err(|_| broken())?, len, ChecksumClaim::NONE.or(algorithm), None);
            let seal = s3.part_key(upload.attributes.seal.as_ref(), wanted.customer())?;
            let IngestedBody { body, received, name_by } =
                self.take_in(key, intake, seal.as_ref().map(PartKey::segment)).await?;
            let (etag, checksum, salt) =
                (PartKey::etag(seal.as_ref(), received.etag), Some(received.checksum), seal.map(|seal| seal.salt));
            let part = PutPart { bucket: bucket.id, key: key.clone(), upload: id, number, etag, checksum, body, salt };
            s3.put_part(bucket, key, modes, part, name_by).await?;
        }

        let (_, parts) = all_parts(&s3.router, bucket, key, id).await?;
        let etag = combine::etag(parts.iter().map(|part| part.etag.as_str()));
        let checksum = combine::whole(algorithm, kind, parts.iter().map(|part| (part.size, part.checksum.as_ref())));
        // Some stores leave the number of parts out.
        let differs = told.zip(checksum.as_ref()).is_some_and(|(told, ours)| !ours.value.starts_with(&told.value));
        if differs || theirs.is_some() && described.has_md5() && etag != Some(summary.etag.to_lowercase()) {
            s3.router
                .write(bucket, key, modes, Write::AbortUpload { bucket: bucket.id, key: key.clone(), upload: id })
                .await?;
            return Err(damaged());
        }
        let verified = |Part { number, size, checksum, salt, .. }| ObjectPart { number, size, checksum, salt };
        Ok((id, parts.into_iter().map(verified).collect(), checksum))
    }

    /// Bytes of each part, if the other store tells them.
    async fn part_sizes(&self, fetching: &VersionFetch<'_>) -> Result<Option<Vec<u64>>, MigrationError> {
        let (store, mut sizes) = (self.store().await?, Vec::new());
        for number in 1..=fetching.described.parts().unwrap_or(0) {
            let head = OutgoingRequest { method: Method::HEAD, ..fetching.get.clone() }
                .with("partNumber", &number.to_string());
            match store.read(&head).await {
                Ok(answer) => sizes.push(
                    ObjectDescription(&answer.head.headers)
                        .text("content-length")
                        .and_then(|len| len.parse().ok())
                        .unwrap_or(0),
                ),
                Err(RemoteRequestError::Said(_)) => return Ok(None),
                Err(RemoteRequestError::Trouble(trouble)) => return Err(trouble.into()),
            }
        }
        let fit = sizes.iter().all(|size| (1..=BYTES_MAX).contains(size))
            && sizes.iter().sum::<u64>() == fetching.summary.size;
        Ok(fit.then_some(sizes))
    }
}

fn damaged() -> MigrationError {
    RemoteError::nonsense("bytes that do not match their ETag or checksum").into()
}

fn broken() -> MigrationError {
    RemoteError::Broken("an object ended early".to_owned()).into()
}
