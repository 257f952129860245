use holdfast_cluster::worker::Workers;

use super::*;

const FIVE: [&str; 5] = ["ann", "bob", "cai", "dee", "eve"];

#[tokio::test(start_paused = true)]
async fn leaving_stops_a_key_and_returning_restores_it() {
    let world = World::with_keys(&FIVE).await;
    world.directory.delete(&person_dn("ann"));
    world.directory.set(&person_dn("bob"), "useraccountcontrol", &["514"]);
    world.directory.set(&person_dn("cai"), "employeetype", &["alumni"]);
    assert_eq!(world.round().await.unwrap(), RoundReport { users: 5, changed: 3, ..RoundReport::default() });
    assert_eq!(world.block("ann").await, GONE);
    assert_eq!(world.block("bob").await, Some(LdapBlock::Directory(LdapState::Disabled)));
    assert_eq!(world.block("cai").await, Some(LdapBlock::Directory(LdapState::Excluded)));
    assert_eq!((world.block("dee").await, world.now().keys.len()), (None, 5));

    world.hire(&person_dn("ann"), "ann");
    world.directory.set(&person_dn("bob"), "useraccountcontrol", &["512"]);
    world.round().await.unwrap();
    assert_eq!((world.block("ann").await, world.block("bob").await), (GONE, None));
}

#[tokio::test(start_paused = true)]
async fn the_only_user_loses_access_with_a_group_or_with_the_only_entry() {
    let world = World::with_keys(&["ann"]).await;
    world.members("readers", &[]);
    world.members("writers", &["ann"]);
    world.round().await.unwrap();
    assert_eq!(world.policies("ann").await.as_deref(), Some("writers"));
    world.directory.delete(&format!("cn=writers,{GROUPS}"));
    world.round().await.unwrap();
    assert_eq!(world.block("ann").await, Some(LdapBlock::NoPolicy));
    world.directory.delete(&person_dn("ann"));
    world.round().await.unwrap();
    assert_eq!(world.block("ann").await, GONE);
}

