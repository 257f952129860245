//! Records the groups in which this replica has another history than the other voters.
//!
//! Raft rules that out unless a voter has lost synced state, as a volume restored from a snapshot has. This replica may
//! then hold the only copy of acknowledged writes. It keeps them, stops serving the group, and reports why.
//!
//! If its log conflicts with the leader's, it also stops following, because that would truncate applied entries. If only
//! its state differs, it goes on storing entries and voting, so that the group keeps its quorum.
//!
//! The file `diverged` keeps the records across restarts. Its first line names the cluster and the node, to which alone
//! it applies, and its last is a checksum. Each other line is `log GROUP REASON` or `state GROUP REASON`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::DIVERGED;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire_sum::crc32c;
use parking_lot::{Mutex, RwLock};

use crate::file::{self, Files};
use crate::group::RaftGroup;
use crate::position::{Ballot, Position};

const FILE: &str = "diverged";
const CHECKSUM: &str = "crc32c ";

/// The groups in which this node has diverged, each with the reason.
pub struct Divergence {
    logs: RwLock<BTreeMap<GroupId, String>>,
    states: RwLock<BTreeMap<GroupId, String>>,
    files: Arc<dyn Files>,
    path: PathBuf,
    heading: String,
    /// The lines that the file is known to have. The lock is held while it is written.
    saved: Mutex<String>,
}

impl Divergence {
    /// `heading` is the first line of the file in the directory `data`, with its line feed.
    pub fn new(files: Arc<dyn Files>, data: &Path, heading: String) -> Self {
        let path = data.join(FILE);
        Self { logs: RwLock::default(), states: RwLock::default(), files, path, heading, saved: Mutex::default() }
    }

    /// Removes the file from a directory that gets a new identity, because a damaged one would keep it from starting.
    pub fn forget(files: &dyn Files, data: &Path) -> io::Result<()> {
        file::remove(files, &data.join(FILE))
    }

    /// Reads the records of earlier runs. No group may start before this has succeeded.
    pub fn load(&self) -> io::Result<()> {
        let Some(bytes) = file::read(&*self.files, &self.path)? else { return Ok(()) };
        let damaged = || io::Error::new(io::ErrorKind::InvalidData, "it is damaged");
        let text = verified(&bytes).ok_or_else(damaged)?;
        let Some(lines) = text.strip_prefix(&self.heading) else { return Ok(()) };

        for line in lines.lines() {
            self.load_line(line).ok_or_else(damaged)?;
        }
        lines.clone_into(&mut self.saved.lock());
        if let Some(reason) = self.reason() {
            tracing::error!(
                reason,
                "this replica diverged before the restart; keep its data directory (docs/runbooks.md)"
            );
        }
        Ok(())
    }

    fn load_line(&self, line: &str) -> Option<()> {
        let (kind, rest) = line.split_once(' ')?;
        let (group, reason) = rest.split_once(' ')?;
        let (_, reasons) = self.kinds().into_iter().find(|(name, _)| *name == kind)?;
        reasons.write().insert(GroupId(group.parse().ok()?), reason.to_owned());
        Some(())
    }

