use futures::TryStreamExt;
use holdfast_wire::id::{BucketId, ClusterId};
use holdfast_wire::replication::{Era, SiteId};

use super::*;
use crate::replication::protocol::{PartnerCall, PartnerRefusal};

const DATA: &[u8] = b"holdfast";

fn request() -> PartnerRequest {
    let from = SiteId { cluster: ClusterId(7), bucket: BucketId(2) };
    PartnerRequest { from, to: None, era: Era(3), call: PartnerCall::Grant(Era(4)) }
}

fn frame(len: u64, pieces: Vec<Result<&'static [u8], CallError>>) -> OutgoingFrame {
    let data = stream::iter(pieces.into_iter().map(|piece| piece.map(Bytes::from_static)));
    OutgoingFrame::new(&request(), len, data.boxed())
}

/// The body and the digest of a valid request.
async fn sent() -> (Vec<u8>, String) {
    let frame = frame(8, vec![Ok(&DATA[..3]), Ok(&DATA[3..])]);
    let body = frame.body.try_collect::<Vec<_>>().await.unwrap().concat();
    assert_eq!(body.len() as u64, frame.len);
    (body, frame.digest)
}

async fn receive(body: &[u8], digest: &str, piece: usize) -> Result<(PartnerRequest, Bytes), PartnerFrameError> {
    let pieces: Vec<_> = body.chunks(piece).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
    let (request, data) = IncomingData::open(stream::iter(pieces).boxed(), digest.as_bytes()).await?;
    Ok((request, data.collect().await?))
}

#[tokio::test]
async fn a_request_arrives_however_its_body_is_divided() {
    let (body, digest) = sent().await;
    for piece in 1..=body.len() {
        assert_eq!(receive(&body, &digest, piece).await, Ok((request(), Bytes::from_static(DATA))), "{piece}");
    }
}

#[tokio::test]
async fn the_layout_of_a_request_is_stable() {
    let (body, _) = sent().await;
    let expected = b"HFR\x01\0\0\0\x06\0\0\0\0\0\0\0\x08\x07\x02\x00\x03\x02\x04holdfast";
    assert_eq!(body[..body.len() - TRAILER_LEN], expected[..]);
}

#[tokio::test]
async fn every_changed_missing_or_extra_byte_is_noticed() {
    let (body, digest) = sent().await;
    for at in 0..body.len() {
        let mut changed = body.clone();
        changed[at] ^= 1;
        let error = receive(&changed, &digest, 5).await.unwrap_err();
        assert_eq!(error == PartnerFrameError::Checksum, at >= body.len() - DATA.len() - TRAILER_LEN, "{at}");
        assert_eq!(receive(&body[..at], &digest, 5).await, Err(PartnerFrameError::Length), "{at}");
    }
    assert_eq!(receive(&[&body[..], &[0][..]].concat(), &digest, 5).await, Err(PartnerFrameError::Length));
    assert_eq!(receive(&body, "", 5).await, Err(PartnerFrameError::Digest));
}

#[tokio::test]
async fn an_oversized_head_is_refused_before_it_is_read() {
    let (mut body, digest) = sent().await;
    body[4..8].copy_from_slice(&(REPLICA_HEAD_BYTES as u32 + 1).to_be_bytes());
    assert_eq!(receive(&body[..PREFIX_LEN], &digest, 5).await, Err(PartnerFrameError::HeadTooLarge));
}

#[tokio::test]
async fn incomplete_data_gets_no_checksum() {
    for frame in [frame(9, vec![Ok(DATA)]), frame(7, vec![Ok(DATA)]), frame(8, vec![Ok(DATA), Err(CallError::Aborted)])]
    {
        assert_eq!(frame.body.collect::<Vec<_>>().await.last(), Some(&Err(CallError::Aborted)));
    }
}

#[test]
fn a_response_is_told_from_anything_else() {
    let response = PartnerResponse::Refused(PartnerRefusal::Locked);
    let body = encode_response(&response);
    assert_eq!(decode_response(&body), Ok(response));
    assert_eq!(decode_response(&body[..body.len() - 1]), Err(PartnerFrameError::Undecodable));
    assert_eq!(decode_response(&[&body[..], &[0][..]].concat()), Err(PartnerFrameError::Undecodable));
    assert_eq!(decode_response(b"HFR\x02\x01"), Err(PartnerFrameError::Version(2)));
    assert_eq!(decode_response(b"<html>"), Err(PartnerFrameError::Foreign));
}
