use holdfast_wire::identity::EntityKind;

use super::*;

/// Identities with these records, given by their stored names and their values as they appear in a JSON string.
pub(super) fn stored(records: &[(&str, &str)]) -> Identities {
    let policy = |value| format!(r#"{{"Id":"{value}","Statement":{{"Action":"*","Effect":"Deny","Resource":"*"}}}}"#);
    let policies = records.iter().map(|(name, value)| ((*name).to_owned(), policy(value))).collect();
    Identities { policies, ..Identities::default() }
}

/// Copies of `now` in which a record is not JSON, has no value, or has a value of the wrong type.
pub(super) fn damaged(now: &Identities, name: RecordName<'_>) -> Vec<Identities> {
    let is_text = matches!(name, RecordName::Accepted | RecordName::Original(_));
    let texts = ["{", "{}", if is_text { r#"{"Id":true}"# } else { r#"{"Id":"true"}"# }];

    let copies = texts.map(|text| now.change(vec![name.set(Some(text.to_owned()))]).unwrap());
    for copy in &copies {
        assert_eq!(Vec::from_iter(unreadable(copy)), [name]);
    }
    copies.into()
}

fn removed(identities: &Identities, version: u64) -> Identities {
    let before = Identities { version, ..identities.clone() };
    before.change(mark_removed(&before, "ann")).unwrap()
}

/// The canonical ID of `ann`, and the version at which her sessions ended.
fn history(identities: &Identities) -> (String, Option<u64>) {
    (owner_id(identities, "ann").unwrap(), removed_at(identities, "ann").unwrap())
}

#[test]
fn the_records_have_the_bytes_of_release_0_2_0() {
    let none = Identities::default();
    let fingerprints = ["0a".to_owned(), "1b".to_owned()];
    let details = Details { created_ms: 5, tags: [("k".to_owned(), "v".to_owned())].into(), ..Details::default() };
    let changes = [
        accept(&none, &fingerprints),
        details.store(&none, EntityKind::User, "ann").unwrap(),
        Some(IdentityChange::end_sessions("ann", 7)),
        set_original(&none, "p", r#"{"a":1}"#),
    ];
    let written = removed(&none, 40).change(changes.into_iter().flatten().collect()).unwrap();

    let now = stored(&[
        ("holdfast,accepted", "0a 1b"),
        ("holdfast,details,user,ann", r#"{\"created_ms\":5,\"path\":\"/\",\"tags\":{\"k\":\"v\"}}"#),
        ("holdfast,ended,ann", "7"),
        ("holdfast,original,p", r#"{\"a\":1}"#),
        ("holdfast,removed,ann", "40"),
    ]);
    assert_eq!(written.policies, now.policies);
    assert_eq!(accepted(&now).unwrap(), fingerprints);
    assert_eq!(Details::of(&now, EntityKind::User, "ann"), Ok(details));
    assert_eq!(original(&now, "p").unwrap().as_deref(), Some(r#"{"a":1}"#));
    assert_eq!(history(&now), ("ann;40".to_owned(), Some(7)));

    let key_policy = IdentityChange::Policy("holdfast,key,AK".to_owned(), Some("text".to_owned()));
    assert_eq!(set_key_policy(&none, "AK", Some("text")), Some(key_policy));
    assert_eq!([seal_context("AK", false), seal_context("AK", true)], [&b"AK"[..], b"holdfast,key,AK"]);
}

#[test]
fn a_single_cluster_stores_what_older_releases_store() {
    let twice = removed(&removed(&Identities::default(), 40), 50);
    assert_eq!(Vec::from_iter(twice.policies.keys()), ["holdfast,removed,ann"]);
    assert_eq!(history(&twice), ("ann;50".to_owned(), Some(50)));
}

#[test]
fn an_owner_id_never_returns_in_a_cluster_with_a_shorter_log() {
    let adopted = removed(&Identities::default(), 900).change(vec![IdentityChange::end_sessions("ann", 7)]).unwrap();
    assert_eq!(history(&adopted), ("ann;900".to_owned(), Some(7)));
    for (version, id) in [(20, "ann;901"), (900, "ann;901"), (2000, "ann;2000")] {
        assert_eq!(history(&removed(&adopted, version)), (id.to_owned(), Some(version)));
    }
}

#[test]
fn a_name_with_an_unreadable_incarnation_never_gets_an_id() {
    for now in damaged(&Identities::default(), RecordName::Removed("ann")) {
        for now in [removed(&now, 50), now] {
            assert!(owner_id(&now, "ann").is_err() && removed_at(&now, "ann").is_err());
        }
    }
}

#[test]
fn the_next_removal_replaces_an_unreadable_end_of_sessions() {
    for now in damaged(&removed(&Identities::default(), 40), RecordName::Ended("ann")) {
        assert!(removed_at(&now, "ann").is_err());
        assert_eq!(history(&removed(&now, 50)), ("ann;50".to_owned(), Some(50)));
    }
}

#[test]
fn unreadable_details_can_be_removed_but_not_replaced() {
    let kind = EntityKind::Policy;
    for now in damaged(&Identities::default(), RecordName::Details { kind, name: "p" }) {
        assert!(Details::default().store(&now, kind, "p").is_err());
        assert_eq!(now.change(Vec::from_iter(Details::remove(&now, kind, "p"))), Ok(Identities::default()));
    }
}

#[test]
fn unreadable_acceptances_and_originals_are_errors_until_they_are_set_again() {
    for now in damaged(&Identities::default(), RecordName::Accepted) {
        assert!(accepted(&now).is_err());
        assert_eq!(accepted(&now.change(Vec::from_iter(accept(&now, &[]))).unwrap()), Ok(Vec::new()));
    }
    for now in damaged(&Identities::default(), RecordName::Original("p")) {
        assert!(original(&now, "p").is_err());
        let after = now.change(Vec::from_iter(set_original(&now, "p", "{}"))).unwrap();
        assert_eq!(original(&after, "p"), Ok(Some("{}".to_owned())));
    }
}
