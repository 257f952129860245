//! The `DIR` of `minio server DIR`.
//!
//! ```text
//! DIR/.holdfast/                      the node's data directory; hidden, because a bucket may be named `index`
//! DIR/.holdfast/cluster-secret        generated at the first start
//! DIR/.holdfast/credentials-required  exists once the node was started with other credentials than the default
//! DIR/NAME/                           a folder without files, which becomes a bucket and is then removed
//! ```

use std::io;
use std::path::{Path, PathBuf};

use holdfast_gateway::minio::RESERVED_BUCKET;
use holdfast_replica::file::{self, Files};
use holdfast_wire::id::BucketName;
use holdfast_wire::seam::Random;

use super::error::MinioError;
use crate::config::{MinioConfig, Secret};
use crate::data_dir::lock::{self, LockError};
use crate::data_dir::unusable;
use crate::host;

pub const DATA: &str = ".holdfast";
const CLUSTER_SECRET: &str = "cluster-secret";
const CREDENTIALS_REQUIRED: &str = "credentials-required";
/// Files that version control or a file manager leaves in a folder. They do not count as content, and are never removed.
const PLACEHOLDERS: [&str; 5] = [".DS_Store", ".gitignore", ".gitkeep", ".keep", "Thumbs.db"];

/// Refuses a directory with foreign data, and the default credentials where others were used. Writes nothing.
pub fn check(files: &dyn Files, config: &MinioConfig) -> Result<(), MinioError> {
    let path = &config.directory;
    if lock::has_minio_data(path) {
        if path.join(DATA).join("identity").is_file() {
            return Err(MinioError::MixedData { path: path.clone() });
        }
        return Err(LockError::Minio { path: path.clone() }.into());
    }
    if path.join("identity").is_file() && path.join("lock").is_file() {
        return Err(MinioError::ServerData { path: path.clone() });
    }
    let entries = match files.read_dir(path) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => {
            return Err(LockError::Unusable { path: path.clone(), why: unusable::explain(path, path, &error) }.into());
        }
    };
    // A hidden folder, such as `.snapshot` or `.mc`, is not a bucket in MinIO either.
    let may_be_bucket = |name: &str| !name.starts_with('.') && name != "lost+found";
    for entry in entries.into_iter().filter(|entry| entry.is_dir && may_be_bucket(&entry.name)) {
        let folder = path.join(&entry.name);
        let has_certs = config.certs.as_ref().is_some_and(|certs| certs.starts_with(&folder));
        if !has_certs && empty_tree(files, &folder).is_none() {
            return Err(MinioError::ForeignFolder { path: path.clone(), folder: entry.name });
        }
    }
    if config.credentials_unset && path.join(DATA).join(CREDENTIALS_REQUIRED).exists() {
        return Err(MinioError::CredentialsRemoved(path.clone()));
    }
    Ok(())
}

/// The buckets that folders without files stand for: only the one named `only`, or all.
pub fn pending_buckets(files: &dyn Files, directory: &Path, only: Option<&str>) -> Vec<BucketName> {
    let names = match only {
        Some(name) => vec![name.to_owned()],
        None => files.read_dir(directory).unwrap_or_default().into_iter().map(|entry| entry.name).collect(),
    };
    let names = names.into_iter().filter(|name| name != RESERVED_BUCKET).filter_map(|name| name.parse().ok());
    names.filter(|name: &BucketName| empty_tree(files, &directory.join(name.as_str())).is_some()).collect()
}

/// Removes a folder without files, so that its bucket does not come back after it is deleted.
pub fn remove_folder(files: &dyn Files, directory: &Path, name: &BucketName) -> io::Result<()> {
    let tree = empty_tree(files, &directory.join(name.as_str())).unwrap_or_default();
    tree.iter().rev().try_for_each(|folder| files.remove_dir(folder))?;
    files.sync_dir(directory)
}

/// A folder and all folders below it, parents first; `None` if one is unreadable or contains anything but
/// [`PLACEHOLDERS`].
fn empty_tree(files: &dyn Files, folder: &Path) -> Option<Vec<PathBuf>> {
    let (mut tree, mut unread) = (Vec::new(), vec![folder.to_owned()]);
    while let Some(folder) = unread.pop() {
        for entry in files.read_dir(&folder).ok()? {
            if entry.is_dir {
                unread.push(folder.join(entry.name));
            } else if !PLACEHOLDERS.contains(&entry.name.as_str()) {
                return None;
            }
        }
        tree.push(folder);
    }
    Some(tree)
}

/// Records that the data must not be served with the default credentials by accident.
pub fn require_credentials(files: &dyn Files, data: &Path) -> Result<(), MinioError> {
    let path = data.join(CREDENTIALS_REQUIRED);
    if path.exists() {
        return Ok(());
    }
    file::replace(files, &path, b"").map_err(|error| MinioError::State { path, error })
}

/// The cluster secret, from which session keys are derived. It does not depend on the root key, which may change.
pub fn cluster_secret(files: &dyn Files, data: &Path, random: &dyn Random) -> Result<Secret, MinioError> {
    let path = data.join(CLUSTER_SECRET);
    let failed = |error| MinioError::State { path: path.clone(), error };
    if let Some(stored) = file::read(files, &path).map_err(failed)? {
        return Ok(Secret::new(String::from_utf8_lossy(&stored).trim()));
    }
    let mut bytes = [0; 32];
    random.fill(&mut bytes);
    let secret = hex::encode(bytes);
    host::write_private(files, &path, secret.as_bytes()).map_err(failed)?;
    Ok(Secret::new(secret))
}
