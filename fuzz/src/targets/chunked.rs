//! Bodies in every mode, with arbitrary chunks and network splits. Valid ones are stored unchanged. A modified one
//! leaves no object, unless the reference decoder finds it equivalent. One target drives a whole gateway, and the other
//! only its decoder.

use arbitrary::Unstructured;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use holdfast_gateway_protocol::body::{AwsChunkedDecoder, ChunkFormat, IntakeError};
use holdfast_gateway_protocol::sigv4::{self, SignatureChain, SigningScope};
use http::HeaderMap;

use super::sigv4::{scope, sign};
use super::{Edit, one};
use crate::second::chunked::{Chain, Mode};
use crate::second::http::Request;
use crate::second::sigv4::{Scope, sha256};
use crate::stand::{Answer, FuzzGateway};

const TRAILER: &str = "x-amz-checksum-crc32";
/// The decoder does not compare a trailer with the data.
const CHECKSUM: &str = "AAAAAA==";

/// CRC-32 (IEEE 802.3), computed bit by bit.
fn crc32(bytes: &[u8]) -> String {
    let sum = bytes.iter().fold(u32::MAX, |sum, byte| {
        (0..8).fold(sum ^ u32::from(*byte), |sum, _| if sum & 1 == 1 { sum >> 1 ^ 0xedb8_8320 } else { sum >> 1 })
    });
    STANDARD.encode((!sum).to_be_bytes())
}

struct Case {
    mode: Mode,
    body: Vec<u8>,
    /// Where chunks end.
    chunks: Vec<usize>,
    edits: Vec<Edit>,
    /// The error in the declared length.
    lie: i8,
    /// Where the network splits the bytes.
    cuts: Vec<usize>,
}

fn places(u: &mut Unstructured<'_>, most: usize, len: usize) -> arbitrary::Result<Vec<usize>> {
    let count = u.int_in_range(0..=most)?;
    let mut places: Vec<usize> = (0..count).map(|_| u.int_in_range(0..=len)).collect::<arbitrary::Result<_>>()?;
    places.sort_unstable();
    Ok(places)
}

fn case(u: &mut Unstructured<'_>) -> arbitrary::Result<Case> {
    let mode = *one(u, &Mode::ALL)?;
    let lie = if u.ratio(1, 8)? { u.arbitrary()? } else { 0 };
    let count = u.int_in_range(0..=2)?;
    // Where edits and cuts may fall is known only roughly.
    let edits = (0..count).map(|_| Edit::of(u, 700)).collect::<arbitrary::Result<_>>()?;
    let cuts = places(u, 6, 1400)?;
    let times = *one(u, &[1, 1, 1, 7, 300])?;
    let body = u.bytes(u.len().min(300))?.repeat(times);
    let chunks = places(u, 4, body.len())?;
    Ok(Case { mode, body, chunks, edits, lie, cuts })
}

/// `bytes`, cut at these places.
fn cut<'a>(mut bytes: &'a [u8], places: &[usize]) -> Vec<&'a [u8]> {
    let (mut pieces, mut done) = (Vec::new(), 0);
    for place in places {
        let (piece, rest) = bytes.split_at((place - done).min(bytes.len()));
        pieces.push(piece);
        (bytes, done) = (rest, *place);
    }
    pieces.push(bytes);
    pieces
}

