//! Locates the versions of one key, and ingests them in order.

use holdfast_cluster::router::{RequestModes, RouteError};
use holdfast_wire::id::{GroupId, ObjectKey, Seq, VersionId};
use holdfast_wire::migration::{IngestContent, IngestVersion, KeySelection, KeyState, VersionRank, had_id};
use holdfast_wire::object::{Object, Summary};
use holdfast_wire::request::{GetObject, ListFrom, ListVersions, NotRead, Refusal, Write, WriteOutcome};
use http::HeaderMap;

use super::{MigratingBucket, MigrationError, STRONG};
use crate::remote::history::KeyHistory;

/// Older than any possible version, so it names none.
const NO_VERSION: VersionId = VersionId::Of(Seq { group: GroupId::ROOT, index: 0 });

/// Where a version is.
pub enum VersionLocation {
    /// The version is local under this ID, or does not exist. `None` stands for the current object.
    Local(Option<VersionId>),
    /// The version exists only in the source.
    Pending(PendingVersion),
}

/// A version that has not been ingested yet.
#[derive(Clone)]
pub struct PendingVersion {
    pub history: KeyHistory,
    /// Its position in `history`.
    pub place: u32,
    pub state: KeyState,
}

impl PendingVersion {
    /// Its entry in the source's listing.
    pub fn summary(&self) -> &Summary {
        &self.history.versions[self.place as usize].summary
    }

    /// Its version ID in the source.
    pub fn source_id(&self) -> &str {
        &self.history.versions[self.place as usize].id
    }

    /// Its size, plus that of the newer versions that have to be ingested first.
    pub fn bytes(&self) -> u64 {
        self.history.versions[self.state.brought as usize..=self.place as usize]
            .iter()
            .map(|entry| entry.summary.size)
            .sum()
    }
}

impl MigratingBucket {
    /// Reads a key's state from its shard.
    pub async fn state(&self, key: &ObjectKey) -> Result<KeyState, MigrationError> {
        Ok(match self.states(KeySelection::These(vec![key.clone()])).await? {
            Some(mut states) => states.remove(key).unwrap_or_default(),
            None => KeyState { complete: true, ..KeyState::default() },
        })
    }

    /// Lists a key's versions in the source.
    pub async fn history(&self, key: &ObjectKey) -> Result<KeyHistory, MigrationError> {
        Ok(self.lister(true).await?.history(key).await?)
    }

    /// Locates a version by its local or source ID, or the current object if there is no ID.
    pub async fn find(&self, key: &ObjectKey, id: Option<&str>) -> Result<VersionLocation, MigrationError> {
        // Read the state first. A version that is ingested in the meantime is then still found in the source.
        let state = self.state(key).await?;

        let nowhere = VersionLocation::Local(id.map(|id| id.parse().unwrap_or(NO_VERSION)));
        if let Some(id) = id
            && let Some(version) = self.find_local(key, id).await?
        {
            return Ok(VersionLocation::Local(Some(version)));
        }
        if state.complete
            || id.is_none() && state.knows_current()
            || self.copied().passed(key.as_str()) && !self.may_be_hidden(key).await?
        {
            return Ok(nowhere);
        }
        let history = self.history(key).await?;
        if state.history.is_some_and(|known| known != history.fingerprint()) {
            return Err(MigrationError::Changed);
        }
        let found = (0..)
            .zip(&history.versions)
            .find(|(_, entry)| id.is_none_or(|id| id == entry.id || id.parse() == Ok(entry.summary.version())));
        Ok(match found {
            Some((place, entry)) if state.awaits(place, entry.summary.versioned) => {
                VersionLocation::Pending(PendingVersion { history, place, state })
            }
            Some(_) | None => nowhere,
        })
    }

    /// Whether the source may have this key without listing it, because one of its directories is also an object.
    async fn may_be_hidden(&self, key: &ObjectKey) -> Result<bool, MigrationError> {
        let key = key.as_str();
        let parents: Vec<ObjectKey> = key.match_indices('/').filter_map(|(at, _)| key[..at].parse().ok()).collect();
        if parents.is_empty() {
            return Ok(false);
        }
        Ok(self
            .states(KeySelection::These(parents))
            .await?
            .is_some_and(|states| states.values().any(|state| state.brought > 0)))
    }

