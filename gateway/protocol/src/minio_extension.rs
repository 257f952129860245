//! MinIO's extensions of S3: the headers, query parameters, form fields and XML elements that its SDKs and `mc` can
//! send. Pure.
//!
//! S3 ignores unknown headers and parameters, so such a request would succeed with another meaning. [`TABLE`] says of
//! each whether it is served, ignored or refused, and every other `x-minio-` header is refused.

use http::HeaderMap;

use self::Place::{Element, Header, Parameter};
use self::Treatment::{Ignored, Refused, RefusedIfTrue, Served};
use crate::operation::{Operation, PathKind};
use crate::query;
use crate::refusal::{GuardRefusal, RefusalCause};

pub const FORCE_DELETE: &str = "x-minio-force-delete";
pub const EXTRACT_ARCHIVE: &str = "x-amz-meta-snowball-auto-extract";
pub const ARCHIVE_PREFIX: &str = "x-amz-meta-minio-snowball-prefix";
pub const ARCHIVE_IGNORE_DIRS: &str = "x-amz-meta-minio-snowball-ignore-dirs";
pub const ARCHIVE_IGNORE_ERRORS: &str = "x-amz-meta-minio-snowball-ignore-errors";

/// An extension that turns one request into many ordinary ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MinioExtension {
    /// Deletes every version of an object and of all objects below it, or a bucket with its contents.
    ForceDelete,
    /// Stores each file of an uploaded tar archive as an object.
    ExtractArchive,
}

/// Where an extension occurs in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// A header or a form field, in lower case.
    Header,
    Parameter,
    /// An XML element, by its path below the root.
    Element,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    Served,
    /// It has no effect on the result, for this reason.
    Ignored(&'static str),
    /// 501, with this advice.
    Refused(&'static str),
    /// The same, unless its value is `false`.
    RefusedIfTrue(&'static str),
}

const AS_REPLICA: &str = "Holdfast cannot be the destination of MinIO's replication, and sets the time and the ETag of an \
                          object itself. Copy a bucket with its versions and times with `holdfast migrate`.";
const ALL_VERSIONS: &str = "Use Expiration together with NoncurrentVersionExpiration, and a second rule with \
                            ExpiredObjectDeleteMarker.";
const WHOLE_BUCKET: &str = "Versioning applies to the whole bucket. Remove the old versions under a prefix with a \
                            lifecycle rule that has NoncurrentVersionExpiration.";
const NO_COMPRESSION: &str = "Holdfast does not compress objects. Compress them before the upload.";
const RESPONSE_HEADER: &str = "a response header that a proxy copied from another response";

/// All known extensions. A final `*` stands for any text, and the first matching row applies.
pub const TABLE: &[(Place, &str, Treatment)] = &[
    (Header, FORCE_DELETE, Served),
    (Header, EXTRACT_ARCHIVE, Served),
    (Header, "x-amz-meta-minio-snowball-*", Served),
    (Header, "x-minio-force-create", Ignored("a new bucket is created, and an existing one is never reset")),
    (Header, "x-minio-source-proxy-request", Ignored("reads are never passed on to a replication destination")),
    (Header, "x-minio-deployment-id", Ignored(RESPONSE_HEADER)),
    (Header, "x-minio-extract", RefusedIfTrue("Download the ZIP archive, or upload its files as objects.")),
    (Header, "x-minio-fanout-list", Refused("Upload the object once, and copy it to the other keys with CopyObject.")),
    (Header, "x-minio-meta-*", Refused("Send user metadata with the prefix x-amz-meta-.")),
    (Header, "x-minio-source-*", Refused(AS_REPLICA)),
    (Header, "x-minio-replication-*", Refused(AS_REPLICA)),
    (Header, "x-minio-check-replication-ready", Refused(AS_REPLICA)),
    (Header, "x-amz-replication-status", Refused(AS_REPLICA)),
    (Header, "x-minio-*", Refused("Holdfast does not know this extension of MinIO. Send the request without it.")),
    (Parameter, "metadata", Served),
    (Parameter, "events", Served),
    (Parameter, "ping", Served),
    (Parameter, "replication-metrics", Served),
    (Parameter, "unsorted", Ignored("a sorted listing is a valid answer")),
    (Parameter, "withUpdatedAt", Ignored("the response header that it asks for is optional")),
    (Parameter, "lambdaArn", Refused("Holdfast has no Object Lambda. Download the object and transform it.")),
    (
        Parameter,
        "replication-reset*",
        Refused("Existing objects are replicated by default. Compare both buckets with `holdfast replicate verify`."),
    ),
    (
        Parameter,
        "replication-check",
        Refused("Check the destination with `holdfast replicate status` or `holdfast replicate verify`."),
    ),
    (Parameter, "minio-inventory", Refused("Holdfast writes no inventory reports. List the bucket instead.")),
    (Parameter, "qos", Refused("Holdfast has no rate limits for single buckets.")),
    (Parameter, "qos-metrics", Refused("Holdfast has no rate limits for single buckets.")),
    (Element, "ExpiryUpdatedAt", Ignored("MinIO adds it to the lifecycle configurations that it returns")),
    (Element, "Rule/Expiration/ExpiredObjectAllVersions", RefusedIfTrue(ALL_VERSIONS)),
    (Element, "Rule/AllVersionsExpiration", Refused(ALL_VERSIONS)),
    (Element, "Rule/DelMarkerExpiration", Refused("Use NoncurrentVersionExpiration and ExpiredObjectDeleteMarker.")),
    (Element, "Rule/NoncurrentVersionExpiration/MaxNoncurrentVersions", Refused("Use NewerNoncurrentVersions.")),
    (Element, "Rule/Compression", Refused(NO_COMPRESSION)),
    (Element, "Rule/NoncurrentVersionCompression", Refused(NO_COMPRESSION)),
    (Element, "ExcludedPrefixes", Refused(WHOLE_BUCKET)),
    (Element, "ExcludeFolders", RefusedIfTrue(WHOLE_BUCKET)),
];

fn treatment(place: Place, name: &str) -> Option<Treatment> {
    let matches = |pattern: &str| pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start));
    TABLE.iter().find(|(at, pattern, _)| *at == place && matches(pattern)).map(|(.., treatment)| *treatment)
}

