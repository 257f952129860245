//! How the cluster stores its objects: in copies or in fragments, at what cost, and with how many spare fragments.
//!
//! Sizes are computed from the objects that the nodes report. They leave out checksums, logs and indexes. A blob that
//! several objects share counts in the size of each of them, and once on the disks. The padding of parity counts too.

mod diagnosis;
pub mod room;
mod sample;

use std::fmt;

use holdfast_wire::erasure::{CodeWidth, ErasureSetting};
use indicatif::HumanBytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::sample::ShardReport;
pub use self::sample::StorageSample;
use super::space::UsableSpace;
use super::{ClusterStatus, RaftGroupView};

/// The state of erasure coding.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StorageStatus {
    /// Whether erasure coding is on.
    pub erasure: bool,
    /// The code that the replication factor calls for, such as `2+1`. Null while erasure coding is off.
    pub code: Option<String>,
    /// Absent from the cluster's status if erasure coding has never been on.
    #[serde(flatten)]
    pub usage: Option<StorageUsage>,
    /// Whether the reports show that nothing is left to code, reduce or decode. It is false if a voter does not report,
    /// and while a new object waits for `erasure-delay`. Small objects stay in copies, and do not count. Neither do
    /// lost objects, whose remaining fragments are kept.
    pub settled: bool,
    /// The shards in which one more lost disk would lose objects.
    pub no_spare: Vec<u32>,
    /// The shards that have fragments or may get them at any time, so that their voters must not become fewer.
    #[serde(default)]
    pub shards: Vec<CodedShardView>,
}

/// The size of the objects, including open uploads and deleted objects that can be restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StorageUsage {
    pub object_bytes: u64,
    /// The part of `object_bytes` that is erasure-coded.
    pub coded_bytes: u64,
    /// The part of `object_bytes` of which every voter keeps a copy.
    pub copied_bytes: u64,
    /// The copies and fragments of all voters together. Data that objects share counts once.
    pub disk_bytes: u64,
    /// `disk_bytes` divided by `object_bytes`, or 0 without objects.
    pub disk_per_byte: f64,
}

/// A shard that uses erasure coding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CodedShardView {
    pub shard: u32,
    /// The number of fragments that rebuild each of its objects. It is 1 while none is coded.
    pub needed: u8,
    /// The live voters that have all their fragments, minus `needed`. Null while no object is coded.
    pub spare: Option<i64>,
}

impl ClusterStatus {
    /// Adds `storage`, its problems and its effect on `space`. It stays absent if the sample says nothing about erasure coding.
    pub fn add_storage(&mut self, sample: &StorageSample) {
        self.storage = StorageStatus::of(self, sample);
        self.space = UsableSpace::of(self);
        self.diagnose_storage(sample);
    }

    /// Whether a node serves a group and has its share of every coded blob that is not lost.
    ///
    /// A member reports an `obtainable_to` of 0 if it lacks an old blob or has yet to compare its disk. Unless they are
    /// unreachable, other missing blobs are new, and so not coded, or are being decoded, and then it has their fragments.
    pub fn has_fragments(&self, group: &RaftGroupView, id: u64) -> bool {
        let members = group.members.iter().filter(|member| member.node == id && member.applied > 0);
        let mut reports = members.filter(|member| member.unreachable_blobs == 0);
        self.is_alive(id) && reports.any(|member| member.obtainable_blobs() == 0 || member.obtainable_to > 0)
    }

    /// Whether every voter of a shard has copies of all blobs but the lost ones, and there are such blobs.
    ///
    /// The shard then keeps its seats, because they let a successor take over what is left of a lost blob. That can last
    /// for years under Object Lock, but nothing is left to decode.
    fn has_only_lost_fragments(&self, group: &RaftGroupView, report: &ShardReport<'_>) -> bool {
        let Some(decoded_at) = report.decoded_at() else { return false };
        let has_copies = |voter: &u64| {
            let mut reports = group.members.iter().filter(|member| member.node == *voter);
            self.is_alive(*voter) && reports.any(|member| member.obtainable_to >= decoded_at)
        };
        self.lost_blobs(group) > 0 && group.voters.iter().all(has_copies)
    }

    fn shards(&self) -> impl Iterator<Item = &RaftGroupView> {
        self.groups.iter().filter(|group| group.kind != "root")
    }
}

