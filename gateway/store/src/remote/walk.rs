//! Follows a remote's listing from page to page with the remote's own markers.

use std::collections::{BTreeMap, BTreeSet};

use http::Method;

use super::listing::{Listing, RemoteListEntry};
use super::request::OutgoingRequest;
use super::store::RemoteStore;
use crate::{RemoteError, RemoteRequestError};

/// The page size if only one key is needed.
pub const FEW: u32 = 16;

/// The largest page that S3 returns.
pub const MANY: u32 = 1000;

/// A contiguous stretch of a listing, in byte order.
#[derive(Default)]
pub struct Stretch {
    /// All entries of each key. `None` stands for a common prefix.
    pub names: BTreeMap<String, Option<Vec<RemoteListEntry>>>,
    /// Whether more may follow. If so, `names` is not empty.
    pub more: bool,
}

impl Stretch {
    pub fn add(&mut self, entries: impl Iterator<Item = RemoteListEntry>) {
        for entry in entries {
            self.names.entry(entry.key.clone()).or_default().get_or_insert_default().push(entry);
        }
    }
}

/// Selects what is listed.
#[derive(Clone, Copy)]
pub struct ListScope<'a> {
    pub store: &'a RemoteStore,
    pub bucket: &'a str,
    /// Whether to list all versions, or only current objects.
    pub versions: bool,
}

pub struct Walk<'a> {
    store: &'a RemoteStore,
    request: OutgoingRequest,
    root: &'static str,
    /// The parameters for the next page; `None` at the end.
    pub next: Option<Vec<(String, String)>>,
    /// Those of earlier pages, to detect a loop.
    seen: BTreeSet<Vec<(String, String)>>,
}

impl<'a> ListScope<'a> {
    /// Lists the keys under `prefix` that follow `after`.
    pub fn walk(self, prefix: &str, delimiter: Option<&str>, after: &str) -> Walk<'a> {
        let mut request = OutgoingRequest::new(Method::GET, self.bucket, "").with("prefix", prefix);
        request.query.extend(delimiter.map(|delimiter| ("delimiter".to_owned(), delimiter.to_owned())));
        let (request, root, marker) = match self.versions {
            true => (request.with("versions", ""), "ListVersionsResult", "key-marker"),
            false => (request.with("list-type", "2"), "ListBucketResult", "start-after"),
        };
        let start = (!after.is_empty() && after >= prefix).then(|| (marker.to_owned(), after.to_owned()));
        Walk { store: self.store, request, root, next: Some(start.into_iter().collect()), seen: BTreeSet::new() }
    }

    /// Lists current objects from one of the remote's continuation tokens.
    pub fn resume(self, prefix: &str, delimiter: Option<&str>, token: &str) -> Walk<'a> {
        let start = (!token.is_empty()).then(|| ("continuation-token".to_owned(), token.to_owned()));
        Walk { next: Some(start.into_iter().collect()), ..Self { versions: false, ..self }.walk(prefix, delimiter, "") }
    }

    /// Lists the keys under `prefix` that have open multipart uploads.
    pub async fn uploads(self, prefix: &str) -> Result<BTreeSet<String>, RemoteRequestError> {
        let mut request = OutgoingRequest::new(Method::GET, self.bucket, "").with("uploads", "");
        request.query.extend((!prefix.is_empty()).then(|| ("prefix".to_owned(), prefix.to_owned())));
        let mut walk = Walk { request, root: "ListMultipartUploadsResult", ..self.walk("", None, "") };
        let mut keys = BTreeSet::new();
        while let Some(listing) = walk.next(None).await? {
            keys.extend(listing.uploads);
        }
        Ok(keys)
    }

    /// Lists the entries of one key. `limit` is the size of the first page.
    pub async fn entries(self, key: &str, limit: u32) -> Result<Vec<RemoteListEntry>, RemoteRequestError> {
        Ok(self.entries_within(key, limit, usize::MAX).await?.unwrap_or_default())
    }

    /// Like [`entries`](Self::entries); `None` if they do not end within this many pages.
    pub async fn entries_within(
        self,
        key: &str,
        mut limit: u32,
        mut pages: usize,
    ) -> Result<Option<Vec<RemoteListEntry>>, RemoteRequestError> {
        // In byte order, a key comes first among those that start with it. In a directory, its siblings may precede it.
        let by_directory = self.store.lists_by_directory() && !key.ends_with('/');
        let end = if by_directory { format!("{key}/") } else { key.to_owned() };
        if by_directory {
            limit = MANY;
        }
        let (mut walk, mut entries) = (self.walk(key, by_directory.then_some("/"), ""), Vec::new());
        while let Some(listing) = walk.next(Some(limit)).await? {
            let passed = listing.entries.iter().any(|entry| entry.key > end);
            entries.extend(listing.entries.into_iter().filter(|entry| entry.key == key));
            if passed {
                break;
            }
            (limit, pages) = (MANY, pages.saturating_sub(1));
            if pages == 0 && walk.next.is_some() {
                return Ok(None);
            }
        }
        Ok(Some(entries))
    }
}

impl Walk<'_> {
    pub async fn next(&mut self, limit: Option<u32>) -> Result<Option<Listing>, RemoteRequestError> {
        let Some(markers) = self.next.take() else { return Ok(None) };
        let mut request = self.request.clone().with("encoding-type", "url");
        request.query.extend(markers.clone());
        request.query.extend(limit.map(|limit| ("max-keys".to_owned(), limit.to_string())));
        self.seen.insert(markers);
        let listing = Listing::read(&self.store.text(&request).await?, self.root).and_then(|listing| {
            match !listing.next.is_empty() && self.seen.contains(&listing.next) {
                true => Err(RemoteError::invalid_response("the listing repeats a page")),
                false => Ok(listing),
            }
        });
        let listing = listing.inspect_err(|error| self.store.report(error))?;
        self.next = Some(listing.next.clone()).filter(|next| !next.is_empty());
        Ok(Some(listing))
    }
}
