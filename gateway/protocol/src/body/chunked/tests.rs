use super::*;
use crate::sigv4::{self, SigningScope};

/// An example of the S3 API reference: 65,536 and 1,024 times the letter `a`.
pub struct Example {
    format: ChunkFormat,
    seed: &'static str,
    signatures: [&'static str; 3],
    trailers: &'static str,
}

pub const LEN: usize = 66_560;

/// "Transferring payload in multiple chunks"
pub const SIGNED: Example = Example {
    format: ChunkFormat::Signed,
    seed: "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9",
    signatures: [
        "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648",
        "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497",
        "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9",
    ],
    trailers: "\r\n",
};

/// "Including trailing headers"
const WITH_TRAILERS: Example = Example {
    format: ChunkFormat::SignedWithTrailers,
    seed: "106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e",
    signatures: [
        "b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2",
        "1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7",
        "2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992",
    ],
    trailers: "x-amz-checksum-crc32c:sOO8/Q==\r\n\
               x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n\r\n",
};

impl Example {
    pub fn body(&self) -> String {
        let [first, second, last] = self.signatures;
        let chunk =
            |size: usize, signature: &str| format!("{size:x};chunk-signature={signature}\r\n{}", "a".repeat(size));
        format!("{}\r\n{}\r\n{}{}", chunk(65_536, first), chunk(1024, second), chunk(0, last), self.trailers)
    }

