//! Changes to the directory's groups, none of which may widen access.

use holdfast_gateway_iam::policy::{AccessQuery, Caller, NoFacts, Policy, PolicySet, evaluate};

use super::*;

const UNIT: &str = "ou=project,ou=groups,dc=org";
const TEMPS: &str = "cn=temps,ou=project,ou=groups,dc=org";
const MOVED: &str = "cn=external,ou=groups,dc=org";
/// Unlike the policies of `readers` and `writers`, it grants `admin:Read`.
const TEMPS_POLICY: &str = r#"{"Statement":[
    {"Effect":"Allow","Action":"admin:Read","Resource":"*"},
    {"Effect":"Deny","Action":"s3:GetObject","Resource":"*"}]}"#;

/// What the group `temps` does for a user who is also in `readers`.
#[derive(Debug, PartialEq, Eq)]
enum Applied {
    Nothing,
    Denial,
    DenialAndGrant,
}

impl World {
    /// Ann and Bob are in `readers`, and Ann also in `temps`. Both have a key, and no round has run.
    async fn with_temps() -> Self {
        Self::add_temps(Self::new(&["ann", "bob"])).await
    }

    /// The same in Active Directory, where `temps` is a security group with the SID `temps`. Nobody's entry lists groups.
    async fn with_temps_in_active_directory() -> Self {
        let world = Self::new(&["ann", "bob"]);
        // The fake compares escaped values, and only these bytes are escaped as those of a GUID are.
        world.directory.set(&person_dn("ann"), "objectguid", &["("]);
        world.directory.set(&person_dn("bob"), "objectguid", &[")"]);

        let world = Self::add_temps(world).await;
        world.directory.set(TEMPS, "objectsid", &["temps"]);
        world.directory.set(TEMPS, "grouptype", &["-2147483646"]);
        world
    }

    async fn add_temps(world: Self) -> Self {
        world.add(UNIT);
        world.add_group(TEMPS, &["ann"]);
        world.change(vec![IdentityChange::Policy("temps".to_owned(), Some(TEMPS_POLICY.to_owned()))]);
        world.map("temps", TEMPS);

        for name in ["ann", "bob"] {
            world.session(name).await.unwrap();
            world.give_key(name);
        }
        assert_eq!(world.applied("ann").await, Applied::DenialAndGrant);
        world
    }

    /// Maps a group that has the policy `temps`.
    fn map(&self, name: &str, at: &str) {
        let group = UserGroup { policies: ["temps".to_owned()].into(), ..UserGroup::default() };
        self.change(ldap::set_group(&self.now(), name, group, Some(&dn(at))));
    }

    async fn applied(&self, name: &str) -> Applied {
        self.keyring.refresh().await;
        let who = self.keyring.identify(&format!("key-{name}"), None).await.unwrap();
        let identity: Vec<(&str, &Policy)> =
            who.policies().0.iter().map(|(name, policy)| (name.as_str(), &**policy)).collect();
        let allows = |action: &str| {
            let query =
                AccessQuery { action, resource: "arn:aws:s3:::a/b", caller: Caller::Anonymous, facts: &NoFacts };
            evaluate(&query, &PolicySet { identity: &identity, ..PolicySet::default() }).is_allowed()
        };

        match (allows("s3:GetObject"), allows("admin:Read")) {
            (true, false) => Applied::Nothing,
            (false, false) => Applied::Denial,
            (false, true) => Applied::DenialAndGrant,
            (true, true) => panic!("{name} has the grant without the denial"),
        }
    }

    /// Runs a round in which all users are confirmed, and returns what it says about groups.
    async fn group_doubts(&self) -> String {
        let report = self.round().await.unwrap();
        assert!(report.unconfirmed.is_empty(), "{report:?}");
        assert_eq!(self.service.status().is_synchronized, report.unconfirmed_groups.is_empty());
        Vec::from_iter(report.unconfirmed_groups.iter().map(|(name, why)| format!("{name}: {why}"))).join("\n")
    }
}

