//! Parses the parts of a request that s3s leaves untyped: names, modes, tags and attributes.

use std::str::FromStr;
use std::sync::Arc;

use holdfast_cluster::router::{RequestModes, RouteError};
use holdfast_gateway_iam::policy::principal::ACCOUNT;
use holdfast_gateway_protocol::document::lock::RawLock;
use holdfast_gateway_protocol::document::tags;
use holdfast_gateway_protocol::document_limits::METADATA_BYTES;
use holdfast_gateway_protocol::error::{BadArgument, of_route};
use holdfast_gateway_protocol::header::{ACK, READ, SEQ};
use holdfast_gateway_store::{IMPORT_MARKS, SOURCE_MARK, STORAGE_CLASSES};
use holdfast_wire::bucket::{AckMode, Bucket, BucketState, ReadMode};
use holdfast_wire::id::{BucketName, ObjectKey, ObjectKeyError, ParseVersionIdError, Seq, UploadId, VersionId};
use holdfast_wire::object::{Attributes, SystemHeaders};
use http::HeaderMap;
use s3s::dto::{self, StorageClass};
use s3s::{S3Error, S3Result, s3_error};

use super::{S3Service, upload_condition};
use crate::call::{Call, CallerIdentity};

/// Parses the acknowledgement mode, read mode and sequence number from the request headers.
pub fn modes(headers: &HeaderMap) -> S3Result<RequestModes> {
    fn parsed<T>(
        headers: &HeaderMap,
        name: &'static str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> S3Result<Option<T>> {
        let Some(value) = headers.get(name) else { return Ok(None) };
        match value.to_str().ok().and_then(parse) {
            Some(value) => Ok(Some(value)),
            None => Err(s3_error!(InvalidArgument, "Invalid value for the {name} header")),
        }
    }
    Ok(RequestModes {
        ack: parsed(headers, ACK, AckMode::parse)?,
        read: parsed(headers, READ, ReadMode::parse)?,
        seq: parsed(headers, SEQ, |text| Seq::from_str(text).ok())?,
    })
}

pub fn key(text: String) -> S3Result<ObjectKey> {
    ObjectKey::try_from(text).map_err(|error| match error {
        ObjectKeyError::Empty => s3_error!(InvalidRequest, "An object key must not be empty"),
        ObjectKeyError::TooLong => s3_error!(KeyTooLongError),
    })
}

/// Parses an upload ID. A malformed ID is reported as `NoSuchUpload`.
pub fn upload_id(text: &str) -> S3Result<UploadId> {
    upload_condition::stored_id(text).parse().map_err(|_| s3_error!(NoSuchUpload))
}

pub fn part_number(number: i32) -> S3Result<u16> {
    match u16::try_from(number) {
        Ok(number @ 1..=10_000) => Ok(number),
        _ => Err(s3_error!(InvalidArgument, "Part number must be an integer between 1 and 10000, inclusive")),
    }
}

/// The version that a request specifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestedVersion {
    /// No version ID was given, which means the current version.
    Current,
    /// A well-formed version ID. The version may not exist.
    Version(VersionId),
    /// An ID in Amazon S3's format, which Holdfast never issues. The client may have kept it from before a migration.
    Foreign,
}

/// Parses the `versionId` parameter.
pub fn named_version(id: Option<&str>) -> S3Result<RequestedVersion> {
    match id {
        None => Ok(RequestedVersion::Current),
        Some(text) => match text.parse() {
            Ok(id) => Ok(RequestedVersion::Version(id)),
            Err(ParseVersionIdError) if is_of_amazon(text) => Ok(RequestedVersion::Foreign),
            Err(ParseVersionIdError) => Err(BadArgument::Version.into()),
        },
    }
}

/// Returns the version to read or change; `None` means the current version.
pub fn version(id: Option<&str>) -> S3Result<Option<VersionId>> {
    match named_version(id)? {
        RequestedVersion::Current => Ok(None),
        RequestedVersion::Version(id) => Ok(Some(id)),
        RequestedVersion::Foreign => Err(no_such_version()),
    }
}

/// Whether Amazon S3 could have issued this version ID.
fn is_of_amazon(id: &str) -> bool {
    id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_'))
}

pub fn no_such_version() -> S3Error {
    s3_error!(NoSuchVersion, "The specified version does not exist.")
}

/// Returns the owner ID for the caller's buckets and uploads; `None` for anonymous requests.
pub fn requester(extensions: &http::Extensions) -> Option<String> {
    Call::of(extensions).and_then(|call| call.who()).and_then(CallerIdentity::owner)
}

