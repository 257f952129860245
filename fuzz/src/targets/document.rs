//! The XML documents of requests, as plain bytes. Normalizing one takes bounded memory and keeps the texts that a
//! reference parser finds, and what s3s reads of it survives being stored.
//!
//! The first byte of an input selects the operation, and the rest is its body.

use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::xml::schema::{ANY, DOCUMENTS, SchemaElement};
use holdfast_gateway_protocol::xml::{self, stored};
use s3s::dto;
use s3s::xml::{Deserialize, Serialize};

use crate::bounds::measured;
use crate::second::reading::texts;

pub fn run(data: &[u8]) {
    let Some((&choice, body)) = data.split_first() else { return };
    let (operation, elements) = DOCUMENTS[usize::from(choice) % DOCUMENTS.len()];

    let (plain, held) = measured(|| xml::plain(operation, body));
    assert!(held <= (64 << 10) + 256 * body.len(), "{held} bytes of memory for {}", body.len());
    let Ok(plain) = plain else { return };
    assert!(texts(plain.as_bytes(), &[]).is_some(), "not well-formed: {plain}");

    // The reference parser knows neither other encodings, nor line endings, nor document types.
    let comparable = std::str::from_utf8(body).ok().filter(|text| {
        !text.contains(['\r', '\0']) && !text.contains("<!DOCTYPE") && (text.is_ascii() || !text.contains("encoding"))
    });
    // This root is renamed, so the paths of the two documents differ.
    let comparable = comparable.filter(|text| !text.contains("CompletedMultipartUpload"));
    // One of MinIO's elements for replication is moved, which the target `replication` checks.
    if let Some(text) = comparable.filter(|_| operation != Operation::PutBucketReplication) {
        let root = plain[1..].split([' ', '>']).next().unwrap_or_default();
        compare_leaves(text, &plain, &mut vec![root], elements);
    }

    match operation {
        Operation::CompleteMultipartUpload => check_storing::<dto::CompletedMultipartUpload>(&plain),
        Operation::DeleteObjects => check_storing::<dto::Delete>(&plain),
        Operation::PutBucketAcl => check_storing::<dto::AccessControlPolicy>(&plain),
        Operation::PutBucketCors => check_storing::<dto::CORSConfiguration>(&plain),
        Operation::PutBucketEncryption => check_storing::<dto::ServerSideEncryptionConfiguration>(&plain),
        Operation::PutBucketLifecycleConfiguration => check_storing::<dto::BucketLifecycleConfiguration>(&plain),
        Operation::PutBucketTagging => check_storing::<dto::Tagging>(&plain),
        Operation::PutObjectLockConfiguration => check_storing::<dto::ObjectLockConfiguration>(&plain),
        _ => {}
    }
}

fn compare_leaves(sent: &str, plain: &str, path: &mut Vec<&str>, elements: &[SchemaElement]) {
    for element in elements.iter().filter(|element| element.name != ANY && sent.contains(element.name)) {
        path.push(element.name);
        if !element.within.is_empty() {
            compare_leaves(sent, plain, path, element.within);
        } else if let Some(expected) = texts(sent.as_bytes(), path) {
            assert_eq!(texts(plain.as_bytes(), path), Some(expected), "{path:?} of {sent}");
        }
        path.pop();
    }
}

fn check_storing<T: Serialize + for<'xml> Deserialize<'xml>>(plain: &str) {
    let Ok(kept) = stored::read::<T>(plain).and_then(|parsed| stored::write(&parsed)) else { return };
    let again = stored::read::<T>(&kept).and_then(|parsed| stored::write(&parsed));
    assert_eq!(again.ok().as_ref(), Some(&kept), "{plain}");
}
