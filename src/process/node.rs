//! Opens the data directory of a storage node, and starts the node.

use std::sync::Arc;

use holdfast_replica::file::Files;
use holdfast_replica::node::{Node, NodeConfig, NodeError, NodeIdentity, format};
use holdfast_wire::seam::Seams;

use crate::backup;
use crate::config::Config;
use crate::config::key::CommandRole;
use crate::data_dir::index;
use crate::process::error::StartError;

pub async fn start_node(
    node: NodeConfig,
    config: &Config,
    seams: &Seams,
    files: &Arc<dyn Files>,
) -> Result<Node, StartError> {
    files.create_dir_all(&node.data).map_err(|error| StartError::Data { path: node.data.clone(), error })?;
    format::check(&**files, &node.data, config.release.format)?;
    // Opening the index may migrate it, so the directory of another node is refused first.
    NodeIdentity::load(&**files, &node.data, &node.name).map_err(NodeError::from)?;
    let engine = index::open(config.index.as_ref(), config.memory.index, &node, &*seams.random, files)
        .map_err(|error| StartError::Index { path: node.data.clone(), error })?;
    let from = config.restore.from.clone().filter(|_| config.role != CommandRole::Dev);
    let restore = from.map(|url| backup::restore_config(url, &config.restore, files.clone(), seams));
    Ok(Node::start(NodeConfig { restore, ..node }, seams.clone(), files.clone(), engine).await?)
}