    fn kinds(&self) -> [(&'static str, &RwLock<BTreeMap<GroupId, String>>); 2] {
        [("log", &self.logs), ("state", &self.states)]
    }

    /// Writes the file, unless it has all records.
    pub fn save(&self) -> io::Result<()> {
        let mut saved = self.saved.lock();
        let mut lines = String::new();
        for (kind, reasons) in self.kinds() {
            lines.extend(reasons.read().iter().map(|(group, reason)| format!("{kind} {} {reason}\n", group.0)));
        }

        if lines != *saved {
            file::replace(&*self.files, &self.path, with_checksum(&format!("{}{lines}", self.heading)).as_bytes())?;
            *saved = lines;
        }
        Ok(())
    }

    /// The check for divergence repeats a failed write, and reports it.
    fn try_save(&self) {
        if let Err(error) = self.save() {
            tracing::debug!(%error, "failed to record a divergence in the data directory; will retry");
        }
    }

    /// Refuses to serve a group in which this node has diverged.
    pub fn check(&self, group: GroupId) -> Result<(), CallError> {
        self.check_log(group)?;
        refuse_if_listed(&self.states.read(), group)
    }

    /// Refuses to follow a group whose leader lacks entries that this node has applied.
    pub fn check_log(&self, group: GroupId) -> Result<(), CallError> {
        refuse_if_listed(&self.logs.read(), group)
    }

    /// Why the node is not ready, if it has diverged in any group.
    pub fn reason(&self) -> Option<String> {
        [&self.logs, &self.states].into_iter().find_map(|reasons| reasons.read().values().next().cloned())
    }

    /// Compares positions in the log of `leader` with what is applied here, then does the same as
    /// [`check_log`](Self::check_log).
    pub fn compare(
        &self,
        group: &RaftGroup,
        leader: Ballot,
        positions: impl IntoIterator<Item = Position>,
    ) -> Result<(), CallError> {
        if let Some(applied) = group.index().applied().position
            && positions.into_iter().any(|theirs| conflict(applied, theirs))
            // A deposed leader may have uncommitted entries that conflict; Raft rejects it.
            && group.log().ballot().is_some_and(|own| (leader.term, leader.node) >= (own.term, own.node))
        {
            self.record(group.id(), leader.node, applied.index);
        }
        self.check_log(group.id())
    }

    /// Records that `leader` lacks entries up to `applied`, which this replica has applied.
    pub fn record(&self, group: GroupId, leader: NodeId, applied: u64) {
        if self.logs.read().contains_key(&group) || PlantedBug::RollbackUnnoticed.is_planted() {
            return;
        }

        self.logs.write().entry(group).or_insert_with(|| {
            let reason = format!(
                "{DIVERGED} of group {group}: node {leader} lacks entries that were committed up to log index \
                 {applied}, so this node may hold the only copy of acknowledged objects"
            );
            tracing::error!(
                reason,
                "this replica stops following its group; keep its data directory (docs/runbooks.md)"
            );
            reason
        });
        self.try_save();
    }

    /// Records that this replica's state at log index `index` differs from that of the other voters.
    pub fn record_state(&self, group: GroupId, index: u64) {
        if PlantedBug::RollbackUnnoticed.is_planted() {
            return;
        }
        self.states.write().entry(group).or_insert_with(|| {
            let reason = format!(
                "{DIVERGED} of group {group}: the state at log index {index} differs from that of the other voters, so \
                 this node may hold the only copy of acknowledged objects"
            );
            tracing::error!(reason, "this replica stops serving its group; keep its data directory (docs/runbooks.md)");
            reason
        });
        self.try_save();
    }
}

fn with_checksum(text: &str) -> String {
    format!("{text}{CHECKSUM}{:08x}\n", crc32c(text.as_bytes()))
}

/// The text before the checksum, unless the file is damaged.
fn verified(bytes: &[u8]) -> Option<&str> {
    let (text, _) = std::str::from_utf8(bytes).ok()?.rsplit_once(CHECKSUM)?;
    (with_checksum(text).as_bytes() == bytes).then_some(text)
}

fn refuse_if_listed(reasons: &BTreeMap<GroupId, String>, group: GroupId) -> Result<(), CallError> {
    reasons.get(&group).map_or(Ok(()), |reason| Err(CallError::Unavailable { reason: reason.clone() }))
}

/// Whether no log can contain both positions: within one log, terms never decrease as the index grows.
fn conflict(one: Position, other: Position) -> bool {
    one.index.cmp(&other.index) != one.cmp(&other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::SimulatedFiles;

    #[test]
    fn the_records_are_read_again_under_the_same_identity_only() {
        const OLD: &str = "cluster 0a node 1\n";
        let files: Arc<dyn Files> = Arc::new(SimulatedFiles::new(1));
        files.create_dir_all(Path::new("/data")).unwrap();
        let open = |heading: &str| {
            let divergence = Divergence::new(files.clone(), Path::new("/data"), heading.to_owned());
            divergence.load().map(|()| divergence)
        };
        let first = open(OLD).unwrap();
        first.record(GroupId(1), NodeId(2), 7);
        first.record_state(GroupId(2), 32);

        let again = open(OLD).unwrap();
        assert_eq!([1, 2, 3].map(|group| again.check(GroupId(group)).is_err()), [true, true, false]);
        assert_eq!([1, 2, 3].map(|group| again.check_log(GroupId(group)).is_err()), [true, false, false]);
        assert_eq!(open("cluster 0b node 1\n").unwrap().reason(), None);

        let whole = file::read(&*files, &first.path).unwrap().unwrap();
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            for damaged in [&flipped[..], &whole[..at]] {
                file::replace(&*files, &first.path, damaged).unwrap();
                assert!(open(OLD).is_err(), "{}", String::from_utf8_lossy(damaged));
            }
        }
    }

    #[test]
    fn positions_conflict_if_their_terms_and_indexes_are_ordered_differently() {
        let at = |term, index| Position { term, node: NodeId(1), index };
        for (term, index) in [(3, 10), (3, 9), (3, 11), (2, 9), (4, 11)] {
            assert!(!conflict(at(3, 10), at(term, index)), "term {term}, index {index}");
        }
        for (term, index) in [(4, 10), (2, 10), (4, 9), (2, 11)] {
            assert!(conflict(at(3, 10), at(term, index)), "term {term}, index {index}");
        }
    }
}
