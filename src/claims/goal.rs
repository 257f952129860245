//! Decides from the objects in Kubernetes whether a claim is this provisioner's, and what is to become of it.

use holdfast_wire::id::BucketName;
use holdfast_wire::usage::Quota;

use super::claim::Claim;
use super::class::Class;
use super::problem::{Problem, quoted};
use super::record::Record;
use crate::config::ClaimsConfig;

/// The characters of `generateBucketName` that fit into a bucket name before a hyphen and a UID.
const PREFIX_MAX: usize = 26;

/// The result of looking for a claim's record.
#[derive(Clone, Debug)]
pub enum RecordLookup {
    /// A record with the claim's UID, which may be another provisioner's.
    Found(Box<Record>),
    /// A record of this provisioner that names no claim and was never bound. It occupies one of the claim's names.
    Abandoned(Box<Record>),
    /// There is none, and this name is free.
    Free(String),
    /// There is none, and no name is free.
    NamesTaken,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    /// The claim is gone, or belongs to another provisioner.
    Ignore,
    Refuse(Problem),
    /// The record must first name its claim in a way that every CRD keeps.
    Identify(Record),
    /// An abandoned record must first be removed. No key was delivered for it, and its claim can plan it again.
    Discard(Record),
    Bind(Record, Quota),
    /// The claim is being deleted, or has vanished.
    Release(Option<Record>),
}

/// `class` matters only if there is no record. A claim's class, names and label are its tenant's word.
pub fn decide(config: &ClaimsConfig, claim: Option<&Claim>, lookup: RecordLookup, class: Option<&Class>) -> Goal {
    let name = match lookup {
        RecordLookup::Found(record) if record.provisioner != config.provisioner => return Goal::Ignore,
        RecordLookup::Found(record) if !record.has_claim_in_state => return Goal::Identify(*record),
        RecordLookup::Found(record) => {
            return match claim.filter(|claim| !claim.metadata.is_deleting) {
                Some(claim) => bind(claim, *record).unwrap_or_else(Goal::Refuse),
                None => Goal::Release(Some(*record)),
            };
        }
        RecordLookup::Abandoned(record) => return Goal::Discard(*record),
        RecordLookup::Free(name) => Some(name),
        RecordLookup::NamesTaken => None,
    };
    let Some(claim) = claim else { return Goal::Ignore };
    let is_labelled = claim.label == config.label();
    // Another provisioner has bound it, under a class whose name this one has taken over since.
    if claim.is_bound() && !is_labelled {
        return Goal::Ignore;
    }
    let own_class = class.filter(|class| class.provisioner == config.provisioner);
    match (own_class, claim.metadata.is_deleting) {
        (Some(_), true) => Goal::Release(None),
        (None, true) if is_labelled => Goal::Release(None),
        (None, false) if class.is_none() => Goal::Refuse(Problem::NoSuchClass(quoted(&claim.class))),
        (None, _) => Goal::Ignore,
        (Some(class), false) => {
            planned(config, claim, class, name).and_then(|record| bind(claim, record)).unwrap_or_else(Goal::Refuse)
        }
    }
}

fn bind(claim: &Claim, record: Record) -> Result<Goal, Problem> {
    let quota = record.quota(claim.quota.clone()?);
    Ok(Goal::Bind(record, quota))
}

/// The record that a new claim would get.
fn planned(config: &ClaimsConfig, claim: &Claim, class: &Class, name: Option<String>) -> Result<Record, Problem> {
    let admits = |namespaces: &[String]| namespaces.is_empty() || namespaces.contains(&claim.id.namespace);
    if !admits(&config.namespaces) {
        return Err(Problem::NamespaceNotServed);
    }
    let invalid = |reason| Problem::InvalidClass { class: class.name.clone(), reason };
    let parameters = class.parameters.clone().map_err(invalid)?;
    if !admits(&parameters.namespaces) {
        return Err(Problem::ClassNotAllowed(class.name.clone()));
    }
    let is_shared = parameters.bucket.is_some();
    Ok(Record {
        name: name.ok_or(Problem::NoRecordName)?,
        metadata: None,
        phase: None,
        provisioner: config.provisioner.clone(),
        claim: claim.id.clone(),
        has_claim_in_state: true,
        class: class.name.clone(),
        bucket: parameters.bucket.map_or_else(|| bucket_name(claim), Ok)?,
        is_shared,
        deletes: class.deletes && !is_shared,
        versioning: parameters.versioning,
        history_days: parameters.history_days,
        placement: parameters.placement,
        limit: parameters.limit,
        tenant_limits: parameters.tenant_limits,
        applied: Quota::default(),
    })
}

/// A generated name ends with the claim's UID, so every attempt arrives at the same one.
fn bucket_name(claim: &Claim) -> Result<String, Problem> {
    let name = match (claim.bucket.as_str(), claim.prefix.as_str()) {
        ("", "") => return Err(Problem::NoBucketName),
        ("", prefix) => {
            let start: String = prefix.chars().take(PREFIX_MAX).collect();
            format!("{}-{}", start.trim_end_matches('.'), claim.id.uid)
        }
        (name, _) => name.to_owned(),
    };
    match name.parse::<BucketName>() {
        Ok(_) => Ok(name),
        Err(_) => Err(Problem::InvalidBucketName(quoted(&name))),
    }
}
