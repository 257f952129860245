//! Exports convert to provision files.

use super::*;

fn export(name: &str) -> Result<Option<Vec<u8>>, String> {
    let text = match name {
        "users.json" => {
            r#"{"app1": {"secretKey": "foobar123", "status": "enabled"}, "app-2": {"secretKey": "12345678",
                    "status": "disabled"},
                "a/b": {"secretKey": "12345678"}}"#
        }
        "groups.json" => {
            r#"{"devs": {"version": 1, "status": "enabled", "members": ["app1", "gone"],
                    "updatedAt": "2024-04-23T21:34:43Z"},
                "none": {"status": "disabled", "members": null}}"#
        }
        "policies.json" => {
            r#"{"readwrite": {"Version": "2012-10-17", "Statement": [
                    {"Effect": "Allow", "Action": ["admin:ServerInfo", "kms:*"]},
                    {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]}]},
                "unused": {"Version": "2012-10-17", "Statement": []},
                "diagnostics": {"Version": "2012-10-17", "Statement": [{"Effect": "Allow",
                    "Action": ["admin:Profiling"]}]}}"#
        }
        "svcaccts.json" => {
            r#"{"KEY1": {"parent": "app1", "accessKey": "KEY1", "secretKey": "secret-of-key1", "groups": null,
                    "status": "on",
                    "claims": {"accessKey": "KEY1", "parent": "app1", "sa-policy": "inherited-policy"},
                    "sessionPolicy": null,
                    "expiration": "1970-01-01T00:00:00Z"},
                "KEY2": {"parent": "app1", "secretKey": "secret-of-key2", "status": "on",
                    "sessionPolicy": {"Version": "2012-10-17"}},
                "KEY3": {"parent": "minioadmin", "secretKey": "secret-of-key3", "status": "off",
                    "expiration": "2030-01-01T00:00:00Z"},
                "KEY4": {"parent": "uid=x,dc=io", "secretKey": "secret-of-key4", "claims": {"ldapUser": "x"}}}"#
        }
        "user_mappings.json" => r#"{"app1": {"version": 0, "policy": "readwrite,diagnostics", "updatedAt": "x"}}"#,
        "group_mappings.json" => r#"{"devs": {"version": 0, "policy": "readwrite"}}"#,
        _ => return Ok(None),
    };
    Ok(Some(text.as_bytes().to_vec()))
}

#[test]
fn users_keep_their_keys_groups_and_rights() {
    let moved = Export::read(export).unwrap().with_root_user(Some("minioadmin".to_owned())).convert("secrets");
    let Provision { users, groups, keys, policies, .. } = &moved.provision;
    let names = |policies: &Option<BTreeSet<String>>| policies.iter().flatten().cloned().collect::<Vec<_>>().join(",");
    let users: Vec<_> = users.iter().map(|user| (&*user.name, user.enabled, names(&user.policies))).collect();
    let of = |name, enabled, policies: &str| (name, Some(enabled), policies.to_owned());
    assert_eq!(users, [of("app-2", false, ""), of("app1", true, "readwrite"), of(ROOT, true, ROOT)]);
    assert_eq!((names(&groups[0].members), names(&groups[0].policies)), ("app1".to_owned(), "readwrite".to_owned()));
    let keys: Vec<_> =
        keys.iter().map(|key| (&*key.user, &*key.access_key, key.enabled, key.expires.as_deref())).collect();
    let expected = [
        ("app-2", "app-2", None, None),
        ("app1", "app1", None, None),
        ("app1", "KEY1", None, None),
        ("app1", "KEY2", None, None),
        (ROOT, "KEY3", Some(false), Some("2030-01-01T00:00:00Z")),
    ];
    assert_eq!(keys, expected);
    assert_eq!(moved.secrets[2], (PathBuf::from("secrets/KEY1"), "secret-of-key1".to_owned()));
    assert!(policies[0].document.as_ref().unwrap().as_str().unwrap().contains("s3:*"));
    assert_eq!(moved.provision.keys[3].policy, Some(whole_policy("Deny").into()), "an empty policy allows nothing");
    let (notes, problems) = (moved.notes.join("\n"), moved.problems.join("\n"));
    for note in ["\"readwrite\" omits admin:ServerInfo, kms:*", "\"diagnostics\" is left out"] {
        assert!(notes.contains(note), "{note} is not in:\n{notes}");
    }
    for problem in ["\"a/b\" is left out", "\"KEY4\" of \"uid=x,dc=io\" is left out"] {
        assert!(problems.contains(problem), "{problem} is not in:\n{problems}");
    }
}

pub(super) fn moved(files: &Value) -> ConvertedExport {
    let read = |name: &str| Ok(files.get(name.trim_end_matches(".json")).map(|file| file.to_string().into_bytes()));
    Export::read(read).unwrap().convert("secrets")
}

pub(super) fn statement(effect: &str, actions: &[&str], resource: &str) -> Value {
    json!({ "Effect": effect, "Action": actions, "Resource": [format!("arn:aws:s3:::{resource}")] })
}