pub fn run(data: &[u8]) {
    let Ok(case) = case(&mut Unstructured::new(data)) else { return };
    let scope = scope(0);
    let (mode, hash) = (case.mode, sha256(&case.body));
    let mut request = Request { method: "PUT".to_owned(), target: "/bucket/k".to_owned(), ..Request::default() };
    request.add("host", "stand");
    let told = case.body.len() as i64 + i64::from(case.lie);
    if mode != Mode::Hashed {
        request.add("content-encoding", "aws-chunked");
        request.add("x-amz-decoded-content-length", &told.to_string());
    }
    if mode.trails() {
        request.add("x-amz-trailer", TRAILER);
    }
    let seed = sign(&mut request, &scope, &mode.payload(&case.body));
    let chain = Chain { mode, scope, seed, trailer: TRAILER };
    let mut body = chain.encode(&cut(&case.body, &case.chunks), &crc32(&case.body));
    let sound = body.clone();
    case.edits.iter().for_each(|edit| edit.apply(&mut body));
    let meant = chain.decode(&body, &hash).filter(|(bytes, value)| {
        let length = mode == Mode::Hashed || bytes.len() as i64 == told;
        length && value.as_ref().is_none_or(|value| *value == crc32(bytes))
    });
    let edited = body != sound || case.lie != 0 && mode != Mode::Hashed;
    request.body = body;
    let bytes = request.bytes();
    let behind_head = bytes.len() - request.body.len();
    let places: Vec<usize> = case.cuts.iter().map(|place| behind_head.saturating_sub(700) + place).collect();
    let ask = |places: &[usize]| {
        FuzzGateway::with(|stand| {
            let pieces: Vec<Bytes> = cut(&bytes, places).into_iter().map(Bytes::copy_from_slice).collect();
            let answer = stand.ask_whatever(pieces.into_iter().filter(|piece| !piece.is_empty()));
            let there = !stand.keys().is_empty();
            (answer, there.then(|| stand.stored("k")))
        })
    };
    let judge = |(answer, stored): &(Answer, Option<Bytes>)| {
        let shown = || format!("{mode:?} {answer:?}\n{}", String::from_utf8_lossy(&bytes));
        assert_eq!(stored.is_some(), answer.status == 200, "{}", shown());
        if let Some(stored) = stored {
            let (meant, _) = meant.as_ref().unwrap_or_else(|| panic!("a tampered body was taken: {}", shown()));
            assert!(stored == meant, "other bytes were stored than were meant: {}", shown());
        } else {
            assert!(edited, "a sound body was refused: {}", shown());
            assert!((400..500).contains(&answer.status), "refused as what it is not: {}", shown());
        }
    };
    let (whole, split) = (ask(&[]), ask(&places));
    judge(&whole);
    judge(&split);
    assert_eq!(whole.1.is_some(), split.1.is_some(), "it depends on how the network cut: {bytes:?}");
}

/// The data and the trailers that the gateway's decoder finds in `pieces`.
fn decode(
    format: ChunkFormat,
    chain: &Chain,
    len: u64,
    pieces: &[&[u8]],
) -> Result<(Vec<u8>, Option<HeaderMap>), IntakeError> {
    let seconds = sigv4::unix_seconds(&chain.scope.time).expect("a valid time");
    let date = sigv4::date(seconds as u64 * 1000).expect("a valid time");
    let signatures =
        SignatureChain::new(SigningScope::s3(&date, &chain.scope.region), &chain.scope.secret, &chain.seed);
    let mut decoder = AwsChunkedDecoder::new(format, len, Some(signatures));

    let mut data = Vec::new();
    for piece in pieces {
        let mut input = Bytes::copy_from_slice(piece);
        while !input.is_empty() {
            data.extend_from_slice(&decoder.step(&mut input)?.unwrap_or_default());
            assert!(data.len() as u64 <= len, "more data was passed on than was declared");
        }
    }
    Ok((data, decoder.finish()?))
}

pub fn run_decoder(data: &[u8]) {
    let Ok(case) = case(&mut Unstructured::new(data)) else { return };
    let Some(len) = (case.body.len() as u64).checked_add_signed(case.lie.into()) else { return };
    let format = match case.mode {
        Mode::Signed => ChunkFormat::Signed,
        Mode::SignedTrailer => ChunkFormat::SignedWithTrailers,
        Mode::UnsignedTrailer => ChunkFormat::UnsignedWithTrailers,
        Mode::Hashed => return,
    };
    let scope = Scope { time: "20130524T000000Z".to_owned(), ..scope(0) };
    let chain = Chain { mode: case.mode, scope, seed: sha256(b"seed"), trailer: TRAILER };

    let intact = chain.encode(&cut(&case.body, &case.chunks), CHECKSUM);
    let mut body = intact.clone();
    case.edits.iter().for_each(|edit| edit.apply(&mut body));
    let shown = String::from_utf8_lossy(&body);

    let decoded = decode(format, &chain, len, &[&body[..]]);
    assert_eq!(
        decoded,
        decode(format, &chain, len, &cut(&body, &case.cuts)),
        "the result depends on the cuts: {shown}"
    );
    let Ok((bytes, trailers)) = decoded else {
        assert!(body != intact || case.lie != 0, "an intact body was refused: {shown}");
        return;
    };
    assert_eq!(bytes.len() as u64, len, "{shown}");

    // Which trailers may follow is decided after the decoder, so the reference is asked only about the expected one.
    let has_expected_trailers = match &trailers {
        Some(trailers) => trailers.len() == 1 && trailers.get(TRAILER).is_some_and(|value| value == CHECKSUM),
        None => !case.mode.trails(),
    };
    if has_expected_trailers {
        let meant = chain.decode(&body, "").map(|(meant, _)| meant);
        assert!(meant.as_ref() == Some(&bytes), "the reference does not find this data: {shown}");
    } else {
        assert!(body != intact, "the trailer was lost: {shown}");
    }
    assert!(case.mode == Mode::UnsignedTrailer || bytes == case.body, "signed data was changed: {shown}");
}
