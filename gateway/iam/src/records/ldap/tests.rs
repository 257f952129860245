use std::collections::BTreeSet;

use holdfast_wire::identity::{EntityKind, RecordSubject, User, UserGroup};

use super::*;
use crate::records;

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
    let mut link = LdapUser::new(&now, "ann", dn("uid=ann,dc=org"));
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
    assert_eq!((user(&now, "ann"), user_with_id(&now, "entryuuid=1")), (None, None));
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
