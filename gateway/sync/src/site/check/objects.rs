//! The part of a check that looks into the buckets. Its depth limits the work, however much is stored.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::bucket_query::BucketFilter;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::{BucketId, BucketName, VersionId};
use holdfast_wire::replication::ListedRecord;
use holdfast_wire::seam::Random;
use holdfast_wire::site::{SiteMember, UnpairedReason};
use holdfast_wire::usage::{Quota, Usage};

use super::{SiteCheckDepth, SiteCheckReport};
use crate::replication::control::SiteMismatch;
use crate::replication::trial::{KeyScan, SampleOutcome};
use crate::site::{SiteError, SiteOverview, SiteReplicator, SiteStatus};

/// The number of buckets, pages or versions that are checked concurrently.
const CONCURRENCY: usize = 8;
/// With this lag, in milliseconds, a sample would mostly wait for the backlog.
const STUCK_MS: u64 = 10_000;
const USAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// A bucket whose standby should have all its versions.
struct FilledBucket {
    bucket: Arc<Bucket>,
    /// The number of its versions, including delete markers.
    versions: u64,
}

impl SiteReplicator {
    /// It leaves out the buckets that are unpaired, incomplete or stuck. `earlier` names those that are not members.
    pub(super) async fn check_objects(
        &self,
        earlier: &SiteOverview,
        depth: SiteCheckDepth,
        report: &mut SiteCheckReport,
    ) -> Result<(), SiteError> {
        let usages = self.router().usages(USAGE_TIMEOUT).await;
        let mut usages = usages.map_err(|(shard, error)| RouteError::SlowDown(format!("shard {shard}: {error}")))?;
        for bucket in earlier.buckets.iter().filter(|bucket| SiteMember::of(bucket).is_none()) {
            usages.remove(&bucket.id);
        }

        let random = &self.replicator.stores().local.random;
        let (chosen, unchosen) = choose_buckets(&usages, depth, &**random);
        if unchosen > 0 {
            report
                .warnings
                .push(format!("the objects and quotas of {unchosen} buckets were not checked; use --all-keys"));
        }

        let (overview, status) = self.observe_with(chosen.clone()).await?;
        let (skipped, behind) = members_to_skip(&status);
        let active = || overview.buckets.iter().filter(|bucket| bucket.state == BucketState::Active);
        let left_out = active().filter(|bucket| behind.contains(&bucket.name)).count();
        if left_out > 0 && report.is_ready() {
            report.problems.push(format!("{left_out} buckets had not caught up during the check; repeat it"));
        }

        let in_random_order = |mut buckets: Vec<Bucket>| {
            buckets.retain(|bucket| bucket.state == BucketState::Active && !skipped.contains(&bucket.name));
            buckets.sort_by_cached_key(|_| random.next_u64());
            buckets
        };
        // This comparison finds only warnings, and nobody reads those of a routine check.
        if depth != SiteCheckDepth::ROUTINE {
            let notifying = in_random_order(self.members(BucketFilter::Having(Document::Notification)).await?);
            self.compare_notifications(notifying, depth.objects, report).await;
        }

        let names: Vec<BucketName> =
            active().filter(|bucket| chosen.contains(&bucket.id)).map(|bucket| bucket.name.clone()).collect();
        let buckets = in_random_order(self.members_named(&names).await?);
        let mut filled = Vec::new();
        for bucket in buckets {
            let usage = usages.get(&bucket.id).copied().unwrap_or_default();
            let warning = bucket.configuration.quota.and_then(|quota| quota_warning(quota, usage));
            report.warnings.extend(warning.map(|warning| format!("bucket {}: {warning}", bucket.name)));
            if !usage.is_empty() {
                filled.push(FilledBucket { bucket: Arc::new(bucket), versions: usage.objects + usage.versions });
            }
        }

        let problems_before = report.problems.len();
        let has_tried_all = self.try_master_keys(&filled, depth.key_pages, report).await;
        report.has_tried_all_keys = has_tried_all && left_out == 0 && unchosen == 0;
        report.is_chance_find |= report.problems.len() > problems_before && exceeds_routine(chosen.len() + unchosen);
        self.compare_samples(&filled, depth.objects, report).await
    }

    /// Compares the notification rules of the first buckets. Each takes a call to the standby.
    async fn compare_notifications(&self, mut notifying: Vec<Bucket>, sample: u32, report: &mut SiteCheckReport) {
        let limit = sample.max(SiteCheckDepth::ROUTINE.objects) as usize;
        if notifying.len() > limit {
            let count = notifying.len() - limit;
            report
                .warnings
                .push(format!("the notification rules of {count} buckets were not compared; raise --sample"));
            notifying.truncate(limit);
        }

        let comparisons: Vec<_> = notifying.iter().map(|bucket| self.replicator.compare_sites(bucket)).collect();
        let results = concurrently(comparisons).await;
        for (bucket, result) in notifying.iter().zip(results) {
            let warnings: Vec<String> = match result {
                Ok(mismatches) => {
                    let only_here =
                        mismatches.iter().filter(|it| matches!(it, SiteMismatch::Setting { is_here: true, .. }));
                    only_here.map(ToString::to_string).collect()
                }
                Err(error) => vec![format!("its notification rules were not compared: {error}")],
            };
            report.warnings.extend(warnings.iter().map(|warning| format!("bucket {}: {warning}", bucket.name)));
        }
    }

