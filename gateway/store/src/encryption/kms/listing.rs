//! Whether the cluster knows that this gateway caches KMS keys.
//!
//! A key version is reported as unneeded after the longest `kms-cache-ttl` of the listed gateways. A gateway that is
//! missing from that list must therefore not write with a key that it has cached for long.

use holdfast_wire::encryption::key_report::UNLISTED_TTL;
use tokio::time::Instant;

/// The latest period during which this gateway was listed without interruption.
#[derive(Debug, Default)]
pub struct Listing(Option<(Instant, Instant)>);

impl Listing {
    /// Records that the gateway is listed from `now` to `until`.
    pub fn extend(&mut self, now: Instant, until: Instant) {
        let since = self.0.filter(|(_, end)| now < *end).map_or(now, |(since, _)| since);
        self.0 = Some((since, until));
    }

    /// Whether a key that the KMS confirmed as the newest at `confirmed` may still be used for writing.
    pub fn covers(&self, confirmed: Instant, now: Instant) -> bool {
        let unlisted_until = confirmed + UNLISTED_TTL;
        now < unlisted_until || self.0.is_some_and(|(since, until)| since <= unlisted_until && now < until)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_key_is_covered_only_while_the_gateway_has_been_listed_ever_since() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut listing = Listing::default();
        assert!(listing.covers(at(0), at(0)) && !listing.covers(at(0), at(2)));
        listing.extend(at(0), at(15));
        listing.extend(at(10), at(25));
        assert!(listing.covers(at(0), at(24)) && !listing.covers(at(0), at(25)));
        listing.extend(at(30), at(45));
        assert!(!listing.covers(at(0), at(40)) && listing.covers(at(30), at(40)));
    }
}
