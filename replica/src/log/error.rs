//! Errors that prevent a log from being opened.

use std::io;
use std::path::PathBuf;

use holdfast_wire::id::GroupId;

/// What is wrong with a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Corruption {
    /// A record is damaged although a later batch, which was written after this one was synced, is intact.
    #[error("a damaged record is followed by intact ones")]
    Damaged,
    /// The next segment records a different end for this one.
    #[error("the segment does not end at the offset that the next segment records")]
    End,
    /// The file is shorter than it was when it was prepared, or its beginning is blank.
    #[error("the file is truncated")]
    Short,
    /// The newest segment that was started is not among the started ones.
    #[error("the file is missing or empty, or does not match log.salt")]
    Gone,
    /// A record is intact but inconsistent with the records before it.
    #[error("a record is inconsistent with the records before it")]
    Order,
    /// An entry that the log should have is in no segment.
    #[error("entry {index} of group {group} is missing")]
    Missing { group: GroupId, index: u64 },
}

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// Synced data has changed or disappeared. The log was neither truncated nor repaired.
    #[error(
        "log segment {} is corrupt at byte {offset}: {what}. This node cannot start. To replace it, empty its data \
         directory and restart it; it will rejoin as a new node and copy its data from its peers",
        segment.display()
    )]
    Corrupt {
        segment: PathBuf,
        /// The byte offset in the segment.
        offset: u64,
        what: Corruption,
    },
    /// Nothing is left of a log that must exist.
    #[error("the log directory {} is missing, or has no segment that matches log.salt", dir.display())]
    Absent { dir: PathBuf },
    /// A segment was written by a later version of this program.
    #[error("log segment {} has format version {found}, but this release supports up to {known}", segment.display())]
    Version {
        segment: PathBuf,
        /// The segment's format version.
        found: u32,
        /// The newest format version that this program supports.
        known: u32,
    },
    /// The disk has no space for a segment.
    #[error("not enough disk space for a log segment in {}; free some space and restart the node", dir.display())]
    NoSpace { dir: PathBuf },
    /// The file system failed.
    #[error("I/O error in the log directory {}: {source}", dir.display())]
    Io { dir: PathBuf, source: io::Error },
}

impl LogError {
    /// Describes what is missing, if files were removed or truncated. Unlike changed bytes, that casts no doubt on the
    /// disk.
    pub fn loss(&self) -> Option<String> {
        match self {
            Self::Absent { .. } => Some(self.to_string()),
            Self::Corrupt { segment, what, .. } => match what {
                Corruption::Short | Corruption::Gone => Some(format!("log segment {}: {what}", segment.display())),
                Corruption::Missing { .. } => {
                    Some(format!("a log segment before {} is gone: {what}", segment.display()))
                }
                Corruption::Damaged | Corruption::End | Corruption::Order => None,
            },
            Self::Version { .. } | Self::NoSpace { .. } | Self::Io { .. } => None,
        }
    }
}
