//! The actions of S3, from the "Service Authorization Reference: Actions, resources, and condition keys for Amazon S3",
//! and MinIO's `ListenBucketNotification`.

/// AWS's action for the tags of a new bucket. It is not in the list that bucket policies may
/// use: none applies to a new bucket, and older gateways could not load it.
pub const TAG_RESOURCE: &str = "s3:TagResource";

/// MinIO's action for deleting a bucket with its contents. Bucket policies cannot name it either.
pub const FORCE_DELETE_BUCKET: &str = "s3:ForceDeleteBucket";

/// The permission to read the cluster's state: nodes, users and policies.
pub const ADMIN_READ: &str = "admin:Read";
/// The permission to change what [`ADMIN_READ`] shows, and therefore to obtain any other permission.
pub const ADMIN_WRITE: &str = "admin:Write";

/// The action of a signed request to assume a role.
pub const ASSUME_ROLE: &str = "sts:AssumeRole";

/// The actions of the IAM API. A test compares them with the table of its handlers.
#[rustfmt::skip]
pub const IAM_ACTIONS: &[&str] = &[
    "iam:AddUserToGroup", "iam:AttachGroupPolicy", "iam:AttachRolePolicy", "iam:AttachUserPolicy",
    "iam:CreateAccessKey", "iam:CreateGroup", "iam:CreatePolicy", "iam:CreatePolicyVersion", "iam:CreateRole",
    "iam:CreateUser", "iam:DeleteAccessKey", "iam:DeleteGroup", "iam:DeleteGroupPolicy", "iam:DeleteLoginProfile",
    "iam:DeletePolicy", "iam:DeletePolicyVersion", "iam:DeleteRole", "iam:DeleteRolePolicy", "iam:DeleteUser",
    "iam:DeleteUserPolicy", "iam:DetachGroupPolicy", "iam:DetachRolePolicy", "iam:DetachUserPolicy",
    "iam:GetAccessKeyLastUsed", "iam:GetGroup", "iam:GetGroupPolicy", "iam:GetLoginProfile", "iam:GetPolicy",
    "iam:GetPolicyVersion", "iam:GetRole", "iam:GetRolePolicy", "iam:GetUser", "iam:GetUserPolicy",
    "iam:ListAccessKeys", "iam:ListAccountAliases", "iam:ListAttachedGroupPolicies", "iam:ListAttachedRolePolicies",
    "iam:ListAttachedUserPolicies", "iam:ListEntitiesForPolicy", "iam:ListGroupPolicies", "iam:ListGroups",
    "iam:ListGroupsForUser", "iam:ListInstanceProfiles", "iam:ListInstanceProfilesForRole", "iam:ListMFADevices",
    "iam:ListOpenIDConnectProviders", "iam:ListPolicies", "iam:ListPolicyTags", "iam:ListPolicyVersions",
    "iam:ListRolePolicies", "iam:ListRoleTags", "iam:ListRoles", "iam:ListSSHPublicKeys",
    "iam:ListServiceSpecificCredentials", "iam:ListSigningCertificates", "iam:ListUserPolicies", "iam:ListUserTags",
    "iam:ListUsers", "iam:ListVirtualMFADevices", "iam:PutGroupPolicy", "iam:PutRolePolicy", "iam:PutUserPolicy",
    "iam:RemoveUserFromGroup", "iam:SetDefaultPolicyVersion", "iam:TagPolicy", "iam:TagRole", "iam:TagUser",
    "iam:UntagPolicy", "iam:UntagRole", "iam:UntagUser", "iam:UpdateAccessKey", "iam:UpdateAssumeRolePolicy",
    "iam:UpdateGroup", "iam:UpdateRole", "iam:UpdateRoleDescription", "iam:UpdateUser",
];

/// Whether `action` belongs to the `iam` service.
pub fn is_iam_action(action: &str) -> bool {
    action.get(..4).is_some_and(|service| service.eq_ignore_ascii_case("iam:"))
}

