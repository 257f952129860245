//! Compares one page of current objects with those in an ordinary S3 bucket. What only that bucket has is left alone.

use holdfast_gateway_store::StoreError;
use holdfast_wire::replication::{Difference, ListedRecord, ReplicationRefusal};

use super::findings::{self, PassFinding, PassPage};
use super::pass::{PassError, PassStep};
use crate::replication::ReplicationError;
use crate::replication::rules::ReplicationRules;
use crate::replication::store::StoreComparison;

/// The most versions that are listed at a time. Each key costs requests to the destination.
const PAGE: u32 = 250;

impl PassStep {
    pub async fn compare_with_store(&self) -> Result<PassPage, PassError> {
        let rules = self.rules()?;
        let limit = findings::page_limit(&self.pass, PAGE);
        let listed = self.replicator.router().records(&self.bucket, self.pass.after.clone(), limit).await?;
        let (mut objects, mut page) = findings::current_objects(listed);
        objects.retain(|object| rules.may_take_key(object.key.as_str(), object.summary.modified_ms, &self.link));
        let (mut candidates, mut found) = (Vec::new(), Vec::new());
        let comparisons = self.compare_objects(&rules, &objects).await?;
        for (object, comparison) in objects.into_iter().zip(comparisons) {
            page.versions += u64::from(!matches!(comparison, Ok(StoreComparison::NotWanted)));
            let was_read = match &comparison {
                Ok(StoreComparison::Equal | StoreComparison::Lacks(_)) => true,
                Ok(StoreComparison::Differs(difference, _)) => difference.damaged,
                Ok(StoreComparison::NotWanted | StoreComparison::Skipped | StoreComparison::Missing(_)) | Err(_) => {
                    false
                }
            };
            if was_read && findings::is_sampled(&self.pass, &object) {
                page.bytes_read += object.summary.size;
            }
            if let Some(finding) = finding_of(&object, comparison) {
                found.push(finding);
                candidates.push(object);
            }
        }
        page.findings = match self.pass.cause.is_repair() || found.is_empty() {
            true => found,
            false => self.confirm_objects(&rules, &candidates, found).await?,
        };
        Ok(page)
    }

    /// Keeps the findings that no change in flight explains. `found` has one for each of `objects`.
    async fn confirm_objects(
        &self,
        rules: &ReplicationRules,
        objects: &[ListedRecord],
        found: Vec<PassFinding>,
    ) -> Result<Vec<PassFinding>, PassError> {
        let sending = self.settle(&found).await?;
        let again = self.compare_objects(rules, objects).await?;
        let mut confirmed = Vec::new();
        for ((object, first), comparison) in objects.iter().zip(found).zip(again) {
            let Some(second) = finding_of(object, comparison) else { continue };
            if second.difference != first.difference || sending.contains(&object.key) {
                continue;
            }
            // This read comes last, so an equal record was current throughout both comparisons.
            let view = self.replicator.router().key_view(&self.bucket, &object.key, &[]).await?;
            if view.newest.is_some_and(|newest| newest.digest() == object.digest) {
                confirmed.push(second);
            }
        }
        Ok(confirmed)
    }

    async fn compare_objects(
        &self,
        rules: &ReplicationRules,
        objects: &[ListedRecord],
    ) -> Result<Vec<Result<StoreComparison, ReplicationError>>, ReplicationError> {
        let compare = |at: usize| {
            let read_data = findings::is_sampled(&self.pass, &objects[at]);
            self.replicator.compare_with_store(&self.bucket, &self.link, rules, &objects[at].key, read_data)
        };
        let mut comparisons = self.read_each(objects.len(), compare).await?;
        for (object, comparison) in objects.iter().zip(&mut comparisons) {
            if comparison.is_err()
                && findings::is_sampled(&self.pass, object)
                && self.is_intact_except_for_copy(rules, object).await
            {
                let (version, modified_ms) = (object.summary.version(), object.summary.modified_ms);
                let difference = Difference { version, modified_ms, damaged: true };
                *comparison = Ok(StoreComparison::Differs(difference, "the data cannot be read at the destination"));
            }
        }
        Ok(comparisons)
    }

    /// Whether every part of a comparison succeeds that does not read the destination's data. If the local data is what
    /// cannot be read, the destination may have the last good copy.
    async fn is_intact_except_for_copy(&self, rules: &ReplicationRules, object: &ListedRecord) -> bool {
        let (replicator, key) = (&self.replicator, &object.key);
        let is_readable = matches!(replicator.data_checksum(&self.bucket, key, object.summary.seq).await, Ok(Some(_)));
        is_readable && replicator.compare_with_store(&self.bucket, &self.link, rules, key, false).await.is_ok()
    }

    fn rules(&self) -> Result<ReplicationRules, ReplicationError> {
        Ok(ReplicationRules::of(&self.bucket).map_err(StoreError::from)?.ok_or(ReplicationRefusal::NotReplicated)?)
    }
}

fn finding_of(object: &ListedRecord, comparison: Result<StoreComparison, ReplicationError>) -> Option<PassFinding> {
    let (difference, what) = match comparison {
        Ok(StoreComparison::NotWanted | StoreComparison::Equal) => return None,
        Ok(StoreComparison::Skipped) => {
            return Some(PassFinding { difference: None, ..PassFinding::new(object, findings::SKIPPED) });
        }
        Ok(StoreComparison::Lacks(header)) => {
            let predicate = format!("has the header {header}, which the destination has not kept");
            return Some(PassFinding { difference: None, ..PassFinding::new(object, &predicate) });
        }
        Ok(StoreComparison::Missing(difference)) => (difference, "the object is missing at the destination"),
        Ok(StoreComparison::Differs(difference, what)) => (difference, what),
        // The sender parks the key if it fails too. It replaces no data that is marked as a copy of this version.
        Err(error) => return Some(PassFinding::new(object, &format!("cannot be compared: {error}"))),
    };
    Some(PassFinding { key: object.key.clone(), difference: Some(difference), what: what.to_owned() })
}
