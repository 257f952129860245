//! Websites that no gateway serves.

use holdfast_wire::encryption::key_report::KeyReport;

use super::ClusterStatus;

/// The number of buckets that the note names.
const NAMED_MAX: usize = 3;

impl ClusterStatus {
    /// Adds a note if these `buckets`, which have website configurations, are not served. It does not lower the health.
    /// Without any report, nothing is known about the gateways.
    pub fn diagnose_websites(&mut self, buckets: &[&str], reports: &[KeyReport]) {
        if reports.is_empty() || reports.iter().any(|report| report.serves_websites) {
            return;
        }
        let subject = match buckets {
            [] => return,
            [only] => format!("bucket {only} has a website"),
            _ if buckets.len() <= NAMED_MAX => format!("buckets {} have websites", buckets.join(", ")),
            _ => {
                let (named, more) = buckets.split_at(NAMED_MAX);
                format!("buckets {} and {} more have websites", named.join(", "), more.len())
            }
        };
        self.todo(format!("{subject} that nobody serves: set website-listen on the gateways (docs/website.md)"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::tests::healthy;

    fn diagnosed(buckets: &[&str], serving: &[bool]) -> ClusterStatus {
        let report = |serves: &bool| KeyReport { serves_websites: *serves, ..KeyReport::default() };
        let mut status = ClusterStatus::of(&healthy());
        status.diagnose_websites(buckets, &serving.iter().map(report).collect::<Vec<_>>());
        status
    }

    #[test]
    fn a_website_without_a_listener_is_noted_without_lowering_the_health() {
        let before = ClusterStatus::of(&healthy());
        assert_eq!(diagnosed(&[], &[false]), before);
        assert_eq!(diagnosed(&["a"], &[]), before);
        assert_eq!(diagnosed(&["a"], &[false, true]), before);
        for (buckets, expected) in [
            (&["a"][..], "bucket a has a website that nobody serves"),
            (&["a", "b", "c", "d", "e"], "buckets a, b, c and 2 more have websites that nobody serves"),
        ] {
            let status = diagnosed(buckets, &[false]);
            assert!(status.todo.last().unwrap().starts_with(expected), "{:?}", status.todo);
            assert_eq!((status.health, &status.problems), (before.health, &before.problems));
        }
    }
}
