//! Finds out what the shards lack after the root group has changed its leader, who cannot know which operations its
//! predecessor has left unfinished.
//!
//! Each shard is asked once for each page of buckets, and one that has its range and all buckets gets no log entry.
//! Any replica's response will do: an outdated one only causes a command that has no effect.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt;
use holdfast_cluster::membership::NodeLink;
use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::bucket_query::PAGE_BUCKETS;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketId, GroupId};
use holdfast_wire::placement::GroupPlacement;
use holdfast_wire::request::TrailingField;
use holdfast_wire::transport::encode;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use super::{ATTEMPT_TIMEOUT, Coordinator, push};
use crate::index::command::Command;
use crate::index::{Index, TermRecord};
use crate::member::Member;
use crate::protocol::{INVENTORY, InventoryQuery, ShardInventory};

/// The number of shards that are asked at once.
const PARALLEL: usize = 32;
/// The revision that a bucket gets when it is activated. Shards keep their equal copy from before the activation.
const ACTIVATED: u64 = 2;

/// The first and last ID of a page of buckets, and their [`digest`].
type ExpectedPage = ((BucketId, BucketId), u64);

/// Handles [`INVENTORY`].
pub fn inventory(member: &Member, query: InventoryQuery) -> Result<ShardInventory, CallError> {
    let group = member.group(query.group)?;
    let mut buckets = group.index().stored_buckets();
    buckets.retain(|bucket| query.ids.0.is_none_or(|(first, last)| (first..=last).contains(&bucket.id)));

    let current = buckets.iter().filter_map(|stored| group.index().bucket(stored.id));
    let buckets: Vec<u64> = current.map(|bucket| fingerprint(&bucket)).collect();
    let differs = digest(buckets.iter().copied()) != query.expected;
    Ok(ShardInventory { epoch: group.index().range_epoch(), buckets: differs.then(|| buckets.into_iter().collect()) })
}

/// One survey of all shards. It keeps its progress if a shard does not respond.
pub struct ShardSurvey {
    /// The root group's active buckets when the survey began, by ID, with their fingerprints.
    buckets: Vec<(Arc<Bucket>, u64)>,
    surveyed: BTreeSet<GroupId>,
    /// The buckets that at least one shard lacks, or has in another revision.
    lacking: BTreeSet<BucketId>,
}

impl ShardSurvey {
    /// `root` must have applied the entries of all earlier leaders.
    pub fn new(root: &Index) -> Self {
        let term = TermRecord { term: root.site_term(), ..TermRecord::default() };
        let active = root.stored_buckets().into_iter().filter(|bucket| bucket.state == BucketState::Active);
        let mut buckets: Vec<_> = active.map(|bucket| (bucket.clone(), fingerprint(&term.bucket(&bucket)))).collect();
        buckets.sort_by_key(|(bucket, _)| bucket.id);
        Self { buckets, surveyed: BTreeSet::new(), lacking: BTreeSet::new() }
    }

    /// There is at least one, because a shard also reports its range.
    fn expected_pages(&self) -> Vec<ExpectedPage> {
        let mut pages = Vec::new();
        for page in self.buckets.chunks(PAGE_BUCKETS) {
            let ids = (page[0].0.id, page[page.len() - 1].0.id);
            pages.push((ids, digest(page.iter().map(|(_, print)| *print))));
        }
        if pages.is_empty() {
            pages.push(Default::default());
        }
        pages
    }

    /// Asks the remaining shards, and gives them their ranges. Returns the buckets that need no installation.
    pub async fn finish(
        &mut self,
        coordinator: &Coordinator,
        deadline: Instant,
    ) -> Result<BTreeSet<BucketId>, CallError> {
        let member = &*coordinator.member;
        let expected = self.expected_pages();
        loop {
            // A shard that is split off later inherits what its parent has reported.
            let all = coordinator.all_shards_mapped(deadline).await?;
            let mut places = member.group(GroupId::ROOT)?.index().layout().map.groups;
            drop(all);
            places.retain(|place| place.range.is_some() && !self.surveyed.contains(&place.group));
            if places.is_empty() {
                break;
            }
            let visits: Vec<_> = places.into_iter().map(|place| visit(member, place, &expected, deadline)).collect();
            let mut visits = futures::stream::iter(visits).buffer_unordered(PARALLEL);
            while let Some((group, held)) = visits.next().await.transpose()? {
                for (page, held) in self.buckets.chunks(PAGE_BUCKETS).zip(held) {
                    let Some(held) = held else { continue };
                    let lacking = page.iter().filter(|(_, print)| !held.contains(print));
                    self.lacking.extend(lacking.map(|(bucket, _)| bucket.id));
                }
                self.surveyed.insert(group);
            }
        }
        // Only a quota round can tell whether the shares have followed a lowered quota.
        let is_complete =
            |bucket: &&Arc<Bucket>| !self.lacking.contains(&bucket.id) && bucket.configuration.quota.is_none();
        let complete = self.buckets.iter().map(|(bucket, _)| bucket).filter(is_complete);
        complete.clone().for_each(|bucket| coordinator.note_installed(bucket));
        Ok(complete.map(|bucket| bucket.id).collect())
    }
}

/// Gives one shard its range if it lacks it. Returns its buckets for each page, unless they are the expected ones.
async fn visit(
    member: &Member,
    place: GroupPlacement,
    pages: &[ExpectedPage],
    deadline: Instant,
) -> Result<(GroupId, Vec<Option<BTreeSet<u64>>>), CallError> {
    let GroupPlacement { group, range, epoch, .. } = place;
    let mut held = Vec::new();
    let mut known_epoch = None;
    for (ids, expected) in pages {
        let query = InventoryQuery { group, expected: *expected, ids: TrailingField(Some(*ids)) };
        let found = ask_shard(member, query, deadline).await?;
        known_epoch = found.epoch;
        held.push(found.buckets);
    }

    if let Some(range) = range.filter(|_| known_epoch < Some(epoch)) {
        push(member, group, &Command::SetRange { range, epoch }, deadline).await?;
    }
    Ok((group, held))
}

async fn ask_shard(member: &Member, query: InventoryQuery, deadline: Instant) -> Result<ShardInventory, CallError> {
    let group = query.group;
    let ask = |leader: Arc<NodeLink>, within| member.call(leader.node, INVENTORY, &query, within);
    let found = member.router().at_leader(group, ATTEMPT_TIMEOUT, deadline, ask).await;
    found.map_err(|error| CallError::unavailable(format!("group {group}: {error}")))
}

/// Includes the revision, because only a copy with the latest one rejects older copies that are still on their way.
fn fingerprint(bucket: &Bucket) -> u64 {
    let Bucket { id, name, owner, created_ms, revision: _, state, placement, tags, configuration } = bucket;
    let revision = ACTIVATED.max(bucket.own_revision());
    xxh3_64(&encode(&(id, name, owner, created_ms, revision, state, placement, tags, configuration)))
}

fn digest(fingerprints: impl Iterator<Item = u64>) -> u64 {
    fingerprints.fold(0, u64::wrapping_add)
}
