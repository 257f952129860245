//! One key: where a version of it is, and bringing its versions in their order.

use holdfast_cluster::router::{RequestModes, RouteError};
use holdfast_wire::id::{GroupId, ObjectKey, Seq, VersionId};
use holdfast_wire::moving::{IngestContent, IngestVersion, KeySelection, KeyState, VersionRank, had_id};
use holdfast_wire::object::{Object, Summary};
use holdfast_wire::request::{GetObject, ListFrom, ListVersions, NotRead, RangeSpec, Refusal, Write, WriteOutcome};
use http::HeaderMap;

use super::{MigratingBucket, MigrationError, STRONG};
use crate::remote::history::KeyHistory;
use crate::s3::versions::OLDEST;

/// Where a version is.
pub enum VersionLocation {
    /// Here or nowhere, under this id; `None`: the current object.
    Here(Option<VersionId>),
    /// In the other store alone.
    There(PendingVersion),
}

/// A version that is still to come.
#[derive(Clone)]
pub struct PendingVersion {
    /// All of its key.
    pub history: KeyHistory,
    /// Which of them.
    pub place: u32,
    /// How far they have come.
    pub state: KeyState,
}

impl PendingVersion {
    /// What the other store lists of it.
    pub fn summary(&self) -> &Summary {
        &self.history.versions[self.place as usize].summary
    }

    /// Its bytes, and those of the versions that have to come before it.
    pub fn bytes(&self) -> u64 {
        self.history.versions[self.state.brought as usize..=self.place as usize]
            .iter()
            .map(|entry| entry.summary.size)
            .sum()
    }
}

impl MigratingBucket {
    /// What the shard knows of a key.
    pub(super) async fn state(&self, key: &ObjectKey) -> Result<KeyState, MigrationError> {
        Ok(match self.states(KeySelection::These(vec![key.clone()])).await? {
            Some(mut states) => states.remove(key).unwrap_or_default(),
            None => KeyState { complete: true, ..KeyState::default() },
        })
    }

    /// What the other store has of it.
    pub(super) async fn history(&self, key: &ObjectKey) -> Result<KeyHistory, MigrationError> {
        Ok(self.lister(true).await?.history(key).await?)
    }

    /// The version with this id, be it ours or the other store's; without one the current object.
    pub(super) async fn find(&self, key: &ObjectKey, id: Option<&str>) -> Result<VersionLocation, MigrationError> {
        // Before the look at what is here: whatever arrives in between is then found there.
        let state = self.state(key).await?;
        let complete = state.complete || self.copied().passed(key.as_str());
        let nowhere = VersionLocation::Here(id.map(|id| id.parse().unwrap_or(OLDEST)));
        if let Some(id) = id
            && let Some(version) = self.find_here(key, id).await?
        {
            return Ok(VersionLocation::Here(Some(version)));
        }
        if complete || id.is_none() && state.knows_current() {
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
                VersionLocation::There(PendingVersion { history, place, state })
            }
            Some(_) | None => nowhere,
        })
    }

    async fn find_here(&self, key: &ObjectKey, id: &str) -> Result<Option<VersionId>, MigrationError> {
        if let Ok(version) = id.parse() {
            match self.record_here(key, Some(version)).await {
                Ok(_) | Err(RouteError::NotRead(NotRead::DeleteMarker { .. })) => return Ok(Some(version)),
                Err(RouteError::NotRead(NotRead::NoSuchVersion)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let before_brought = VersionId::Of(Seq { group: GroupId(1), index: 0 });
        let brought = self.versions_here(key, before_brought).await?;
        Ok(brought.iter().find(|summary| had_id(summary.seq, id)).map(Summary::version))
    }

    /// The record of a version that is here.
    pub(super) async fn record_here(&self, key: &ObjectKey, version: Option<VersionId>) -> Result<Object, RouteError> {
        let (bucket, key) = (self.bucket.id, key.clone());
        let get = GetObject {
            bucket,
            key,
            head: true,
            range: RangeSpec::All,
            condition: Default::default(),
            version,
            seq: None,
        };
        Ok(self.s3.router.get(&self.bucket, STRONG, get).await?.object)
    }

    /// The versions of a key that are here and older than `after`.
    pub(super) async fn versions_here(
        &self,
        key: &ObjectKey,
        after: VersionId,
    ) -> Result<Vec<Summary>, MigrationError> {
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
            let page = self.s3.router.list_versions(&self.bucket, STRONG, list).await?;
            let more = page.more && page.versions.iter().all(|listed| listed.key == key.as_str());
            all.extend(
                page.versions.into_iter().filter(|listed| listed.key == key.as_str()).map(|listed| listed.summary),
            );
            if !more {
                return Ok(all);
            }
        }
    }

    /// Brings a version unless it is here, and gives its id here.
    pub async fn need(&self, key: &ObjectKey, id: Option<&str>) -> Result<Option<VersionId>, MigrationError> {
        match self.find(key, id).await? {
            VersionLocation::Here(version) => Ok(version),
            VersionLocation::There(awaited) => {
                self.bring(&awaited.history, awaited.state, awaited.place, &HeaderMap::new()).await?;
                Ok(id.map(|_| awaited.summary().version()))
            }
        }
    }

    /// The same before a version is deleted: all of its key come, for the next one may become current.
    pub async fn need_all(&self, key: &ObjectKey, id: &str) -> Result<Option<VersionId>, MigrationError> {
        let state = self.state(key).await?;
        if !state.complete && !self.copied().passed(key.as_str()) {
            self.bring_all(&self.history(key).await?, state).await?;
        }
        self.need(key, Some(id)).await
    }

    /// Brings what is still to come of a key.
    pub(super) async fn bring_all(&self, history: &KeyHistory, state: KeyState) -> Result<(), MigrationError> {
        self.bring(history, state, u32::MAX, &HeaderMap::new()).await
    }

    /// Brings versions up to the one at `place`; `customer`: the headers with a client's key for that one.
    pub(super) async fn bring(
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
            let awaited =
                history.versions.get(next as usize).is_some_and(|entry| state.awaits(next, entry.summary.versioned));
            let brought = async {
                let version = match awaited {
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
                Err(setback) => {
                    // Somebody else may have been faster.
                    state = self.state(&history.key).await?;
                    if !state.complete && state.brought == next {
                        return Err(setback);
                    }
                }
            }
        }
        Ok(())
    }

    /// Has the shard take a version that was fetched.
    pub(super) async fn commit(
        &self,
        key: &ObjectKey,
        history: u64,
        rank: VersionRank,
        version: Option<(Object, IngestContent)>,
    ) -> Result<WriteOutcome, MigrationError> {
        let bring =
            IngestVersion { bucket: self.bucket.id, key: key.clone(), id: self.origin.id, history, rank, version };
        // The shard puts the blob of a write that it refuses into its trash.
        match self.s3.router.write(&self.bucket, key, RequestModes::default(), Write::Bring(Box::new(bring))).await {
            // Of staged parts, which no client knows of.
            Err(RouteError::Refused(Refusal::NoSuchUpload)) => Err(RouteError::Refused(Refusal::NotAwaited).into()),
            written => Ok(written?.outcome),
        }
    }
}
