use futures::future::join_all;
use holdfast_wire::identity::{RecordName, Role};
use tokio::time::Instant;

use super::*;
use crate::auth::session::{SESSION_MAX_MS, SessionClaims};

#[tokio::test(start_paused = true)]
async fn a_person_becomes_a_user_with_the_policies_of_all_groups_and_is_written_once() {
    let world = World::new(&["ann"]);
    world.members("writers", &["ann"]);
    let session = world.session("ANN").await.unwrap();
    let who = world.caller(&session).await.unwrap();
    assert_eq!((who.owner().as_deref(), who.policies().0.len(), who.is_session()), (Some("ann"), 2, true));
    assert!(world.cluster.audited.lock()[0].contains("joined the group writers"));

    let version = world.now().version;
    world.wait(HOUR);
    world.session("ann").await.unwrap();
    assert_eq!(world.now().version, version);
    world.wait(Duration::from_millis(SESSION_MAX_MS) - HOUR);
    assert!(world.caller(&session).await.is_none(), "no session lasts longer");
}

#[tokio::test(start_paused = true)]
async fn every_refusal_looks_the_same_and_only_a_person_with_access_has_a_password_tried() {
    let world = World::new(&["ann", "twin", "local", "root", "a/b", "locked"]);
    world.hire("cn=second,ou=people,dc=org", "twin");
    world.hire(&person_dn("outsider"), "outsider");
    world.directory.set(&person_dn("locked"), "useraccountcontrol", &["514"]);
    world.change(vec![user("local", true, &["writers"])]);
    let version = world.now().version;
    for (name, password, why) in [
        ("ann", "", "is empty"),
        ("ann", "\0", "is empty"),
        ("", PASSWORD, "is empty"),
        ("*", PASSWORD, "no entry matches"),
        ("ann)(uid=*", PASSWORD, "no entry matches"),
        (PASSWORD, "ann", "no entry matches"),
        ("twin", PASSWORD, "more than one entry"),
        ("local", PASSWORD, "belongs to a local user"),
        ("root", PASSWORD, "cannot be the name"),
        ("a/b", PASSWORD, "cannot be the name"),
        ("locked", PASSWORD, "disabled or expired"),
        ("outsider", PASSWORD, "groups is mapped"),
        ("ann", "wrong horse", "rejected the password"),
    ] {
        let (started, binds) = (Instant::now(), world.directory.0.lock().binds);
        assert_eq!(world.service.sign_in(login(name, password), HOUR).await, Err(SignInError::Denied), "{name}");
        assert_eq!((started.elapsed().as_secs(), binds), (1, 0), "{name}");
        let audited = world.last_audited();
        assert!(audited.contains(why) && !audited.contains("horse"), "{audited}");
    }
    assert_eq!((world.directory.0.lock().binds, world.now().version), (1, version));
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_or_truncating_server_lets_nobody_in() {
    let world = World::new(&["ann", "twin"]);
    world.members("writers", &["ann"]);
    world.hire("uid=zwilling,ou=people,dc=org", "twin");
    world.directory.0.lock().size_limit = Some(1);
    for name in ["ann", "twin"] {
        assert_eq!(world.session(name).await.err(), Some(SignInError::Denied));
        assert!(world.last_audited().contains("truncated"));
    }
    world.directory.0.lock().is_down = true;
    assert_eq!(world.session("ann").await.err(), Some(SignInError::Unavailable));
    assert!(world.now().users.is_empty());
}

#[tokio::test(start_paused = true)]
async fn concurrent_guesses_under_any_spelling_share_one_limit() {
    let world = World::new(&["ann", "bob"]);
    join_all(["ann", "ANN", "Ann", "anN", "aNN"].map(|name| world.service.sign_in(login(name, "guess"), HOUR))).await;
    assert_eq!(world.session("ann").await.err(), Some(SignInError::Denied));
    assert_eq!(world.directory.0.lock().binds, 3);
    assert!(join_all(["bob"; 20].map(|name| world.session(name))).await.iter().all(Result::is_ok));
    tokio::time::sleep(Duration::from_secs(15 * 60)).await;
    world.session("ann").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_address_that_fails_often_or_has_no_tls_does_not_reach_the_directory() {
    let world = World::new(&["ann"]);
    for _ in 0..18 {
        assert_eq!(world.session("nobody").await.err(), Some(SignInError::Denied));
    }
    let from = |address: [u8; 4], secure| LdapLogin {
        origin: ClientOrigin { address: address.into(), secure },
        ..login("ann", PASSWORD)
    };
    let searches = world.directory.0.lock().searches;
    assert_eq!(world.session("ann").await.err(), Some(SignInError::Throttled));
    assert_eq!(world.service.sign_in(from([192, 0, 2, 2], false), HOUR).await, Err(SignInError::Insecure));
    assert_eq!(world.directory.0.lock().searches, searches);
    world.service.sign_in(from([192, 0, 2, 2], true), HOUR).await.unwrap();
    world.service.sign_in(from([127, 0, 0, 1], false), HOUR).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn neither_a_sign_in_nor_a_round_undoes_an_operators_disabling() {
    let world = World::with_keys(&["ann"]).await;
    world.change(vec![user("ann", false, &[])]);
    assert_eq!(world.session("ann").await.err(), Some(SignInError::Denied));
    world.round().await.unwrap();
    assert_eq!(world.block("ann").await, Some(LdapBlock::Operator));
}

#[tokio::test(start_paused = true)]
async fn a_renamed_entry_keeps_its_user_and_the_next_holder_of_the_name_inherits_nothing() {
    let world = World::with_keys(&["ann"]).await;
    world.directory.rename(&person_dn("ann"), &person_dn("anne"));
    world.directory.set(&person_dn("anne"), "uid", &["anne"]);
    world.hire(&person_dn("ann"), "ann");
    world.members("readers", &["ann", "anne"]);

    assert_eq!(world.session("ann").await.err(), Some(SignInError::Denied));
    assert!(world.service.check("ann").await.unwrap().refusal.unwrap().contains("another directory entry"));
    world.round().await.unwrap();
    assert_eq!(world.block("ann").await, None);
    world.declare("ann2", &person_dn("ann"), &[]);
    for (typed, expected) in [("anne", "ann"), ("ann", "ann2")] {
        let who = world.caller(&world.session(typed).await.unwrap()).await.unwrap();
        assert_eq!(who.owner().as_deref(), Some(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn sessions_end_with_a_sign_out_a_removal_or_the_entry_and_so_do_assumed_roles() {
    let world = World::with_keys(&["ann", "bob"]).await;
    let session = world.session("ann").await.unwrap();
    world.change(Vec::from_iter(ldap::end_sessions(&world.now(), "ann").unwrap()));
    assert!(world.caller(&session).await.is_none() && world.block("ann").await.is_none());

    let (session, now) = (world.session("bob").await.unwrap(), world.now());
    let removal = vec![IdentityChange::User("bob".to_owned(), None)];
    world.change([records::mark_removed(&now, "bob"), ldap::forget_user(&now, "bob"), removal].concat());
    let next = world.session("bob").await.unwrap();
    assert!(world.caller(&session).await.is_none() && world.caller(&next).await.is_some());

    let trust = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"sts:AssumeRole"}}"#.to_owned();
    let role = Role { trust, policies: [].into(), session_max_s: 3600 };
    world.change(vec![IdentityChange::Role("app".to_owned(), Some(role))]);
    let claims = world.service.sign_in(login("ann", PASSWORD), HOUR).await.unwrap();
    let issue =
        |role: &str| world.keyring.sessions().issue(&OsRandom, &SessionClaims { role: role.into(), ..claims.clone() });
    let (own, assumed) = (issue(""), issue("app"));
    assert!(world.caller(&own).await.is_some() && world.caller(&assumed).await.is_some());
    world.directory.delete(&person_dn("ann"));
    world.round().await.unwrap();
    assert!(world.caller(&own).await.is_none() && world.caller(&assumed).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_link_or_mapping_ends_keys_and_sessions_and_allows_no_new_ones() {
    for record in [RecordName::LdapUser("ann"), RecordName::LdapGroup("readers")] {
        let world = World::with_keys(&["ann"]).await;
        let session = world.session("ann").await.unwrap();
        let readable = world.now().record(record).map(str::to_owned);

        world.change(vec![record.set(Some("unreadable".to_owned()))]);
        world.round().await.unwrap();
        assert_eq!(world.block("ann").await, Some(LdapBlock::Unreadable), "{record}");
        assert!(world.caller(&session).await.is_none() && world.session("ann").await.is_err(), "{record}");

        world.directory.set(&person_dn("ann"), "uid", &["anna"]);
        assert!(world.session("anna").await.is_err(), "{record}: a new name must not give the entry a new user");

        world.change(vec![record.set(readable)]);
        assert_eq!(world.block("ann").await, None, "{record}");
        assert!(world.session("anna").await.is_ok(), "{record}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_operator_enrolls_and_checks_a_person_without_a_password() {
    let world = World::new(&["ann"]);
    let check = world.service.check("ann").await.unwrap();
    assert_eq!((check.user.as_deref(), check.policies, check.refusal), (Some("ann"), vec!["readers".to_owned()], None));
    assert!(world.now().users.is_empty());

    world.hire(&person_dn("bob"), "bob");
    assert_eq!(world.service.enroll(LdapSubject::Dn(&dn(&person_dn("bob"))), "").await.unwrap(), "bob");
    assert_eq!(world.service.enroll(LdapSubject::Name("eve"), "").await, Err(EnrollError::NotFound));
    world.give_key("bob");
    assert_eq!(world.block("bob").await, Some(LdapBlock::NoPolicy));
    world.change(vec![user("bob", true, &["writers"])]);
    assert_eq!(world.policies("bob").await.as_deref(), Some("writers"));

    let (inline, text) = ("holdfast,inline,user,bob,own", world.now().policies["writers"].clone());
    world.change(vec![IdentityChange::Policy(inline.to_owned(), Some(text)), user("bob", true, &[inline])]);
    assert_eq!(world.service.check("bob").await.unwrap().policies, ["inline policy own of user bob"]);
}

#[tokio::test(start_paused = true)]
async fn a_second_name_does_not_let_a_person_pass_for_somebody_else() {
    let (world, other) = (World::new(&["ann", "bob"]), "cn=other,ou=people,dc=org");
    world.hire(other, "zed");
    world.directory.set(other, "uid", &["ann", "zed"]);
    world.directory.set(&person_dn("bob"), "uid", &["ann", "bob"]);
    world.directory.set(&format!("cn=writers,{GROUPS}"), "member", &[other]);
    assert_eq!(world.session("zed").await.err(), Some(SignInError::Denied));
    let bob = world.session("bob").await.unwrap();
    assert_eq!(world.caller(&bob).await.unwrap().owner().as_deref(), Some("bob"));

    // A round finds people by their ID, and POSIX groups list them by name.
    let config = LdapConfig { group_filter: GroupFilter::parse("(memberUid=%s)").unwrap(), ..config() };
    let lookup = Lookup::open(&world.directory, &config, 0).await.unwrap();
    let person = lookup.at(&dn(other)).await.unwrap().unwrap();
    assert_eq!(lookup.groups(&person).await, Err(LdapError::Ambiguous));
}
