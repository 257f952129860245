//! What can be done with a log that has [lost files](LogError::loss): a salvage reads the rest, and then it is discarded.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_wire::id::GroupId;

use super::{Log, LogError, LogOptions, newest, recover, salt_path, segment};
use crate::file::{self, Files};
use crate::position::Position;

impl Log {
    /// Like [`open_for_reading`](Self::open_for_reading), but each group has only the entries that follow its `applied`
    /// position without a gap.
    pub(crate) fn open_remains(
        files: Arc<dyn Files>,
        dir: PathBuf,
        options: LogOptions,
        applied: &BTreeMap<GroupId, Position>,
    ) -> Result<Self, LogError> {
        let mut recovered = recover::remains(&*files, &dir, options.salt)?;
        for id in applied.keys() {
            recovered.groups.entry(*id).or_default();
        }
        for (id, group) in &mut recovered.groups {
            group.keep_successors(applied.get(id).copied());
        }
        Ok(Self::read_only(files, dir, options, recovered))
    }

    /// Durably removes the log in `dir`. Its salt goes too, so that no segment that is put back can pass as part of the
    /// next log. Blocks.
    pub(crate) fn discard(files: &dyn Files, dir: &Path) -> io::Result<()> {
        file::remove(files, &salt_path(dir))?;
        files.sync_dir(dir.parent().unwrap_or(Path::new(".")))?;

        files.create_dir_all(dir)?;
        for generation in segment::generations(files, dir)? {
            files.remove_file(&segment::path(dir, generation))?;
        }
        while let Some(generation) = newest::read(files, dir)? {
            files.remove_file(&newest::path(dir, generation))?;
        }
        files.sync_dir(dir)
    }
}
