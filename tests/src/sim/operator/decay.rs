//! Files that vanish or rot unnoticed while the operator's jobs run.
//!
//! One fault damages a blob on as many disks as it can: it spares only so many voters as a read needs. The blob can
//! therefore become unreadable only if one of those voters gives up its file before the others are repaired. Only blobs
//! of the archive are damaged, because no client reads them until the end.

use std::time::Duration;

use holdfast_replica::file::Files;
use holdfast_replica::protocol::SCRUB;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::scrub::{ScrubCommand, ScrubState};
use tokio::time::{Instant, sleep};

use super::{ClusterAccess, JobContext};
use crate::rng::Rng;
use crate::sim::archive::Archive;
use crate::sim::cluster::{Cluster, name};
use crate::sim::coding::BLOCK;
use crate::sim::coding::file::SimBlobFile;
use crate::sim::faults::Event;
use crate::sim::status::directories;

/// The longest pause between two faults, in milliseconds.
const PAUSE_MAX_MS: u64 = 400;
/// The number of fragments that rebuild a blob with the three voters of this scenario.
const FRAGMENTS_NEEDED: usize = 2;
const SCRUB_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug)]
enum FileDamage {
    Vanished,
    /// The page cache still has the intact bytes.
    BitFlipped,
    Truncated,
    Unreadable,
}

impl JobContext {
    /// Damages files for `span`.
    pub(super) async fn decay(&self, seed: u64, span: Duration) {
        let mut rng = Rng::new(seed ^ 0x6465_6361_7900_0000);
        let end = Instant::now() + span;

        while Instant::now() < end {
            let archive = self.archive.clone();
            let fault_rng = Rng::new(rng.next_u64());
            let event = self.with_cluster(move |site| damage_a_blob(site, &archive, fault_rng)).await;
            self.shared.lock().events.extend(event);
            sleep(Duration::from_millis(rng.below(PAUSE_MAX_MS))).await;
        }
    }

    /// `holdfast cluster erasure off`, and later `on`, which is refused if the cluster has shrunk in between.
    pub(super) async fn toggle_erasure(&self, mut rng: Rng) -> Result<(), String> {
        if self.erasure {
            self.switch(false).await?;
            sleep(Duration::from_millis(rng.below(4000))).await;
            let _ = self.switch(true).await;
        }
        Ok(())
    }

    /// `holdfast scrub start --wait`, which finds the damage that no job has met.
    pub(super) async fn scrub(&self) {
        self.await_cluster("splits", |site| site.cluster.split_step().map(|_| "one is under way".to_owned())).await;
        self.await_cluster("catching up", lagging_voter).await;
        for (_, node) in self.with_cluster(|site| site.staying()).await {
            let mut command = ScrubCommand::Start;
            loop {
                match self.admin.call(node, SCRUB, &command, SCRUB_TIMEOUT).await {
                    Ok(ScrubState { running: None, .. }) => break,
                    Ok(_) => command = ScrubCommand::Status,
                    Err(_) => {}
                }
                self.wait("scrub", format!("node {node} has not finished")).await;
            }
        }
        self.conclude("scrub", "finished");
    }
}

/// A scrub reads only the blobs that its node's index has.
fn lagging_voter(site: &ClusterAccess<'_>) -> Option<String> {
    for (at, id) in site.staying() {
        let node = site.cluster.machines[at].node.lock();
        for (group, shard) in site.custody.groups.iter().filter(|(_, shard)| shard.is_voter(id)) {
            let known = node.as_ref().and_then(|node| node.named_blobs(*group).ok()).unwrap_or_default();
            let mut damaged = shard.blobs.keys().filter(|blob| site.cluster.decayed.contains(blob));
            if damaged.any(|blob| known.iter().all(|(other, _)| other != blob)) {
                return Some(format!("{} lags in group {group}", name(at)));
            }
        }
    }
    None
}

