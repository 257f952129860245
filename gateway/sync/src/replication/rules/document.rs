//! Validates the XML of a replication configuration as S3 does. Pure.
//!
//! MinIO's clients write every element, even if it is empty. An empty element therefore counts as absent.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use holdfast_gateway_protocol::document::tags;
use holdfast_gateway_protocol::document_limits::{KMS_KEY_ID_BYTES, RULE_ID_CHARS, RULE_PREFIX_BYTES, RULES};
use holdfast_gateway_protocol::error::not_implemented;
use holdfast_gateway_protocol::xml::delete_replication;
use holdfast_gateway_store::STORAGE_CLASSES;
use s3s::dto::{Destination, ReplicationConfiguration, ReplicationRule, ReplicationRuleFilter, Tag};
use s3s::{S3Error, S3Result, s3_error};

use super::{ARN_PREFIX, ReplicationRules, SelectionRule};

pub fn rules(configuration: ReplicationConfiguration) -> S3Result<ReplicationRules> {
    let given = configuration.rules;
    if given.len() > RULES {
        return Err(s3_error!(InvalidRequest, "A replication configuration can have at most {RULES} rules"));
    }
    check_ids(&given)?;
    let destinations = given.iter().map(|rule| bucket_name(&rule.destination.bucket));
    let mut destinations = destinations.collect::<S3Result<BTreeSet<_>>>()?;
    let destination = destinations.pop_first().ok_or_else(|| s3_error!(MalformedXML))?;
    if !destinations.is_empty() {
        return Err(not_implemented("Replication to more than one destination bucket"));
    }
    let with_filter = given.iter().filter(|rule| rule.filter.is_some()).count();
    if with_filter != 0 && with_filter != given.len() {
        return Err(s3_error!(InvalidRequest, "Either every rule or no rule must have a Filter"));
    }
    let mut rules = given.into_iter().map(|one| Ok((one.priority, rule(one)?))).collect::<S3Result<Vec<_>>>()?;
    // Without priorities, a prefix sorts directly before one that begins with it.
    rules.sort_by(|a, b| (Reverse(a.0), &a.1.prefix).cmp(&(Reverse(b.0), &b.1.prefix)));
    for ((priority, first), (next, second)) in rules.iter().zip(rules.iter().skip(1)) {
        match priority {
            Some(number) if priority == next => {
                return Err(s3_error!(InvalidRequest, "Found duplicate priority {number}"));
            }
            None if second.prefix.starts_with(&first.prefix) => {
                let (first, second) = (&first.prefix, &second.prefix);
                return Err(s3_error!(InvalidRequest, "Found overlapping prefixes {first:?} and {second:?}"));
            }
            Some(_) | None => {}
        }
    }
    Ok(ReplicationRules { destination, rules: rules.into_iter().map(|(_, rule)| rule).collect() })
}

fn check_ids(rules: &[ReplicationRule]) -> S3Result<()> {
    let mut seen = BTreeSet::new();
    for id in rules.iter().filter_map(|rule| rule.id.as_deref()).filter(|id| !id.is_empty()) {
        if id.chars().count() > RULE_ID_CHARS {
            return Err(s3_error!(InvalidArgument, "A rule ID can have at most {RULE_ID_CHARS} characters"));
        }
        if !seen.insert(id) {
            return Err(s3_error!(InvalidArgument, "Rule Id must be unique"));
        }
    }
    Ok(())
}

/// Other stores allow names that S3 does not, so only what could change a request's path is rejected.
fn bucket_name(arn: &str) -> S3Result<String> {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    let name = arn.strip_prefix(ARN_PREFIX).filter(|name| (3..=255).contains(&name.len()) && name.bytes().all(fits));
    name.map(str::to_owned).ok_or_else(|| s3_error!(InvalidArgument, "Invalid bucket ARN: use {ARN_PREFIX}NAME"))
}

/// Parses the text of a `Status` element.
fn status(text: Option<&str>) -> S3Result<Option<bool>> {
    match text {
        None | Some("") => Ok(None),
        Some("Enabled") => Ok(Some(true)),
        Some("Disabled") => Ok(Some(false)),
        Some(_) => Err(s3_error!(MalformedXML)),
    }
}

