//! The *versions* check, for versioned buckets: each key is a linearizable stack from which any version can be removed.
//! A listing shows the whole stack, and a read returns the requested or newest version with the written bytes.
//! [`search`](super::search) looks for a valid order. Everything is listed at the end, so such an order also shows that
//! no acknowledged version is lost and no deleted one reappears.

use std::collections::{HashMap, HashSet};

use crate::check::CheckResult;
use crate::check::search::{self, Item, Model, Search};
use crate::history::versioned::{Listing, Op, Outcome, Shown, Versioned, by_key};
use crate::history::{History, NEVER};

/// Checks all keys.
pub fn check(history: &History, steps: u64) -> CheckResult {
    let keys = by_key(&history.versioned);
    search::result(keys.iter().map(|(key, records)| {
        let names = Names::of(records);
        (*key, records.len(), names.and_then(|names| names.search(records)).map(|search| search.run(steps)))
    }))
}

/// A version, independent of its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Version {
    /// The object of this write.
    Object(u64),
    /// The delete marker of the acknowledged record at this position.
    Marker(usize),
    /// A delete marker with unknown outcome. These are interchangeable.
    SomeMarker,
}

#[derive(Clone, Debug)]
enum Step {
    Add(Version),
    /// An acknowledged removal. The version may already have been removed.
    Remove(Version),
    /// A removal with unknown outcome, which matters only if the version exists.
    Take(Version),
    /// A read of the newest version.
    Newest(Seen),
    /// Whether this version exists.
    There(Version, bool),
    /// A complete listing: objects and markers, newest first, and the latest version.
    All(Vec<Seen>, Vec<Seen>, Option<Seen>),
}

/// The version that a response refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Seen {
    Nothing,
    Version(Version),
    /// Any delete marker, because the response has no id.
    AnyMarker,
}

/// Maps version ids to versions.
struct Names<'a> {
    ids: HashMap<&'a str, Version>,
    etags: HashMap<&'a str, u64>,
    /// Pairs of versions, of which some listing shows the first as older.
    older: HashSet<(Version, Version)>,
}

impl Model for Names<'_> {
    /// The versions of a key, oldest first.
    type State = Vec<Version>;
    type Step = Step;

    fn allows(&self, state: &Vec<Version>, step: &Step) -> bool {
        match step {
            Step::Add(version) => !state.iter().any(|newer| self.older.contains(&(*version, *newer))),
            Step::Remove(_) => true,
            Step::Take(version) => state.contains(version),
            Step::Newest(seen) => Self::is(state.last(), seen),
            Step::There(version, there) => state.contains(version) == *there,
            Step::All(objects, markers, latest) => {
                let of =
                    |markers: bool| state.iter().rev().filter(move |one| matches!(one, Version::Object(_)) != markers);
                let same = |seen: &[Seen], markers| {
                    of(markers).count() == seen.len()
                        && of(markers).zip(seen).all(|(one, seen)| Self::is(Some(one), seen))
                };
                let newest = latest.as_ref().map_or(state.is_empty(), |latest| Self::is(state.last(), latest));
                same(objects, false) && same(markers, true) && newest
            }
        }
    }

    fn change(&self, state: &mut Vec<Version>, step: &Step) {
        match step {
            Step::Add(version) => state.push(*version),
            Step::Remove(version) | Step::Take(version) => state.retain(|one| one != version),
            Step::Newest(_) | Step::There(..) | Step::All(..) => {}
        }
    }

    fn only_looks(step: &Step) -> bool {
        !matches!(step, Step::Add(_) | Step::Remove(_) | Step::Take(_))
    }

    /// A superseded version may be listed, and becomes the newest again when the versions above it are removed.
    fn needs_unseen(&self, _: &Step) -> bool {
        true
    }
}

