//! Quotas as claims, classes and records spell them.

use holdfast_wire::usage::Quota;
use serde_json::Value;

use super::problem::{Problem, quoted};
use crate::text::size;

/// Reads a claim's `additionalConfig`. Rook distinguishes the user's quota from the bucket's, and the lower one applies.
pub fn requested(config: &Value) -> Result<Quota, Problem> {
    let mut quota = Quota::default();
    for (key, value) in config.as_object().into_iter().flatten() {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        // NooBaa's bucket class selects a backing store, and Holdfast has only one.
        if key != "bucketclass" && !value.is_null() && !text.is_empty() {
            quota = lower(quota, limit(key, &text)?);
        }
    }
    Ok(quota)
}

/// Reads one setting as a quota.
pub fn limit(key: &str, text: &str) -> Result<Quota, Problem> {
    let checked = |number: Option<u64>, expected| match number {
        Some(1..) => Ok(number),
        _ if text == "-1" => Ok(None),
        _ => Err(Problem::InvalidLimit { key: key.to_owned(), value: quoted(text), expected }),
    };
    match key {
        "maxSize" | "bucketMaxSize" => {
            Ok(Quota { bytes: checked(bytes(text), "a size above 0, such as 2G or 1.5Gi")?, objects: None })
        }
        "maxObjects" | "bucketMaxObjects" => {
            Ok(Quota { bytes: None, objects: checked(text.parse().ok(), "a whole number above 0")? })
        }
        _ => Err(Problem::UnsupportedConfig(quoted(key))),
    }
}

/// Parses a Kubernetes quantity, which may have a fraction.
fn bytes(text: &str) -> Option<u64> {
    let Some((whole, rest)) = text.split_once('.') else { return size::quantity(text) };
    let decimals = rest.bytes().take_while(u8::is_ascii_digit).count();
    Some(size::quantity(&format!("{whole}{rest}"))? / 10_u64.checked_pow(decimals.try_into().ok()?)?)
}

/// The stricter of two quotas, in each dimension.
pub fn lower(one: Quota, other: Quota) -> Quota {
    let min = |one: Option<u64>, other: Option<u64>| one.into_iter().chain(other).min();
    Quota { bytes: min(one.bytes, other.bytes), objects: min(one.objects, other.objects) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_spellings_of_rook_and_noobaa_are_read() {
        for (config, bytes, objects) in [
            (json!(null), None, None),
            (json!({"maxObjects": "1000", "maxSize": "2G"}), Some(2_000_000_000), Some(1000)),
            (json!({"maxSize": "1.5Gi", "bucketclass": "noobaa-default-bucket-class"}), Some(3 << 29), None),
            (json!({"maxSize": "4G", "bucketMaxSize": "4K", "maxObjects": 7}), Some(4000), Some(7)),
            (json!({"maxSize": "-1", "replicationPolicy": ""}), None, None),
        ] {
            assert_eq!(requested(&config), Ok(Quota { bytes, objects }), "{config}");
        }
    }

    #[test]
    fn anything_else_is_refused_by_name() {
        let sizes = ["0", "lots", "1.2.3G", "-5", "99999999999Ti", "0.000000000000000000001", "."];
        let others = [("maxObjects", "1k"), ("bucketOwner", "ann"), ("bucketPolicy", "{}")];
        for (key, value) in sizes.map(|size| ("maxSize", size)).into_iter().chain(others) {
            let message = requested(&json!({ key: value })).unwrap_err().to_string();
            assert!(message.contains(key), "{message}");
        }
    }
}
