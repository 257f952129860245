//! MinIO's `metadata=true` extension of listings, on which `mc find --tags` and `--metadata` rely. Each object is shown
//! with its metadata and tags, as far as the caller may read them.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use holdfast_gateway_protocol::error_xml::element;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::query;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_gateway_protocol::xml::child_text;
use holdfast_gateway_store::tagging_header;
use holdfast_gateway_sync::feed::record::minio_metadata_name;
use holdfast_wire::encryption::SealedBy;
use http::{Response, header};
use percent_encoding::percent_decode_str;
use roxmltree::{Document, Node};

use crate::auth::{AccessChecker, BucketSource, RecordUnavailable};
use crate::call::{Call, ObjectName};
use crate::http::GatewayShared;
use crate::http::body::ResponseContent;
use crate::http::completion::Completion;
use crate::http::failure::refuse;
use crate::s3::encryption;

/// The number of objects that are looked up at a time.
const CONCURRENCY: usize = 16;

pub fn is_requested(call: &Call) -> bool {
    matches!(call.operation, Operation::ListObjectsV2 | Operation::ListObjectVersions)
        && query::pairs(call.head.uri.query().unwrap_or_default())
            .any(|pair| pair.name == "metadata" && pair.value == "true")
}

/// Responds with a listing whose entries include their metadata.
pub async fn respond(
    shared: &GatewayShared,
    call: &Call,
    mut response: Response<s3s::Body>,
    listing: Bytes,
    completion: &Completion,
) -> Response<ResponseContent> {
    let Some(buckets) = &shared.buckets else {
        return refuse(&GuardRefusal::not_implemented(RefusalCause::Query), completion);
    };
    response.headers_mut().remove(header::CONTENT_LENGTH);
    match add(&shared.access, &**buckets, call, listing).await {
        Ok(listing) => response.map(|_| ResponseContent::Whole(listing)),
        Err(_) => refuse(&GuardRefusal::slow_down(RefusalCause::Query), completion),
    }
}

/// Adds `UserMetadata` and `UserTags` to the entries of a listing.
async fn add(
    access: &AccessChecker,
    buckets: &dyn BucketSource,
    call: &Call,
    listing: Bytes,
) -> Result<Bytes, RecordUnavailable> {
    let bucket = &call.permit().map_err(|_| RecordUnavailable)?.intent().target.bucket;
    let Some((text, entries)) =
        std::str::from_utf8(&listing).ok().and_then(|text| Some((text, entries(text, bucket)?)))
    else {
        return Ok(listing);
    };
    let additions = stream::iter(entries).map(|(at, name)| async move {
        Ok::<_, RecordUnavailable>((at, elements(access, buckets, call, &name).await?))
    });
    let additions: Vec<_> = additions.buffered(CONCURRENCY).try_collect().await?;
    let (mut extended, mut copied) = (String::new(), 0);
    for (at, addition) in additions {
        extended.extend([&text[copied..at], &addition]);
        copied = at;
    }
    Ok((extended + &text[copied..]).into())
}

/// Returns each listed object with the offset of its closing tag.
fn entries(listing: &str, bucket: &str) -> Option<Vec<(usize, ObjectName)>> {
    let document = Document::parse(listing).ok()?;
    let root = document.root_element();
    let encoded = child_text(root, "EncodingType").is_some();
    let entry = |node: Node<'_, '_>| {
        let mut key = child_text(node, "Key")?.to_owned();
        if encoded {
            key = percent_decode_str(&key.replace('+', " ")).decode_utf8().ok()?.into_owned();
        }
        let version = child_text(node, "VersionId").map(str::to_owned);
        let name = ObjectName { bucket: bucket.to_owned(), key, version };
        Some((listing[..node.range().end].rfind('<')?, name))
    };
    root.children().filter(|node| matches!(node.tag_name().name(), "Contents" | "Version")).map(entry).collect()
}

async fn elements(
    access: &AccessChecker,
    buckets: &dyn BucketSource,
    call: &Call,
    name: &ObjectName,
) -> Result<String, RecordUnavailable> {
    let (read, read_tags) = match name.version {
        None => ("s3:GetObject", "s3:GetObjectTagging"),
        Some(_) => ("s3:GetObjectVersion", "s3:GetObjectVersionTagging"),
    };
    let (read, read_tags) = (access.may_also(call, read, name).await, access.may_also(call, read_tags, name).await);
    let mut xml = String::new();
    if !read && !read_tags {
        return Ok(xml);
    }
    let Some(object) = buckets.describe(&name.bucket, &name.key, name.version.as_deref()).await? else {
        return Ok(xml);
    };
    // The metadata of an SSE-C object is shown only to those who send its key.
    let needs_key = object.detail.seal.as_ref().is_some_and(|seal| seal.by == SealedBy::Customer);
    if read && !needs_key {
        xml.push_str("<UserMetadata>");
        let headers = &object.detail.headers;
        for (name, value) in [
            ("cache-control", &headers.cache_control),
            ("content-disposition", &headers.content_disposition),
            ("content-encoding", &headers.content_encoding),
            ("content-language", &headers.content_language),
            ("content-type", &headers.content_type),
        ] {
            value.iter().for_each(|value| element(&mut xml, name, value));
        }
        if let Some(method) = object.detail.seal.as_ref().and_then(|seal| encryption::method(&seal.by)) {
            element(&mut xml, "X-Amz-Server-Side-Encryption", method.as_str());
        }
        let is_xml_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        for (name, value) in object.detail.metadata.iter().filter(|(name, _)| is_xml_name(name)) {
            element(&mut xml, &minio_metadata_name(name), value);
        }
        xml.push_str("</UserMetadata>");
    }
    if read_tags && !object.detail.tags.is_empty() {
        element(&mut xml, "UserTags", &tagging_header(&object.detail.tags));
    }
    Ok(xml)
}