/// Refuses an extension that is not served. Returns whether `name` is an extension.
pub fn check(place: Place, name: &str, value: &str) -> Result<bool, GuardRefusal> {
    match treatment(place, name) {
        None => Ok(false),
        Some(Served | Ignored(_)) => Ok(true),
        Some(RefusedIfTrue(_)) if boolean(value) == Some(false) => Ok(true),
        Some(Refused(advice) | RefusedIfTrue(advice)) => Err(refusal(place, name, advice)),
    }
}

/// 501 `NotImplemented`, with advice.
pub fn refusal(place: Place, name: &str, advice: &str) -> GuardRefusal {
    let (kind, element, cause) = match place {
        Header => ("header", "Header", RefusalCause::Head),
        Parameter => ("query parameter", "Header", RefusalCause::Query),
        Element => ("element", "Element", RefusalCause::Document),
    };
    let message = format!("The {kind} {name} implies functionality that is not implemented. {advice}");
    GuardRefusal { message: message.into(), ..GuardRefusal::not_implemented(cause) }.with(element, name)
}

/// Refuses a query with an extension that is not served.
pub fn check_query(kind: PathKind, query: &str) -> Result<(), GuardRefusal> {
    query::pairs(query).try_for_each(|pair| match (kind, &*pair.name) {
        (PathKind::Service, "events") => Err(refusal(Parameter, "events", "Listen to one bucket at a time.")),
        (PathKind::Object, "lambdaArn") | (PathKind::Bucket, _) => check(Parameter, &pair.name, &pair.value).map(drop),
        // The URL of an object may use the other names for its own purposes.
        (PathKind::Service | PathKind::Object, _) => Ok(()),
    })
}

/// Refuses a form field that is an extension which is not served. `name` is in lower case.
pub fn check_field(name: &str, value: &str) -> Result<(), GuardRefusal> {
    check(Header, name, value)?;
    if name == EXTRACT_ARCHIVE && extracts(value) { Err(not_one_put()) } else { Ok(()) }
}

/// Whether MinIO extracts an upload whose [`EXTRACT_ARCHIVE`] has this value.
pub fn extracts(value: &str) -> bool {
    value.contains("true")
}

/// MinIO would store such an archive unopened, which is never what its sender wants.
fn not_one_put() -> GuardRefusal {
    refusal(Header, EXTRACT_ARCHIVE, "An archive is extracted only if it is uploaded with a single PutObject.")
}