fn rule(given: ReplicationRule) -> S3Result<SelectionRule> {
    check_offered(&given)?;
    let (kms_objects, replica_key) = kms(&given)?;
    let markers = given.delete_marker_replication.as_ref().and_then(|markers| markers.status.as_ref());
    let delete_markers = status(markers.map(|status| status.as_str()))?;
    let has_filter = given.filter.is_some();
    let (prefix, tags) = match (given.prefix, given.filter) {
        (Some(_), Some(_)) => return Err(s3_error!(MalformedXML, "Filter and Prefix cannot both be used in a rule")),
        (None, Some(given)) => filter(given)?,
        (prefix, None) => (prefix.unwrap_or_default(), Vec::new()),
    };
    for (element, present) in
        [("DeleteMarkerReplication", delete_markers.is_some()), ("Priority", given.priority.is_some())]
    {
        if present != has_filter {
            return Err(other_schema(element, has_filter));
        }
    }
    if given.priority.is_some_and(|priority| priority < 0) {
        return Err(s3_error!(InvalidRequest, "Priority must not be negative"));
    }
    if prefix.len() > RULE_PREFIX_BYTES {
        return Err(s3_error!(InvalidArgument, "A prefix can have at most {RULE_PREFIX_BYTES} bytes"));
    }
    if delete_markers == Some(true) && !tags.is_empty() {
        return Err(s3_error!(
            InvalidRequest,
            "Delete marker replication is not supported if any Tag filter is specified"
        ));
    }
    let existing = given.existing_object_replication.as_ref().map(|existing| existing.status.as_str());
    Ok(SelectionRule {
        enabled: status(Some(given.status.as_str()))?.ok_or_else(|| s3_error!(MalformedXML))?,
        prefix,
        tags,
        delete_markers,
        delete_versions: given.destination.account.as_deref() == Some(delete_replication::ACCOUNT),
        existing_objects: status(existing)?.unwrap_or(true),
        storage_class: storage_class(&given.destination)?,
        kms_objects,
        replica_key,
    })
}

/// The error for an element that a rule must have if, and only if, it has a `Filter`.
fn other_schema(element: &str, has_filter: bool) -> S3Error {
    match has_filter {
        true => s3_error!(InvalidRequest, "{element} must be specified in a rule that has a Filter"),
        false => s3_error!(InvalidRequest, "{element} cannot be used in a rule that has no Filter"),
    }
}

/// Returns the prefix and the tags of a filter.
fn filter(given: ReplicationRuleFilter) -> S3Result<(String, Vec<(String, String)>)> {
    let is_given = |tag: &Tag| [&tag.key, &tag.value].into_iter().flatten().any(|text| !text.is_empty());
    let prefix = given.prefix.filter(|prefix| !prefix.is_empty());
    let and = given.and.map(|and| (and.prefix.unwrap_or_default(), and.tags.unwrap_or_default()));
    let and = and.filter(|(prefix, tags)| !prefix.is_empty() || !tags.is_empty());
    let (prefix, set) = match (prefix, given.tag.filter(is_given), and) {
        (prefix, None, None) => (prefix.unwrap_or_default(), Vec::new()),
        (None, Some(tag), None) => (String::new(), vec![tag]),
        (None, None, Some(and)) => and,
        _ => return Err(s3_error!(MalformedXML, "A Filter can have only one of Prefix, Tag and And")),
    };
    Ok((prefix, tags::of_object(set)?))
}

fn storage_class(destination: &Destination) -> S3Result<Option<String>> {
    match destination.storage_class.as_ref().map(|class| class.as_str()) {
        None | Some("") => Ok(None),
        Some(class) if STORAGE_CLASSES.contains(&class) => Ok(Some(class.to_owned())),
        Some(_) => Err(s3_error!(InvalidStorageClass)),
    }
}

/// Returns whether SSE-KMS objects are sent, and the key for their copies. Only the destination can check that key.
fn kms(rule: &ReplicationRule) -> S3Result<(bool, Option<String>)> {
    let criteria = rule.source_selection_criteria.as_ref();
    let objects = criteria.and_then(|criteria| criteria.sse_kms_encrypted_objects.as_ref());
    let selected = status(objects.map(|objects| objects.status.as_str()))?;
    let key = rule.destination.encryption_configuration.as_ref().and_then(|kms| kms.replica_kms_key_id.as_deref());
    match key.filter(|key| !key.is_empty()) {
        Some(_) if selected.is_none() => {
            Err(s3_error!(InvalidRequest, "SseKmsEncryptedObjects must be specified if ReplicaKmsKeyID is present"))
        }
        Some(key) if key.len() > KMS_KEY_ID_BYTES || !key.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Err(s3_error!(InvalidArgument, "ReplicaKmsKeyID is not a valid key ID of at most {KMS_KEY_ID_BYTES} bytes"))
        }
        key => Ok((selected == Some(true), key.map(str::to_owned))),
    }
}

/// Rejects the features that are not offered, unless they are disabled.
fn check_offered(rule: &ReplicationRule) -> S3Result<()> {
    let (destination, criteria) = (&rule.destination, rule.source_selection_criteria.as_ref());
    let modifications = criteria.and_then(|criteria| criteria.replica_modifications.as_ref());
    let enabled = |text: Option<&str>| status(text).map(|status| status == Some(true));
    let features = [
        ("ReplicationTime", enabled(destination.replication_time.as_ref().map(|time| time.status.as_str()))?),
        ("The Metrics element", enabled(destination.metrics.as_ref().map(|metrics| metrics.status.as_str()))?),
        ("AccessControlTranslation", destination.access_control_translation.is_some()),
        ("ReplicaModifications", enabled(modifications.map(|changes| changes.status.as_str()))?),
    ];
    features.into_iter().find(|(_, requested)| *requested).map_or(Ok(()), |(name, _)| Err(not_implemented(name)))
}
