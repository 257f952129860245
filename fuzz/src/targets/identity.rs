//! Web identity tokens: arbitrary text is never accepted, a signed token is accepted exactly when its claims are right,
//! and no change to it leaves it valid.

use std::sync::LazyLock;

use arbitrary::Unstructured;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_gateway::sts::jwt::{KeySet, TokenIdentity, claimed_issuer, verify};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};

use super::{Edit, one, word};

const ISSUER: &str = "https://idp.example";
const AUDIENCE: &str = "holdfast";
const NOW_S: i64 = 1_800_000_000;
/// The documented allowance for clock skew.
const LEEWAY_S: i64 = 60;

/// A signing key, and the key set that contains it.
struct Provider(EcdsaKeyPair, KeySet);

static PROVIDER: LazyLock<Provider> = LazyLock::new(Provider::new);
static STRANGER: LazyLock<Provider> = LazyLock::new(Provider::new);

impl Provider {
    fn new() -> Self {
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let document = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect("a key");
        let key = EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &random).expect("a key");
        let point = key.public_key().as_ref();
        let (x, y) = (URL_SAFE_NO_PAD.encode(&point[1..33]), URL_SAFE_NO_PAD.encode(&point[33..]));
        let set = json!({ "keys": [{ "kty": "EC", "crv": "P-256", "kid": "k", "x": x, "y": y }] });
        Self(key, KeySet::parse(set.to_string().as_bytes()).expect("a key set"))
    }

    fn sign(&self, header: &Value, claims: &Value) -> String {
        let message = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = self.0.sign(&SystemRandom::new(), message.as_bytes()).expect("a signature");
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

fn accepted(token: &str, keys: &KeySet) -> Option<TokenIdentity> {
    let identity = verify(token, keys, ISSUER, &[AUDIENCE.to_owned()], NOW_S as u64 * 1000).ok();
    let issuer = claimed_issuer(token).ok();
    assert!(identity.is_none() || issuer.as_deref() == Some(ISSUER), "the token would go to another provider: {token}");
    identity
}

pub fn run(data: &[u8]) {
    assert_eq!(accepted(&String::from_utf8_lossy(data), &PROVIDER.1), None);
    if let Some(keys) = KeySet::parse(data) {
        let claims = json!({ "iss": ISSUER, "sub": "ann", "aud": AUDIENCE, "exp": NOW_S });
        for algorithm in ["ES256", "ES384", "RS256"] {
            assert_eq!(accepted(&PROVIDER.sign(&json!({ "alg": algorithm }), &claims), &keys), None);
        }
    }
    // Too few bytes are no finding.
    let _ = signed(&mut Unstructured::new(data));
}

/// A value of any JSON type, often one that is nearly right.
fn value(u: &mut Unstructured<'_>, depth: u8) -> arbitrary::Result<Value> {
    let texts = [
        ISSUER,
        "https://idp.example/",
        "https://IDP.example",
        AUDIENCE,
        "Holdfast",
        "none",
        "HS256",
        "ES384",
        "k",
        "",
    ];
    Ok(match u.int_in_range(0..=if depth < 2 { 7 } else { 5 })? {
        0 => Value::Null,
        1 => json!(one(u, &texts)?),
        2 => json!(word(u, 12, "")?),
        3 => json!(NOW_S + u.int_in_range(-2 * LEEWAY_S..=2 * LEEWAY_S)?),
        4 => json!(one(u, &[-1e300, -1.0, 0.0, 1e19, 1e300])?),
        5 => json!(u.arbitrary::<bool>()?),
        6 => json!([value(u, depth + 1)?, value(u, depth + 1)?]),
        _ => json!({ "groups": value(u, depth + 1)? }),
    })
}

/// RFC 7519, read without the gateway's types.
fn is_valid(header: &Value, claims: &Value) -> bool {
    let audiences = claims["aud"].as_array().cloned().unwrap_or_else(|| vec![claims["aud"].clone()]);
    let has_begun = |claim: &str| {
        claims[claim].is_null() || claims[claim].as_f64().is_some_and(|time| time <= (NOW_S + LEEWAY_S) as f64)
    };
    header["alg"] == "ES256"
        && (header["kid"].is_null() || header["kid"] == "k")
        && claims["iss"] == ISSUER
        && claims["sub"].is_string()
        && audiences.iter().all(Value::is_string)
        && audiences.contains(&json!(AUDIENCE))
        && claims["exp"].as_f64().is_some_and(|time| time > (NOW_S - LEEWAY_S) as f64)
        && has_begun("nbf")
        && has_begun("iat")
}

fn signed(u: &mut Unstructured<'_>) -> arbitrary::Result<()> {
    let mut header = json!({ "alg": "ES256", "kid": "k" });
    let mut claims = json!({ "iss": ISSUER, "sub": "ann", "aud": AUDIENCE, "exp": NOW_S + 600 });
    let names = ["alg", "kid", "iss", "sub", "aud", "exp", "nbf", "iat", "groups", "hasgroups", "_claim_names"];
    for _ in 0..u.int_in_range(0..=3)? {
        let name = *one(u, &names)?;
        let part = if matches!(name, "alg" | "kid") { &mut header } else { &mut claims };
        part[name] = value(u, 0)?;
    }
    let token = PROVIDER.sign(&header, &claims);
    let identity = accepted(&token, &PROVIDER.1);
    assert_eq!(identity.is_some(), is_valid(&header, &claims), "{header} {claims}");
    let Some(identity) = identity else { return Ok(()) };
    assert_eq!((&json!(identity.subject), &*identity.audience), (&claims["sub"], AUDIENCE));
    let listed = claims["groups"].as_array().cloned().unwrap_or_else(|| vec![claims["groups"].clone()]);
    assert!(identity.groups().into_iter().flatten().all(|group| listed.contains(&json!(group))), "{claims}");

    assert_eq!(accepted(&STRANGER.sign(&header, &claims), &PROVIDER.1), None);
    let mut changed = token.clone().into_bytes();
    Edit::of(u, changed.len())?.apply(&mut changed);
    let changed = String::from_utf8_lossy(&changed);
    assert!(changed == token || accepted(&changed, &PROVIDER.1).is_none(), "{token} became {changed}");
    Ok(())
}
