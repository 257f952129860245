//! Signs requests to a remote with Signature Version 4.

use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_gateway_protocol::sigv4::{self, SigningKey, SigningScope};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use parking_lot::Mutex;
use s3s_sigv4::{AmzDate, Payload};

const DATE: HeaderName = HeaderName::from_static("x-amz-date");
const TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");
const HASH: HeaderName = HeaderName::from_static("x-amz-content-sha256");

/// How the signature covers the body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PayloadSigning {
    /// By its SHA-256, in hex.
    Hash(String),
    /// Not at all, because it is streamed.
    Unsigned,
    /// Not at all, and a checksum follows in a trailer.
    UnsignedTrailer,
}

impl PayloadSigning {
    fn payload(&self) -> (Payload<'_>, &str) {
        match self {
            Self::Hash(hash) => (Payload::SingleChunk(hash), hash),
            Self::Unsigned => (Payload::Unsigned, "UNSIGNED-PAYLOAD"),
            Self::UnsignedTrailer => (Payload::UnsignedMultipleChunksWithTrailer, "STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
        }
    }
}

/// The parts of a request that are signed, besides its headers.
pub struct SignableRequest<'a> {
    pub method: &'a str,
    /// The path, percent-encoded.
    pub path: &'a str,
    /// The query parameters, not encoded.
    pub query: &'a [(String, String)],
    pub signing: &'a PayloadSigning,
    /// The bucket's region, if it is not the configured one.
    pub region: Option<&'a str>,
}

/// A header that cannot be signed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the header {0} is not UTF-8")]
pub struct NonTextHeader(pub HeaderName);

/// The secret part of a remote's credentials.
pub struct RemoteSecret {
    key: SigningSecret,
    session_token: Option<HeaderValue>,
}

impl RemoteSecret {
    /// Returns the text that is encrypted and stored: the secret key, then the session token on a second line.
    pub fn join(key: &str, session_token: Option<&str>) -> String {
        session_token.map_or_else(|| key.to_owned(), |token| format!("{key}\n{token}"))
    }

    /// The inverse of [`join`](Self::join); `None` if the token is not a valid header value.
    pub fn parse(text: &str) -> Option<Self> {
        let Some((key, token)) = text.split_once('\n') else {
            return Some(Self { key: SigningSecret::new(text), session_token: None });
        };
        let mut token = HeaderValue::from_str(token).ok()?;
        token.set_sensitive(true);
        Some(Self { key: SigningSecret::new(key), session_token: Some(token) })
    }
}

pub struct RemoteSigner {
    access_key: String,
    secret: RemoteSecret,
    region: String,
    /// The most recent signing key, with its day and region.
    derived: Mutex<Option<(String, SigningKey)>>,
}

impl RemoteSigner {
    pub fn new(access_key: String, secret: RemoteSecret, region: String) -> Self {
        Self { access_key, secret, region, derived: Mutex::default() }
    }

    pub fn region(&self) -> &str {
        &self.region
    }

    /// Adds the date, the payload hash, the session token and the signature. Ceph rejects an unsigned `Content-Type`.
    pub fn sign(
        &self,
        request: &SignableRequest<'_>,
        headers: &mut HeaderMap,
        now_ms: u64,
    ) -> Result<(), NonTextHeader> {
        let date = sigv4::date(now_ms).expect("the clock returns a valid time");
        let (payload, hash) = request.signing.payload();
        let ascii = |text: &str| HeaderValue::from_str(text).expect("digits and letters make a header");
        headers.insert(DATE, ascii(&date.fmt_iso8601()));
        headers.insert(HASH, ascii(hash));
        headers.extend(self.secret.session_token.clone().map(|token| (TOKEN, token)));
        let region = request.region.unwrap_or(&self.region);
        let covers = |name: &HeaderName| {
            matches!(name.as_str(), "host" | "content-md5" | "content-type") || name.as_str().starts_with("x-amz-")
        };
        let mut signed = Vec::with_capacity(headers.len());
        for (name, value) in headers.iter().filter(|(name, _)| covers(name)) {
            let text = std::str::from_utf8(value.as_bytes()).map_err(|_| NonTextHeader(name.clone()))?;
            signed.push((name.as_str(), text));
        }
        signed.sort_unstable();
        let canonical = s3s_sigv4::create_canonical_request_with_raw_uri_path(
            request.method,
            request.path,
            request.query,
            &signed,
            payload,
        );
        let scope = SigningScope::s3(&date, region);
        let signature = scope.signature(&self.key(&date, region), &canonical);
        let mut authorization = ascii(&scope.authorization(&self.access_key, &signed, &signature));
        authorization.set_sensitive(true);
        headers.insert(header::AUTHORIZATION, authorization);
        Ok(())
    }

    fn key(&self, date: &AmzDate, region: &str) -> SigningKey {
        let day = date.fmt_date();
        let mut derived = self.derived.lock();
        match &*derived {
            Some((scope, key)) if scope.strip_prefix(day.as_str()) == Some(region) => key.clone(),
            _ => {
                let key = SigningScope::s3(date, region).key(self.secret.key.expose());
                *derived = Some((format!("{day}{region}"), key.clone()));
                key
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// "GET Bucket Lifecycle" of the S3 API reference, "Signature Calculations: Examples".
    #[test]
    fn a_request_is_signed_as_the_reference_has_it() {
        let secret = RemoteSecret::parse("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY").unwrap();
        let signer = RemoteSigner::new("AKIAIOSFODNN7EXAMPLE".to_owned(), secret, "us-east-1".to_owned());
        let empty = PayloadSigning::Hash("e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855".to_owned());
        let query = [("lifecycle".to_owned(), String::new())];
        let request = SignableRequest { method: "GET", path: "/", query: &query, signing: &empty, region: None };
        let host = HeaderValue::from_static("examplebucket.s3.amazonaws.com");
        let mut headers = HeaderMap::from_iter([(header::HOST, host)]);
        // 20130524T000000Z
        signer.sign(&request, &mut headers, 1_369_353_600_000).unwrap();
        let authorization = headers[header::AUTHORIZATION].to_str().unwrap();
        let expected = "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543";
        assert!(authorization.ends_with(&format!("Signature={expected}")), "{authorization}");
    }
}
