//! How a cluster stores its blobs: what it reports, and what its directories hold.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;

use super::{Cluster, ClusterError, TOKEN};
use crate::client::plain;
use crate::wait;

/// The size of the trailer of a copy or a fragment.
pub const TRAILER: usize = 52;

/// The fields of `GET /v1/cluster/erasure` that tests use. The sizes are 0 if erasure coding has never been on.
#[derive(Clone, Debug, Deserialize)]
pub struct ReportedStorage {
    pub erasure: bool,
    pub code: Option<String>,
    pub settled: bool,
    pub no_spare: Vec<u32>,
    #[serde(default)]
    pub object_bytes: u64,
    #[serde(default)]
    pub coded_bytes: u64,
    #[serde(default)]
    pub disk_bytes: u64,
}

/// A finished blob in a data directory.
#[derive(Clone, Debug)]
pub struct BlobOnDisk {
    pub path: PathBuf,
    /// The size of the file.
    pub size: u64,
    /// The length of the whole blob.
    pub len: u64,
    pub is_fragment: bool,
}

impl BlobOnDisk {
    /// The blobs of all groups. A file that a running node removes meanwhile is left out.
    pub fn all_in(data: &Path) -> Vec<Self> {
        let entries = |dir: PathBuf| std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
        let groups = entries(data.join("blobs")).filter(|dir| !dir.ends_with("staging"));
        groups.flat_map(entries).flat_map(entries).filter_map(Self::read).collect()
    }

    fn read(path: PathBuf) -> Option<Self> {
        let (file, mut trailer) = (File::open(&path).ok()?, [0; TRAILER]);
        let size = file.metadata().ok()?.len();
        file.read_exact_at(&mut trailer, size.checked_sub(TRAILER as u64)?).ok()?;
        let len = u64::from_le_bytes(trailer[32..40].try_into().ok()?);
        Some(Self { path, size, len, is_fragment: trailer[7] == 2 })
    }
}

impl Cluster {
    /// The blobs in the directory of node `at`.
    pub fn blobs(&self, at: usize) -> Vec<BlobOnDisk> {
        BlobOnDisk::all_in(&self.nodes[at].data)
    }

    /// The state of erasure coding, as node `at` reports it.
    pub async fn storage(&self, at: usize) -> Result<ReportedStorage, ClusterError> {
        let admin = self.nodes[at].at(self.nodes[at].ports.admin);
        let (status, body) = plain::get(&admin, "/v1/cluster/erasure", Some(TOKEN)).await?;
        match status.is_success() {
            true => Ok(serde_json::from_str(&body)?),
            false => Err(ClusterError::Refused { status: status.as_u16(), body }),
        }
    }

    /// Turns erasure coding on as soon as the cluster accepts that, and waits until it has settled at `code`.
    pub async fn turn_erasure_on(&self, code: &str, limit: Duration) -> Result<ReportedStorage, ClusterError> {
        let switch = async || match self.holdfast(0, &["cluster", "erasure", "on", "--yes"]).await {
            Ok((Some(0), _)) => Ok(()),
            refused => Err(format!("{refused:?}")),
        };
        wait::until("erasure coding to be turned on", limit, switch).await?;
        self.settled(Some(code), limit).await
    }

    /// Waits until the first node reports that nothing is left to do for `code`, such as `2+1`. `None` means copies.
    pub async fn settled(&self, code: Option<&str>, limit: Duration) -> Result<ReportedStorage, ClusterError> {
        let probe = || async {
            let storage = self.storage(0).await.map_err(|error| error.to_string())?;
            if storage.settled && storage.code.as_deref() == code { Ok(storage) } else { Err(format!("{storage:?}")) }
        };
        Ok(wait::until(&format!("the storage to settle at {}", code.unwrap_or("copies")), limit, probe).await?)
    }
}
