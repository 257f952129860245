//! The extent and the result of a check.

use holdfast_wire::site::SiteCheckSummary;

/// The number of problems that the stored result names, and the most characters of each.
const STORED_PROBLEMS: usize = 5;
const STORED_CHARACTERS: usize = 500;

/// The limits of the work that depends on what is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SiteCheckDepth {
    /// The number of versions that are read at both sites, each for at most 1 MiB.
    pub objects: u32,
    /// The number of pages of the standby's records whose master keys are tried. A page is at most 512 KiB.
    pub key_pages: u64,
}

impl SiteCheckDepth {
    /// That of the background job.
    pub const ROUTINE: Self = Self { objects: 32, key_pages: 100 };
    /// That of the command, unless an operator chooses another.
    pub const USUAL: Self = Self { objects: 100, key_pages: 2000 };

    pub(super) fn covers(self, other: Self) -> bool {
        self.objects >= other.objects && self.key_pages >= other.key_pages
    }
}

/// What a check has found. Times are Unix milliseconds, and the texts are for the primary's operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteCheckReport {
    pub began_ms: u64,
    pub ended_ms: u64,
    /// What would prevent a planned switch, or fail for applications afterwards.
    pub problems: Vec<String>,
    /// What an operator should know, although it may be intended.
    pub warnings: Vec<String>,
    /// The number of buckets that are replicated with the site.
    pub buckets: u64,
    pub settings_lag_ms: u64,
    /// The highest lag of a bucket.
    pub objects_lag_ms: u64,
    /// The free space on all disks of the standby's running nodes, if it has responded.
    pub standby_free_bytes: Option<u64>,
    /// The number of sampled versions that are equal at both sites, and the bytes that were read of them.
    pub objects_compared: u64,
    pub bytes_compared: u64,
    /// Whether the master keys of all the standby's objects were tried.
    pub has_tried_all_keys: bool,
    /// Whether the settings of all gateways of both sites were known.
    pub has_compared_gateways: bool,
    /// Whether a problem was found in a random part of the objects, so that the next check may miss it.
    pub is_chance_find: bool,
}

impl SiteCheckReport {
    pub fn is_ready(&self) -> bool {
        self.problems.is_empty()
    }

    pub(super) fn summary(&self) -> SiteCheckSummary {
        let count = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
        let first = self.problems.iter().take(STORED_PROBLEMS);
        SiteCheckSummary {
            began_ms: self.began_ms,
            ended_ms: self.ended_ms,
            problems: count(self.problems.len() as u64),
            first_problems: first.map(|problem| problem.chars().take(STORED_CHARACTERS).collect()).collect(),
            buckets: count(self.buckets),
            objects: count(self.objects_compared),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_result_is_small_however_much_is_wrong() {
        let summary = SiteCheckReport { problems: vec!["ü".repeat(9000); 1000], ..Default::default() }.summary();
        assert_eq!((summary.problems, summary.first_problems), (1000, vec!["ü".repeat(500); 5]));
    }
}