/// The values that Go reads as booleans.
fn boolean(value: &str) -> Option<bool> {
    match value.trim() {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "" | "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

impl MinioExtension {
    /// The extension that these headers select for `operation`. Fails if they contain one that is not served.
    pub fn of(operation: Operation, headers: &HeaderMap) -> Result<Option<Self>, GuardRefusal> {
        let mut found = None;
        for (name, value) in headers.iter().filter(|(name, _)| name.as_str().starts_with("x-")) {
            let (name, value) = (name.as_str(), String::from_utf8_lossy(value.as_bytes()));
            check(Header, name, &value)?;
            match (name, operation) {
                (FORCE_DELETE, Operation::DeleteObject | Operation::DeleteBucket) => {
                    let message = format!("{FORCE_DELETE} must be true or false");
                    if boolean(&value).ok_or_else(|| GuardRefusal::invalid_request(message, RefusalCause::Head))? {
                        found = Some(Self::ForceDelete);
                    }
                }
                (EXTRACT_ARCHIVE, Operation::PutObject) if extracts(&value) => found = Some(Self::ExtractArchive),
                (EXTRACT_ARCHIVE, Operation::CopyObject | Operation::CreateMultipartUpload) if extracts(&value) => {
                    return Err(not_one_put());
                }
                _ => {}
            }
        }
        let is_condition = |name: &&str| {
            name.starts_with("if-") || name.starts_with("x-amz-if-") || *name == "x-amz-write-offset-bytes"
        };
        match found.and_then(|found| Some((found, headers.keys().map(|name| name.as_str()).find(is_condition)?))) {
            Some((found, condition)) => {
                Err(refusal(Header, found.header(), &format!("It cannot be combined with {condition}.")))
            }
            None => Ok(found),
        }
    }

    /// The header that selects it.
    pub fn header(self) -> &'static str {
        match self {
            Self::ForceDelete => FORCE_DELETE,
            Self::ExtractArchive => EXTRACT_ARCHIVE,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(operation: Operation, headers: &[(&'static str, &str)]) -> Result<Option<MinioExtension>, u16> {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        MinioExtension::of(operation, &headers).map_err(|refusal| refusal.status.as_u16())
    }

    #[test]
    fn a_header_is_served_ignored_or_refused() {
        use MinioExtension::{ExtractArchive, ForceDelete};
        use Operation as Op;
        for (operation, name, value, expected) in [
            (Op::DeleteObject, FORCE_DELETE, "true", Ok(Some(ForceDelete))),
            (Op::DeleteBucket, FORCE_DELETE, "1", Ok(Some(ForceDelete))),
            (Op::DeleteObject, FORCE_DELETE, "False", Ok(None)),
            (Op::DeleteObject, FORCE_DELETE, "yes", Err(400)),
            (Op::DeleteObjectTagging, FORCE_DELETE, "true", Ok(None)),
            (Op::PutObject, EXTRACT_ARCHIVE, "true", Ok(Some(ExtractArchive))),
            (Op::PutObject, EXTRACT_ARCHIVE, "false", Ok(None)),
            (Op::CreateMultipartUpload, EXTRACT_ARCHIVE, "true", Err(501)),
            (Op::GetObject, "x-minio-extract", "true", Err(501)),
            (Op::GetObject, "x-minio-extract", "false", Ok(None)),
            (Op::GetObject, "x-minio-source-proxy-request", "true", Ok(None)),
            (Op::PutObject, "x-minio-source-mtime", "2020-01-01T00:00:00Z", Err(501)),
            (Op::PutObject, "x-minio-meta-a", "1", Err(501)),
            (Op::PutObject, "x-minio-invented", "1", Err(501)),
            (Op::PutObject, "x-amz-meta-minio", "1", Ok(None)),
        ] {
            assert_eq!(of(operation, &[(name, value)]), expected, "{operation:?} {name}: {value}");
        }
        assert_eq!(of(Op::DeleteObject, &[(FORCE_DELETE, "true"), ("if-match", "a")]), Err(501));
    }

    #[test]
    fn a_parameter_counts_only_where_minio_reads_it() {
        assert!(check_query(PathKind::Bucket, "qos").is_err() && check_query(PathKind::Object, "lambdaArn=a").is_err());
        assert!(
            check_query(PathKind::Object, "qos=1").is_ok() && check_query(PathKind::Bucket, "unsorted=true").is_ok()
        );
    }

    #[test]
    fn the_manual_names_every_extension() {
        let manual = include_str!("../../../docs/s3-compatibility.md");
        for (_, name, _) in TABLE {
            let name = name.rsplit('/').next().unwrap();
            assert!(manual.contains(&format!("`{name}`")), "{name} is not in docs/s3-compatibility.md");
        }
    }
}