    pub fn decoder(&self, len: usize) -> AwsChunkedDecoder {
        let date = sigv4::date(1_369_353_600_000).unwrap();
        let scope = SigningScope::s3(&date, "us-east-1");
        let chain = SignatureChain::new(scope, "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", self.seed);
        AwsChunkedDecoder::new(self.format, len as u64, Some(chain))
    }
}

fn unsigned(len: u64) -> AwsChunkedDecoder {
    AwsChunkedDecoder::new(ChunkFormat::UnsignedWithTrailers, len, None)
}

/// The data and the trailers of a body that arrives in pieces of `piece_len` bytes.
fn decode(
    mut decoder: AwsChunkedDecoder,
    body: &str,
    piece_len: usize,
) -> Result<(Vec<u8>, Option<HeaderMap>), IntakeError> {
    let mut data = Vec::new();
    for piece in body.as_bytes().chunks(piece_len) {
        let mut input = Bytes::copy_from_slice(piece);
        while !input.is_empty() {
            data.extend_from_slice(&decoder.step(&mut input)?.unwrap_or_default());
        }
    }
    Ok((data, decoder.finish()?))
}

fn error(decoder: AwsChunkedDecoder, body: &str) -> IntakeError {
    decode(decoder, body, 5000).map(drop).unwrap_err()
}

#[test]
fn the_examples_of_the_reference_are_decoded_however_they_are_split() {
    for piece_len in [1, 2, 83, 5000, 1 << 20] {
        assert_eq!(decode(SIGNED.decoder(LEN), &SIGNED.body(), piece_len), Ok((vec![b'a'; LEN], None)));

        let (data, trailers) = decode(WITH_TRAILERS.decoder(LEN), &WITH_TRAILERS.body(), piece_len).unwrap();
        let trailers = trailers.unwrap();
        assert_eq!(data, vec![b'a'; LEN]);
        assert_eq!(trailers.len(), 1);
        assert_eq!(trailers["x-amz-checksum-crc32c"], "sOO8/Q==");
    }
}

#[test]
fn the_line_ends_of_minio_go_are_accepted() {
    let body = WITH_TRAILERS.body().replace("==\r\n", "==\n\r\n");
    assert!(decode(WITH_TRAILERS.decoder(LEN), &body, 5000).unwrap().1.is_some());
}

#[test]
fn every_signature_is_verified() {
    for example in [SIGNED, WITH_TRAILERS] {
        for signature in example.signatures {
            let body = example.body().replace(signature, &"0".repeat(64));
            assert_eq!(error(example.decoder(LEN), &body), IntakeError::Signature);
        }
        let changed = example.body().replacen("aaaa", "aaba", 1);
        assert_eq!(error(example.decoder(LEN), &changed), IntakeError::Signature);

        let without_key = AwsChunkedDecoder::new(example.format, LEN as u64, None);
        assert_eq!(error(without_key, &example.body()), IntakeError::Signature);
    }

    let changed = |from: &str, to: &str| error(WITH_TRAILERS.decoder(LEN), &WITH_TRAILERS.body().replace(from, to));
    assert_eq!(changed("sOO8", "sOO9"), IntakeError::Signature);
    assert_eq!(changed(":d81f", ":d81e"), IntakeError::Signature);
    assert_eq!(changed("x-amz-trailer-signature", "x-other"), IntakeError::Incomplete);
}

#[test]
fn without_a_key_a_signed_chunk_is_refused_before_its_data() {
    let header = format!("{MAX_SIGNED_CHUNK:x};chunk-signature={}\r\n", SIGNED.seed);
    for format in [ChunkFormat::Signed, ChunkFormat::SignedWithTrailers, ChunkFormat::UnsignedWithTrailers] {
        let mut decoder = AwsChunkedDecoder::new(format, 1 << 30, None);
        assert_eq!(decoder.step(&mut Bytes::from(header.clone())), Err(IntakeError::Signature));
    }
}

#[test]
fn a_body_ends_only_after_its_final_chunk() {
    let body = SIGNED.body();
    let end = body.len() - LINE_END.len();
    for len in (0..100).chain(end - 100..end) {
        assert_eq!(error(SIGNED.decoder(LEN), &body[..len]), IntakeError::Incomplete, "{len}");
    }
    assert_eq!(error(SIGNED.decoder(LEN), &format!("{body}more")), IntakeError::Incomplete);
    assert_eq!(error(unsigned(4), "4\r\nhold\r\n"), IntakeError::Mismatch(ChecksumMismatch::Trailer));
}

#[test]
fn the_data_has_the_declared_length() {
    for len in [0, LEN - 1, LEN + 1] {
        assert_eq!(error(SIGNED.decoder(len), &SIGNED.body()), IntakeError::Incomplete, "{len}");
    }
    for len in [3, 5] {
        assert_eq!(error(unsigned(len), "4\r\nhold\r\n0\r\n\r\n"), IntakeError::Incomplete, "{len}");
    }
}

#[test]
fn malformed_and_oversized_framing_is_refused() {
    let with_trailers = |trailers: String| format!("4\r\nhold\r\n0\r\n{trailers}\r\n");
    assert!(decode(unsigned(4), &with_trailers("a:b\r\n".repeat(100)), 5000).is_ok());
    for body in [
        "\r\nhold\r\n0\r\n\r\n".to_owned(),
        "4\nhold\r\n0\r\n\r\n".to_owned(),
        "4;other\r\nhold\r\n0\r\n\r\n".to_owned(),
        "4\r\nhold\n0\r\n\r\n".to_owned(),
        format!("4{}\r\nhold\r\n0\r\n\r\n", " ".repeat(MAX_HEADER)),
        with_trailers("no colon\r\n".to_owned()),
        with_trailers("no name:b\r\n".to_owned()),
        with_trailers("a:b\r\n".repeat(101)),
        with_trailers(format!("a:{}\r\n", "b".repeat(MAX_TRAILERS))),
    ] {
        assert_eq!(error(unsigned(4), &body), IntakeError::Incomplete, "{body}");
    }

    assert_eq!(error(SIGNED.decoder(4), "4\r\nhold\r\n0\r\n\r\n"), IntakeError::Incomplete);
    let header = format!("{:x};chunk-signature={}\r\n", MAX_SIGNED_CHUNK + 1, SIGNED.seed);
    assert_eq!(error(SIGNED.decoder(1 << 30), &header), IntakeError::TooLarge);
}

#[test]
fn data_is_returned_at_once_and_without_a_copy() {
    let signed_header = format!("{MAX_SIGNED_CHUNK:x};chunk-signature={}\r\n", SIGNED.seed);
    for (mut decoder, header) in
        [(unsigned(5 << 30), "ffffffff\r\n"), (SIGNED.decoder(1 << 30), signed_header.as_str())]
    {
        let mut input = Bytes::from(format!("{header}holdfast"));
        let place = input[header.len()..].as_ptr_range();

        assert_eq!(decoder.step(&mut input), Ok(None));
        assert_eq!(decoder.step(&mut input).unwrap().unwrap().as_ptr_range(), place);
    }
}
