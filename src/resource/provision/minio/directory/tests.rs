use serde_json::json;

use super::*;
use crate::resource::provision::minio::tests::{moved, statement};

fn key(dn: &str, typed: &str) -> Value {
    json!({ "parent": dn, "secretKey": "12345678", "claims": { "ldapUser": dn, "ldapUsername": typed } })
}

fn allowing(resource: &str) -> Value {
    json!({ "Statement": [statement("Allow", &["s3:GetObject"], resource)] })
}

/// The name, DN and switch of each user.
fn users(moved: &ConvertedExport) -> Vec<(&str, &str, bool)> {
    let users = moved.provision.users.iter();
    users.map(|user| (&*user.name, user.ldap.as_deref().unwrap_or_default(), user.enabled.unwrap())).collect()
}

#[test]
fn a_key_follows_its_entry_and_not_a_name() {
    let moved = moved(&json!({
        "users": { "ann": { "secretKey": "12345678" } },
        "svcaccts": {
            "KEY1": key("uid=ann,ou=a", "ANN"),
            "KEY2": key("uid=ann,ou=b", "ann"),
            "KEY3": key("UID=Ann, OU=A", "ann"),
            "KEY4": key("cn=Bob Lee,ou=a", "blee"),
            "KEY5": { "parent": "uid=cyd,ou=a", "secretKey": "12345678" },
            "KEY6": { "parent": "uid=dee,ou=a", "secretKey": "12345678", "claims": { "ldapUser": "uid=ann,ou=a" } },
        },
    }));
    let dn_of = |name: &str| users(&moved).into_iter().find(|user| user.0 == name).unwrap().1;
    let owners: Vec<_> =
        moved.provision.keys.iter().map(|key| (&*key.access_key, &*key.user, dn_of(&key.user))).collect();
    let expected = [
        ("ann", "ann", ""),
        ("KEY1", "ann-2", "uid=ann,ou=a"),
        ("KEY2", "ann-3", "uid=ann,ou=b"),
        ("KEY3", "ann-2", "uid=ann,ou=a"),
        ("KEY4", "blee", "cn=Bob Lee,ou=a"),
    ];
    assert_eq!(owners, expected);
    assert_eq!(moved.problems.len(), 2, "neither becomes a key of the root user: {:?}", moved.problems);
}

#[test]
fn a_guessed_name_opens_no_home_folder() {
    let moved = moved(&json!({
        "users": {},
        "policies": { "home": allowing("home/${ldap:username}/*") },
        "stsuser_mappings": {
            "cn=bob,ou=a": { "policy": "home" },
            "uid=bob,ou=a": { "policy": "home" },
            "a-user-of-openid": { "policy": "home" },
        },
    }));
    assert_eq!(users(&moved), [("bob-2", "cn=bob,ou=a", false), ("bob", "uid=bob,ou=a", true)]);
    assert!(moved.provision.policies[0].document.as_ref().unwrap().to_string().contains("home/${aws:username}/*"));
}

#[test]
fn groups_keep_their_policies_or_deny_everything() {
    let mut both = allowing("public/*");
    both["Statement"][0]["Resource"] = json!(["arn:aws:s3:::public/*", "arn:aws:s3:::home/${ldap:username}/*"]);
    let moved = moved(&json!({
        "users": {},
        "groups": { "staff": {} },
        "policies": { "both": both, "read": allowing("*"), "by-dn": allowing("home/${ldap:user}/*") },
        "group_mappings": {
            "staff": { "policy": "both,read" },
            "cn=staff,ou=a": { "policy": "both,read" },
            "cn=guests,ou=a": { "policy": "by-dn" },
            "cn=twice,ou=a": { "policy": "read" },
            "CN=twice,OU=a": { "policy": "read,both" },
        },
    }));
    let listed = |group: &GroupEntry| group.policies.iter().flatten().cloned().collect::<Vec<_>>().join(",");
    let groups = moved.provision.groups.iter().map(|group| format!("{}: {}", group.name, listed(group)));
    let expected = [
        "staff: both,read",
        "guests: minio-no-owner-access,minio-untranslated",
        "staff-2: both-ldap,minio-no-owner-access,read",
        "twice: both-ldap,minio-no-owner-access,minio-untranslated,read",
    ];
    assert_eq!(groups.collect::<Vec<_>>(), expected);
    assert_eq!(moved.provision.groups[2].ldap.as_deref(), Some("cn=staff,ou=a"));
    assert_eq!(moved.problems.len(), 2, "{:?}", moved.problems);
}