    /// Whether the bucket was deleted during the check, which explains a failed call about it.
    async fn is_gone(&self, bucket: &Bucket) -> bool {
        match self.router().bucket_now(&bucket.name).await {
            Ok(now) => now.id != bucket.id,
            Err(error) => error == RouteError::NoSuchBucket,
        }
    }

    /// Gives the buckets one page each in turn. Returns whether all pages were read.
    async fn try_master_keys(&self, buckets: &[FilledBucket], mut pages: u64, report: &mut SiteCheckReport) -> bool {
        let local = &self.replicator.stores().local;
        if local.keys.is_none() {
            // This site cannot read or write such objects either.
            return true;
        }
        let mut scans: VecDeque<_> =
            buckets.iter().map(|it| KeyScan::new(it.bucket.clone(), local.random.next_u64())).collect();
        let (mut unusable, mut has_failed) = (BTreeMap::new(), false);
        while pages > 0 && !scans.is_empty() {
            let count = pages.min(scans.len().min(CONCURRENCY) as u64);
            pages -= count;
            let mut turn: Vec<KeyScan> = scans.drain(..count as usize).collect();
            let calls: Vec<_> = turn.iter_mut().map(|scan| self.replicator.scan_keys(scan)).collect();
            let results = join_all(calls).await;
            for (scan, result) in turn.into_iter().zip(results) {
                if result.is_err() && self.is_gone(&scan.bucket).await {
                    continue;
                }
                let name = scan.bucket.name.clone();
                match result {
                    Ok(keys) => {
                        for key in keys {
                            unusable.entry(key.name.clone()).or_insert_with(|| (name.clone(), key));
                        }
                        scans.extend((!scan.has_ended()).then_some(scan));
                    }
                    Err(error) => {
                        has_failed = true;
                        report
                            .problems
                            .push(format!("bucket {name}: the standby's master keys were not tried: {error}"));
                    }
                }
            }
        }
        report.is_chance_find |= !unusable.is_empty() && !scans.is_empty();
        report.problems.extend(unusable.into_values().map(|(bucket, key)| {
            let (name, example, reason) = (key.name, key.example, key.reason);
            format!(
                "the standby cannot use the key {name:?}, which {:?} in bucket {bucket} needs: {reason}",
                example.as_str()
            )
        }));
        scans.is_empty() && !has_failed
    }

    async fn compare_samples(
        &self,
        buckets: &[FilledBucket],
        objects: u32,
        report: &mut SiteCheckReport,
    ) -> Result<(), SiteError> {
        let counts = share(objects, &buckets.iter().map(|it| it.versions).collect::<Vec<_>>());
        let chosen: Vec<(&Bucket, usize)> =
            buckets.iter().map(|it| &*it.bucket).zip(counts).filter(|it| it.1 > 0).collect();
        let picks: Vec<_> =
            chosen.iter().map(|(bucket, count)| self.replicator.pick_versions(bucket, *count)).collect();
        let mut sample: Vec<(&Bucket, ListedRecord)> = Vec::new();
        for (at, picked) in concurrently(picks).await.into_iter().enumerate() {
            match picked {
                Ok(records) => sample.extend(records.into_iter().map(|record| (chosen[at].0, record))),
                Err(RouteError::NoSuchBucket) => {}
                Err(error) => return Err(error.into()),
            }
        }
        for turn in sample.chunks(CONCURRENCY) {
            let reads: Vec<_> =
                turn.iter().map(|(bucket, record)| self.replicator.compare_sample(bucket, record)).collect();
            let outcomes = join_all(reads).await;
            for ((bucket, record), outcome) in turn.iter().zip(outcomes) {
                if outcome.is_err() && self.is_gone(bucket).await {
                    continue;
                }
                let failed = |cause| SiteError::Bucket { name: bucket.name.clone(), cause: Box::new(cause) };
                match outcome.map_err(failed)? {
                    SampleOutcome::Equal { bytes } => {
                        report.objects_compared += 1;
                        report.bytes_compared += bytes;
                    }
                    SampleOutcome::Changed => {}
                    SampleOutcome::Faulty(what) => {
                        report.is_chance_find = true;
                        report.problems.push(sentence(bucket, record, &what));
                    }
                    SampleOutcome::Uncompared(what) => report.warnings.push(sentence(bucket, record, &what)),
                }
            }
        }
        Ok(())
    }
}

/// Each bucket takes at least a page of keys or an object, so the depth could not reach more.
fn bucket_limit(depth: SiteCheckDepth) -> usize {
    usize::try_from(depth.key_pages.max(depth.objects.into())).unwrap_or(usize::MAX)
}

