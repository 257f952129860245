//! The parameters with which the parts of a multipart upload are authorized.
//!
//! Encryption, storage class, ACL, tags and lock are sent once, in CreateMultipartUpload. A policy that demands one of
//! them would refuse every part, so a part is also allowed if a request that creates this very upload would be. The
//! upload records its effect but not its spelling: no ACL and `private` are the same, for example. Each equivalent
//! spelling is tried.

use holdfast_gateway_iam::canned_acl;
use holdfast_gateway_iam::canned_acl::AclOwners;
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::policy::keys::ActionKey;
use holdfast_gateway_protocol::document::lock;
use holdfast_wire::acl::{Acl, Grantee, Permission};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::encryption::SealedBy;
use holdfast_wire::object::Upload;

use crate::call::{Params, timestamp};

const AES256: Option<&str> = Some("AES256");
const AWS_KMS: Option<&str> = Some("aws:kms");
const OWNER_ONLY: [Option<&str>; 3] = [None, Some("private"), Some("bucket-owner-full-control")];

/// The parameters of `part` together with those of each request that could have created `upload`.
pub fn spellings(part: &Params, upload: &Upload, bucket: &Bucket) -> Vec<Params> {
    let attributes = &upload.attributes;
    let sealed_by = attributes.seal.as_ref().map(|seal| &seal.by);
    let (mode, hold) = (lock::shown_mode(&attributes.lock), lock::shown_hold(&attributes.lock));
    let mut params = part
        .clone()
        .with(ActionKey::CustomerAlgorithm, AES256.filter(|_| sealed_by == Some(&SealedBy::Customer)))
        .with(ActionKey::RedirectLocation, attributes.headers.website_redirect_location.as_deref())
        .with(ActionKey::LockMode, mode.as_ref().map(|mode| mode.as_str()))
        .with(ActionKey::RetainUntil, lock::shown_until(&attributes.lock).and_then(timestamp).as_deref())
        .with(ActionKey::LegalHold, hold.as_ref().map(|hold| hold.as_str()));
    params.tags.clone_from(&attributes.tags);
    let class = attributes.storage_class.as_deref();
    let acls = match Ownership::of(bucket).lists_count() {
        true => acls(params, upload, bucket),
        false => vary(vec![params], ActionKey::Acl, &OWNER_ONLY),
    };
    // Without the headers, the upload had its encryption from the bucket's default.
    let encrypted = match sealed_by {
        None | Some(SealedBy::Customer) => acls,
        Some(SealedBy::Ring(_) | SealedBy::Transit(_)) => vary(acls, ActionKey::Encryption, &[AES256, None]),
        Some(SealedBy::Kms(seal)) => {
            let key_ids = [seal.choice.key_id.as_deref(), None];
            vary(vary(acls, ActionKey::Encryption, &[AWS_KMS, None]), ActionKey::KmsKeyId, &key_ids)
        }
    };
    vary(encrypted, ActionKey::StorageClass, &[class, class.or(Some("STANDARD"))])
}

/// The parameters of a part for a remote store, which does not report how an upload was created.
pub fn remote(part: &Params) -> Params {
    let mut params = part.clone();
    params.checked_at_creation = true;
    params
}

/// Whether a key gets its value from CreateMultipartUpload, and not from the parts.
pub fn is_set_at_creation(key: ActionKey) -> bool {
    use ActionKey as K;
    let acl = [K::Acl, K::GrantFullControl, K::GrantRead, K::GrantReadAcp, K::GrantWrite, K::GrantWriteAcp];
    let lock = [K::LegalHold, K::LockMode, K::RemainingRetentionDays, K::RetainUntil];
    let storage = [K::CustomerAlgorithm, K::Encryption, K::KmsKeyId, K::RedirectLocation, K::StorageClass];
    [&acl[..], &lock, &storage, &[K::RequestTag, K::RequestTagKeys]].iter().any(|keys| keys.contains(&key))
}

fn vary(all: Vec<Params>, key: ActionKey, values: &[Option<&str>]) -> Vec<Params> {
    all.iter().flat_map(|params| values.iter().map(move |value| params.clone().with(key, *value))).collect()
}

/// Each canned ACL with the upload's effect, and the grant headers with that effect.
fn acls(params: Params, upload: &Upload, bucket: &Bucket) -> Vec<Params> {
    let parties = AclOwners { owner: &upload.owner, bucket: &bucket.owner, object: true };
    let list = upload.attributes.acl.clone().unwrap_or_else(|| Acl::private(&upload.owner));
    let same = |name: &&str| canned_acl::canned(name, &parties).is_ok_and(|canned| canned == list);
    let mut names: Vec<_> = canned_acl::CANNED.into_iter().filter(same).map(Some).collect();
    names.extend(upload.attributes.acl.is_none().then_some(None));
    let headers = [
        (ActionKey::GrantFullControl, Permission::FullControl),
        (ActionKey::GrantRead, Permission::Read),
        (ActionKey::GrantReadAcp, Permission::ReadAcp),
        (ActionKey::GrantWriteAcp, Permission::WriteAcp),
    ];
    let granted = headers.into_iter().fold(params.clone(), |params, (key, permission)| {
        let grantees = list.0.iter().filter(|grant| grant.permission == permission).map(|grant| match &grant.grantee {
            Grantee::Owner(id) => format!("id={id}"),
            Grantee::Everybody => format!("uri={}", canned_acl::EVERYBODY),
            Grantee::Authenticated => format!("uri={}", canned_acl::AUTHENTICATED),
        });
        params.with(key, Some(&grantees.collect::<Vec<_>>().join(",")))
    });
    let mut all = vary(vec![params], ActionKey::Acl, &names);
    all.push(granted);
    all
}