#[tokio::test(start_paused = true)]
async fn a_faulty_directory_removes_nobody_and_extends_nobodys_access() {
    let faults: [fn(&mut fake::DirectoryState); 8] = [
        |state| state.is_down = true,
        |state| state.size_limit = Some(1),
        |state| state.hidden = Some(PEOPLE),
        |state| state.hidden = Some(GROUPS),
        |state| state.hidden = Some(",ou=people,dc=org"),
        |state| state.unsearchable = Some("employeetype"),
        |state| state.unsearchable = Some("entryuuid"),
        // The service account sees only itself.
        |state| state.hidden = Some("ann,ou=people,dc=org"),
    ];
    for (number, fault) in faults.into_iter().enumerate() {
        let world = World::with_keys(&["ann"]).await;
        world.add(&person_dn("service"));
        world.members("writers", &["ann"]);
        world.round().await.unwrap();
        fault(&mut world.directory.0.lock());
        for _ in 0..2 {
            world.wait(11 * HOUR);
            assert!(!world.round().await.is_ok_and(|report| report.unconfirmed.is_empty()), "{number}");
            assert_eq!(world.policies("ann").await.as_deref(), Some("readers writers"), "{number}");
            assert!(!world.service.status().is_synchronized && world.last_audited().contains("Synchronize"));
        }
        world.wait(2 * HOUR);
        assert_eq!(world.block("ann").await, Some(LdapBlock::Stale), "{number}");

        let entries = std::mem::take(&mut world.directory.0.lock().entries);
        *world.directory.0.lock() = fake::DirectoryState { entries, ..Default::default() };
        match number % 2 {
            0 => assert!(world.session("ann").await.is_ok()),
            _ => assert!(world.round().await.is_ok() && world.service.status().is_synchronized),
        }
        assert_eq!(world.block("ann").await, None, "{number}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_unreadable_entry_neither_delays_a_revocation_nor_makes_the_others_stale() {
    let world = World::with_keys(&FIVE).await;
    world.directory.set(&person_dn("ann"), "uid", &[]);
    world.directory.delete(&person_dn("bob"));
    world.wait(23 * HOUR);
    assert!(world.round().await.unwrap().problem().unwrap().contains("cannot read the attribute uid"));
    assert_eq!((world.block("ann").await, world.block("bob").await), (None, GONE));
    world.wait(HOUR);
    assert_eq!((world.block("ann").await, world.block("cai").await), (Some(LdapBlock::Stale), None));
}

#[tokio::test(start_paused = true)]
async fn a_round_that_would_take_most_users_access_applies_only_explicit_disabling_unless_forced() {
    let world = World::with_keys(&FIVE).await;
    world.members("readers", &["eve"]);
    world.directory.set(&person_dn("dee"), "nsaccountlock", &["TRUE"]);
    assert!(matches!(world.round().await, Err(RoundError::TooMany { suspects: 3, users: 5, .. })));
    assert!(world.block("ann").await.is_none() && world.block("dee").await.is_some());
    world.service.synchronize(true).await.unwrap();
    assert_eq!((world.block("ann").await, world.block("eve").await), (Some(LdapBlock::NoPolicy), None));
}

#[tokio::test(start_paused = true)]
async fn a_declared_users_key_belongs_only_to_the_first_entry_found_at_its_dn() {
    let world = World::new(&["ann"]);
    for name in ["ann", "left", "future"] {
        world.declare(&format!("x-{name}"), &person_dn(name), &["writers"]);
    }
    world.give_key("x-ann");
    world.give_key("x-left");
    assert_eq!(world.block("x-ann").await, Some(LdapBlock::Directory(LdapState::Pending)));
    world.round().await.unwrap();
    assert_eq!(world.policies("x-ann").await.as_deref(), Some("writers readers"));

    world.hire(&person_dn("left"), "left");
    world.hire(&person_dn("future"), "future");
    assert_eq!(ldap::declare_user(&world.now(), "x-left", &dn(&person_dn("left"))), Ok(Vec::new()));
    world.round().await.unwrap();
    world.give_key("x-future");
    assert_eq!((world.block("x-left").await, world.block("x-future").await), (GONE, None));
    assert_eq!(world.session("left").await.err(), Some(SignInError::Denied));
}

#[tokio::test(start_paused = true)]
async fn a_round_writes_only_what_differs_and_a_request_never_asks_the_directory() {
    let world = World::with_keys(&FIVE).await;
    let before = world.now();
    world.wait(Duration::from_secs(300));
    world.round().await.unwrap();
    let changes = before.changes_to(&world.now());
    assert_eq!(Vec::from_iter(changes.iter().map(|change| change.entity().1)), ["holdfast,ldap-round"]);
    let searches = world.directory.0.lock().searches;
    assert!(world.policies("ann").await.is_some());
    assert_eq!(world.directory.0.lock().searches, searches);
}

#[tokio::test(start_paused = true)]
async fn of_several_gateways_one_runs_each_round() {
    let (world, workers) = (World::new(&[]), Workers::default());
    for _ in 0..3 {
        workers.spawn(world.service.clone().worker());
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    for rounds in 1..=3 {
        assert_eq!(world.directory.0.lock().connections, rounds);
        world.wait(Duration::from_secs(300));
        tokio::time::sleep(Duration::from_secs(300)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_account_of_active_directory_that_may_be_disabled_is_not_confirmed() {
    let (world, ann) = (World::new(&["ann"]), person_dn("ann"));
    for (attribute, value) in [("objectguid", "guid"), ("samaccountname", "ann"), ("useraccountcontrol", "512")] {
        world.directory.set(&ann, attribute, &[value]);
    }
    assert_eq!(world.service.check("ann").await.unwrap().refusal, None);
    world.directory.set(&ann, "useraccountcontrol", &[]);
    let error = world.service.check("ann").await.unwrap_err().to_string();
    assert!(error.contains("cannot read the attribute userAccountControl"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_last_person_of_a_unit_loses_access_in_the_next_round() {
    const UNIT: &str = "ou=unit,ou=people,dc=org";
    const ZOE: &str = "uid=zoe,ou=unit,ou=people,dc=org";
    let surroundings: [fn(&World); 3] =
        [|_| {}, |world| world.directory.0.lock().omits_subordinates = true, |world| world.directory.delete(UNIT)];
    for (number, surround) in surroundings.into_iter().enumerate() {
        let world = World::with_keys(&["ann"]).await;
        world.add(UNIT);
        world.hire(ZOE, "zoe");
        world.declare("zoe", ZOE, &["readers"]);
        world.round().await.unwrap();
        world.give_key("zoe");
        assert_eq!(world.block("zoe").await, None, "{number}");

        world.directory.delete(ZOE);
        surround(&world);
        assert_eq!(world.round().await.unwrap().problem(), None, "{number}");
        assert_eq!((world.block("zoe").await, world.block("ann").await), (GONE, None), "{number}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_person_beside_the_service_account_is_gone_if_other_people_are_visible() {
    let world = World::with_keys(&["ann"]).await;
    world.add(&person_dn("service"));
    // The unit is hidden, and its people are not.
    world.hire("uid=zoe,ou=unit,ou=people,dc=org", "zoe");

    world.directory.delete(&person_dn("ann"));
    world.round().await.unwrap();
    assert_eq!(world.block("ann").await, GONE);
}

#[tokio::test(start_paused = true)]
async fn a_key_stops_when_its_account_expires() {
    let world = World::with_keys(&["ann", "bob"]).await;
    world.directory.set(&person_dn("ann"), "pwdendtime", &["20231115000000Z"]);
    world.directory.set(&person_dn("bob"), "shadowexpire", &["19676"]);

    for expected in [None, Some(LdapBlock::Directory(LdapState::Disabled))] {
        world.wait(HOUR);
        world.round().await.unwrap();
        assert_eq!((world.block("ann").await, world.block("bob").await), (expected, expected));
    }
    assert!(world.service.check("ann").await.unwrap().refusal.unwrap().contains("expired"));
}
