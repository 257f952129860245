//! A cleanup job that takes log segments for text logs. Running nodes have them open, so all may lose them at once.
//! Only one node loses a segment while it is stopped.

use std::path::{Path, PathBuf};

use holdfast_replica::file::{self, Files, SimulatedFiles};

use super::{Adversary, Event};
use crate::sim::cluster::{Cluster, name};

const LOG: &str = "/data/log";
/// The time within which a node must have noticed the removal, saved its log and exited.
const NOTICED_MS: u64 = 2500;

/// A removal of open segments that the file systems have yet to commit.
pub(super) struct Cleanup {
    machines: Vec<usize>,
    due_ms: u64,
}

/// The log segments on a disk, oldest first.
pub(in crate::sim) fn segments(disk: &SimulatedFiles) -> Vec<PathBuf> {
    let entries = disk.read_dir(LOG.as_ref()).unwrap_or_default();
    entries.iter().filter(|entry| entry.name.ends_with(".log")).map(|entry| Path::new(LOG).join(&entry.name)).collect()
}

impl Adversary {
    /// Odd seeds begin with running nodes, and even ones with a stopped node.
    pub(super) fn begin_cleanup(&mut self, cluster: &mut Cluster, first: usize, now: u64) -> Option<Event> {
        if !cluster.is_ready() {
            return None;
        }
        if self.wiped.is_empty() && (cluster.setup.seed + self.installed).is_multiple_of(2) {
            return self.clean_stopped_node(cluster, first);
        }

        let count = cluster.machines.len();
        let machines: Vec<usize> =
            (first..count).chain(0..first).take(1 + self.rng.below(count as u64) as usize).collect();
        for disk in machines.iter().map(|at| &cluster.machines[*at].disk) {
            segments(disk).iter().for_each(|path| disk.remove_file(path).expect("it was just listed"));
        }

        let names: Vec<String> = machines.iter().copied().map(name).collect();
        self.cleanup = Some(Cleanup { machines, due_ms: now + NOTICED_MS });
        Some(format!("the open log segments of {} are removed", names.join(" ")))
    }

    pub(super) fn end_cleanup(&mut self, cluster: &mut Cluster, now: u64) -> Option<Event> {
        for at in self.cleanup.take_if(|cleanup| cleanup.due_ms <= now)?.machines {
            cluster.machines[at].disk.sync_dir(LOG.as_ref()).expect("no sync fails in this scenario");
        }
        Some("the removal of the segments is durable".to_owned())
    }

    /// Removes or empties the newest segment that has entries, and any number of those before it.
    fn clean_stopped_node(&mut self, cluster: &mut Cluster, at: usize) -> Option<Event> {
        let id = cluster.machines[at].id?;
        cluster.kill(at);
        let volume = cluster.machines[at].copy_volume();

        let disk = &volume.disk;
        let names = disk.names(LOG.as_ref()).expect("the node has a log");
        let newest = names.iter().find_map(|name| name.strip_prefix("newest-")).expect("the log has been opened");
        let mut started = segments(disk);
        started.retain(|path| path.file_stem().is_some_and(|generation| generation <= newest));
        let lost = &started[self.rng.below(started.len() as u64) as usize..];
        for path in lost {
            let changed = if self.rng.percent(50) { disk.remove_file(path) } else { file::replace(disk, path, b"") };
            changed.and_then(|()| disk.sync_dir(LOG.as_ref())).expect("no write fails in this scenario");
        }

        let intact = cluster.mount(at, volume);
        cluster.lost.insert(id, intact.disk);
        cluster.unpaired.insert(at, id);
        cluster.machines[at].id = None;
        self.wiped.push(at);
        cluster.start(at);
        Some(format!("{} restarts without {} of {} log segments", name(at), lost.len(), started.len()))
    }
}
