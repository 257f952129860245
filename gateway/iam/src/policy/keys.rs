//! The condition keys that Holdfast supplies, and the actions for which each has a value.
//!
//! The table follows "Actions, resources, and condition keys for Amazon S3" in AWS's Service Authorization Reference,
//! and a test compares the two. A key that is not listed here never has a value.

/// A condition key that Holdfast knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionKey<'a> {
    /// Describes the caller or the connection, for every action.
    Global(GlobalKey),
    /// Describes the request, for some actions only. The text is the tag key or context key, or empty.
    Action(ActionKey, &'a str),
    /// A claim of the identity provider that authenticated the caller, such as `idp.example:sub`.
    Claim(&'a str, TokenClaim),
    /// Has a value only when an AWS service makes the request, so having none is correct.
    ServiceOnly,
    /// Describes a feature of IAM that no request can use here, so having no value is correct.
    UnusedFeature,
}

/// The claims of an identity token that policies can test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenClaim {
    /// The `sub` claim.
    Subject,
    /// The `aud` claim.
    Audience,
    /// `groups`, in trust policies only: a session token has no room for them.
    Groups,
}

/// Prefixes that name a service or a MinIO feature, never an identity provider.
const SERVICES: [&str; 9] = ["aws", "holdfast", "iam", "jwt", "kms", "ldap", "s3", "saml", "sts"];
const SERVICE_ONLY: [&str; 3] = ["aws:sourceaccount", "aws:sourcearn", "aws:sourceowner"];
const UNUSED_FEATURES: [&str; 4] =
    ["iam:associatedresourcearn", "iam:awsservicename", "iam:passedtoservice", "iam:permissionsboundary"];

impl<'a> ConditionKey<'a> {
    /// Looks up a key that was [folded](super::condition::fold) to lower case.
    pub fn parse(key: &'a str) -> Option<Self> {
        if let Some(global) = GlobalKey::ALL.iter().find(|known| known.name().eq_ignore_ascii_case(key)) {
            return Some(Self::Global(*global));
        }
        if let Some(entry) = key.strip_prefix("kms:encryptioncontext:") {
            return (!entry.is_empty()).then_some(Self::Action(ActionKey::EncryptionContext, entry));
        }
        let (name, tag) = key.find('/').map_or((key, ""), |slash| key.split_at(slash + 1));
        if let Some(known) = ActionKey::ALL.iter().find(|known| known.name().eq_ignore_ascii_case(name)) {
            return (name.ends_with('/') != tag.is_empty()).then_some(Self::Action(*known, tag));
        }
        if SERVICE_ONLY.contains(&key) {
            return Some(Self::ServiceOnly);
        }
        if UNUSED_FEATURES.contains(&key) {
            return Some(Self::UnusedFeature);
        }
        let (provider, claim) = key.rsplit_once(':')?;
        let claim = match claim {
            "sub" => TokenClaim::Subject,
            "aud" => TokenClaim::Audience,
            "groups" => TokenClaim::Groups,
            _ => return None,
        };
        let service = provider.split(':').next().is_some_and(|start| SERVICES.contains(&start));
        (!provider.is_empty() && !service).then_some(Self::Claim(provider, claim))
    }
}

macro_rules! keys {
    ($(#[$doc:meta])* $kind:ident { $($variant:ident $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $kind { $(#[doc = concat!("`", $name, "`")] $variant,)* }

        impl $kind {
            /// Every key of this kind.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// The name as AWS spells it. A final slash is followed by a tag key, a final colon by a context key.
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }
        }
    };
}

keys! {
    /// "AWS global condition context keys" in the IAM User Guide.
    GlobalKey {
        CurrentTime "aws:CurrentTime",
        EpochTime "aws:EpochTime",
        FederatedProvider "aws:FederatedProvider",
        MultiFactorAuthPresent "aws:MultiFactorAuthPresent",
        PrincipalAccount "aws:PrincipalAccount",
        PrincipalArn "aws:PrincipalArn",
        PrincipalIsAwsService "aws:PrincipalIsAWSService",
        PrincipalType "aws:PrincipalType",
        Referer "aws:Referer",
        RequestedRegion "aws:RequestedRegion",
        ResourceAccount "aws:ResourceAccount",
        SecureTransport "aws:SecureTransport",
        SourceIp "aws:SourceIp",
        TokenIssueTime "aws:TokenIssueTime",
        UserAgent "aws:UserAgent",
        UserId "aws:userid",
        UserName "aws:username",
        ViaAwsService "aws:ViaAWSService",
    }
}

