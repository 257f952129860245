//! CA bundles in files that may be rotated while the process runs.

use std::path::PathBuf;
use std::sync::Arc;

use holdfast_wire::seam::Clock;
use rustls::RootCertStore;

use super::fingerprint::print;
use super::{Sources, TlsError, authorities};

pub struct CaBundles {
    sources: Sources,
    paths: Vec<PathBuf>,
    /// The fingerprint of the files when they were last read.
    seen: u64,
}

impl CaBundles {
    pub fn new(sources: &Sources, paths: &[PathBuf]) -> Self {
        Self { sources: sources.clone(), paths: paths.to_vec(), seen: print(sources, &Vec::from_iter(paths)) }
    }

    /// The CAs of all the files.
    pub fn load(&self) -> Result<Arc<RootCertStore>, TlsError> {
        let mut all = RootCertStore::empty();
        for path in &self.paths {
            all.roots.extend(authorities(&self.sources, path)?.roots.iter().cloned());
        }
        Ok(Arc::new(all))
    }

    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.sources.clock
    }

    /// The new CAs, if the files have changed and are usable.
    pub fn reload(&mut self) -> Option<Arc<RootCertStore>> {
        let current = print(&self.sources, &Vec::from_iter(&self.paths));
        if current == self.seen {
            return None;
        }
        self.seen = current;

        match self.load() {
            Ok(roots) => {
                tracing::info!(paths = ?self.paths, "reloaded a rotated CA bundle");
                Some(roots)
            }
            Err(error) => {
                tracing::warn!(%error, "failed to load a rotated CA bundle; keeping the old one");
                None
            }
        }
    }
}
