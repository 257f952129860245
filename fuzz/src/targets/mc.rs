//! MinIO's admin API. A request passes only with the root key's signature of its command and body. A damaged body is
//! not decrypted. A translated policy is valid, grants nothing without an Allow, and keeps a plain Deny.

use arbitrary::Unstructured;
use holdfast::fuzzing::{command, decrypt, encrypt, translate_policy};
use holdfast_gateway::auth::{RootKey, root_signature};
use holdfast_gateway_iam::policy::{AccessQuery, Caller, Decision, NoFacts, Policy, PolicySet, evaluate};
use holdfast_gateway_protocol::secret::SigningSecret;
use serde_json::{Value, json};

use super::configuration::sent;
use super::sigv4::{scope, sign};
use super::{Edit, one, word};
use crate::second::http::Request;
use crate::second::sigv4::{Scope, sha256};
use crate::stand::{ACCESS_KEY, SECRET_KEY, now};

const CALLS: [(&str, &str); 4] = [
    ("PUT", "/minio/admin/v3/add-user?accessKey=ann"),
    ("PUT", "/minio/admin/v3/add-user?accessKey=bob"),
    ("DELETE", "/minio/admin/v3/remove-user?accessKey=ann"),
    ("POST", "/minio/admin/v3/idp/builtin/policy/attach"),
];
/// The first three cover reading an object.
const ACTIONS: [&str; 8] =
    ["s3:*", "s3:GetObject", "s3:Get*", "s3:PutObject", "s3:ListBucket", "admin:*", "kms:*", "sts:AssumeRole"];
/// The first three cover [`OBJECT`].
const RESOURCES: [&str; 6] = [
    "arn:aws:s3:::*",
    "arn:aws:s3:::b/*",
    OBJECT,
    "arn:aws:s3:::b",
    "arn:aws:s3:::c/*",
    "arn:aws:s3:::c/${aws:username}/*",
];
const OBJECT: &str = "arn:aws:s3:::b/k";
/// The position of the algorithm in an encrypted body, and the one whose key derivation does not take 64 MiB.
const ALGORITHM: (usize, u8) = (32, 2);

pub fn run(data: &[u8]) {
    let _ = judge(&mut Unstructured::new(data));
}

/// Returns whether the input was accepted.
pub fn judge(u: &mut Unstructured<'_>) -> arbitrary::Result<bool> {
    match u.int_in_range(0..=15)? {
        0..=10 => policy(u),
        _ => head(u),
    }
}

/// A target of its own, because each input derives two keys.
pub fn run_encrypted(data: &[u8]) {
    let _ = encrypted(&mut Unstructured::new(data));
}

fn head(u: &mut Unstructured<'_>) -> arbitrary::Result<bool> {
    let (&(method, target), hash) = (one(u, &CALLS)?, sha256(b"body"));
    let mut request = Request { method: method.to_owned(), target: target.to_owned(), ..Request::default() };
    request.add("host", "stand");
    let signature = sign(&mut request, &Scope { region: String::new(), ..scope(0) }, &hash);
    let sent = if u.arbitrary()? { *one(u, &CALLS)? } else { (method, target) };
    let (damaged, mut is_intact) = (u.int_in_range(0..=7)?, true);
    let mut head = http::Request::builder().method(sent.0).uri(sent.1);
    for (number, (name, value)) in request.headers.iter().enumerate() {
        let mut value = value.clone().into_bytes();
        if number == damaged {
            Edit::of(u, value.len())?.apply(&mut value);
            is_intact = false;
        }
        head = head.header(name, value);
    }
    let Ok((parts, ())) = head.body(()).map(http::Request::into_parts) else { return Ok(false) };
    assert!(command(&parts.method, parts.uri.path()).is_some());
    let root = RootKey::new(ACCESS_KEY, SigningSecret::new(SECRET_KEY)).expect("a valid key");
    let Ok(verified) = root_signature::verify(&parts, &root, now() as u64 * 1000) else {
        assert!(!is_intact || sent != (method, target), "a valid request was refused: {parts:?}");
        return Ok(false);
    };
    let authorization = String::from_utf8_lossy(parts.headers["authorization"].as_bytes()).to_lowercase();
    assert!(
        sent == (method, target) && hex::encode(verified) == hash && authorization.contains(&signature),
        "{parts:?}"
    );
    Ok(true)
}

