//! Listings of a moving bucket: what is here, and what is still to come.
//!
//! The order matters: the other store, then the states of its keys, then the shards' own page. A version that arrives meanwhile is then on both
//! sides, never on neither.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use holdfast_wire::id::{GroupId, Seq, VersionId};
use holdfast_wire::moving::{KeySelection, MigrationStage};
use holdfast_wire::object::Summary;
use holdfast_wire::request::{ListFrom, ListObjects, ListPage, ListVersions, ListedVersion, VersionPage};

use super::key::VersionLocation;
use super::{MigratingBucket, MigrationError};
use crate::remote::history::KeyHistory;
use crate::remote::store::RemoteRequestError;
use crate::s3::list::{from_marker, text};
use holdfast_cluster::router::RequestModes;

/// Pages of deleted keys after which their common prefix is shown all the same: an empty folder does less harm than a listing that does not end.
const HIDDEN_PAGES: usize = 10;
/// Common prefixes that are looked into at a time.
const CONCURRENCY: usize = 8;

/// What a listing shows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ListingKind {
    Objects,
    Versions,
}

/// A place in a listing's order.
type ListingPosition = (String, Reverse<Seq>);

/// Behind all versions of a key.
const LAST: Reverse<Seq> = Reverse(Seq { group: GroupId::ROOT, index: 0 });

impl MigratingBucket {
    /// A page of objects.
    pub async fn list(&self, modes: RequestModes, list: ListObjects) -> Result<ListPage, MigrationError> {
        let ListObjects { bucket, prefix, delimiter, after, limit } = list;
        let page = self
            .both(
                ListingKind::Objects,
                modes,
                ListVersions { bucket, prefix, delimiter, after, after_version: None, limit },
            )
            .await?;
        let objects = page.versions.into_iter().map(|listed| (listed.key, listed.summary)).collect();
        Ok(ListPage { objects, prefixes: page.prefixes, more: page.more })
    }

    /// A page of versions.
    pub async fn list_versions(&self, modes: RequestModes, list: ListVersions) -> Result<VersionPage, MigrationError> {
        self.both(ListingKind::Versions, modes, list).await
    }

    /// The version behind which a listing goes on; its id may be the other store's.
    pub async fn version_marker(&self, key: &str, id: &str) -> Result<Option<VersionId>, MigrationError> {
        let Ok(key) = key.parse() else { return Ok(None) };
        Ok(match self.find(&key, Some(id)).await? {
            VersionLocation::Here(version) => version,
            VersionLocation::There(awaited) => Some(VersionId::Of(awaited.summary().seq)),
        })
    }

    /// Where a listing goes on that began while the bucket was elsewhere; `None`: the token is not the other store's either.
    pub async fn continued(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
        token: &str,
    ) -> Result<Option<ListFrom>, MigrationError> {
        if self.origin.stage == MigrationStage::Finished {
            return Ok(None);
        }
        match self.lister(false).await?.continued(prefix, delimiter, token).await {
            Err(RemoteRequestError::Said(_)) => Ok(None),
            next => Ok(Some(ListFrom::After(next?.map_or(format!("{prefix}{}", char::MAX), just_before)))),
        }
    }

    async fn both(
        &self,
        kind: ListingKind,
        modes: RequestModes,
        mut list: ListVersions,
    ) -> Result<VersionPage, MigrationError> {
        let copied = self.copied();
        if copied.passed(text(&list.after).max(&list.prefix)) {
            let page = self.here(kind, modes, &list).await?;
            if copied.passed_all(&list.prefix) || end(kind, &page).is_some_and(|(last, _)| copied.passed(&last)) {
                return Ok(page);
            }
        }
        let lister = self.lister(kind == ListingKind::Versions).await?;
        loop {
            let after = text(&list.after);
            let mut theirs = lister.page(&list.prefix, list.delimiter.as_deref(), after, list.limit).await?;
            if let (Some(_), true, Ok(key)) = (list.after_version, after.starts_with(&list.prefix), after.parse()) {
                theirs.keys.insert(0, lister.history(&key).await?);
            }
            let mut awaited = self.awaited(kind, theirs.keys).await?;
            if let Some(VersionId::Of(seq)) = list.after_version {
                awaited.retain(|listed| listed.key != after || listed.summary.seq < seq);
            }
            let prefixes = stream::iter(theirs.prefixes).map(|common| self.if_awaited_below(kind, common));
            let prefixes: Vec<_> = prefixes.buffered(CONCURRENCY).try_collect().await?;
            let there =
                VersionPage { versions: awaited, prefixes: prefixes.into_iter().flatten().collect(), more: false };
            let here = self.here(kind, modes, &list).await?;
            let page = merge(kind, here, there, theirs.more_after.clone(), list.limit as usize);
            match theirs.more_after {
                Some(last) if page.versions.is_empty() && page.prefixes.is_empty() => {
                    (list.after, list.after_version) =
                        (from_marker(&list.prefix, list.delimiter.as_deref(), Some(&last)), None);
                }
                Some(_) | None => return Ok(page),
            }
        }
    }

