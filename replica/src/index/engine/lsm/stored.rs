//! Verifies the tree's files. Each has a whole-file checksum, which is stored in the tree's version (its manifest). The
//! version is a file too, and the file `current` names the current version:
//!
//! ```text
//! current   version u64 LE | xxh3 of the file `vVERSION` u128 LE | kind of checksum u8
//! ```
//!
//! The library does not verify that checksum. This module does, before the tree is opened and during every scrub.
//!
//! Files are read from the disk, bypassing the page cache, which after a failed sync can hold data that never reached
//! the disk.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use lsm_tree::file::{BLOBS_FOLDER, CURRENT_VERSION_FILE, TABLES_FOLDER};
use lsm_tree::{AbstractTree, AnyTree};
use xxhash_rust::xxh3::Xxh3Default;

use super::EngineFile;
use crate::file::exhaustion::retry;
use crate::file::{self, File as _, Files, RealFiles};

/// The size of one read, in bytes.
const CHUNK: usize = 1 << 20;

/// The current files of the tree. They are not deleted while the returned values exist.
pub fn files(tree: &AnyTree) -> Vec<EngineFile> {
    let version = tree.current_version();
    let tables = version.iter_tables().map(|table| {
        let (held, path, checksum) = (table.clone(), table.path.clone(), table.checksum().into_u128());
        one(path.to_path_buf(), checksum, move || drop(held))
    });
    let values = version.blob_files.iter().map(|file| {
        let (held, path, checksum) = (file.clone(), file.path().to_owned(), file.checksum().into_u128());
        one(path, checksum, move || drop(held))
    });
    let folder = tree.tree_config().path.clone();
    let name = folder.join(CURRENT_VERSION_FILE).display().to_string();
    let len = std::fs::metadata(&name).map_or(0, |metadata| metadata.len());
    let verify = move || retry(|| check_version(&folder)).map_err(|error| error.to_string());
    let version = EngineFile { name, len, verify: Box::new(verify) };
    tables.chain(values).chain([version]).collect()
}

/// The contents of the file `current`.
pub struct Current {
    pub version: u64,
    checksum: u128,
}

/// Reads the file `current` of a tree.
pub fn current(folder: &Path) -> io::Result<Current> {
    let path = folder.join(CURRENT_VERSION_FILE);
    let bytes = std::fs::read(&path)?;
    let read = || {
        let (version, rest) = bytes.split_first_chunk::<8>()?;
        let (checksum, [0]) = rest.split_first_chunk::<16>()? else { return None };
        Some(Current { version: u64::from_le_bytes(*version), checksum: u128::from_le_bytes(*checksum) })
    };
    read().ok_or_else(|| damaged(&path))
}

/// Durably makes `version` the current one. No other version may be written meanwhile.
pub fn make_current(folder: &Path, version: u64) -> io::Result<()> {
    if current(folder)?.version == version {
        // An earlier attempt may have failed after its rename.
        return RealFiles.sync_dir(folder);
    }

    let checksum = hash(&folder.join(format!("v{version}")))?;
    let bytes = [&version.to_le_bytes()[..], &checksum.to_le_bytes()[..], &[0][..]].concat();
    file::replace(&RealFiles, &folder.join(CURRENT_VERSION_FILE), &bytes)
}

fn damaged(path: &Path) -> io::Error {
    let text = format!("{} is corrupt; to replace this node, empty its data directory and restart it", path.display());
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Verifies the checksum of the current version. Retries if the version is replaced during the check.
pub fn check_version(folder: &Path) -> io::Result<()> {
    loop {
        forget(&folder.join(CURRENT_VERSION_FILE))?;
        let Current { version, checksum } = current(folder)?;
        let path = folder.join(format!("v{version}"));
        let found = hash(&path);
        if current(folder)?.version != version {
            continue;
        }
        return match found {
            Ok(found) if found == checksum => Ok(()),
            Ok(_) => Err(damaged(&path)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(damaged(&folder.join(CURRENT_VERSION_FILE))),
            Err(error) => Err(error),
        };
    }
}

/// Prepares a tree for opening: verifies the current version and evicts the tree's files from the page cache.
pub fn check(folder: &Path) -> io::Result<()> {
    if !folder.join(CURRENT_VERSION_FILE).try_exists()? {
        return Ok(());
    }
    check_version(folder)?;
    for part in [TABLES_FOLDER, BLOBS_FOLDER] {
        let Some(entries) = file::if_exists(std::fs::read_dir(folder.join(part)))? else { continue };
        for entry in entries {
            forget(&entry?.path())?;
        }
    }
    Ok(())
}

/// Makes `to` a tree with the contents of `from`. The library never changes a table or a file of values, so those are
/// symbolic links. It removes the links to unfinished files when it opens the tree, before it can reuse their names.
pub fn fork(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir_all(to)?;
    for name in [CURRENT_VERSION_FILE.to_owned(), format!("v{}", current(from)?.version)] {
        std::fs::write(to.join(&name), std::fs::read(from.join(&name))?)?;
    }
    for part in [TABLES_FOLDER, BLOBS_FOLDER] {
        std::fs::create_dir(to.join(part))?;
        let Some(entries) = file::if_exists(std::fs::read_dir(from.join(part)))? else { continue };
        for entry in entries {
            let entry = entry?;
            std::os::unix::fs::symlink(entry.path(), to.join(part).join(entry.file_name()))?;
        }
    }
    Ok(())
}

/// Evicts a file from the page cache.
fn forget(path: &Path) -> io::Result<()> {
    File::open(path)?.forget_cached()
}

fn one(path: PathBuf, checksum: u128, release: impl FnOnce() + Send + 'static) -> EngineFile {
    let len = std::fs::metadata(&path).map_or(0, |metadata| metadata.len());
    let name = path.display().to_string();
    let verify = move || {
        let found = retry(|| hash(&path));
        release();
        match found {
            Ok(found) if found == checksum => Ok(()),
            Ok(_) => Err(format!("{} is corrupt: checksum mismatch", path.display())),
            Err(error) => Err(format!("{} cannot be read: {error}", path.display())),
        }
    };
    EngineFile { name, len, verify: Box::new(verify) }
}

fn hash(path: &Path) -> io::Result<u128> {
    let file = File::open(path)?;
    file.forget_cached()?;

    let len = file.len()?;
    let mut hasher = Xxh3Default::new();
    let mut buffer = vec![0; CHUNK];
    for offset in (0..len).step_by(CHUNK) {
        let chunk = &mut buffer[..(len - offset).min(CHUNK as u64) as usize];
        file.read_direct_at(chunk, offset)?;
        hasher.update(chunk);
    }
    Ok(hasher.digest128())
}
