//! What the caller of an operation has to be allowed, and on what.

/// What an action is required on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequirementTarget {
    /// The account.
    Account,
    /// The bucket of the path.
    Bucket,
    /// The object of the path, of the form, or each of the body.
    Object,
    /// The object that is copied or renamed.
    Source,
}

/// When an action is required.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequirementCondition {
    /// Always.
    Always,
    /// When no version is named.
    Current,
    /// When a version is named.
    Version,
    /// When no version is named, or the bucket has no versioning here: the version `null` is then the current object, and a
    /// remote store may ignore a version id altogether.
    CurrentOrUnversioned,
    /// When an upload brings tags.
    Tags,
    /// When an upload sets a retention.
    Retention,
    /// When an upload sets a legal hold.
    LegalHold,
    /// When the request asks to bypass governance retention.
    Bypass,
    /// When a new bucket or object gets an ACL that shares it with others.
    Shared,
    /// When a new bucket gets Object Lock.
    ObjectLock,
    /// When a new bucket gets ownership controls.
    Ownership,
    /// When a write depends on the ETag, size or time of the object, and so reveals them.
    Probe,
}

/// One requirement.
#[derive(Clone, Copy, Debug)]
pub struct Requirement {
    /// The action: `s3:GetObject`.
    pub action: &'static str,
    /// On what.
    pub on: RequirementTarget,
    /// When.
    pub when: RequirementCondition,
}
