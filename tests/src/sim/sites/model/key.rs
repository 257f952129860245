//! The states of one key, and what each site must show of them. Pure.

use std::collections::BTreeMap;

use holdfast_wire::configuration::Versioning;
use holdfast_wire::id::{Seq, VersionId};
use holdfast_wire::object::Summary;

use super::FOLLOWS;

/// A version or delete marker. What an observer or a writer could not learn is `None`, and matches anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ModelVersion {
    pub id: Option<VersionId>,
    /// No two writes have the same size. A delete marker has size 0.
    pub size: u64,
    /// The number of tags.
    pub tags: Option<usize>,
}

impl ModelVersion {
    pub fn is_marker(&self) -> bool {
        self.size == 0
    }

    /// Whether both may be the same version, whatever their tags.
    pub fn is(&self, other: &Self) -> bool {
        self.size == other.size && agree(self.id, other.id)
    }
}

impl From<&Summary> for ModelVersion {
    fn from(summary: &Summary) -> Self {
        Self { id: Some(summary.version()), size: summary.size, tags: None }
    }
}

fn agree<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
    one.is_none() || other.is_none() || one == other
}

#[derive(Clone, Copy, Debug)]
pub enum ModelWrite {
    Put {
        size: u64,
        tags: usize,
    },
    Delete,
    DeleteVersion(VersionId),
    /// Replaces the tags of the version at this position, counted from the newest.
    Tag {
        position: usize,
        tags: usize,
    },
}

/// A key after a write.
#[derive(Debug)]
pub(super) struct ModelState {
    /// Newest first.
    pub versions: Vec<ModelVersion>,
    /// When the write was acknowledged, in Unix milliseconds. Only the last state can lack it.
    pub acknowledged_ms: Option<u64>,
}

impl ModelState {
    pub fn after(&self, write: ModelWrite, versioning: Versioning) -> Self {
        let mut versions = self.versions.clone();
        let id = (versioning != Versioning::Enabled).then_some(VersionId::Null);
        let mut add = |size, tags| {
            versions.retain(|old| id.is_none() || old.id != id);
            versions.insert(0, ModelVersion { id, size, tags: Some(tags) });
        };
        match write {
            ModelWrite::Put { size, tags } => add(size, tags),
            ModelWrite::Delete if versioning != Versioning::Off => add(0, 0),
            ModelWrite::Delete => versions.clear(),
            ModelWrite::DeleteVersion(id) => versions.retain(|old| old.id != Some(id)),
            ModelWrite::Tag { position, tags } => versions[position].tags = Some(tags),
        }
        Self { versions, acknowledged_ms: None }
    }

    pub fn has(&self, version: &ModelVersion) -> bool {
        self.versions.iter().any(|own| own.is(version))
    }

    /// Whether a GET of the key could return `seen`.
    fn shows(&self, seen: Option<&ModelVersion>) -> bool {
        match (self.versions.first().filter(|newest| !newest.is_marker()), seen) {
            (Some(own), Some(seen)) => own.is(seen) && agree(own.tags, seen.tags),
            (own, seen) => own.is_none() && seen.is_none(),
        }
    }
}

/// From a moment on, a site must not show an earlier state than this one.
#[derive(Clone, Copy, Debug)]
pub(super) struct StateFloor {
    pub moment: u64,
    pub state: usize,
    /// The invariant that demands it.
    pub invariant: &'static str,
}

/// What is known about a key at one site. Without a floor, the site may show anything.
#[derive(Debug, Default)]
pub(super) struct KeyAtSite {
    /// The rising floors of the current object.
    current: Vec<StateFloor>,
    /// The rising floors of the set of versions. Older versions arrive after the newest, so these may be lower.
    all: Vec<StateFloor>,
    /// The moment at which each version was first listed, and the one at which a later listing lacked it.
    listed: BTreeMap<Seq, (u64, Option<u64>)>,
}

impl KeyAtSite {
    pub fn raise_all(&mut self, floor: StateFloor) {
        raise(&mut self.all, floor);
        raise(&mut self.current, floor);
    }

    /// Has no effect on a site that may show anything.
    pub fn raise_current(&mut self, floor: StateFloor) {
        if !self.current.is_empty() {
            raise(&mut self.current, floor);
        }
    }

    /// Checks a read of the current object that lasted from `began` to `now`.
    pub fn check_current(
        &mut self,
        states: &[ModelState],
        (began, now): (u64, u64),
        seen: Option<&ModelVersion>,
    ) -> Result<(), (&'static str, String)> {
        let Some(floor) = floor_at(&self.current, began) else { return Ok(()) };
        // The earliest state that fits is the only one which is certain to have been reached.
        let Some(state) = (floor.state..states.len()).find(|state| states[*state].shows(seen)) else {
            return Err(match states.iter().rposition(|state| state.shows(seen)) {
                Some(state) => (floor.invariant, format!("shows {seen:?} of state {state}, not state {}", floor.state)),
                None => (FOLLOWS, format!("shows {seen:?}, which was never current")),
            });
        };
        raise(&mut self.current, StateFloor { moment: now, state, invariant: FOLLOWS });
        Ok(())
    }

    /// Checks a listing of the key's versions, newest first, that lasted from `began` to `now`.
    pub fn check_versions(
        &mut self,
        states: &[ModelState],
        (began, now): (u64, u64),
        listing: &[&Summary],
    ) -> Result<(), (&'static str, String)> {
        let Some(floor) = floor_at(&self.all, began) else { return Ok(()) };
        let seen: Vec<ModelVersion> = listing.iter().map(|summary| ModelVersion::from(*summary)).collect();
        self.check_current(states, (began, now), seen.first().filter(|newest| !newest.is_marker()))?;
        let possible = states.get(floor.state..).unwrap_or_default();
        if let Some(extra) = seen.iter().find(|version| !possible.iter().any(|state| state.has(version))) {
            return Err((floor.invariant, format!("has {extra:?}, which no state from {} on has", floor.state)));
        }
        if let Some(lost) = in_all(possible).into_iter().find(|version| !seen.iter().any(|seen| seen.is(version))) {
            return Err((floor.invariant, format!("lacks {lost:?}, which every state from {} on has", floor.state)));
        }
        for summary in listing {
            if self.listed.entry(summary.seq).or_insert((now, None)).1.is_some_and(|gone| gone < began) {
                return Err((FOLLOWS, format!("has version {} again, which it had removed", summary.seq)));
            }
        }
        for (seq, (first, gone)) in &mut self.listed {
            if *first < began && listing.iter().all(|summary| summary.seq != *seq) {
                gone.get_or_insert(now);
            }
        }
        Ok(())
    }

    /// The versions that the site has, whatever became of a write without a response.
    pub fn certain(&self, states: &[ModelState]) -> Vec<ModelVersion> {
        in_all(self.all.last().and_then(|floor| states.get(floor.state..)).unwrap_or_default())
    }
}

fn raise(floors: &mut Vec<StateFloor>, floor: StateFloor) {
    if floors.last().is_none_or(|last| last.state < floor.state) {
        floors.push(floor);
    }
}

/// The floor that binds a read which began at this moment.
fn floor_at(floors: &[StateFloor], began: u64) -> Option<StateFloor> {
    floors.iter().rev().find(|floor| floor.moment < began).copied()
}

fn in_all(states: &[ModelState]) -> Vec<ModelVersion> {
    let first = states.first().into_iter().flat_map(|state| &state.versions);
    first.filter(|version| states.iter().all(|state| state.has(version))).copied().collect()
}
