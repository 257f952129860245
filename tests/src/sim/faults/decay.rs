//! Files that vanish or rot unnoticed.
//!
//! [`Kind::Decay`] damages a blob on as many disks as it can: it spares only so many voters as a read needs. The blob
//! can therefore become unreadable only if one of those voters gives up its file before the others are repaired.

use holdfast_replica::file::Files;
use holdfast_wire::id::{BlobId, GroupId};

use super::{Fault, Strike};
use crate::sim::cluster::{Cluster, names};
use crate::sim::coding::BLOCK;
use crate::sim::coding::file::SimBlobFile;
use crate::sim::plan::Kind;

#[derive(Clone, Copy, Debug)]
enum FileDamage {
    Vanished,
    BitFlipped,
    /// A bit has flipped, but the page cache still has the intact bytes.
    Hidden,
    Truncated,
    Unreadable,
}

const DECAYS: [FileDamage; 4] =
    [FileDamage::Vanished, FileDamage::Hidden, FileDamage::Truncated, FileDamage::Unreadable];

impl Strike<'_, '_> {
    pub(super) fn damage_a_blob(&mut self, kind: Kind) -> Option<Fault> {
        let (group, blob) = self.choose_blob()?;
        let needed = self.site.files_needed(group, blob);
        let mut spared = self.site.intact_voters(group, blob);
        let mut victims = Vec::new();
        while spared.len() > needed && (kind == Kind::Decay || victims.is_empty()) {
            victims.push(spared.remove(self.rng.below(spared.len() as u64) as usize));
        }
        victims.first()?;

        let cluster = &mut *self.site.cluster;
        let damage = match kind {
            Kind::Rot => FileDamage::BitFlipped,
            Kind::Latent => FileDamage::Unreadable,
            _ => {
                victims = (0..cluster.machines.len()).filter(|at| !spared.contains(at)).collect();
                *self.rng.pick(&DECAYS)
            }
        };
        // Removing a file takes calls, which another fault may let fail.
        let may_fail = |at: &usize| cluster.machines[*at].excused_until_ms >= cluster.now_ms();
        if matches!(damage, FileDamage::Vanished) && victims.iter().any(may_fail) {
            return None;
        }

        let position = self.rng.next_u64();
        victims.iter().for_each(|at| damage_files(cluster, *at, group, blob, damage, position));
        cluster.decayed.insert(blob);
        Some(Fault::new(format!("blob {blob} of group {group} is {damage:?} on {}", names(&victims)), 0))
    }

    /// Blobs that can be coded are few, so they get half of the faults.
    fn choose_blob(&mut self) -> Option<(GroupId, BlobId)> {
        let len_min = if self.site.cluster.erasure && self.rng.percent(50) { BLOCK as u64 } else { 0 };
        let large = self.site.custody.blobs().filter(|(.., row)| row.len > len_min);
        let candidates: Vec<_> = large.map(|(group, blob, _)| (group, blob)).collect();
        (!candidates.is_empty()).then(|| *self.rng.pick(&candidates))
    }
}

/// Damages the intact files of a blob on one disk. `position` selects the bit that flips.
fn damage_files(cluster: &mut Cluster, at: usize, group: GroupId, blob: BlobId, damage: FileDamage, position: u64) {
    let disk = &cluster.machines[at].disk;
    for path in SimBlobFile::paths(group, blob) {
        let Some(len) = disk.len_of(&path).filter(|len| *len > 0 && !disk.is_damaged(&path)) else { continue };
        let offset = (position % len) as usize;
        let directory = path.parent().expect("blobs lie in directories");
        let mut flip = || cluster.rotten.corrupt(disk, &path, |bytes| bytes[offset] ^= 1);
        let damaged = match damage {
            FileDamage::Vanished => disk.remove_file(&path).and_then(|()| disk.sync_dir(directory)),
            FileDamage::BitFlipped => flip(),
            FileDamage::Hidden => flip().and_then(|()| disk.hide_damage(&path)),
            FileDamage::Truncated => cluster.rotten.corrupt(disk, &path, |bytes| bytes.truncate(offset)),
            FileDamage::Unreadable => disk.spoil(&path),
        };
        damaged.expect("the file exists, and no call fails");
    }
}
