//! PostObject: browser-based form uploads. The [form](crate::form) was validated when it was read, and s3s writes the
//! response. The object is stored as in PutObject.

use bytes::Bytes;
use holdfast_gateway_protocol::error_xml::element;
use holdfast_gateway_protocol::xml::writing;
use holdfast_gateway_store::BYTES_MAX;
use http::{HeaderName, HeaderValue, StatusCode, header};
use s3s::dto::{ETag, PostObjectInput, PostObjectOutput, PutObjectInput, PutObjectOutput};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use super::{ResponseDocument, ResponseStatus, S3Service, complete, put};
use crate::call::{Call, LargeFormFile};

/// Moves the listed fields of a form upload into a `PutObjectInput`.
macro_rules! without_form {
    ($input:ident: $($field:ident)*) => {
        PutObjectInput { $($field: $input.$field),* }
    };
}

fn put_input(input: PostObjectInput) -> PutObjectInput {
    without_form! { input:
        acl body bucket bucket_key_enabled cache_control checksum_algorithm checksum_crc32 checksum_crc32c
        checksum_crc64nvme checksum_md5 checksum_sha1 checksum_sha256 checksum_sha512 checksum_xxhash128
        checksum_xxhash3 checksum_xxhash64 content_disposition content_encoding content_language content_length
        content_md5 content_type expected_bucket_owner expires grant_full_control grant_read grant_read_acp
        grant_write_acp if_match if_none_match key metadata object_lock_legal_hold_status object_lock_mode
        object_lock_retain_until_date request_payer sse_customer_algorithm sse_customer_key sse_customer_key_md5
        ssekms_encryption_context ssekms_key_id server_side_encryption storage_class tagging
        website_redirect_location write_offset_bytes
    }
}

/// Returns the fields of a PutObject output that the response to a form carries as headers.
fn told(put: &PutObjectOutput) -> Vec<(HeaderName, String)> {
    let tag = put.e_tag.as_ref().map(|tag| format!("\"{}\"", tag.value()));
    let text = |text: &Option<String>| text.clone();
    let method = put.server_side_encryption.as_ref().map(|method| method.as_str().to_owned());
    let all = [
        ("etag", tag),
        ("x-amz-version-id", text(&put.version_id)),
        ("x-amz-expiration", text(&put.expiration)),
        ("x-amz-server-side-encryption", method),
        ("x-amz-server-side-encryption-aws-kms-key-id", text(&put.ssekms_key_id)),
        ("x-amz-server-side-encryption-bucket-key-enabled", put.bucket_key_enabled.map(|enabled| enabled.to_string())),
        ("x-amz-server-side-encryption-context", text(&put.ssekms_encryption_context)),
        ("x-amz-server-side-encryption-customer-algorithm", text(&put.sse_customer_algorithm)),
        ("x-amz-server-side-encryption-customer-key-md5", text(&put.sse_customer_key_md5)),
        ("x-amz-checksum-crc32", text(&put.checksum_crc32)),
        ("x-amz-checksum-crc32c", text(&put.checksum_crc32c)),
        ("x-amz-checksum-crc64nvme", text(&put.checksum_crc64nvme)),
        ("x-amz-checksum-md5", text(&put.checksum_md5)),
        ("x-amz-checksum-sha1", text(&put.checksum_sha1)),
        ("x-amz-checksum-sha256", text(&put.checksum_sha256)),
        ("x-amz-checksum-sha512", text(&put.checksum_sha512)),
        ("x-amz-checksum-xxhash128", text(&put.checksum_xxhash128)),
        ("x-amz-checksum-xxhash3", text(&put.checksum_xxhash3)),
        ("x-amz-checksum-xxhash64", text(&put.checksum_xxhash64)),
    ];
    all.into_iter().filter_map(|(name, value)| Some((HeaderName::from_static(name), value?))).collect()
}

/// Whether the form requests a 201 response with an XML body. This is hidden from s3s, which would fail to serialize
/// some keys after the object was already stored.
fn asks_for_document(req: &S3Request<PostObjectInput>) -> bool {
    let said = Call::of(&req.extensions).and_then(|call| call.form()?.get("success_action_status"));
    said == Some("201") || req.input.success_action_status == Some(201)
}

/// Builds the body of a 201 response. s3s would write only a path as the location, whereas S3 writes the full URL.
fn document(location: &str, bucket: &str, key: &str, tag: &str) -> Bytes {
    let mut xml = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<PostResponse>".to_owned();
    // A key that XML cannot represent is omitted; the location still contains it.
    let key = Some(key).filter(|key| writing::is_writable(key));
    for (name, value) in [("Location", Some(location)), ("Bucket", Some(bucket)), ("Key", key), ("ETag", Some(tag))] {
        if let Some(value) = value {
            element(&mut xml, name, value);
        }
    }
    xml.push_str("</PostResponse>");
    xml.into()
}

pub async fn object(s3: &S3Service, mut req: S3Request<PostObjectInput>) -> S3Result<S3Response<PostObjectOutput>> {
    let location = complete::location(&req.headers, &req.input.bucket, &req.input.key);
    let redirects = req.input.success_action_redirect.is_some();
    let created = asks_for_document(&req) && !redirects;
    let names = created.then(|| (req.input.bucket.clone(), req.input.key.clone()));
    if let Some(LargeFormFile { body, max_len }) = Call::of(&req.extensions).and_then(|call| call.take_form_file()) {
        (req.input.body, req.input.content_length) = (Some(body.into()), i64::try_from(max_len).ok());
        req.extensions.insert(put::MayBeShorter);
    }
    let is_large = req.extensions.get::<put::MayBeShorter>().is_some();
    let advise = |mut error: S3Error| {
        // A remote store must be told the length before the first byte.
        if is_large && *error.code() == S3ErrorCode::IncompleteBody {
            error.set_message(
                "In a remote bucket, a file of more than 1 MiB must be followed only by the last boundary of its form \
                 and one line break.",
            );
        }
        error
    };
    let put = match s3.post_remote(&mut req).await.map_err(advise)? {
        Some(put) => put,
        None => {
            if let Some(len) = req.input.content_length.as_mut().filter(|_| is_large) {
                *len += (BYTES_MAX as i64 - *len).clamp(0, LargeFormFile::OPTIONAL_END as i64);
            }
            put::object(s3, &mut req.map_input(put_input)).await?
        }
    };
    let mut headers = put.headers;
    for (name, value) in told(&put.output) {
        if let Ok(value) = HeaderValue::try_from(value) {
            headers.insert(name, value);
        }
    }
    // The ETag is quoted in the XML body and in the redirect's query string too.
    let quoted = put.output.e_tag.map(|tag| format!("\"{}\"", tag.value()));
    let document = names.map(|(bucket, key)| document(&location, &bucket, &key, quoted.as_deref().unwrap_or_default()));
    // A redirect sets its own `Location`.
    if let (false, Ok(location)) = (redirects, HeaderValue::try_from(location)) {
        headers.insert(header::LOCATION, location);
    }
    let e_tag = quoted.map(ETag::Strong);
    let output = PostObjectOutput { e_tag, version_id: put.output.version_id, ..Default::default() };
    let mut response = S3Response::with_headers(output, headers);
    if let Some(document) = document {
        response.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        response.extensions.insert(ResponseDocument(document));
        response.extensions.insert(ResponseStatus(StatusCode::CREATED));
    }
    Ok(response)
}
