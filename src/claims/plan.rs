//! Decides the next step for a claim. Each step is a single change, and the result of any of them is a valid start.

use holdfast_wire::usage::Quota;

use super::claim::{Claim, Phase};
use super::problem::Problem;
use super::record::Record;

/// What Holdfast has for a claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreFacts {
    /// Whether this site follows another, and so refuses changes.
    pub is_standby: bool,
    /// Whether this site is about to follow another. A new bucket would prevent that.
    pub awaits_primary: bool,
    /// The bucket that has the record's name.
    pub bucket: Option<BucketFacts>,
    /// Whether there is no such bucket, and only an administrator may create it.
    pub is_reserved: bool,
    pub has_user: bool,
    pub has_policy: bool,
    pub has_key: bool,
    /// Whether the cluster can store tenants, and the claim's user exists without one, as release 0.2.0 created it.
    pub lacks_tenant: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketFacts {
    /// Whether the bucket was created for this claim, and has not been given away.
    pub is_own: bool,
    /// Whether it belongs to any claim, this one included.
    pub is_claimed: bool,
    /// Whether its policy names the claim's user.
    pub has_grant: bool,
    pub is_versioned: bool,
    pub has_history: bool,
    /// Whether its history is known to hold removed objects.
    pub holds_history: bool,
    pub quota: Quota,
    pub has_object_lock: bool,
    /// Whether it is paired on its own, replicated to another store, or being migrated.
    pub is_linked: bool,
    /// Whether it has the lifecycle rule that empties it.
    pub is_emptying: bool,
    /// Whether it is known to have no object and no version.
    pub is_empty: bool,
}