/// Whether the routine check only samples this many buckets, and may therefore miss what a deeper one has found.
fn exceeds_routine(buckets: usize) -> bool {
    buckets > bucket_limit(SiteCheckDepth::ROUTINE)
}

/// A random choice of the buckets that have contents, and the number of the others.
fn choose_buckets(
    usages: &BTreeMap<BucketId, Usage>,
    depth: SiteCheckDepth,
    random: &dyn Random,
) -> (BTreeSet<BucketId>, usize) {
    let limit = bucket_limit(depth);
    let mut ids: Vec<BucketId> =
        usages.iter().filter(|(_, usage)| **usage != Usage::default()).map(|(id, _)| *id).collect();
    ids.sort_by_cached_key(|_| random.next_u64());

    let unchosen = ids.len().saturating_sub(limit);
    (ids.into_iter().take(limit).collect(), unchosen)
}

/// The members whose copies cannot be compared, and those of them that should be comparable by now.
fn members_to_skip(status: &SiteStatus) -> (BTreeSet<BucketName>, BTreeSet<BucketName>) {
    let unpaired: BTreeMap<_, _> = status.unpaired.iter().map(|(name, reason)| (name, *reason)).collect();
    let mut skipped = BTreeSet::new();
    let mut behind = BTreeSet::new();
    for member in &status.members {
        let reason = unpaired.get(&member.name);
        if reason.is_none() && member.complete_ms.is_some() && member.lag_ms < STUCK_MS {
            continue;
        }

        skipped.insert(member.name.clone());
        // Otherwise it was created a moment ago.
        if reason != Some(&UnpairedReason::Unconfirmed) {
            behind.insert(member.name.clone());
        }
    }
    (skipped, behind)
}

/// A quota is replicated, and so is what it counts, so a switch makes nothing worse.
fn quota_warning(quota: Quota, usage: Usage) -> Option<String> {
    let used = usage.weight();
    let limit = quota.whole();
    let limits = [(used.bytes, limit.bytes, "bytes"), (used.objects, limit.objects, "objects and versions")];
    if let Some((used, limit, unit)) = limits.iter().find(|(used, limit, _)| used > limit) {
        return Some(format!("it has {used} {unit} and a quota of {limit}, so writes get QuotaExceeded at both sites"));
    }

    let is_near = limits.iter().any(|(used, limit, _)| *used >= limit - limit / 10);
    is_near.then(|| "it uses at least 90 % of its quota, which applies at both sites".to_owned())
}

async fn concurrently<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    stream::iter(futures).buffered(CONCURRENCY).collect().await
}

fn sentence(bucket: &Bucket, record: &ListedRecord, predicate: &str) -> String {
    let version = match record.summary.version() {
        VersionId::Null => String::new(),
        id => format!("version {id} of "),
    };
    format!("bucket {}: {version}{:?} {predicate}", bucket.name, record.key.as_str())
}

/// Divides `total` evenly, but gives no bucket more than its size. The first ones get what does not divide.
fn share(total: u32, sizes: &[u64]) -> Vec<usize> {
    let (mut shares, mut left) = (vec![0; sizes.len()], total);
    let mut open: VecDeque<usize> = (0..sizes.len()).filter(|at| sizes[*at] > 0).collect();
    while left > 0
        && let Some(at) = open.pop_front()
    {
        (shares[at], left) = (shares[at] + 1, left - 1);
        open.extend(((shares[at] as u64) < sizes[at]).then_some(at));
    }
    shares
}

#[cfg(test)]
mod tests {
    use holdfast_wire::seam::OsRandom;

    use super::*;

    #[test]
    fn the_depth_limits_the_buckets_and_empty_ones_take_no_place() {
        let usage = |number: u64| (BucketId(number), Usage { objects: number % 2, ..Usage::default() });
        let usages: BTreeMap<BucketId, Usage> = (0..1000).map(usage).collect();

        let (chosen, unchosen) = choose_buckets(&usages, SiteCheckDepth::ROUTINE, &OsRandom);
        assert_eq!((chosen.len(), unchosen), (100, 400));
        assert!(chosen.iter().all(|id| usages[id].objects == 1));
        assert_ne!(choose_buckets(&usages, SiteCheckDepth::ROUTINE, &OsRandom).0, chosen);
        assert_eq!(choose_buckets(&usages, SiteCheckDepth::USUAL, &OsRandom).1, 0);
        assert!(!exceeds_routine(chosen.len()));
        assert!(exceeds_routine(chosen.len() + 1));
    }

    #[test]
    fn small_buckets_leave_their_share_of_the_sample_to_large_ones() {
        assert_eq!(share(10, &[1, u64::MAX, 0, 100]), [1, 5, 0, 4]);
        assert_eq!(share(2, &[9, 9, 9]), [1, 1, 0]);
        assert_eq!(share(10, &[2, 3]), [2, 3]);
        assert_eq!(share(0, &[2]), [0]);
    }
}
