//! Reads the facts about one claim from Kubernetes and from the root group.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{Document, Versioning};
use holdfast_wire::format::TENANT_FORMAT;
use holdfast_wire::history::HistoryWindow;
use holdfast_wire::migration::ShardBucketState;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::SiteMember;
use http::StatusCode;

use super::claim::{Claim, ClaimId, is_object_name};
use super::class::Class;
use super::goal::{self, Goal, RecordLookup};
use super::kubernetes::{Kind, KubernetesError, claim_path, core_path};
use super::plan::{self, BucketFacts, Outputs, StoreFacts};
use super::record::Record;
use super::{Claims, access, manifest};
use crate::admin::{Admin, AdminError};
use crate::resource::cluster::finalize::known_format;
use crate::resource::lifecycle::emptying::is_emptying;
use crate::resource::{bucket, history, remote, site, tenant};

/// An attempt to serve a claim has failed, and will be repeated.
#[derive(Debug, thiserror::Error)]
pub enum AttemptError {
    #[error(transparent)]
    Kubernetes(#[from] KubernetesError),
    #[error("Holdfast: {0}")]
    Store(#[from] AdminError),
    #[error("the access key was removed, belongs to another user, or cannot be decrypted with the cluster secret")]
    UnusableKey,
    #[error("something else keeps changing the claim or its ObjectBucket")]
    Unsettled,
}

/// The claim, unless it is gone, and what is to become of it.
pub async fn goal(claims: &Claims, admin: &Admin, id: &ClaimId) -> Result<(Option<Claim>, Goal), AttemptError> {
    let claim = match claims.kubernetes.get(&claim_path(id)).await? {
        Some(object) => Some(Claim::parse(&object).ok_or(KubernetesError::Malformed)?),
        None => None,
    };
    let claim = claim.filter(|claim| claim.id == *id);
    let lookup = record(claims, admin, id).await?;
    let class = match (&claim, &lookup) {
        (Some(claim), RecordLookup::Free(_) | RecordLookup::NamesTaken) if is_object_name(&claim.class) => {
            claims.kubernetes.get(&format!("{}/{}", Kind::Classes.path(), claim.class)).await?
        }
        _ => None,
    };
    let goal = goal::decide(&claims.config, claim.as_ref(), lookup, class.as_ref().and_then(Class::parse).as_ref());
    Ok((claim, goal))
}

async fn record(claims: &Claims, admin: &Admin, id: &ClaimId) -> Result<RecordLookup, AttemptError> {
    let mut free = None;
    let mut unidentified = Vec::new();
    for name in Record::names(id) {
        let Some(object) = claims.kubernetes.get(&format!("{}/{name}", Kind::Records.path())).await? else {
            free = free.or(Some(name));
            continue;
        };
        match Record::parse(&object) {
            Some(record) if record.claim == *id => return Ok(RecordLookup::Found(Box::new(record))),
            Some(_) => {}
            None => unidentified.extend(Record::parse_as(&object, id.clone())),
        }
    }

    unidentified.retain(|record| record.provisioner == claims.config.provisioner);
    // The name with the UID comes first, because a claim got it only if the customary one was another claim's.
    for record in unidentified.into_iter().rev() {
        if record.phase.is_none() && plan::discard(&record).is_some() {
            return Ok(RecordLookup::Abandoned(Box::new(record)));
        }
        if record.is_bound() && has_received_bucket(admin, &record).await? {
            return Ok(RecordLookup::Found(Box::new(record)));
        }
    }
    Ok(free.map_or(RecordLookup::NamesTaken, RecordLookup::Free))
}

/// Whether Holdfast shows that the record's bucket was given to its claim. The record's name proves nothing, and neither
/// does the claim's `spec`, because a tenant can choose both.
async fn has_received_bucket(admin: &Admin, record: &Record) -> Result<bool, AdminError> {
    let identities = admin.identities().await?;
    let policy = identities.named_policy(&access::user(&record.claim));
    if policy.is_some_and(|policy| access::is_written_for(policy, record)) {
        return Ok(true);
    }
    match admin.bucket(&record.bucket).await {
        Err(AdminError::NoSuchBucket(_)) => Ok(false),
        found => Ok(found?.owner == access::owner(&record.claim)),
    }
}

/// Finds out with dry runs which names are taken. That needs no right to read Secrets.
pub async fn outputs(claims: &Claims, record: &Record) -> Result<Outputs, KubernetesError> {
    Ok(Outputs {
        has_secret: exists(claims, record, "Secret", "secrets").await?,
        has_config_map: exists(claims, record, "ConfigMap", "configmaps").await?,
    })
}

/// Kubernetes checks quotas and admission policies before the name, so their refusal leaves the answer unknown. That is
/// an error only until the record is bound, while the name could still be somebody else's.
async fn exists(claims: &Claims, record: &Record, kind: &str, plural: &str) -> Result<Option<bool>, KubernetesError> {
    const NOT_ADMITTED: [StatusCode; 3] =
        [StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN, StatusCode::UNPROCESSABLE_ENTITY];

    let path = format!("{}?dryRun=All", core_path(&record.claim, plural));
    match claims.kubernetes.create(&path, &manifest::output(&claims.config, &record.claim, kind)).await {
        Ok(is_free) => Ok(Some(!is_free)),
        Err(KubernetesError::Refused { code, .. }) if record.is_bound() && NOT_ADMITTED.contains(&code) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether this site is a standby, or is about to become one.
pub async fn is_following(admin: &Admin) -> Result<bool, AdminError> {
    Ok(site::link(admin).await?.is_some_and(|link| !link.takes_changes() || link.is_waiting()))
}

/// The ID and the user of every access key that was made for a claim. A standby has none of its own.
pub async fn claim_keys(admin: &Admin) -> Result<Vec<(String, String)>, AdminError> {
    if is_following(admin).await? {
        return Ok(Vec::new());
    }
    let identities = admin.identities().await?;
    let keys = identities.keys.iter().filter(|(_, key)| access::is_claim_user(&key.user));
    Ok(keys.map(|(id, key)| (id.to_owned(), key.user.clone())).collect())
}

/// The bucket is read last, so that little time passes between the check of its owner and a change.
pub async fn store(
    claims: &Claims,
    admin: &Admin,
    id: &ClaimId,
    record: Option<&Record>,
) -> Result<StoreFacts, AdminError> {
    let (link, identities, user) = (site::link(admin).await?, admin.identities().await?, access::user(id));
    let mut facts = StoreFacts {
        is_standby: link.as_ref().is_some_and(|link| !link.takes_changes()),
        awaits_primary: link.is_some_and(|link| link.is_waiting()),
        bucket: None,
        is_reserved: false,
        has_user: identities.users.contains_key(&user),
        has_policy: identities.named_policy(&user).is_some(),
        has_key: identities.keys.contains_key(&access::key_id(id)),
        lacks_tenant: identities.users.contains_key(&user)
            && tenant::assigned(&identities, &user).is_none()
            && stores_tenants(admin),
    };
    let Some(record) = record else { return Ok(facts) };
    let found = match admin.bucket(&record.bucket).await {
        Err(AdminError::NoSuchBucket(_)) => {
            return Ok(StoreFacts { is_reserved: is_reserved(claims, admin, record).await?, ..facts });
        }
        found => found?,
    };
    let mut known = bucket_facts(&found, id)?;
    if known.is_own && record.deletes && !facts.has_user {
        let usage = bucket::quota::usage(admin, Some(&record.bucket)).await?;
        known.is_empty = usage.iter().all(|usage| usage.objects == 0 && usage.versions == 0);
        known.holds_history = known.has_history && history::totals(admin, &found).await?.usage.bytes > 0;
    }
    facts.bucket = Some(known);
    Ok(facts)
}

/// Until the cluster is finalized, the user of each claim is a tenant of its own.
pub fn stores_tenants(admin: &Admin) -> bool {
    known_format(&admin.cluster) >= TENANT_FORMAT
}

/// Classes and remotes grant access to a name, whoever creates its bucket. Neither can have meant a generated name.
async fn is_reserved(claims: &Claims, admin: &Admin, record: &Record) -> Result<bool, AdminError> {
    if record.bucket.ends_with(&record.claim.uid) {
        return Ok(false);
    }
    let is_opened = remote::all(admin).await?.stores.values().any(|remote| remote.singles_out(&record.bucket));
    Ok(is_opened || claims.backlog.lock().shares(&record.bucket))
}

fn bucket_facts(bucket: &Bucket, id: &ClaimId) -> Result<BucketFacts, AdminError> {
    let is_replicated = SiteRole::of(bucket).is_some() && SiteMember::of(bucket).is_none();
    Ok(BucketFacts {
        is_own: bucket.owner == access::owner(id),
        is_claimed: bucket.owner.starts_with(access::OWNER_PREFIX),
        has_grant: access::is_named_in(bucket.document(Document::Policy), id),
        is_versioned: bucket.versioning() != Versioning::Off,
        has_history: HistoryWindow::of(bucket).is_some(),
        holds_history: false,
        quota: bucket.configuration.quota.unwrap_or_default(),
        has_object_lock: bucket.configuration.lock.is_some(),
        is_linked: is_replicated || ShardBucketState::of(bucket) != ShardBucketState::Here,
        is_emptying: is_emptying(bucket)?,
        is_empty: false,
    })
}
