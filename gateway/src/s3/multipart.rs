//! Multipart uploads: create, upload a part, abort.

use std::sync::Arc;

use holdfast_cluster::router::RouteError;
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_protocol::checksum;
use holdfast_gateway_protocol::checksum::claim::ChecksumClaim;
use holdfast_gateway_protocol::checksum::combine;
use holdfast_gateway_protocol::error::{not_implemented, of_route};
use holdfast_gateway_store::local::unexpected;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{ObjectKey, UploadId};
use holdfast_wire::migration::STAGING;
use holdfast_wire::object::{ChecksumAlgorithm, ChecksumKind, Upload};
use holdfast_wire::request::{ListUploads, NotRead, Write, WriteOutcome};
use s3s::dto::{
    self, AbortMultipartUploadInput, AbortMultipartUploadOutput, ChecksumType, CreateMultipartUploadInput,
    CreateMultipartUploadOutput, UploadPartInput, UploadPartOutput,
};
use s3s::{S3Error, S3Request, S3Response, S3Result, s3_error};

use super::S3Service;
use super::answer::{claimed_checksums, etag, kind, set_checksum, writable, written};
use super::encryption::{customer, encryption_headers, new_object};
use super::grants::acl_request;
use super::put::client_body;
use super::request::{key, modes, part_number, raw_attributes, requester, upload_id};
use super::upload_condition::UploadCondition;
use crate::auth::key_use::key_user;
use crate::call::{Call, Invocation};

/// The lower bits of an upload ID are random, so that no ID is ever used twice. The upper ones are the same in every
/// attempt of a client's request.
const RANDOM_BITS: u32 = 80;
/// The page size of the search for an earlier attempt's upload.
const SEARCH_PAGE: u32 = 1000;

/// Validates the checksum algorithm and type of a CreateMultipartUpload request.
fn named_checksum(
    algorithm: Option<&dto::ChecksumAlgorithm>,
    kind: Option<&ChecksumType>,
) -> S3Result<Option<(ChecksumAlgorithm, ChecksumKind)>> {
    let kind = kind.map(parse_kind).transpose()?;
    let Some(algorithm) = algorithm else {
        return match kind {
            None => Ok(None),
            Some(_) => Err(s3_error!(
                InvalidRequest,
                "The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header."
            )),
        };
    };
    let algorithm = checksum::by_name(algorithm.as_str())
        .ok_or_else(|| s3_error!(InvalidRequest, "Checksum algorithm provided is unsupported."))?;
    let kind = kind.unwrap_or_else(|| combine::default_kind(algorithm));
    if !combine::allowed(algorithm, kind) {
        let (kind, name) = (super::answer::kind(kind), checksum::name(algorithm));
        return Err(s3_error!(
            InvalidRequest,
            "The {kind} checksum type cannot be used with the {name} checksum algorithm."
        ));
    }
    Ok(Some((algorithm, kind)))
}

/// Parses the value of `x-amz-checksum-type`, which the AWS Common Runtime sends in lower case.
pub fn parse_kind(kind: &ChecksumType) -> S3Result<ChecksumKind> {
    match kind.as_str().to_ascii_uppercase().as_str() {
        ChecksumType::FULL_OBJECT => Ok(ChecksumKind::FullObject),
        ChecksumType::COMPOSITE => Ok(ChecksumKind::Composite),
        _ => Err(s3_error!(InvalidRequest, "Value for x-amz-checksum-type header is invalid.")),
    }
}