keys! {
    /// Keys that have a value for [some actions](ActionKey::applies_to) only.
    ActionKey {
        Acl "s3:x-amz-acl",
        AuthType "s3:authType",
        BucketNamespace "s3:x-amz-bucket-namespace",
        BucketTag "aws:RequestTag/",
        BucketTagKeys "aws:TagKeys",
        CallerAccount "kms:CallerAccount",
        ContentSha256 "s3:x-amz-content-sha256",
        CopySource "s3:x-amz-copy-source",
        CreatesObject "s3:ObjectCreationOperation",
        CustomerAlgorithm "s3:x-amz-server-side-encryption-customer-algorithm",
        Delimiter "s3:delimiter",
        Encryption "s3:x-amz-server-side-encryption",
        EncryptionContext "kms:EncryptionContext:",
        EncryptionContextKeys "kms:EncryptionContextKeys",
        EntityTag "aws:ResourceTag/",
        ExistingTag "s3:ExistingObjectTag/",
        ExternalId "sts:ExternalId",
        GrantFullControl "s3:x-amz-grant-full-control",
        GrantRead "s3:x-amz-grant-read",
        GrantReadAcp "s3:x-amz-grant-read-acp",
        GrantWrite "s3:x-amz-grant-write",
        GrantWriteAcp "s3:x-amz-grant-write-acp",
        IamEntityTag "iam:ResourceTag/",
        IfMatch "s3:if-match",
        IfNoneMatch "s3:if-none-match",
        ImpliedAction "holdfast:ImpliedAction",
        KmsKeyId "s3:x-amz-server-side-encryption-aws-kms-key-id",
        LegalHold "s3:object-lock-legal-hold",
        LocationConstraint "s3:locationconstraint",
        LockMode "s3:object-lock-mode",
        MaxKeys "s3:max-keys",
        MetadataDirective "s3:x-amz-metadata-directive",
        ObjectOwnership "s3:x-amz-object-ownership",
        PolicyArn "iam:PolicyARN",
        Prefix "s3:prefix",
        RedirectLocation "s3:x-amz-website-redirect-location",
        RemainingRetentionDays "s3:object-lock-remaining-retention-days",
        RequestTag "s3:RequestObjectTag/",
        RequestTagKeys "s3:RequestObjectTagKeys",
        ResourceAccount "s3:ResourceAccount",
        RetainUntil "s3:object-lock-retain-until-date",
        RoleSessionName "sts:RoleSessionName",
        SignatureAge "s3:signatureAge",
        SignatureVersion "s3:signatureversion",
        StorageClass "s3:x-amz-storage-class",
        VersionId "s3:versionid",
        ViaService "kms:ViaService",
    }
}

impl GlobalKey {
    /// Whether the key describes a user, a session or an anonymous caller, and so has no value for a web identity.
    pub fn describes_principal(self) -> bool {
        matches!(
            self,
            Self::MultiFactorAuthPresent
                | Self::PrincipalAccount
                | Self::PrincipalArn
                | Self::PrincipalType
                | Self::TokenIssueTime
                | Self::UserId
                | Self::UserName
        )
    }
}

impl ActionKey {
    /// Whether the key can have a value when `action`, such as `s3:GetObject`, is authorized.
    pub fn applies_to(self, action: &str) -> bool {
        let Some((service, name)) = action.split_once(':') else { return false };
        let own = match self {
            Self::CallerAccount | Self::EncryptionContext | Self::EncryptionContextKeys | Self::ViaService => "kms",
            Self::ExternalId | Self::RoleSessionName => "sts",
            Self::EntityTag | Self::IamEntityTag | Self::PolicyArn => "iam",
            Self::BucketTag | Self::BucketTagKeys if service == "iam" => "iam",
            _ => "s3",
        };
        service == own && self.actions().is_none_or(|actions| actions.contains(&name))
    }

