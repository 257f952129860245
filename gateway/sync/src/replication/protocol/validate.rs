//! The rules for a received request. The shards trust a record, so a faulty primary must be stopped here. Pure.
//!
//! A rule must hold for everything that a primary can store, or such an object would never arrive. User metadata and
//! tags therefore have none: form uploads and migrations can give them any text, which is encoded in responses.

use holdfast_gateway_protocol::xml::stored;
use holdfast_gateway_store::verify::PARTS_MAX;
use holdfast_wire::encryption::SealedBy;
use holdfast_wire::id::BucketName;
use holdfast_wire::object::{Object, SystemHeaders};
use holdfast_wire::replication::{Era, SiteAnnouncement};
use http::HeaderValue;
use s3s::dto::ServerSideEncryptionConfiguration;

use super::{ATTACHED_MAX, PartnerCall, PartnerRequest, STORED_MAX, SentContent, SentVersion, StepRequest};

/// The end of the year 9999 in Unix milliseconds. Later times could overflow when a period is added.
pub(crate) const TIME_MAX_MS: u64 = 253_402_300_799_999;

/// The rule that a request breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPartnerRequest {
    #[error("an era is out of range, or later than the announced one")]
    Era,
    #[error("a time is out of range")]
    Time,
    #[error("the size of a version is out of range")]
    Size,
    #[error("the parts of a version are not in order, or do not add up to its size")]
    Parts,
    #[error("a delete marker has data")]
    Marker,
    #[error("a header of a version has characters that HTTP does not allow")]
    Header,
    #[error("a data key is missing, or was sent for a version that has none")]
    DataKey,
    #[error("the data does not have the length that the record implies")]
    DataLength,
    #[error("the announced name or settings are invalid")]
    Announcement,
}

use InvalidPartnerRequest as Invalid;

/// Checks a request that `data_len` bytes of data follow.
pub fn request(request: &PartnerRequest, data_len: u64) -> Result<(), Invalid> {
    require(request.era <= Era::MAX, Invalid::Era)?;
    let expected = match &request.call {
        PartnerCall::Probe | PartnerCall::Records { .. } | PartnerCall::Checksum(_) | PartnerCall::AbortStaging(_) => 0,
        PartnerCall::DatedRecords { .. } | PartnerCall::Recall => 0,
        PartnerCall::Profile | PartnerCall::Rehearse | PartnerCall::CheckAccess => 0,
        PartnerCall::ReadSample(_) | PartnerCall::TryKeys { .. } => 0,
        PartnerCall::FindLost(_) | PartnerCall::ForgetPositions => 0,
        PartnerCall::Announce(announced) => announcement(announced, request).map(|()| 0)?,
        PartnerCall::Grant(era) | PartnerCall::Halt(era) => require(*era <= Era::MAX, Invalid::Era).map(|()| 0)?,
        PartnerCall::Apply(sent) | PartnerCall::ApplyIfProven(sent, _) => step(sent, request.era)?,
        PartnerCall::BeginStaging(staged) => require(staged.len <= STORED_MAX, Invalid::Size).map(|()| 0)?,
        PartnerCall::StagePart(staged, number) => {
            require(staged.len <= STORED_MAX, Invalid::Size)?;
            staged.part(*number).ok_or(Invalid::Parts)?.len
        }
    };
    require(data_len == expected, Invalid::DataLength)
}

fn announcement(announced: &SiteAnnouncement, request: &PartnerRequest) -> Result<(), Invalid> {
    require(announced.era == request.era, Invalid::Era)?;
    require(announced.complete_ms.is_none_or(|time| time <= TIME_MAX_MS), Invalid::Time)?;
    let encryption = announced.settings.encryption.as_deref();
    let readable = encryption.is_none_or(|xml| stored::read::<ServerSideEncryptionConfiguration>(xml).is_ok());
    let named = announced.from == request.from && announced.name.parse::<BucketName>().is_ok();
    require(readable && named, Invalid::Announcement)
}

/// Returns the length of the data that must follow.
fn step(sent: &StepRequest, era: Era) -> Result<u64, Invalid> {
    require(sent.as_of.era == era, Invalid::Era)?;
    require(sent.read_ms <= TIME_MAX_MS, Invalid::Time)?;
    let Some(SentVersion { object, content, data_key, .. }) = sent.step.version() else { return Ok(0) };
    record(object, era)?;
    let (len, known) = (object.stored_len(), *content == SentContent::Known);
    require(known || !object.summary.marker, Invalid::Marker)?;
    let managed = object.detail.seal.as_ref().is_some_and(|seal| seal.by != SealedBy::Customer);
    // A shard needs no content to store an empty version, and would store this one without its key.
    require(!(managed && known && len == 0) && data_key.is_some() == (managed && !known), Invalid::DataKey)?;
    match content {
        SentContent::Attached => require(len <= ATTACHED_MAX, Invalid::Size).map(|()| len),
        SentContent::Known | SentContent::Staged => Ok(0),
    }
}

fn record(object: &Object, era: Era) -> Result<(), Invalid> {
    let Object { summary, detail } = object;
    // A version of a later era would sort above everything that this primary writes.
    require(summary.seq.era() <= era, Invalid::Era)?;
    require(summary.modified_ms.max(detail.noncurrent_ms.unwrap_or(0)) <= TIME_MAX_MS, Invalid::Time)?;
    require(summary.size <= STORED_MAX, Invalid::Size)?;
    let is_bare = summary.size == 0 && detail.parts.is_empty() && detail.seal.is_none();
    require(is_bare || !summary.marker, Invalid::Marker)?;

    let ascending = detail.parts.is_sorted_by(|one, next| one.number < next.number);
    let numbered = detail.parts.iter().all(|part| (1..=PARTS_MAX).contains(&part.number));
    let total = detail.parts.iter().try_fold(0, |total: u64, part| total.checked_add(part.size));
    require(detail.parts.is_empty() || (ascending && numbered && total == Some(summary.size)), Invalid::Parts)?;

    let SystemHeaders {
        content_type,
        content_encoding,
        content_language,
        content_disposition,
        cache_control,
        expires,
        website_redirect_location,
    } = &detail.headers;
    let optional = [
        content_type,
        content_encoding,
        content_language,
        content_disposition,
        cache_control,
        expires,
        website_redirect_location,
        &summary.storage_class,
        &detail.checksum,
    ];
    let of_parts = detail.parts.iter().filter_map(|part| part.checksum.as_ref()).map(|checksum| &checksum.value);
    let key_id = detail.seal.as_ref().and_then(|seal| seal.by.kms()?.key_id.as_ref());
    let mut values = optional.into_iter().flatten().chain([&summary.etag]).chain(of_parts).chain(key_id);
    require(values.all(|value| HeaderValue::from_bytes(value.as_bytes()).is_ok()), Invalid::Header)
}

fn require(holds: bool, otherwise: Invalid) -> Result<(), Invalid> {
    if holds { Ok(()) } else { Err(otherwise) }
}

#[cfg(test)]
#[path = "validate_tests.rs"]
mod tests;
