//! CA bundles in files that may be rotated while the process runs.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};

use super::dial::client_config;
use super::reload::print;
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

    /// A configuration that trusts the CAs of all the files.
    pub fn load(&self) -> Result<ClientConfig, TlsError> {
        let mut all = RootCertStore::empty();
        for path in &self.paths {
            all.roots.extend(authorities(&self.sources, path)?.roots.iter().cloned());
        }
        Ok(client_config(&self.sources.clock, Arc::new(all), None))
    }

    /// The new configuration, if the files have changed and are usable.
    pub fn reload(&mut self) -> Option<ClientConfig> {
        let current = print(&self.sources, &Vec::from_iter(&self.paths));
        if current == self.seen {
            return None;
        }
        self.seen = current;

        match self.load() {
            Ok(config) => {
                tracing::info!(paths = ?self.paths, "reloaded a rotated CA bundle");
                Some(config)
            }
            Err(error) => {
                tracing::warn!(%error, "failed to load a rotated CA bundle; keeping the old one");
                None
            }
        }
    }
}
