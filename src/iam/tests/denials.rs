//! Every denial of an IAM action that is accepted denies a request. Actions and condition keys come from their tables.

use std::sync::Arc;

use holdfast_gateway::auth::facts::CallerContext;
use holdfast_gateway::call::CallerIdentity;
use holdfast_gateway::iam::IamPermission;
use holdfast_gateway_iam::policy::action::IAM_ACTIONS;
use holdfast_gateway_iam::policy::keys::{ActionKey, GlobalKey};
use holdfast_wire::identity::AccessKey;
use http::HeaderMap;
use serde_json::{Value, json};

use super::*;
use crate::iam::request::Request;
use crate::iam::subject;

const TAGS: &str = "Tags.member.1.Key=env&Tags.member.1.Value=prod";

/// A user, a group, a role and a policy, each named `it` and with the path `/staff/`. All but the group have a tag.
fn staff() -> Identities {
    let mut account = Account::default();
    account.ok(&format!("CreateUser&UserName=it&Path=/staff/&{TAGS}"));
    account.ok("CreateGroup&GroupName=it&Path=/staff/");
    account.ok(&format!("CreateRole&RoleName=it&Path=/staff/&AssumeRolePolicyDocument={TRUST}&{TAGS}"));
    account.ok(&format!("CreatePolicy&PolicyName=it&Path=/staff/&PolicyDocument={ALLOW}&{TAGS}"));
    let key = AccessKey { user: "it".into(), sealed: Vec::new(), enabled: true, expires_ms: None, created_ms: 0 };
    account.apply(vec![IdentityChange::Key("AKIT".into(), Some(key))]);
    account.0
}

/// A request about `it`, with each of these parameters that selects or tags an entity.
fn form(parameters: &str) -> String {
    let field = |parameter: &str| match parameter {
        "UserName" | "GroupName" | "RoleName" | "PolicyName" => Some(format!("{parameter}=it")),
        "PolicyArn" => Some(format!("PolicyArn={ARN}/staff/it")),
        "AccessKeyId" => Some("AccessKeyId=AKIT".to_owned()),
        "Path" => Some("Path=/staff/".to_owned()),
        "Tags" => Some(TAGS.to_owned()),
        "TagKeys" => Some("TagKeys.member.1=env".to_owned()),
        _ => None,
    };
    parameters.split_whitespace().filter_map(field).collect::<Vec<_>>().join("&")
}

/// Whether an administrator with this denial is refused; `None` if the denial cannot be stored.
fn is_denied(now: &Identities, action: &str, form: &str, resource: &str, condition: &Value) -> Option<bool> {
    let statements = json!([
        { "Effect": "Allow", "Action": ["admin:Read", "admin:Write"], "Resource": "*" },
        { "Effect": "Deny", "Action": format!("iam:{action}"), "Resource": resource, "Condition": condition },
    ]);
    let policy = Policy::parse_new(&json!({ "Statement": statements }).to_string(), PolicyKind::Identity, "").ok()?;
    let who = &CallerIdentity::User {
        name: "desk".into(),
        path: "/".into(),
        id: "desk".into(),
        access_key: "AKDESK".into(),
        policies: Arc::new(vec![("own".to_owned(), Arc::new(policy))]),
        limits: Arc::default(),
        session: None,
    };

    let headers = &HeaderMap::new();
    let context = CallerContext { who, origin: None, headers, call: None, now_ms: 0, region: "r", given: &[] };
    let permission = IamPermission::of(context, action).unwrap();
    let form = &QueryForm::parse(form).unwrap();
    let kind = ACTIONS.iter().find(|(name, ..)| *name == action).unwrap().1;
    let request = Request { form, kind, who, is_self_service: false, root: None, providers: &[], now_ms: 0, random: 0 };
    let refusal = subject::check(action, &request, &permission, now).err();
    Some(refusal.inspect(|error| assert!(error.to_string().ends_with("explicit deny"), "{error}")).is_some())
}

#[test]
fn the_validator_knows_every_action() {
    let mut served: Vec<String> = ACTIONS.iter().map(|(name, ..)| format!("iam:{name}")).collect();
    served.sort();
    assert_eq!(served, IAM_ACTIONS);
}

#[test]
fn every_accepted_denial_denies_a_request() {
    let now = &staff();
    let mut combinations = 0;
    for (action, kind, parameters, _) in ACTIONS {
        let form = &form(parameters);
        let mut expect = |resource: &str, condition: Value, expected: bool| {
            let Some(is_denied) = is_denied(now, action, form, resource, &condition) else { return };
            assert_eq!(is_denied, expected, "{action} on {resource} if {condition}");
            combinations += usize::from(expected);
        };
        let arn = |name: &str| format!("arn:aws:iam::*:{}/{name}", kind.as_str());

        expect("*", json!({}), true);
        let names_entity = !form.is_empty();
        for name in ["staff/it", "staff/*", "*/it"] {
            expect(&arn(name), json!({}), names_entity);
        }
        expect(&arn("other/*"), json!({}), false);

        for key in ActionKey::ALL {
            let name = if key.name().ends_with(['/', ':']) { format!("{}env", key.name()) } else { key.name().into() };
            // Groups have no tags, at AWS either.
            let is_absent = key.name().ends_with("ResourceTag/") && (*kind == EntityKind::Group || !names_entity);
            expect("*", json!({ "StringLike": { &name: ["prod", "env", "*:policy/staff/it"] } }), !is_absent);
            expect("*", json!({ "StringEquals": { &name: "other" } }), false);
        }
        // The keys of sessions and connections are covered with real requests to S3.
        for key in [GlobalKey::PrincipalArn, GlobalKey::UserId, GlobalKey::UserName] {
            expect("*", json!({ "StringLike": { key.name(): "*desk" } }), true);
        }
    }
    assert!(combinations >= 639, "only {combinations} denials were accepted");
}

#[test]
fn a_denial_applies_to_a_new_name_or_path() {
    let now = &staff();
    let denies = |action, form, resource| is_denied(now, action, form, resource, &json!({})).unwrap();
    assert!(denies("UpdateGroup", "GroupName=it&NewGroupName=admin-it", "arn:aws:iam::*:group/admin-*"));
    assert!(denies("UpdateUser", "UserName=it&NewPath=/admins/", "arn:aws:iam::*:user/admins/*"));
    assert!(denies("UpdateUser", "UserName=it&NewPath=/", "arn:aws:iam::*:user/staff/*"));
    assert!(!denies("UpdateGroup", "GroupName=it&NewGroupName=team", "arn:aws:iam::*:group/admin-*"));
}
