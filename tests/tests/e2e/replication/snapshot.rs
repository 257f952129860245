//! Takes a site of one node back to an older state of its disk.

use std::path::{Path, PathBuf};

use holdfast_tests::cluster::READY_WITHIN;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::Site;

use crate::remote::Test;

/// A copy of a node's data directory. The node is killed and started again, both to take and to restore it.
pub struct DiskSnapshot(PathBuf);

impl DiskSnapshot {
    pub async fn take(site: &mut Site) -> Result<Self, Failure> {
        let copy = site.cluster.dir().join("older");
        restart(site, |data| copy_tree(data, &copy)).await?;
        Ok(Self(copy))
    }

    /// Copies the directory of a node that is only paused meanwhile, as a volume snapshot does. It replaces an earlier copy.
    pub fn take_live(site: &mut Site) -> Result<Self, Failure> {
        let copy = site.cluster.dir().join("older");
        if copy.exists() {
            std::fs::remove_dir_all(&copy)?;
        }
        let node = site.cluster.node(0);
        node.pause()?;
        let copied = copy_tree(&node.data, &copy);
        node.resume()?;
        Ok(copied.map(|()| Self(copy))?)
    }

    pub async fn restore(self, site: &mut Site) -> Test {
        restart(site, |data| std::fs::remove_dir_all(data).and_then(|()| std::fs::rename(&self.0, data))).await
    }
}

pub(super) async fn restart(site: &mut Site, change: impl FnOnce(&Path) -> std::io::Result<()>) -> Test {
    let cluster = &mut site.cluster;
    let node = cluster.node(0);
    node.kill();
    change(&node.data)?;
    node.start()?;
    cluster.node_ready(0).await?;
    for group in cluster.status(0).await?.groups {
        cluster.leader(group.id, READY_WITHIN).await?;
    }
    Ok(())
}

fn copy_tree(from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_tree(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
