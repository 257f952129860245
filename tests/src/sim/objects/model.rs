//! What one key has held, and when. Times are Unix milliseconds. A *date* is a time by the cluster's clock.

use std::collections::BTreeSet;

use holdfast_wire::id::{Seq, VersionId};

/// How far a date can be behind the true time. It follows heartbeats, which a partition may have held back.
pub const LAG_MS: u64 = 3000;
/// How far a date can be ahead. The last reading of a silent node advances with a monotonic clock, which may drift.
pub const LEAD_MS: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Content {
    pub number: u64,
    /// The earliest date of its expiry, if the lifecycle rule covers it.
    pub expiry_ms: Option<u64>,
}

/// When an operation began, and the earliest date that its change can have.
#[derive(Clone, Copy)]
pub struct Start {
    pub true_ms: u64,
    pub date_ms: u64,
}

#[derive(Clone, Copy)]
pub struct Version {
    pub id: VersionId,
    pub content: Content,
    /// The earliest end of its retention.
    pub locked_until_ms: Option<u64>,
}

/// An object that is retained for undelete.
#[derive(Clone, Copy)]
pub struct Removed {
    pub content: Content,
    pub seq: Option<Seq>,
    /// The earliest date of its removal.
    pub date_ms: u64,
}

struct State {
    content: Option<Content>,
    start: Start,
    seen_ms: u64,
}

#[derive(Default)]
pub struct KeyModel {
    /// Oldest first. Before its first state, the key is absent.
    states: Vec<State>,
    /// The versions that a PUT has made with versioning enabled.
    pub versions: Vec<Version>,
    /// The newest retained objects, oldest first. They are known only while the bucket is unversioned.
    pub removed: Vec<Removed>,
    /// Whether older objects than `removed` may be retained.
    pub has_untracked: bool,
    /// The sequence number of the current object, if it is known.
    pub seq: Option<Seq>,
    /// The start of a write whose outcome is unknown. It may take effect at any later time.
    pub abandoned_ms: Option<u64>,
}

/// Whether the lifecycle rule covers the content.
pub fn is_brief(content: Option<Content>) -> bool {
    content.is_some_and(|content| content.expiry_ms.is_some())
}

pub fn may_have_expired(content: Option<Content>, now_ms: u64) -> bool {
    content.and_then(|content| content.expiry_ms).is_some_and(|expiry_ms| expiry_ms <= now_ms + LEAD_MS)
}

impl KeyModel {
    pub fn current(&self) -> Option<Content> {
        self.states.last()?.content
    }

    /// Whether the key certainly has this body, as its object or as a version, unless that has expired.
    pub fn stores(&self, number: u64) -> bool {
        let mut contents = self.versions.iter().map(|version| version.content).chain(self.current());
        self.abandoned_ms.is_none() && contents.any(|content| content.number == number)
    }

    /// Every content that the key has had.
    pub fn past(&self) -> Vec<Option<Content>> {
        self.states.iter().map(|state| state.content).filter(Option::is_some).collect()
    }

    /// The contents that the key may have had at a date.
    pub fn at_date(&self, date_ms: u64) -> Vec<Option<Content>> {
        let mut contents = self.since(date_ms.saturating_sub(LEAD_MS), |start| start.date_ms <= date_ms);
        if contents.iter().any(|content| may_have_expired(*content, date_ms)) {
            contents.push(None);
        }
        contents
    }

    /// The contents that the key may have had from `from_ms` on, up to the first change that has not begun.
    pub fn since(&self, from_ms: u64, has_begun: impl Fn(Start) -> bool) -> Vec<Option<Content>> {
        let mut contents = vec![None];
        for state in self.states.iter().take_while(|state| has_begun(state.start)) {
            if state.seen_ms < from_ms {
                contents.clear();
            }
            contents.push(state.content);
        }
        contents
    }

    /// Notes that the current object was overwritten or deleted.
    pub fn retire(&mut self, start: Start, is_retained: bool) {
        let seq = self.seq.take();
        let date_ms = self.states.last().map_or(0, |state| state.start.date_ms).max(start.date_ms);
        match self.current() {
            // It may have expired before.
            current if is_brief(current) => self.forget_removed(),
            Some(content) if is_retained => self.removed.push(Removed { content, seq, date_ms }),
            _ => {}
        }
    }

    pub fn forget_removed(&mut self) {
        self.removed.clear();
        self.has_untracked = true;
    }

    /// Records the body that a read has found, which must be an expected one. Returns whether an expiry explains it.
    pub fn observe(
        &mut self,
        found: Option<u64>,
        expected: &[Option<Content>],
        start: Start,
        now_ms: u64,
    ) -> Result<bool, String> {
        let matching = expected.iter().copied().find(|content| content.map(|content| content.number) == found);
        let is_expired = |content: &Option<Content>| found.is_none() && may_have_expired(*content, now_ms);
        let expired: BTreeSet<_> = expected.iter().copied().filter(is_expired).collect();
        if matching.is_none() && expired.is_empty() {
            return Err(format!("has body {found:?} at {now_ms}, and not one of {expected:?}"));
        }

        if !expired.is_empty() {
            self.seq = None;
            self.forget_removed();
        }
        // The key may have held any of the expired contents before the read.
        for content in expired.into_iter().chain([matching.flatten()]) {
            if content != self.current() {
                self.states.push(State { content, start, seen_ms: now_ms });
            }
        }
        Ok(matching.is_none())
    }
}
