//! The permissions that a request needs: those of its [operation](holdfast_gateway_protocol::operation), on the resources that it names.

use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::policy::action::TAG_RESOURCE;
use holdfast_gateway_iam::policy::keys::ActionKey;
use holdfast_gateway_protocol::operation::{Operation, RequirementCondition, RequirementTarget};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;

use crate::call::{Intent, ObjectName};

/// An object or a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResourceRef<'a> {
    pub bucket: &'a str,
    /// The object key; empty for the bucket itself.
    pub key: &'a str,
    /// The version ID, if the request names one.
    pub version: Option<&'a str>,
}

impl ResourceRef<'_> {
    /// The resource's ARN. Without a bucket it is one that `*` and `arn:aws:s3:::*` match.
    pub fn arn(&self) -> String {
        match self.key {
            "" => format!("arn:aws:s3:::{}", self.bucket),
            key => format!("arn:aws:s3:::{}/{key}", self.bucket),
        }
    }
}

impl<'a> From<&'a ObjectName> for ResourceRef<'a> {
    fn from(name: &'a ObjectName) -> Self {
        Self { bucket: &name.bucket, key: &name.key, version: name.version.as_deref() }
    }
}

/// One action that has to be allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequiredAction<'a> {
    /// The action, such as `s3:GetObject`.
    pub action: &'a str,
    pub place: ResourceRef<'a>,
    /// Why the request needs it.
    pub reason: RequirementReason,
}

/// Why a request needs an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequirementReason {
    /// The request performs the action.
    Direct,
    /// Another action implies it: tagging by an upload, reading by a conditional write, or the tag count or 404 of a
    /// read. `holdfast:ImpliedAction` is true, which lets a policy waive the requirement as MinIO does.
    Implied,
    /// An object that is being written gets an ACL. Its future owner may set that, so the right to write counts as
    /// ownership.
    NewAcl,
}

impl<'a> RequiredAction<'a> {
    /// An action that the request performs.
    pub fn new(action: &'a str, place: ResourceRef<'a>) -> Self {
        Self { action, place, reason: RequirementReason::Direct }
    }
}

/// All the permissions that `operation` needs in the target's `bucket`; `None` if only the root key may perform it.
pub fn required<'a>(
    operation: Operation,
    intent: &'a Intent,
    bucket: Option<&Bucket>,
) -> Option<Vec<RequiredAction<'a>>> {
    let (target, params) = (ResourceRef::from(&intent.target), &intent.params);
    let mut all = Vec::with_capacity(2);
    for need in operation.row().needs {
        let place = match need.on {
            RequirementTarget::Account => ResourceRef::default(),
            RequirementTarget::Bucket => ResourceRef { key: "", ..target },
            RequirementTarget::Object => target,
            RequirementTarget::Source => intent.source.as_ref()?.into(),
        };
        let applies = match need.when {
            RequirementCondition::Always => true,
            RequirementCondition::Current => place.version.is_none(),
            RequirementCondition::Version => place.version.is_some(),
            RequirementCondition::CurrentOrUnversioned => {
                place.version.is_none() || bucket.is_none_or(|bucket| bucket.versioning() == Versioning::Off)
            }
            RequirementCondition::Tags => !params.tags.is_empty(),
            RequirementCondition::Retention => {
                params.get(ActionKey::LockMode).or(params.get(ActionKey::RetainUntil)).is_some()
            }
            RequirementCondition::LegalHold => params.get(ActionKey::LegalHold).is_some(),
            RequirementCondition::Bypass => params.bypass_governance,
            // Where ACLs are disabled, the operation refuses this one with an error that says so.
            RequirementCondition::Shared if need.on == RequirementTarget::Object => {
                params.shares(bucket.map(|bucket| bucket.owner.as_str()))
                    && bucket.is_none_or(|bucket| Ownership::of(bucket).lists_count())
            }
            RequirementCondition::Shared => params.shares(None),
            RequirementCondition::ObjectLock => params.object_lock,
            RequirementCondition::Ownership => params.get(ActionKey::ObjectOwnership).is_some(),
            RequirementCondition::Probe => params.probes,
        };
        let reason = match (need.when, need.on) {
            (RequirementCondition::Tags, RequirementTarget::Object) | (RequirementCondition::Probe, _) => {
                RequirementReason::Implied
            }
            (RequirementCondition::Shared, RequirementTarget::Object) => RequirementReason::NewAcl,
            _ => RequirementReason::Direct,
        };
        all.extend(applies.then_some(RequiredAction { action: need.action, place, reason }));
    }
    (!all.is_empty()).then_some(all)
}

/// An action that can be allowed instead of one that `operation` requires. A denial of either refuses the request.
pub fn alternative<'a>(operation: Operation, required: &RequiredAction<'a>) -> Option<RequiredAction<'a>> {
    (operation == Operation::CreateBucket && required.action == "s3:PutBucketTagging")
        .then_some(RequiredAction { action: TAG_RESOURCE, ..*required })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn needs(operation: Operation, intent: &Intent) -> Option<Vec<String>> {
        let shown = |required: &RequiredAction<'_>| format!("{} {}", required.action, required.place.arn());
        Some(required(operation, intent, None)?.iter().map(shown).collect())
    }

    #[test]
    fn versions_sources_and_parameters_decide_what_is_required() {
        let source = ObjectName { version: Some("v".to_owned()), ..ObjectName::new("s", "t") };
        let mut intent = Intent { target: ObjectName::new("b", "k"), source: Some(source), ..Intent::default() };
        intent.params.tags.push(("a".to_owned(), "b".to_owned()));
        let expected = [
            "s3:PutObject arn:aws:s3:::b/k",
            "s3:PutObjectTagging arn:aws:s3:::b/k",
            "s3:GetObjectVersion arn:aws:s3:::s/t",
        ];
        assert_eq!(needs(Operation::CopyObject, &intent).unwrap(), expected);
        intent.source = None;
        assert_eq!(needs(Operation::CopyObject, &intent), None, "no source, no permission");
        assert_eq!(needs(Operation::PutObjectAnnotation, &intent), None, "nothing required, no permission");
    }

    #[test]
    fn a_version_id_does_not_avoid_a_denial_of_delete_object_without_versioning() {
        let target = ObjectName { version: Some("null".to_owned()), ..ObjectName::new("b", "k") };
        let found = needs(Operation::DeleteObject, &Intent { target, ..Intent::default() }).unwrap();
        assert_eq!(found, ["s3:DeleteObject arn:aws:s3:::b/k", "s3:DeleteObjectVersion arn:aws:s3:::b/k"]);
    }
}
