//! Every accepted denial denies a request, where `tests/tests/e2e/denied/explicit.rs` cannot send one: for the actions
//! of STS, KMS, replication and administration, and for the keys that a plain session lacks. The actions and keys come
//! from their tables, and the decisions and values from the functions that requests use.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use holdfast_gateway_iam::policy::action::ASSUME_ROLE;
use holdfast_gateway_iam::policy::keys::{ActionKey, GlobalKey};
use holdfast_gateway_iam::policy::review::enforced_actions;
use holdfast_gateway_iam::policy::{Policy, PolicyKind};
use holdfast_gateway_store::encryption::{KeyAction, KeyUse};
use holdfast_wire::encryption::KmsChoice;
use holdfast_wire::identity::{Identities, IdentityChange, Role};
use http::{HeaderMap, HeaderValue, header};
use serde_json::{Value, json};

use super::authorize::Authorizer;
use super::directory::PolicyCompiler;
use super::facts::CallerContext;
use super::key_use;
use super::required::{RequiredAction, ResourceRef};
use super::rights::decide_without_bucket;
use crate::call::{CallerIdentity, ClientOrigin, Federation, Params, Policies, Provenance};
use crate::sts::federated_user::{ASSUME_WITH_TOKEN, FederatedUser};
use crate::sts::trust::RoleAssumption;

const REPLICATE: &str = "s3:ReplicateObject";
const PROVIDER: &str = "idp.example";

fn federation() -> Federation {
    Federation { provider: PROVIDER.to_owned(), subject: "ann".to_owned(), audience: Some("app".to_owned()) }
}

/// A user and a session of a web identity. Every key that describes a caller has a value for one of them.
fn callers(policies: &Policies) -> [CallerIdentity; 2] {
    let user = CallerIdentity::User {
        name: "ann".into(),
        path: "/".into(),
        id: "ann".into(),
        access_key: "AKANN".into(),
        policies: policies.clone(),
        limits: Policies::default(),
        session: None,
    };
    let session = CallerIdentity::Session {
        role: "app".into(),
        path: "/".into(),
        id: "role/app".into(),
        session: "test".into(),
        access_key: "ASAPP".into(),
        policies: policies.clone(),
        limits: Policies::default(),
        provenance: Arc::new(Provenance { federation: Some(federation()), ..Provenance::default() }),
    };
    [user, session]
}

/// Whether a statement denies the request. `trust` is the trust policy of the role that the request may be about.
async fn is_denied(who: &CallerIdentity, action: &str, trust: &str) -> bool {
    let headers = [header::REFERER, header::USER_AGENT].map(|name| (name, HeaderValue::from_static("test")));
    let headers = &HeaderMap::from_iter(headers);
    let origin = Some(ClientOrigin { address: Ipv4Addr::LOCALHOST.into(), secure: true });
    let context = &CallerContext { who, origin, headers, call: None, now_ms: 0, region: "eu", given: &[] };

    if action.starts_with("sts:") {
        return is_assumption_denied(context, action, trust);
    }
    if let Some(action) = [KeyAction::Decrypt, KeyAction::GenerateDataKey].into_iter().find(|it| it.name() == action) {
        let entries = [("k".to_owned(), "v".to_owned())];
        let choice = &KmsChoice { context: entries.into_iter().collect(), ..KmsChoice::default() };
        let used = KeyUse { action, name: "red", choice, bucket: "b", key: "k" };
        return key_use::denial(context, &used).is_some_and(|decision| decision.is_denied());
    }
    if action.starts_with("admin:") {
        return decide_without_bucket(context, action, "*").is_denied();
    }

    let required = RequiredAction::new(action, ResourceRef { bucket: "b", key: "k", version: None });
    Authorizer::default().decide(None, context, &required, &Params::default(), None).await.unwrap().0.is_denied()
}

fn is_assumption_denied(context: &CallerContext<'_>, action: &str, trust: &str) -> bool {
    let role = Role { trust: trust.to_owned(), policies: Default::default(), session_max_s: 3600 };
    let now = Identities::default().change(vec![IdentityChange::Role("it".to_owned(), Some(role))]).unwrap();
    let mut compiler = PolicyCompiler::new(&now);
    let role = compiler.role("it").unwrap();

    let person = FederatedUser { identity: federation(), name: "ann".to_owned(), groups: Some(vec!["ops".to_owned()]) };
    let person = (action == ASSUME_WITH_TOKEN).then_some(&person);
    let who = if person.is_some() { &CallerIdentity::Anonymous } else { context.who };
    let context = &CallerContext { who, ..*context };
    RoleAssumption { context, person, session_name: "test", external_id: Some("test") }.decide("it", &role).is_denied()
}

