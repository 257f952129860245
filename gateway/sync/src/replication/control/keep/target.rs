//! The bucket that versions are kept in. Only the root key can use it until an operator lifts its policy.
//!
//! A user's own policy may allow every bucket and deny parts of the original by name, which would not cover the copies.

use std::sync::Arc;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::public_access::PublicAccess;
use holdfast_gateway_iam::root_only;
use holdfast_wire::bucket::{AckMode, Bucket};
use holdfast_wire::configuration::{BucketChange, Document, Versioning};
use holdfast_wire::id::BucketName;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::request::RootRefusal;
use serde_json::Value;

use crate::replication::control::ControlError;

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
    #[error("it has another owner or ACLs, so more users might read the copies")]
    Access,
    #[error(
        "it lacks the policy that denies everything to everyone but the root user: name a bucket that does not exist"
    )]
    Policy,
}

/// Returns the bucket `name`, which is created unless it exists.
pub async fn open(router: &Router, source: &Bucket, name: &BucketName) -> Result<Arc<Bucket>, ControlError> {
    let closed = PublicAccess {
        block_public_acls: true,
        ignore_public_acls: true,
        block_public_policy: true,
        restrict_public_buckets: true,
    };
    let documents = vec![
        (Document::OwnershipControls, Ownership::Enforced.as_str().to_owned()),
        (Document::PublicAccessBlock, closed.document()),
        (Document::Policy, root_only::policy(name).to_string()),
    ];
    let (tags, lock) = (vec![(super::MARK.to_owned(), source.name.to_string())], source.configuration.lock.is_some());
    let created = router.create_bucket(name.clone(), source.owner.clone(), source.placement, tags, (lock, documents));
    let target = match created.await {
        Err(RouteError::Root(RootRefusal::BucketExists(existing))) => Arc::from(existing),
        created => created?,
    };
    check(source, &target)?;
    match target.versioning() {
        Versioning::Enabled => Ok(router.ensure_bucket(name, None).await.map(|()| target)?),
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
    let policy = target.document(Document::Policy).and_then(|text| serde_json::from_str::<Value>(text).ok());
    let faults = [
        (SiteRole::of(target).is_some(), UnsuitableBucket::Replicated),
        (RemoteBucket::needed_by(target).is_some(), UnsuitableBucket::NotLocal),
        (target.versioning() != Versioning::Enabled && !unfinished, UnsuitableBucket::NotVersioned),
        (source.configuration.lock.is_some() && target.configuration.lock.is_none(), UnsuitableBucket::NoLock),
        (target.ack() == AckMode::Leader, UnsuitableBucket::NotDurable),
        (target.owner != source.owner || Ownership::of(target).lists_count(), UnsuitableBucket::Access),
        (policy != Some(root_only::policy(&target.name)), UnsuitableBucket::Policy),
    ];
    faults.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, why)| Err(why))
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_iam::policy::condition::NoFacts;
    use holdfast_gateway_iam::policy::principal::Caller;
    use holdfast_gateway_iam::policy::{AccessQuery, Decision, Policy, PolicySet, evaluate};
    use holdfast_wire::bucket::BucketState;
    use holdfast_wire::id::BucketId;
    use holdfast_wire::lock::BucketLock;
    use holdfast_wire::placement::Placement;
    use holdfast_wire::relations::Relations;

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
        bucket.configuration.documents.insert(Document::Policy, root_only::policy(&bucket.name).to_string());
        bucket.configuration.documents.extend(documents.iter().map(|(kind, text)| (*kind, (*text).to_owned())));
        *bucket.configuration.relations = Relations::take_from(&mut bucket.configuration.documents).unwrap();
        bucket
    }

    #[test]
    fn an_existing_bucket_must_be_as_private_and_as_safe_as_the_original() {
        let (mut source, mut plain) = (bucket("photos", &[]), bucket("kept", &[]));
        assert_eq!(suitability(&source, &plain), Ok(()));
        for (document, why) in [
            (
                (Document::Link, "primary other=west/kept since=0 round=0 complete=true odd=false until=0 key="),
                UnsuitableBucket::Replicated,
            ),
            ((Document::Remote, "west/kept"), UnsuitableBucket::NotLocal),
            ((Document::Policy, "{}"), UnsuitableBucket::Policy),
            ((Document::OwnershipControls, "ObjectWriter"), UnsuitableBucket::Access),
        ] {
            assert_eq!(suitability(&source, &bucket("kept", &[document])), Err(why));
        }
        let mut lifted = plain.clone();
        lifted.configuration.documents.remove(&Document::Policy);
        assert_eq!(suitability(&source, &lifted), Err(UnsuitableBucket::Policy));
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
    fn the_owner_can_neither_read_the_copies_nor_lift_the_policy() {
        let policy = Policy::bucket(&root_only::policy(&"kept".parse().unwrap()).to_string(), "kept").unwrap();
        let policies = PolicySet { bucket: Some(&policy), owner: true, ..PolicySet::default() };
        for (action, resource) in [
            ("s3:GetObject", "arn:aws:s3:::kept/hr/salary"),
            ("s3:PutBucketPolicy", "arn:aws:s3:::kept"),
            ("s3:DeleteBucketPolicy", "arn:aws:s3:::kept"),
        ] {
            let query = AccessQuery { action, resource, caller: Caller::User("ann"), facts: &NoFacts };
            assert!(matches!(evaluate(&query, &policies), Decision::Denied(_)), "{action}");
        }
    }
}
