//! `Range` headers, as plain bytes, against a reference implementation of RFC 9110 §14.

use holdfast_gateway::s3::range_spec;
use holdfast_gateway::s3s::meant_range;
use holdfast_wire::object::Object;
use http::{HeaderMap, HeaderValue, header};
use s3s::dto::Range;

use crate::second::reading::{Ranged, range};

/// The last is the size of the largest object.
const SIZES: [u64; 4] = [0, 1, 17, 5 << 40];

pub fn run(data: &[u8]) {
    // The HTTP server removes the spaces around a value.
    let Ok(sent) = HeaderValue::from_bytes(data.trim_ascii()) else { return };
    let text = String::from_utf8_lossy(sent.as_bytes());

    let meant = meant_range(&HeaderMap::from_iter([(header::RANGE, sent.clone())])).unwrap_or(Some(sent.clone()));
    let parsed = meant.filter(|value| !value.is_empty()).map(|value| {
        let parsed = value.to_str().ok().and_then(|value| Range::parse(value).ok());
        parsed.unwrap_or_else(|| panic!("s3s would refuse {value:?}, which was {text:?}"))
    });
    let spec = range_spec(parsed.as_ref(), None).expect("a range without a part number");

    for size in SIZES {
        let mut object = Object::default();
        object.summary.size = size;
        let expected = match range(&text, size) {
            Ranged::All => Some((0, size)),
            Ranged::Part(first, count) => Some((first, count)),
            Ranged::Beyond => None,
        };
        assert_eq!(spec.of(&object).ok(), expected, "{text:?} of {size} bytes");
    }
}
