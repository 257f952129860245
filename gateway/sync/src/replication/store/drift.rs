//! Compares the tags and locks of a version with those of its copy. Pure.
//!
//! A copy may be better protected than its source, for example by the destination's default retention.

use holdfast_wire::feed::ChangeKind;
use holdfast_wire::lock::{LockMode, Retention};
use holdfast_wire::object::Detail;

/// What has to change on a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AttributeDrift {
    pub tags: bool,
    /// The new retention, and whether setting it has to bypass governance mode.
    pub retention: Option<(Option<Retention>, bool)>,
    pub legal_hold: Option<bool>,
}

impl AttributeDrift {
    /// What a change of this kind amends. A difference alone does not prove that the copy's lock is the older state.
    pub fn amended_by(kind: ChangeKind, ours: &Detail, theirs: &Detail, now_ms: u64) -> Self {
        let drift = Self::between(ours, theirs, now_ms, kind == ChangeKind::RetentionChanged);
        Self { legal_hold: drift.legal_hold.filter(|on| *on || kind == ChangeKind::LegalHoldChanged), ..drift }
    }

    /// `may_shorten` says that a client has changed the retention, so a longer one in governance mode is replaced too.
    pub fn between(ours: &Detail, theirs: &Detail, now_ms: u64, may_shorten: bool) -> Self {
        let holding = |detail: &Detail| detail.lock.retention.filter(|retention| retention.until_ms > now_ms);
        // Some stores keep whole seconds.
        let rank = |retention: Retention| (retention.mode == LockMode::Compliance, retention.until_ms / 1000);
        let (wanted, found) = (holding(ours).map(rank), holding(theirs).map(rank));
        let is_covered = wanted.is_none_or(|wanted| found.is_some_and(|it| it.0 >= wanted.0 && it.1 >= wanted.1));
        let is_shortened = may_shorten && wanted != found && found.is_some_and(|(compliance, _)| !compliance);
        let retention = (holding(ours), !theirs.lock.may_become(holding(ours), now_ms, false));
        Self {
            tags: ours.tags.len() != theirs.tags.len() || !ours.tags.iter().all(|tag| theirs.tags.contains(tag)),
            retention: (!is_covered || is_shortened).then_some(retention),
            legal_hold: ours.lock.legal_hold.filter(|on| *on != theirs.lock.is_held()),
        }
    }

    /// Names what applying it takes from the copy; `None` if it only adds protection.
    pub fn loss(&self) -> Option<String> {
        let parts = [
            (self.retention.is_some_and(|(_, bypasses)| bypasses), "its retention is shortened"),
            (self.legal_hold == Some(false), "its legal hold is released"),
            (self.tags, "its tags are replaced"),
        ];
        let lost: Vec<_> = parts.into_iter().filter_map(|(is_lost, name)| is_lost.then_some(name)).collect();
        (!lost.is_empty()).then(|| lost.join(" and "))
    }

    /// Names one thing that differs; `None` if nothing does.
    pub fn name(&self) -> Option<&'static str> {
        let parts = [
            (self.retention.is_some(), "the retention differs"),
            (self.legal_hold.is_some(), "the legal hold differs"),
            (self.tags, "the tags differ"),
        ];
        parts.into_iter().find_map(|(differs, name)| differs.then_some(name))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::lock::ObjectLock;

    use super::*;

    #[test]
    fn a_retention_is_shortened_only_after_a_client_has_done_so() {
        let until = |mode, until_ms| Some(Retention { mode, until_ms });
        let (governance, compliance) = (|ms| until(LockMode::Governance, ms), |ms| until(LockMode::Compliance, ms));
        let detail = |retention| Detail { lock: ObjectLock { retention, legal_hold: None }, ..Detail::default() };
        // The last two columns say whether governance is bypassed, without and with `may_shorten`.
        for (ours, theirs, in_pass, after_change) in [
            (governance(5_400), governance(5_000), None, None),
            (governance(900), None, None, None),
            (governance(5_000), None, Some(false), Some(false)),
            (compliance(9_000), compliance(5_000), Some(false), Some(false)),
            (compliance(5_000), governance(9_000), Some(true), Some(true)),
            (governance(5_000), governance(9_000), None, Some(true)),
            (None, governance(9_000), None, Some(true)),
            (governance(5_000), compliance(9_000), None, None),
        ] {
            let set =
                |may_shorten| AttributeDrift::between(&detail(ours), &detail(theirs), 1_000, may_shorten).retention;
            let expected = [in_pass, after_change].map(|bypass: Option<bool>| bypass.map(|bypass| (ours, bypass)));
            assert_eq!([set(false), set(true)], expected, "{ours:?} here, {theirs:?} there");
        }
    }

    #[test]
    fn only_the_change_of_a_lock_takes_that_lock_from_a_copy() {
        let detail =
            |retention, on| Detail { lock: ObjectLock { retention, legal_hold: Some(on) }, ..Detail::default() };
        let retention = Some(Retention { mode: LockMode::Governance, until_ms: 9_000 });
        let (free, locked) = (detail(None, false), detail(retention, true));
        for (kind, expected) in [
            (ChangeKind::Differs, None),
            (ChangeKind::Tagged, None),
            (ChangeKind::LegalHoldChanged, Some("its legal hold is released")),
            (ChangeKind::RetentionChanged, Some("its retention is shortened")),
        ] {
            assert_eq!(AttributeDrift::amended_by(kind, &free, &locked, 0).loss().as_deref(), expected, "{kind:?}");
            let protection = AttributeDrift::amended_by(kind, &locked, &free, 0);
            assert_eq!((protection.legal_hold, protection.loss()), (Some(true), None), "{kind:?}");
        }
    }

    #[test]
    fn the_order_of_tags_and_a_hold_of_the_destinations_own_are_no_difference() {
        let detail = |names: &[&str], legal_hold| Detail {
            tags: names.iter().map(|name| ((*name).to_owned(), String::new())).collect(),
            lock: ObjectLock { retention: None, legal_hold },
            ..Detail::default()
        };
        let name = |ours: Detail, theirs: Detail| AttributeDrift::between(&ours, &theirs, 0, false).name();
        assert_eq!(name(detail(&["a", "b"], None), detail(&["b", "a"], Some(true))), None);
        assert_eq!(name(detail(&["a"], Some(false)), detail(&["a", "b"], None)), Some("the tags differ"));
        assert_eq!(name(detail(&[], Some(false)), detail(&[], Some(true))), Some("the legal hold differs"));
    }
}
