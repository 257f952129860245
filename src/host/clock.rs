//! Checks that the system clock is plausible. Records are timestamped, certificates and signatures are validated
//! against the clock, and a machine without a real-time clock boots in 1970.

use holdfast_wire::seam::Clock;

use crate::tls::date;

/// 2026-01-01, which is before any release of this software.
const EARLIEST: u64 = 1_767_225_600_000;
/// A hundred years later.
const LATEST: u64 = EARLIEST + 100 * 365 * 86_400_000;

/// The system clock is certainly wrong.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the system clock is wrong ({}); synchronize it (chrony, systemd-timesyncd) and restart", date(.0 / 1000))]
pub struct WrongClock(i64);

pub fn check(clock: &dyn Clock) -> Result<(), WrongClock> {
    let now = clock.unix_millis();
    if (EARLIEST..LATEST).contains(&now) { Ok(()) } else { Err(WrongClock(now as i64)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct At(u64);

    impl Clock for At {
        fn unix_millis(&self) -> u64 {
            self.0
        }
    }

    #[test]
    fn a_clock_that_cannot_be_right_is_named() {
        assert_eq!(check(&At(EARLIEST + 1)), Ok(()));
        let refusal = check(&At(5_000)).unwrap_err().to_string();
        assert!(refusal.contains("1970-01-01 00:00:05 UTC") && !refusal.contains('\n'), "{refusal}");
        assert!(check(&At(LATEST)).is_err());
    }
}
