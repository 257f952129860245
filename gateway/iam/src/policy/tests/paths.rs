//! ARNs with paths, for the user `deploy` with the path `/dev/` and the role `storage` with the path `/admin/`.

use serde_json::{Value, json};

use super::*;

const IAM: &str = "arn:aws:iam::000000000000:";

/// Whether a statement of a trust policy, or of an identity policy if it has no principal, applies to the user.
fn applies(effect: &str, elements: &Value) -> bool {
    let mut statement = json!({ "Effect": effect, "Action": "sts:AssumeRole" });
    statement.as_object_mut().unwrap().extend(elements.as_object().unwrap().clone());
    let is_trust = statement.get("Principal").or(statement.get("NotPrincipal")).is_some();
    let kind = if is_trust { PolicyKind::Trust } else { PolicyKind::Identity };
    let policy = Policy::parse_new(&json!({ "Statement": statement }).to_string(), kind, "").unwrap();

    let facts = &facts(&[("aws:principalarn", &[&format!("{IAM}user/dev/deploy")])]);
    let resource = &format!("{IAM}role/admin/storage");
    policy.statements[0].applies(&AccessQuery {
        action: "sts:AssumeRole",
        resource,
        caller: Caller::User("deploy"),
        facts,
    })
}

#[test]
fn a_principal_is_admitted_under_its_own_path_or_none_and_denied_under_any() {
    for (name, is_admitted) in [("user/dev/deploy", true), ("user/deploy", true), ("user/prod/deploy", false)] {
        let named = json!({ "AWS": format!("{IAM}{name}") });
        assert_eq!(applies("Allow", &json!({ "Principal": named })), is_admitted, "{name}");
        assert_eq!(applies("Deny", &json!({ "NotPrincipal": named })), !is_admitted, "{name}");
        assert!(applies("Deny", &json!({ "Principal": named })), "{name}");
    }
}

#[test]
fn conditions_and_resources_see_the_path() {
    for (user, role, admits, restricts) in [
        ("user/dev/*", "role/admin/*", true, true),
        ("*/dev/*", "*/admin/*", true, true),
        ("user/dev/deploy", "role/admin/storage", true, true),
        ("user/deploy", "role/storage", true, true),
        ("user/dep*", "role/stor*", true, true),
        ("user/prod/*", "role/other/*", false, false),
        ("user/prod/deploy", "role/other/storage", false, true),
    ] {
        let on_user = |operator: &str| json!({ "Resource": "*", "Condition": { operator: { "aws:PrincipalArn": format!("{IAM}{user}") } } });
        let on_role = |element: &str| json!({ element: format!("{IAM}{role}") });
        for (positive, negative) in [
            (on_user("ArnLike"), on_user("ArnNotLike")),
            (on_user("ForAllValues:StringLike"), on_user("ForAnyValue:StringNotLike")),
            (on_role("Resource"), on_role("NotResource")),
        ] {
            assert_eq!(applies("Allow", &positive), admits, "{positive}");
            assert_eq!(applies("Deny", &negative), !admits, "{negative}");
            assert_eq!(applies("Deny", &positive), restricts, "{positive}");
            assert_eq!(applies("Allow", &negative), !restricts, "{negative}");
        }
    }
}
