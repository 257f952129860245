//! Parses Bitnami's `MINIO_DEFAULT_BUCKETS`. Pure.

use holdfast_gateway::minio::RESERVED_BUCKET;
use holdfast_wire::id::BucketName;
use serde_json::json;

use super::error::MinioError;
use crate::config::DefaultBucket;

/// The actions on the bucket and on its objects that `mc anonymous set` grants for each direction.
const DOWNLOAD: [&[&str]; 2] = [&["s3:ListBucket"], &["s3:GetObject"]];
const UPLOAD: [&[&str]; 2] = [
    &["s3:ListBucketMultipartUploads"],
    &["s3:AbortMultipartUpload", "s3:DeleteObject", "s3:ListMultipartUploadParts", "s3:PutObject"],
];

/// Parses `NAME[:POLICY]`, separated by commas, semicolons or spaces.
pub fn parse(text: &str) -> Result<Vec<DefaultBucket>, MinioError> {
    let entries = text.split(|c: char| c == ',' || c == ';' || c.is_whitespace()).filter(|entry| !entry.is_empty());
    entries.map(parse_entry).collect()
}

fn parse_entry(entry: &str) -> Result<DefaultBucket, MinioError> {
    let wrong =
        |expected| MinioError::Value { name: "MINIO_DEFAULT_BUCKETS".to_owned(), expected, found: entry.to_owned() };
    let (name, access) = entry.split_once(':').unwrap_or((entry, "none"));
    let name: BucketName = name.parse().map_err(|error| MinioError::Bucket { found: name.to_owned(), error })?;
    let granted: &[[&[&str]; 2]] = match access {
        _ if name.as_str() == RESERVED_BUCKET => return Err(wrong("a bucket name that is not reserved")),
        "" | "none" | "private" => return Ok(DefaultBucket::private(name)),
        "download" => &[DOWNLOAD],
        "upload" => &[UPLOAD],
        "public" => &[DOWNLOAD, UPLOAD],
        _ => return Err(wrong("the policy none, download, upload or public")),
    };
    let allow = |actions: Vec<&str>, resource: String| json!({ "Effect": "Allow", "Principal": { "AWS": ["*"] }, "Action": actions, "Resource": [resource] });
    let on_bucket = granted.iter().flat_map(|[on_bucket, _]| *on_bucket).chain(&["s3:GetBucketLocation"]);
    let on_objects = granted.iter().flat_map(|[_, on_objects]| *on_objects);
    let statements = [
        allow(on_bucket.copied().collect(), format!("arn:aws:s3:::{name}")),
        allow(on_objects.copied().collect(), format!("arn:aws:s3:::{name}/*")),
    ];
    Ok(DefaultBucket { name, policy: Some(json!({ "Version": "2012-10-17", "Statement": statements }).to_string()) })
}
