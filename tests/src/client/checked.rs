//! Requests for workloads in which every failure ends the run.

use std::error::Error;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::Method;
use md5::{Digest, Md5};

use super::raw::{Call, Raw, Reply};
use super::xml;

/// A failed request or a wrong response.
pub type Failed = Box<dyn Error>;

/// A key, and the version of it to delete, if any.
pub type DeleteTarget = (String, Option<String>);

/// Sends `call` once, and fails unless it succeeds.
pub async fn send(raw: &mut Raw, call: Call) -> Result<Reply, Failed> {
    let reply = raw.call(call).await?;
    if reply.status.is_success() { Ok(reply) } else { Err(format!("{} {}", reply.status, reply.text()).into()) }
}

/// A request with an XML document for a subresource of a bucket.
pub fn document(method: Method, bucket: &str, subresource: &str, body: String) -> Call {
    let md5 = BASE64.encode(Md5::digest(body.as_bytes()));
    Call::bucket(method, bucket).query(subresource, "").header("content-md5", md5).body(body)
}

/// Enables versioning.
pub async fn enable_versioning(raw: &mut Raw, bucket: &str) -> Result<(), Failed> {
    let body = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>".to_owned();
    send(raw, document(Method::PUT, bucket, "versioning", body)).await.map(drop)
}

/// Sets one lifecycle rule for all objects; `expiration` is the content of its `Expiration` element.
pub async fn expire(raw: &mut Raw, bucket: &str, expiration: &str) -> Result<(), Failed> {
    let rule = format!("<Rule><Filter/><Status>Enabled</Status><Expiration>{expiration}</Expiration></Rule>");
    let body = format!("<LifecycleConfiguration>{rule}</LifecycleConfiguration>");
    send(raw, document(Method::PUT, bucket, "lifecycle", body)).await.map(drop)
}

/// Deletes up to 1,000 keys or versions in one request, and fails unless all of them are deleted.
pub async fn delete_all(raw: &mut Raw, bucket: &str, doomed: &[DeleteTarget]) -> Result<(), Failed> {
    let object = |(key, version): &DeleteTarget| {
        let version = version.as_ref().map(|id| format!("<VersionId>{id}</VersionId>")).unwrap_or_default();
        format!("<Object><Key>{}</Key>{version}</Object>", xml::escape(key))
    };
    let body = format!("<Delete><Quiet>true</Quiet>{}</Delete>", doomed.iter().map(object).collect::<String>());
    let text = send(raw, document(Method::POST, bucket, "delete", body)).await?.text();
    if text.contains("<Error>") { Err(format!("DeleteObjects left some objects: {text}").into()) } else { Ok(()) }
}

/// The first `limit` versions and delete markers under `prefix`.
pub async fn versions(raw: &mut Raw, bucket: &str, prefix: &str, limit: u32) -> Result<Vec<DeleteTarget>, Failed> {
    let call = Call::bucket(Method::GET, bucket).query("versions", "").query("prefix", prefix).query("max-keys", limit);
    let text = send(raw, call).await?.text();
    let entries = ["Version", "DeleteMarker"].into_iter().flat_map(|name| xml::elements(&text, name));
    entries.map(|entry| Ok((xml::text(entry, "Key").ok_or("no key")?, xml::text(entry, "VersionId")))).collect()
}
