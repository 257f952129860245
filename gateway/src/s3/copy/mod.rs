//! CopyObject; UploadPartCopy is in `part`.
//!
//! Within a shard a copy is a change of metadata; otherwise bytes flow from a replica of the source to the leader of
//! the target, with memory for a few chunks.

pub(super) mod cross_store;
mod directives;
pub mod part;
mod source;

use holdfast_cluster::router::{RouteError, WriteResult};
use holdfast_wire::object::{Checksum, ChecksumKind, Object};
use holdfast_wire::request::{CopyObject, PutObject, RangeSpec, Refusal, Write, WriteOutcome};
use holdfast_wire::sealed::Encryption;
use s3s::dto::{CopyObjectInput, CopyObjectOutput, CopyObjectResult};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use self::directives::Directives;
use super::S3Service;
use super::answer::{etag, set_checksum_and_kind, timestamp, version_id, written};
use super::condition;
use super::encryption::{NewObjectKey, Wrapping, encryption_headers, new_object, source_customer};
use super::grants::acl_request;
use super::lifecycle::ExpiryInputs;
use super::put::{BYTES_MAX, IngestedBody, unexpected};
use super::read::as_authorized;
use super::request::{key, modes, raw_attributes, requester};
use crate::body::IntakeError;
use crate::checksum::claim::ChecksumMismatch;
use crate::checksum::{self, DEFAULT};
use crate::error::of_route;
use crate::s3s::intent::source_name;
use crate::seal;

/// How often a copy begins again because its source was replaced meanwhile.
const ATTEMPTS: usize = 5;

/// A copy's bytes are those of its source: what was computed on the way must be what is kept with the source.
fn same_bytes(source: &Object, computed: &Checksum) -> S3Result<()> {
    match source.checksum() {
        Some(kept)
            if kept.kind == ChecksumKind::FullObject
                && kept.algorithm == computed.algorithm
                && kept.value != computed.value =>
        {
            tracing::error!(algorithm = checksum::name(kept.algorithm), "a copy's bytes are not those of its source");
            Err(IntakeError::Mismatch(ChecksumMismatch::Checksum(kept.algorithm)).into())
        }
        _ => Ok(()),
    }
}

