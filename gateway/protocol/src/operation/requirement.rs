//! The actions that the caller of an operation needs, and on which resources.

/// The resource on which an action is required.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequirementTarget {
    Account,
    /// The bucket of the path.
    Bucket,
    /// The object in the path or the form, or each object in the body.
    Object,
    /// The object that is copied or renamed.
    Source,
}

/// When an action is required.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequirementCondition {
    Always,
    /// When no version is named.
    Current,
    /// When a version is named.
    Version,
    /// When no version is named, or the bucket has no versioning here: the version `null` is then the current object,
    /// and a remote store may ignore a version id altogether.
    CurrentOrUnversioned,
    /// When an upload or a new bucket has tags.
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

/// One action that an operation requires.
#[derive(Clone, Copy, Debug)]
pub struct Requirement {
    /// The action, such as `s3:GetObject`.
    pub action: &'static str,
    pub on: RequirementTarget,
    pub when: RequirementCondition,
}
