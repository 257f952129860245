//! Times and durations as settings, policies, commands and the admin API write them.

use time::format_description::well_known::Rfc3339;
use time::macros::format_description;
use time::{Date, OffsetDateTime};

/// The units of durations with their lengths in milliseconds, longest first.
const UNITS: [(char, u64); 4] = [('d', 86_400_000), ('h', 3_600_000), ('m', 60_000), ('s', 1000)];

/// A text that is neither a time nor a duration.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a valid time: use RFC 3339 (2027-01-31T00:00:00Z) or a duration (90d, 12h, 30m)")]
pub struct InvalidTime(String);

/// A text that does not name one moment in the past.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPastTime {
    #[error("{0:?} has no time zone: end the time with Z for UTC or with an offset, as in 2026-12-30T14:00:00+01:00")]
    NoZone(String),
    #[error("{0:?} is not a valid time: use RFC 3339 (2026-12-30T14:00:00Z) or an age (90s, 30m, 2h, 1d)")]
    Malformed(String),
}

/// Formats Unix milliseconds in RFC 3339.
pub fn format(ms: u64) -> String {
    let moment = OffsetDateTime::from_unix_timestamp((ms / 1000) as i64).ok();
    moment.and_then(|moment| moment.format(&Rfc3339).ok()).unwrap_or_else(|| ms.to_string())
}

/// Parses RFC 3339, a date, or a duration from now into Unix milliseconds. Returns `None` for `never`.
pub fn parse(text: &str, now_ms: u64) -> Result<Option<u64>, InvalidTime> {
    let bad = || InvalidTime(text.to_owned());
    if text == "never" {
        return Ok(None);
    }
    if let Some(ms) = parse_duration(text) {
        return Ok(Some(now_ms + ms));
    }
    let nanos = parse_date(text).filter(|_| text.contains('-')).ok_or_else(bad)?;
    u64::try_from(nanos / 1_000_000).map(Some).map_err(|_| bad())
}

/// Parses an ISO 8601 date or time, or seconds since 1970, into nanoseconds since 1970.
pub fn parse_date(text: &str) -> Option<i128> {
    if let Ok(time) = OffsetDateTime::parse(text, &Rfc3339) {
        return Some(time.unix_timestamp_nanos());
    }
    let day = format_description!("[year]-[month]-[day]");
    if let Ok(date) = Date::parse(text, day) {
        return Some(date.midnight().assume_utc().unix_timestamp_nanos());
    }
    text.parse::<i64>().ok().map(|seconds| i128::from(seconds) * 1_000_000_000)
}

/// Formats Unix milliseconds in RFC 3339, including the milliseconds.
pub fn format_exact(ms: u64) -> String {
    let seconds = format(ms);
    seconds.strip_suffix('Z').map_or_else(|| ms.to_string(), |seconds| format!("{seconds}.{:03}Z", ms % 1000))
}

/// Parses RFC 3339, or an age such as `2h`, into Unix milliseconds. No time zone is ever assumed.
pub fn parse_past(text: &str, now_ms: u64) -> Result<u64, InvalidPastTime> {
    if let Some(age_ms) = parse_duration(text) {
        return Ok(now_ms.saturating_sub(age_ms));
    }

    let exact = |text: &str| OffsetDateTime::parse(&text.replacen(' ', "T", 1), &Rfc3339).ok();
    let lacks_zone = || ["Z", ":00Z", "T00:00:00Z"].iter().any(|rest| exact(&format!("{text}{rest}")).is_some());
    match exact(text).map(|moment| u64::try_from(moment.unix_timestamp_nanos() / 1_000_000)) {
        Some(Ok(ms)) => Ok(ms),
        None if lacks_zone() => Err(InvalidPastTime::NoZone(text.to_owned())),
        Some(Err(_)) | None => Err(InvalidPastTime::Malformed(text.to_owned())),
    }
}

/// Parses a duration such as `7d` into milliseconds.
pub fn parse_duration(text: &str) -> Option<u64> {
    UNITS.into_iter().find_map(|(unit, ms)| Some(u64::from(text.strip_suffix(unit)?.parse::<u32>().ok()?) * ms))
}

/// Formats milliseconds in the longest unit that divides them.
pub fn format_duration(ms: u64) -> String {
    let unit = UNITS.into_iter().find(|(_, length)| ms.is_multiple_of(*length));
    unit.map_or_else(|| format!("{ms}ms"), |(unit, length)| format!("{}{unit}", ms / length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_iso_8601_or_seconds() {
        assert_eq!(parse_date("1970-01-02"), Some(86_400_000_000_000));
        assert_eq!(parse_date("1970-01-01T00:00:01Z"), Some(1_000_000_000));
        assert_eq!(parse_date("1970-01-01T01:00:00+01:00"), Some(0));
        assert_eq!(parse_date("2"), Some(2_000_000_000));
        assert_eq!(parse_date("yesterday"), None);
    }

    #[test]
    fn times_are_dates_or_durations() {
        assert_eq!(parse("never", 5).unwrap(), None);
        assert_eq!(parse("2h", 5).unwrap(), Some(7_200_005));
        assert_eq!(parse("1970-01-02T00:00:00Z", 5).unwrap(), Some(86_400_000));
        for bad in ["", "soon", "12", "-1d", "5y", "é"] {
            assert!(parse(bad, 5).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_time_in_the_past_is_an_age_or_has_a_zone() {
        assert_eq!(parse_past("2h", 7_200_005), Ok(5));
        assert_eq!(parse_past("1970-01-02T01:00:00+01:00", 0), Ok(86_400_000));
        assert_eq!(format_exact(86_400_007), "1970-01-02T00:00:00.007Z");
        assert_eq!(parse_past("1970-01-02T00:00:00.007Z", 0), Ok(86_400_007));

        for local in ["2026-12-30T14:00:00", "2026-12-30 14:00", "2026-12-30"] {
            assert_eq!(parse_past(local, 0), Err(InvalidPastTime::NoZone(local.to_owned())));
        }
        for bad in ["", "never", "12", "-1d", "1969-01-01T00:00:00Z", "2026-13-30T14:00:00Z"] {
            assert_eq!(parse_past(bad, 0), Err(InvalidPastTime::Malformed(bad.to_owned())));
        }
    }

    #[test]
    fn durations_are_shown_in_their_longest_unit() {
        for (written, shown) in [("7d", "7d"), ("48h", "2d"), ("90m", "90m"), ("601s", "601s")] {
            assert_eq!(format_duration(parse_duration(written).unwrap()), shown);
        }
    }
}
