//! Signature version 4 in headers, with our key in the other store.

use http::{HeaderMap, HeaderName, HeaderValue, header};
use parking_lot::Mutex;
use s3s_sigv4::{AmzDate, Payload};
use time::OffsetDateTime;
use time::macros::format_description;

use crate::auth::SigningSecret;

const SERVICE: &str = "s3";
const DATE: HeaderName = HeaderName::from_static("x-amz-date");
const HASH: HeaderName = HeaderName::from_static("x-amz-content-sha256");

/// How a body is covered by its request's signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PayloadSigning {
    /// By its SHA-256 in hexadecimal digits.
    Hash(String),
    /// Not at all: it is a stream.
    Unsigned,
    /// Not at all, and a checksum comes behind it.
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

/// What a request says that its signature covers.
pub struct SignableRequest<'a> {
    /// The method.
    pub method: &'a str,
    /// The path, percent-encoded.
    pub path: &'a str,
    /// Parameters, not encoded.
    pub query: &'a [(String, String)],
    /// How the body is covered.
    pub covered: &'a PayloadSigning,
}

/// A value that no signature can cover.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the header {0} is not UTF-8")]
pub struct NonTextHeader(pub HeaderName);

/// Our key there.
pub struct RemoteSigner {
    access_key: String,
    secret: SigningSecret,
    region: String,
    /// The key that is derived for a day, and the day.
    derived: Mutex<(String, [u8; 32])>,
}

impl RemoteSigner {
    /// Signs with this key for `region`.
    pub fn new(access_key: String, secret: SigningSecret, region: String) -> Self {
        Self { access_key, secret, region, derived: Mutex::new((String::new(), [0; 32])) }
    }

    /// Adds the date, the hash of the body and the signature. It covers the host and whatever changes what a request means.
    pub fn sign(&self, said: &SignableRequest<'_>, headers: &mut HeaderMap, now_ms: u64) -> Result<(), NonTextHeader> {
        let format = format_description!("[year][month][day]T[hour][minute][second]Z");
        let now = i64::try_from(now_ms / 1000).ok().and_then(|now| OffsetDateTime::from_unix_timestamp(now).ok());
        let text = now.and_then(|now| now.format(format).ok()).unwrap_or_default();
        let date = AmzDate::parse(&text).expect("a clock tells a time that can be written");
        let (payload, hash) = said.covered.payload();
        let ascii = |text: &str| HeaderValue::from_str(text).expect("digits and letters make a header");
        headers.insert(DATE, ascii(&text));
        headers.insert(HASH, ascii(hash));
        let covers = |name: &HeaderName| {
            *name == header::HOST || name.as_str() == "content-md5" || name.as_str().starts_with("x-amz-")
        };
        let mut signed = Vec::with_capacity(headers.len());
        for (name, value) in headers.iter().filter(|(name, _)| covers(name)) {
            let text = std::str::from_utf8(value.as_bytes()).map_err(|_| NonTextHeader(name.clone()))?;
            signed.push((name.as_str(), text));
        }
        signed.sort_unstable();
        let mut names: Vec<&str> = signed.iter().map(|(name, _)| *name).collect();
        names.dedup();
        let canonical =
            s3s_sigv4::create_canonical_request_with_raw_uri_path(said.method, said.path, said.query, &signed, payload);
        let to_sign = s3s_sigv4::create_string_to_sign(&canonical, &date, &self.region, SERVICE);
        let day = date.fmt_date();
        let signature = hex::encode(s3s_sigv4::calculate_signature_with_key(&to_sign, &self.key(&day, &date)));
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={}/{}/{}/{SERVICE}/aws4_request, SignedHeaders={}, Signature={signature}",
            self.access_key,
            &*day,
            self.region,
            names.join(";"),
        );
        let mut authorization = ascii(&authorization);
        authorization.set_sensitive(true);
        headers.insert(header::AUTHORIZATION, authorization);
        Ok(())
    }

    fn key(&self, day: &str, date: &AmzDate) -> [u8; 32] {
        let mut derived = self.derived.lock();
        if derived.0 != day {
            let key = s3s_sigv4::derive_signing_key(self.secret.expose(), date, &self.region, SERVICE);
            *derived = (day.to_owned(), key);
        }
        derived.1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// "GET Bucket Lifecycle" of the S3 API reference, "Signature Calculations: Examples".
    #[test]
    fn a_request_is_signed_as_the_reference_has_it() {
        let secret = SigningSecret::new("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY");
        let signer = RemoteSigner::new("AKIAIOSFODNN7EXAMPLE".to_owned(), secret, "us-east-1".to_owned());
        let empty = PayloadSigning::Hash("e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855".to_owned());
        let query = [("lifecycle".to_owned(), String::new())];
        let said = SignableRequest { method: "GET", path: "/", query: &query, covered: &empty };
        let host = HeaderValue::from_static("examplebucket.s3.amazonaws.com");
        let mut headers = HeaderMap::from_iter([(header::HOST, host)]);
        // 20130524T000000Z
        signer.sign(&said, &mut headers, 1_369_353_600_000).unwrap();
        let authorization = headers[header::AUTHORIZATION].to_str().unwrap();
        let expected = "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543";
        assert!(authorization.ends_with(&format!("Signature={expected}")), "{authorization}");
    }
}
