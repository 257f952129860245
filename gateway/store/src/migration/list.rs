//! Lists a migrating bucket by merging the local objects with the pending ones.
//!
//! The order of the reads matters: the source, then the states of its keys, then the local page. A version that is
//! ingested in the meantime then appears on both sides, never on neither.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use holdfast_cluster::router::RequestModes;
use holdfast_wire::id::{GroupId, ObjectKey, Seq, VersionId};
use holdfast_wire::migration::KeySelection;
use holdfast_wire::object::Summary;
use holdfast_wire::request::{ListFrom, ListObjects, ListPage, ListVersions, ListedVersion, VersionPage};

use super::key::VersionLocation;
use super::{MigratingBucket, MigrationError};
use crate::remote::history::KeyHistory;
use crate::{ObjectIndex, RemoteRequestError, StoreError};

/// After this many pages of deleted keys, their common prefix is shown anyway. An empty folder does less harm than a
/// listing that never ends.
const HIDDEN_PAGES: usize = 10;
/// The number of common prefixes that are examined at a time.
const CONCURRENCY: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ListingKind {
    Objects,
    Versions,
}

/// A position in a listing's order.
type ListingPosition = (String, Reverse<Seq>);

/// The position after all versions of a key.
const LAST: Reverse<Seq> = Reverse(Seq { group: GroupId::ROOT, index: 0 });

impl ObjectIndex for MigratingBucket {
    fn list(&self, modes: RequestModes, list: ListObjects) -> BoxFuture<'_, Result<ListPage, StoreError>> {
        Box::pin(async move {
            let ListObjects { bucket, prefix, delimiter, after, limit } = list;
            let list = ListVersions { bucket, prefix, delimiter, after, after_version: None, limit };
            let page = self.merged(ListingKind::Objects, modes, list).await?;
            let objects = page.versions.into_iter().map(|listed| (listed.key, listed.summary)).collect();
            Ok(ListPage { objects, prefixes: page.prefixes, more: page.more })
        })
    }

    fn list_versions(&self, modes: RequestModes, list: ListVersions) -> BoxFuture<'_, Result<VersionPage, StoreError>> {
        Box::pin(async move { Ok(self.merged(ListingKind::Versions, modes, list).await?) })
    }

    fn version_marker<'a>(&'a self, key: &'a str, id: &'a str) -> BoxFuture<'a, Result<Option<VersionId>, StoreError>> {
        Box::pin(async move {
            let Ok(key) = key.parse() else { return Ok(None) };
            Ok(match self.find(&key, Some(id)).await? {
                VersionLocation::Local(version) => version,
                VersionLocation::Pending(pending) => Some(VersionId::Of(pending.summary().seq)),
            })
        })
    }

    fn foreign_token<'a>(
        &'a self,
        prefix: &'a str,
        delimiter: Option<&'a str>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<Option<ListFrom>, StoreError>> {
        Box::pin(async move {
            if self.is_finished() {
                return Ok(None);
            }
            match self.lister(false).await?.continued(prefix, delimiter, token).await {
                Err(RemoteRequestError::Rejected(_)) => Ok(None),
                next => Ok(Some(ListFrom::After(next?.map_or(format!("{prefix}{}", char::MAX), just_before)))),
            }
        })
    }

    fn prepare_delete<'a>(
        &'a self,
        key: &'a ObjectKey,
        id: Option<&'a str>,
        conditional: bool,
    ) -> BoxFuture<'a, Result<Option<VersionId>, StoreError>> {
        Box::pin(async move {
            Ok(match id {
                Some(id) => self.require_all(key, id).await?,
                None if conditional => self.require(key, None).await?,
                None => None,
            })
        })
    }
}

impl MigratingBucket {
    async fn merged(
        &self,
        kind: ListingKind,
        modes: RequestModes,
        mut list: ListVersions,
    ) -> Result<VersionPage, MigrationError> {
        let copied = self.copied();
        if copied.passed(list.after.text().max(&list.prefix)) {
            let page = self.local_page(kind, modes, &list).await?;
            if copied.passed_all(&list.prefix) || end(kind, &page).is_some_and(|(last, _)| copied.passed(&last)) {
                return Ok(page);
            }
        }
        let lister = self.lister(kind == ListingKind::Versions).await?;
        loop {
            let after = list.after.text();
            let mut theirs = lister.page(&list.prefix, list.delimiter.as_deref(), after, list.limit).await?;
            if let (Some(_), true, Ok(key)) = (list.after_version, after.starts_with(&list.prefix), after.parse()) {
                theirs.keys.insert(0, lister.history(&key).await?);
            }
            let mut pending = self.pending(kind, theirs.keys).await?;
            if let Some(VersionId::Of(seq)) = list.after_version {
                pending.retain(|listed| listed.key != after || listed.summary.seq < seq);
            }
            let prefixes = stream::iter(theirs.prefixes).map(|common| self.if_pending_below(kind, common));
            let prefixes: Vec<_> = prefixes.buffered(CONCURRENCY).try_collect().await?;
            let source =
                VersionPage { versions: pending, prefixes: prefixes.into_iter().flatten().collect(), more: false };
            let local = self.local_page(kind, modes, &list).await?;
            let page = merge(kind, local, source, theirs.more_after.clone(), list.limit as usize);
            match theirs.more_after {
                Some(last) if page.versions.is_empty() && page.prefixes.is_empty() => {
                    let rest = last.strip_prefix(&list.prefix).unwrap_or_default();
                    let is_prefix = list.delimiter.as_deref().is_some_and(|delimiter| rest.contains(delimiter));
                    list.after = if is_prefix { ListFrom::AfterPrefix(last) } else { ListFrom::After(last) };
                    list.after_version = None;
                }
                Some(_) | None => return Ok(page),
            }
        }
    }