pub async fn create(
    s3: &S3Service,
    mut req: S3Request<CreateMultipartUploadInput>,
) -> S3Result<S3Response<CreateMultipartUploadOutput>> {
    let input = &mut req.input;
    let modes = modes(&req.headers)?;
    let key = key(std::mem::take(&mut input.key))?;
    let mut attributes = raw_attributes!(input).check()?;
    let wanted = s3.wanted(&new_object!(input, key), &req.extensions)?;
    let checksum = named_checksum(input.checksum_algorithm.as_ref(), input.checksum_type.as_ref())?;
    let condition = UploadCondition::of(&req.headers)?;
    let bucket = s3.bucket(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    let requester = requester(&req.extensions);
    let said = acl_request!(object input);
    let (owner, acl) = s3.new_owner(&bucket, requester.as_deref(), &said).await?;
    // With ACLs disabled, the owner field records who initiated the upload.
    let owner = if Ownership::of(&bucket).lists_count() { owner } else { requester.unwrap_or(owner) };
    attributes.acl = acl;
    let wanted = wanted.with_bucket_key(&bucket, input.bucket_key_enabled)?;
    let user = key_user(&req.extensions, bucket.name.as_str(), key.as_str());
    let seal = s3.stores.local.new_key(&bucket, wanted.borrowed(), user).await?.map(|new| new.seal);
    attributes.seal.clone_from(&seal);
    let (once, random) = (Invocation::request_id_in(&req.extensions), s3.stores.local.random.next_u128());
    let mut id = UploadId(once.map_or(random, |once| once.0 << RANDOM_BITS | random >> (u128::BITS - RANDOM_BITS)));
    if let Some(condition) = &condition {
        id = condition.mark(id);
    }
    let upload = Upload { key: key.clone(), id, initiated_ms: 0, owner, attributes, checksum };
    let answer = s3
        .router
        .write_as(once, &bucket, &key, modes, Write::CreateUpload { bucket: bucket.id, upload })
        .await
        .map_err(of_route)?;
    let WriteOutcome::Stored { seq, modified_ms, etag: ref created, .. } = answer.outcome else {
        return Err(unexpected(&answer));
    };
    if let Ok(created) = created.parse() {
        id = created;
    } else if once.is_some() {
        id = created_upload(s3, (&bucket, &key), id, modified_ms).await.map_err(of_route)?;
    }
    let mut output = CreateMultipartUploadOutput {
        bucket: Some(bucket.name.to_string()),
        key: writable(key.into()),
        upload_id: Some(condition.map_or_else(|| id.to_string(), |condition| condition.client_id(id))),
        checksum_algorithm: checksum
            .map(|(algorithm, _)| dto::ChecksumAlgorithm::from_static(checksum::name(algorithm))),
        checksum_type: checksum.map(|(_, of)| ChecksumType::from_static(kind(of))),
        ..Default::default()
    };
    encryption_headers!(output, seal.as_ref(), wanted.customer());
    output.ssekms_encryption_context = input.ssekms_encryption_context.take();
    Ok(written(output, seq, answer.ack))
}

/// The upload that a request has created at `initiated_ms`: `own`, or that of an earlier attempt. If that has ended
/// already, the client gets `own`, which names no open upload either. It may list all uploads of the key, and is needed
/// only before format 6, whose outcome names the upload.
async fn created_upload(
    s3: &S3Service,
    (bucket, key): (&Bucket, &ObjectKey),
    own: UploadId,
    initiated_ms: u64,
) -> Result<UploadId, RouteError> {
    // A cluster that 0.4.0 has not finalized still has format 5.
    holdfast_wire::needed_for_protocol!(6);

    match s3.router.list_parts(bucket, key, own, u16::MAX, 1).await {
        Err(RouteError::NotRead(NotRead::NoSuchUpload)) => {}
        open => return open.map(|_| own),
    }
    let mut after = None;
    loop {
        let list =
            ListUploads { bucket: bucket.id, prefix: key.to_string(), delimiter: None, after, limit: SEARCH_PAGE };
        let (uploads, _, more) = s3.router.list_uploads(bucket, list).await?;
        let is_earlier = |upload: &&Upload| {
            upload.key == *key && upload.initiated_ms == initiated_ms && (upload.id.0 ^ own.0) >> RANDOM_BITS == 0
        };
        match (uploads.iter().find(is_earlier), uploads.last()) {
            (Some(earlier), _) => return Ok(earlier.id),
            (None, Some(last)) if more && last.key == *key => after = Some((key.to_string(), Some(last.id))),
            (None, _) => return Ok(own),
        }
    }
}

/// Determines which checksum to compute for a part: the upload's algorithm, unless the client names one. Any algorithm
/// is accepted if the upload has none; otherwise the two must match.
pub fn claim_of_part(claim: ChecksumClaim, upload: &Upload) -> S3Result<ChecksumClaim> {
    match (claim.named(), upload.checksum) {
        (_, None) => Ok(claim),
        (None, Some((algorithm, _))) => Ok(claim.or(algorithm)),
        (Some(named), Some((algorithm, _))) if named == algorithm => Ok(claim),
        (Some(named), Some((algorithm, _))) => Err(type_mismatch(algorithm, named)),
    }
}

/// The error for a checksum whose algorithm differs from the upload's.
pub fn type_mismatch(expected: ChecksumAlgorithm, actual: ChecksumAlgorithm) -> S3Error {
    let (expected, actual) = (checksum::name(expected), checksum::name(actual));
    s3_error!(
        InvalidRequest,
        "Checksum Type mismatch occurred, expected checksum Type: {expected}, actual checksum Type: {actual}"
    )
}

pub async fn upload_part(
    s3: &S3Service,
    mut req: S3Request<UploadPartInput>,
) -> S3Result<S3Response<UploadPartOutput>> {
    let input = &mut req.input;
    let modes = modes(&req.headers)?;
    let key = key(std::mem::take(&mut input.key))?;
    let number = part_number(input.part_number)?;
    let id = upload_id(&input.upload_id)?;
    let customer = customer!(s3, req)?;
    let input = &mut req.input;
    let claim = ChecksumClaim::new(input.content_md5.as_deref(), &claimed_checksums!(input), &req.headers)?;
    let bucket = s3.bucket(&input.bucket, input.expected_bucket_owner.as_deref()).await?;

    let upload = s3.stores.local.open_upload(&bucket, &key, id).await;
    // A standby's shard accepts parts for the uploads in which replication stages objects.
    let is_of_client = upload.as_ref().is_ok_and(|upload| upload.owner != STAGING);
    if !(is_of_client && Invocation::may_repeat_upload(&req.extensions, input.content_length)) {
        s3.check_site_role(&bucket).await?;
    }

    let upload = upload?;
    let claim = claim_of_part(claim, &upload)?;
    let call = Call::of(&req.extensions).map(Arc::as_ref);
    let intake = client_body(call, input.body.take(), input.content_length, claim)?;
    let seal = upload.attributes.seal.as_ref();
    let user = key_user(&req.extensions, bucket.name.as_str(), key.as_str());
    let answer = s3.stores.local.put_part(&bucket, modes, (&upload, number), customer.as_ref(), user, intake).await?;
    let WriteOutcome::Stored { seq, etag: tag, checksum, .. } = &answer.outcome else {
        return Err(unexpected(&answer));
    };
    let mut output = UploadPartOutput { e_tag: Some(etag(tag)), ..Default::default() };
    set_checksum!(output, checksum);
    encryption_headers!(output, seal, customer.as_ref());
    Ok(written(output, *seq, answer.ack))
}

pub async fn abort(
    s3: &S3Service,
    mut req: S3Request<AbortMultipartUploadInput>,
) -> S3Result<S3Response<AbortMultipartUploadOutput>> {
    let input = &mut req.input;
    let modes = modes(&req.headers)?;
    let key = key(std::mem::take(&mut input.key))?;
    let upload = upload_id(&input.upload_id)?;
    if input.if_match_initiated_time.is_some() {
        return Err(not_implemented("The x-amz-if-match-initiated-time header"));
    }
    let bucket = s3.bucket(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    let write = Write::AbortUpload { bucket: bucket.id, key: key.clone(), upload };
    let once = Invocation::request_id_in(&req.extensions);
    let answer = s3.router.write_as(once, &bucket, &key, modes, write).await.map_err(of_route)?;
    match &answer.outcome {
        WriteOutcome::Deleted { seq, keys } => match keys.first() {
            None | Some(Ok(_)) => Ok(written(AbortMultipartUploadOutput::default(), *seq, answer.ack)),
            Some(Err(refusal)) => Err(of_route(RouteError::Refused(refusal.clone()))),
        },
        WriteOutcome::Stored { .. } | WriteOutcome::Refused(_) => Err(unexpected(&answer)),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::checksum::{full, of};

    use super::*;

    const CRC: ChecksumAlgorithm = ChecksumAlgorithm::Crc32;
    const SHA: ChecksumAlgorithm = ChecksumAlgorithm::Sha256;

    fn upload(checksum: Option<(ChecksumAlgorithm, ChecksumKind)>) -> Upload {
        Upload {
            key: "k".parse().unwrap(),
            id: UploadId(1),
            initiated_ms: 0,
            owner: String::new(),
            attributes: Default::default(),
            checksum,
        }
    }

    fn code<T>(result: S3Result<T>) -> String {
        result.err().map(|error| error.code().as_str().to_owned()).unwrap_or_default()
    }

    #[test]
    fn create_names_only_checksums_that_can_be() {
        let named = |algorithm: Option<&'static str>, kind: Option<&'static str>| {
            named_checksum(
                algorithm.map(dto::ChecksumAlgorithm::from_static).as_ref(),
                kind.map(ChecksumType::from_static).as_ref(),
            )
        };
        assert_eq!(named(None, None).unwrap(), None);
        assert_eq!(named(Some("CRC32"), None).unwrap(), Some((CRC, ChecksumKind::Composite)));
        assert_eq!(named(Some("CRC32"), Some("FULL_OBJECT")).unwrap(), Some((CRC, ChecksumKind::FullObject)));
        let nvme = Some((ChecksumAlgorithm::Crc64Nvme, ChecksumKind::FullObject));
        assert_eq!(named(Some("CRC64NVME"), None).unwrap(), nvme);
        for (algorithm, kind) in [
            (Some("CRC64NVME"), Some("COMPOSITE")),
            (Some("SHA256"), Some("FULL_OBJECT")),
            (Some("CRC16"), None),
            (None, Some("FULL_OBJECT")),
            (Some("CRC32"), Some("HALF")),
        ] {
            assert_eq!(code(named(algorithm, kind)), "InvalidRequest");
        }
    }

    #[test]
    fn a_part_may_bring_a_checksum_that_create_did_not_name() {
        let crc = full(CRC, &of(CRC, b"x")).value;
        let claim = || ChecksumClaim::new(None, &[(CRC, &crc)], &http::HeaderMap::new()).unwrap();
        assert_eq!(claim_of_part(claim(), &upload(None)).unwrap().algorithm(), CRC);
        assert_eq!(
            claim_of_part(ChecksumClaim::NONE, &upload(Some((SHA, ChecksumKind::Composite)))).unwrap().algorithm(),
            SHA
        );
        assert_eq!(code(claim_of_part(claim(), &upload(Some((SHA, ChecksumKind::Composite))))), "InvalidRequest");
    }
}
