//! Lists a remote bucket key by key in byte order, each key with all its versions.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_wire::id::ObjectKey;
use holdfast_wire::migration::{VERSIONS_MAX, had_id, ingested_seq, seq_of};
use http::Method;
use xxhash_rust::xxh3::Xxh3;

use super::description::ObjectDescription;
use super::directory;
use super::listing::{NULL, RemoteListEntry};
use super::request::OutgoingRequest;
use super::store::{Product, RemoteStore};
use super::walk::{FEW, ListScope, MANY, Stretch};
use crate::{RemoteError, RemoteRequestError};

/// The versions of one key.
#[derive(Clone, Debug)]
pub struct KeyHistory {
    pub key: ObjectKey,
    /// Newest first, with the sequence numbers that they get when they are ingested.
    pub versions: Vec<RemoteListEntry>,
}

impl KeyHistory {
    /// A hash that changes when the key is written or deleted on the remote.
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
    pub keys: Vec<KeyHistory>,
    pub prefixes: Vec<String>,
    /// The last key or common prefix, if more may follow.
    pub more_after: Option<String>,
}

/// Lists a remote bucket.
pub struct Lister {
    pub store: Arc<RemoteStore>,
    /// The bucket's name on the remote.
    pub bucket: String,
    /// Whether to list all versions, or only current objects.
    pub versions: bool,
}

