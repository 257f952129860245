//! The checksums that a client declares in headers and trailers, and their verification.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_wire::object::{Checksum, ChecksumAlgorithm};
use holdfast_wire::planted::PlantedBug;
use http::HeaderMap;

use super::{DEFAULT, by_header, by_name, decode, full, header, name};

/// The reason why a checksum declaration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChecksumClaimError {
    /// `Content-MD5` is not the base64 of 16 bytes.
    #[error("The Content-MD5 you specified was invalid.")]
    Md5,
    /// A checksum is not the base64 of the algorithm's length.
    #[error("Value for {} header is invalid.", header(*.0))]
    Value(ChecksumAlgorithm),
    /// More than one checksum.
    #[error("Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.")]
    Several,
    /// `x-amz-trailer` names something that is not a checksum.
    #[error("The value specified in the x-amz-trailer header is not supported")]
    Trailer,
    /// The named algorithm is unknown or differs from that of the checksum.
    #[error("Value for x-amz-sdk-checksum-algorithm header is invalid.")]
    Algorithm,
    /// An algorithm is named, but no checksum.
    #[error(
        "x-amz-sdk-checksum-algorithm specified, but no corresponding x-amz-checksum-* or x-amz-trailer headers were \
         found."
    )]
    NoChecksum,
}

/// The way in which a body differs from what the client declared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChecksumMismatch {
    /// The body does not match `Content-MD5`.
    #[error("The Content-MD5 you specified did not match what we received.")]
    Md5,
    /// The body does not match the client's checksum.
    #[error("The {} you specified did not match the calculated checksum.", name(*.0))]
    Checksum(ChecksumAlgorithm),
    /// The announced trailer is not a valid value for its algorithm.
    #[error("Value for {} trailing header is invalid.", header(*.0))]
    Value(ChecksumAlgorithm),
    /// The announced trailer is missing, or a different one was sent.
    #[error("The request contained trailing data that was not well-formed or did not conform to our published schema.")]
    Trailer,
}

/// Where the client's checksum is.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ChecksumLocation {
    Nothing,
    Value(ChecksumAlgorithm, Vec<u8>),
    Trailer(ChecksumAlgorithm),
}

/// The checksums that a client declares for its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChecksumClaim {
    md5: Option<[u8; 16]>,
    claimed: ChecksumLocation,
    /// The algorithm to compute if the client names none.
    otherwise: ChecksumAlgorithm,
}

impl ChecksumClaim {
    /// Declares no checksums.
    pub const NONE: Self = Self { md5: None, claimed: ChecksumLocation::Nothing, otherwise: DEFAULT };

    /// Parses `Content-MD5`, the checksums in headers or form fields, and the headers `x-amz-trailer` and
    /// `x-amz-sdk-checksum-algorithm`.
    pub fn new(
        content_md5: Option<&str>,
        values: &[(ChecksumAlgorithm, &str)],
        headers: &HeaderMap,
    ) -> Result<Self, ChecksumClaimError> {
        let md5 = content_md5
            .map(|text| {
                STANDARD.decode(text).ok().and_then(|bytes| bytes.try_into().ok()).ok_or(ChecksumClaimError::Md5)
            })
            .transpose()?;
        let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let mut claimed = ChecksumLocation::Nothing;
        for &(algorithm, value) in values {
            if claimed != ChecksumLocation::Nothing {
                return Err(ChecksumClaimError::Several);
            }
            claimed = ChecksumLocation::Value(
                algorithm,
                decode(algorithm, value).ok_or(ChecksumClaimError::Value(algorithm))?,
            );
        }
        for trailer in text("x-amz-trailer").into_iter().flat_map(|names| names.split(',')).map(str::trim) {
            if trailer.is_empty() {
                continue;
            }
            if claimed != ChecksumLocation::Nothing {
                return Err(ChecksumClaimError::Several);
            }
            claimed = ChecksumLocation::Trailer(by_header(trailer).ok_or(ChecksumClaimError::Trailer)?);
        }
        if let Some(named) = text("x-amz-sdk-checksum-algorithm").filter(|named| !named.is_empty()) {
            let named = by_name(named).ok_or(ChecksumClaimError::Algorithm)?;
            match claimed {
                ChecksumLocation::Nothing if md5.is_some() => {}
                ChecksumLocation::Nothing => return Err(ChecksumClaimError::NoChecksum),
                ChecksumLocation::Value(algorithm, _) | ChecksumLocation::Trailer(algorithm) if algorithm != named => {
                    return Err(ChecksumClaimError::Algorithm);
                }
                ChecksumLocation::Value(..) | ChecksumLocation::Trailer(_) => {}
            }
        }
        Ok(Self { md5, claimed, otherwise: DEFAULT })
    }

