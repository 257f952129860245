//! `If-Match` and `If-None-Match` in CreateMultipartUpload. minio-go sends them there, and does not repeat them at the
//! completion, where they have to be evaluated. Pure.
//!
//! The stored upload has no field for them, so they travel in the ID that the client gets:
//!
//! ```text
//!  80 bits of an ordinary ID | 48 bits of a mark | "." | the headers, in base64
//!  └────────────── the stored ID ──────────────┘
//! ```
//!
//! The condition cannot get lost. Release 0.2.0 does not know such an ID, and the mark tells that an ID from a listing
//! lacks its headers. A client that edits them chooses another condition, as it could have at the start, and the access
//! check sees the one that is enforced.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_wire::id::UploadId;
use http::{HeaderMap, HeaderName, header};
use s3s::dto::{CompleteMultipartUploadInput, ETagCondition};
use s3s::{S3Result, s3_error};
use serde::{Deserialize, Serialize};

const MARK_MASK: u128 = (1 << 48) - 1;
/// Marks an upload with only `If-None-Match: *`, which can therefore be completed with its stored ID too.
const IF_ABSENT_MARK: u128 = 0x9e37_79b9_7f4a;
/// Marks an upload with any other condition.
const OTHER_MARK: u128 = 0x9e37_79b9_7f4b;
/// The maximum size of each header in bytes. The ID is part of the URL of every part.
const HEADER_MAX: usize = 256;

/// The conditional headers, as they were sent. Clients keep this encoding across upgrades, so it must not change.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadCondition {
    if_match: Option<String>,
    if_none_match: Option<String>,
}

impl UploadCondition {
    /// The condition of a CreateMultipartUpload request, if it has one.
    pub fn of(headers: &HeaderMap) -> S3Result<Option<Self>> {
        let if_match = header_text(headers, header::IF_MATCH)?;
        let if_none_match = header_text(headers, header::IF_NONE_MATCH)?;
        Ok((if_match.is_some() || if_none_match.is_some()).then_some(Self { if_match, if_none_match }))
    }

    fn if_absent() -> Self {
        Self { if_match: None, if_none_match: Some("*".to_owned()) }
    }

    /// The ID to store instead of `id`.
    pub fn mark(&self, id: UploadId) -> UploadId {
        let mark = if *self == Self::if_absent() { IF_ABSENT_MARK } else { OTHER_MARK };
        UploadId((id.0 & !MARK_MASK) | mark)
    }

    /// The ID that the client gets for the upload with this [marked](Self::mark) ID.
    pub fn client_id(&self, stored: UploadId) -> String {
        let headers = postcard::to_vec(self).expect("texts are always encodable");
        format!("{stored}.{}", URL_SAFE_NO_PAD.encode(headers))
    }

    /// The condition of the upload that a client's ID names.
    fn of_id(text: &str) -> S3Result<Option<Self>> {
        let Some(mark) = mark_of(text) else { return Ok(None) };
        match text.split_once('.') {
            Some((_, headers)) => {
                let bytes = URL_SAFE_NO_PAD.decode(headers).map_err(|_| s3_error!(NoSuchUpload))?;
                postcard::from_bytes(&bytes).map(Some).map_err(|_| s3_error!(NoSuchUpload))
            }
            None if mark == IF_ABSENT_MARK => Ok(Some(Self::if_absent())),
            None => Err(s3_error!(
                InvalidRequest,
                "This upload has a condition. Complete it with the upload ID that CreateMultipartUpload returned."
            )),
        }
    }
}

/// A client's upload ID without the condition. Other IDs, such as those of remote stores, stay as they are.
pub fn stored_id(text: &str) -> &str {
    match text.split_once('.') {
        Some((stored, _)) if mark_of(text).is_some() => stored,
        _ => text,
    }
}

/// Adds the upload's condition to those of its completion.
pub fn add_to(input: &mut CompleteMultipartUploadInput) -> S3Result<()> {
    let Some(condition) = UploadCondition::of_id(&input.upload_id)? else { return Ok(()) };
    for (field, text) in
        [(&mut input.if_match, condition.if_match), (&mut input.if_none_match, condition.if_none_match)]
    {
        let Some(text) = text else { continue };
        let at_start: ETagCondition = text.parse().map_err(|_| s3_error!(NoSuchUpload))?;
        if field.as_ref().is_some_and(|at_completion| *at_completion != at_start) {
            return Err(s3_error!(InvalidRequest, "The condition differs from that of CreateMultipartUpload."));
        }
        *field = Some(at_start);
    }
    Ok(())
}

fn mark_of(text: &str) -> Option<u128> {
    let id: UploadId = text.split('.').next()?.parse().ok()?;
    let mark = id.0 & MARK_MASK;
    matches!(mark, IF_ABSENT_MARK | OTHER_MARK).then_some(mark)
}

/// Reads a header as s3s does for PutObject, where an empty one is absent.
fn header_text(headers: &HeaderMap, name: HeaderName) -> S3Result<Option<String>> {
    let lines: Vec<_> = headers.get_all(&name).iter().map(|line| line.to_str().ok()).collect();
    match lines[..] {
        [] | [Some("")] => Ok(None),
        [Some(text)] if text.len() <= HEADER_MAX && text.parse::<ETagCondition>().is_ok() => Ok(Some(text.to_owned())),
        _ => Err(s3_error!(InvalidArgument, "The {name} header must be * or an ETag of at most {HEADER_MAX} bytes.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client_id(name: HeaderName, value: &str) -> String {
        let headers = HeaderMap::from_iter([(name, value.parse().unwrap())]);
        let condition = UploadCondition::of(&headers).unwrap().unwrap();
        condition.client_id(condition.mark(UploadId(u128::MAX)))
    }

    #[test]
    fn the_encoding_is_stable_and_is_no_id_of_an_older_release() {
        let id = client_id(header::IF_NONE_MATCH, "*");
        assert_eq!(id, "ffffffffffffffffffff9e3779b97f4a.AAEBKg");
        assert!(id.parse::<UploadId>().is_err());
        assert_eq!(stored_id(&id), &id[..32]);
    }

    #[test]
    fn an_id_that_has_lost_a_part_of_its_condition_completes_nothing() {
        let id = client_id(header::IF_MATCH, "\"abc\"");
        assert_eq!(UploadCondition::of_id(&id).unwrap().unwrap().if_match.as_deref(), Some("\"abc\""));
        for length in 32..id.len() {
            assert!(UploadCondition::of_id(&id[..length]).is_err(), "{length}");
        }
    }

    #[test]
    fn other_ids_are_left_alone() {
        for id in ["0123456789abcdef0123456789abcdef", "0123456789abcdef0123456789abcdef.AAEBKg", "VXBs.b2Fk", ""] {
            assert_eq!(stored_id(id), id);
            assert_eq!(UploadCondition::of_id(id).unwrap(), None);
        }
    }
}