#[test]
fn whoever_has_a_policy_that_cannot_be_translated_arrives_disabled() {
    let mut guard = statement("Deny", &["s3:*"], "secret/*");
    guard["Condition"] = json!({ "StringEquals": { "aws:groups": ["guests"] } });
    let (guard, user) = (json!({ "Statement": [guard] }), json!({ "secretKey": "12345678" }));
    let moved = moved(&json!({
        "users": { "ann": user, "bob": user, "cyd": user, "dee": user },
        "policies": { "guard": guard },
        "groups": { "Domain Guests": { "members": ["bob"] } },
        "user_mappings": { "ann": { "policy": "guard" }, "cyd": { "policy": "missing" } },
        "group_mappings": { "Domain Guests": { "policy": "guard" } },
        "svcaccts": { "KEY": { "parent": "dee", "secretKey": "12345678", "sessionPolicy": guard } },
    }));
    let enabled: Vec<_> = moved.provision.users.iter().map(|user| user.enabled.unwrap()).collect();
    assert_eq!(enabled, [false, false, false, true]);
    assert_eq!(moved.provision.keys[4].enabled, Some(false));
    assert_eq!(moved.problems.len(), 4, "{:#?}", moved.problems);
    assert!(moved.problems[0].contains("\"ann\" is disabled") && moved.problems[0].contains("aws:groups"));
}

#[test]
fn secrets_arrive_as_they_are() {
    for secret in ["correct horse battery", "\"quoted-secret\"", " padded secret ", "API_KEY=abcdefgh", "'a'='bcdefgh'"]
    {
        let moved = moved(&json!({ "users": { "svc:ci": { "secretKey": secret } } }));
        let (file, text) = &moved.secrets[0];
        assert_eq!(
            (file.to_str(), secret::meant(text, &["secret_key".to_owned()])),
            (Some("secrets/svc%3Aci"), secret)
        );
    }
}

#[test]
fn the_file_that_is_written_is_the_one_that_is_read() {
    let moved = Export::read(export).unwrap().with_root_user(Some("minioadmin".to_owned())).convert("secrets");
    let text = toml::to_string_pretty(&moved.provision).unwrap();
    let read = |path: &std::path::Path| {
        let secret = moved.secrets.iter().find(|(file, _)| path == std::path::Path::new("/p").join(file));
        Ok(match secret {
            Some((_, secret)) => Some(secret.clone().into_bytes()),
            None => Some(text.clone().into_bytes()),
        })
    };
    let again = Provision::load(std::path::Path::new("/p/provision.toml"), &read).unwrap();
    assert_eq!(again.users, moved.provision.users);
    assert_eq!(again.policies, moved.provision.policies);
    assert_eq!(again.keys[0].secret_key.as_deref(), Some("12345678"));
}

#[test]
fn an_unknown_status_is_rejected() {
    let users = br#"{"ann": {"secretKey": "12345678", "status": "Disabled"}}"#;
    let refused = Export::read(|name| Ok((name == "users.json").then(|| users.to_vec()))).unwrap_err();
    assert!(refused.contains("`Disabled`") && refused.contains("`disabled`"), "{refused}");
}

#[test]
fn a_folder_without_users_is_not_an_export() {
    assert!(Export::read(|_| Ok(None)).unwrap_err().contains("users.json"));
    let broken = Export::read(|_| Ok(Some(b"[]".to_vec()))).unwrap_err();
    assert!(broken.starts_with("users.json: "), "{broken}");
}

#[test]
fn a_member_of_a_disabled_group_arrives_disabled() {
    let user = json!({ "secretKey": "12345678" });
    let groups = json!({ "closed": { "members": ["ann"], "status": "disabled" } });
    let moved = moved(&json!({ "users": { "ann": user, "bob": user }, "groups": groups }));
    assert_eq!(moved.provision.users.iter().map(|user| user.enabled).collect::<Vec<_>>(), [Some(false), Some(true)]);
    assert!(moved.problems.is_empty() && moved.notes[0].contains("closed"), "{moved:?}");
}

#[test]
fn a_key_of_an_unknown_user_is_left_out_and_named() {
    for root_user in [None, Some("another".to_owned())] {
        let moved = Export::read(export).unwrap().with_root_user(root_user).convert("secrets");

        assert!(moved.provision.keys.iter().all(|key| key.access_key != "KEY3"));
        assert!(moved.provision.users.iter().all(|user| user.name != ROOT));
        assert!(moved.problems.concat().contains(r#""KEY3" of "minioadmin" is left out"#), "{:?}", moved.problems);
    }
}

#[test]
fn a_key_whose_own_policy_is_missing_does_not_inherit_that_of_its_user() {
    let claims = json!({ "sa-policy": "embedded-policy" });
    let key = json!({ "parent": "ann", "secretKey": "12345678", "claims": claims, "sessionPolicy": null });
    let moved = moved(&json!({ "users": { "ann": { "secretKey": "12345678" } }, "svcaccts": { "KEY": key } }));

    assert_eq!(moved.provision.keys[1].enabled, Some(false));
    assert_eq!(moved.provision.keys[1].policy, Some(whole_policy("Deny").into()));
    assert!(moved.problems[0].contains(r#""KEY" of "ann" is disabled"#), "{:?}", moved.problems);
}
