//! Signs in-process requests and presigned URLs with the keys that the gateway knows (AWS Signature Version 4).

use std::sync::Arc;

use holdfast_gateway_protocol::query::{IN_PATH, RESERVED, parameters};
use holdfast_gateway_protocol::sigv4::{self, SigningScope};
use http::request::Parts;
use http::{HeaderName, HeaderValue, header};
use percent_encoding::utf8_percent_encode;
use s3s::S3Result;
use s3s::auth::S3Auth;
use s3s_sigv4::{AmzDate, EMPTY_STRING_SHA256_HASH, Payload};

use super::keyring::{Keyring, SecretProvider};

const UNSIGNED: &str = "UNSIGNED-PAYLOAD";

/// The URL-encoded path `/bucket/key`, or that of the bucket if there is no key.
pub fn path(bucket: &str, key: &str) -> String {
    match key {
        "" => format!("/{}", utf8_percent_encode(bucket, RESERVED)),
        key => format!("/{}/{}", utf8_percent_encode(bucket, RESERVED), utf8_percent_encode(key, IN_PATH)),
    }
}

/// Signs with any key in the keyring.
pub struct KeyringSigner {
    keyring: Arc<Keyring>,
    region: String,
}

/// An access key ID, with its session token if it belongs to a session.
#[derive(Clone, Copy, Debug)]
pub struct SigningIdentity<'a> {
    pub access_key: &'a str,
    pub token: Option<&'a str>,
}

impl KeyringSigner {
    /// Creates a signer for `region` that uses the keys of `keyring`.
    pub fn new(keyring: Arc<Keyring>, region: String) -> Self {
        Self { keyring, region }
    }

    fn now(&self) -> AmzDate {
        sigv4::date(self.keyring.now_ms()).or_else(|| sigv4::date(0)).expect("the epoch is a valid date")
    }

    async fn signature(&self, canonical: &str, scope: SigningScope<'_>, access_key: &str) -> S3Result<String> {
        let secret = SecretProvider(self.keyring.clone()).get_secret_key(access_key).await?;
        Ok(scope.signature(&scope.key(secret.expose()), canonical))
    }

    /// Signs a request that already has a `Host` header. The body is not signed, because it does not leave the process.
    pub async fn sign(&self, parts: &mut Parts, with: SigningIdentity<'_>) -> S3Result<()> {
        self.sign_for("s3", None, parts, with).await
    }

    /// Signs a request to the IAM API, which accepts no unsigned body. The request must have a `Host` header and no body.
    pub async fn sign_for_iam(&self, parts: &mut Parts, with: SigningIdentity<'_>) -> S3Result<()> {
        self.sign_for("iam", Some(EMPTY_STRING_SHA256_HASH), parts, with).await
    }

    async fn sign_for(
        &self,
        service: &str,
        body_hash: Option<&str>,
        parts: &mut Parts,
        with: SigningIdentity<'_>,
    ) -> S3Result<()> {
        let date = self.now();
        let set = [
            ("x-amz-date", Some(date.fmt_iso8601().to_string())),
            ("x-amz-content-sha256", Some(body_hash.unwrap_or(UNSIGNED).to_owned())),
            ("x-amz-security-token", with.token.map(str::to_owned)),
        ];
        for (name, value) in set {
            parts.headers.remove(name);
            if let Some(value) = value.and_then(|value| HeaderValue::try_from(value).ok()) {
                parts.headers.insert(HeaderName::from_static(name), value);
            }
        }
        let covered = |name: &HeaderName| *name == header::HOST || name.as_str().starts_with("x-amz-");
        let headers = parts.headers.iter().filter(|(name, _)| covered(name));
        let headers =
            headers.filter_map(|(name, value)| Some((name.as_str(), std::str::from_utf8(value.as_bytes()).ok()?)));
        let mut headers: Vec<(&str, &str)> = headers.collect();
        headers.sort_by_key(|(name, _)| *name);
        let payload = body_hash.map_or(Payload::Unsigned, Payload::SingleChunk);
        let canonical = sigv4::canonical_request(&parts.method, &parts.uri, &headers, payload);
        let scope = SigningScope::new(&date, &self.region, service);
        let signature = self.signature(&canonical, scope, with.access_key).await?;
        let value = scope.authorization(with.access_key, &headers, &signature);
        parts.headers.remove(header::AUTHORIZATION);
        parts.headers.extend(HeaderValue::try_from(value).ok().map(|value| (header::AUTHORIZATION, value)));
        Ok(())
    }

    /// A presigned URL that lets anybody read an object for the given number of seconds. `endpoint` is the S3 URL
    /// without a path.
    pub async fn link(
        &self,
        endpoint: &str,
        (bucket, key, version): (&str, &str, Option<&str>),
        seconds: u32,
        with: SigningIdentity<'_>,
    ) -> S3Result<String> {
        let (date, seconds) = (self.now(), seconds.to_string());
        let scope = SigningScope::s3(&date, &self.region);
        let (stamp, credential) = (date.fmt_iso8601(), scope.credential(with.access_key));
        let mut pairs = vec![
            ("X-Amz-Algorithm", sigv4::ALGORITHM),
            ("X-Amz-Credential", &credential),
            ("X-Amz-Date", &stamp),
            ("X-Amz-Expires", &seconds),
            ("X-Amz-SignedHeaders", "host"),
        ];
        pairs.extend(with.token.map(|token| ("X-Amz-Security-Token", token)));
        pairs.extend(version.map(|version| ("versionId", version)));
        pairs.sort_unstable();
        let host = endpoint.split_once("://").map_or(endpoint, |(_, host)| host);
        let named = format!("/{bucket}/{key}");
        let canonical = s3s_sigv4::create_presigned_canonical_request("GET", &named, &pairs, [("host", host)]);
        let signature = self.signature(&canonical, scope, with.access_key).await?;
        Ok(format!("{endpoint}{}?{}&X-Amz-Signature={signature}", path(bucket, key), parameters(pairs)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stand_in_urls_so_that_nothing_reads_them_otherwise() {
        assert_eq!(path("b", ""), "/b");
        assert_eq!(path("b", "a/../b ü?#%"), "/b/a/../b%20%C3%BC%3F%23%25");
        assert_eq!(parameters([("a", "x&y=z"), ("b", "")]), "a=x%26y%3Dz&b=");
    }
}
