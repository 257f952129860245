//! What another store says of an object beside its bytes.

use holdfast_wire::lock::{LockMode, ObjectLock, Retention};
use holdfast_wire::object::{Checksum, ChecksumKind, Detail, SystemHeaders};
use http::{HeaderMap, Method};
use s3s::S3ErrorCode;

use super::error::RemoteError;
use super::listing::unix_ms;
use super::record;
use super::request::OutgoingRequest;
use super::store::{RemoteRequestError, RemoteStore};
use crate::checksum;
use crate::checksum::claim::ChecksumClaim;

/// The headers of an answer about a whole object.
#[derive(Clone, Copy)]
pub struct ObjectDescription<'a>(pub &'a HeaderMap);

impl ObjectDescription<'_> {
    /// One of them.
    pub fn text(self, name: &str) -> Option<String> {
        self.0.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
    }

    /// The entity tag, without quotes.
    pub fn etag(self) -> String {
        self.text("etag").unwrap_or_default().trim_matches('"').to_owned()
    }

    /// When it was written, Unix milliseconds.
    pub fn modified_ms(self) -> Option<u64> {
        let time = httpdate::parse_http_date(&self.text("last-modified")?).ok()?;
        Some(time.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs() * 1000)
    }

    /// How many parts the entity tag speaks of.
    pub fn parts(self) -> Option<u16> {
        self.etag().split_once('-')?.1.parse().ok().filter(|count| (1..=10_000).contains(count))
    }

    /// Whether the store has encrypted it with a key of its own.
    pub fn is_encrypted(self) -> bool {
        self.0.contains_key("x-amz-server-side-encryption")
    }

    /// Whether the entity tag is made of MD5s of the bytes. Of encrypted objects that is certain only with SSE-S3 and one piece.
    pub fn has_md5(self) -> bool {
        let plain =
            self.text("x-amz-server-side-encryption").is_none_or(|how| how == "AES256" && self.parts().is_none());
        plain
            && !self.0.contains_key("x-amz-server-side-encryption-customer-algorithm")
            && self.etag().split('-').next().is_some_and(|md5| md5.len() == 32 && hex::decode(md5).is_ok())
    }

    /// The checksum that is kept with it.
    pub fn checksum(self) -> Option<Checksum> {
        let (algorithm, value) = checksum::ALL
            .into_iter()
            .find_map(|algorithm| Some((algorithm, self.text(checksum::header(algorithm))?)))?;
        let whole = self.parts().is_none() || self.text("x-amz-checksum-type").as_deref() == Some("FULL_OBJECT");
        let kind = if whole && !value.contains('-') { ChecksumKind::FullObject } else { ChecksumKind::Composite };
        Some(Checksum { algorithm, kind, value })
    }

    /// What must hold of its bytes in one piece.
    pub fn claim(self) -> Result<ChecksumClaim, RemoteError> {
        let md5 = hex::decode(self.etag()).ok().filter(|_| self.has_md5()).map(|md5| checksum::encode(&md5));
        let whole = self.checksum().filter(|told| told.kind == ChecksumKind::FullObject);
        let value = whole.as_ref().map(|told| (told.algorithm, told.value.as_str()));
        ChecksumClaim::new(md5.as_deref(), value.as_slice(), &HeaderMap::new())
            .map_err(|_| RemoteError::nonsense("a checksum that is none"))
    }

    /// System headers, metadata and locks.
    pub fn detail(self) -> Result<Detail, RemoteError> {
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
            _ => return Err(RemoteError::nonsense("a retention that cannot be read")),
        };
        let legal_hold = self.text("x-amz-object-lock-legal-hold").map(|hold| hold == "ON");
        Ok(Detail { headers, metadata, lock: ObjectLock { retention, legal_hold }, ..Detail::default() })
    }
}

impl RemoteStore {
    /// Asks for a document.
    pub async fn text(&self, outgoing: &OutgoingRequest) -> Result<String, RemoteRequestError> {
        let (_, body) = self.read(outgoing).await?.document().await?;
        Ok(String::from_utf8(body.into()).map_err(|_| RemoteError::nonsense("a document that is no UTF-8"))?)
    }

    /// The tags of the version that `object` asks for. Its head would tell their number only to some keys.
    pub async fn tags(&self, object: &OutgoingRequest) -> Result<Vec<(String, String)>, RemoteRequestError> {
        match self.text(&beside(object, "tagging")).await {
            Err(RemoteRequestError::Said(error)) if *error.code() == S3ErrorCode::NotImplemented => Ok(Vec::new()),
            document => Ok(record::tags(&document?).ok_or(RemoteError::nonsense("tags that cannot be read"))?),
        }
    }

    /// Fails if the head of `object` has shown no more than `shown` because our key may not see its locks.
    pub async fn shows_locks(&self, object: &OutgoingRequest, shown: ObjectLock) -> Result<(), RemoteRequestError> {
        let unshown =
            [shown.retention.is_none().then_some("retention"), shown.legal_hold.is_none().then_some("legal-hold")];
        for what in unshown.into_iter().flatten() {
            match self.read(&beside(object, what)).await {
                Err(RemoteRequestError::Said(error)) if *error.code() != S3ErrorCode::AccessDenied => {}
                answer => drop(answer?),
            }
        }
        Ok(())
    }
}

fn beside(object: &OutgoingRequest, what: &str) -> OutgoingRequest {
    OutgoingRequest { method: Method::GET, headers: HeaderMap::new(), ..object.clone() }.with(what, "")
}