    async fn here(
        &self,
        kind: ListingKind,
        modes: RequestModes,
        list: &ListVersions,
    ) -> Result<VersionPage, MigrationError> {
        if kind == ListingKind::Versions {
            return Ok(self.s3.router.list_versions(&self.bucket, modes, list.clone()).await?);
        }
        let ListVersions { bucket, prefix, delimiter, after, limit, .. } = list.clone();
        let page =
            self.s3.router.list(&self.bucket, modes, ListObjects { bucket, prefix, delimiter, after, limit }).await?;
        let versions = page.objects.into_iter().map(|(key, summary)| ListedVersion { key, latest: true, summary });
        Ok(VersionPage { versions: versions.collect(), prefixes: page.prefixes, more: page.more })
    }

    /// What the shards cannot tell yet of these keys.
    async fn awaited(&self, kind: ListingKind, keys: Vec<KeyHistory>) -> Result<Vec<ListedVersion>, MigrationError> {
        let mut awaited = Vec::new();
        let Some(states) =
            self.states(KeySelection::These(keys.iter().map(|history| history.key.clone()).collect())).await?
        else {
            return Ok(awaited);
        };
        for KeyHistory { key, versions } in keys {
            let state = states.get(&key).copied().unwrap_or_default();
            for (place, entry) in (0..).zip(versions) {
                let latest = place == 0 && !state.knows_current();
                if latest || kind == ListingKind::Versions && state.awaits(place, entry.summary.versioned) {
                    let summary = Summary { owner: self.bucket.owner.clone(), ..entry.summary };
                    awaited.push(ListedVersion { key: entry.key, latest, summary });
                }
            }
        }
        Ok(awaited)
    }

    /// A common prefix of the other store, unless all below it is here or deleted.
    async fn if_awaited_below(&self, kind: ListingKind, common: String) -> Result<Option<String>, MigrationError> {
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
            if !self.awaited(kind, page.keys).await?.is_empty() {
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

/// Where a page ends that has more.
fn end(kind: ListingKind, page: &VersionPage) -> Option<ListingPosition> {
    let prefix = page.prefixes.last().map(|common| (common.clone(), LAST));
    page.versions.last().map(|listed| place(kind, listed)).max(prefix).filter(|_| page.more)
}

/// Both pages up to where the shorter one ends. In the same place, and as `null`, ours wins.
fn merge(
    kind: ListingKind,
    here: VersionPage,
    mut there: VersionPage,
    there_until: Option<String>,
    limit: usize,
) -> VersionPage {
    let until = end(kind, &here).into_iter().chain(there_until.map(|last| (last, LAST))).min();
    let keys = |has: fn(&&ListedVersion) -> bool| -> BTreeSet<&String> {
        here.versions.iter().filter(has).map(|listed| &listed.key).collect()
    };
    let (nulls, newest) = (keys(|listed| !listed.summary.versioned), keys(|listed| listed.latest));
    there.versions.retain(|listed| listed.summary.versioned || !nulls.contains(&listed.key));
    there.versions.iter_mut().for_each(|listed| listed.latest &= !newest.contains(&listed.key));
    let mut all = BTreeMap::new();
    for side in [there, here] {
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

/// A text before this one, with no key between them but such as have the last of all characters in that place.
fn just_before(mut text: String) -> String {
    if let Some(lower) = text.pop().and_then(|last| ('\0'..last).next_back()) {
        text.extend([lower, char::MAX]);
    }
    text
}
