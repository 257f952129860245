//! Parses the response headers with which any S3 store describes an object. Pure.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_gateway_protocol::checksum;
use holdfast_gateway_protocol::header::NONCURRENT_SINCE;
use holdfast_wire::encryption::KmsChoice;
use holdfast_wire::lock::{LockMode, ObjectLock, Retention};
use holdfast_wire::object::{Checksum, ChecksumKind, Detail, Object, Summary, SystemHeaders};
use http::HeaderMap;

use super::listing::unix_ms;
use crate::verify::part_count;
use crate::{ObjectHead, PartSize, RemoteError, ServerEncryption};

/// The headers of a response to `GetObject` or `HeadObject`.
#[derive(Clone, Copy)]
pub struct ObjectDescription<'a>(pub &'a HeaderMap);

impl ObjectDescription<'_> {
    pub fn text(self, name: &str) -> Option<String> {
        self.0.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
    }

    /// The ETag, without quotes.
    pub fn etag(self) -> String {
        self.text("etag").unwrap_or_default().trim_matches('"').to_owned()
    }

    /// The modification time in Unix milliseconds.
    fn modified_ms(self) -> Option<u64> {
        let time = httpdate::parse_http_date(&self.text("last-modified")?).ok()?;
        Some(time.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs() * 1000)
    }

    fn checksum(self) -> Option<Checksum> {
        let (algorithm, value) = checksum::ALL
            .into_iter()
            .find_map(|algorithm| Some((algorithm, self.text(checksum::header(algorithm))?)))?;
        let whole =
            part_count(&self.etag()).is_none() || self.text("x-amz-checksum-type").as_deref() == Some("FULL_OBJECT");
        let kind = if whole && !value.contains('-') { ChecksumKind::FullObject } else { ChecksumKind::Composite };
        // A malformed value cannot verify anything.
        checksum::decode(algorithm, value.split('-').next()?)?;
        Some(Checksum { algorithm, kind, value })
    }

    pub fn encryption(self) -> ServerEncryption {
        match self.text("x-amz-server-side-encryption").as_deref() {
            _ if self.0.contains_key("x-amz-server-side-encryption-customer-algorithm") => ServerEncryption::Customer,
            None => ServerEncryption::None,
            Some("AES256") => ServerEncryption::Managed,
            Some(_) => ServerEncryption::Kms,
        }
    }

    /// The parameters of SSE-KMS. MinIO reveals the context, but AWS does not.
    pub fn kms(self) -> KmsChoice {
        let json = self.text("x-amz-server-side-encryption-context").and_then(|text| STANDARD.decode(text).ok());
        KmsChoice {
            key_id: self.text("x-amz-server-side-encryption-aws-kms-key-id").filter(|id| !id.is_empty()),
            context: json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default(),
            bucket_key: self.text("x-amz-server-side-encryption-bucket-key-enabled").as_deref() == Some("true"),
        }
    }

    fn number<N: std::str::FromStr>(self, name: &str) -> Option<N> {
        self.text(name)?.parse().ok()
    }

    /// Interprets the response to a request for a part of `head`. `partial` says whether its status is 206.
    pub fn part_size(self, head: &ObjectHead, partial: bool) -> PartSize {
        let Summary { size: whole, etag, .. } = &head.object.summary;
        match self.number("content-length") {
            // A store that ignores the part number describes the whole object.
            Some(size) if partial || size != *whole || part_count(etag) == Some(1) => {
                PartSize::Known { size, count: self.number("x-amz-mp-parts-count") }
            }
            Some(_) | None => PartSize::Unknown,
        }
    }

    /// Everything that the headers say about a whole object, which does not include its tags.
    pub fn head(self, key: &str, version: Option<&str>) -> Result<ObjectHead, RemoteError> {
        let checksum = self.checksum();
        let summary = Summary {
            size: self.number("content-length").ok_or(RemoteError::invalid_response("the object has no length"))?,
            modified_ms: self.modified_ms().unwrap_or_default(),
            etag: self.etag(),
            checksum: checksum.as_ref().map(|checksum| (checksum.algorithm, checksum.kind)),
            storage_class: self.text("x-amz-storage-class").filter(|class| class != "STANDARD"),
            ..Summary::default()
        };
        let (checksum, noncurrent_ms) = (checksum.map(|checksum| checksum.value), self.number(NONCURRENT_SINCE));
        let object = Object { summary, detail: Detail { checksum, noncurrent_ms, ..self.detail()? } };
        Ok(ObjectHead {
            key: key.to_owned(),
            version: version.map(str::to_owned),
            object,
            encryption: self.encryption(),
            kms: self.kms(),
        })
    }

    /// System headers, metadata and locks.
    fn detail(self) -> Result<Detail, RemoteError> {
        let headers = SystemHeaders {
            content_type: self.text("content-type"),
            content_encoding: self.text("content-encoding"),
            content_language: self.text("content-language"),
            content_disposition: self.text("content-disposition"),
            cache_control: self.text("cache-control"),
            expires: self.text("expires"),
            website_redirect_location: self.text("x-amz-website-redirect-location"),
        };
        let own = |name: &str| Some((name.strip_prefix("x-amz-meta-")?.to_owned(), self.text(name)?));
        let mut metadata: Vec<_> = self.0.keys().filter_map(|name| own(name.as_str())).collect();
        metadata.sort_unstable();
        let until_ms = self.text("x-amz-object-lock-retain-until-date").as_deref().and_then(unix_ms);
        let retention = match (self.text("x-amz-object-lock-mode").as_deref(), until_ms) {
            (None | Some(""), None) => None,
            (Some("GOVERNANCE"), Some(until_ms)) => Some(Retention { mode: LockMode::Governance, until_ms }),
            (Some("COMPLIANCE"), Some(until_ms)) => Some(Retention { mode: LockMode::Compliance, until_ms }),
            _ => return Err(RemoteError::invalid_response("the retention cannot be parsed")),
        };
        let legal_hold = self.text("x-amz-object-lock-legal-hold").map(|hold| hold == "ON");
        Ok(Detail { headers, metadata, lock: ObjectLock { retention, legal_hold }, ..Detail::default() })
    }
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn the_key_and_context_of_sse_kms_survive_a_copy() {
        let context = [("team".to_owned(), "h\"r ü".to_owned())].into();
        let kms = KmsChoice { key_id: Some("arn:aws:kms:hr".to_owned()), context, bucket_key: true };
        let head = ObjectHead { encryption: ServerEncryption::Kms, kms, ..ObjectHead::default() };
        let mut headers = HeaderMap::new();
        for (name, value) in head.encryption_headers() {
            headers.insert(HeaderName::try_from(name).unwrap(), HeaderValue::try_from(value).unwrap());
        }
        let described = ObjectDescription(&headers);
        assert_eq!((described.encryption(), described.kms()), (head.encryption, head.kms));
    }
}
