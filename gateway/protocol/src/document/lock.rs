//! Converts Object Lock's configuration, headers and documents to and from their stored form. Locks are enforced where
//! writes are applied.

use holdfast_wire::lock::{BucketLock, DefaultRetention, LockMode, ObjectLock, Period, Retention};
use http::StatusCode;
use s3s::dto::{
    ObjectLockConfiguration, ObjectLockEnabled, ObjectLockLegalHoldStatus, ObjectLockMode, ObjectLockRetention,
    Timestamp,
};
use s3s::{S3Result, s3_error};
use time::OffsetDateTime;

use crate::error::custom;

/// The longest default retention that S3 allows, in days.
const DAYS_MAX: i32 = 36_500;
/// The longest default retention that S3 allows, in years.
const YEARS_MAX: i32 = 100;

/// The lock headers of a write, before they are checked.
#[derive(Default)]
pub struct RawLock {
    pub mode: Option<ObjectLockMode>,
    pub until: Option<Timestamp>,
    pub hold: Option<ObjectLockLegalHoldStatus>,
}

impl RawLock {
    /// Validates the headers and converts them to the stored form.
    pub fn check(self) -> S3Result<ObjectLock> {
        let retention = match (self.mode, self.until) {
            (None, None) => None,
            (Some(name), Some(until)) => {
                let mode =
                    mode(name.as_str()).ok_or_else(|| s3_error!(InvalidArgument, "Unknown wormMode directive."))?;
                Some(Retention { mode, until_ms: ms(&until) })
            }
            (None, Some(_)) | (Some(_), None) => {
                return Err(s3_error!(
                    InvalidArgument,
                    "x-amz-object-lock-retain-until-date and x-amz-object-lock-mode must both be supplied"
                ));
            }
        };
        let legal_hold = match self.hold.as_ref().map(ObjectLockLegalHoldStatus::as_str) {
            None => None,
            Some("OFF") => Some(false),
            Some("ON") => Some(true),
            Some(_) => return Err(s3_error!(InvalidArgument, "Legal Hold must be either of 'ON' or 'OFF'")),
        };
        Ok(ObjectLock { retention, legal_hold })
    }
}

fn mode(name: &str) -> Option<LockMode> {
    match name {
        "GOVERNANCE" => Some(LockMode::Governance),
        "COMPLIANCE" => Some(LockMode::Compliance),
        _ => None,
    }
}

/// The name of a mode in S3.
pub fn mode_name(mode: LockMode) -> &'static str {
    match mode {
        LockMode::Governance => "GOVERNANCE",
        LockMode::Compliance => "COMPLIANCE",
    }
}

fn ms(time: &Timestamp) -> u64 {
    u64::try_from(OffsetDateTime::from(time.clone()).unix_timestamp_nanos() / 1_000_000).unwrap_or(0)
}

/// Converts Unix milliseconds.
pub fn time(unix_ms: u64) -> Timestamp {
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(unix_ms) * 1_000_000)
        .unwrap_or(OffsetDateTime::UNIX_EPOCH)
        .into()
}

/// Returns the value of `x-amz-object-lock-mode`.
pub fn shown_mode(lock: &ObjectLock) -> Option<ObjectLockMode> {
    lock.retention.map(|retention| ObjectLockMode::from_static(mode_name(retention.mode)))
}

/// Returns the value of `x-amz-object-lock-retain-until-date`.
pub fn shown_until(lock: &ObjectLock) -> Option<Timestamp> {
    lock.retention.map(|retention| time(retention.until_ms))
}

/// Returns the value of `x-amz-object-lock-legal-hold`.
pub fn shown_hold(lock: &ObjectLock) -> Option<ObjectLockLegalHoldStatus> {
    lock.legal_hold.map(hold_status)
}

/// The status of a legal hold in S3.
pub fn hold_status(on: bool) -> ObjectLockLegalHoldStatus {
    ObjectLockLegalHoldStatus::from_static(match on {
        true => ObjectLockLegalHoldStatus::ON,
        false => ObjectLockLegalHoldStatus::OFF,
    })
}

