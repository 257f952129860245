use std::collections::BTreeSet;

use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, RecordName, RecordSubject, User, UserGroup};

use super::*;
use crate::records;
use crate::records::tests::{damaged, stored};

fn dn(text: &str) -> Dn {
    text.parse().unwrap()
}

fn group(members: &[&str]) -> UserGroup {
    UserGroup { members: members.iter().map(|name| (*name).to_owned()).collect(), policies: BTreeSet::new() }
}

fn new_user(name: &str) -> IdentityChange {
    IdentityChange::User(name.to_owned(), Some(User { enabled: true, policies: BTreeSet::new() }))
}

/// The local user `bob` and the directory user `ann`, both in the mapped group `team`.
fn team() -> Identities {
    let now = Identities::default().change(vec![new_user("bob")]).unwrap();
    let now = now.change(set_group(&now, "team", group(&["bob"]), Some(&dn("cn=team,dc=org")))).unwrap();
    let mut link = LdapUser::new(&now, "ann", dn("uid=ann,dc=org")).unwrap();
    (link.id, link.state, link.confirmed_until_ms) = (Some("entryuuid=1".to_owned()), LdapState::Active, 100);
    let mut edit = LdapEdit::new(&now);
    edit.set("ann", &link, Some(&["team".to_owned()].into()));
    now.change(edit.finish()).unwrap()
}

#[test]
fn each_record_follows_its_subject_and_goes_with_it() {
    let now = team();
    let subjects: Vec<_> = now.policies.keys().map(|record| RecordSubject::of(record).unwrap()).collect();
    let (team, ann) =
        (RecordSubject::Entity(EntityKind::Group, "team"), RecordSubject::Entity(EntityKind::User, "ann"));
    assert_eq!(subjects, [team, team, ann, ann, ann]);
    assert!(now.change([forget_user(&now, "ann"), forget_group(&now, "team")].concat()).unwrap().policies.is_empty());

    let (round, valid) = (set_round(&now, &LdapRound::default()).unwrap(), set_valid_until(&now, 1).unwrap());
    assert_eq!(RecordSubject::of(round.entity().1), Some(RecordSubject::Cluster));
    assert_eq!(RecordSubject::of(valid.entity().1), Some(RecordSubject::AllIdentities));
}

#[test]
fn a_list_of_members_does_not_displace_directory_users_but_a_new_mapping_does() {
    let now = team();
    let members = |next: UserGroup, mapping: Option<&str>| -> Vec<String> {
        let after = now.change(set_group(&now, "team", next, mapping.map(dn).as_ref())).unwrap();
        assert_eq!(groups_at(&after, &dn("cn=team,dc=org")).len(), usize::from(mapping == Some("CN=Team,DC=org")));
        after.groups["team"].members.iter().cloned().collect()
    };
    assert_eq!(members(group(&[]), Some("CN=Team,DC=org")), ["ann"]);
    assert_eq!(members(group(&["ann", "bob"]), Some("cn=other,dc=org")), ["bob"]);
    assert_eq!(members(group(&["ann", "bob"]), None), ["bob"]);
    assert_eq!(set_group(&now, "team", group(&["bob"]), Some(&dn("cn=team,dc=org"))), []);
}

#[test]
fn a_user_is_declared_once_and_never_in_place_of_another() {
    let (now, at) = (team(), dn("uid=eve,dc=org"));
    assert_eq!(declare_user(&now, "bob", &at), Err(LdapLinkError::Local("bob".to_owned())));
    assert!(matches!(declare_user(&now, "ann", &at), Err(LdapLinkError::OtherEntry { .. })));
    let now = now.change([declare_user(&now, "eve", &at).unwrap(), vec![new_user("eve")]].concat()).unwrap();
    assert_eq!(block(&now, "eve", 0), Some(LdapBlock::Directory(LdapState::Pending)));
    assert_eq!(declare_user(&now, "eve", &at), Ok(Vec::new()));
    assert!(matches!(declare_user(&now, "eve2", &at), Err(LdapLinkError::Declared { .. })));
}

