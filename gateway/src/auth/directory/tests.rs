use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::identity::{AccessKey, IdentityChange, RecordName, Role, User, UserGroup};
use holdfast_wire::seam::OsRandom;
use proptest::prelude::{ProptestConfig, prop, proptest};

use super::*;

const NAMES: [&str; 3] = ["ann", "bob", "eve"];
const TRUST: &str = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"sts:AssumeRole"}}"#;
const DOCUMENTS: [&str; 3] = [
    r#"{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#,
    r#"{"Statement":{"Effect":"Deny","Action":"s3:GetObject","Resource":"*"}}"#,
    "unreadable",
];

fn seal() -> Seal {
    Seal::new(&ClusterSecret::new("secret"), KEYS)
}

fn directory(identities: &Identities) -> IdentityDirectory {
    IdentityDirectory::new(identities, &seal(), &RootKey::new("AKROOT", SigningSecret::new("root-secret")).unwrap())
}

/// Every kind of entity has the same three names. The value 3 removes it.
fn changes(now: &Identities, (kind, name, value): (u8, usize, usize)) -> Vec<IdentityChange> {
    let (name, other) = (NAMES[name].to_owned(), NAMES.get(value).map(|name| name.to_string()));
    let document = DOCUMENTS.get(value).map(|text| text.to_string());
    let known = |name: &String| now.policies.contains_key(name).then(|| name.clone()).into_iter().collect();
    vec![match kind {
        0 => IdentityChange::User(name, other.map(|it| User { enabled: value != 1, policies: known(&it) })),
        1 => {
            let members = now.users.keys().skip(value).cloned().collect();
            IdentityChange::Group(name, other.map(|it| UserGroup { members, policies: known(&it) }))
        }
        2 => IdentityChange::Role(
            name,
            other.map(|it| Role { trust: TRUST.into(), policies: known(&it), session_max_s: 1 }),
        ),
        3 => IdentityChange::Policy(name, document),
        4 => IdentityChange::Policy(records::key_policy_name(&name), document),
        5 => return records::mark_removed(now, &name),
        _ => {
            let sealed = seal().seal(&OsRandom, &records::context_of(now, &name), format!("{value}").as_bytes());
            let key = other.map(|user| AccessKey { user, sealed, enabled: kind == 6, expires_ms: None, created_ms: 0 });
            IdentityChange::Key(name, key)
        }
    }]
}

/// Everything that a request can learn from a directory.
fn contents(directory: &IdentityDirectory) -> String {
    let describe = |name: &str| {
        let key =
            directory.key(name).map(|key| (key.secret.expose().to_owned(), key.enabled, key.mark, key.who.clone()));
        let role = directory.role(name).map(|role| (role.policies.clone(), role.id.clone(), role.removed_at));
        format!("{key:?} {role:?} {:?}\n", directory.user(name).map(|user| (user.enabled, user.removed_at)))
    };
    NAMES.map(describe).concat()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn an_updated_directory_equals_one_that_is_built_from_nothing(
        rounds in prop::collection::vec(prop::collection::vec((0..8u8, 0..3usize, 0..4usize), 1..4), 1..50),
    ) {
        let (mut now, mut versions) = (Identities::default(), Vec::new());
        let mut updated = directory(&now);
        for round in rounds {
            for step in round {
                if let Ok(next) = now.change(changes(&now, step)) {
                    now = Identities { version: now.version + 1, ..next };
                }
            }
            updated = updated.updated(&now);
            assert_eq!(contents(&updated), contents(&directory(&now)));
            versions.push(now.clone());
        }
        let rolled_back = &versions[versions.len() / 2];
        assert_eq!(contents(&updated.updated(rolled_back)), contents(&directory(rolled_back)));
    }
}

#[test]
fn a_new_version_parses_only_changed_policies_and_resolves_only_the_keys_in_use() {
    let mut now = Identities::default();
    for step in [(3, 0, 0), (0, 0, 0), (6, 0, 0), (6, 1, 0)] {
        now = now.change(changes(&now, step)).unwrap();
    }
    let policy = |directory: &IdentityDirectory| directory.key("ann").unwrap().who.policies().0[0].1.clone();
    let first = directory(&now);
    let second = first.updated(&now.change(changes(&now, (3, 1, 1))).unwrap());
    assert!(Arc::ptr_eq(&policy(&first), &policy(&second)));
    assert!(second.key("unknown").is_none());
    assert_eq!(Vec::from_iter(second.keys.read().keys()), ["ann"]);
    let third = second.updated(&now.change(changes(&now, (3, 0, 1))).unwrap());
    assert!(!Arc::ptr_eq(&policy(&second), &policy(&third)));
}

#[test]
fn an_unreadable_record_ends_the_keys_and_sessions_of_its_subject_only() {
    let mut now = Identities { version: 5, ..Identities::default() };
    for step in [(3, 0, 0), (0, 0, 0), (0, 1, 0), (2, 1, 0), (6, 0, 0), (6, 1, 1)] {
        now = now.change(changes(&now, step)).unwrap();
    }
    // Whether the keys of ann and bob work, and a session in which ann has assumed the role bob.
    let access = |now: &Identities| {
        let directory = directory(now);
        let session = Provenance { user: Some("ann".into()), ..directory.provenance(0, None) };
        let [ann, bob] = ["ann", "bob"].map(|id| directory.key(id).is_some_and(|key| key.works(0)));
        [ann, bob, directory.role_of_session("bob", &session, 0).is_some()]
    };
    assert_eq!(access(&now), [true; 3]);

    for (record, expected) in [
        (RecordName::Removed("ann"), [false, true, false]),
        (RecordName::Ended("ann"), [false, true, false]),
        (RecordName::LdapUser("ann"), [false, true, false]),
        (RecordName::Removed("role/bob"), [true, true, false]),
        (RecordName::Ended("role/bob"), [true, true, false]),
        (RecordName::KeyPolicy("ann"), [false, true, true]),
    ] {
        let damaged = now.change(vec![record.set(Some("unreadable".to_owned()))]).unwrap();
        assert_eq!(access(&damaged), expected, "{record}");
    }
}