pub fn bucket_lock(configuration: Option<ObjectLockConfiguration>) -> S3Result<BucketLock> {
    let malformed = || s3_error!(MalformedXML);
    let configuration = configuration.ok_or_else(malformed)?;
    if configuration.object_lock_enabled.as_ref().is_some_and(|enabled| enabled.as_str() != ObjectLockEnabled::ENABLED)
    {
        return Err(malformed());
    }
    let Some(rule) = configuration.rule else {
        return match configuration.object_lock_enabled {
            Some(_) => Ok(BucketLock { default: None }),
            None => Err(malformed()),
        };
    };
    let default = rule.default_retention.ok_or_else(malformed)?;
    let mode = default.mode.and_then(|name| mode(name.as_str())).ok_or_else(malformed)?;
    let period = match (default.days, default.years) {
        (Some(days @ 1..=DAYS_MAX), None) => Period::Days(days.unsigned_abs()),
        (None, Some(years @ 1..=YEARS_MAX)) => Period::Years(years.unsigned_abs()),
        (Some(count), None) | (None, Some(count)) => {
            let message = match count {
                ..=0 => "Default retention period must be a positive integer value".to_owned(),
                1.. => format!("Default retention period must not be longer than {DAYS_MAX} days or {YEARS_MAX} years"),
            };
            return Err(custom("InvalidRetentionPeriod", StatusCode::BAD_REQUEST, message));
        }
        (None, None) | (Some(_), Some(_)) => return Err(malformed()),
    };
    Ok(BucketLock { default: Some(DefaultRetention { mode, period }) })
}

/// Validates the document of PutObjectRetention; `None` removes the retention.
pub fn asked_retention(retention: Option<ObjectLockRetention>) -> S3Result<Option<Retention>> {
    match retention.map(|retention| (retention.mode, retention.retain_until_date)) {
        None | Some((None, None)) => Ok(None),
        Some((Some(name), Some(until))) => match mode(name.as_str()) {
            Some(mode) => Ok(Some(Retention { mode, until_ms: ms(&until) })),
            None => Err(s3_error!(MalformedXML)),
        },
        Some(_) => Err(s3_error!(MalformedXML)),
    }
}

#[cfg(test)]
mod tests {
    use s3s::dto::{self, ObjectLockRetentionMode, ObjectLockRule};

    use super::*;

    fn code<T>(result: S3Result<T>) -> String {
        result.err().map(|error| error.code().as_str().to_owned()).unwrap_or_default()
    }

    #[test]
    fn a_configuration_has_one_period_within_bounds() {
        let of = |mode: &'static str, days, years| {
            let mode = Some(ObjectLockRetentionMode::from_static(mode));
            bucket_lock(Some(ObjectLockConfiguration {
                object_lock_enabled: Some(ObjectLockEnabled::from_static("Enabled")),
                rule: Some(ObjectLockRule { default_retention: Some(dto::DefaultRetention { days, mode, years }) }),
            }))
        };
        let expected = DefaultRetention { mode: LockMode::Governance, period: Period::Days(3) };
        assert_eq!(of("GOVERNANCE", Some(3), None).unwrap().default, Some(expected));
        assert_eq!(code(of("GOVERNANCE", Some(0), None)), "InvalidRetentionPeriod");
        assert_eq!(code(of("GOVERNANCE", None, Some(-1))), "InvalidRetentionPeriod");
        for (days, years, expected) in [
            (Some(0), None, "Default retention period must be a positive integer value"),
            (Some(36_501), None, "Default retention period must not be longer than 36500 days or 100 years"),
            (None, Some(101), "Default retention period must not be longer than 36500 days or 100 years"),
        ] {
            assert_eq!(of("GOVERNANCE", days, years).unwrap_err().message(), Some(expected));
        }
        assert_eq!(code(of("GOVERNANCE", Some(1), Some(1))), "MalformedXML");
        assert_eq!(code(of("governance", Some(1), None)), "MalformedXML");
        assert_eq!(code(bucket_lock(None)), "MalformedXML");
    }

    #[test]
    fn headers_come_in_pairs() {
        let raw = |mode: Option<&'static str>, until: Option<u64>, hold: Option<&'static str>| {
            let mode = mode.map(ObjectLockMode::from_static);
            RawLock { mode, until: until.map(time), hold: hold.map(ObjectLockLegalHoldStatus::from_static) }.check()
        };
        assert_eq!(raw(None, None, None).unwrap(), ObjectLock::default());
        let retention = Some(Retention { mode: LockMode::Compliance, until_ms: 5000 });
        assert_eq!(
            raw(Some("COMPLIANCE"), Some(5000), Some("ON")).unwrap(),
            ObjectLock { retention, legal_hold: Some(true) }
        );
        for refused in [
            raw(Some("COMPLIANCE"), None, None),
            raw(None, Some(5), None),
            raw(Some("abc"), Some(5), None),
            raw(None, None, Some("on")),
        ] {
            assert_eq!(code(refused), "InvalidArgument");
        }
    }
}
