//! `holdfast move-blobs`.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use holdfast_replica::file::{Files, RealFiles};
use holdfast_replica::node::blob_dir::{self, BlobMove, BlobMoveError};
use holdfast_replica::node::format;
use holdfast_wire::seam::OsRandom;
use indicatif::HumanBytes;
use serde::{Deserialize, Serialize};

use crate::command::flags::Flags;
use crate::command::output::OutputArgs;
use crate::command::{AnyError, CommandResult, Program, Run, examples, flags, progress, usage_error};
use crate::config::key::CommandRole;
use crate::config::{Config, node_config};
use crate::data_dir::lock::DataLock;
use crate::host;

/// Move a stopped node's blobs to the directory in `blobs`, or without that setting back into its data directory
#[derive(Debug, Args)]
#[command(args = flags::of_role(CommandRole::Replica))]
#[command(after_help = examples(&["holdfast move-blobs --data /var/lib/holdfast --blobs /srv/holdfast/disk1"]))]
pub struct MoveBlobsCommand {
    #[command(flatten)]
    flags: Flags,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Serialize, Deserialize)]
struct MovedBlobs {
    /// Where the blobs are now.
    blobs: PathBuf,
    /// The directory that they were copied from, which the node no longer uses.
    former: Option<PathBuf>,
    bytes: u64,
}

impl Run for MoveBlobsCommand {
    fn run(self, _: &Program) -> CommandResult {
        let moved = move_blobs(self.flags).map_err(usage_error)?;
        self.output.print(&moved, |MovedBlobs { blobs, former, bytes }| match former {
            None => format!("the blobs are in {}; nothing had to be copied\n", blobs.display()),
            Some(former) => format!(
                "copied {} to {}. Start the node with this setting. It no longer uses {}: delete the files there \
                 when `holdfast cluster status` is ok\n",
                HumanBytes(*bytes),
                blobs.display(),
                former.display()
            ),
        })
    }
}

fn move_blobs(flags: Flags) -> Result<MovedBlobs, AnyError> {
    let config = Config::new(CommandRole::Replica, &flags.load()?, &host::read)?;
    let (node, files): (_, Arc<dyn Files>) = (node_config(&config), Arc::new(RealFiles));
    if !node.data.join("identity").exists() {
        return Err(BlobMoveError::NoNode(node.data).into());
    }
    let _lock = DataLock::as_found(&*files, &node.data, node.blobs.as_deref())?;
    format::check(&*files, &node.data, config.release.format)?;
    let blobs = blob_dir::path(&node.data, node.blobs.as_deref());
    let Some(planned) = BlobMove::plan(files, node)? else { return Ok(MovedBlobs { blobs, former: None, bytes: 0 }) };
    let bar = progress::bar("blobs", planned.bytes);
    planned.run(&OsRandom, &|bytes| bar.inc(bytes))?;
    bar.finish_and_clear();
    Ok(MovedBlobs { blobs, former: (!planned.in_place).then_some(planned.from), bytes: planned.bytes })
}
