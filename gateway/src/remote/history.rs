//! What another store has in a bucket, key by key: each with all its versions, in order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_wire::id::ObjectKey;
use holdfast_wire::moving::{VERSIONS_MAX, seq_of};
use http::Method;
use xxhash_rust::xxh3::Xxh3;

use super::error::RemoteError;
use super::listing::{Listing, RemoteListEntry, newest_first};
use super::request::OutgoingRequest;
use super::store::{RemoteRequestError, RemoteStore};

/// Entries that are asked for where one key is wanted.
const FEW: u32 = 16;
/// The most that S3 lists at once.
const MANY: u32 = 1000;

/// The versions of one key.
#[derive(Clone, Debug)]
pub struct KeyHistory {
    /// The key.
    pub key: ObjectKey,
    /// Newest first, with the numbers that they get here.
    pub versions: Vec<RemoteListEntry>,
}

impl KeyHistory {
    /// Changes when somebody writes or deletes the key there.
    pub fn fingerprint(&self) -> u64 {
        let mut hash = Xxh3::new();
        for RemoteListEntry { id, summary, .. } in &self.versions {
            hash.update(format!("{id} {} {} {}\n", summary.etag, summary.size, summary.modified_ms / 1000).as_bytes());
        }
        hash.digest()
    }
}

/// Whole keys and common prefixes, each in order.
#[derive(Debug, Default)]
pub struct HistoryPage {
    /// Keys.
    pub keys: Vec<KeyHistory>,
    /// Common prefixes.
    pub prefixes: Vec<String>,
    /// The last of either, if more may follow.
    pub more_after: Option<String>,
}

/// A bucket in another store, to be listed.
pub struct Lister {
    /// The store.
    pub store: Arc<RemoteStore>,
    /// The bucket's name there.
    pub bucket: String,
    /// Whether to list all versions, or current objects alone.
    pub versions: bool,
}

/// A listing under way.
struct HistoryCursor<'a> {
    store: &'a RemoteStore,
    outgoing: OutgoingRequest,
    root: &'static str,
    /// Where to go on; `None` at the end.
    next: Option<Vec<(String, String)>>,
    /// Where it has been.
    seen: BTreeSet<Vec<(String, String)>>,
}

impl HistoryCursor<'_> {
    async fn next(&mut self, limit: Option<u32>) -> Result<Option<Listing>, RemoteRequestError> {
        let Some(markers) = self.next.take() else { return Ok(None) };
        let mut outgoing = self.outgoing.clone().with("encoding-type", "url");
        outgoing.query.extend(markers.clone());
        outgoing.query.extend(limit.map(|limit| ("max-keys".to_owned(), limit.to_string())));
        let listing = match self.seen.insert(markers) {
            true => Listing::read(&self.store.text(&outgoing).await?, self.root),
            false => Err(RemoteError::nonsense("a listing that goes in circles")),
        };
        let listing = listing.inspect_err(|trouble| self.store.complain(trouble))?;
        self.next = Some(listing.next.clone()).filter(|next| !next.is_empty());
        Ok(Some(listing))
    }
}

impl Lister {
    /// About `limit` entries behind `after`, and at least one key or common prefix unless it is the last page.
    pub async fn page(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
        after: &str,
        limit: u32,
    ) -> Result<HistoryPage, RemoteRequestError> {
        // Some stores refuse a marker outside of the prefix.
        if after > prefix && !after.starts_with(prefix) {
            return Ok(HistoryPage::default());
        }
        let marker = if self.versions { "key-marker" } else { "start-after" };
        let mut walk = self.walk(prefix, delimiter, (!after.is_empty() && after >= prefix).then_some((marker, after)));
        // `None`: a common prefix.
        let mut found: BTreeMap<String, Option<Vec<RemoteListEntry>>> = BTreeMap::new();
        while found.len() < 2
            && let Some(listing) = walk.next(Some((limit + 1).clamp(FEW, MANY))).await?
        {
            if !listing.entries.iter().filter(|entry| !entry.summary.marker).is_sorted_by_key(|entry| &entry.key) {
                return Err(RemoteError::nonsense("a listing that is not in the order of its keys").into());
            }
            for entry in listing.entries.into_iter().filter(|entry| entry.key.as_str() > after) {
                found.entry(entry.key.clone()).or_default().get_or_insert_default().push(entry);
            }
            let follows = |common: &String| common.as_str() > after || common != after && after.starts_with(common);
            found.extend(listing.prefixes.into_iter().filter(follows).map(|common| (common, None)));
        }
        let mut page = HistoryPage::default();
        if walk.next.is_some() {
            if self.versions {
                // It may have more versions.
                found.pop_last();
            }
            page.more_after = found.keys().next_back().cloned();
        }
        for (text, entries) in found {
            match entries {
                Some(entries) => page.keys.push(self.ordered(text, entries).await?),
                None => page.prefixes.push(text),
            }
        }
        Ok(page)
    }

