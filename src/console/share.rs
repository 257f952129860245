//! Share links: presigned URLs for reading one object.

use holdfast_gateway::auth::KeyringSigner;
use http::{Response, StatusCode};
use serde::Deserialize;
use serde_json::json as object;

use super::reply::ConsoleError;
use super::session::{ConsoleSessions, Session};
use crate::http::{HttpBody, json};

/// The error when no public S3 URL is known.
pub const NO_URL: &str = "Share links are not available: an administrator must set HOLDFAST_S3_URL";
/// Maximum lifetime of a presigned URL, in seconds.
const LONGEST: u32 = 7 * 24 * 3600;

/// A request for a share link.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShareRequest {
    bucket: String,
    key: String,
    #[serde(default)]
    version: Option<String>,
    /// Lifetime of the link.
    seconds: u32,
}

/// Creates a link and reports its expiry, which is never later than that of the signing key.
pub async fn link(
    signer: &KeyringSigner,
    sessions: &ConsoleSessions,
    endpoint: &str,
    session: &Session,
    wanted: ShareRequest,
) -> Result<Response<HttpBody>, ConsoleError> {
    let ShareRequest { bucket, key, version, seconds } = wanted;
    if bucket.is_empty() || key.is_empty() || !(1..=LONGEST).contains(&seconds) {
        return Err(ConsoleError::bad("a share link needs a bucket, a key and a lifetime of at most seven days"));
    }
    if key.split('/').any(|part| matches!(part, "." | "..")) {
        return Err(ConsoleError::bad(
            "this object cannot be shared by link, because browsers normalize the . or .. segments in its key",
        ));
    }
    sessions.check_time()?;
    let named = (&*bucket, &*key, version.as_deref());
    let url = signer.link(endpoint, named, seconds, session.with()).await.map_err(|_| ConsoleError::busy())?;
    let (wished_ms, key_ends_ms) =
        (sessions.now_ms() + u64::from(seconds) * 1000, sessions.key_ends_ms(session.with()));
    let told = object!({ "url": url, "until_ms": wished_ms.min(key_ends_ms), "shortened": key_ends_ms < wished_ms });
    Ok(json(StatusCode::OK, &told))
}
