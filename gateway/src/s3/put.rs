//! PutObject.

use std::sync::Arc;

use holdfast_gateway_protocol::body::{Intake, IntakeError};
use holdfast_gateway_protocol::checksum::claim::ChecksumClaim;
use holdfast_gateway_store::BYTES_MAX;
use holdfast_gateway_store::local::{NewObject, unexpected};
use holdfast_wire::request::WriteOutcome;
use s3s::dto::{PutObjectInput, PutObjectOutput, StreamingBlob};
use s3s::stream::ByteStream;
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::answer::{claimed_checksums, etag, set_checksum_and_kind, written};
use super::encryption::{encryption_headers, new_object};
use super::grants::acl_request;
use super::lifecycle::ExpiryInputs;
use super::request::{key, modes, raw_attributes, requester};
use super::{S3Service, condition};
use crate::auth::key_use::key_user;
use crate::call::{Call, Invocation};

/// A request extension: the content length is only an upper limit.
#[derive(Clone, Copy)]
pub struct MayBeShorter;

pub async fn object(s3: &S3Service, req: &mut S3Request<PutObjectInput>) -> S3Result<S3Response<PutObjectOutput>> {
    let input = &mut req.input;
    let modes = modes(&req.headers)?;
    let key = key(std::mem::take(&mut input.key))?;
    if input.write_offset_bytes.is_some() {
        return Err(s3_error!(NotImplemented, "Appending to objects is not implemented. Upload the whole object."));
    }
    let mut attributes = raw_attributes!(input).check()?;
    let wanted = s3.wanted(&new_object!(input, key), &req.extensions)?;
    let condition = condition::of_write(input.if_match.as_ref(), input.if_none_match.as_ref());
    let bucket = s3.bucket(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    if !Invocation::may_repeat_upload(&req.extensions, input.content_length) {
        s3.check_site_role(&bucket).await?;
    }
    let said = acl_request!(object input);
    let (owner, acl) = s3.new_owner(&bucket, requester(&req.extensions).as_deref(), &said).await?;
    attributes.acl = acl;

    let claim = ChecksumClaim::new(input.content_md5.as_deref(), &claimed_checksums!(input), &req.headers)?;
    let call = Call::of(&req.extensions).map(Arc::as_ref);
    let mut intake = client_body(call, input.body.take(), input.content_length, claim)?;
    intake.may_be_shorter = req.extensions.get::<MayBeShorter>().is_some();
    let expires = ExpiryInputs::of(&bucket, intake.len, &attributes.tags);
    let new = NewObject { key: &key, condition, owner, attributes };
    let wanted = wanted.with_bucket_key(&bucket, input.bucket_key_enabled)?;
    let user = key_user(&req.extensions, bucket.name.as_str(), key.as_str());
    let (answer, seal) = s3.stores.local.put(&bucket, modes, new, wanted.borrowed(), user, intake).await?;
    let WriteOutcome::Stored { seq, etag: tag, modified_ms, checksum, version } = answer.outcome else {
        return Err(unexpected(&answer));
    };
    let mut output = PutObjectOutput {
        e_tag: Some(etag(&tag)),
        version_id: version.map(|version| version.to_string()),
        expiration: expires.and_then(|expires| expires.told(&bucket, key.as_str(), modified_ms)),
        ..Default::default()
    };
    set_checksum_and_kind!(output, &checksum);
    encryption_headers!(output, seal.as_ref(), wanted.customer());
    output.ssekms_encryption_context = input.ssekms_encryption_context.take();
    Ok(written(output, seq, answer.ack))
}

/// A client's body of known length. If `call` holds the payload, `body` is only its placeholder.
pub fn client_body(
    call: Option<&Call>,
    body: Option<StreamingBlob>,
    content_length: Option<i64>,
    claim: ChecksumClaim,
) -> S3Result<Intake> {
    let payload = call.and_then(Call::take_payload);
    let content_length = match &payload {
        Some(payload) => payload.content_length(content_length)?,
        None => content_length,
    };

    let body = body.unwrap_or_else(|| StreamingBlob::from_bytes(bytes::Bytes::new()));
    let len = match content_length {
        Some(len) => u64::try_from(len).map_err(|_| s3_error!(InvalidArgument, "Content-Length cannot be negative"))?,
        None => match body.remaining_length().exact() {
            Some(len) => len as u64,
            None => return Err(s3_error!(MissingContentLength)),
        },
    };
    if len > BYTES_MAX {
        return Err(IntakeError::TooLarge.into());
    }

    Ok(match payload {
        Some(payload) => payload.into_intake(len, claim),
        None => Intake::of_client(body, len, claim, None),
    })
}