fn damage_a_blob(site: &mut ClusterAccess<'_>, archive: &Archive, mut rng: Rng) -> Option<Event> {
    let (group, blob, is_codable) = choose_blob(site, archive, &mut rng)?;
    let needed = if is_codable { FRAGMENTS_NEEDED } else { 1 };
    let mut spared = intact_voters(site, group, blob);
    if spared.len() < needed {
        return None;
    }
    while spared.len() > needed {
        spared.remove(rng.below(spared.len() as u64) as usize);
    }

    let kinds = [FileDamage::Vanished, FileDamage::BitFlipped, FileDamage::Truncated, FileDamage::Unreadable];
    let kind = *rng.pick(&kinds);
    let position = rng.next_u64();
    for at in (0..site.cluster.machines.len()).filter(|at| !spared.contains(at)) {
        damage(site.cluster, at, group, blob, kind, position);
    }
    site.cluster.decayed.insert(blob);

    let spared: Vec<String> = spared.into_iter().map(name).collect();
    Some(format!("blob {blob} of group {group} is {kind:?} on all disks but {}", spared.join(" ")))
}

/// Draws a blob, and says whether it may be coded. Those blobs are few, so they get half of the faults.
fn choose_blob(site: &ClusterAccess<'_>, archive: &Archive, rng: &mut Rng) -> Option<(GroupId, BlobId, bool)> {
    let is_codable = site.cluster.erasure && rng.percent(50);
    let mut candidates = Vec::new();
    for (group, shard) in &site.custody.groups {
        let sized = shard.blobs.iter().filter(|(_, row)| (row.len > BLOCK as u64) == is_codable);
        let archived = sized.filter(|(blob, _)| archive.object_of(**blob).is_some());
        candidates.extend(archived.map(|(blob, _)| (*group, *blob, is_codable)));
    }
    (!candidates.is_empty()).then(|| *rng.pick(&candidates))
}

/// The machines that are in every set of a shard's voters, and whose files of a blob are all intact and durable.
fn intact_voters(site: &ClusterAccess<'_>, group: GroupId, blob: BlobId) -> Vec<usize> {
    let shard = &site.custody.groups[&group];
    let has_share = |node: NodeId| {
        let seat = shard.coding.seats.get(&node).copied();
        shard.voters.iter().all(|voters| voters.contains(&node))
            && SimBlobFile::on(site.cluster, node, group, blob)
                .is_some_and(|file| file.form.fits(shard.blobs[&blob].k, seat))
    };
    let is_intact = |at: &usize| {
        let machine = &site.cluster.machines[*at];
        let is_damaged = directories(group).any(|under| machine.disk.is_damaged(&SimBlobFile::path(under, blob)));
        machine.id.is_some_and(has_share) && !is_damaged
    };
    (0..site.cluster.machines.len()).filter(is_intact).collect()
}

/// Damages the intact files of a blob on one disk. `position` selects the bit that flips.
fn damage(cluster: &mut Cluster, at: usize, group: GroupId, blob: BlobId, kind: FileDamage, position: u64) {
    let disk = &cluster.machines[at].disk;
    for path in directories(group).map(|under| SimBlobFile::path(under, blob)) {
        let Some(len) = disk.len_of(&path).filter(|_| !disk.is_damaged(&path)) else { continue };
        let offset = (position % len) as usize;
        let directory = path.parent().expect("blobs lie in directories");
        let damaged = match kind {
            FileDamage::Vanished => disk.remove_file(&path).and_then(|()| disk.sync_dir(directory)),
            FileDamage::BitFlipped => {
                cluster.rotten.corrupt(disk, &path, |bytes| bytes[offset] ^= 1).and_then(|()| disk.hide_damage(&path))
            }
            FileDamage::Truncated => cluster.rotten.corrupt(disk, &path, |bytes| bytes.truncate(offset)),
            FileDamage::Unreadable => disk.spoil(&path),
        };
        damaged.expect("the file exists, and no sync fails in this scenario");
    }
}
