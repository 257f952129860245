//! Selects the engine of a node's index, and migrates the index between engines.
//!
//! The embedded engine is an LSM tree in the data directory. With Redis, the directory holds a dump (`index.dump`)
//! instead; the rows can always be rebuilt from it and the log. A migration builds the new engine's files first and
//! removes the old ones last, so an interrupted migration is repeated and loses nothing.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_replica::file::{Files, RealFiles};
use holdfast_replica::index::engine::dump::{self, DumpHeader};
use holdfast_replica::index::engine::{
    Durability, Engine, EngineError, Lsm, LsmOptions, RedisEngine, RedisOptions, RedisTimeouts, dump_path,
};
use holdfast_replica::node::NodeConfig;
use holdfast_wire::seam::Random;

use crate::config::Secret;

/// The memory of a fork is small, because there is one for every disk of a cluster.
const FORK_MEMORY: LsmOptions = LsmOptions { cache_bytes: 2 << 20, buffer_bytes: 2 << 20 };

/// The index is not in the configured engine.
#[derive(Debug, thiserror::Error)]
#[error("this node's index is in {is}; set `index` to the value that the node runs with")]
struct EngineMismatch {
    is: &'static str,
}

/// Opens the index of `node` in the Redis at `url` or in its data directory, migrating it first if necessary.
pub fn open(
    url: Option<&Secret>,
    options: LsmOptions,
    node: &NodeConfig,
    random: &dyn Random,
    files: &Arc<dyn Files>,
) -> Result<Arc<dyn Engine>, EngineError> {
    let (tree, dump) = (node.data.join("index"), dump_path(&node.data));
    let dumped = dump::head(&**files, &dump)?.is_some();
    let embedded = || Lsm::open(&tree, options);
    let Some(url) = url else {
        if dumped {
            // An interrupted migration may have left a partial tree.
            Lsm::remove(&tree)?;
        }
        let engine = embedded()?;
        if dumped {
            let rows = dump::load(&**files, &dump, &engine)?;
            engine.write(Vec::new(), Durability::Synced)?;
            files.remove_file(&dump)?;
            files.sync_dir(&node.data)?;
            tracing::info!(name = node.name, rows, "migrated the index from Redis to the data directory");
        }
        return Ok(Arc::new(engine));
    };
    if Lsm::exists(&tree) {
        if !dumped {
            let head = DumpHeader { owner: random.next_u128(), number: 1 };
            dump::write(&**files, &dump, head, &*embedded()?.snapshot(), &|| Ok(()))?;
            tracing::info!(name = node.name, "migrating the index from the data directory to Redis");
        }
        Lsm::remove(&tree)?;
        files.sync_dir(&node.data)?;
    }
    let options = RedisOptions {
        url: url.reveal().to_owned(),
        node: node.name.clone(),
        data: node.data.clone(),
        life: random.next_u64(),
        owner: random.next_u128(),
        patience: RedisTimeouts::default(),
    };
    Ok(Arc::new(RedisEngine::open(options, files.clone())?))
}

/// Opens the index without migrating it. Fails if it is not in the configured engine.
pub fn open_as_it_is(
    url: Option<&Secret>,
    options: LsmOptions,
    node: &NodeConfig,
    random: &dyn Random,
    files: &Arc<dyn Files>,
) -> Result<Arc<dyn Engine>, EngineError> {
    let dumped = dump::head(&**files, &dump_path(&node.data))?.is_some();
    match (url, dumped) {
        (None, true) => Err(EngineError(Box::new(EngineMismatch { is: "Redis" }))),
        (Some(_), false) => Err(EngineError(Box::new(EngineMismatch { is: "its data directory" }))),
        _ => open(url, options, node, random, files),
    }
}

/// A temporary directory for changes to the indexes of other nodes, whose own directories are only read. It must
/// outlive the engines that it has opened.
pub struct IndexForks(PathBuf);

impl IndexForks {
    /// Removes what an interrupted command has left in the locked directory `data`.
    pub fn new(data: &Path) -> std::io::Result<Self> {
        let forks = Self(data.join("other-indexes"));
        forks.remove()?;
        Ok(forks)
    }

    fn remove(&self) -> std::io::Result<()> {
        let entries = match RealFiles.read_dir(&self.0) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for fork in entries.iter().filter(|entry| entry.is_dir && entry.name.parse::<usize>().is_ok()) {
            Lsm::remove(&self.0.join(&fork.name))?;
        }
        if RealFiles.names(&self.0)?.is_empty() { RealFiles.remove_dir(&self.0) } else { Ok(()) }
    }

    /// Opens the index of the data directory `other`, of either engine. Each fork needs its own `number`.
    pub fn open(&self, number: usize, other: &Path, files: &dyn Files) -> Result<Arc<dyn Engine>, EngineError> {
        let scratch = self.0.join(number.to_string());
        let dump = dump_path(other);
        if dump::head(files, &dump)?.is_none() {
            return Ok(Arc::new(Lsm::fork(&other.join("index"), &scratch, FORK_MEMORY)?));
        }

        let engine = Lsm::open(&scratch, FORK_MEMORY)?;
        dump::load(files, &dump, &engine)?;
        Ok(Arc::new(engine))
    }
}

impl Drop for IndexForks {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            tracing::warn!(path = %self.0.display(), %error, "failed to remove a temporary directory; it can be deleted");
        }
    }
}
