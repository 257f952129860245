//! Looks beyond a full window for changes to probe the target with. Pure.
//!
//! If every change in the window fails, either the target is down or the window holds only bad events. Only a change
//! from further on can tell, and it must be the first unconfirmed one of its key. A Bloom filter of the keys passed on
//! the way proves that in constant memory: it can hide a candidate, but never offers a wrong one. A candidate that is
//! confirmed is sent again when the window reaches it.

use holdfast_wire::feed::Change;
use xxhash_rust::xxh3::xxh3_64;

/// The filter has 2²⁰ bits (128 KiB), and still finds candidates behind two million keys.
const ADDRESS_BITS: u32 = 20;
const HASHES: u32 = 3;

#[derive(Debug)]
pub struct Scout {
    /// The log index up to which the backlog has been searched.
    pub read: u64,
    passed: Vec<u64>,
    oldest: Option<Change>,
    newest: Option<Change>,
    /// The number of probes since the newest candidate was found or the target was last up.
    probes: u32,
}

impl Scout {
    /// Starts at the end of the window.
    pub fn new(read: u64) -> Self {
        Self { read, passed: vec![0; (1 << ADDRESS_BITS) / 64], oldest: None, newest: None, probes: 0 }
    }

    /// Passes the next change. `blocked` says whether its key is parked or in the window.
    pub fn pass(&mut self, change: Change, blocked: bool) {
        let (hash, mut first) = (xxh3_64(change.key.as_str().as_bytes()), false);
        for round in 0..HASHES {
            let address = (hash >> (round * ADDRESS_BITS)) as usize % (1 << ADDRESS_BITS);
            let (word, bit) = (&mut self.passed[address / 64], 1 << (address % 64));
            first |= *word & bit == 0;
            *word |= bit;
        }
        if first && !blocked {
            self.oldest.get_or_insert_with(|| change.clone());
            (self.newest, self.probes) = (Some(change), 0);
        }
    }

    pub fn has_untried(&self) -> bool {
        self.newest.is_some() && self.probes == 0
    }

    pub fn target_succeeded(&mut self) {
        self.probes = 0;
    }

    /// Returns the newest and the oldest candidate in turn.
    pub fn probe(&mut self) -> Option<Change> {
        let candidate = if self.probes.is_multiple_of(2) { &self.newest } else { &self.oldest };
        self.probes += 1;
        candidate.clone()
    }
}