    async fn find_local(&self, key: &ObjectKey, id: &str) -> Result<Option<VersionId>, MigrationError> {
        if let Ok(version) = id.parse() {
            match self.local_record(key, Some(version)).await {
                Ok(_) | Err(RouteError::NotRead(NotRead::DeleteMarker { .. })) => return Ok(Some(version)),
                Err(RouteError::NotRead(NotRead::NoSuchVersion)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let before_brought = VersionId::Of(Seq { group: GroupId(1), index: 0 });
        let brought = self.local_versions(key, before_brought).await?;
        Ok(brought.iter().find(|summary| had_id(summary.seq, id)).map(Summary::version))
    }

    /// Reads the record of a local version.
    pub async fn local_record(&self, key: &ObjectKey, version: Option<VersionId>) -> Result<Object, RouteError> {
        let (bucket, key) = (self.bucket.id, key.clone());
        let get = GetObject::record(bucket, key, version);
        Ok(self.local.router.get(&self.bucket, STRONG, get).await?.object)
    }

    /// Lists the local versions of a key that are older than `after`.
    pub async fn local_versions(&self, key: &ObjectKey, after: VersionId) -> Result<Vec<Summary>, MigrationError> {
        let mut all: Vec<Summary> = Vec::new();
        loop {
            let list = ListVersions {
                bucket: self.bucket.id,
                prefix: key.to_string(),
                delimiter: None,
                after: ListFrom::After(key.to_string()),
                after_version: Some(all.last().map_or(after, |last| VersionId::Of(last.seq))),
                limit: 100,
            };
            let page = self.local.router.list_versions(&self.bucket, STRONG, list).await?;
            let more = page.more && page.versions.iter().all(|listed| listed.key == key.as_str());
            all.extend(
                page.versions.into_iter().filter(|listed| listed.key == key.as_str()).map(|listed| listed.summary),
            );
            if !more {
                return Ok(all);
            }
        }
    }

    /// Ingests a version unless it is local already. Returns its local ID.
    pub async fn require(&self, key: &ObjectKey, id: Option<&str>) -> Result<Option<VersionId>, MigrationError> {
        match self.find(key, id).await? {
            VersionLocation::Local(version) => Ok(version),
            VersionLocation::Pending(pending) => {
                self.ingest(&pending.history, pending.state, pending.place, &HeaderMap::new()).await?;
                Ok(id.map(|_| pending.summary().version()))
            }
        }
    }

    /// Like [`require`](Self::require), before a version is deleted. All versions of the key are ingested, because the
    /// next one may become current.
    pub async fn require_all(&self, key: &ObjectKey, id: &str) -> Result<Option<VersionId>, MigrationError> {
        let state = self.state(key).await?;
        if !state.complete && !self.copied().passed(key.as_str()) {
            self.ingest_all(&self.history(key).await?, state).await?;
        }
        self.require(key, Some(id)).await
    }

    /// Ingests all pending versions of a key.
    pub async fn ingest_all(&self, history: &KeyHistory, state: KeyState) -> Result<(), MigrationError> {
        self.ingest(history, state, u32::MAX, &HeaderMap::new()).await
    }

    /// Ingests the versions up to and including the one at `place`. `customer` holds the SSE-C headers for that one.
    pub(super) async fn ingest(
        &self,
        history: &KeyHistory,
        mut state: KeyState,
        place: u32,
        customer: &HeaderMap,
    ) -> Result<(), MigrationError> {
        let (none, fingerprint) = (HeaderMap::new(), history.fingerprint());
        while !state.complete && state.brought <= place {
            if state.history.is_some_and(|known| known != fingerprint) {
                return Err(MigrationError::Changed);
            }
            let (next, of) = (state.brought, history.versions.len() as u32);
            let pending =
                history.versions.get(next as usize).is_some_and(|entry| state.awaits(next, entry.summary.versioned));
            let brought = async {
                let version = match pending {
                    true => Some(
                        Box::pin(self.fetch(history, next as usize, if next == place { customer } else { &none }))
                            .await?,
                    ),
                    false => None,
                };
                self.commit(&history.key, fingerprint, VersionRank::Behind { place: next, of }, version).await
            };
            match brought.await {
                Ok(_) => (state.brought, state.complete) = (next + 1, next + 1 >= of),
                Err(error) => {
                    // Another gateway may have ingested it first.
                    state = self.state(&history.key).await?;
                    if !state.complete && state.brought == next {
                        return Err(error);
                    }
                }
            }
        }
        Ok(())
    }

    /// Commits a fetched version to its shard.
    pub(super) async fn commit(
        &self,
        key: &ObjectKey,
        history: u64,
        rank: VersionRank,
        version: Option<(Object, IngestContent)>,
    ) -> Result<WriteOutcome, MigrationError> {
        let bring =
            IngestVersion { bucket: self.bucket.id, key: key.clone(), id: self.origin.id, history, rank, version };
        // If the shard rejects the write, it reclaims the blob.
        match self.local.router.write(&self.bucket, key, RequestModes::default(), Write::Ingest(Box::new(bring))).await
        {
            // This concerns the staging upload, which the client knows nothing about.
            Err(RouteError::Refused(Refusal::NoSuchUpload)) => Err(RouteError::Refused(Refusal::NotAwaited).into()),
            written => Ok(written?.outcome),
        }
    }
}