/// Whether a Secret and a ConfigMap with the claim's name exist. It may be unknown only after the record is bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outputs {
    pub has_secret: Option<bool>,
    pub has_config_map: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Claim(ClaimStep),
    Record(RecordStep),
    Bucket(BucketStep),
    /// Creates what is missing of the user, its policy, its key and its tenant's limits, in one change.
    CreateUser,
    /// Assigns the user to the tenant of its namespace.
    AssignTenant,
    /// Removes the user with its key, and its grant in the bucket's policy.
    RemoveUser,
    RemovePolicy,
    CreateSecret,
    CreateConfigMap,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimStep {
    /// Adds the finalizer and the label.
    Accept,
    /// Writes the names of the bucket and the record into `spec`.
    Link,
    SetPhase(Phase),
    RemoveFinalizer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordStep {
    Create,
    /// Writes the claim's identity into `spec.additionalState`.
    NoteClaim,
    NoteQuota(Quota),
    SetPhase(Phase),
    RemoveFinalizer,
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketStep {
    /// Creates the bucket together with its grant, so that no gateway can cache it without one.
    Create,
    Grant,
    EnableVersioning,
    /// Starts a history of this many days.
    StartHistory(u32),
    SetQuota(Quota),
    StartEmptying,
    StopEmptying,
    Delete,
}

/// The next step, or `None` if the goal is reached.
pub type Decision = Result<Option<Step>, Problem>;

/// The next step towards a bound claim. `label` is this provisioner's.
pub fn bind(
    claim: &Claim,
    label: &str,
    record: &Record,
    quota: Quota,
    store: &StoreFacts,
    outputs: Outputs,
) -> Decision {
    if store.is_standby || store.awaits_primary {
        return Err(Problem::Standby);
    }
    let name = || record.bucket.clone();
    match (&store.bucket, record.is_shared) {
        (None, true) => return Err(Problem::NoSuchBucket(name())),
        (Some(BucketFacts { is_emptying: true, .. }), true) => return Err(Problem::Emptying(name())),
        (Some(_), true) | (Some(BucketFacts { is_own: true, .. }), false) => {}
        (_, false) if record.is_bound() => return Err(Problem::BucketLost(name())),
        // Somebody else was faster. Without its record, the claim may ask for another name.
        (Some(_), false) => return discard(record).map(Some).ok_or_else(|| Problem::BucketExists(name())),
        (None, false) if store.is_reserved => {
            return discard(record).map(Some).ok_or_else(|| Problem::Reserved(name()));
        }
        (None, false) => {}
    }
    match outputs {
        Outputs { has_secret: Some(true), .. } if !record.is_bound() => return Err(Problem::NameTaken("Secret")),
        Outputs { has_config_map: Some(true), .. } if !record.is_bound() => {
            return Err(Problem::NameTaken("ConfigMap"));
        }
        Outputs { has_secret: Some(true) | None, .. } if !store.has_key => return Err(Problem::KeyRemoved),
        _ => {}
    }
    let is_linked = claim.record == record.name && !claim.bucket.is_empty();
    // Where Kubernetes does not tell, a later step shows that an earlier one was taken.
    let has_config_map = outputs.has_config_map.unwrap_or(claim.is_bound() || is_linked);
    let has_secret = outputs.has_secret.unwrap_or(claim.is_bound() || has_config_map);

    Ok(first([
        (!claim.metadata.has_finalizer() || claim.label != label).then_some(Step::Claim(ClaimStep::Accept)),
        record.metadata.is_none().then_some(Step::Record(RecordStep::Create)),
        configure(record, quota, store.bucket.as_ref()),
        (!store.has_key).then_some(Step::CreateUser),
        store.lacks_tenant.then_some(Step::AssignTenant),
        (!record.is_bound()).then_some(Step::Record(RecordStep::SetPhase(Phase::Bound))),
        (!has_secret).then_some(Step::CreateSecret),
        (!has_config_map).then_some(Step::CreateConfigMap),
        // Only once, because a GitOps tool may reset these fields as often as they are written.
        (!claim.is_bound() && !is_linked).then_some(Step::Claim(ClaimStep::Link)),
        (!claim.is_bound()).then_some(Step::Claim(ClaimStep::SetPhase(Phase::Bound))),
    ]))
}

fn configure(record: &Record, quota: Quota, bucket: Option<&BucketFacts>) -> Option<Step> {
    if record.is_shared {
        return None;
    }
    let Some(bucket) = bucket else { return Some(Step::Bucket(BucketStep::Create)) };
    let lacks_versioning = record.versioning && !bucket.is_versioned;
    // Once the claim is bound, the history is the operator's to change.
    let missing_history = record.history_days.filter(|_| !bucket.has_history && !record.is_bound());
    first([
        (!bucket.has_grant).then_some(Step::Bucket(BucketStep::Grant)),
        lacks_versioning.then_some(Step::Bucket(BucketStep::EnableVersioning)),
        missing_history.map(|days| Step::Bucket(BucketStep::StartHistory(days))),
        (record.applied != quota && bucket.quota != quota).then_some(Step::Bucket(BucketStep::SetQuota(quota))),
        (record.applied != quota).then_some(Step::Record(RecordStep::NoteQuota(quota))),
    ])
}

/// The next step for a claim that is being deleted, or that has vanished because its finalizer was removed. The latter
/// loses its key, but its bucket and its record stay: only a claim's own deletion deletes data.
pub fn release(claim: Option<&Claim>, record: Option<&Record>, store: &StoreFacts) -> Decision {
    let in_store = match (record, &store.bucket) {
        _ if store.has_user => Ok(Some(Step::RemoveUser)),
        _ if store.has_policy => Ok(Some(Step::RemovePolicy)),
        (Some(record), Some(bucket)) if !record.is_shared => reclaim(record, bucket, claim.is_some()),
        _ => Ok(None),
    };
    match in_store {
        Ok(None) => {}
        _ if store.is_standby => return Err(Problem::Standby),
        _ => return in_store,
    }
    Ok(match claim {
        Some(claim) => first([
            record.and_then(discard),
            claim.metadata.has_finalizer().then_some(Step::Claim(ClaimStep::RemoveFinalizer)),
        ]),
        None => record.and_then(|record| {
            let released = Step::Record(RecordStep::SetPhase(Phase::Released));
            first([(record.phase != Some(Phase::Released)).then_some(released), unprotect(record)])
        }),
    })
}

/// Applies the reclaim policy. Lifecycle expiration does the emptying, so Object Lock holds. A bucket that is to stay
/// after all must lose that rule, which would delete whatever is written to it later.
fn reclaim(record: &Record, bucket: &BucketFacts, has_claim: bool) -> Decision {
    let name = || record.bucket.clone();
    let stays = !(has_claim && record.deletes && bucket.is_own);
    let step = match bucket {
        BucketFacts { is_own: false, is_claimed: true, .. } => return Ok(None),
        BucketFacts { is_emptying: true, .. } if stays || bucket.is_linked => BucketStep::StopEmptying,
        _ if stays => return Ok(None),
        BucketFacts { is_linked: true, .. } => return Err(Problem::Linked(name())),
        // The rule also tells a rewind that whatever it restores would be deleted again.
        BucketFacts { is_emptying: false, holds_history: true, .. } => BucketStep::StartEmptying,
        BucketFacts { is_empty: true, holds_history: true, .. } => return Err(Problem::History(name())),
        BucketFacts { is_empty: true, .. } => BucketStep::Delete,
        BucketFacts { is_emptying: false, .. } => BucketStep::StartEmptying,
        BucketFacts { has_object_lock: true, .. } => return Err(Problem::Locked(name())),
        _ => return Err(Problem::Emptying(name())),
    };
    Ok(Some(Step::Bucket(step)))
}

/// The next step that removes a stored record.
pub fn discard(record: &Record) -> Option<Step> {
    let is_live = record.metadata.as_ref().is_some_and(|metadata| !metadata.is_deleting);
    first([is_live.then_some(Step::Record(RecordStep::Delete)), unprotect(record)])
}

fn unprotect(record: &Record) -> Option<Step> {
    record.metadata.as_ref()?.has_finalizer().then_some(Step::Record(RecordStep::RemoveFinalizer))
}

fn first<const N: usize>(steps: [Option<Step>; N]) -> Option<Step> {
    steps.into_iter().flatten().next()
}
