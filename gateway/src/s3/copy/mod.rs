//! CopyObject. UploadPartCopy is in [`part`].
//!
//! Within a shard, a copy changes only metadata. Otherwise the data is streamed through the gateway.

pub(super) mod directives;
pub mod part;
mod repeat;
pub(super) mod source;

use holdfast_cluster::router::{RouteError, WriteResult};
use holdfast_gateway_protocol::checksum;
use holdfast_gateway_protocol::error::of_route;
use holdfast_gateway_store::local::{KeyUser, NewObject, Wrapping, unexpected};
use holdfast_gateway_store::{BYTES_MAX, encryption};
use holdfast_wire::encryption::Encryption;
use holdfast_wire::object::Object;
use holdfast_wire::request::{CopyObject, Refusal, Write, WriteOutcome};
use s3s::dto::{CopyObjectInput, CopyObjectOutput, CopyObjectResult};
use s3s::{S3Error, S3Request, S3Response, S3Result, s3_error};

use self::directives::Directives;
use self::source::{ATTEMPTS, CopySource, check_authorized};
use super::answer::{etag, set_checksum_and_kind, timestamp, written};
use super::encryption::{encryption_headers, new_object, source_customer};
use super::grants::acl_request;
use super::lifecycle::ExpiryInputs;
use super::request::{key, modes, raw_attributes, requester};
use super::{S3Service, condition};
use crate::auth::key_use::key_user;
use crate::call::{Invocation, source_name};

pub async fn object(s3: &S3Service, mut req: S3Request<CopyObjectInput>) -> S3Result<S3Response<CopyObjectOutput>> {
    let input = &mut req.input;
    let modes = modes(&req.headers)?;
    let key = key(std::mem::take(&mut input.key))?;
    let wanted = s3.wanted(&new_object!(input, key), &req.extensions)?;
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
    let wanted = wanted.with_bucket_key(&bucket, input.bucket_key_enabled)?;
    let (name, expected_owner) = (source_name(&input.copy_source)?, input.expected_source_bucket_owner.as_deref());
    let reader = key_user(&req.extensions, &name.bucket, &name.key);
    let writer = key_user(&req.extensions, bucket.name.as_str(), key.as_str());
    let said = acl_request!(object input);
    let (once, context) = (Invocation::request_id_in(&req.extensions), &input.ssekms_encryption_context);
    let copying = async {
        let from = CopySource::open(s3, &name, expected_owner, modes, source_customer.as_ref(), reader).await?;
        let (owner, acl) = s3.new_owner(&bucket, requester(&req.extensions).as_deref(), &said).await?;
        // Copying an older version of an object onto its key restores it.
        let itself = from.bucket.id == bucket.id && from.key == key && from.id.is_none();
        for _ in 0..ATTEMPTS {
            let applied;
            let head = from.head(&source_condition).await?;
            let source = &head.object;
            check_authorized(s3, &req.extensions, source).await?;
            if source.summary.size > BYTES_MAX {
                return Err(s3_error!(
                    InvalidRequest,
                    "The specified copy source is larger than the maximum allowable size for a copy source: {BYTES_MAX}"
                ));
            }
            let source_key = s3.stores.local.key_of(source, source_customer.as_ref(), reader).await?;
            let wrapping = Wrapping::of(&bucket, wanted.borrowed())?;
            // A copy in place is the usual way to apply a bucket's KMS key to an existing object.
            let encrypts = wanted.is_explicit() || matches!(wrapping, Some(Wrapping::Kms(_)));
            if itself && !directives.changes(source) && !encrypts {
                return Err(s3_error!(
                    InvalidRequest,
                    "This copy request is illegal because it is trying to copy an object to itself without changing the \
                 object's metadata, storage class, website redirect location or encryption attributes."
                ));
            }
            let mut attributes = directives.resolve(source);
            attributes.acl.clone_from(&acl);
            let again = rewrapped(s3, source, source_key.as_ref(), wrapping.as_ref(), writer).await?;
            let kept = source.summary.checksum.map(|(algorithm, _)| algorithm);
            let stays = algorithm.is_none_or(|algorithm| kept == Some(algorithm));
            let expires = ExpiryInputs::of(&bucket, source.summary.size, &attributes.tags);
            let same_shard = from.is_local && s3.router.same_shard((&from.bucket, &from.key), (&bucket, &key));
            let answer = if let (true, true, Ok(seal)) = (stays, same_shard, again) {
                attributes.seal.clone_from(&seal);
                applied = seal;
                let copy = CopyObject {
                    bucket: bucket.id,
                    key: key.clone(),
                    condition: target_condition.clone(),
                    from_bucket: from.bucket.id,
                    from_key: from.key.clone(),
                    from_version: from.version(&head),
                    from_seq: source.summary.seq,
                    owner: owner.clone(),
                    attributes,
                };
                match s3.router.write_as(once, &bucket, &key, modes, Write::Copy(copy)).await {
                    Err(RouteError::Refused(Refusal::SourceChanged)) => continue,
                    answer => answer.map_err(of_route)?,
                }
            } else {
                let new =
                    NewObject { key: &key, condition: target_condition.clone(), owner: owner.clone(), attributes };
                let transfer = Box::pin(async {
                    let Some(body) = from.read(&head, head.whole(), algorithm.or(kept)).await? else { return Ok(None) };
                    let stored = s3.stores.local.put(&bucket, modes, new, wanted.borrowed(), writer, body).await?;
                    Ok::<_, S3Error>(Some(stored))
                });
                let stored = s3.stores.local.with_room(&bucket, &key, source.summary.size, transfer).await?;
                let Some((answer, seal)) = stored else { continue };
                applied = seal;
                answer
            };
            let mut response = copied(&answer, repeat::source_version(&answer, &from, source))?;
            if let (Some(expires), WriteOutcome::Stored { modified_ms, .. }) = (expires, &answer.outcome) {
                response.output.expiration = expires.told(&bucket, key.as_str(), *modified_ms);
            }
            return Ok((response, applied));
        }
        Err(of_route(RouteError::Refused(Refusal::SourceChanged)))
    };
    let (mut response, seal) = match copying.await {
        Ok(copied) => copied,
        Err(error) => {
            let answer = Box::pin(repeat::first_outcome(s3, &req.extensions, (&bucket, &key), modes, error)).await?;
            // This authorizes the use of the target's key again.
            let new = s3.stores.local.new_key(&bucket, wanted.borrowed(), writer).await?;
            (copied(&answer, name.version.clone())?, new.map(|new| new.seal))
        }
    };
    encryption_headers!(response.output, seal.as_ref(), wanted.customer());
    response.output.ssekms_encryption_context.clone_from(context);
    Ok(response)
}

/// Returns the target's wrapped key for a copy that moves no data.
async fn rewrapped(
    s3: &S3Service,
    source: &Object,
    key: Option<&encryption::DataKey>,
    wrapping: Option<&Wrapping<'_>>,
    writer: KeyUser<'_>,
) -> S3Result<Result<Option<Encryption>, NeedsByteCopy>> {
    match (source.detail.seal.as_ref().zip(key), wrapping) {
        (None, None) => Ok(Ok(None)),
        (Some((seal, key)), Some(wrapping)) if wrapping.is_like(&seal.by) => {
            s3.stores.local.wrap(wrapping, key, seal.salt, writer).await.map(|seal| Ok(Some(seal)))
        }
        _ => Ok(Err(NeedsByteCopy)),
    }
}

/// The data has to be encrypted or decrypted.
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
