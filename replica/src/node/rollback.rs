//! The file `rolled-back`, which marks a data directory that peers have refused. Peers forget what they have seen when
//! they restart; the mark keeps the directory from voting then.
//!
//! Its first line names the cluster and the node, so it no longer applies after `holdfast salvage`. The rest is the
//! reason.

use std::io;
use std::path::Path;

use super::NodeIdentity;
use crate::file::{self, Files};

const NAME: &str = "rolled-back";

/// The first line of a file that applies only while the directory has this identity.
pub fn heading(identity: &NodeIdentity) -> String {
    format!("cluster {} node {}\n", identity.cluster, identity.node)
}

/// Marks the directory, durably.
pub fn record(files: &dyn Files, data: &Path, identity: &NodeIdentity, reason: &str) -> io::Result<()> {
    file::replace(files, &data.join(NAME), format!("{}{reason}\n", heading(identity)).as_bytes())
}

/// Why the directory was refused, if it was.
pub fn recorded(files: &dyn Files, data: &Path, identity: &NodeIdentity) -> io::Result<Option<String>> {
    let bytes = file::read(files, &data.join(NAME))?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&bytes).strip_prefix(&heading(identity)).map(|reason| reason.trim_end().to_owned()))
}