impl Lister {
    fn scope(&self) -> ListScope<'_> {
        ListScope { store: &self.store, bucket: &self.bucket, versions: self.versions }
    }

    /// Lists about `limit` entries after `after`. Only the last page may be empty.
    pub async fn page(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
        after: &str,
        limit: u32,
    ) -> Result<HistoryPage, RemoteRequestError> {
        // Some stores reject a marker outside of the prefix.
        if after > prefix && !after.starts_with(prefix) {
            return Ok(HistoryPage::default());
        }
        let stretch = match self.sorted_page(prefix, delimiter, after, limit).await? {
            Some(stretch) => stretch,
            None => directory::page(self.scope(), prefix, delimiter, after, limit).await?,
        };
        let more_after = stretch.names.keys().next_back().filter(|_| stretch.more).cloned();
        let mut page = HistoryPage { more_after, ..HistoryPage::default() };
        for (name, entries) in stretch.names {
            match entries {
                Some(entries) => page.keys.push(self.ordered(name, entries).await?),
                None => page.prefixes.push(name),
            }
        }
        Ok(page)
    }

    /// Lists a store that sorts as S3 does; `None` if it turns out not to.
    async fn sorted_page(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
        after: &str,
        limit: u32,
    ) -> Result<Option<Stretch>, RemoteRequestError> {
        let (mut walk, mut found) = (self.scope().walk(prefix, delimiter, after), Stretch::default());
        while !self.store.lists_by_directory()
            && found.names.len() < 2
            && let Some(listing) = walk.next(Some((limit + 1).clamp(FEW, MANY))).await?
        {
            let floor = found.names.keys().next_back().map_or(after, String::as_str);
            let sorted =
                listing.entries.iter().filter(|entry| !entry.summary.marker).is_sorted_by_key(|entry| &entry.key);
            if !sorted || listing.entries.iter().any(|entry| entry.key.as_str() < floor) {
                self.store.note_unsorted_listing();
            }
            found.add(listing.entries.into_iter().filter(|entry| entry.key.as_str() > after));
            let follows = |common: &String| common.as_str() > after || common != after && after.starts_with(common);
            found.names.extend(listing.prefixes.into_iter().filter(follows).map(|common| (common, None)));
        }
        found.more = walk.next.is_some();
        if found.more && self.versions {
            // The last key may have more versions on the next page.
            found.names.pop_last();
        }
        Ok((!self.store.lists_by_directory()).then_some(found))
    }

    /// Lists one key. It has no versions if it does not exist.
    pub async fn history(&self, key: &ObjectKey) -> Result<KeyHistory, RemoteRequestError> {
        if self.store.misreads(&self.bucket, key.as_str()).await? {
            return Ok(KeyHistory { key: key.clone(), versions: Vec::new() });
        }
        let mut entries = self.scope().entries(key.as_str(), FEW).await?;
        if entries.is_empty() {
            entries.extend(self.unlisted(key.as_str()).await?);
        }
        self.ordered(key.to_string(), entries).await
    }

    /// Looks for an object that exists but is not listed. MinIO hides `a/b` while there is an object `a`.
    async fn unlisted(&self, key: &str) -> Result<Option<RemoteListEntry>, RemoteRequestError> {
        // MinIO would answer for a different key if this one is not a plain path.
        let is_path = key.contains('/') && key.split('/').all(|segment| !matches!(segment, "" | "." | ".."));
        if !is_path || self.store.product() != Product::MinIo {
            return Ok(None);
        }
        let response = match self.store.read_object(&OutgoingRequest::new(Method::HEAD, &self.bucket, key)).await {
            Err(RemoteRequestError::Rejected(_)) => return Ok(None),
            response => response?,
        };
        let described = ObjectDescription(&response.head.headers);
        let id = described.text("x-amz-version-id").filter(|_| self.versions).unwrap_or_else(|| NULL.to_owned());
        let mut summary = described.head(key, None)?.object.summary;
        summary.versioned = id != NULL;
        Ok(Some(RemoteListEntry { key: key.to_owned(), id, latest: true, in_order: true, summary }))
    }

    /// Translates a version ID that a migration has issued back to the remote's. Any other ID is returned unchanged.
    pub async fn source_id(&self, key: &str, id: &str) -> Result<String, RemoteRequestError> {
        let Some(seq) = ingested_seq(id) else { return Ok(id.to_owned()) };
        let entries = self.scope().entries(key, MANY).await?;
        // A remote Holdfast may have ingested the version itself.
        let own = entries.iter().find(|entry| entry.id == id);
        let found = own.or_else(|| entries.iter().find(|entry| had_id(seq, &entry.id)));
        Ok(found.map_or(id, |entry| &entry.id).to_owned())
    }

    /// Returns the key or common prefix at which one of the remote's continuation tokens resumes.
    pub async fn continued(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
        token: &str,
    ) -> Result<Option<String>, RemoteRequestError> {
        let mut walk = self.scope().resume(prefix, delimiter, token);
        while let Some(listing) = walk.next(Some(1)).await? {
            if let Some(first) = listing.entries.into_iter().map(|entry| entry.key).chain(listing.prefixes).min() {
                return Ok(Some(first));
            }
        }
        Ok(None)
    }

    /// Lists current keys exactly as the remote pages through them, without assuming any order. Returns them with the
    /// token for the next page. The first page has the empty token.
    pub async fn unsorted_page(&self, token: &str) -> Result<(Vec<String>, Option<String>), RemoteRequestError> {
        let listing = self.scope().resume("", None, token).next(Some(MANY)).await?.unwrap_or_default();
        let next = listing.next.iter().find(|(name, _)| name == "continuation-token").map(|(_, token)| token.clone());
        if next.is_none() && !listing.next.is_empty() {
            return Err(RemoteError::invalid_response("a truncated listing has no continuation token").into());
        }
        Ok((listing.entries.into_iter().map(|entry| entry.key).collect(), next))
    }

    /// Lists the keys that have open multipart uploads.
    pub async fn uploads(&self) -> Result<BTreeSet<String>, RemoteRequestError> {
        let mut keys = BTreeSet::new();
        // Without a prefix, MinIO may list the uploads of other buckets too.
        for key in self.scope().uploads("").await? {
            if self.scope().uploads(&key).await?.contains(&key) {
                keys.insert(key);
            }
        }
        Ok(keys)
    }

    async fn ordered(&self, key: String, entries: Vec<RemoteListEntry>) -> Result<KeyHistory, RemoteRequestError> {
        let listed = entries.len();
        let mut versions = match entries.iter().all(|entry| entry.in_order) || self.store.lists_by_directory() {
            true => entries,
            false => self.one_by_one(&key, entries).await?,
        };
        if versions.len() > VERSIONS_MAX as usize {
            return Err(RemoteError::Unusable(format!("{key:?} has more than {VERSIONS_MAX} versions")).into());
        }
        // The sort is stable, and only moves the current version to the front.
        versions.sort_by_key(|entry| !entry.latest);
        let ids: BTreeSet<_> = versions.iter().map(|entry| &entry.id).collect();
        if ids.len() < versions.len().max(listed) || versions.first().is_some_and(|newest| !newest.latest) {
            return Err(RemoteError::invalid_response("the listing repeats or omits a version").into());
        }
        for (place, entry) in (0..).zip(&mut versions) {
            entry.summary.seq = seq_of(place, &entry.id);
        }
        Ok(KeyHistory {
            key: key.try_into().map_err(|_| RemoteError::invalid_response("a listed key is invalid"))?,
            versions,
        })
    }

    /// Finds out how versions and delete markers alternate, by listing them singly until only one kind is left.
    /// Timestamps cannot tell, because a renamed object keeps its old one.
    async fn one_by_one(
        &self,
        key: &str,
        mut rest: Vec<RemoteListEntry>,
    ) -> Result<Vec<RemoteListEntry>, RemoteRequestError> {
        let (mut walk, mut ordered) = (self.scope().walk(key, None, ""), Vec::new());
        while rest.iter().any(|entry| entry.summary.marker != rest[0].summary.marker) {
            let listing = walk.next(Some(1)).await?;
            let listing = listing.filter(|listing| listing.entries.iter().all(|entry| entry.key == key));
            for entry in listing.ok_or(RemoteError::invalid_response("the listing omits a version"))?.entries {
                rest.retain(|other| other.id != entry.id);
                ordered.push(entry);
            }
        }
        ordered.extend(rest);
        Ok(ordered)
    }
}
