//! The bucket that versions are kept in. Its own settings never let anybody read what the original's would not.

use std::sync::Arc;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_wire::bucket::{AckMode, Bucket};
use holdfast_wire::configuration::{BucketChange, Document, Versioning};
use holdfast_wire::elsewhere::RemoteBucket;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::request::RootRefusal;
use serde_json::Value;

use crate::ownership::Ownership;
use crate::policy::Policy;
use crate::public_access::PublicAccess;
use crate::replicate::control::ControlError;

/// The reason why versions cannot be kept in a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsuitableBucket {
    #[error("it is replicated itself")]
    Replicated,
    #[error("it is a remote bucket, or is being migrated")]
    NotLocal,
    #[error("its versioning is not enabled")]
    NotVersioned,
    #[error("it does not have Object Lock, which the original has")]
    NoLock,
    #[error("it acknowledges writes that only one node has")]
    NotDurable,
    #[error("it has another owner, ACLs or another policy, so more users might read the copies")]
    Access,
    #[error("the Deny statements of the original's policy cannot be carried over")]
    Policy,
}

/// Returns the bucket `name`, which is created unless it exists.
pub async fn open(router: &Router, source: &Bucket, name: &BucketName) -> Result<Arc<Bucket>, ControlError> {
    let policy = denials(source, name).map_err(|why| ControlError::Unsuitable { name: name.clone(), why })?;
    let closed = PublicAccess {
        block_public_acls: true,
        ignore_public_acls: true,
        block_public_policy: true,
        restrict_public_buckets: true,
    };
    let mut documents = vec![
        (Document::OwnershipControls, Ownership::Enforced.as_str().to_owned()),
        (Document::PublicAccessBlock, closed.document()),
    ];
    documents.extend(policy.map(|policy| (Document::Policy, policy)));
    let (tags, lock) = (vec![(super::MARK.to_owned(), source.name.to_string())], source.configuration.lock.is_some());
    let created = router.create_bucket(name.clone(), source.owner.clone(), source.placement, tags, (lock, documents));
    let target = match created.await {
        Err(RouteError::Root(RootRefusal::BucketExists(existing))) => Arc::from(existing),
        created => created?,
    };
    check(source, &target)?;
    match target.versioning() {
        Versioning::Enabled => Ok(target),
        _ => Ok(router.change_bucket(name.clone(), BucketChange::Versioning(Versioning::Enabled)).await?),
    }
}

/// Checks that `target` can keep the versions of `source`.
pub fn check(source: &Bucket, target: &Bucket) -> Result<(), ControlError> {
    suitability(source, target).map_err(|why| ControlError::Unsuitable { name: target.name.clone(), why })
}

fn suitability(source: &Bucket, target: &Bucket) -> Result<(), UnsuitableBucket> {
    // An earlier attempt may have ended between creating the bucket and enabling its versioning.
    let unfinished = target.versioning() == Versioning::Off && target.tag(super::MARK) == Some(source.name.as_str());
    let same_policy = target.document(Document::Policy) == denials(source, &target.name)?.as_deref();
    let faults = [
        (SiteRole::of(target).is_some(), UnsuitableBucket::Replicated),
        (RemoteBucket::needed_by(target).is_some(), UnsuitableBucket::NotLocal),
        (target.versioning() != Versioning::Enabled && !unfinished, UnsuitableBucket::NotVersioned),
        (source.configuration.lock.is_some() && target.configuration.lock.is_none(), UnsuitableBucket::NoLock),
        (target.ack() == AckMode::Leader, UnsuitableBucket::NotDurable),
        (target.owner != source.owner || Ownership::of(target).lists_count() || !same_policy, UnsuitableBucket::Access),
    ];
    faults.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, why)| Err(why))
}

/// The Deny statements of the source's policy, as a policy of the bucket `name`. Without them, a user whose own policy
/// allows every bucket could read the copies of objects that are denied to that user.
fn denials(source: &Bucket, name: &BucketName) -> Result<Option<String>, UnsuitableBucket> {
    let Some(text) = source.document(Document::Policy) else { return Ok(None) };
    let Ok(Value::Object(mut policy)) = serde_json::from_str(text) else { return Err(UnsuitableBucket::Policy) };
    let mut statements = listed(policy.remove("Statement").unwrap_or_default());
    statements.retain(|statement| statement["Effect"] != "Allow");
    if statements.is_empty() {
        return Ok(None);
    }
    let arn = format!("arn:aws:s3:::{}", source.name);
    let renamed = |resource: &Value| Some(format!("arn:aws:s3:::{name}{}", resource.as_str()?.strip_prefix(&arn)?));
    for statement in &mut statements {
        // A pattern that cannot be renamed is replaced so that more is denied, and never less.
        if let Some(resources) = statement.get_mut("Resource") {
            let all = listed(resources.take());
            *resources = all.iter().map(|resource| renamed(resource).unwrap_or_else(|| "*".to_owned())).collect();
        }
        if let Some(resources) = statement.get_mut("NotResource") {
            let all = listed(resources.take());
            *resources = all.into_iter().map(|resource| renamed(&resource).map_or(resource, Value::from)).collect();
        }
    }
    policy.insert("Statement".to_owned(), statements.into());
    let text = Value::Object(policy).to_string();
    Policy::bucket(&text, name.as_str()).map_err(|_| UnsuitableBucket::Policy)?;
    Ok(Some(text))
}