impl<'a> Names<'a> {
    /// Fails if an id has two versions, or a version has two ids.
    fn of(records: &[&'a Versioned]) -> Result<Self, String> {
        let mut names = Self { ids: HashMap::new(), etags: HashMap::new(), older: HashSet::new() };
        for record in records {
            if let Op::Put { write, etag } = &record.op {
                names.etags.insert(etag, *write);
            }
        }
        let mut bearers: HashMap<Version, &str> = HashMap::new();
        let mut name =
            |id: &'a str, version: Version| match (bearers.insert(version, id), names.ids.insert(id, version)) {
                _ if id.is_empty() => Err(format!("{version:?} has no id")),
                (Some(other), _) if other != id => Err(format!("{version:?} has the ids {other} and {id}")),
                (_, Some(other)) if other != version => Err(format!("{id} is {other:?} and {version:?}")),
                _ => Ok(()),
            };
        for (at, record) in records.iter().enumerate() {
            let mut object = |id: &'a str, etag: &str| match names.etags.get(etag) {
                Some(write) => name(id, Version::Object(*write)),
                None => Err(format!("{id} has the ETag {etag}, which was never written")),
            };
            match (&record.op, &record.outcome) {
                (Op::Put { etag, .. }, Outcome::Made(id)) => object(id, etag)?,
                (Op::Mark, Outcome::Made(id)) => name(id, Version::Marker(at))?,
                (_, Outcome::Saw(Shown::Object { fault: Some(fault), version, .. })) => {
                    return Err(format!("{version}: {fault}"));
                }
                (_, Outcome::Saw(Shown::Object { version, etag, .. })) => object(version, etag)?,
                (_, Outcome::Listed(listing)) => {
                    listing.objects.iter().try_for_each(|(id, etag)| object(id, etag))?;
                }
                _ => {}
            }
        }
        for record in records {
            let Outcome::Listed(listing) = &record.outcome else { continue };
            let objects: Vec<&str> = listing.objects.iter().map(|(id, _)| id.as_str()).collect();
            let markers: Vec<&str> = listing.markers.iter().map(String::as_str).collect();
            for ids in [objects, markers] {
                let versions: Vec<Version> = ids.iter().filter_map(|id| names.ids.get(id)).copied().collect();
                for (at, newer) in versions.iter().enumerate() {
                    names.older.extend(versions[at + 1..].iter().map(|older| (*older, *newer)));
                }
            }
        }
        Ok(names)
    }

    fn is(one: Option<&Version>, seen: &Seen) -> bool {
        match (one, seen) {
            (None, Seen::Nothing) => true,
            (Some(one), Seen::Version(seen)) => one == seen,
            (Some(Version::Marker(_) | Version::SomeMarker), Seen::AnyMarker) => true,
            _ => false,
        }
    }

    /// The version with this id. An id that no client received is a marker with unknown outcome.
    fn version(&self, id: &str) -> Seen {
        Seen::Version(self.ids.get(id).copied().unwrap_or(Version::SomeMarker))
    }

    fn all(&self, listing: &Listing) -> Result<Step, String> {
        let objects = listing.objects.iter().map(|(id, _)| self.version(id)).collect();
        let markers = listing.markers.iter().map(|id| self.version(id)).collect();
        let latest = match &listing.latest[..] {
            [] if listing.objects.is_empty() && listing.markers.is_empty() => None,
            [id] => Some(self.version(id)),
            ids => return Err(format!("{} versions are the newest", ids.len())),
        };
        Ok(Step::All(objects, markers, latest))
    }

    fn items(&self, records: &[&'a Versioned]) -> Result<Vec<Item<'a, Step>>, String> {
        let mut items = Vec::new();
        for (at, record) in records.iter().enumerate() {
            let record: &'a Versioned = record;
            let known = !matches!(record.outcome, Outcome::Unknown(_));
            let step = match (&record.op, &record.outcome) {
                (_, Outcome::Failed(_)) => continue,
                (Op::Put { write, .. }, _) => Step::Add(Version::Object(*write)),
                (Op::Mark, _) => Step::Add(if known { Version::Marker(at) } else { Version::SomeMarker }),
                // Clients remove only versions whose id they know.
                (Op::Remove(id), _) => {
                    let version = *self.ids.get(id.as_str()).ok_or(format!("no write created {id}"))?;
                    if known { Step::Remove(version) } else { Step::Take(version) }
                }
                (Op::Read(None), Outcome::Saw(shown)) => Step::Newest(match shown {
                    Shown::Nothing => Seen::Nothing,
                    Shown::Marker => Seen::AnyMarker,
                    Shown::Object { version, .. } => self.version(version),
                }),
                (Op::Read(Some(id)), Outcome::Saw(shown)) => {
                    let asked = *self.ids.get(id.as_str()).ok_or(format!("no write created {id}"))?;
                    let right = match shown {
                        Shown::Nothing => true,
                        Shown::Marker => matches!(asked, Version::Marker(_)),
                        Shown::Object { version, .. } => version == id,
                    };
                    if !right {
                        return Err(format!("asked for {id}, got {shown:?}"));
                    }
                    Step::There(asked, *shown != Shown::Nothing)
                }
                (Op::List, Outcome::Listed(listing)) => self.all(listing)?,
                (op, outcome) => return Err(format!("{op:?} has the outcome {outcome:?}")),
            };
            let end = if known { record.end } else { NEVER };
            let any = matches!(step, Step::Add(Version::SomeMarker)).then_some(0);
            items.push(Item { step, start: record.start, end, known, any, said: record });
        }
        Ok(items)
    }

    fn search(self, records: &[&'a Versioned]) -> Result<Search<'a, Self>, String> {
        let mut items = self.items(records)?;
        narrow(&mut items);
        Ok(Search::new(self, items))
    }
}

impl Step {
    /// The versions that this step proves to exist.
    fn shows(&self) -> Vec<Seen> {
        match self {
            Self::Newest(seen) => vec![*seen],
            Self::There(version, true) => vec![Seen::Version(*version)],
            Self::All(objects, markers, latest) => objects.iter().chain(markers).chain(latest).copied().collect(),
            Self::There(_, false) | Self::Add(_) | Self::Remove(_) | Self::Take(_) => Vec::new(),
        }
    }
}

/// Prunes impossible orders. An observed version was created before it was observed, whether acknowledged or not, and
/// removed after that, because a removal needs its id. A put or marker with unknown outcome that was never observed can
/// be dropped: any listing, or any read while it was the newest, would have shown it.
fn narrow(items: &mut Vec<Item<'_, Step>>) {
    // The latest time of its first observation, and the earliest time of its last.
    let mut seen: HashMap<Version, (u64, u64)> = HashMap::new();
    let mut markers = false;
    for item in items.iter() {
        for shown in item.step.shows() {
            match shown {
                Seen::Version(Version::SomeMarker) | Seen::AnyMarker => markers = true,
                Seen::Version(version) => {
                    let (first, last) = seen.entry(version).or_insert((item.end, item.start));
                    *first = item.end.min(*first);
                    *last = item.start.max(*last);
                }
                Seen::Nothing => {}
            }
        }
    }
    items.retain_mut(|item| match item.step {
        Step::Add(Version::SomeMarker) => markers,
        Step::Add(version) => {
            if let Some((first, _)) = seen.get(&version) {
                item.end = item.end.min(*first);
                item.known = true;
            }
            item.known
        }
        Step::Remove(version) | Step::Take(version) => {
            if let Some((_, last)) = seen.get(&version) {
                item.start = item.start.max(*last);
            }
            true
        }
        _ => true,
    });
}

#[cfg(test)]
mod tests;
