use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

fn user(policies: &[&str]) -> User {
    User { enabled: true, policies: policies.iter().map(|name| name.to_string()).collect() }
}

fn key(user: &str) -> AccessKey {
    AccessKey { user: user.into(), sealed: vec![1], enabled: true, expires_ms: None, created_ms: 0 }
}

#[test]
fn changes_hold_together_or_not_at_all() {
    let none = Identities::default();
    let group = UserGroup { members: ["ann".to_owned()].into(), policies: BTreeSet::new() };
    let made = none
        .change(vec![
            IdentityChange::User("ann".into(), Some(user(&["read"]))),
            IdentityChange::Key("AK".into(), Some(key("ann"))),
            IdentityChange::Group("team".into(), Some(group)),
            IdentityChange::Policy("read".into(), Some("{}".into())),
        ])
        .unwrap();
    let removed = |change| made.change(vec![change]).unwrap_err();
    let error = removed(IdentityChange::Policy("read".into(), None));
    assert_eq!(error.to_string(), r#"user "ann" refers to policy "read", which would not exist"#);
    let error = removed(IdentityChange::Key("BK".into(), None));
    assert_eq!(error, IdentityRefusal::NoSuch { kind: EntityKind::Key, name: "BK".into() });
    assert!(matches!(removed(IdentityChange::Key("BK".into(), Some(key("bob")))), IdentityRefusal::Dangling { .. }));
    let gone = made.change(vec![IdentityChange::User("ann".into(), None)]).unwrap();
    assert!(gone.keys.is_empty() && gone.groups["team"].members.is_empty());
    gone.change(vec![IdentityChange::Policy("read".into(), None)]).unwrap();
}

/// The identities as the releases with formats 1 to 3 encode and change them.
#[derive(Clone, Default, Serialize)]
struct ReleasedIdentities {
    version: u64,
    users: BTreeMap<String, User>,
    /// The members and the policies.
    groups: BTreeMap<String, (BTreeSet<String>, BTreeSet<String>)>,
    roles: BTreeMap<String, Role>,
    policies: BTreeMap<String, String>,
    keys: BTreeMap<String, AccessKey>,
}

impl ReleasedIdentities {
    fn change(&self, changes: Vec<IdentityChange>) -> Result<Self, IdentityRefusal> {
        fn put<T>(map: &mut BTreeMap<String, T>, name: String, value: Option<T>) -> bool {
            match value {
                Some(value) => drop(map.insert(name, value)),
                None => return map.remove(&name).is_some(),
            }
            true
        }
        let mut next = self.clone();
        for change in changes {
            let missing = IdentityRefusal::NoSuch { kind: change.entity().0, name: change.entity().1.to_owned() };
            let is_done = match change {
                IdentityChange::User(name, user) => {
                    if user.is_none() {
                        next.keys.retain(|_, key| key.user != name);
                        next.groups.values_mut().for_each(|group| group.0.retain(|member| *member != name));
                    }
                    put(&mut next.users, name, user)
                }
                IdentityChange::Group(name, group) => {
                    put(&mut next.groups, name, group.map(|it| (it.members.iter().cloned().collect(), it.policies)))
                }
                IdentityChange::Role(name, role) => put(&mut next.roles, name, role),
                IdentityChange::Policy(name, policy) => put(&mut next.policies, name, policy),
                IdentityChange::Key(name, key) => put(&mut next.keys, name, key),
            };
            if !is_done {
                return Err(missing);
            }
        }
        next.decoded().check().map(|()| next)
    }

    fn decoded(&self) -> Identities {
        postcard::from_bytes(&postcard::to_vec(self).unwrap()).unwrap()
    }
}

/// Few names, so that most changes meet earlier ones.
fn any_change() -> impl Strategy<Value = IdentityChange> {
    let name = || (0..3u8).prop_map(|number| number.to_string());
    let names = move || prop::collection::btree_set(name(), 0..3);
    (0..5u8, name(), prop::bool::weighted(0.75), name(), names(), names()).prop_map(
        |(kind, name, is_set, text, members, policies)| match kind {
            0 => IdentityChange::User(name, is_set.then_some(User { enabled: text == "0", policies })),
            1 => IdentityChange::Group(name, is_set.then(|| UserGroup { members: members.into(), policies })),
            2 => IdentityChange::Role(name, is_set.then_some(Role { trust: text, policies, session_max_s: 1 })),
            3 => IdentityChange::Policy(name, is_set.then_some(text)),
            _ => IdentityChange::Key(name, is_set.then(|| key(&text))),
        },
    )
}

fn assert_indexes_match_a_scan(now: &Identities) {
    for name in ["0", "1", "2"] {
        assert!(now.keys_of(name).eq(now.keys.iter().filter(|(_, key)| key.user == name)));
        assert!(now.groups_of(name).eq(now.groups.iter().filter(|(_, group)| group.members.contains(name))));
        let attached = now.references().filter(|it| it.2 == EntityKind::Policy && it.3 == name);
        assert!(now.holders_of(name).eq(attached.map(|it| (it.0, it.1))));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn every_batch_has_the_outcome_and_the_bytes_of_older_releases_and_reaches_every_copy(
        batches in prop::collection::vec(prop::collection::vec(any_change(), 1..4), 0..120),
    ) {
        let (mut now, mut released, mut copies) = (Identities::default(), ReleasedIdentities::default(), Vec::new());
        for batch in batches {
            assert_eq!(now.expand(now.shorten(batch.clone())), batch);
            let (next, expected) = (now.change(batch.clone()), released.change(batch));
            assert_eq!(next.as_ref().err(), expected.as_ref().err());
            let (Ok(next), Ok(expected)) = (next, expected) else { continue };
            assert_eq!(next.stamp() == now.stamp(), next == now);
            copies.push(released.decoded());
            (now, released) = (next, expected);
            assert_eq!(postcard::to_vec(&now).unwrap(), postcard::to_vec(&released).unwrap());
            assert_eq!(now.stamp(), released.decoded().stamp());
            assert_indexes_match_a_scan(&now);
        }
        for copy in copies {
            let updated = copy.updated(now.update_from(Some(&copy))).unwrap();
            assert_eq!(updated, now);
            assert_indexes_match_a_scan(&updated);
        }
    }
}

#[test]
fn an_update_for_another_copy_of_the_same_version_is_not_applied() {
    let with = |names: &[&str]| Identities {
        version: 7,
        users: names.iter().map(|name| (name.to_string(), user(&[]))).collect(),
        ..Identities::default()
    };
    let update = Identities { version: 8, ..with(&["ann", "bob"]) }.update_from(Some(&with(&["ann"])));
    assert_eq!(with(&["ann"]).updated(update.clone()).map(|now| now.users.len()), Some(2));
    assert_eq!(with(&["ann", "revoked"]).updated(update), None);
}
