//! JSON Web Tokens (RFC 7519) and the keys that verify them (RFC 7517). Pure.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384,
    RSA_PKCS1_2048_8192_SHA512, RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde::Deserialize;
use serde_json::Value;

/// The allowed clock skew in seconds.
const LEEWAY_S: i64 = 60;

/// The reason why a token is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// Not three parts of base64url with JSON in them.
    #[error("the token is malformed")]
    Malformed,
    /// The signing algorithm is not supported.
    #[error("the token's algorithm is not one of RS256, RS384, RS512, ES256, ES384")]
    Algorithm,
    /// None of the provider's keys matches.
    #[error("the token is not signed by any of the identity provider's keys")]
    UnknownKey,
    #[error("the token's signature is invalid")]
    Signature,
    #[error("the token has a different issuer")]
    Issuer,
    #[error("the token has a different audience")]
    Audience,
    #[error("the token is not valid yet")]
    TooEarly,
    #[error("the token has expired")]
    Expired,
}

#[derive(Deserialize)]
struct JwtHeader {
    alg: String,
    kid: Option<String>,
}

#[derive(Deserialize)]
struct JwtPayload {
    iss: String,
    sub: String,
    aud: Audience,
    exp: f64,
    nbf: Option<f64>,
    iat: Option<f64>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Audience {
    One(String),
    Several(Vec<String>),
}

/// One key of a set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jwk {
    id: Option<String>,
    algorithm: Option<String>,
    public: JwkPublicKey,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum JwkPublicKey {
    Rsa {
        n: Vec<u8>,
        e: Vec<u8>,
    },
    /// The curve and the uncompressed point.
    Ec(Curve, Vec<u8>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Curve {
    P256,
    P384,
}

/// A provider's keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Jwk>);

#[derive(Deserialize)]
struct RawSet {
    keys: Vec<RawKey>,
}

#[derive(Deserialize)]
struct RawKey {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    n: Option<String>,
    e: Option<String>,
    crv: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl KeySet {
    /// Parses a key set. Keys of unsupported types and keys that are not for signing are skipped.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let raw: RawSet = serde_json::from_slice(text).ok()?;
        Some(Self(raw.keys.into_iter().filter_map(RawKey::key).collect()))
    }
}

impl RawKey {
    fn key(self) -> Option<Jwk> {
        if self.purpose.as_deref().is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let bytes = |text: Option<String>| URL_SAFE_NO_PAD.decode(text?.trim_end_matches('=')).ok();
        let public = match self.kty.as_str() {
            "RSA" => JwkPublicKey::Rsa { n: bytes(self.n)?, e: bytes(self.e)? },
            "EC" => {
                let (curve, len) = match self.crv.as_deref()? {
                    "P-256" => (Curve::P256, 32),
                    "P-384" => (Curve::P384, 48),
                    _ => return None,
                };
                let (x, y) = (bytes(self.x)?, bytes(self.y)?);
                if x.len() != len || y.len() != len {
                    return None;
                }
                JwkPublicKey::Ec(curve, [&[4], &x[..], &y].concat())
            }
            _ => return None,
        };
        Some(Jwk { id: self.kid, algorithm: self.alg, public })
    }
}

impl Jwk {
    fn fits(&self, header: &JwtHeader) -> bool {
        let same_id = self.id.is_none() || header.kid.is_none() || self.id == header.kid;
        same_id && self.algorithm.as_ref().is_none_or(|algorithm| *algorithm == header.alg)
    }

    /// Whether this key signed `message`; `None` if the key type does not match the algorithm.
    fn signed(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> Option<bool> {
        Some(match (&self.public, algorithm) {
            (JwkPublicKey::Rsa { n, e }, "RS256" | "RS384" | "RS512") => {
                let parameters = match algorithm {
                    "RS256" => &RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &RSA_PKCS1_2048_8192_SHA384,
                    _ => &RSA_PKCS1_2048_8192_SHA512,
                };
                RsaPublicKeyComponents { n, e }.verify(parameters, message, signature).is_ok()
            }
            (JwkPublicKey::Ec(Curve::P256, point), "ES256") => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point).verify(message, signature).is_ok()
            }
            (JwkPublicKey::Ec(Curve::P384, point), "ES384") => {
                UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, point).verify(message, signature).is_ok()
            }
            _ => return None,
        })
    }
}

/// The identity in a verified token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenIdentity {
    /// The `sub` claim.
    pub subject: String,
    /// The accepted audience that the token names.
    pub audience: String,
    claims: Value,
}

impl TokenIdentity {
    /// Another claim, if it is a string.
    pub fn text(&self, claim: &str) -> Option<&str> {
        self.claims[claim].as_str()
    }

    /// The `groups` claim. `None` if the provider has left it out and says so: as a distributed claim (OpenID Connect
    /// Core 1.0, section 5.6.2), or by Entra ID's `hasgroups`.
    pub fn groups(&self) -> Option<Vec<String>> {
        let value = &self.claims["groups"];
        let has_groups = matches!(&self.claims["hasgroups"], Value::Bool(true) | Value::String(_));
        if !self.claims["_claim_names"]["groups"].is_null() || (has_groups && value.is_null()) {
            return None;
        }
        let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        Some(values.iter().filter_map(Value::as_str).map(str::to_owned).collect())
    }
}

/// The issuer that a token claims. It is not verified, and only selects the provider whose keys then verify the token.
pub fn claimed_issuer(token: &str) -> Result<String, TokenError> {
    part::<JwtPayload>(token.split('.').nth(1).ok_or(TokenError::Malformed)?).map(|payload| payload.iss)
}

fn part<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, TokenError> {
    let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| TokenError::Malformed)?;
    serde_json::from_slice(&bytes).map_err(|_| TokenError::Malformed)
}

/// Verifies a token: first the signature, then the claims.
pub fn verify(
    token: &str,
    keys: &KeySet,
    issuer: &str,
    audiences: &[String],
    now_ms: u64,
) -> Result<TokenIdentity, TokenError> {
    let mut parts = token.split('.');
    let (Some(head), Some(body), Some(signature), None) = (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return Err(TokenError::Malformed);
    };
    let header: JwtHeader = part(head)?;
    if !["RS256", "RS384", "RS512", "ES256", "ES384"].contains(&header.alg.as_str()) {
        return Err(TokenError::Algorithm);
    }
    let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| TokenError::Malformed)?;
    let message = &token.as_bytes()[..head.len() + 1 + body.len()];
    let fitting = keys.0.iter().filter(|key| key.fits(&header));
    let verdicts: Vec<bool> = fitting.filter_map(|key| key.signed(&header.alg, message, &signature)).collect();
    if verdicts.is_empty() {
        return Err(TokenError::UnknownKey);
    }
    if !verdicts.contains(&true) {
        return Err(TokenError::Signature);
    }
    let payload: JwtPayload = part(body)?;
    if payload.iss != issuer {
        return Err(TokenError::Issuer);
    }
    let named = match payload.aud {
        Audience::One(one) => vec![one],
        Audience::Several(several) => several,
    };
    let audience = named.into_iter().find(|one| audiences.contains(one)).ok_or(TokenError::Audience)?;
    let now = (now_ms / 1000) as i64;
    if now >= (payload.exp as i64).saturating_add(LEEWAY_S) {
        return Err(TokenError::Expired);
    }
    let early = |time: Option<f64>| time.is_some_and(|time| (time as i64).saturating_sub(LEEWAY_S) > now);
    if early(payload.nbf) || early(payload.iat) {
        return Err(TokenError::TooEarly);
    }
    Ok(TokenIdentity { subject: payload.sub, audience, claims: part(body)? })
}
