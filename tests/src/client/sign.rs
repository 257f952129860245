//! AWS Signature Version 4 in the `Authorization` header or the query, written from the S3 API reference
//! ("Authenticating Requests") so that it is independent of the server's.

use std::fmt::Write as _;
use std::time::{SystemTime, UNIX_EPOCH};

use hmac::{Hmac, KeyInit, Mac};
use http::header::{AUTHORIZATION, HOST, HeaderMap, HeaderName, HeaderValue};
use sha2::{Digest, Sha256};

/// The region that every client of the tests names.
pub const REGION: &str = "us-east-1";

/// The payload hash of a body that is not signed.
pub const UNSIGNED: &str = "UNSIGNED-PAYLOAD";

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// An access key and its secret.
#[derive(Clone, Debug)]
pub struct Keys {
    pub access: String,
    /// Secret access key.
    pub secret: String,
}

/// Signs requests, and caches the day's derived key.
#[derive(Clone, Debug)]
pub struct Signer {
    keys: Keys,
    pub(super) region: &'static str,
    pub(super) service: &'static str,
    day: String,
    pub(super) key: [u8; 32],
}

impl Signer {
    pub fn new(keys: Keys) -> Self {
        Self { keys, region: REGION, service: "s3", day: String::new(), key: [0; 32] }
    }

    /// Adds `x-amz-date`, `x-amz-content-sha256` and `authorization`. `path` is percent-encoded already, `query` is
    /// not; `host`, `content-md5` and every `x-amz-` header that is there get signed.
    pub fn sign(
        &mut self,
        method: &str,
        path: &str,
        query: &[(String, String)],
        headers: &mut HeaderMap,
        payload: &str,
        now: SystemTime,
    ) {
        let instant = self.begin(now);
        headers.insert(HeaderName::from_static("x-amz-date"), ascii(&instant));
        headers.insert(HeaderName::from_static("x-amz-content-sha256"), ascii(payload));
        let signature = self.signature(method, path, query, headers, payload, &instant);
        let (credential, names) = (self.credential(), signed_names(headers).join(";"));
        let authorization =
            format!("{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={signature}");
        headers.insert(AUTHORIZATION, ascii(&authorization));
    }

    /// Signs as [`sign`](Self::sign) does, but in the query, as a presigned URL that is valid for a minute.
    pub fn presign(
        &mut self,
        method: &str,
        path: &str,
        query: &mut Vec<(String, String)>,
        headers: &HeaderMap,
        now: SystemTime,
    ) {
        let instant = self.begin(now);
        let parameters = [
            ("X-Amz-Algorithm", ALGORITHM.to_owned()),
            ("X-Amz-Credential", self.credential()),
            ("X-Amz-Date", instant.clone()),
            ("X-Amz-Expires", "60".to_owned()),
            ("X-Amz-SignedHeaders", signed_names(headers).join(";")),
        ];
        query.extend(parameters.map(|(name, value)| (name.to_owned(), value)));
        let signature = self.signature(method, path, query, headers, UNSIGNED, &instant);
        query.push(("X-Amz-Signature".to_owned(), signature));
    }

    /// Derives the key for the day of `now`, and returns the timestamp.
    fn begin(&mut self, now: SystemTime) -> String {
        let (day, instant) = stamp(now);
        if self.day != day {
            self.key = derive(&self.keys.secret, &day, self.region, self.service);
            self.day = day;
        }
        instant
    }

    fn scope(&self) -> String {
        format!("{}/{}/{}/aws4_request", self.day, self.region, self.service)
    }

    fn credential(&self) -> String {
        format!("{}/{}", self.keys.access, self.scope())
    }

