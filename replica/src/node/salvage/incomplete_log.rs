//! Salvages a directory whose log has lost files: each group continues from its index, and from the entries that follow
//! that without a gap.

use std::path::Path;
use std::sync::Arc;

use holdfast_wire::id::GroupId;

use super::replicas::StoredReplicas;
use super::{Salvage, SalvageError};
use crate::file::Files;
use crate::index::applied_positions;
use crate::index::engine::Engine;
use crate::log::{Log, LogError, LogOptions};
use crate::node::log_salt;

impl StoredReplicas {
    /// The replicas in `data` with the log that was `opened` there, or else with its remains, which are only read.
    pub fn new(
        files: Arc<dyn Files>,
        data: &Path,
        engine: Arc<dyn Engine>,
        options: LogOptions,
        opened: Result<Log, LogError>,
    ) -> Result<Self, SalvageError> {
        let loss = match opened {
            Ok(log) => return Ok(Self { data: data.to_owned(), engine, log, loss: None }),
            Err(error) => error.loss().ok_or(error)?,
        };

        let applied =
            applied_positions(&*engine).map_err(|source| SalvageError::Index { group: GroupId::ROOT, source })?;
        let log = Log::open_remains(files, data.join("log"), options, &applied)?;
        let loss = Some(format!("a log is incomplete, so the latest writes may be lost ({loss})"));
        Ok(Self { data: data.to_owned(), engine, log, loss })
    }
}

impl Salvage {
    /// Applies the remains of an incomplete log, and replaces it with one that begins where the indexes end.
    pub(super) async fn replace_incomplete_log(&mut self) -> Result<(), SalvageError> {
        if self.own.loss.is_none() {
            return Ok(());
        }

        let mut ends = Vec::new();
        for group in self.own.log.groups() {
            let Some(index) = self.own.applied(group, true)? else { continue };
            index.persist().map_err(|source| SalvageError::Index { group, source })?;
            ends.extend(index.applied().position.map(|end| (group, end)));
        }

        let dir = self.config.data.join("log");
        let data_error = |source| SalvageError::Data { path: self.config.data.clone(), source };
        Log::discard(&*self.files, &dir).map_err(data_error)?;
        let salt = log_salt(&*self.files, &self.config, &self.seams).map_err(data_error)?;
        self.own.log = Log::open(self.files.clone(), dir, LogOptions { salt, ..self.config.log }).await?;
        for (group, end) in ends {
            let log = self.own.log.group(group);
            log.purge(end);
            log.flushed().await.map_err(data_error)?;
        }
        Ok(())
    }
}
