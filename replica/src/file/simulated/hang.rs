//! A disk that hangs. A simulation has one thread and cannot block in a call, so the disk holds back the work of lanes.

use super::SimulatedFiles;
use crate::file::lane::HeldJobs;

/// Which calls hang.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskHang {
    Reads,
    Writes,
    All,
}

#[derive(Clone, Default)]
pub(super) struct HeldLanes {
    reading: HeldJobs,
    writing: HeldJobs,
    /// The lanes that both read and write.
    mixed: HeldJobs,
}

impl HeldLanes {
    pub fn of_kind(&self, kind: &str) -> HeldJobs {
        let jobs = match kind {
            "blob-read" | "blob-hint" | "blob-code" | "log-read" => &self.reading,
            "blob-write" | "blob-sync" | "log" | "log-files" | "index-sync" => &self.writing,
            _ => &self.mixed,
        };
        jobs.clone()
    }

    fn all(&self) -> [&HeldJobs; 3] {
        [&self.reading, &self.writing, &self.mixed]
    }
}

impl SimulatedFiles {
    /// Holds back the work that makes such calls, until [`thaw`](Self::thaw).
    pub fn hang(&self, hang: DiskHang) {
        self.lanes.mixed.lock().get_or_insert_default();
        if hang != DiskHang::Writes {
            self.lanes.reading.lock().get_or_insert_default();
        }
        if hang != DiskHang::Reads {
            self.lanes.writing.lock().get_or_insert_default();
        }
    }

    pub fn hangs(&self) -> bool {
        self.lanes.mixed.lock().is_some()
    }

    pub fn writes_hang(&self) -> bool {
        self.lanes.writing.lock().is_some()
    }

    /// Ends a hang, and does the work that has waited.
    pub fn thaw(&self) {
        self.lanes.all().map(|jobs| jobs.lock().take()).into_iter().flatten().flatten().for_each(|job| job());
    }

    /// Ends a hang whose process has died.
    pub fn discard_hang(&self) {
        drop(self.lanes.all().map(|jobs| jobs.lock().take()));
    }
}
