use std::collections::BTreeSet;

use proptest::prelude::{ProptestConfig, prop, proptest};

use super::*;
use crate::id::ClusterId;
use crate::identity::{AccessKey, EntityKind, Identities, IdentityChange, User};
use crate::replication::SiteRole;

fn user(name: &str, policies: &[&str]) -> IdentityChange {
    let policies = policies.iter().map(|name| name.to_string()).collect();
    IdentityChange::User(name.into(), Some(User { enabled: true, policies }))
}

fn key(id: &str, user: &str, secret: u8, created_ms: u64) -> IdentityChange {
    let key = AccessKey { user: user.into(), sealed: vec![secret], enabled: true, expires_ms: None, created_ms };
    IdentityChange::Key(id.into(), Some(key))
}

fn policy(name: &str) -> IdentityChange {
    IdentityChange::Policy(name.into(), Some("{}".into()))
}

fn scope(local: &[&str]) -> SiteScope {
    SiteScope { local: local.iter().map(|name| name.to_string()).collect(), excluded: BTreeSet::new() }
}

fn site(link: Option<SiteLink>, changes: Vec<IdentityChange>) -> SiteSettings {
    let identities = Identities::default().change(changes).unwrap();
    SiteSettings { cluster: ClusterId(1), link, identities, buckets: Vec::new() }
}

fn standby(scope: SiteScope) -> Option<SiteLink> {
    Some(SiteLink { partner: Some(ClusterId(2)), scope, ..SiteLink::new("east".into(), "SITE".into(), 0) })
}

fn plan(standby: &SiteSettings, primary: &SiteSettings, scope: &SiteScope) -> (AdoptionPlan, Identities) {
    let plan = standby.plan(&primary.preview(ClusterId(2), scope, 0));
    let after = standby.identities.change(plan.adoption.identities.clone()).unwrap();
    (plan, after)
}

fn names(differences: &[SiteDifference]) -> Vec<(&str, Presence)> {
    differences.iter().map(|it| (it.name.as_str(), it.presence)).collect()
}

#[test]
fn keys_and_records_stay_with_their_subjects() {
    let records =
        ["key,AK", "key,RK", "removed,ann", "removed,role/rescue", "ended,ann", "original,rescue", "accepted"];
    let mut changes = vec![user("ann", &[]), user("rescue", &[]), user(SITE_USER, &[]), policy("rescue")];
    changes.extend([key("AK", "ann", 1, 0), key("RK", "rescue", 1, 0), key("SK", SITE_USER, 1, 0)]);
    changes.extend(records.map(|record| policy(&format!("holdfast,{record}"))));
    let shared = scope(&["res*"]).shared(&site(None, changes).identities);
    assert_eq!(Vec::from_iter(shared.users.keys().chain(shared.keys.keys())), ["ann", "AK"]);
    assert_eq!(
        Vec::from_iter(shared.policies.keys()),
        ["holdfast,accepted", "holdfast,key,AK", "holdfast,removed,ann"]
    );
}

#[test]
fn the_revoked_keys_of_a_user_are_replicated_and_no_conflict() {
    let east = site(None, vec![user("ann", &[]), user("bob", &[]), policy("holdfast,details,role,ann,revoked-keys")]);
    let west = site(None, vec![user("ann", &[]), user("bob", &[]), policy("holdfast,details,role,bob,revoked-keys")]);

    let (planned, after) = plan(&west, &east, &scope(&[]));
    assert!(planned.differences.is_empty(), "{:?}", planned.differences);
    assert_eq!(after.policies, east.identities.policies);
}

#[test]
fn a_reference_must_not_cross_the_scope() {
    let identities = site(None, vec![policy("admin"), user("rescue", &["admin"])]).identities;
    assert_eq!(scope(&["rescue"]).crossing(&identities)[0].kind, EntityKind::Policy);
    assert_eq!(scope(&["admin"]).crossing(&identities).len(), 1);
    assert!(
        scope(&["admin", "rescue"]).crossing(&identities).is_empty() && scope(&[]).crossing(&identities).is_empty()
    );
}

#[test]
fn the_first_snapshot_conflicts_only_with_what_it_would_replace() {
    let east = vec![user("ann", &[]), user("bob", &[]), key("AK", "ann", 1, 5), key("BK", "ann", 1, 5)];
    let west =
        vec![user("ann", &[]), user("eve", &[]), user("rescue", &[]), key("AK", "ann", 1, 9), key("BK", "ann", 2, 9)];
    let (plan, after) = plan(&site(None, west), &site(None, east), &scope(&["rescue"]));
    assert_eq!(names(&plan.conflicts), [("eve", Presence::OnlyAtStandby), ("BK", Presence::Differs)]);
    assert_eq!(plan.differences.len(), 3, "{:?}", plan.differences);
    assert_eq!(Vec::from_iter(after.users.keys()), ["ann", "bob", "rescue"]);
}

