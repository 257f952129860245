//! Times as the admin API reads and writes them.

use holdfast_gateway::policy::value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::admin::AdminError;

/// Formats Unix milliseconds in RFC 3339.
pub fn format(ms: u64) -> String {
    let moment = OffsetDateTime::from_unix_timestamp((ms / 1000) as i64).ok();
    moment.and_then(|moment| moment.format(&Rfc3339).ok()).unwrap_or_else(|| ms.to_string())
}

/// Parses RFC 3339, a date, or a duration from now into Unix milliseconds. Returns `None` for `never`.
pub fn parse(text: &str, now_ms: u64) -> Result<Option<u64>, AdminError> {
    let bad = || AdminError::Time(text.to_owned());
    if text == "never" {
        return Ok(None);
    }
    if let Some((number, unit)) = text.split_at_checked(text.len().saturating_sub(1))
        && let Ok(number) = number.parse::<u32>()
    {
        let seconds = match unit {
            "s" => 1,
            "m" => 60,
            "h" => 3600,
            "d" => 86_400,
            _ => return Err(bad()),
        };
        return Ok(Some(now_ms + u64::from(number) * seconds * 1000));
    }
    let nanos = value::date(text).filter(|_| text.contains('-')).ok_or_else(bad)?;
    u64::try_from(nanos / 1_000_000).map(Some).map_err(|_| bad())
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
}