#[tokio::test(start_paused = true)]
async fn a_renamed_group_is_followed_and_its_successor_inherits_nothing() {
    let world = World::with_temps().await;
    world.directory.rename(TEMPS, MOVED);
    world.add_group(TEMPS, &["bob"]);
    world.session("bob").await.unwrap();
    assert_eq!(world.group_doubts().await, "");
    assert_eq!((world.applied("ann").await, world.applied("bob").await), (Applied::DenialAndGrant, Applied::Nothing));

    // Provisioning repeats the old DN.
    world.map("temps", TEMPS);
    world.set_members(MOVED, &["bob"]);
    assert_eq!(world.group_doubts().await, "");
    assert_eq!((world.applied("ann").await, world.applied("bob").await), (Applied::Nothing, Applied::DenialAndGrant));
}

#[tokio::test(start_paused = true)]
async fn a_lost_group_keeps_its_denials_and_grants_nothing() {
    let losses: [fn(&World); 5] = [
        |world| world.directory.delete(TEMPS),
        |world| world.directory.rename(TEMPS, "cn=temps,dc=org"),
        |world| world.directory.0.lock().hidden = Some(UNIT),
        |world| {
            world.directory.0.lock().omits_subordinates = true;
            world.directory.0.lock().hidden = Some(TEMPS);
        },
        |world| {
            world.directory.set(TEMPS, "member", &[]);
            world.directory.set(TEMPS, "memberuid", &["ann"]);
        },
    ];
    for (number, lose) in losses.into_iter().enumerate() {
        let world = World::with_temps().await;
        lose(&world);
        world.session("ann").await.unwrap();
        assert_ne!(world.applied("ann").await, Applied::Nothing, "{number}");

        assert!(world.group_doubts().await.starts_with("temps: "), "{number}");
        world.service.synchronize(true).await.unwrap();
        world.session("ann").await.unwrap();
        assert_eq!(world.applied("ann").await, Applied::Denial, "{number}");
        assert_eq!(world.applied("bob").await, Applied::Nothing, "{number}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_group_does_not_hold_up_its_members_other_groups_and_may_return() {
    let world = World::with_temps().await;
    world.directory.0.lock().hidden = Some(UNIT);
    world.members("readers", &["bob"]);
    world.members("writers", &["ann"]);
    assert!(world.group_doubts().await.contains("does not exist"));
    assert_eq!(world.policies("ann").await.as_deref(), Some("temps writers"));
    assert_eq!(world.service.check("ann").await.unwrap().policies, ["writers", "temps (only its denials)"]);

    let before = world.now();
    world.group_doubts().await;
    assert_eq!(before.changes_to(&world.now()), []);

    world.members("writers", &[]);
    world.group_doubts().await;
    assert_eq!(world.block("ann").await, Some(LdapBlock::NoPolicy));

    world.directory.0.lock().hidden = None;
    assert_eq!(world.group_doubts().await, "");
    assert_eq!(world.applied("ann").await, Applied::DenialAndGrant);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_cannot_be_checked_grants_until_it_is_stale() {
    let faults: [fn(&mut fake::DirectoryState); 2] =
        [|state| state.hidden = Some(",ou=groups,dc=org"), |state| state.unsearchable = Some("member")];
    for (number, fault) in faults.into_iter().enumerate() {
        let world = World::with_temps().await;
        world.round().await.unwrap();
        fault(&mut world.directory.0.lock());
        for _ in 0..2 {
            world.wait(11 * HOUR);
            assert!(world.group_doubts().await.contains("temps: "), "{number}");
            assert_eq!(world.policies("ann").await.as_deref(), Some("readers temps"), "{number}");
            assert_eq!(world.applied("ann").await, Applied::DenialAndGrant, "{number}");
        }

        world.wait(2 * HOUR);
        world.change(vec![user("ann", true, &["writers"])]);
        world.round().await.unwrap();
        assert_eq!(world.applied("ann").await, Applied::Denial, "{number}");
        assert_eq!(world.block("bob").await, Some(LdapBlock::NoPolicy), "{number}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_looks_empty_in_active_directory_is_left_only_if_the_persons_entry_agrees() {
    let security = "-2147483646";
    let distribution = "2";
    let cases: [(&str, &[&str], &[&str], bool); 8] = [
        (security, &["domain users", "temps"], &[], false),
        (security, &["domain users", "temps"], &[MOVED], false),
        (security, &[], &[TEMPS], false),
        (security, &[], &[], false),
        (distribution, &["domain users"], &[], false),
        (security, &["domain users"], &[], true),
        (security, &[], &[MOVED], true),
        (distribution, &["domain users"], &[MOVED], true),
    ];
    for (number, (group_type, token, member_of, has_left)) in cases.into_iter().enumerate() {
        let world = World::with_temps_in_active_directory().await;
        world.directory.set(TEMPS, "grouptype", &[group_type]);
        world.directory.set(&person_dn("ann"), "tokengroups", token);
        world.directory.set(&person_dn("ann"), "memberof", member_of);
        world.set_members(TEMPS, &[]);

        world.session("ann").await.unwrap();
        assert_eq!(world.group_doubts().await.is_empty(), has_left, "{number}");
        assert_eq!(world.applied("ann").await == Applied::Nothing, has_left, "{number}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_looks_empty_in_active_directory_keeps_out_only_its_hidden_members() {
    let world = World::with_temps_in_active_directory().await;
    world.set_members(TEMPS, &[]);
    world.hire(&person_dn("cai"), "cai");
    world.directory.set(&person_dn("cai"), "objectguid", &["*"]);
    world.members("readers", &["ann", "bob", "cai"]);

    world.directory.set(&person_dn("cai"), "tokengroups", &["domain users", "temps"]);
    assert_eq!(world.session("cai").await.err(), Some(SignInError::Denied));

    world.directory.set(&person_dn("cai"), "tokengroups", &["domain users"]);
    world.session("cai").await.unwrap();

    // Grants alone end without the person's entry.
    world.members("readers", &[]);
    world.round().await.unwrap();
    assert_eq!(world.block("bob").await, Some(LdapBlock::NoPolicy));
}

#[tokio::test(start_paused = true)]
async fn a_new_mapping_keeps_the_denials_until_a_round_has_found_the_members() {
    let world = World::with_temps().await;
    world.map("temps", MOVED);
    assert_eq!(world.applied("ann").await, Applied::Denial);
    assert!(world.group_doubts().await.contains("does not exist"));
    assert_eq!(world.applied("ann").await, Applied::Denial);

    world.add_group(MOVED, &["bob"]);
    assert_eq!(world.group_doubts().await, "");
    assert_eq!((world.applied("ann").await, world.applied("bob").await), (Applied::Nothing, Applied::DenialAndGrant));
}

#[tokio::test(start_paused = true)]
async fn the_members_of_a_recreated_group_get_only_its_denials() {
    for signs_in in [false, true] {
        let world = World::with_temps().await;
        world.add_group(TEMPS, &["bob"]);
        if signs_in {
            world.session("bob").await.unwrap();
            assert_eq!(world.applied("bob").await, Applied::Denial, "before any round");
        }

        for _ in 0..2 {
            assert!(world.group_doubts().await.contains("has another ID"));
            assert_eq!((world.applied("ann").await, world.applied("bob").await), (Applied::Denial, Applied::Denial));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_user_gets_the_denials_of_a_lost_group_without_members_until_it_returns() {
    let world = World::with_temps().await;
    world.set_members(TEMPS, &[]);
    world.group_doubts().await;
    world.directory.rename(TEMPS, "cn=temps,dc=org");
    world.group_doubts().await;

    world.hire(&person_dn("cai"), "cai");
    world.members("readers", &["ann", "bob", "cai"]);
    world.add_group(TEMPS, &["cai"]);
    world.session("cai").await.unwrap();
    world.give_key("cai");
    assert_eq!(world.applied("cai").await, Applied::Denial);

    world.directory.rename("cn=temps,dc=org", MOVED);
    assert_eq!(world.group_doubts().await, "");
    assert_eq!(world.applied("cai").await, Applied::Nothing);
}

#[tokio::test(start_paused = true)]
async fn nobody_new_signs_in_while_a_group_with_denials_is_in_doubt() {
    // Hiding the unit loses the group, and hiding only the group leaves it unconfirmed.
    for (hidden, has_round) in [(UNIT, false), (UNIT, true), (TEMPS, false)] {
        let world = World::with_temps().await;
        world.hire(&person_dn("cai"), "cai");
        world.members("readers", &["ann", "bob", "cai"]);
        world.set_members(TEMPS, &["ann", "cai"]);
        world.directory.0.lock().hidden = Some(hidden);
        if has_round {
            world.group_doubts().await;
        }

        assert_eq!(world.session("cai").await.err(), Some(SignInError::Denied), "{hidden}");
        assert!(world.service.check("cai").await.unwrap().refusal.unwrap().contains("\"temps\" has denials"));
        world.session("bob").await.unwrap();
        assert_eq!(world.applied("bob").await, Applied::Nothing);

        world.directory.0.lock().hidden = None;
        world.session("cai").await.unwrap();
        world.give_key("cai");
        assert_eq!(world.group_doubts().await, "");
        assert_eq!(world.applied("cai").await, Applied::DenialAndGrant);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_group_without_denials_keeps_nobody_out() {
    let world = World::with_keys(&["ann"]).await;
    world.round().await.unwrap();
    world.directory.delete(&format!("cn=writers,{GROUPS}"));
    world.hire(&person_dn("cai"), "cai");
    world.members("readers", &["ann", "cai"]);
    world.session("cai").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_recreated_group_counts_once_an_operator_has_accepted_it() {
    let world = World::with_temps().await;
    world.add_group(TEMPS, &["bob"]);
    assert!(world.group_doubts().await.contains("has another ID"));

    world.change(ldap::release_lost_entry(&world.now(), "temps", &dn(TEMPS)));
    assert_eq!(world.group_doubts().await, "");
    assert_eq!((world.applied("ann").await, world.applied("bob").await), (Applied::Nothing, Applied::DenialAndGrant));
}

#[tokio::test(start_paused = true)]
async fn a_mapping_that_matches_nothing_is_reported() {
    let world = World::with_temps().await;
    world.add_group("cn=outside,dc=org", &["bob"]);
    for (at, why) in [
        ("cn=misspelled,ou=groups,dc=org", "does not exist"),
        ("cn=outside,dc=org", "is outside ldap-group-base"),
        (UNIT, "ldap-group-filter cannot match"),
    ] {
        world.map("wrong", at);
        let doubts = world.group_doubts().await;
        assert!(doubts.starts_with("wrong: ") && doubts.contains(why), "{doubts}");
        assert!(ldap::round(&world.now()).unwrap().error.unwrap().contains(why));
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_id_is_unreadable_is_known_by_its_dn() {
    let world = World::new(&["ann"]);
    world.directory.set(&format!("cn=readers,{GROUPS}"), "entryuuid", &[]);
    world.session("ann").await.unwrap();
    world.give_key("ann");
    assert_eq!(world.group_doubts().await, "");
    assert_eq!(world.block("ann").await, None);

    world.members("readers", &[]);
    assert_eq!(world.group_doubts().await, "");
    assert_eq!(world.block("ann").await, Some(LdapBlock::NoPolicy));
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_most_users_only_group_needs_force() {
    let world = World::with_keys(&["ann", "bob", "cai"]).await;
    world.directory.delete(&format!("cn=readers,{GROUPS}"));
    assert!(matches!(world.round().await, Err(RoundError::TooMany { suspects: 3, .. })));
    assert_eq!(world.block("ann").await, None);

    world.service.synchronize(true).await.unwrap();
    assert_eq!(world.block("ann").await, Some(LdapBlock::NoPolicy));
}

#[tokio::test(start_paused = true)]
async fn a_sign_in_does_not_prolong_the_grants_of_a_lost_group() {
    let world = World::with_keys(&["ann", "bob", "cai"]).await;
    world.change(vec![user("ann", true, &["writers"])]);
    world.directory.delete(&format!("cn=readers,{GROUPS}"));
    for is_admitted in [true, false] {
        world.wait(13 * HOUR);
        assert!(matches!(world.round().await, Err(RoundError::TooMany { .. })));
        assert_eq!(world.session("ann").await.is_ok(), is_admitted);
    }
    assert_eq!(world.block("ann").await, Some(LdapBlock::Stale));

    world.service.synchronize(true).await.unwrap();
    assert_eq!(world.policies("ann").await.as_deref(), Some("writers"));
}
