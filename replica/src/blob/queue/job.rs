//! What the queue knows of a job.

use holdfast_wire::pressure::file_cost;

/// Jobs of one kind take comparable times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobKind {
    Create,
    Write,
    /// The last write of a file, and its syncs.
    Finish,
    /// A read, a lookup or a deletion. It waits in the queue only if its class rests.
    Other,
}

#[derive(Clone, Copy, Debug)]
pub struct DiskJob {
    pub(super) kind: JobKind,
    /// In the unit of [`file_cost`].
    pub(super) cost: u64,
    /// The cost of the file's later jobs, as far as it is foreseeable. It counts only towards the delay.
    pub(super) later_cost: u64,
    /// Whether the job creates its file.
    pub(super) is_first: bool,
}

impl DiskJob {
    /// Creates an empty file. Its last job carries the cost of that.
    pub const CREATE: Self = Self { kind: JobKind::Create, cost: 0, later_cost: 0, is_first: true };
    /// Stores nothing. It is charged like a read of medium size.
    pub const OTHER: Self = Self { kind: JobKind::Other, cost: file_cost(256 << 10), later_cost: 0, is_first: false };

    pub fn write(bytes: usize) -> Self {
        Self { kind: JobKind::Write, cost: bytes as u64, later_cost: 0, is_first: false }
    }

    pub fn finish(bytes: usize, has_file: bool) -> Self {
        Self { kind: JobKind::Finish, cost: file_cost(bytes as u64), later_cost: 0, is_first: !has_file }
    }

    /// Announces that the file has about `bytes` more, and its syncs.
    pub fn followed_by(self, bytes: usize) -> Self {
        Self { later_cost: file_cost(bytes as u64), ..self }
    }
}