impl S3Service {
    /// Looks up a bucket and checks the expected owner, if the client specified one.
    pub(super) async fn bucket(&self, name: &str, expected_owner: Option<&str>) -> S3Result<Arc<Bucket>> {
        let name = BucketName::from_str(name).map_err(|_| s3_error!(NoSuchBucket))?;
        self.known(self.router.bucket(&name).await, expected_owner)
    }

    /// Like [`bucket`](Self::bucket), but reads from the root group instead of the cache.
    pub(super) async fn bucket_now(&self, name: &str, expected_owner: Option<&str>) -> S3Result<Arc<Bucket>> {
        let name = BucketName::from_str(name).map_err(|_| s3_error!(NoSuchBucket))?;
        self.known(self.router.bucket_now(&name).await, expected_owner)
    }

    /// Checks the state and the expected owner of a bucket that was already looked up.
    pub(super) fn known(
        &self,
        found: Result<Arc<Bucket>, RouteError>,
        expected_owner: Option<&str>,
    ) -> S3Result<Arc<Bucket>> {
        let bucket = found.map_err(of_route)?;
        match bucket.state {
            BucketState::Creating => return Err(s3_error!(NoSuchBucket)),
            BucketState::Active | BucketState::Deleting => {}
        }
        match expected_owner {
            // Clients send either the account ID or the owner ID that they saw in a response.
            Some(owner) if owner != bucket.owner && owner != ACCOUNT => Err(s3_error!(AccessDenied)),
            _ => Ok(bucket),
        }
    }
}

/// Sorts user metadata and enforces S3's size limit. Names are already in lower case.
pub fn metadata(metadata: Option<dto::Metadata>) -> S3Result<Vec<(String, String)>> {
    let mut metadata: Vec<_> = metadata.unwrap_or_default().into_iter().collect();
    metadata.sort_unstable();
    // The marks of import and replication do not count, so that an object with the maximum of metadata can be copied.
    let is_mark = |(name, value): &&(String, String)| {
        (IMPORT_MARKS.contains(&name.as_str()) || name == SOURCE_MARK) && value.len() <= 128
    };
    let size: usize = metadata.iter().filter(|pair| !is_mark(pair)).map(|(name, value)| name.len() + value.len()).sum();
    if size > METADATA_BYTES {
        Err(s3_error!(
            MetadataTooLarge,
            "Your metadata headers exceed the maximum allowed metadata size of {METADATA_BYTES} bytes."
        ))
    } else {
        Ok(metadata)
    }
}

/// Returns the storage class to store; `None` means `STANDARD`.
pub fn storage_class(class: Option<&StorageClass>) -> S3Result<Option<String>> {
    match class.map(StorageClass::as_str) {
        None | Some("STANDARD") => Ok(None),
        Some(class) if STORAGE_CLASSES.contains(&class) => Ok(Some(class.to_owned())),
        Some(_) => Err(s3_error!(InvalidStorageClass)),
    }
}

/// Removes `aws-chunked` from `Content-Encoding`, because it describes the transfer and not the object.
pub fn content_encoding(encoding: Option<String>) -> Option<String> {
    let encoding = encoding?;
    if !encoding.to_ascii_lowercase().contains("aws-chunked") {
        return Some(encoding);
    }
    let kept: Vec<_> =
        encoding.split(',').map(str::trim).filter(|token| !token.eq_ignore_ascii_case("aws-chunked")).collect();
    (!kept.is_empty()).then(|| kept.join(","))
}

/// What a request sets on an object, before it is checked.
pub struct RawAttributes {
    pub headers: SystemHeaders,
    pub metadata: Option<dto::Metadata>,
    pub tagging: Option<String>,
    pub storage_class: Option<StorageClass>,
    pub lock: RawLock,
}

impl RawAttributes {
    /// Validates the attributes and converts them to the stored form.
    pub fn check(self) -> S3Result<Attributes> {
        self.headers
            .website_redirect_location
            .as_deref()
            .map(holdfast_gateway_protocol::document::website::validate::redirect_location)
            .transpose()?;
        let content_encoding = content_encoding(self.headers.content_encoding);
        let content_type = self.headers.content_type.map(|kind| kind.trim().to_owned());
        Ok(Attributes {
            headers: SystemHeaders { content_encoding, content_type, ..self.headers },
            metadata: metadata(self.metadata)?,
            tags: self.tagging.as_deref().map(tags::of_header).transpose()?.unwrap_or_default(),
            storage_class: storage_class(self.storage_class.as_ref())?,
            lock: self.lock.check()?,
            seal: None,
            acl: None,
        })
    }
}

