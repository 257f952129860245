//! UploadPartCopy.

use holdfast_cluster::router::{RouteError, WriteResult};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::ObjectKey;
use holdfast_wire::object::{ChecksumAlgorithm, ChecksumKind, Object};
use holdfast_wire::request::{CopyPart, PutPart, RangeSpec, Refusal, Write, WriteOutcome};
use s3s::dto::{CopyPartResult, UploadPartCopyInput, UploadPartCopyOutput};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::ATTEMPTS;
use super::source::CopyOrigin;
use crate::checksum::DEFAULT;
use crate::error::of_route;
use crate::s3::S3Service;
use crate::s3::answer::{etag, set_checksum, timestamp, version_id, written};
use crate::s3::condition;
use crate::s3::encryption::{PartKey, customer, encryption_headers, source_customer};
use crate::s3::put::{BYTES_MAX, IngestedBody, unexpected};
use crate::s3::read::as_authorized;
use crate::s3::request::{key, modes, part_number, upload_id};
use crate::s3s::intent::source_name;

/// `x-amz-copy-source-range`: `bytes=first-last`, both there and in order.
pub(super) fn source_range(text: &str) -> S3Result<(u64, u64)> {
    let number = |text: &str| text.bytes().all(|b| b.is_ascii_digit()).then(|| text.parse::<u64>().ok()).flatten();
    let range = text.strip_prefix("bytes=").and_then(|range| range.split_once('-'));
    match range.and_then(|(first, last)| Some((number(first)?, number(last)?))) {
        Some((first, last)) if first <= last => Ok((first, last)),
        _ => Err(s3_error!(
            InvalidArgument,
            "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the \
             zero-based offsets of the first and last bytes to copy"
        )),
    }
}