/// Whether the statement denies a request for its action; `None` if it cannot be stored.
async fn denies(action: &str, statement: &Value, kind: PolicyKind) -> Option<bool> {
    let text = json!({ "Version": "2012-10-17", "Statement": statement }).to_string();
    let policy = Policy::parse_new(&text, kind, "").ok()?;
    let open = json!({ "Statement": { "Effect": "Allow", "Principal": { "AWS": "*" }, "Action": ASSUME_ROLE } });
    let (own, trust) = if kind == PolicyKind::Trust {
        (Policies::default(), text)
    } else {
        (Arc::new(vec![("own".to_owned(), Arc::new(policy))]), open.to_string())
    };

    let [user, session] = callers(&own);
    Some(is_denied(&user, action, &trust).await || is_denied(&session, action, &trust).await)
}

/// The condition keys to try with an action.
fn keys(action: &str) -> Vec<String> {
    let claims = ["sub", "aud", "groups"].map(|claim| format!("{PROVIDER}:{claim}"));
    if action.starts_with("s3:") && action != REPLICATE {
        return [GlobalKey::FederatedProvider, GlobalKey::UserName]
            .iter()
            .map(|key| key.name().to_owned())
            .chain(claims)
            .collect();
    }

    let complete = |name: &str| if name.ends_with(['/', ':']) { format!("{name}k") } else { name.to_owned() };
    let names = GlobalKey::ALL.iter().map(|key| key.name()).chain(ActionKey::ALL.iter().map(|key| key.name()));
    names.map(complete).chain(claims).collect()
}

/// The ways to write the resource of an action.
fn resources(action: &str) -> &'static [&'static str] {
    match action.split_once(':') {
        Some(("sts", _)) => {
            &["*", "arn:aws:iam:::role/it", "arn:aws:iam::*:role/i*", "arn:aws:iam::000000000000:role/it"]
        }
        Some(("kms", _)) => &["*", "arn:aws:kms:*:*:key/red", "arn:aws:kms:eu:000000000000:alias/r*"],
        _ if action == REPLICATE => &["*", "arn:aws:s3:::*", "arn:aws:s3:::b/*"],
        Some(("admin", _)) => &["*"],
        _ => &[],
    }
}

/// The denials of `action` in the caller's own policies and in trust policies, each with whether it must apply.
fn denials(action: &str) -> Vec<(PolicyKind, Value, bool)> {
    let denial = |element: &str, value: Value| json!({ "Effect": "Deny", "Action": action, element: value });
    let mut plain = Vec::new();
    if action != ASSUME_WITH_TOKEN {
        plain.push((PolicyKind::Identity, denial("Resource", json!("*"))));
    }
    if action.starts_with("sts:") {
        let principal = if action == ASSUME_ROLE { json!({ "AWS": "*" }) } else { json!({ "Federated": PROVIDER }) };
        plain.push((PolicyKind::Trust, denial("Principal", principal)));
    }

    let mut all = Vec::new();
    for (kind, statement) in plain {
        for key in keys(action) {
            let with = |condition: Value| {
                let mut statement = statement.clone();
                statement["Condition"] = condition;
                statement
            };
            all.push((kind, with(json!({ "Null": { &key: false } })), true));
            all.push((kind, with(json!({ "StringEquals": { &key: "other" } })), false));
        }
        if kind == PolicyKind::Trust {
            all.push((kind, statement, true));
        } else {
            all.extend(resources(action).iter().map(|arn| (kind, denial("Resource", json!(arn)), true)));
        }
    }
    all
}

#[tokio::test]
async fn every_accepted_denial_denies_a_request() {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    let mut wrong = Vec::new();
    for action in enforced_actions() {
        let service = if action == REPLICATE { action } else { action.split(':').next().unwrap() };
        for (kind, statement, expected) in denials(action) {
            let Some(has_denied) = denies(action, &statement, kind).await else { continue };
            wrong.extend((has_denied != expected).then(|| statement.to_string()));
            *counts.entry(service).or_default() += usize::from(expected);
        }
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    for (service, least) in [("admin", 42), ("kms", 54), ("s3", 250), (REPLICATE, 29), ("sts", 65)] {
        assert!(counts[service] >= least, "{counts:?}");
    }
}
