//! The trailers of an `aws-chunked` body, and their signature.

use holdfast_wire::planted::PlantedBug;
use http::{HeaderMap, HeaderName, HeaderValue};

use super::ChunkFormat;
use crate::body::IntakeError;
use crate::sigv4::SignatureChain;

/// The most lines, including that of the signature.
const MAX_LINES: usize = 100;
const SIGNATURE: &str = "x-amz-trailer-signature";

/// Parses the text after the final chunk and verifies its signature, which only an unsigned format may lack.
pub fn verified(
    text: &[u8],
    format: ChunkFormat,
    chain: Option<&mut SignatureChain>,
) -> Result<Option<HeaderMap>, IntakeError> {
    let lines = parse(text).ok_or(IntakeError::Incomplete)?;
    let (signatures, mut trailers): (Vec<_>, Vec<_>) = lines.into_iter().partition(|(name, _)| name == SIGNATURE);
    trailers.sort_by(|(one, _), (other, _)| one.cmp(other));

    if let Some((_, signature)) = signatures.last() {
        let canonical: String = trailers.iter().flat_map(|(name, value)| [name.as_str(), ":", *value, "\n"]).collect();
        if !chain.is_some_and(|chain| chain.verifies_trailers(&canonical, signature.as_bytes())) {
            return if PlantedBug::TrailerUnsigned.is_planted() { Ok(None) } else { Err(IntakeError::Signature) };
        }
    } else if format.is_signed() {
        return Err(IntakeError::Incomplete);
    }

    let mut headers = HeaderMap::new();
    for (name, value) in trailers {
        let name = HeaderName::try_from(name).map_err(|_| IntakeError::Incomplete)?;
        let value = HeaderValue::from_str(value).map_err(|_| IntakeError::Incomplete)?;
        headers.append(name, value);
    }
    Ok(Some(headers))
}

/// The lowercase name and the value of each line. minio-go ends lines with a bare line feed, and sends an empty one
/// before the signature.
fn parse(text: &[u8]) -> Option<Vec<(String, &str)>> {
    let lines = str::from_utf8(text).ok()?.split('\n').map(|line| line.strip_suffix('\r').unwrap_or(line));
    let mut parsed = Vec::new();
    for line in lines.filter(|line| !line.is_empty()) {
        let (name, value) = line.split_once(':')?;
        parsed.push((name.to_ascii_lowercase(), value.trim_matches([' ', '\t'])));
        if parsed.len() > MAX_LINES {
            return None;
        }
    }
    Some(parsed)
}
