//! Decides what a change means for an ordinary S3 bucket, given the key as it is now. Pure.

use holdfast_wire::feed::{Change, ChangeKind};
use holdfast_wire::id::{GroupId, VersionId};
use holdfast_wire::object::{Object, Summary};
use holdfast_wire::replication::{KeyView, ReplicationLink};

use super::mark::CopyRelation;
use crate::replication::rules::{ReplicationRules, SelectionRule};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreStep<'a> {
    /// Deletes the key, without naming a version.
    Delete,
    /// Records that the rule leaves the version out, because it uses SSE-KMS.
    Skip,
    /// Uploads a version, or updates its tags and locks if it is the destination's current object.
    Version { object: &'a Object, rule: &'a SelectionRule, upload: UploadPolicy },
}

/// When a version is uploaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadPolicy {
    Never,
    /// Unless the destination has this version or a later one. A repeated change must not bring an old one back.
    UnlessSuperseded,
    /// Unless it is the destination's current object.
    UnlessCurrent,
    /// Even then, because the destination's data is damaged.
    Always,
}

impl UploadPolicy {
    /// `relation` is that of the destination's current object, if there is one.
    pub fn allows(self, relation: Option<CopyRelation>) -> bool {
        match self {
            Self::Never => false,
            Self::UnlessSuperseded => relation.is_none_or(|relation| relation == CopyRelation::Other),
            Self::UnlessCurrent => relation != Some(CopyRelation::Same),
            Self::Always => true,
        }
    }
}

/// Returns `None` if there is nothing to do. `view` names the change's version, or the `null` version if it has none.
pub fn step<'a>(
    change: &Change,
    view: &'a KeyView,
    rules: &'a ReplicationRules,
    link: &ReplicationLink,
) -> Option<StoreStep<'a>> {
    let (key, newest) = (change.key.as_str(), view.newest.as_ref());
    let named = view.named.first().and_then(|(_, object)| object.as_ref());
    let is_newest = named.zip(newest).is_some_and(|(named, newest)| named.summary.seq == newest.summary.seq);
    let delete_if = |deleted: bool| (deleted && rules.deletes(key)).then_some(StoreStep::Delete);
    let (object, upload) = match change.kind {
        ChangeKind::Expired | ChangeKind::ExpiredCovered | ChangeKind::AclChanged => return None,
        // A later `null` marker has the same version ID, and may be that of a lifecycle rule.
        ChangeKind::Covered => {
            return delete_if(is_newest && named?.summary.marker && !is_after(&named?.summary, change));
        }
        ChangeKind::Removed if change.version.is_none() => return delete_if(newest.is_none()),
        ChangeKind::Removed => (newest.filter(|it| is_uncovered(&it.summary, change))?, UploadPolicy::UnlessCurrent),
        ChangeKind::Put | ChangeKind::Copied | ChangeKind::Completed => {
            (named?, if is_newest { UploadPolicy::UnlessCurrent } else { UploadPolicy::UnlessSuperseded })
        }
        // A new tag can make a rule match.
        ChangeKind::Tagged | ChangeKind::Untagged | ChangeKind::RetentionChanged | ChangeKind::LegalHoldChanged => {
            (named?, if is_newest { UploadPolicy::UnlessCurrent } else { UploadPolicy::Never })
        }
        // Whatever has replaced the version since the comparison may have been sent already.
        ChangeKind::Differs => (named.filter(|_| is_newest)?, UploadPolicy::UnlessCurrent),
        ChangeKind::Damaged => (named.filter(|_| is_newest)?, UploadPolicy::Always),
    };
    let rule = rules.rule_for(key, &object.detail.tags).filter(|_| !object.summary.marker)?;
    // A renamed object keeps its time, but is not an existing object.
    let is_written = matches!(change.kind, ChangeKind::Put | ChangeKind::Copied | ChangeKind::Completed);
    let is_selected = is_written || rule.reaches_back_to(object.summary.modified_ms, link);
    if rule.skips(object) {
        return (is_selected && is_newest).then_some(StoreStep::Skip);
    }
    Some(StoreStep::Version { object, rule, upload: if is_selected { upload } else { UploadPolicy::Never } })
}