    /// Parses the declaration from the request headers alone.
    pub fn of_headers(headers: &HeaderMap) -> Result<Self, ChecksumClaimError> {
        let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let values: Vec<_> =
            super::ALL.into_iter().filter_map(|algorithm| Some((algorithm, text(header(algorithm))?))).collect();
        Self::new(text("content-md5"), &values, headers)
    }

    /// Sets the algorithm to compute if the client names none.
    pub fn or(self, otherwise: ChecksumAlgorithm) -> Self {
        Self { otherwise, ..self }
    }

    /// The algorithm of the client's checksum, if it sends one.
    pub fn named(&self) -> Option<ChecksumAlgorithm> {
        match self.claimed {
            ChecksumLocation::Nothing => None,
            ChecksumLocation::Value(algorithm, _) | ChecksumLocation::Trailer(algorithm) => Some(algorithm),
        }
    }

    /// The algorithm to compute and store.
    pub fn algorithm(&self) -> ChecksumAlgorithm {
        self.named().unwrap_or(self.otherwise)
    }

    /// Verifies the body's digests against the declaration. `value` was computed with [`algorithm`](Self::algorithm),
    /// and `trailers` are those that followed the body.
    pub fn judge(&self, md5: &[u8], value: &[u8], trailers: Option<&HeaderMap>) -> Result<Checksum, ChecksumMismatch> {
        let algorithm = self.algorithm();
        if self.md5.is_some_and(|claimed| claimed != md5) {
            return Err(ChecksumMismatch::Md5);
        }
        let arrived = trailers.into_iter().flat_map(HeaderMap::iter);
        let arrived: Vec<_> = arrived.filter_map(|(name, text)| Some((by_header(name.as_str())?, text))).collect();
        match &self.claimed {
            ChecksumLocation::Nothing | ChecksumLocation::Value(..) if !arrived.is_empty() => {
                return Err(ChecksumMismatch::Trailer);
            }
            ChecksumLocation::Value(_, claimed) if claimed != value => {
                return Err(ChecksumMismatch::Checksum(algorithm));
            }
            ChecksumLocation::Nothing | ChecksumLocation::Value(..) => {}
            ChecksumLocation::Trailer(_) if arrived.is_empty() && PlantedBug::TrailerUnsigned.is_planted() => {}
            ChecksumLocation::Trailer(_) => {
                let sent = match arrived[..] {
                    [(arrived, text)] if arrived == algorithm => text.to_str().ok(),
                    _ => None,
                };
                let sent = sent.ok_or(ChecksumMismatch::Trailer)?;
                let sent = decode(algorithm, sent.trim()).ok_or(ChecksumMismatch::Value(algorithm))?;
                if sent != value {
                    return Err(ChecksumMismatch::Checksum(algorithm));
                }
            }
        }
        Ok(full(algorithm, value))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{encode, of};
    use super::*;

    const CRC: ChecksumAlgorithm = ChecksumAlgorithm::Crc32;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    fn judge(claim: &ChecksumClaim, body: &[u8], trailers: Option<&HeaderMap>) -> Result<Checksum, ChecksumMismatch> {
        claim.judge(&of(ChecksumAlgorithm::Md5, body), &of(claim.algorithm(), body), trailers)
    }

    #[test]
    fn without_a_claim_the_default_is_computed() {
        let claim = ChecksumClaim::of_headers(&headers(&[])).unwrap();
        assert_eq!(claim, ChecksumClaim::NONE);
        let checksum = judge(&claim, b"x", None).unwrap();
        assert_eq!(checksum, full(DEFAULT, &of(DEFAULT, b"x")));
    }

    #[test]
    fn headers_hold() {
        let md5 = encode(&of(ChecksumAlgorithm::Md5, b"x"));
        let claim = ChecksumClaim::of_headers(&headers(&[("content-md5", &md5)])).unwrap();
        assert!(judge(&claim, b"x", None).is_ok());
        assert_eq!(judge(&claim, b"y", None), Err(ChecksumMismatch::Md5));
        let crc = encode(&of(CRC, b"x"));
        let claim = ChecksumClaim::of_headers(&headers(&[("x-amz-checksum-crc32", &crc)])).unwrap();
        assert_eq!(judge(&claim, b"x", None).unwrap().value, crc);
        assert_eq!(judge(&claim, b"y", None), Err(ChecksumMismatch::Checksum(CRC)));
    }

    #[test]
    fn an_announced_trailer_must_arrive_and_be_the_announced_one() {
        let claim = ChecksumClaim::of_headers(&headers(&[
            ("x-amz-trailer", "x-amz-checksum-crc32"),
            ("x-amz-sdk-checksum-algorithm", "CRC32"),
        ]))
        .unwrap();
        let crc = encode(&of(CRC, b"x"));
        assert!(judge(&claim, b"x", Some(&headers(&[("x-amz-checksum-crc32", &crc)]))).is_ok());
        assert_eq!(
            judge(&claim, b"y", Some(&headers(&[("x-amz-checksum-crc32", &crc)]))),
            Err(ChecksumMismatch::Checksum(CRC))
        );
        assert_eq!(judge(&claim, b"x", None), Err(ChecksumMismatch::Trailer));
        assert_eq!(judge(&claim, b"x", Some(&headers(&[]))), Err(ChecksumMismatch::Trailer));
        assert_eq!(
            judge(&claim, b"x", Some(&headers(&[("x-amz-checksum-crc32c", &crc)]))),
            Err(ChecksumMismatch::Trailer)
        );
        for value in ["AA==", "no base64", ""] {
            let trailers = headers(&[("x-amz-checksum-crc32", value)]);
            assert_eq!(judge(&claim, b"x", Some(&trailers)), Err(ChecksumMismatch::Value(CRC)), "{value}");
        }
        assert_eq!(
            judge(&ChecksumClaim::NONE, b"x", Some(&headers(&[("x-amz-checksum-crc32", &crc)]))),
            Err(ChecksumMismatch::Trailer)
        );
    }

    #[test]
    fn nonsense_is_refused() {
        let refused = |pairs: &[(&'static str, &str)]| ChecksumClaim::of_headers(&headers(pairs)).unwrap_err();
        assert_eq!(refused(&[("content-md5", "short")]), ChecksumClaimError::Md5);
        assert_eq!(refused(&[("x-amz-checksum-crc32", "no")]), ChecksumClaimError::Value(CRC));
        assert_eq!(
            refused(&[("x-amz-checksum-crc32", "AAAAAA=="), ("x-amz-checksum-crc32c", "AAAAAA==")]),
            ChecksumClaimError::Several
        );
        assert_eq!(
            refused(&[("x-amz-checksum-crc32", "AAAAAA=="), ("x-amz-trailer", "x-amz-checksum-crc32")]),
            ChecksumClaimError::Several
        );
        assert_eq!(refused(&[("x-amz-trailer", "x-other")]), ChecksumClaimError::Trailer);
        assert_eq!(refused(&[("x-amz-sdk-checksum-algorithm", "CRC32")]), ChecksumClaimError::NoChecksum);
        assert_eq!(
            refused(&[("x-amz-sdk-checksum-algorithm", "CRC32C"), ("x-amz-checksum-crc32", "AAAAAA==")]),
            ChecksumClaimError::Algorithm
        );
    }
}
