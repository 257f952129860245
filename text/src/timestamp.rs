//! Times and durations as settings, commands and the admin API write them.

use holdfast_gateway_iam::policy::value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The units of durations with their lengths in milliseconds, longest first.
const UNITS: [(char, u64); 4] = [('d', 86_400_000), ('h', 3_600_000), ('m', 60_000), ('s', 1000)];

/// A text that is neither a time nor a duration.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a valid time: use RFC 3339 (2027-01-31T00:00:00Z) or a duration (90d, 12h, 30m)")]
pub struct InvalidTime(String);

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
    let nanos = value::date(text).filter(|_| text.contains('-')).ok_or_else(bad)?;
    u64::try_from(nanos / 1_000_000).map(Some).map_err(|_| bad())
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
    fn times_are_dates_or_durations() {
        assert_eq!(parse("never", 5).unwrap(), None);
        assert_eq!(parse("2h", 5).unwrap(), Some(7_200_005));
        assert_eq!(parse("1970-01-02T00:00:00Z", 5).unwrap(), Some(86_400_000));
        for bad in ["", "soon", "12", "-1d", "5y", "é"] {
            assert!(parse(bad, 5).is_err(), "{bad}");
        }
    }

    #[test]
    fn durations_are_shown_in_their_longest_unit() {
        for (written, shown) in [("7d", "7d"), ("48h", "2d"), ("90m", "90m"), ("601s", "601s")] {
            assert_eq!(format_duration(parse_duration(written).unwrap()), shown);
        }
    }
}