/// CopyObject
pub async fn object(s3: &S3Service, mut req: S3Request<CopyObjectInput>) -> S3Result<S3Response<CopyObjectOutput>> {
    let input = &mut req.input;
    let modes = modes(&req.headers)?;
    let key = key(std::mem::take(&mut input.key))?;
    let wanted = s3.wanted(&new_object!(input), &req.extensions)?;
    let source_customer = source_customer!(s3, req)?;
    let input = &mut req.input;
    let directives =
        Directives::new(input.metadata_directive.as_ref(), input.tagging_directive.as_ref(), raw_attributes!(input))?;
    let algorithm = match &input.checksum_algorithm {
        None => None,
        Some(name) => Some(
            checksum::by_name(name.as_str())
                .ok_or_else(|| s3_error!(InvalidRequest, "Checksum algorithm provided is unsupported."))?,
        ),
    };
    let target_condition = condition::of_write(input.if_match.as_ref(), input.if_none_match.as_ref());
    let source_condition = condition::of_read(
        input.copy_source_if_match.as_ref(),
        input.copy_source_if_none_match.as_ref(),
        input.copy_source_if_modified_since.as_ref(),
        input.copy_source_if_unmodified_since.as_ref(),
    );
    let bucket = s3.bucket(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    let from = s3.source(&source_name(&input.copy_source)?, input.expected_source_bucket_owner.as_deref()).await?;
    let said = acl_request!(object input);
    let (owner, acl) = s3.new_owner(&bucket, requester(&req.extensions).as_deref(), &said).await?;
    // An older version of itself is brought back by copying it.
    let itself = from.bucket.id == bucket.id && from.key == key && from.version.is_none();
    let mut told;
    for _ in 0..ATTEMPTS {
        let source = s3.source_record(&from, modes, &source_condition).await?;
        as_authorized(&req.extensions, &source)?;
        if source.summary.size > BYTES_MAX {
            return Err(s3_error!(
                InvalidRequest,
                "The specified copy source is larger than the maximum allowable size for a copy source: {BYTES_MAX}"
            ));
        }
        let source_key = s3.key_of(&source, source_customer.as_ref())?;
        if itself && !directives.changes(&source) && !wanted.is_said() {
            return Err(s3_error!(
                InvalidRequest,
                "This copy request is illegal because it is trying to copy an object to itself without changing the \
                 object's metadata, storage class, website redirect location or encryption attributes."
            ));
        }
        let mut attributes = directives.resolve(&source);
        attributes.acl.clone_from(&acl);
        let wrapping = s3.wrapping(&bucket, &wanted)?;
        let again = rewrapped(s3, &source, source_key.as_ref(), wrapping.as_ref())?;
        let kept = source.summary.checksum.map(|(algorithm, _)| algorithm);
        let stays = algorithm.is_none_or(|algorithm| kept == Some(algorithm));
        let expires = ExpiryInputs::of(&bucket, source.summary.size, &attributes.tags);
        let same_shard = from.remote.is_none() && s3.router.same_shard((&from.bucket, &from.key), (&bucket, &key));
        let answer = if let (true, true, Ok(seal)) = (stays, same_shard, again) {
            attributes.seal.clone_from(&seal);
            told = seal;
            let copy = CopyObject {
                bucket: bucket.id,
                key: key.clone(),
                condition: target_condition.clone(),
                from_bucket: from.bucket.id,
                from_key: from.key.clone(),
                from_version: from.version,
                from_seq: source.summary.seq,
                owner: owner.clone(),
                attributes,
            };
            match s3.router.write(&bucket, &key, modes, Write::Copy(copy)).await {
                Err(RouteError::Refused(Refusal::SourceChanged)) => continue,
                answer => answer.map_err(of_route)?,
            }
        } else {
            let algorithm = algorithm.or(kept).unwrap_or(DEFAULT);
            let read = (RangeSpec::All, source_key.as_ref());
            let Some(intake) = s3.source_body(&from, modes, &source, read, algorithm).await? else {
                continue;
            };
            let new = s3.new_key(&bucket, &wanted)?;
            let segment = new.as_ref().map(NewObjectKey::segment);
            let IngestedBody { body, received, name_by } = s3.take_in(&bucket, &key, intake, segment).await?;
            if let Err(error) = same_bytes(&source, &received.checksum) {
                if let holdfast_wire::object::NewBody::Blob { id, .. } = body {
                    s3.reclaim(&bucket, &key, id);
                }
                return Err(error);
            }
            let (etag_of_bytes, seal) = match new {
                Some(new) => (new.etag(received.etag), Some(new.seal)),
                None => (received.etag, None),
            };
            attributes.seal.clone_from(&seal);
            told = seal;
            let put = PutObject {
                bucket: bucket.id,
                key: key.clone(),
                condition: target_condition.clone(),
                owner: owner.clone(),
                attributes,
                etag: etag_of_bytes,
                checksum: Some(received.checksum),
                body: body.clone(),
            };
            s3.commit(&bucket, &key, modes, Write::Put(put), (&body, name_by)).await?
        };
        let mut response = copied(&answer, version_id(&from.bucket, &source.summary))?;
        if let (Some(expires), WriteOutcome::Stored { modified_ms, .. }) = (expires, &answer.outcome) {
            response.output.expiration = expires.told(&bucket, key.as_str(), *modified_ms);
        }
        encryption_headers!(response.output, told.as_ref(), wanted.customer());
        return Ok(response);
    }
    Err(of_route(RouteError::Refused(Refusal::SourceChanged)))
}

/// The target's seal for a copy that moves no bytes; `Err` where bytes must be encrypted or decrypted.
fn rewrapped(
    s3: &S3Service,
    source: &Object,
    key: Option<&seal::DataKey>,
    wrapping: Option<&Wrapping<'_>>,
) -> S3Result<Result<Option<Encryption>, NeedsByteCopy>> {
    match (source.detail.seal.as_ref().zip(key), wrapping) {
        (None, None) => Ok(Ok(None)),
        (Some((seal, key)), Some(wrapping)) if wrapping.is_like(&seal.by) => {
            s3.wrap(wrapping, key, seal.salt).map(|seal| Ok(Some(seal)))
        }
        _ => Ok(Err(NeedsByteCopy)),
    }
}

/// The bytes themselves change.
struct NeedsByteCopy;

fn copied(answer: &WriteResult, copy_source_version_id: Option<String>) -> S3Result<S3Response<CopyObjectOutput>> {
    let WriteOutcome::Stored { seq, etag: tag, modified_ms, checksum, version } = &answer.outcome else {
        return Err(unexpected(answer));
    };
    let mut result =
        CopyObjectResult { e_tag: Some(etag(tag)), last_modified: Some(timestamp(*modified_ms)), ..Default::default() };
    set_checksum_and_kind!(result, checksum);
    let output = CopyObjectOutput {
        copy_object_result: Some(result),
        copy_source_version_id,
        version_id: version.map(|version| version.to_string()),
        ..Default::default()
    };
    Ok(written(output, *seq, answer.ack))
}

#[cfg(test)]
mod tests;