    fn signature(
        &self,
        method: &str,
        path: &str,
        query: &[(String, String)],
        headers: &HeaderMap,
        payload: &str,
        instant: &str,
    ) -> String {
        let names = signed_names(headers);
        let mut canonical = format!("{method}\n{path}\n{}\n", query_string(query));
        for name in &names {
            let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).trim().to_owned();
            let values: Vec<String> = headers.get_all(*name).iter().map(text).collect();
            let _ = writeln!(canonical, "{name}:{}", values.join(","));
        }
        let _ = write!(canonical, "\n{}\n{payload}", names.join(";"));
        let digest = hex::encode(Sha256::digest(canonical.as_bytes()));
        hex::encode(mac(&self.key, format!("{ALGORITHM}\n{instant}\n{}\n{digest}", self.scope()).as_bytes()))
    }
}

/// The names of the headers that get signed, sorted.
fn signed_names(headers: &HeaderMap) -> Vec<&str> {
    let is_signed = |name: &&str| {
        *name == HOST.as_str() || name.starts_with("x-amz-") || name.starts_with("x-minio-") || *name == "content-md5"
    };
    let mut names: Vec<&str> = headers.keys().map(HeaderName::as_str).filter(is_signed).collect();
    names.sort_unstable();
    names
}

/// A query string in canonical order and encoding.
pub fn query_string(query: &[(String, String)]) -> String {
    let mut pairs: Vec<(String, String)> = query.iter().map(|(k, v)| (encode(k, false), encode(v, false))).collect();
    pairs.sort();
    pairs.iter().map(|(k, v)| format!("{k}={v}")).collect::<Vec<_>>().join("&")
}

/// Percent-encodes all but unreserved characters, and `/` unless `keep_slash`.
pub fn encode(text: &str, keep_slash: bool) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => out.push(byte as char),
            b'/' if keep_slash => out.push('/'),
            _ => {
                let _ = write!(out, "%{byte:02X}");
            }
        }
    }
    out
}

fn ascii(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).expect("printable ASCII")
}

pub(super) fn mac(key: &[u8], data: &[u8]) -> [u8; 32] {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(data);
    mac.finalize().into_bytes().into()
}

pub(super) fn derive(secret: &str, day: &str, region: &str, service: &str) -> [u8; 32] {
    let day_key = mac(format!("AWS4{secret}").as_bytes(), day.as_bytes());
    let region_key = mac(&day_key, region.as_bytes());
    let service_key = mac(&region_key, service.as_bytes());
    mac(&service_key, b"aws4_request")
}

/// `YYYYMMDD` and `YYYYMMDDTHHMMSSZ` (civil date from days: Howard Hinnant's "chrono-compatible" algorithm).
pub(super) fn stamp(now: SystemTime) -> (String, String) {
    let seconds = now.duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs());
    let days = (seconds / 86_400) as i64 + 719_468;
    let era = days.div_euclid(146_097);
    let of_era = days.rem_euclid(146_097);
    let year_of_era = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted = (5 * of_year + 2) / 153;
    let day = of_year - (153 * shifted + 2) / 5 + 1;
    let month = if shifted < 10 { shifted + 3 } else { shifted - 9 };
    let year = year_of_era + era * 400 + i64::from(month <= 2);
    let date = format!("{year:04}{month:02}{day:02}");
    let (hour, minute, second) = (seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
    let instant = format!("{date}T{hour:02}{minute:02}{second:02}Z");
    (date, instant)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// The worked example of the S3 API reference: GET Object with a Range header is signed there with `range`, which
    /// this signer leaves out; the bucket listing example has no such header.
    #[test]
    fn signs_the_list_example_of_the_api_reference() {
        let keys =
            Keys { access: "AKIAIOSFODNN7EXAMPLE".into(), secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".into() };
        let mut headers = HeaderMap::new();
        headers.insert(HOST, "examplebucket.s3.amazonaws.com".parse().unwrap());
        let query = [("max-keys".to_owned(), "2".to_owned()), ("prefix".to_owned(), "J".to_owned())];
        let empty = hex::encode(Sha256::digest(b""));
        let now = UNIX_EPOCH + Duration::from_secs(1_369_353_600);
        Signer::new(keys).sign("GET", "/", &query, &mut headers, &empty, now);
        let authorization = headers[AUTHORIZATION].to_str().unwrap();
        assert!(
            authorization.ends_with("Signature=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"),
            "{authorization}"
        );
    }
}