#[test]
fn a_record_that_an_older_release_left_behind_does_not_pass_to_the_next_user() {
    let now = team();
    assert_eq!((block(&now, "ann", 99), block(&now, "ann", 100)), (None, Some(LdapBlock::Stale)));
    let again = vec![IdentityChange::User("ann".to_owned(), None), new_user("ann")];
    let now = now.change([records::mark_removed(&now, "ann"), again].concat()).unwrap();
    assert_eq!((user(&now, "ann"), user_with_id(&now, "entryuuid=1")), (Ok(None), Ok(None)));
}

#[test]
fn the_keys_of_directory_users_have_contexts_that_older_releases_do_not_know() {
    let now = team();
    for has_policy in [false, true] {
        assert_eq!(records::context_for(&now, "AK", "bob", has_policy), records::seal_context("AK", has_policy));
        let context = records::context_for(&now, "AK", "ann", has_policy);
        let others = [records::seal_context("AK", false), records::seal_context("AK", true)];
        assert!(!others.contains(&context) && context != records::context_for(&now, "AK", "ann", !has_policy));
    }
}

#[test]
fn the_records_have_the_bytes_of_release_0_2_0() {
    let now = team();
    let round = LdapRound { started_ms: 1, completed_ms: Some(2), error: None };
    let now = now.change([set_round(&now, &round).unwrap(), set_valid_until(&now, 3).unwrap()].into()).unwrap();

    let link = concat!(
        r#"{\"dn\":\"uid=ann,dc=org\",\"id\":\"entryuuid=1\",\"state\":\"active\",\"confirmed_until_ms\":100,"#,
        r#"\"deadline_ms\":null,\"declared\":null,\"sign_outs\":0,\"owner\":\"ann\"}"#
    );
    let expected = [
        ("holdfast,ldap-group,cn=team%2Cdc=org,team", "null"),
        ("holdfast,ldap-group,team", r#"\"cn=team,dc=org\""#),
        ("holdfast,ldap-round", r#"{\"started_ms\":1,\"completed_ms\":2,\"error\":null}"#),
        ("holdfast,ldap-user,ann", link),
        ("holdfast,ldap-user,entryuuid=1,ann", "null"),
        ("holdfast,ldap-user,uid=ann%2Cdc=org,ann", "null"),
        ("holdfast,ldap-valid", "3"),
    ];
    assert_eq!(now.policies, stored(&expected).policies);
    assert_eq!(records::unreadable(&now).next(), None);
    assert_eq!(records::context_for(&now, "AK", "ann", false), b"holdfast,ldap-user,AK");
    assert_eq!(records::context_for(&now, "AK", "ann", true), b"holdfast,ldap-user,holdfast,key,AK");
}

#[test]
fn an_unreadable_link_blocks_its_user_and_its_entry_until_the_user_is_removed() {
    let entry = dn("uid=ann,dc=org");
    for now in damaged(&team(), RecordName::LdapUser("ann")) {
        assert_eq!(block(&now, "ann", 0), Some(LdapBlock::Unreadable));
        assert_eq!(records::context_for(&now, "AK", "ann", false), b"holdfast,ldap-user,AK");
        assert!(user_with_id(&now, "entryuuid=1").is_err() && end_sessions(&now, "ann").is_err());
        for name in ["ann", "other"] {
            assert!(matches!(declare_user(&now, name, &entry), Err(LdapLinkError::Unreadable(_))), "{name}");
        }

        let forgotten = now.change(forget_user(&now, "ann")).unwrap();
        assert_eq!(forgotten.records_with_prefix(RecordName::LdapUser("")).next(), None);
    }
}

#[test]
fn an_unreadable_mapping_blocks_the_directory_users_in_the_group_until_it_is_replaced() {
    let (old, new) = (dn("cn=team,dc=org"), dn("cn=other,dc=org"));
    for now in damaged(&team(), RecordName::LdapGroup("team")) {
        assert_eq!((block(&now, "ann", 0), block(&now, "bob", 0)), (Some(LdapBlock::Unreadable), None));
        assert!(is_mapped_group(&now, "team"));

        for found in [BTreeSet::new(), ["team".to_owned()].into()] {
            let mut edit = LdapEdit::new(&now);
            edit.set("ann", &user(&now, "ann").unwrap().unwrap(), Some(&found));
            assert_eq!(edit.finish(), [], "a round changes nothing");
        }

        for mapping in [Some(&old), Some(&new), None] {
            let after = now.change(set_group(&now, "team", group(&["ann", "bob"]), mapping)).unwrap();
            assert_eq!(after.groups["team"], group(&["bob"]));
            assert_eq!(group_dn(&after, "team"), Ok(mapping.cloned()));
            assert_eq!(groups_at(&after, &old).len(), usize::from(mapping == Some(&old)));
        }
    }
}

#[test]
fn an_unreadable_deadline_has_passed_and_an_unreadable_round_has_failed() {
    let renewed = team().change(vec![set_valid_until(&team(), 900).unwrap()]).unwrap();
    assert_eq!(block(&renewed, "ann", 500), None);
    for now in damaged(&renewed, RecordName::LdapValid) {
        assert_eq!(block(&now, "ann", 500), Some(LdapBlock::Stale));
        assert_eq!(now.change(vec![set_valid_until(&now, 900).unwrap()]).unwrap(), renewed);
    }

    for now in damaged(&renewed, RecordName::LdapRound) {
        let last = round(&now).unwrap();
        assert!(last.started_ms == 0 && last.error.unwrap().contains("holdfast,ldap-round"));
    }
}

fn entry(at: &str, id: &str) -> DirectoryGroup {
    DirectoryGroup { dn: dn(at), id: Some(id.to_owned()) }
}

/// [`team`], whose entry has been seen under another DN.
fn moved_team() -> Identities {
    let now = team();
    let mut edit = LdapEdit::new(&now);
    edit.bind("team", &entry("cn=moved,dc=org", "entryuuid=7"));
    now.change(edit.finish()).unwrap()
}

#[test]
fn a_mapping_keeps_its_entry_under_its_old_and_its_new_dn_and_leaves_no_record_behind() {
    let now = moved_team();
    assert_eq!(now.record(RecordName::LdapGroup("team")), team().record(RecordName::LdapGroup("team")));

    for given in ["cn=team,dc=org", "cn=moved,dc=org"] {
        let after = now.change(set_group(&now, "team", group(&["bob"]), Some(&dn(given)))).unwrap();
        assert_eq!(after.groups["team"], group(&["ann", "bob"]));
        assert_eq!(groups_mapped_to(&after, &entry("cn=third,dc=org", "entryuuid=7")), ["team"]);
        assert!(groups_mapped_to(&after, &entry(given, "entryuuid=8")).is_empty());

        let forgotten = after.change(forget_group(&after, "team")).unwrap();
        assert_eq!(forgotten.records_with_prefix(RecordName::LdapGroup("")).next(), None);
    }
}

#[test]
fn a_mapping_keeps_its_entry_unless_release_0_2_0_gives_it_another_dn() {
    let index = RecordName::LdapGroupIndex { key: "cn=team%2Cdc=org", name: "team" };
    let repeated = moved_team().change(vec![index.set(team().record(index).map(str::to_owned))]).unwrap();
    assert_eq!(groups_mapped_to(&repeated, &entry("cn=moved,dc=org", "entryuuid=7")), ["team"]);

    let other = records::update_json(&repeated, RecordName::LdapGroup("team"), &dn("cn=other,dc=org"));
    let remapped = repeated.change(Vec::from_iter(other)).unwrap();
    assert_eq!(mapping(&remapped, "team").unwrap().unwrap().entry, MappedEntry::default());
    assert!(groups_mapped_to(&remapped, &entry("cn=moved,dc=org", "entryuuid=7")).is_empty());
}

#[test]
fn an_unreadable_entry_suspends_the_group_for_its_directory_users() {
    for now in damaged(&moved_team(), RecordName::LdapGroupIndex { key: "entry", name: "team" }) {
        assert!(is_suspended_for(&now, "team", "ann") && !is_suspended_for(&now, "team", "bob"));
        assert_eq!(block(&now, "ann", 0), Some(LdapBlock::NoPolicy));
    }
}