#[test]
fn a_name_that_becomes_local_is_removed_at_the_standby() {
    let both = || vec![user("ann", &[]), key("AK", "ann", 1, 0)];
    let (plan, after) = plan(&site(standby(scope(&[])), both()), &site(None, both()), &scope(&["ann"]));
    assert!(plan.conflicts.is_empty() && after.users.is_empty() && after.keys.is_empty(), "{plan:?}");
}

#[test]
fn a_local_key_keeps_its_id_and_delays_nothing_else() {
    let west =
        site(standby(scope(&["rescue"])), vec![user("rescue", &[]), user("gone", &[]), key("K", "rescue", 1, 0)]);
    let east = site(None, vec![user("ann", &[]), key("K", "ann", 2, 0), policy("holdfast,key,K")]);
    let (plan, after) = plan(&west, &east, &scope(&["rescue"]));
    assert_eq!(Vec::from_iter(&plan.adoption.skipped_keys), ["K"]);
    assert_eq!(Vec::from_iter(after.users.keys()), ["ann", "rescue"]);
    assert!(after.keys["K"].user == "rescue" && after.policies.is_empty(), "{after:?}");
}

#[test]
fn only_a_sender_whose_settings_are_confirmed_has_no_lag() {
    let mut link =
        SiteLink { role: SiteRole::Primary, changed: 7, complete_ms: Some(100), ..standby(scope(&[])).unwrap() };
    assert_eq!(link.lag_ms(400), 300);
    link.adopted = Some(link.version());
    assert_eq!(link.lag_ms(400), 0);
    assert_eq!(link.restored().lag_ms(400), 400);
}

/// A change of few names, of which `own` is local and `K0` is a key of the standby's own.
fn numbered_change((kind, number, is_set): (u8, u8, bool)) -> IdentityChange {
    let (name, id) = (["ann", "bob", "own"][usize::from(number % 3)], format!("K{}", number / 3));
    let text = is_set.then(|| number.to_string());
    match (kind, is_set) {
        (0 | 1, true) => user(name, &[]),
        (0, false) => IdentityChange::User(name.into(), None),
        (2, true) => key(&id, name, number, 0),
        (1 | 2, false) => IdentityChange::Key(id, None),
        (3, _) => IdentityChange::Policy(format!("holdfast,key,{id}"), text),
        _ => IdentityChange::Policy(name.into(), text),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn changes_have_the_effect_of_the_whole_snapshot(
        rounds in prop::collection::vec(prop::collection::vec((0..5u8, 0..12u8, prop::bool::weighted(0.7)), 1..4), 1..40),
    ) {
        let (scope, base) = (scope(&["own"]), SettingsVersion::default());
        let link = SiteLink { partner: Some(ClusterId(1)), adopted: Some(base), ..standby(scope.clone()).unwrap() };
        let (mut east, mut west) = (site(None, Vec::new()), site(Some(link), vec![user("own", &[]), key("K0", "own", 99, 0)]));
        for round in rounds {
            let before = east.identities.clone();
            for change in round.into_iter().map(numbered_change) {
                east.identities = east.identities.change(vec![change]).unwrap_or(east.identities.clone());
            }
            let changes = scope.shared_changes(&before, &east.identities);
            assert_eq!(changes, scope.shared(&before).changes_to(&scope.shared(&east.identities)));
            let (whole, after) = plan(&west, &east, &scope);
            let skips_keys = !west.link.as_ref().unwrap().skipped_keys.is_empty() || !whole.adoption.skipped_keys.is_empty();
            let partial = west.plan_changes(&east.preview(ClusterId(2), &scope, 0), base, changes);
            assert_eq!(partial.as_ref(), (!skips_keys).then_some(&whole.adoption));
            west.link.as_mut().unwrap().skipped_keys = whole.adoption.skipped_keys;
            west.identities = after;
        }
    }
}

#[test]
fn changes_need_the_version_and_the_scope_on_which_they_are_based() {
    let (east, base) = (site(None, Vec::new()), SettingsVersion::default());
    let bare = east.preview(ClusterId(2), &scope(&[]), 0);
    let link = SiteLink { partner: Some(east.cluster), adopted: Some(base), ..standby(scope(&[])).unwrap() };
    let is_planned = |link| site(Some(link), Vec::new()).plan_changes(&bare, base, vec![user("ann", &[])]).is_some();
    assert!(is_planned(link.clone()));
    for other in [
        SiteLink { adopted: Some(SettingsVersion { index: 1, ..base }), ..link.clone() },
        SiteLink { scope: scope(&["own"]), ..link.clone() },
        SiteLink { partner: Some(ClusterId(3)), ..link.clone() },
        SiteLink { role: SiteRole::Fenced, ..link.clone() },
        SiteLink { wants_snapshot: true, ..link },
    ] {
        assert!(!is_planned(other.clone()), "{other:?}");
    }
}
