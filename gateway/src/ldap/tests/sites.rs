//! A site of a pair. The fake cluster panics if a standby changes anything that is replicated.

use holdfast_wire::id::ClusterId;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::SiteLink;

use super::*;

fn set_role(world: &World, role: SiteRole) {
    let mut link = SiteLink { role, partner: Some(ClusterId(2)), ..SiteLink::new("other".into(), "key".into(), 0) };
    link.scope.local.insert("own-*".to_owned());
    *world.cluster.site.lock() = Some(link);
}

#[tokio::test(start_paused = true)]
async fn a_standby_admits_people_as_the_primary_knows_them_and_everybody_after_a_failover() {
    let world = World::with_keys(&["ann", "bob"]).await;
    world.hire(&person_dn("new"), "new");
    world.members("readers", &["ann", "new"]);
    world.members("writers", &["ann", "bob"]);
    set_role(&world, SiteRole::Standby);
    let who = world.caller(&world.session("ann").await.unwrap()).await.unwrap();
    assert_eq!(who.policies().0.len(), 1);
    for name in ["bob", "new"] {
        assert_eq!(world.session(name).await.err(), Some(SignInError::Standby), "{name}");
    }

    world.wait(24 * HOUR);
    assert_eq!(world.round().await.unwrap().users, 0);
    assert_eq!(world.block("ann").await, Some(LdapBlock::Stale), "only the primary renews the deadline");
    assert_eq!(world.session("ann").await.err(), Some(SignInError::Standby));

    set_role(&world, SiteRole::Primary);
    assert!(world.caller(&world.session("new").await.unwrap()).await.is_some());
    world.round().await.unwrap();
    assert_eq!(world.policies("bob").await.as_deref(), Some("writers"));
}

#[tokio::test(start_paused = true)]
async fn a_standby_leaves_the_mappings_to_the_primary() {
    let world = World::with_keys(&["ann"]).await;
    set_role(&world, SiteRole::Standby);
    world.directory.rename(&format!("cn=readers,{GROUPS}"), &format!("cn=renamed,{GROUPS}"));
    world.directory.delete(&format!("cn=writers,{GROUPS}"));

    assert_eq!(world.round().await.unwrap().problem(), None);
    assert!(world.session("ann").await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_standby_checks_its_local_users_itself() {
    let world = World::new(&["ann"]);
    let text = world.now().policies["readers"].clone();
    world.change(vec![IdentityChange::Policy("own-read".to_owned(), Some(text))]);
    set_role(&world, SiteRole::Standby);
    world.declare("own-ann", &person_dn("ann"), &["own-read"]);
    world.give_key("own-ann");
    for _ in 0..3 {
        world.round().await.unwrap();
        world.wait(20 * HOUR);
        assert_eq!(world.policies("own-ann").await.as_deref(), Some("own-read"));
    }
    world.directory.delete(&person_dn("ann"));
    world.round().await.unwrap();
    assert_eq!(world.block("own-ann").await, GONE);
}
