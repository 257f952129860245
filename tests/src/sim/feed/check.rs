//! The invariants of the change feed, as pure functions of what the writers did and what the readers received.

use std::collections::{BTreeMap, BTreeSet};

use crate::webhook::Record;

pub const PUT: &str = "ObjectCreated:Put";
pub const DELETE: &str = "ObjectRemoved:Delete";
pub const DELETE_MARKER: &str = "ObjectRemoved:DeleteMarkerCreated";

/// The size of each current object, by key.
pub type Listing = BTreeMap<String, u64>;

/// The events of each key in the order of arrival, each with the position of its write.
type EventsByKey<'a> = BTreeMap<&'a str, Vec<(usize, &'a Event)>>;

/// A write that changes its key.
#[derive(Clone, Debug)]
pub struct Write {
    /// The name of its event.
    pub name: &'static str,
    /// The size of the new object, which is unique for the key; `None` for a delete.
    pub size: Option<u64>,
    /// The log index, if the write was acknowledged.
    pub index: Option<u64>,
    /// The number of writes that had begun before it.
    pub writes_before: u64,
    /// The number of gaps that had been announced when it began.
    pub gaps_before: u64,
}

/// The writes of one key. They come from one client, which abandons the key after a request whose outcome is unknown.
#[derive(Clone, Debug, Default)]
pub struct KeyHistory {
    /// Whether a rule takes the key's changes.
    pub taken: bool,
    /// The writes that certainly happened, in order.
    pub writes: Vec<Write>,
    /// A last write that may have happened.
    pub unknown: Option<Write>,
}

impl KeyHistory {
    /// The size of the current object, if there is one.
    pub fn size(&self) -> Option<u64> {
        self.writes.last().and_then(|write| write.size)
    }

    fn position(&self, event: &Event) -> Option<usize> {
        self.writes.iter().position(|write| {
            let same_entry = write.index.is_none_or(|index| event.sequencer.starts_with(&format!("{index:016X}")));
            write.name == event.name && write.size == event.size && same_entry
        })
    }
}

/// A record that the webhook or a puller has received.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Event {
    pub key: String,
    pub name: String,
    /// `None` unless an object was created.
    pub size: Option<u64>,
    pub sequencer: String,
}

impl From<&Record> for Event {
    fn from(record: &Record) -> Self {
        let size = record.0["s3"]["object"]["size"].as_u64().filter(|_| record.name() == PUT);
        Self { key: record.key(), name: record.name().to_owned(), size, sequencer: record.sequencer().to_owned() }
    }
}

/// What a puller has received from one cursor and its successors.
#[derive(Clone, Debug, Default)]
pub struct Chain {
    pub prefix: &'static str,
    /// The number of writes that had begun when the first cursor arrived.
    pub writes_before: u64,
    pub events: Vec<Event>,
    /// Whether it ended in a 410, and not after the last change.
    pub expired: bool,
}

/// The writes of all keys.
#[derive(Debug, Default)]
pub struct History(pub BTreeMap<String, KeyHistory>);

impl History {
    /// Decides from the final listing which of the writes with an unknown outcome have happened.
    pub fn settle(&mut self, listing: &Listing) -> Result<(), String> {
        listing.keys().for_each(|key| _ = self.0.entry(key.clone()).or_default());
        for (key, history) in &mut self.0 {
            let listed = listing.get(key).copied();
            history.writes.extend(history.unknown.take().filter(|write| write.size == listed));
            if history.size() != listed {
                return Err(format!("durable: {key} is listed with size {listed:?} after {:?}", history.writes));
            }
        }
        Ok(())
    }

    /// Checks *told* and *told in order*, given the events that the webhook accepted and the number of gaps that were
    /// announced to it.
    pub fn told(&self, arrivals: &[Event], gaps: u64) -> Result<(), String> {
        let mut known = BTreeSet::new();
        let first_arrivals = self.match_up("told", arrivals.iter().filter(|event| known.insert(*event)))?;
        // A change in a gap may be missing. It may also come late, from a sender that read it before it was dropped.
        let in_gap = |write: &Write| write.gaps_before < gaps;
        for (key, history) in &self.0 {
            let arrived = first_arrivals.get(key.as_str()).map_or(&[][..], Vec::as_slice);
            if let Some((_, event)) = arrived.first().filter(|_| !history.taken) {
                return Err(format!("told: no rule takes {event:?}"));
            }
            for (at, (position, event)) in arrived.iter().enumerate() {
                let late = |before: usize| *position < before && in_gap(&history.writes[*position]);
                let in_order = |(before, earlier): &(usize, &Event)| {
                    if late(*before) {
                        event.sequencer < earlier.sequencer
                    } else {
                        before < position && earlier.sequencer < event.sequencer
                    }
                };
                if let Some((_, earlier)) = arrived[..at].iter().find(|earlier| !in_order(earlier)) {
                    return Err(format!("told in order: {event:?} first arrived after {earlier:?}"));
                }
            }
            for (position, write) in history.writes.iter().enumerate().filter(|_| history.taken) {
                if !in_gap(write) && arrived.iter().all(|(found, _)| *found != position) {
                    return Err(format!("told: {write:?} of {key} never arrived, and no gap was announced after it"));
                }
            }
        }
        Ok(())
    }