/// UploadPartCopy
pub async fn object(
    s3: &S3Service,
    mut req: S3Request<UploadPartCopyInput>,
) -> S3Result<S3Response<UploadPartCopyOutput>> {
    let input = &mut req.input;
    let modes = modes(&req.headers)?;
    let key = key(std::mem::take(&mut input.key))?;
    let number = part_number(input.part_number)?;
    let id = upload_id(&input.upload_id)?;
    let range = input.copy_source_range.as_deref().map(source_range).transpose()?;
    let customer = customer!(s3, req)?;
    let source_customer = source_customer!(s3, req)?;
    let input = &mut req.input;
    let source_condition = condition::of_read(
        input.copy_source_if_match.as_ref(),
        input.copy_source_if_none_match.as_ref(),
        input.copy_source_if_modified_since.as_ref(),
        input.copy_source_if_unmodified_since.as_ref(),
    );
    let bucket = s3.bucket(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    let from = s3.source(&source_name(&input.copy_source)?, input.expected_source_bucket_owner.as_deref()).await?;
    let upload = s3.open_upload(&bucket, &key, id).await?;
    let algorithm = upload.checksum.map_or(DEFAULT, |(algorithm, _)| algorithm);
    for _ in 0..ATTEMPTS {
        let source = s3.source_record(&from, modes, &source_condition).await?;
        as_authorized(&req.extensions, &source)?;
        let spec = match range {
            Some((_, last)) if last >= source.summary.size => {
                let size = source.summary.size;
                return Err(s3_error!(InvalidRange, "Range specified is not valid for source object of size: {size}"));
            }
            Some((first, last)) => RangeSpec::FromTo { first, last },
            None => RangeSpec::All,
        };
        let bytes = range.map_or(source.summary.size, |(first, last)| last - first + 1);
        if bytes > BYTES_MAX {
            return Err(s3_error!(
                InvalidRequest,
                "The specified copy source is larger than the maximum allowable size for a copy source: {BYTES_MAX}"
            ));
        }
        let source_key = s3.key_of(&source, source_customer.as_ref())?;
        let plain = source_key.is_none() && upload.attributes.seal.is_none();
        if plain && whole_and_near(s3, (&from, &source), (&bucket, &key), bytes, upload.checksum.map(|(of, _)| of)) {
            let copy = CopyPart {
                bucket: bucket.id,
                key: key.clone(),
                upload: id,
                number,
                from_bucket: from.bucket.id,
                from_key: from.key.clone(),
                from_seq: source.summary.seq,
            };
            match s3.router.write(&bucket, &key, modes, Write::CopyPart(copy)).await {
                Err(RouteError::Refused(Refusal::SourceChanged)) => continue,
                answer => return part_copied(&answer.map_err(of_route)?, version_id(&from.bucket, &source.summary)),
            }
        }
        let read = (spec, source_key.as_ref());
        let Some(intake) = s3.source_body(&from, modes, &source, read, algorithm).await? else { continue };
        let part_key = s3.part_key(upload.attributes.seal.as_ref(), customer.as_ref())?;
        let segment = part_key.as_ref().map(PartKey::segment);
        let IngestedBody { body, received, name_by } = s3.take_in(&bucket, &key, intake, segment).await?;
        let part = PutPart {
            bucket: bucket.id,
            key: key.clone(),
            upload: id,
            number,
            etag: PartKey::etag(part_key.as_ref(), received.etag),
            checksum: Some(received.checksum),
            body,
            salt: part_key.map(|key| key.salt),
        };
        let answer = s3.put_part(&bucket, &key, modes, part, name_by).await?;
        let mut response = part_copied(&answer, version_id(&from.bucket, &source.summary))?;
        encryption_headers!(response.output, upload.attributes.seal.as_ref(), customer.as_ref());
        return Ok(response);
    }
    Err(of_route(RouteError::Refused(Refusal::SourceChanged)))
}

/// Whether the part is all of a source in the same shard whose entity tag and checksum can be the part's: then no bytes
/// need to move.
fn whole_and_near(
    s3: &S3Service,
    (from, source): (&CopyOrigin, &Object),
    target: (&Bucket, &ObjectKey),
    bytes: u64,
    algorithm: Option<ChecksumAlgorithm>,
) -> bool {
    let checksum = source.checksum().filter(|checksum| checksum.kind == ChecksumKind::FullObject);
    from.remote.is_none()
        && bytes == source.summary.size
        && source.detail.parts.is_empty()
        && checksum.is_some_and(|checksum| algorithm.is_none_or(|algorithm| algorithm == checksum.algorithm))
        && s3.router.same_shard((&from.bucket, &from.key), target)
}

fn part_copied(
    answer: &WriteResult,
    copy_source_version_id: Option<String>,
) -> S3Result<S3Response<UploadPartCopyOutput>> {
    let WriteOutcome::Stored { seq, etag: tag, modified_ms, checksum, .. } = &answer.outcome else {
        return Err(unexpected(answer));
    };
    let mut result =
        CopyPartResult { e_tag: Some(etag(tag)), last_modified: Some(timestamp(*modified_ms)), ..Default::default() };
    set_checksum!(result, checksum);
    let output = UploadPartCopyOutput { copy_part_result: Some(result), copy_source_version_id, ..Default::default() };
    Ok(written(output, *seq, answer.ack))
}

#[cfg(test)]
mod tests {
    use s3s::S3ErrorCode;

    use super::*;

    #[test]
    fn ranges_of_sources_are_strict() {
        assert_eq!(source_range("bytes=0-0").unwrap(), (0, 0));
        assert_eq!(source_range("bytes=5-9").unwrap(), (5, 9));
        for text in ["bytes=5-", "bytes=-5", "bytes=9-5", "0-5", "bytes=0-+5", "bytes=a-b", "bytes=0-5,7-8", "bytes=-"]
        {
            assert_eq!(source_range(text).unwrap_err().code(), &S3ErrorCode::InvalidArgument, "{text}");
        }
    }
}
