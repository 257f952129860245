//! The permissions that ACLs grant: "Access control list (ACL) overview", Amazon S3 User Guide, "Mapping of ACL
//! permissions and access policy permissions". ACLs can only allow, and an explicit deny in any policy overrides them.

use holdfast_wire::acl::{Acl, Permission};

/// The ACL that governs an action, and the permission that it has to grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclRequirement {
    /// The bucket's ACL.
    Bucket(Permission),
    /// The object's ACL. The object's owner, not the bucket's, always has the permission.
    Object(Permission),
    /// The bucket's ACL, and the caller must also own the object.
    OwnObject(Permission),
}

/// The ACL that governs `action` (such as `s3:GetObject`), if any.
pub fn governing_acl(action: &str) -> Option<AclRequirement> {
    Some(match action.strip_prefix("s3:")? {
        "ListBucket" | "ListBucketVersions" | "ListBucketMultipartUploads" => AclRequirement::Bucket(Permission::Read),
        "GetBucketAcl" => AclRequirement::Bucket(Permission::ReadAcp),
        "PutBucketAcl" => AclRequirement::Bucket(Permission::WriteAcp),
        "PutObject" | "AbortMultipartUpload" | "ListMultipartUploadParts" => AclRequirement::Bucket(Permission::Write),
        "DeleteObject" => AclRequirement::OwnObject(Permission::Write),
        "GetObject" | "GetObjectVersion" => AclRequirement::Object(Permission::Read),
        "GetObjectAcl" | "GetObjectVersionAcl" => AclRequirement::Object(Permission::ReadAcp),
        "PutObjectAcl" | "PutObjectVersionAcl" => AclRequirement::Object(Permission::WriteAcp),
        _ => return None,
    })
}

/// The owner and ACL of a bucket or object.
#[derive(Clone, Copy, Debug)]
pub struct OwnedAcl<'a> {
    pub owner: &'a str,
    /// `None` means that the owner has full control.
    pub list: Option<&'a Acl>,
}

/// The ACLs to evaluate.
#[derive(Clone, Copy, Debug)]
pub struct Acls<'a> {
    pub bucket: OwnedAcl<'a>,
    /// `None` if there is no object.
    pub object: Option<OwnedAcl<'a>>,
    /// Whether grants to groups apply (`IgnorePublicAcls`).
    pub public: bool,
}

/// The result of evaluating ACLs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AclVerdict {
    /// The caller owns the resource.
    pub owner: bool,
    /// An ACL grants the action.
    pub granted: bool,
}

/// Evaluates the ACLs for `caller` (`None` if anonymous) and `action`.
pub fn judge(action: &str, caller: Option<&str>, lists: &Acls<'_>) -> AclVerdict {
    let owns = |listed: &OwnedAcl<'_>| caller == Some(listed.owner);
    let grants = |listed: &OwnedAcl<'_>, permission| {
        listed.list.is_some_and(|list| list.grants(caller, permission, lists.public))
    };
    let bucket = &lists.bucket;
    match (governing_acl(action), &lists.object) {
        (Some(AclRequirement::Object(permission)), Some(object)) => {
            AclVerdict { owner: owns(object), granted: grants(object, permission) }
        }
        (Some(AclRequirement::OwnObject(permission)), object) => {
            let own = object.as_ref().is_none_or(owns);
            AclVerdict { owner: owns(bucket), granted: own && caller.is_some() && grants(bucket, permission) }
        }
        (Some(AclRequirement::Bucket(permission)), _) => {
            AclVerdict { owner: owns(bucket), granted: grants(bucket, permission) }
        }
        (Some(AclRequirement::Object(_)) | None, _) => AclVerdict { owner: owns(bucket), granted: false },
    }
}

/// Whether the evaluation needs the object's record.
pub fn needs_object(action: &str) -> bool {
    matches!(governing_acl(action), Some(AclRequirement::Object(_) | AclRequirement::OwnObject(_)))
}

#[cfg(test)]
mod tests {
    use holdfast_wire::acl::Grantee;

    use super::*;
    use crate::policy::action;

    #[test]
    fn the_owner_of_an_object_reads_it_and_the_owner_of_its_bucket_does_not() {
        let bucket = Acl::private("ann").and(Grantee::Everybody, Permission::Write);
        let shared = Acl::private("bob").and(Grantee::Owner("carl".into()), Permission::Read);
        let object = |list| Acls {
            bucket: OwnedAcl { owner: "ann", list: Some(&bucket) },
            object: Some(OwnedAcl { owner: "bob", list }),
            public: true,
        };
        let may = |caller, action, list| {
            let grant = judge(action, caller, &object(list));
            grant.owner || grant.granted
        };
        assert!(may(Some("bob"), "s3:GetObject", None) && !may(Some("ann"), "s3:GetObject", None));
        assert!(may(Some("ann"), "s3:GetObjectTagging", None) && may(Some("ann"), "s3:DeleteObject", None));
        assert!(may(Some("carl"), "s3:GetObjectVersion", Some(&shared)));
        assert!(!may(Some("carl"), "s3:GetObjectAcl", Some(&shared)) && !may(None, "s3:GetObject", Some(&shared)));
        assert!(may(None, "s3:PutObject", None) && !may(None, "s3:DeleteObject", None));
        assert!(may(Some("bob"), "s3:DeleteObject", None) && !may(Some("carl"), "s3:DeleteObject", None));
        let ignored = Acls { public: false, ..object(None) };
        assert!(!judge("s3:PutObject", None, &ignored).granted);
        for (action, needs) in [("s3:GetObject", true), ("s3:DeleteObject", true), ("s3:PutObject", false)] {
            assert_eq!(needs_object(action), needs, "{action}");
        }
        let gone = Acls { object: None, ..object(None) };
        assert!(judge("s3:GetObject", Some("ann"), &gone).owner, "who may list may learn that it is gone");
    }

    #[test]
    fn lists_speak_of_actions_that_there_are() {
        let spoken = action::all().filter(|(name, _)| governing_acl(&format!("s3:{name}")).is_some());
        let levels = spoken.map(|(name, level)| {
            let about = matches!(
                governing_acl(&format!("s3:{name}")),
                Some(AclRequirement::Object(_) | AclRequirement::OwnObject(_))
            );
            assert!(!about || level == action::ActionLevel::Object, "{name}");
        });
        assert_eq!(levels.count(), 15);
    }
}