impl StorageStatus {
    fn of(status: &ClusterStatus, sample: &StorageSample) -> Option<Self> {
        // Without the root group, seats show that erasure coding has been on, but not whether it still is.
        let ever_on = sample.was_ever_on();
        if sample.setting.is_none() && !ever_on {
            return None;
        }
        let erasure = sample.setting.as_ref().is_none_or(|setting| setting.enabled);
        let code = CodeWidth::for_voters(status.copies.into()).filter(|_| erasure);
        let code = code.map(|k| format!("{}+{}", k.0, status.copies - k.0));
        let mut storage = Self { erasure, code, usage: None, settled: true, no_spare: Vec::new(), shards: Vec::new() };
        if !ever_on && sample.nodes.is_empty() {
            return Some(storage);
        }
        let mut usage = StorageUsage::default();
        for group in status.shards() {
            let report = sample.shard(group);
            usage.add(group, &report);
            storage.settled &= !ever_on || is_settled(status, group, &report, sample.setting);
            // If no member reports, the shard may have fragments.
            if erasure || report.has_seats() || ever_on && report.members.is_empty() {
                let k = report.widest_code();
                let whole = group.voters.iter().filter(|voter| status.has_fragments(group, **voter)).count();
                let spare = k.is_coded().then(|| whole as i64 - i64::from(k.0));
                storage.no_spare.extend(spare.filter(|spare| *spare <= 0).map(|_| group.id));
                storage.shards.push(CodedShardView { shard: group.id, needed: k.0, spare });
            }
        }
        Some(Self { usage: Some(usage), ..storage })
    }

    pub fn shard(&self, id: u32) -> Option<&CodedShardView> {
        self.shards.binary_search_by_key(&id, |shard| shard.shard).ok().map(|at| &self.shards[at])
    }
}

impl StorageUsage {
    /// A voter that does not report counts with the share that the others call for.
    fn add(&mut self, group: &RaftGroupView, report: &ShardReport<'_>) {
        let (bytes, coded) = (report.bytes(), report.coded_bytes());
        self.object_bytes += bytes + report.shared.coded + report.shared.copied;
        self.coded_bytes += coded + report.shared.coded;
        self.copied_bytes += bytes - coded + report.shared.copied;
        self.disk_bytes += group.voters.iter().map(|voter| report.stored_by(*voter)).sum::<u64>();
        let parity_seats = group.voters.len().saturating_sub(report.widest_code().0.into());
        self.disk_bytes += parity_seats as u64 * report.padding;
        if self.object_bytes > 0 {
            self.disk_per_byte = self.disk_bytes as f64 / self.object_bytes as f64;
        }
    }
}

/// Whether every voter of a shard stores what the switch calls for, and the shard's leader has no work left.
fn is_settled(
    status: &ClusterStatus,
    group: &RaftGroupView,
    report: &ShardReport<'_>,
    setting: Option<ErasureSetting>,
) -> bool {
    let Some(setting) = setting else { return false };
    if !group.voters.iter().all(|voter| report.members.contains_key(voter)) || report.is_counting {
        return false;
    }
    if !setting.enabled {
        return !report.has_seats() || status.has_only_lost_fragments(group, report);
    }
    let leader = group.leader.and_then(|leader| report.storage_of(leader));
    let Some(leader) = leader.filter(|leader| leader.caught_up && leader.waiting.is_none()) else { return false };
    let is_reduced = |voter: &u64| {
        let reduced = report.storage_of(*voter).is_some_and(|it| it.coding == leader.coding && it.unreduced_bytes == 0);
        reduced && status.has_fragments(group, *voter)
    };
    let wanted = CodeWidth::for_voters(group.voters.len());
    group.arriving.is_empty()
        && group.voters.len() >= usize::from(status.copies)
        && leader.coding.coded.keys().all(|k| Some(*k) == wanted)
        && group.voters.iter().all(is_reduced)
}

impl fmt::Display for StorageStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.code, self.erasure) {
            (Some(code), _) => write!(f, "storage: erasure coding {code}")?,
            (None, true) => f.write_str("storage: erasure coding is on")?,
            (None, false) => f.write_str("storage: erasure coding is off")?,
        }
        let Some(usage) = self.usage.filter(|usage| usage.object_bytes > 0) else { return Ok(()) };
        let (coded, copied) = (HumanBytes(usage.coded_bytes), HumanBytes(usage.copied_bytes));
        write!(f, "; {coded} in fragments, {copied} in copies; {:.2} bytes of disk for a byte", usage.disk_per_byte)
    }
}

#[cfg(test)]
pub mod tests;
