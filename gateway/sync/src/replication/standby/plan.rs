//! Decides which steps make the standby's key equal to a view, and whether each first goes with its data. Pure.

use holdfast_wire::encryption::SealedBy;
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::id::VersionId;
use holdfast_wire::object::Object;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::KeyView;

use crate::replication::protocol::{ATTACHED_MAX, SentContent, SentStep, SentVersion};

/// New data up to this many bytes is sent without asking whether the standby has it. Asking costs a round trip.
const UNASKED_MAX: u64 = 4 << 20;

/// The steps for a change of the version `named`, in the order in which they must be applied.
pub fn steps(view: &KeyView, named: VersionId, kind: ChangeKind) -> Vec<SentStep> {
    let sent = |object: &Object| version(object, (object.summary.version() == named).then_some(kind));
    let mut steps = vec![SentStep::Newest(view.newest.as_ref().map(sent))];
    // Without a newest version, the first step removes all of them.
    let Some(newest) = &view.newest else { return steps };
    match find(view, named) {
        _ if newest.summary.version() == named => {}
        Some(object) => steps.push(SentStep::Older(sent(object))),
        None if PlantedBug::RemovalFirst.is_planted() => steps.insert(0, SentStep::Absent(named)),
        None => steps.push(SentStep::Absent(named)),
    }
    // A write also makes the previous version noncurrent, at a time that the standby can only estimate.
    let previous = view.previous.0.as_ref().filter(|it| may_replace(kind) && it.summary.seq < newest.summary.seq);
    steps.extend(previous.map(|object| SentStep::Older(sent(object))));
    steps
}

/// Whether a change may have put its version on top of another, at the primary or at the standby.
fn may_replace(kind: ChangeKind) -> bool {
    use ChangeKind::{Completed, Copied, Covered, Damaged, Differs, ExpiredCovered, Put};
    matches!(kind, Put | Copied | Completed | Covered | ExpiredCovered | Differs | Damaged)
}

/// The record of a version that the view was asked for, if it exists.
pub fn find(view: &KeyView, id: VersionId) -> Option<&Object> {
    view.named.iter().find(|(named, _)| *named == id)?.1.as_ref()
}

/// How the data of a version is sent.
pub fn with_data(object: &Object) -> SentContent {
    if object.stored_len() <= ATTACHED_MAX { SentContent::Attached } else { SentContent::Staged }
}

/// `kind` is `None` unless the change names this version.
fn version(object: &Object, kind: Option<ChangeKind>) -> SentVersion {
    use ChangeKind::{Completed, Copied, Damaged, Differs, Put};
    let (len, damaged) = (object.stored_len(), kind == Some(Damaged) && !object.summary.marker);
    let is_new = matches!(kind, Some(Put | Copied | Completed | Differs));
    // The standby never asks for the data of an empty version, but needs its data key.
    let needs_key = len == 0 && object.detail.seal.as_ref().is_some_and(|seal| seal.by != SealedBy::Customer);
    let sends = !object.summary.marker && (damaged || needs_key || (is_new && len <= UNASKED_MAX));
    let content = if sends { with_data(object) } else { SentContent::Known };
    SentVersion { object: object.clone(), content, damaged, data_key: None }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::encryption::{Encryption, Salt};
    use holdfast_wire::id::Seq;
    use holdfast_wire::object::Summary;
    use holdfast_wire::replication::ReadPoint;
    use holdfast_wire::request::TrailingField;

    use super::*;

    fn object(index: u64, size: u64) -> Object {
        let summary = Summary { seq: Seq { index, ..Seq::default() }, versioned: true, size, ..Summary::default() };
        Object { summary, ..Object::default() }
    }

    /// Plans a change of the version with the index `named`. The key has `versions`, newest first.
    fn plan(versions: &[Object], named: u64, kind: ChangeKind) -> String {
        let id = object(named, 0).summary.version();
        let found = versions.iter().find(|object| object.summary.version() == id).cloned();
        let previous = TrailingField(versions.iter().find(|object| object.summary.seq.index < named).cloned());
        let (as_of, newest) = (ReadPoint::default(), versions.first().cloned());
        let view = KeyView { as_of, newest, named: vec![(id, found)], previous, position: TrailingField(None) };
        let show = |sent: &SentVersion| {
            format!(
                "{} {:?}{}",
                sent.object.summary.seq.index,
                sent.content,
                if sent.damaged { " damaged" } else { "" }
            )
        };
        let shown = steps(&view, id, kind).into_iter().map(|step| match step {
            SentStep::Newest(None) => "nothing".to_owned(),
            SentStep::Newest(Some(sent)) => format!("newest {}", show(&sent)),
            SentStep::Older(sent) => format!("older {}", show(&sent)),
            SentStep::Absent(absent) => format!("absent {}", absent == id),
        });
        shown.collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn the_newest_version_goes_first() {
        let two = [object(2, 9), object(1, 9)];
        assert_eq!(plan(&two, 2, ChangeKind::Put), "newest 2 Attached, older 1 Known");
        assert_eq!(plan(&two, 2, ChangeKind::Tagged), "newest 2 Known");
        assert_eq!(plan(&two, 1, ChangeKind::Put), "newest 2 Known, older 1 Attached");
        assert_eq!(plan(&two, 3, ChangeKind::Removed), "newest 2 Known, absent true");
        assert_eq!(plan(&two, 3, ChangeKind::Put), "newest 2 Known, absent true");
        assert_eq!(plan(&[], 3, ChangeKind::Removed), "nothing");
    }

    #[test]
    fn data_is_sent_unasked_only_if_it_is_new_and_small_or_damaged() {
        assert_eq!(plan(&[object(1, 9)], 1, ChangeKind::Tagged), "newest 1 Known");
        assert_eq!(plan(&[object(1, UNASKED_MAX + 1)], 1, ChangeKind::Put), "newest 1 Known");
        assert_eq!(plan(&[object(1, ATTACHED_MAX)], 1, ChangeKind::Damaged), "newest 1 Attached damaged");
        let large = [object(2, 9), object(1, ATTACHED_MAX + 1)];
        assert_eq!(plan(&large, 1, ChangeKind::Damaged), "newest 2 Known, older 1 Staged damaged");
    }

    #[test]
    fn a_marker_has_no_data_and_an_empty_sse_s3_object_always_has_its_key() {
        let (mut marker, mut sealed) = ([object(1, 0)], [object(1, 0)]);
        marker[0].summary.marker = true;
        sealed[0].detail.seal = Some(Encryption { by: SealedBy::Ring("a".into()), wrapped: vec![1], salt: Salt(1) });
        assert_eq!(plan(&marker, 1, ChangeKind::Damaged), "newest 1 Known");
        assert_eq!(plan(&marker, 1, ChangeKind::Differs), "newest 1 Known");
        assert_eq!(plan(&sealed, 1, ChangeKind::Tagged), "newest 1 Attached");
    }
}
