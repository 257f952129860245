//! Says what a pass or a change would do to one key of an ordinary bucket, for the preview of a start.

use holdfast_gateway_store::ObjectHead;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{Change, ChangeKind};
use holdfast_wire::id::ObjectKey;
use holdfast_wire::object::Object;
use holdfast_wire::replication::{KeyView, ReplicationLink};

use super::mark::{self, CopyRelation};
use super::plan::{self, StoreStep};
use super::source::ViewedVersion;
use super::{StoreComparison, can_store};
use crate::replication::control::{EffectKind, ForeseenEffect};
use crate::replication::gate::proof::{Loss, Proof};
use crate::replication::rules::ReplicationRules;
use crate::replication::{ReplicationError, Replicator};

impl Replicator {
    pub(in crate::replication) async fn foresee_pass(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        rules: &ReplicationRules,
        key: &ObjectKey,
    ) -> Result<Option<ForeseenEffect>, ReplicationError> {
        let (difference, what) = match self.compare_with_store(bucket, link, rules, key, false).await? {
            StoreComparison::Differs(difference, what) => (difference, what),
            StoreComparison::Missing(_) => return Ok(Some(created(key))),
            StoreComparison::NotWanted | StoreComparison::Skipped => return Ok(None),
            StoreComparison::Equal | StoreComparison::Lacks(_) => return Ok(None),
        };
        let Some(there) = self.current_in_store(link, key).await? else { return Ok(Some(created(key))) };
        let newest = self.router().key_view(bucket, key, &[]).await?.newest;
        if let Some(here) = newest.as_ref().filter(|_| !difference.damaged).map(|it| self.head_of(bucket, key, it))
            && mark::relation(self.site_id(bucket)?, &here, &there) == CopyRelation::Same
        {
            return self.amended(link, key, (&here, there), ChangeKind::Differs).await;
        }
        let proof = newest.as_ref().map(|newest| Proof::Replacement(&newest.summary));
        Ok(Some(self.replaced(bucket, key, &there, proof, &format!("is overwritten: {what}"))?))
    }

    pub(in crate::replication) async fn foresee_change(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        rules: &ReplicationRules,
        change: &Change,
    ) -> Result<Vec<ForeseenEffect>, ReplicationError> {
        let view = self.view_for(bucket, change).await?;
        let mut effects = Vec::from_iter(self.foresee_step(bucket, link, rules, change, &view).await?);
        if plan::removes_copies(change, &view, rules) {
            let removal = |what: String, modified_ms: u64| ForeseenEffect {
                key: change.key.clone(),
                kind: EffectKind::Destroys,
                what,
                modified_ms,
            };
            let lost = |name: &str| format!("loses {name} for good, by a removal that has not been sent yet");
            match Box::pin(self.removed_copies(bucket, &link.other, rules, change)).await {
                // What stops the search now may have ended when the change is sent.
                Err(ReplicationError::Unsendable(_)) => effects.push(removal(lost("any copy of a removed version"), 0)),
                copies => {
                    for copy in copies? {
                        effects
                            .push(removal(lost(&format!("version {}", copy.id)), copy.head.object.summary.modified_ms));
                    }
                }
            }
        }
        Ok(effects)
    }

    async fn foresee_step(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        rules: &ReplicationRules,
        change: &Change,
        view: &KeyView,
    ) -> Result<Option<ForeseenEffect>, ReplicationError> {
        let (key, proof) = (&change.key, Some(Proof::Change(change)));
        let Some(step) = plan::step(change, view, rules, link) else { return Ok(None) };
        Ok(match (step, self.current_in_store(link, key).await?) {
            (StoreStep::Skip, _) | (StoreStep::Delete, None) => None,
            (StoreStep::Delete, Some(there)) => {
                Some(self.replaced(bucket, key, &there, proof, "is deleted by a change that has not been sent yet")?)
            }
            (StoreStep::Version { upload, .. }, None) => upload.allows(None).then(|| created(key)),
            (StoreStep::Version { object, upload, .. }, Some(there)) => {
                let here = self.head_of(bucket, key, object);
                let relation = mark::relation(self.site_id(bucket)?, &here, &there);
                if relation == CopyRelation::Same {
                    return self.amended(link, key, (&here, there), change.kind).await;
                }
                let effect =
                    self.replaced(bucket, key, &there, proof, "is overwritten by a change that has not been sent yet")?;
                upload.allows(Some(relation)).then_some(effect)
            }
        })
    }

    fn head_of(&self, bucket: &Bucket, key: &ObjectKey, object: &Object) -> ObjectHead {
        ViewedVersion::new(&self.stores.local, bucket, key.as_str(), object.clone()).head
    }

    /// What a change of this kind takes from a copy whose data stays.
    async fn amended(
        &self,
        link: &ReplicationLink,
        key: &ObjectKey,
        (here, there): (&ObjectHead, ObjectHead),
        kind: ChangeKind,
    ) -> Result<Option<ForeseenEffect>, ReplicationError> {
        let (destination, modified_ms) =
            (self.destination_objects(&link.other).await?, there.object.summary.modified_ms);
        let loss = self.amendment(&destination, here, there, kind).await?.loss();
        let what = loss.map(|loss| format!("keeps its data, but {loss}"));
        Ok(what.map(|what| ForeseenEffect { key: key.clone(), kind: EffectKind::Destroys, what, modified_ms }))
    }

    async fn current_in_store(
        &self,
        link: &ReplicationLink,
        key: &ObjectKey,
    ) -> Result<Option<ObjectHead>, ReplicationError> {
        let destination = self.destination_objects(&link.other).await?;
        Ok(if can_store(&destination, key.as_str()).await? { destination.current(key.as_str()).await? } else { None })
    }

    fn replaced(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        there: &ObjectHead,
        proof: Option<Proof<'_>>,
        what: &str,
    ) -> Result<ForeseenEffect, ReplicationError> {
        let loss = mark::loss_of(self.site_id(bucket)?, there);
        // An object that another writer has put there is worth a question even if it is older.
        let is_own = matches!(loss, Loss::Object { source: Some(_), .. });
        let is_older = is_own && proof.is_some_and(|proof| loss.is_proven_by(proof));
        let kind = if is_older { EffectKind::Supersedes } else { EffectKind::Destroys };
        Ok(ForeseenEffect {
            key: key.clone(),
            kind,
            what: what.to_owned(),
            modified_ms: there.object.summary.modified_ms,
        })
    }
}

fn created(key: &ObjectKey) -> ForeseenEffect {
    let what = "is missing at the destination, and is copied even if it was deleted there".to_owned();
    ForeseenEffect { key: key.clone(), kind: EffectKind::Creates, what, modified_ms: 0 }
}
