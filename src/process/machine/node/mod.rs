//! The child process that runs the node of one disk. It is an ordinary replica whose ports are its supervisor's.
//!
//! The disk is its working directory, and it uses relative paths. After a lazy unmount it therefore keeps writing to
//! the disk, and never to the directory below the mount point.

mod inspect;
mod link;
mod watch;

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::ExitCode;

pub use self::link::SupervisorLink;
pub use super::message::COMMAND;

use self::inspect::{BLOBS, inspect};
use super::message::{Assignment, NodeSpec, Report};
use crate::command::{AnyError, USAGE_ERROR, print_error};
use crate::config::key::CommandRole;
use crate::config::{Config, ConfiguredPeer, LogConfig, layer};
use crate::host;
use crate::process::run;
use crate::release::Release;

pub fn main(release: Release) -> ExitCode {
    match prepare() {
        Ok(Some((config, log, link))) => run::serve(Config { release, ..config }, &log, 0, Some(link)),
        Ok(None) => ExitCode::SUCCESS,
        Err(error) => print_error(USAGE_ERROR, &error),
    }
}

/// Returns `None` if the disk is only to be inspected.
fn prepare() -> Result<Option<(Config, LogConfig, SupervisorLink)>, AnyError> {
    let connected = SupervisorLink::connect();
    let (mut link, mut assignment) =
        connected.map_err(|error| format!("`{COMMAND}` is started only by a server that has `disks`: {error}"))?;
    let entered = std::env::set_current_dir(&assignment.disk);
    let found = inspect(&assignment);
    link.reporter().send(&Report::Inspected(found.clone()));
    let Some(spec) = assignment.run.take() else { return Ok(None) };
    if let Some(problem) = found.problem {
        return Err(problem.into());
    }
    entered?;
    let inode = |path: &Path| path.metadata().map(|found| (found.dev(), found.ino()));
    if inode(Path::new("."))? != inode(&assignment.disk)? {
        return Err("it was mounted while its node was starting".into());
    }
    if let Some((own, others)) = found.cluster.zip(spec.cluster).filter(|(own, others)| own != others) {
        return Err(format!("it belongs to cluster {own}, but this machine belongs to cluster {others}").into());
    }
    link.watchdog = Some(watch::start(link.reporter(), &assignment)?);
    let (config, log) = configure(assignment, spec)?;
    Ok(Some((config, log, link)))
}

fn configure(assignment: Assignment, spec: NodeSpec) -> Result<(Config, LogConfig), AnyError> {
    let NodeSpec { mut settings, peers, address, listen, memory, .. } = spec;
    settings.push(("data".to_owned(), assignment.metadata.as_deref().unwrap_or(Path::new(".")).display().to_string()));
    settings.extend(assignment.metadata.map(|_| ("blobs".to_owned(), format!("./{BLOBS}"))));
    let settings = layer::merge([layer::defaults(), layer::flags(settings)?]);
    let mut config = Config {
        name: assignment.node,
        peers: peers.into_iter().map(|(name, address)| ConfiguredPeer { name, address }).collect(),
        peer_address: address,
        peer_listen: listen.to_string(),
        admin_listen: String::new(),
        ops_listen: String::new(),
        is_supervised: true,
        ..Config::new(CommandRole::Replica, &settings, &host::read)?
    };
    (config.memory.budget, config.memory.log) = (memory.budget, memory.log_cache);
    (config.memory.index.cache_bytes, config.memory.index.buffer_bytes) = (memory.index_cache, memory.index_buffer);
    Ok((config, LogConfig::new(&settings)?))
}