    /// Checks *pulled once*: the chain has consecutive changes of each key, and omits none that began after its start.
    pub fn pulled_once(&self, chain: &Chain) -> Result<(), String> {
        if let Some(event) = chain.events.iter().find(|event| !event.key.starts_with(chain.prefix)) {
            return Err(format!("pulled once: {event:?} does not have the prefix {:?}", chain.prefix));
        }
        let pulled = self.match_up("pulled once", chain.events.iter())?;
        for (key, KeyHistory { writes, .. }) in self.0.iter().filter(|(key, _)| key.starts_with(chain.prefix)) {
            let found: Vec<usize> = pulled.get(key.as_str()).into_iter().flatten().map(|(at, _)| *at).collect();
            let due = writes.partition_point(|write| write.writes_before < chain.writes_before);
            let start = found.first().map_or(due, |first| due.min(*first));
            let end = if chain.expired { start + found.len() } else { writes.len() };
            if !found.iter().copied().eq(start..end) {
                return Err(format!("pulled once: a chain has changes {found:?} of {key}, not {start}..{end}"));
            }
        }
        Ok(())
    }

    /// Finds the write of each event. `invariant` is violated if there is none.
    fn match_up<'a>(
        &self,
        invariant: &str,
        events: impl Iterator<Item = &'a Event>,
    ) -> Result<EventsByKey<'a>, String> {
        let mut by_key: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for event in events {
            let position = self.0.get(&event.key).and_then(|history| history.position(event));
            let position = position.ok_or_else(|| format!("{invariant}: no write happened for {event:?}"))?;
            by_key.entry(event.key.as_str()).or_default().push((position, event));
        }
        Ok(by_key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Write number `at` of the key `k`: two puts and a delete, and then puts.
    fn write(at: u64) -> Write {
        let (name, size) = if at == 2 { (DELETE, None) } else { (PUT, Some(at + 1)) };
        Write { name, size, index: Some(10 + at), writes_before: at, gaps_before: at.min(1) }
    }

    fn history(taken: bool) -> History {
        History([("k".to_owned(), KeyHistory { taken, writes: (0..3).map(write).collect(), unknown: None })].into())
    }

    fn events(numbers: &[u64]) -> Vec<Event> {
        let event = |at: &u64| {
            let Write { name, size, .. } = write(*at);
            Event { key: "k".to_owned(), name: name.to_owned(), size, sequencer: format!("{:016X}0000", 10 + at) }
        };
        numbers.iter().map(event).collect()
    }

    /// The name of the violated invariant.
    fn violated(result: Result<(), String>) -> Option<String> {
        result.err().map(|message| message.split(':').next().unwrap().to_owned())
    }

    #[test]
    fn repeats_are_allowed_and_only_a_later_gap_excuses_a_loss() {
        for (arrivals, gaps, expected) in [
            (&[0, 1, 0, 1, 2][..], 0, None),
            (&[1, 2], 0, Some("told")),
            (&[1, 2], 1, None),
            (&[0, 2], 1, Some("told")),
            (&[1, 0, 2], 0, Some("told in order")),
            (&[1, 0, 2], 1, None),
            (&[0, 2, 1], 1, Some("told in order")),
            (&[0, 1, 2, 3], 9, Some("told")),
        ] {
            let found = violated(history(true).told(&events(arrivals), gaps));
            assert_eq!(found.as_deref(), expected, "{arrivals:?} with {gaps} gaps");
        }
        assert_eq!(history(false).told(&[], 0), Ok(()));
        assert!(history(false).told(&events(&[0]), 0).is_err());
    }

    #[test]
    fn a_chain_has_each_change_since_its_start_once() {
        for (pulled, writes_before, expired, valid) in [
            (&[0, 1, 2][..], 0, false, true),
            (&[0, 1, 1, 2], 0, false, false),
            (&[0, 2], 0, true, false),
            (&[0, 1], 0, false, false),
            (&[0, 1], 0, true, true),
            (&[1, 2], 0, false, false),
            (&[1, 2], 2, false, true),
            (&[], 3, false, true),
        ] {
            let chain = Chain { prefix: "", writes_before, events: events(pulled), expired };
            assert_eq!(history(true).pulled_once(&chain).is_ok(), valid, "{chain:?}");
        }
    }

    #[test]
    fn the_listing_decides_an_unknown_write_and_must_equal_the_replay() {
        let with_object: Listing = [("k".to_owned(), 4)].into();
        for (listing, happened) in [(Listing::new(), &[0, 1, 2][..]), (with_object.clone(), &[0, 1, 2, 3])] {
            let mut history = history(true);
            history.0.get_mut("k").unwrap().unknown = Some(Write { index: None, ..write(3) });
            history.settle(&listing).unwrap();
            assert_eq!(history.told(&events(happened), 0), Ok(()));
            let chain = |pulled| Chain { events: events(pulled), ..Chain::default() };
            assert_eq!(history.pulled_once(&chain(happened)), Ok(()));
            assert!(history.pulled_once(&chain(&happened[..happened.len() - 1])).is_err());
        }
        assert!(history(true).settle(&with_object).is_err());
    }
}