/// Whether the change also removes the copies of its version. No mark names a delete marker, which has no ETag, or says
/// that its version was the `null` version.
pub fn removes_copies(change: &Change, view: &KeyView, rules: &ReplicationRules) -> bool {
    let is_named = matches!(change.version, Some(VersionId::Of(_))) && !change.etag.is_empty();
    let is_gone = view.named.first().is_some_and(|(_, object)| object.is_none());
    change.kind == ChangeKind::Removed && is_named && is_gone && rules.removes_versions(change.key.as_str())
}

/// Whether a version was written after a change, so that its own change follows. Migrated versions have no position
/// in a shard's log, and precede all changes.
fn is_after(version: &Summary, change: &Change) -> bool {
    version.seq.group != GroupId::ROOT && (version.seq.era(), version.seq.index) > (change.era, change.id.index)
}

/// Whether a removal may have made this version the newest.
fn is_uncovered(newest: &Summary, removal: &Change) -> bool {
    match removal.version {
        Some(VersionId::Of(removed)) => newest.seq < removed,
        Some(VersionId::Null) | None => !is_after(newest, removal),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::fixtures::replication::{link, rule};
    use holdfast_wire::id::Seq;
    use holdfast_wire::replication::ReadPoint;

    use super::*;
    use crate::replication::rules::tests::{NEW_ONLY, TAG, change, parsed, removing};

    fn seq(index: u64) -> Seq {
        Seq { group: GroupId(1), index }
    }

    /// A version that was written at this log index, and at as many milliseconds.
    fn version(index: u64) -> Object {
        let summary = Summary { seq: seq(index), versioned: true, modified_ms: index, ..Summary::default() };
        Object { summary, ..Object::default() }
    }

    fn marker(mut object: Object) -> Object {
        object.summary.marker = true;
        object
    }

    fn null(mut object: Object) -> Object {
        object.summary.versioned = false;
        object
    }

    fn id(index: u64) -> Option<VersionId> {
        Some(VersionId::Of(seq(index)))
    }

    /// Describes the step for a change at log index 50, if the key now has these versions, the newest last.
    fn planned_by(rules: &str, kind: ChangeKind, version: Option<VersionId>, versions: &[Object]) -> String {
        let wanted = version.unwrap_or(VersionId::Null);
        let named = vec![(wanted, versions.iter().find(|object| object.summary.version() == wanted).cloned())];
        let (view, rules) = (
            KeyView {
                as_of: ReadPoint::default(),
                position: Default::default(),
                newest: versions.last().cloned(),
                named,
                previous: Default::default(),
            },
            parsed(rules),
        );
        match step(&change(kind, "k", 50, version), &view, &rules, &link()) {
            None => "nothing".to_owned(),
            Some(StoreStep::Delete) => "delete".to_owned(),
            Some(StoreStep::Skip) => "skip".to_owned(),
            Some(StoreStep::Version { object, upload, .. }) => format!("{} {upload:?}", object.summary.seq.index),
        }
    }

    fn planned(kind: ChangeKind, version: Option<VersionId>, versions: &[Object]) -> String {
        planned_by(&rule(1, "", "Enabled", ""), kind, version, versions)
    }

    #[test]
    fn a_write_sends_its_own_version_or_what_has_overwritten_it() {
        assert_eq!(planned(ChangeKind::Put, id(50), &[version(50)]), "50 UnlessCurrent");
        assert_eq!(planned(ChangeKind::Put, id(50), &[version(50), version(60)]), "50 UnlessSuperseded");
        assert_eq!(planned(ChangeKind::Put, id(50), &[version(60)]), "nothing");
        assert_eq!(planned(ChangeKind::Put, None, &[null(version(60))]), "60 UnlessCurrent");
        assert_eq!(planned(ChangeKind::Put, Some(VersionId::Null), &[null(marker(version(60)))]), "nothing");
        assert_eq!(planned_by(&rule(1, TAG, "Disabled", ""), ChangeKind::Put, id(50), &[version(50)]), "nothing");
    }

    #[test]
    fn only_a_clients_delete_that_still_stands_is_sent() {
        let covered = [version(10), marker(version(50))];
        assert_eq!(planned(ChangeKind::Covered, id(50), &covered), "delete");
        assert_eq!(planned(ChangeKind::Removed, None, &[]), "delete");
        assert_eq!(planned_by(&rule(1, "", "Disabled", ""), ChangeKind::Covered, id(50), &covered), "nothing");
        assert_eq!(planned_by(&rule(1, "", "Disabled", ""), ChangeKind::Removed, None, &[]), "nothing");
        for (kind, named, versions) in [
            (ChangeKind::Covered, id(50), &[marker(version(50)), version(60)][..]),
            (ChangeKind::Covered, Some(VersionId::Null), &[null(marker(version(60)))][..]),
            (ChangeKind::Removed, None, &[null(version(60))][..]),
            (ChangeKind::Removed, id(10), &[][..]),
            (ChangeKind::ExpiredCovered, id(50), &covered[..]),
            (ChangeKind::Expired, None, &[][..]),
            (ChangeKind::Differs, id(50), &covered[..]),
            (ChangeKind::Differs, None, &[][..]),
        ] {
            assert_eq!(planned(kind, named, versions), "nothing", "{kind:?} of {named:?}");
        }
    }

    #[test]
    fn a_version_that_is_current_again_becomes_current_there() {
        assert_eq!(planned(ChangeKind::Removed, id(20), &[version(10)]), "10 UnlessCurrent");
        assert_eq!(planned(ChangeKind::Removed, Some(VersionId::Null), &[version(10)]), "10 UnlessCurrent");
        assert_eq!(planned(ChangeKind::Removed, id(20), &[version(10), version(30)]), "nothing");
        assert_eq!(planned(ChangeKind::Removed, Some(VersionId::Null), &[version(60)]), "nothing");
    }

    #[test]
    fn copies_are_removed_only_for_a_clients_removal_of_a_version_with_an_id() {
        let removes = |rules: &str, kind, version: Option<VersionId>, etag: &str, left: Option<Object>| {
            let named = vec![(version.unwrap_or(VersionId::Null), left)];
            let view = KeyView {
                as_of: ReadPoint::default(),
                newest: None,
                named,
                previous: Default::default(),
                position: Default::default(),
            };
            removes_copies(&Change { etag: etag.to_owned(), ..change(kind, "k", 50, version) }, &view, &parsed(rules))
        };
        let keeping = rule(1, "", "Enabled", "");
        let rules = removing(&keeping);
        assert!(removes(&rules, ChangeKind::Removed, id(10), "e", None));
        assert!(!removes(&keeping, ChangeKind::Removed, id(10), "e", None));
        assert!(!removes(&rules, ChangeKind::Expired, id(10), "e", None));
        assert!(!removes(&rules, ChangeKind::Removed, id(10), "", None));
        assert!(!removes(&rules, ChangeKind::Removed, Some(VersionId::Null), "e", None));
        assert!(!removes(&rules, ChangeKind::Removed, id(10), "e", Some(version(10))));
    }

    #[test]
    fn passes_and_amendments_upload_only_the_current_object() {
        let both = [version(10), version(20)];
        assert_eq!(planned(ChangeKind::Tagged, id(20), &both), "20 UnlessCurrent");
        assert_eq!(planned(ChangeKind::Tagged, id(10), &both), "10 Never");
        assert_eq!(planned(ChangeKind::Damaged, id(20), &both), "20 Always");
        assert_eq!(planned(ChangeKind::Differs, id(10), &both), "nothing");
    }

    #[test]
    fn an_excluded_existing_object_is_uploaded_only_if_it_is_renamed() {
        let planned = |kind| planned_by(&rule(1, "", "Enabled", NEW_ONLY), kind, id(50), &[version(50)]);
        assert_eq!([ChangeKind::Tagged, ChangeKind::Copied].map(planned), ["50 Never", "50 UnlessCurrent"]);
    }

    #[test]
    fn a_repeated_change_never_replaces_a_later_version() {
        let relations = [None, Some(CopyRelation::Other), Some(CopyRelation::Later), Some(CopyRelation::Same)];
        assert_eq!(relations.map(|it| UploadPolicy::UnlessSuperseded.allows(it)), [true, true, false, false]);
        assert_eq!(relations.map(|it| UploadPolicy::UnlessCurrent.allows(it)), [true, true, true, false]);
    }
}
