//! Quotas as claims, classes and records spell them.

use holdfast_wire::identity::TenantLimits;
use holdfast_wire::usage::Quota;
use serde_json::Value;

use super::problem::{Problem, quoted};
use crate::text::size;

const SIZE: &str = "a size above 0, such as 2G or 1.5Gi";
const COUNT: &str = "a whole number above 0";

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
        "maxSize" | "bucketMaxSize" => Ok(Quota { bytes: checked(bytes(text), SIZE)?, objects: None }),
        "maxObjects" | "bucketMaxObjects" => Ok(Quota { bytes: None, objects: checked(objects(text), COUNT)? }),
        _ => Err(Problem::UnsupportedConfig(quoted(key))),
    }
}

/// Reads a class's limit for the tenant of each namespace. `None` if `key` is not one.
pub fn tenant_limit(key: &str, text: &str) -> Option<Result<TenantLimits, Problem>> {
    let none = TenantLimits::default();
    let count = objects(text).filter(|count| *count > 0);
    let size = bytes(text).filter(|size| *size > 0);
    let (limits, expected) = match key {
        "tenantRequests" => (TenantLimits { requests: count, ..none }, COUNT),
        "tenantBandwidth" => (TenantLimits { bandwidth: size, ..none }, SIZE),
        "tenantBuckets" => (TenantLimits { buckets: count, ..none }, COUNT),
        "tenantSize" => (TenantLimits { bytes: size, ..none }, SIZE),
        _ => return None,
    };
    let invalid = || Problem::InvalidLimit { key: key.to_owned(), value: quoted(text), expected };
    Some(if limits.is_none() { Err(invalid()) } else { Ok(limits) })
}

/// Fractions of a byte are dropped.
fn bytes(text: &str) -> Option<u64> {
    let (numerator, denominator) = quantity(text)?;
    (numerator / denominator).try_into().ok()
}

fn objects(text: &str) -> Option<u64> {
    let (numerator, denominator) = quantity(text).filter(|_| !text.ends_with('B'))?;
    let count = numerator / denominator;
    u64::try_from(count).ok().filter(|_| count * denominator == numerator)
}

/// Parses a Kubernetes quantity that is not negative, as a numerator and a denominator. It also accepts the units of
/// Holdfast's settings, such as `GiB`.
fn quantity(text: &str) -> Option<(u128, u128)> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let (number, suffix) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;

    let (factor, power_of_ten): (u64, i32) = match suffix {
        "n" => (1, -9),
        "u" => (1, -6),
        "m" => (1, -3),
        "P" => (1, 15),
        "E" => (1, 18),
        "Pi" => (1 << 50, 0),
        "Ei" => (1 << 60, 0),
        _ => match suffix.strip_prefix(['e', 'E']) {
            Some(exponent) => (1, exponent.parse().ok()?),
            None => (size::quantity(&format!("1{suffix}"))?, 0),
        },
    };
    let power_of_ten = power_of_ten.checked_sub(i32::try_from(fraction.len()).ok()?)?;
    let scale = 10_u128.checked_pow(power_of_ten.unsigned_abs())?;
    let amount = digits.checked_mul(u128::from(factor))?;
    if power_of_ten < 0 { Some((amount, scale)) } else { Some((amount.checked_mul(scale)?, 1)) }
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
            (json!({"maxSize": "1e9", "maxObjects": "1k"}), Some(1_000_000_000), Some(1000)),
            (json!({"maxSize": "+2.5E+3", "maxObjects": "1.5e3"}), Some(2500), Some(1500)),
            (json!({"maxSize": 1e18, "maxObjects": "5000m"}), Some(1_000_000_000_000_000_000), Some(5)),
            (json!({"maxSize": ".5Pi", "maxObjects": "70e-1"}), Some(1 << 49), Some(7)),
            (json!({"maxSize": "2E", "bucketMaxSize": "1Ei"}), Some(1 << 60), None),
            (json!({"maxSize": "1.5 GiB"}), Some(3 << 29), None),
        ] {
            assert_eq!(requested(&config), Ok(Quota { bytes, objects }), "{config}");
        }
    }

    #[test]
    fn anything_else_is_refused_by_name() {
        let sizes = ["0", "lots", "1.2.3G", "-5", "99999999999Ti", "0.000000000000000000001", "."];
        let exponents = ["1e", "e9", "1e20", "1e99", "1e-99", "1e1.5", "1e3Gi", "500m"];
        let others = [("maxObjects", "1.5"), ("maxObjects", "2GB"), ("bucketOwner", "ann"), ("bucketPolicy", "{}")];
        for (key, value) in sizes.into_iter().chain(exponents).map(|size| ("maxSize", size)).chain(others) {
            let message = requested(&json!({ key: value })).unwrap_err().to_string();
            assert!(message.contains(key), "{message}");
        }
    }
}
