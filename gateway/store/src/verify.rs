//! The rule for verifying data against what its source reports. Pure.
//!
//! A checksum decides if there is one. Otherwise the ETag does, if it consists of MD5 digests. Otherwise only the length
//! is checked. The checksum comes first because a migrated object keeps its ETag, but not always its parts or its
//! encryption method.

use holdfast_gateway_protocol::checksum;
use holdfast_gateway_protocol::checksum::claim::ChecksumClaim;
use holdfast_gateway_protocol::checksum::combine;
use holdfast_gateway_protocol::document_limits::COMPLETION_PARTS;
use holdfast_wire::object::{Checksum, ChecksumAlgorithm, ChecksumKind};
use http::HeaderMap;

use super::object::{ObjectHead, PartPlan, ServerEncryption, StoredPart};

/// The maximum number of parts of an object.
pub const PARTS_MAX: u16 = COMPLETION_PARTS as u16;

/// What an ETag says about an object's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtagKind {
    /// The MD5 of the data.
    Md5([u8; 16]),
    /// The MD5 of the parts' MD5s.
    Md5OfParts,
    Opaque,
}

impl EtagKind {
    /// Classifies an unquoted ETag. SSE-S3 does not change it, but SSE-KMS and SSE-C do ("Object" in the S3 API
    /// reference).
    pub fn of(etag: &str, encryption: ServerEncryption) -> Self {
        let digest = etag.split_once('-').map_or(etag, |(digest, _)| digest);
        match (encryption, hex::decode(digest).ok().and_then(|digest| digest.try_into().ok())) {
            (ServerEncryption::Kms | ServerEncryption::Customer, _) | (_, None) => Self::Opaque,
            (_, Some(md5)) if digest == etag => Self::Md5(md5),
            (_, Some(_)) if part_count(etag).is_some() => Self::Md5OfParts,
            (_, Some(_)) => Self::Opaque,
        }
    }
}

/// The number of parts that an ETag names.
pub fn part_count(etag: &str) -> Option<u16> {
    etag.split_once('-')?.1.parse().ok().filter(|count| (1..=PARTS_MAX).contains(count))
}

/// What an object's data must match if it is read in one piece; `None` if only the length can be checked.
///
/// `algorithm` is the checksum that the reader wants to compute instead of the object's own.
pub fn claim(head: &ObjectHead, algorithm: Option<ChecksumAlgorithm>) -> Option<ChecksumClaim> {
    let (md5, value) = match (head.object.checksum(), EtagKind::of(&head.object.summary.etag, head.encryption)) {
        (Some(stored), _) if stored.kind == ChecksumKind::FullObject => {
            (None, Some(stored).filter(|stored| algorithm.is_none_or(|wanted| wanted == stored.algorithm)))
        }
        (_, EtagKind::Md5(md5)) => (Some(checksum::encode(&md5)), None),
        (_, EtagKind::Md5OfParts | EtagKind::Opaque) => (None, None),
    };
    let value = value.as_ref().map(|stored| (stored.algorithm, stored.value.as_str()));
    let claim = ChecksumClaim::new(md5.as_deref(), value.as_slice(), &HeaderMap::new()).ok();
    claim.filter(|_| md5.is_some() || value.is_some())
}

/// Whether the copied parts match the source; `None` if that cannot be determined. `computed` is their checksum.
pub fn parts_match(
    head: &ObjectHead,
    plan: &PartPlan,
    parts: &[StoredPart],
    computed: Option<&Checksum>,
) -> Option<bool> {
    let comparable = |stored: &Checksum| {
        (stored.algorithm, stored.kind) == plan.checksum && (plan.original || stored.kind == ChecksumKind::FullObject)
    };
    if let Some((stored, computed)) = head.object.checksum().filter(comparable).zip(computed) {
        // Some stores omit the number of parts.
        return Some(computed.value.split('-').next() == stored.value.split('-').next());
    }
    let etag = &head.object.summary.etag;
    let computed = combine::etag(parts.iter().map(|part| part.etag.as_str()));
    (plan.original && EtagKind::of(etag, head.encryption) == EtagKind::Md5OfParts)
        .then(|| computed.is_some_and(|computed| computed.eq_ignore_ascii_case(etag)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etags_are_md5s_except_with_kms_or_customer_keys() {
        let md5 = "d41d8cd98f00b204e9800998ecf8427e";
        for encryption in [ServerEncryption::None, ServerEncryption::Managed] {
            assert!(matches!(EtagKind::of(md5, encryption), EtagKind::Md5([0xd4, .., 0x7e])));
            assert_eq!(EtagKind::of(&format!("{md5}-3"), encryption), EtagKind::Md5OfParts);
        }
        for encryption in [ServerEncryption::Kms, ServerEncryption::Customer] {
            assert_eq!(EtagKind::of(md5, encryption), EtagKind::Opaque);
        }
        for other in ["", "d41d", &format!("{md5}-x"), &format!("{md5}-0")] {
            assert_eq!(EtagKind::of(other, ServerEncryption::None), EtagKind::Opaque, "{other}");
        }
    }
}
