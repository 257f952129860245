//! Lists the versions that a forced delete removes, one page at a time.

use holdfast_gateway_protocol::error::slow_down;
use holdfast_gateway_protocol::xml::{child_text, shape};
use percent_encoding::percent_decode_str;
use s3s::S3Result;

use super::steps::Steps;
use crate::call::ObjectName;

/// The keys that are listed.
#[derive(Clone, Copy)]
pub enum Scope<'a> {
    Key(&'a str),
    Prefix(&'a str),
}

/// The key and the version after which a listing continues.
type Marker = (String, String);

pub struct VersionListing<'a> {
    steps: &'a Steps<'a>,
    scope: Scope<'a>,
    /// `None` after the last page.
    after: Option<Marker>,
}

impl<'a> VersionListing<'a> {
    pub fn new(steps: &'a Steps<'a>, scope: Scope<'a>) -> Self {
        Self { steps, scope, after: Some(Marker::default()) }
    }

    /// The next versions and delete markers, which are at most as many as DeleteObjects takes; `None` at the end.
    pub async fn next(&mut self) -> S3Result<Option<Vec<ObjectName>>> {
        let Some(after) = self.after.take() else { return Ok(None) };
        let (Scope::Key(prefix) | Scope::Prefix(prefix)) = self.scope;
        let mut query = vec![("versions", ""), ("encoding-type", "url"), ("max-keys", "1000"), ("prefix", prefix)];
        query.extend((!after.0.is_empty()).then_some(("key-marker", after.0.as_str())));
        query.extend((!after.1.is_empty()).then_some(("version-id-marker", after.1.as_str())));
        let document = self.steps.look_up(&query).await?;
        let page = read(&document, self.steps.bucket).filter(|(_, next)| next.as_ref() != Some(&after));
        let (mut versions, next) = page.ok_or_else(slow_down)?;
        let listed = versions.len();
        // A remote store is not trusted to list only what it was asked for.
        versions.retain(|version| match self.scope {
            Scope::Key(key) => version.key == key,
            Scope::Prefix(prefix) => version.key.starts_with(prefix),
        });
        // A key sorts before all longer keys that begin with it.
        self.after = next.filter(|_| matches!(self.scope, Scope::Prefix(_)) || versions.len() == listed);
        Ok(Some(versions))
    }
}

/// The entries of a page, and the marker of the next; `None` if the document is invalid.
fn read(document: &[u8], bucket: &str) -> Option<(Vec<ObjectName>, Option<Marker>)> {
    let document = shape::response(str::from_utf8(document).ok()?)?;
    let root = document.root_element();
    let is_encoded = child_text(root, "EncodingType").is_some();
    let key = |text: &str| match is_encoded {
        true => percent_decode_str(&text.replace('+', " ")).decode_utf8().ok().map(|key| key.into_owned()),
        false => Some(text.to_owned()),
    };
    let mut versions = Vec::new();
    for entry in root.children().filter(|node| matches!(node.tag_name().name(), "Version" | "DeleteMarker")) {
        let version = child_text(entry, "VersionId").map(str::to_owned);
        versions.push(ObjectName { bucket: bucket.to_owned(), key: key(child_text(entry, "Key")?)?, version });
    }
    if child_text(root, "IsTruncated") != Some("true") {
        return Some((versions, None));
    }
    let version = child_text(root, "NextVersionIdMarker").unwrap_or_default().to_owned();
    Some((versions, Some((key(child_text(root, "NextKeyMarker")?)?, version))))
}