    async fn local_page(
        &self,
        kind: ListingKind,
        modes: RequestModes,
        list: &ListVersions,
    ) -> Result<VersionPage, MigrationError> {
        if kind == ListingKind::Versions {
            return Ok(self.local.router.list_versions(&self.bucket, modes, list.clone()).await?);
        }
        let ListVersions { bucket, prefix, delimiter, after, limit, .. } = list.clone();
        let page = self
            .local
            .router
            .list(&self.bucket, modes, ListObjects { bucket, prefix, delimiter, after, limit })
            .await?;
        let versions = page.objects.into_iter().map(|(key, summary)| ListedVersion { key, latest: true, summary });
        Ok(VersionPage { versions: versions.collect(), prefixes: page.prefixes, more: page.more })
    }

    /// Returns the entries of these keys that the shards do not have yet.
    async fn pending(&self, kind: ListingKind, keys: Vec<KeyHistory>) -> Result<Vec<ListedVersion>, MigrationError> {
        let mut pending = Vec::new();
        let Some(states) =
            self.states(KeySelection::These(keys.iter().map(|history| history.key.clone()).collect())).await?
        else {
            return Ok(pending);
        };
        for KeyHistory { key, versions } in keys {
            let state = states.get(&key).copied().unwrap_or_default();
            for (place, entry) in (0..).zip(versions) {
                let latest = place == 0 && !state.knows_current();
                if latest || kind == ListingKind::Versions && state.awaits(place, entry.summary.versioned) {
                    let summary = Summary { owner: self.bucket.owner.clone(), ..entry.summary };
                    pending.push(ListedVersion { key: entry.key, latest, summary });
                }
            }
        }
        Ok(pending)
    }

    /// Returns a common prefix of the source, unless everything under it is local or deleted.
    async fn if_pending_below(&self, kind: ListingKind, common: String) -> Result<Option<String>, MigrationError> {
        if self.copied().passed_all(&common) {
            return Ok(None);
        }
        let touched =
            self.states(KeySelection::Page { prefix: common.clone(), after: String::new(), limit: 1 }).await?;
        if touched.is_some_and(|states| states.is_empty()) {
            return Ok(Some(common));
        }
        let (lister, mut after) = (self.lister(kind == ListingKind::Versions).await?, String::new());
        for limit in [1].into_iter().chain([1000; HIDDEN_PAGES]) {
            let page = lister.page(&common, None, &after, limit).await?;
            if !self.pending(kind, page.keys).await?.is_empty() {
                break;
            }
            let Some(last) = page.more_after else { return Ok(None) };
            after = last;
        }
        Ok(Some(common))
    }
}

fn place(kind: ListingKind, listed: &ListedVersion) -> ListingPosition {
    (listed.key.clone(), if kind == ListingKind::Versions { Reverse(listed.summary.seq) } else { LAST })
}

/// The end of a truncated page.
fn end(kind: ListingKind, page: &VersionPage) -> Option<ListingPosition> {
    let prefix = page.prefixes.last().map(|common| (common.clone(), LAST));
    page.versions.last().map(|listed| place(kind, listed)).max(prefix).filter(|_| page.more)
}

/// Merges both pages up to the end of the shorter one. The local entry wins at the same position, and as the `null`
/// version.
fn merge(
    kind: ListingKind,
    local: VersionPage,
    mut source: VersionPage,
    source_until: Option<String>,
    limit: usize,
) -> VersionPage {
    let until = end(kind, &local).into_iter().chain(source_until.map(|last| (last, LAST))).min();
    let keys = |has: fn(&&ListedVersion) -> bool| -> BTreeSet<&String> {
        local.versions.iter().filter(has).map(|listed| &listed.key).collect()
    };
    let (nulls, newest) = (keys(|listed| !listed.summary.versioned), keys(|listed| listed.latest));
    source.versions.retain(|listed| listed.summary.versioned || !nulls.contains(&listed.key));
    source.versions.iter_mut().for_each(|listed| listed.latest &= !newest.contains(&listed.key));
    let mut all = BTreeMap::new();
    for side in [source, local] {
        all.extend(side.versions.into_iter().map(|listed| (place(kind, &listed), Some(listed))));
        all.extend(side.prefixes.into_iter().map(|common| ((common, LAST), None)));
    }
    let mut page = VersionPage { more: until.is_some() || all.len() > limit, ..VersionPage::default() };
    for ((text, _), listed) in
        all.into_iter().take_while(|(at, _)| until.as_ref().is_none_or(|until| at <= until)).take(limit)
    {
        match listed {
            Some(listed) => page.versions.push(listed),
            None => page.prefixes.push(text),
        }
    }
    page
}

/// Returns a string before `text`. Only keys with the highest code point at that position lie between the two.
fn just_before(mut text: String) -> String {
    if let Some(lower) = text.pop().and_then(|last| ('\0'..last).next_back()) {
        text.extend([lower, char::MAX]);
    }
    text
}
