//! Converts wire records to s3s output types.

use holdfast_gateway_protocol::header::{ACK, SEQ, moment};
use holdfast_gateway_protocol::xml::writing;
use holdfast_wire::bucket::{AckMode, Bucket};
use holdfast_wire::configuration::Versioning;
use holdfast_wire::id::Seq;
use holdfast_wire::object::{ChecksumKind, Summary};
use http::{HeaderMap, HeaderValue};
use s3s::dto::{ETag, Owner, Timestamp};
use s3s::xml::{Serialize, Serializer};
use s3s::{S3Error, S3Response, S3Result};

use super::ResponseDocument;

/// Converts Unix milliseconds to a timestamp in whole seconds, so that listings and headers agree.
pub fn timestamp(unix_ms: u64) -> Timestamp {
    moment(unix_ms).into()
}

pub fn etag(text: &str) -> ETag {
    ETag::Strong(text.to_owned())
}

/// Builds an `Owner`. Access keys take the place of accounts, so the ID is also the display name.
pub fn owner(id: &str) -> Owner {
    Owner { id: Some(id.to_owned()), display_name: Some(id.to_owned()) }
}

/// Returns the version ID for a response, or `None` if versioning was never enabled on the bucket.
pub fn version_id(bucket: &Bucket, summary: &Summary) -> Option<String> {
    let shown = summary.versioned || bucket.versioning() != Versioning::Off;
    shown.then(|| summary.version().to_string())
}

/// Returns the storage class for a response; `None` means `STANDARD`. The archive classes are not shown, because
/// clients would skip such an object although it can be read at once.
pub fn storage_class(summary: &Summary) -> Option<String> {
    summary.storage_class.clone().filter(|class| !matches!(class.as_str(), "GLACIER" | "DEEP_ARCHIVE"))
}

/// Converts a count or size to the integer type that s3s uses; `None` if it does not fit.
pub fn int<N: TryFrom<u64>>(number: u64) -> Option<N> {
    N::try_from(number).ok()
}

/// Returns the value of `x-amz-checksum-type` for this kind.
pub fn kind(kind: ChecksumKind) -> &'static str {
    match kind {
        ChecksumKind::FullObject => "FULL_OBJECT",
        ChecksumKind::Composite => "COMPOSITE",
    }
}

/// Sets whichever of an output's ten checksum fields matches the algorithm of a `&Checksum`.
macro_rules! set_checksum {
    ($output:expr, $checksum:expr) => {
        if let Some(checksum) = $checksum {
            let value = Some(checksum.value.clone());
            match checksum.algorithm {
                holdfast_wire::object::ChecksumAlgorithm::Crc32 => $output.checksum_crc32 = value,
                holdfast_wire::object::ChecksumAlgorithm::Crc32c => $output.checksum_crc32c = value,
                holdfast_wire::object::ChecksumAlgorithm::Crc64Nvme => $output.checksum_crc64nvme = value,
                holdfast_wire::object::ChecksumAlgorithm::Sha1 => $output.checksum_sha1 = value,
                holdfast_wire::object::ChecksumAlgorithm::Sha256 => $output.checksum_sha256 = value,
                holdfast_wire::object::ChecksumAlgorithm::Sha512 => $output.checksum_sha512 = value,
                holdfast_wire::object::ChecksumAlgorithm::Md5 => $output.checksum_md5 = value,
                holdfast_wire::object::ChecksumAlgorithm::XxHash64 => $output.checksum_xxhash64 = value,
                holdfast_wire::object::ChecksumAlgorithm::XxHash3 => $output.checksum_xxhash3 = value,
                holdfast_wire::object::ChecksumAlgorithm::XxHash128 => $output.checksum_xxhash128 = value,
            }
        }
    };
}

/// Like [`set_checksum`], but also sets the checksum type.
macro_rules! set_checksum_and_kind {
    ($output:expr, $checksum:expr) => {
        if let Some(checksum) = $checksum {
            $crate::s3::answer::set_checksum!($output, Some(checksum));
            let kind = $crate::s3::answer::kind(checksum.kind);
            $output.checksum_type = Some(s3s::dto::ChecksumType::from_static(kind));
        }
    };
}

/// The checksums that an input carries, as algorithm and text.
macro_rules! claimed_checksums {
    ($input:expr) => {{
        use holdfast_wire::object::ChecksumAlgorithm;
        let fields = [
            (ChecksumAlgorithm::Crc32, &$input.checksum_crc32),
            (ChecksumAlgorithm::Crc32c, &$input.checksum_crc32c),
            (ChecksumAlgorithm::Crc64Nvme, &$input.checksum_crc64nvme),
            (ChecksumAlgorithm::Sha1, &$input.checksum_sha1),
            (ChecksumAlgorithm::Sha256, &$input.checksum_sha256),
            (ChecksumAlgorithm::Sha512, &$input.checksum_sha512),
            (ChecksumAlgorithm::Md5, &$input.checksum_md5),
            (ChecksumAlgorithm::XxHash64, &$input.checksum_xxhash64),
            (ChecksumAlgorithm::XxHash3, &$input.checksum_xxhash3),
            (ChecksumAlgorithm::XxHash128, &$input.checksum_xxhash128),
        ];
        fields
            .into_iter()
            .filter_map(|(algorithm, value)| Some((algorithm, value.as_deref()?)))
            .collect::<Vec<(ChecksumAlgorithm, &str)>>()
    }};
}

pub(super) use claimed_checksums;
pub(super) use set_checksum;
pub(super) use set_checksum_and_kind;

/// Serializes a listing, which contains names that the client did not send. s3s would fail the whole response if one
/// name contained a control character.
pub fn listing<T: Serialize + Default>(output: T) -> S3Result<S3Response<T>> {
    listing_with(&output)
}

/// Like [`listing`], with a document that replaces the one that s3s would write.
pub fn listing_with<T: Default>(output: &impl Serialize) -> S3Result<S3Response<T>> {
    let mut xml = Vec::with_capacity(4 << 10);
    let mut writer = Serializer::new(&mut xml);
    writer.decl().and_then(|()| output.serialize(&mut writer)).map_err(S3Error::internal_error)?;
    let mut response = S3Response::new(T::default());
    response.extensions.insert(ResponseDocument(writing::finished(&xml)));
    Ok(response)
}

/// Returns a key to echo in a response document, or `None` if XML cannot represent it. The operation has already
/// succeeded at this point, so the response must not fail.
pub fn writable(key: String) -> Option<String> {
    Some(key).filter(|key| writing::is_writable(key))
}

/// Builds the response to a write, with headers for its log position and the acknowledgement mode that was used.
pub fn written<T>(output: T, seq: Seq, ack: AckMode) -> S3Response<T> {
    let mut headers = version(seq.position());
    headers.insert(ACK, HeaderValue::from_static(ack.as_str()));
    S3Response::with_headers(output, headers)
}

/// Builds the response to a read, with a header for the sequence number that the replica had applied.
pub fn read<T>(output: T, seq: Seq) -> S3Response<T> {
    S3Response::with_headers(output, version(seq))
}

fn version(seq: Seq) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(SEQ, HeaderValue::try_from(seq.to_string()).expect("digits make a header value"));
    headers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_reports_its_log_position_without_the_era() {
        let seq = "3-14".parse::<Seq>().unwrap().in_era(holdfast_wire::replication::Era(5));
        assert_eq!(written((), seq, AckMode::Majority).headers[SEQ], "3-14");
    }

    #[test]
    fn moments_are_in_whole_seconds() {
        assert_eq!(timestamp(784_111_777_999), timestamp(784_111_777_000));
    }
}