/// A policy may have one value wherever it may have a list.
fn listed(value: Value) -> Vec<Value> {
    match value {
        Value::Array(values) => values,
        value => vec![value],
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::bucket::BucketState;
    use holdfast_wire::id::BucketId;
    use holdfast_wire::lock::BucketLock;
    use holdfast_wire::placement::Placement;
    use serde_json::json;

    use super::*;

    fn bucket(name: &str, documents: &[(Document, &str)]) -> Bucket {
        let mut bucket = Bucket {
            id: BucketId(1),
            name: name.parse().unwrap(),
            owner: "ann".to_owned(),
            created_ms: 0,
            revision: 1,
            state: BucketState::Active,
            placement: Placement::RootDirectory,
            tags: Vec::new(),
            configuration: Default::default(),
        };
        bucket.configuration.versioning = Versioning::Enabled;
        bucket.configuration.documents.extend(documents.iter().map(|(kind, text)| (*kind, (*text).to_owned())));
        bucket
    }

    #[test]
    fn an_existing_bucket_must_be_as_private_and_as_safe_as_the_original() {
        let (mut source, mut plain) = (bucket("photos", &[]), bucket("kept", &[]));
        assert_eq!(suitability(&source, &plain), Ok(()));
        for (document, why) in [
            ((Document::Link, "primary"), UnsuitableBucket::Replicated),
            ((Document::Elsewhere, "west/kept"), UnsuitableBucket::NotLocal),
            ((Document::Policy, "{}"), UnsuitableBucket::Access),
            ((Document::OwnershipControls, "ObjectWriter"), UnsuitableBucket::Access),
        ] {
            assert_eq!(suitability(&source, &bucket("kept", &[document])), Err(why));
        }
        let foreign = Bucket { owner: "bob".to_owned(), ..plain.clone() };
        assert_eq!(suitability(&source, &foreign), Err(UnsuitableBucket::Access));
        plain.configuration.versioning = Versioning::Off;
        assert_eq!(suitability(&source, &plain), Err(UnsuitableBucket::NotVersioned));
        plain.tags.push((super::super::MARK.to_owned(), "photos".to_owned()));
        assert_eq!(suitability(&source, &plain), Ok(()));
        source.configuration.lock = Some(BucketLock::default());
        assert_eq!(suitability(&source, &plain), Err(UnsuitableBucket::NoLock));
    }

    #[test]
    fn denials_are_carried_over_and_grants_are_not() {
        let statement = |effect: &str, resource: Value| {
            let action = "s3:GetObject";
            json!({ "Effect": effect, "Principal": "*", "Action": action, "Resource": resource })
        };
        let policy = |statements: Value| json!({ "Version": "2012-10-17", "Statement": statements }).to_string();
        let allow = statement("Allow", json!("arn:aws:s3:::photos/*"));
        let deny = statement("Deny", json!(["arn:aws:s3:::photos/hr/*", "arn:aws:s3:::pho*/x"]));
        let name = "kept".parse().unwrap();
        assert_eq!(denials(&bucket("photos", &[(Document::Policy, &policy(allow.clone()))]), &name), Ok(None));

        let source = bucket("photos", &[(Document::Policy, &policy(json!([allow, deny])))]);
        let carried = denials(&source, &name).unwrap().unwrap();
        let expected = json!([statement("Deny", json!(["arn:aws:s3:::kept/hr/*", "*"]))]);
        assert_eq!(serde_json::from_str::<Value>(&carried).unwrap()["Statement"], expected);
        assert_eq!(suitability(&source, &bucket("kept", &[])), Err(UnsuitableBucket::Access));
        assert_eq!(suitability(&source, &bucket("kept", &[(Document::Policy, &carried)])), Ok(()));
    }
}
