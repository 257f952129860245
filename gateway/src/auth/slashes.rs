//! A root access key with slashes, which MinIO allows and which generated base64 keys often have. s3s takes the first
//! slash for the end of the key, so it is given the key's [alias](RootKey::alias) instead.

use holdfast_gateway_protocol::query;
use holdfast_gateway_protocol::sigv4::SigningScope;
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{HeaderValue, Uri, header};
use s3s_sigv4::{AmzDate, CredentialV4};

use super::keys::{RootKey, same};
use crate::call::SignedHead;

const CREDENTIAL: &str = "X-Amz-Credential";
const SIGNATURE: &str = "X-Amz-Signature";

/// Replaces the root access key with its alias in a version 4 signature. Other requests stay unchanged.
pub fn replace(parts: &mut Parts, root: &RootKey) {
    match parts.headers.get_mut(header::AUTHORIZATION) {
        Some(value) => *value = in_header(value, root).unwrap_or_else(|| value.clone()),
        None => parts.uri = in_query(SignedHead::of(parts), root).unwrap_or_else(|| parts.uri.clone()),
    }
}

/// A text that begins with a credential scope, with the alias as its key; `None` if it needs no alias.
pub fn in_credential(credential: &str, root: &RootKey) -> Option<String> {
    let scope = credential.strip_prefix(root.access_key())?.strip_prefix('/')?;
    Some(format!("{}/{scope}", root.alias()?))
}

/// The signature in a header does not cover the access key.
fn in_header(value: &HeaderValue, root: &RootKey) -> Option<HeaderValue> {
    let (before, credential) = std::str::from_utf8(value.as_bytes()).ok()?.split_once("Credential=")?;
    HeaderValue::from_bytes(format!("{before}Credential={}", in_credential(credential, root)?).as_bytes()).ok()
}

/// The signature of a URL covers the access key, so it is renewed, but only if it was valid.
fn in_query(mut head: SignedHead, root: &RootKey) -> Option<Uri> {
    let value = |name: &str| Some(query::pairs(head.uri.query()?).find(|pair| pair.name == name)?.value.into_owned());
    let (credential, provided) = (in_credential(&value(CREDENTIAL)?, root)?, value(SIGNATURE)?);
    let date = AmzDate::parse(&value("X-Amz-Date")?).ok()?;
    let scope = SigningScope::of(&date, &CredentialV4::parse(&credential).ok()?);
    let key = scope.key(root.secret_key().expose());
    let signature = |head: &SignedHead| Some(scope.signature(&key, &head.presigned_canonical_request()?));
    if !same(signature(&head)?.as_bytes(), provided.as_bytes()) {
        return None;
    }
    head.uri = with_parameter(&head.uri, CREDENTIAL, &credential)?;
    with_parameter(&head.uri, SIGNATURE, &signature(&head)?)
}

fn with_parameter(uri: &Uri, name: &str, value: &str) -> Option<Uri> {
    let others = uri.query()?.split('&').filter(|one| !query::pairs(one).any(|pair| pair.name == name));
    let target =
        format!("{}?{}&{}", uri.path(), others.collect::<Vec<_>>().join("&"), query::parameters([(name, value)]));
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(PathAndQuery::try_from(target).ok()?);
    Uri::from_parts(parts).ok()
}
