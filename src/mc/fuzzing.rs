//! The parsers of the admin APIs, for the fuzz targets.

use http::Method;

use super::document::{Audience, MinioPolicy};
pub use super::encryption::{decrypt, encrypt};
use super::route::Operation;
use crate::resource::provision::Provision;

/// The `mc admin` command that sends a request; `None` if it is not offered.
pub fn command(method: &Method, path: &str) -> Option<&'static str> {
    Operation::of(method, path).ok().map(|(_, command)| command)
}

/// Translates the body of `mc admin policy create`.
pub fn translate_policy(body: &[u8]) -> Result<String, String> {
    let document = serde_json::from_slice(body).map_err(|error| error.to_string())?;
    Ok(MinioPolicy::new(&document, Audience::Local)?.translated.as_str().unwrap_or_default().to_owned())
}

/// Parses the largest document of Holdfast's own admin API, and returns the number of its users.
pub fn provisioned_users(body: &[u8]) -> Option<usize> {
    serde_json::from_slice::<Provision>(body).ok().map(|provision| provision.users.len())
}
