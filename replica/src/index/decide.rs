//! Computes the changes of a log entry before any are written. A repeated request changes nothing.

use bytes::Bytes;
use holdfast_wire::id::{GroupId, RequestId};
use xxhash_rust::xxh3::Xxh3;

use super::apply::{self, Draft, EntryChanges, EntryContext};
use super::command::{Command, CommandOutcome, Envelope};
use super::engine::KeySpace;
use super::key::{self, Table};
use super::record::AppliedRequest;
use super::requests::Requests;
use super::resident::Resident;
use super::rows::GroupRows;
use super::{CommittedEntry, IndexError};
use crate::position::Position;

/// The outcome and the changes of an entry.
pub struct Decided {
    pub outcome: CommandOutcome,
    pub changes: EntryChanges,
    /// The request to remember, with its time.
    pub entering: Option<(RequestId, u64)>,
    /// How many of the oldest requests to evict.
    pub leaving: usize,
}

pub fn decide(
    rows: GroupRows<'_>,
    resident: &Resident,
    requests: &Requests,
    group: GroupId,
    position: Position,
    entry: &CommittedEntry<'_>,
) -> Result<Decided, IndexError> {
    let bytes = match entry {
        CommittedEntry::Command(bytes) => bytes,
        CommittedEntry::Blank | CommittedEntry::Membership(_) => {
            return Ok(Decided {
                outcome: CommandOutcome::None,
                changes: EntryChanges::default(),
                entering: None,
                leaving: 0,
            });
        }
    };
    let envelope = Envelope::decode(bytes).map_err(|_| IndexError::Undecodable { index: position.index })?;
    let Envelope { request, now_ms, command } = envelope;
    let format = command.format();
    let mut draft = Draft::new(EntryContext { group, position, now_ms }, rows, resident);
    let Some(request) = request else {
        let outcome = apply::apply(&mut draft, command)?;
        draft.need(format);
        return Ok(Decided { outcome, changes: draft.finish(), entering: None, leaving: 0 });
    };
    if let Some(first) = requests.find(request) {
        apply::name_blobs(&mut draft, &command)?;
        let seen: Option<AppliedRequest> = rows.record(&key::request(first))?;
        let outcome = seen.ok_or(IndexError::Corrupt { table: Table::Requests as u8 })?.outcome;
        return Ok(Decided { outcome, changes: draft.finish(), entering: None, leaving: 0 });
    }
    let is_coded_write = matches!(command, Command::CodedWrite(_));
    let outcome = apply::apply(&mut draft, command)?;
    if is_coded_write && outcome == CommandOutcome::None {
        // The same request follows as an ordinary write.
        return Ok(Decided { outcome, changes: EntryChanges::default(), entering: None, leaving: 0 });
    }
    draft.need(format);
    let mut leaving = 0;
    for index in requests.leaving(now_ms) {
        draft.remove(key::request(index));
        leaving += 1;
    }
    let seen = AppliedRequest { request, at_ms: now_ms, outcome };
    draft.put(key::request(position.index), &seen);
    Ok(Decided { outcome: seen.outcome, changes: draft.finish(), entering: Some((request, now_ms)), leaving })
}

/// Computes the state hash after an entry.
pub fn chain(hash: u64, index: u64, changes: &EntryChanges) -> u64 {
    let mut hasher = Xxh3::with_seed(hash);
    hasher.update(&index.to_le_bytes());
    let mut add = |space: KeySpace, suffix: &[u8], value: Option<&Bytes>| {
        hasher.update(&[space as u8, u8::from(value.is_some())]);
        hasher.update(&(suffix.len() as u32).to_le_bytes());
        hasher.update(suffix);
        if let Some(value) = value {
            hasher.update(&(value.len() as u32).to_le_bytes());
            hasher.update(value);
        }
    };
    changes.records.iter().for_each(|(suffix, value)| add(KeySpace::Records, suffix, value.as_ref()));
    changes.bodies.iter().for_each(|(number, value)| add(KeySpace::Bodies, &number.to_le_bytes(), value.as_ref()));
    hasher.digest()
}