/// Encrypts a body as `mc` does.
pub fn encrypt_body(plain: &[u8]) -> Vec<u8> {
    let header = std::array::from_fn(|at| if at == ALGORITHM.0 { ALGORITHM.1 } else { 7 });
    encrypt(SECRET_KEY.as_bytes(), &header, plain).expect("a known algorithm")
}

fn encrypted(u: &mut Unstructured<'_>) -> arbitrary::Result<bool> {
    // A fragment has 16,384 bytes.
    let plain = vec![u.arbitrary()?; *one(u, &[0, 40, 16_383, 16_384, 16_385, 40_000])?];
    let intact = encrypt_body(&plain);
    let mut body = intact.clone();
    match u.int_in_range(0..=3)? {
        0 => {}
        1 => body.truncate(41 + 16_400),
        _ => Edit::of(u, body.len())?.apply(&mut body),
    }
    let decrypted = decrypt(SECRET_KEY.as_bytes(), &body).ok();
    assert!(decrypted == (body == intact).then_some(plain), "{} bytes of {}", body.len(), intact.len());
    Ok(decrypted.is_some())
}

/// A statement, and whether it certainly covers reading [`OBJECT`].
fn statement(u: &mut Unstructured<'_>) -> arbitrary::Result<(Value, bool)> {
    let (action, resource) = (*one(u, &ACTIONS)?, *one(u, &RESOURCES)?);
    let mut statement = json!({ "Effect": one(u, &["Allow", "Deny"])?, "Action": [action], "Resource": resource });
    let mut covers = ACTIONS[..3].contains(&action) && RESOURCES[..3].contains(&resource);
    match u.int_in_range(0..=9)? {
        0..=5 => {}
        6 => statement["Action"] = json!([action, one(u, &ACTIONS)?]),
        7 => statement["Sid"] = word(u, 6, "")?.into(),
        8 => {
            let operator = *one(u, &["StringEquals", "StringNotLike", "IpAddress", "Bool", "Null"])?;
            let key = *one(u, &["s3:prefix", "aws:SourceIp", "aws:username", "aws:SecureTransport", "jwt:sub"])?;
            statement["Condition"] = json!({ operator: { key: one(u, &["a*", "10.0.0.0/8", "true"])? } });
            covers = false;
        }
        _ => {
            statement = json!({ "Effect": statement["Effect"], "NotAction": action, "NotResource": [resource] });
            covers = false;
        }
    }
    Ok((statement, covers))
}

fn policy(u: &mut Unstructured<'_>) -> arbitrary::Result<bool> {
    let statements = (0..u.int_in_range(1..=3)?).map(|_| statement(u)).collect::<arbitrary::Result<Vec<_>>>()?;
    let list: Vec<_> = statements.iter().map(|(statement, _)| statement).collect();
    let document = json!({ "Version": "2012-10-17", "Statement": list }).to_string();
    let (body, is_intact) = sent(u, &document)?;
    let Ok(translated) = translate_policy(&body) else { return Ok(false) };
    let policy = Policy::identity(&translated).unwrap_or_else(|error| panic!("{error}: {translated}"));
    let query = AccessQuery { action: "s3:GetObject", resource: OBJECT, caller: Caller::User("ann"), facts: &NoFacts };
    let decision = evaluate(&query, &PolicySet { identity: &[("policy", &policy)], ..PolicySet::default() });
    if is_intact {
        let denies = statements.iter().any(|(statement, covers)| *covers && statement["Effect"] == "Deny");
        let has_allow = statements.iter().any(|(statement, _)| statement["Effect"] == "Allow");
        assert!(!denies || matches!(decision, Decision::Denied(_)), "{document} became {translated}");
        assert!(has_allow || !decision.is_allowed(), "{document} became {translated}");
    }
    Ok(true)
}