/// Takes [`RawAttributes`] out of an input of PutObject, CopyObject or CreateMultipartUpload.
macro_rules! raw_attributes {
    ($input:expr) => {
        $crate::s3::request::RawAttributes {
            headers: holdfast_wire::object::SystemHeaders {
                content_type: $input.content_type.take(),
                content_encoding: $input.content_encoding.take(),
                content_language: $input.content_language.take(),
                content_disposition: $input.content_disposition.take(),
                cache_control: $input.cache_control.take(),
                expires: $input.expires.take(),
                website_redirect_location: $input.website_redirect_location.take(),
            },
            metadata: $input.metadata.take(),
            tagging: $input.tagging.take(),
            storage_class: $input.storage_class.take(),
            lock: holdfast_gateway_protocol::document::lock::RawLock {
                mode: $input.object_lock_mode.take(),
                until: $input.object_lock_retain_until_date.take(),
                hold: $input.object_lock_legal_hold_status.take(),
            },
        }
    };
}

pub(super) use raw_attributes;

#[cfg(test)]
mod tests {
    use s3s::S3ErrorCode;

    use super::*;

    #[test]
    fn modes_are_read_or_refused() {
        let headers = |pairs: &[(&'static str, &'static str)]| -> HeaderMap {
            pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
        };
        let read = modes(&headers(&[(ACK, "all"), (READ, "session"), (SEQ, "3-14")])).unwrap();
        assert_eq!(read.ack, Some(AckMode::All));
        assert_eq!(read.read, Some(ReadMode::Session));
        assert_eq!(read.seq.map(|seq| seq.to_string()), Some("3-14".to_owned()));
        for (name, value) in [(ACK, "most"), (READ, "STRONG"), (SEQ, "14")] {
            assert_eq!(modes(&headers(&[(name, value)])).unwrap_err().code(), &S3ErrorCode::InvalidArgument);
        }
    }

    #[test]
    fn aws_chunked_is_stripped_wherever_it_stands() {
        let strip = |text: &str| content_encoding(Some(text.to_owned()));
        assert_eq!(strip("aws-chunked"), None);
        assert_eq!(strip("aws-chunked,gzip").as_deref(), Some("gzip"));
        assert_eq!(strip("gzip, AWS-chunked").as_deref(), Some("gzip"));
        assert_eq!(strip("gzip,aws-chunked, br").as_deref(), Some("gzip,br"));
        assert_eq!(strip("gzip, br").as_deref(), Some("gzip, br"));
        assert_eq!(content_encoding(None), None);
    }

    #[test]
    fn bounds_of_numbers_versions_and_metadata() {
        assert!(part_number(0).is_err() && part_number(10_001).is_err() && part_number(-1).is_err());
        assert_eq!(part_number(10_000).unwrap(), 10_000);
        assert_eq!(version(None).unwrap(), None);
        assert_eq!(version(Some("null")).unwrap(), Some(VersionId::Null));
        let of = VersionId::Of(Seq { group: holdfast_wire::id::GroupId(2), index: 255 });
        assert_eq!(of.to_string(), "0000000200000000000000ff");
        assert_eq!(version(Some("0000000200000000000000ff")).unwrap(), Some(of));
        let amazons = "3sL4kqtJlcpXroDTDmJ.rmSpXd3_IbrH";
        assert_eq!(named_version(Some(amazons)).unwrap(), RequestedVersion::Foreign);
        assert_eq!(version(Some(amazons)).unwrap_err().code(), &S3ErrorCode::NoSuchVersion);
        for malformed in ["", "nope", "a b", "0000000200000000000000FF", "0000000200000000000000ff0", "/"] {
            let error = version(Some(malformed)).unwrap_err();
            assert_eq!(
                (error.code(), error.message()),
                (&S3ErrorCode::InvalidArgument, Some("Invalid version id specified"))
            );
        }
        let of = |value: usize| metadata(Some([("k".to_owned(), "v".repeat(value))].into()));
        assert!(of(2047).is_ok());
        assert_eq!(of(2048).unwrap_err().code(), &S3ErrorCode::MetadataTooLarge);
        assert_eq!(of(0).unwrap(), [("k".to_owned(), String::new())]);
    }
}
