//! The frames of `POST /BUCKET?replica`. An intact frame arrives however it is divided, and a damaged one does not. If
//! the sender has signed the damage, the frame takes bounded memory, and a record that passes validation is consistent.

use arbitrary::Unstructured;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use holdfast_gateway_sync::replication::protocol::frame::{
    IncomingData, OutgoingFrame, PartnerFrameError, decode_response,
};
use holdfast_gateway_sync::replication::protocol::{
    PartnerCall, PartnerRequest, SentContent, SentStep, SentVersion, StagedVersion, StepRequest, validate,
};
use holdfast_wire::encryption::{Encryption, Salt, SealedBy};
use holdfast_wire::id::{BucketId, ClusterId, Seq};
use holdfast_wire::object::{Object, ObjectPart};
use holdfast_wire::replication::{Era, ReadPoint, SharedSettings, SiteAnnouncement, SiteId};

use super::{Edit, one, wait, word};
use crate::bounds::measured;
use crate::second::sigv4::sha256;

const SITE: SiteId = SiteId { cluster: ClusterId(1), bucket: BucketId(1) };
const ERA: Era = Era(2);
/// The bytes before the head: the magic number, the version and two lengths.
const PREFIX: usize = 16;
/// The memory that a frame of a few hundred bytes may take. serde reserves up to 1 MiB for each open list.
const MEMORY: usize = 4 << 20;

pub fn run(data: &[u8]) {
    let _ = decode_response(&[&b"HFR\x01"[..], data].concat());
    let _ = judge(&mut Unstructured::new(data));
}

/// The call that stores `object`.
pub fn apply(object: Object, content: SentContent) -> PartnerCall {
    let step = SentStep::Older(SentVersion { object, content, damaged: false, data_key: None });
    let (key, as_of) = ("k".parse().expect("a valid key"), ReadPoint { era: ERA, index: 9 });
    PartnerCall::Apply(Box::new(StepRequest { key, as_of, read_ms: 1, step }))
}

/// A request with this call, its frame, and the digest that is signed.
pub fn frame(call: PartnerCall, data: &[u8]) -> (PartnerRequest, Vec<u8>, String) {
    let request = PartnerRequest { from: SITE, to: None, era: ERA, call };
    let frame =
        OutgoingFrame::new(&request, data.len() as u64, stream::iter([Ok(Bytes::copy_from_slice(data))]).boxed());
    let body = wait(frame.body.try_collect::<Vec<_>>()).expect("complete data").concat();
    (request, body, frame.digest)
}

/// Reads a frame that arrives in pieces of `piece` bytes.
pub fn receive(body: &[u8], digest: &str, piece: usize) -> Result<(PartnerRequest, Bytes), PartnerFrameError> {
    let pieces: Vec<_> = body.chunks(piece).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
    wait(async {
        let (request, data) = IncomingData::open(stream::iter(pieces).boxed(), digest.as_bytes()).await?;
        Ok((request, data.collect().await?))
    })
}

/// The digest that a faulty sender would sign for `body`.
pub fn digest_of(body: &[u8]) -> String {
    let len = body.get(4..).and_then(<[u8]>::first_chunk).map_or(0, |len| u32::from_be_bytes(*len) as usize);
    sha256(&body[..body.len().min(PREFIX + len)])
}

fn object(u: &mut Unstructured<'_>, len: u64) -> arbitrary::Result<Object> {
    let mut object = Object::default();
    object.summary.size = *one(u, &[len, len, len, 0, u64::MAX])?;
    object.summary.etag = word(u, 4, "")?;
    object.detail.metadata = vec![(word(u, 4, "")?, word(u, 4, "")?)];
    for number in 1..=u.int_in_range(0..=2)? {
        let size = *one(u, &[len, len, 0, u64::MAX])?;
        object.detail.parts.push(ObjectPart { number, size, checksum: None, salt: None });
    }
    if u.int_in_range(0..=3)? == 3 {
        object.detail.seal = Some(Encryption { by: SealedBy::Customer, wrapped: Vec::new(), salt: Salt(1) });
    }
    Ok(object)
}

/// A call, and the data that follows it.
fn call(u: &mut Unstructured<'_>) -> arbitrary::Result<(PartnerCall, Vec<u8>)> {
    let data = word(u, 12, "")?.into_bytes();
    let len = data.len() as u64;
    Ok(match u.int_in_range(0..=7)? {
        0..=2 => (apply(object(u, len)?, SentContent::Attached), data),
        3 => (apply(object(u, len)?, SentContent::Staged), Vec::new()),
        4 => {
            let (key, len) = ("k".parse().expect("a valid key"), *one(u, &[len, u64::MAX])?);
            let staged = StagedVersion { key, seq: Seq::default(), etag: String::new(), len };
            (PartnerCall::StagePart(staged, *one(u, &[1, 1, 0, u16::MAX])?), data)
        }
        5 => {
            let encryption = u.arbitrary::<bool>()?.then(|| "<ServerSideEncryptionConfiguration/>".to_owned());
            let settings = SharedSettings { encryption, ..SharedSettings::default() };
            let (name, complete_ms) = ("bucket".to_owned(), u.arbitrary()?);
            let announced =
                SiteAnnouncement { from: SITE, name, to: SITE, era: ERA, revision: 1, settings, complete_ms };
            (PartnerCall::Announce(Box::new(announced)), Vec::new())
        }
        6 => (PartnerCall::Records { after: None, limit: u.arbitrary()?, as_standby: true }, Vec::new()),
        _ => (PartnerCall::Grant(Era(u.arbitrary()?)), Vec::new()),
    })
}

/// Returns whether the request passed validation.
pub fn judge(u: &mut Unstructured<'_>) -> arbitrary::Result<bool> {
    let (call, data) = call(u)?;
    let ((request, intact, digest), piece) = (frame(call, &data), u.int_in_range(1..=64)?);
    assert_eq!(receive(&intact, &digest, piece), Ok((request, data.into())));
    let mut body = intact.clone();
    for _ in 0..u.int_in_range(0..=2)? {
        Edit::of(u, body.len())?.apply(&mut body);
    }
    assert!(body == intact || receive(&body, &digest, piece).is_err(), "damage was not noticed: {body:?}");

    let (received, held) = measured(|| receive(&body, &digest_of(&body), piece));
    assert!(held <= MEMORY, "{held} bytes for {body:?}");
    let Ok((request, data)) = received else { return Ok(false) };
    if validate::request(&request, data.len() as u64).is_err() {
        return Ok(false);
    }
    if let PartnerCall::Apply(step) = &request.call
        && let Some(SentVersion { object: Object { summary, detail }, content, .. }) = step.step.version()
    {
        let total: u128 = detail.parts.iter().map(|part| u128::from(part.size)).sum();
        assert!(detail.parts.is_empty() || total == u128::from(summary.size), "{request:?}");
        let is_plain = *content == SentContent::Attached && detail.seal.is_none();
        assert!(!is_plain || summary.size == data.len() as u64, "{request:?}");
    }
    Ok(true)
}