    /// One key; it has no versions if it is not there.
    pub async fn history(&self, key: &ObjectKey) -> Result<KeyHistory, RemoteRequestError> {
        self.ordered(key.to_string(), self.entries(key.as_str(), FEW, MANY).await?).await
    }

    /// The key or common prefix at which a listing of objects goes on by the store's own token.
    pub async fn continued(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
        token: &str,
    ) -> Result<Option<String>, RemoteRequestError> {
        let mut walk = self.walk(prefix, delimiter, Some(("continuation-token", token)));
        while let Some(listing) = walk.next(Some(1)).await? {
            if let Some(first) = listing.entries.into_iter().map(|entry| entry.key).chain(listing.prefixes).min() {
                return Ok(Some(first));
            }
        }
        Ok(None)
    }

    /// Keys that have open uploads.
    pub async fn uploads(&self) -> Result<BTreeSet<String>, RemoteRequestError> {
        let outgoing = OutgoingRequest::new(Method::GET, &self.bucket, "").with("uploads", "");
        let mut walk = HistoryCursor { outgoing, root: "ListMultipartUploadsResult", ..self.walk("", None, None) };
        let mut keys = BTreeSet::new();
        while let Some(listing) = walk.next(None).await? {
            keys.extend(listing.uploads);
        }
        Ok(keys)
    }

    fn walk(&self, prefix: &str, delimiter: Option<&str>, marker: Option<(&str, &str)>) -> HistoryCursor<'_> {
        let mut outgoing = OutgoingRequest::new(Method::GET, &self.bucket, "").with("prefix", prefix);
        outgoing.query.extend(delimiter.map(|delimiter| ("delimiter".to_owned(), delimiter.to_owned())));
        let (outgoing, root) = match self.versions {
            true => (outgoing.with("versions", ""), "ListVersionsResult"),
            false => (outgoing.with("list-type", "2"), "ListBucketResult"),
        };
        let next = marker.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        HistoryCursor { store: &self.store, outgoing, root, next: Some(next), seen: BTreeSet::new() }
    }

    /// Those of one key, which is the first with itself as the prefix; in pages of `limit`, then of `later`.
    async fn entries(&self, key: &str, mut limit: u32, later: u32) -> Result<Vec<RemoteListEntry>, RemoteRequestError> {
        let (mut walk, mut entries) = (self.walk(key, None, None), Vec::new());
        while let Some(listing) = walk.next(Some(limit)).await? {
            let passed = listing.entries.iter().any(|entry| entry.key != key);
            entries.extend(listing.entries.into_iter().filter(|entry| entry.key == key));
            if passed {
                break;
            }
            limit = later;
        }
        Ok(entries)
    }

    async fn ordered(&self, key: String, entries: Vec<RemoteListEntry>) -> Result<KeyHistory, RemoteRequestError> {
        let listed = entries.len();
        let mut versions = match newest_first(entries) {
            Some(versions) => versions,
            None => self.entries(&key, 1, 1).await?,
        };
        if versions.len() > VERSIONS_MAX as usize {
            return Err(RemoteError::Unusable(format!("{key:?} has more than {VERSIONS_MAX} versions")).into());
        }
        let ids: BTreeSet<_> = versions.iter().map(|entry| &entry.id).collect();
        if ids.len() < versions.len().max(listed) || versions.first().is_some_and(|newest| !newest.latest) {
            return Err(RemoteError::nonsense("a listing that repeats or leaves out a version").into());
        }
        for (place, entry) in (0..).zip(&mut versions) {
            entry.summary.seq = seq_of(place, &entry.id);
        }
        Ok(KeyHistory { key: key.try_into().map_err(|_| RemoteError::nonsense("a key that cannot be one"))?, versions })
    }
}