/// The kind of resource that an action applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActionLevel {
    /// The account: `*`.
    Account,
    /// A bucket: `arn:aws:s3:::BUCKET`.
    Bucket,
    /// An object: `arn:aws:s3:::BUCKET/KEY`.
    Object,
}

const ACCOUNT: &[&str] = &[
    "CreateJob",
    "GetAccountPublicAccessBlock",
    "GetStorageLensConfiguration",
    "ListAccessPoints",
    "ListAllMyBuckets",
    "ListJobs",
    "PutAccountPublicAccessBlock",
    "PutStorageLensConfiguration",
];

const BUCKET: &[&str] = &[
    "CreateBucket",
    "CreateBucketMetadataTableConfiguration",
    "DeleteBucket",
    "DeleteBucketMetadataTableConfiguration",
    "DeleteBucketOwnershipControls",
    "DeleteBucketPolicy",
    "DeleteBucketPublicAccessBlock",
    "DeleteBucketWebsite",
    "GetAccelerateConfiguration",
    "GetAnalyticsConfiguration",
    "GetBucketAbac",
    "GetBucketAcl",
    "GetBucketCORS",
    "GetBucketLocation",
    "GetBucketLogging",
    "GetBucketMetadataTableConfiguration",
    "GetBucketNotification",
    "GetBucketObjectLockConfiguration",
    "GetBucketOwnershipControls",
    "GetBucketPolicy",
    "GetBucketPolicyStatus",
    "GetBucketPublicAccessBlock",
    "GetBucketRequestPayment",
    "GetBucketTagging",
    "GetBucketVersioning",
    "GetBucketWebsite",
    "GetEncryptionConfiguration",
    "GetIntelligentTieringConfiguration",
    "GetInventoryConfiguration",
    "GetLifecycleConfiguration",
    "GetMetricsConfiguration",
    "GetReplicationConfiguration",
    "ListBucket",
    "ListBucketMultipartUploads",
    "ListBucketVersions",
    "ListenBucketNotification",
    "PutAccelerateConfiguration",
    "PutAnalyticsConfiguration",
    "PutBucketAbac",
    "PutBucketAcl",
    "PutBucketCORS",
    "PutBucketLogging",
    "PutBucketNotification",
    "PutBucketObjectLockConfiguration",
    "PutBucketOwnershipControls",
    "PutBucketPolicy",
    "PutBucketPublicAccessBlock",
    "PutBucketRequestPayment",
    "PutBucketTagging",
    "PutBucketVersioning",
    "PutBucketWebsite",
    "PutEncryptionConfiguration",
    "PutIntelligentTieringConfiguration",
    "PutInventoryConfiguration",
    "PutLifecycleConfiguration",
    "PutMetricsConfiguration",
    "PutReplicationConfiguration",
];

const OBJECT: &[&str] = &[
    "AbortMultipartUpload",
    "BypassGovernanceRetention",
    "DeleteObject",
    "DeleteObjectTagging",
    "DeleteObjectVersion",
    "DeleteObjectVersionTagging",
    "GetObject",
    "GetObjectAcl",
    "GetObjectAttributes",
    "GetObjectLegalHold",
    "GetObjectRetention",
    "GetObjectTagging",
    "GetObjectTorrent",
    "GetObjectVersion",
    "GetObjectVersionAcl",
    "GetObjectVersionAttributes",
    "GetObjectVersionForReplication",
    "GetObjectVersionTagging",
    "GetObjectVersionTorrent",
    "InitiateReplication",
    "ListMultipartUploadParts",
    "ObjectOwnerOverrideToBucketOwner",
    "PutObject",
    "PutObjectAcl",
    "PutObjectLegalHold",
    "PutObjectRetention",
    "PutObjectTagging",
    "PutObjectVersionAcl",
    "PutObjectVersionTagging",
    "ReplicateDelete",
    "ReplicateObject",
    "ReplicateTags",
    "RestoreObject",
];

