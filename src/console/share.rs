//! Links that let anybody read one object for a while.

use holdfast_gateway::auth::Signer;
use http::{Response, StatusCode};
use serde::Deserialize;
use serde_json::json as object;

use super::reply::Refused;
use super::session::{Session, Sessions};
use crate::http::{Content, json};

/// Why there are no links.
pub const NO_URL: &str = "Nobody has told the console where others reach S3: an operator sets HOLDFAST_S3_URL";
/// The longest that a signature holds, seconds.
const LONGEST: u32 = 7 * 24 * 3600;

/// What is to be shared.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Shared {
    bucket: String,
    key: String,
    #[serde(default)]
    version: Option<String>,
    /// For how long.
    seconds: u32,
}

/// Makes a link, and says when it ends: with the key that signs it at the latest.
pub async fn link(
    signer: &Signer,
    sessions: &Sessions,
    endpoint: &str,
    session: &Session,
    wanted: Shared,
) -> Result<Response<Content>, Refused> {
    let Shared { bucket, key, version, seconds } = wanted;
    if bucket.is_empty() || key.is_empty() || !(1..=LONGEST).contains(&seconds) {
        return Err(Refused::bad("a link is for one object, and for seven days at most"));
    }
    if key.split('/').any(|part| matches!(part, "." | "..")) {
        return Err(Refused::bad(
            "browsers change names with . or .. between slashes: this object cannot be shared by a link",
        ));
    }
    let named = (&*bucket, &*key, version.as_deref());
    let url = signer.link(endpoint, named, seconds, session.with()).await.map_err(|_| Refused::busy())?;
    let (wished_ms, key_ends_ms) =
        (sessions.now_ms() + u64::from(seconds) * 1000, sessions.key_ends_ms(session.with()));
    let told = object!({ "url": url, "until_ms": wished_ms.min(key_ends_ms), "shortened": key_ends_ms < wished_ms });
    Ok(json(StatusCode::OK, &told))
}
