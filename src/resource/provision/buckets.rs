//! Compares the `[[buckets]]` of a provision file with the buckets of the cluster.

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::{BucketChange, Document, Versioning};
use holdfast_wire::id::BucketId;
use holdfast_wire::replication::ReplicationLink;

use super::{BucketEntry, events};
use crate::admin::{Admin, AdminError};
use crate::resource::bucket::{changes, quota};
use crate::resource::lifecycle;
use crate::resource::policy::document;

/// The changes that make the bucket match its entry, each with the name of its setting.
pub fn differences(
    admin: &Admin,
    spec: &BucketEntry,
    bucket: &Bucket,
) -> Result<Vec<(&'static str, BucketChange)>, AdminError> {
    let mut found = Vec::new();
    let mut add = |setting, change: Option<BucketChange>| found.extend(change.map(|change| (setting, change)));
    if let Some(on) = spec.versioning {
        let wanted = if on { Versioning::Enabled } else { Versioning::Suspended };
        let off = !on && bucket.versioning() == Versioning::Off;
        add("versioning", (bucket.versioning() != wanted && !off).then_some(BucketChange::Versioning(wanted)));
    }
    if let Some(tags) = &spec.tags {
        let tags = Vec::from_iter(tags.clone());
        add("tags", (bucket.tags != tags).then_some(BucketChange::Tags(tags)));
    }
    if let Some(policy) = spec.policy.as_ref().map(document::to_text) {
        let differs = bucket.document(Document::Policy) != Some(&policy);
        add("policy", differs.then_some(BucketChange::Document(Document::Policy, Some(policy))));
    }
    if let Some(quota) = &spec.quota {
        let wanted = quota::updated(bucket.configuration.quota, quota)?;
        add("quota", (wanted != bucket.configuration.quota).then_some(BucketChange::Quota(wanted)));
    }
    if let Some(rules) = &spec.lifecycle {
        add("lifecycle", lifecycle::change(admin, bucket, rules)?);
    }
    if let Some(keep) = &spec.keep_changes {
        add("change retention", changes::change(bucket, changes::parse(keep)?));
    }
    if let Some(entries) = &spec.events {
        add("events", events::rules(&spec.name, entries, &admin.region)?.change_for(bucket));
    }
    Ok(found)
}

/// Stands in for a bucket that a dry run has not created.
pub fn blank(name: &str, link: Option<ReplicationLink>) -> Result<Bucket, AdminError> {
    let mut bucket = Bucket {
        id: BucketId(0),
        name: name.parse().map_err(|_| AdminError::BucketName(name.to_owned()))?,
        owner: String::new(),
        created_ms: 0,
        revision: 0,
        state: BucketState::Active,
        placement: Default::default(),
        tags: Vec::new(),
        configuration: Default::default(),
    };
    if let Some(link) = link {
        link.store_in(&mut bucket);
    }
    Ok(bucket)
}