    /// The actions that support the key, without their service prefix. `None` stands for every action of the
    /// key's service.
    pub fn actions(self) -> Option<&'static [&'static str]> {
        const BYPASS: &str = "BypassGovernanceRetention";
        Some(match self {
            Self::AuthType
            | Self::ContentSha256
            | Self::EntityTag
            | Self::IamEntityTag
            | Self::ImpliedAction
            | Self::ResourceAccount
            | Self::SignatureAge
            | Self::SignatureVersion => return None,
            Self::Acl
            | Self::GrantFullControl
            | Self::GrantRead
            | Self::GrantReadAcp
            | Self::GrantWrite
            | Self::GrantWriteAcp => {
                &[BYPASS, "CreateBucket", "PutBucketAcl", "PutObject", "PutObjectAcl", "PutObjectVersionAcl"]
            }
            Self::BucketNamespace | Self::LocationConstraint | Self::ObjectOwnership => &["CreateBucket"],
            Self::BucketTag => &[
                "CreateBucket",
                "CreatePolicy",
                "CreateRole",
                "CreateUser",
                "TagPolicy",
                "TagResource",
                "TagRole",
                "TagUser",
            ],
            Self::BucketTagKeys => &[
                "CreateBucket",
                "CreatePolicy",
                "CreateRole",
                "CreateUser",
                "TagPolicy",
                "TagResource",
                "TagRole",
                "TagUser",
                "UntagPolicy",
                "UntagRole",
                "UntagUser",
            ],
            Self::PolicyArn => &[
                "AttachGroupPolicy",
                "AttachRolePolicy",
                "AttachUserPolicy",
                "DetachGroupPolicy",
                "DetachRolePolicy",
                "DetachUserPolicy",
            ],
            Self::CallerAccount | Self::EncryptionContext | Self::EncryptionContextKeys | Self::ViaService => {
                &["Decrypt", "GenerateDataKey"]
            }
            Self::CopySource
            | Self::CustomerAlgorithm
            | Self::Encryption
            | Self::KmsKeyId
            | Self::MetadataDirective
            | Self::RedirectLocation => &[BYPASS, "PutObject"],
            Self::CreatesObject | Self::IfNoneMatch => &["PutObject"],
            Self::Delimiter | Self::MaxKeys => &["ListBucket", "ListBucketVersions"],
            Self::Prefix => &["ListBucket", "ListBucketVersions", "ListenBucketNotification"],
            Self::ExistingTag => &[
                "DeleteObjectTagging",
                "DeleteObjectVersionTagging",
                "GetObject",
                "GetObjectAcl",
                "GetObjectAttributes",
                "GetObjectTagging",
                "GetObjectVersion",
                "GetObjectVersionAcl",
                "GetObjectVersionAttributes",
                "GetObjectVersionTagging",
                "PutObjectAcl",
                "PutObjectTagging",
                "PutObjectVersionAcl",
                "PutObjectVersionTagging",
            ],
            Self::ExternalId => &["AssumeRole"],
            Self::IfMatch => &["DeleteObject", "PutObject"],
            Self::LegalHold => &["PutObject", "PutObjectLegalHold"],
            Self::LockMode | Self::RemainingRetentionDays | Self::RetainUntil => &["PutObject", "PutObjectRetention"],
            Self::RequestTag | Self::RequestTagKeys => {
                &[BYPASS, "PutObject", "PutObjectTagging", "PutObjectVersionTagging"]
            }
            Self::RoleSessionName => &["AssumeRole", "AssumeRoleWithWebIdentity"],
            Self::StorageClass => &[BYPASS, "PutObject", "PutObjectAcl", "PutObjectVersionAcl"],
            Self::VersionId => &[
                "DeleteObjectVersion",
                "DeleteObjectVersionTagging",
                "GetObjectVersion",
                "GetObjectVersionAcl",
                "GetObjectVersionAttributes",
                "GetObjectVersionTagging",
                "PutObjectVersionAcl",
                "PutObjectVersionTagging",
            ],
        })
    }
}