/// Operations whose actions have different names, for suggestions when a policy uses the operation's name.
const OPERATIONS: &[(&str, &str)] = &[
    ("CompleteMultipartUpload", "PutObject"),
    ("CopyObject", "PutObject"),
    ("CreateMultipartUpload", "PutObject"),
    ("DeleteBucketCors", "PutBucketCORS"),
    ("DeleteBucketEncryption", "PutEncryptionConfiguration"),
    ("DeleteBucketLifecycle", "PutLifecycleConfiguration"),
    ("DeleteBucketTagging", "PutBucketTagging"),
    ("DeleteObjects", "DeleteObject"),
    ("GetBucketEncryption", "GetEncryptionConfiguration"),
    ("GetBucketLifecycle", "GetLifecycleConfiguration"),
    ("GetBucketLifecycleConfiguration", "GetLifecycleConfiguration"),
    ("GetObjectLockConfiguration", "GetBucketObjectLockConfiguration"),
    ("HeadBucket", "ListBucket"),
    ("HeadObject", "GetObject"),
    ("ListBuckets", "ListAllMyBuckets"),
    ("ListMultipartUploads", "ListBucketMultipartUploads"),
    ("ListObjects", "ListBucket"),
    ("ListObjectsV2", "ListBucket"),
    ("ListObjectVersions", "ListBucketVersions"),
    ("ListParts", "ListMultipartUploadParts"),
    ("PullChanges", "ListenBucketNotification"),
    ("PutBucketEncryption", "PutEncryptionConfiguration"),
    ("PutBucketLifecycle", "PutLifecycleConfiguration"),
    ("PutBucketLifecycleConfiguration", "PutLifecycleConfiguration"),
    ("PutObjectLockConfiguration", "PutBucketObjectLockConfiguration"),
    ("Replicate", "ReplicateObject"),
    ("UploadPart", "PutObject"),
    ("UploadPartCopy", "PutObject"),
];

/// The maximum number of wrong letters for which a name counts as a misspelling.
const TYPOS_MAX: usize = 2;

/// Suggests an action for the invalid `name`: that of the operation with this name, or one with a similar spelling.
pub fn suggest_action(name: &str) -> Option<&'static str> {
    if let Some((_, action)) = OPERATIONS.iter().find(|(operation, _)| operation.eq_ignore_ascii_case(name)) {
        return Some(action);
    }
    let written = name.to_ascii_lowercase();
    let slips = |action: &str| strsim::osa_distance(&written, &action.to_ascii_lowercase());
    let len = written.chars().count();
    let near = all().filter(|(action, _)| action.len().abs_diff(len) <= TYPOS_MAX);
    let nearest = near.map(|(action, _)| (slips(action), action)).min_by_key(|(slips, _)| *slips)?;
    (nearest.0 <= TYPOS_MAX).then_some(nearest.1)
}

/// Every action with its level, without the `s3:` before it.
pub fn all() -> impl Iterator<Item = (&'static str, ActionLevel)> {
    let of = |names: &'static [&'static str], level| names.iter().map(move |name| (*name, level));
    of(ACCOUNT, ActionLevel::Account).chain(of(BUCKET, ActionLevel::Bucket)).chain(of(OBJECT, ActionLevel::Object))
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::operation::{Operation, RequirementTarget};

    use super::*;

    #[test]
    fn every_operation_requires_actions_that_exist() {
        for need in Operation::ALL.iter().flat_map(|operation| operation.row().needs) {
            let name = need.action.strip_prefix("s3:").unwrap();
            let level = all().find(|(known, _)| *known == name).unwrap_or_else(|| panic!("{name}")).1;
            let expected = match need.on {
                RequirementTarget::Account => ActionLevel::Account,
                RequirementTarget::Bucket => ActionLevel::Bucket,
                RequirementTarget::Object | RequirementTarget::Source => ActionLevel::Object,
            };
            assert_eq!(level, expected, "{name}");
        }
    }
}
