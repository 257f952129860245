//! The syntax Generalized Time (RFC 4517, 3.3.13).

use time::{Date, Month};

/// Parses `YYYYMMDDHH[MM[SS]][.FRACTION]`, followed by `Z` or an offset. The fraction is ignored.
pub fn unix_seconds(text: &str) -> Option<i64> {
    let (local, zone) = text.split_at(text.find(['Z', '+', '-'])?);
    let (day, time_of_day) = local.split(['.', ',']).next()?.split_at_checked(8)?;

    let year = day.get(..4)?.parse::<i32>().ok()?;
    let month = Month::try_from(day.get(4..6)?.parse::<u8>().ok()?).ok()?;
    let date = Date::from_calendar_date(year, month, day.get(6..)?.parse::<u8>().ok()?).ok()?;

    let offset_s = match zone.split_at(1) {
        ("Z", "") => 0,
        ("+", offset) => seconds(offset)?,
        ("-", offset) => -seconds(offset)?,
        _ => return None,
    };
    Some(date.midnight().assume_utc().unix_timestamp() + seconds(time_of_day)? - offset_s)
}

/// The seconds in `HH[MM[SS]]`.
fn seconds(digits: &str) -> Option<i64> {
    if !matches!(digits.len(), 2 | 4 | 6) || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let number = format!("{digits:0<6}").parse::<i64>().ok()?;
    Some(number / 10_000 * 3600 + number / 100 % 100 * 60 + number % 100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_read_and_other_text_is_not() {
        for text in ["2023111422Z", "202311142200Z", "20231114220000.5Z", "2023111423+01", "20231114163000,0-0530"] {
            assert_eq!(unix_seconds(text), Some(1_699_999_200), "{text}");
        }
        for text in ["", "Z", "20231114Z", "2023111422", "2023131422Z", "202311142Z", "2023111422Z0", "202ü111422Z"] {
            assert_eq!(unix_seconds(text), None, "{text}");
        }
    }
}
