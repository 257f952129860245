//! Lifecycle rules: which objects expire, and when. The logic is pure and shared, so shards execute the same dates that
//! gateways report. See "Lifecycle configuration elements" in the S3 user guide.

use serde::{Deserialize, Serialize};

use crate::object::Summary;

/// The rules of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lifecycle {
    /// In the order given.
    pub rules: Vec<Rule>,
    /// The length of a day in milliseconds. It is shorter in tests, and in the rule that empties a claim's bucket.
    pub day_ms: u64,
    /// Whether the minimum object size for transitions varies by storage class. It is only echoed to clients, because
    /// transitions are not supported.
    pub size_varies: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// Its name, unique in the configuration.
    pub id: String,
    pub enabled: bool,
    pub filter: RuleFilter,
    /// The syntax in which the filter was written and is returned.
    pub form: FilterForm,
    /// When current versions expire.
    pub expiration: Option<Expiration>,
    /// Whether to remove a delete marker that is the only remaining version of its key.
    pub expired_markers: bool,
    /// When noncurrent versions expire.
    pub noncurrent: Option<Noncurrent>,
    /// The number of days after which incomplete multipart uploads are aborted.
    pub abort_uploads: Option<u32>,
}

/// The syntax of a rule's filter. It is preserved because clients compare what they read with what they wrote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FilterForm {
    /// A filter of one condition, or of none.
    #[default]
    Filter,
    /// An `And` filter, even if it has only one condition.
    And,
    /// The legacy `Prefix` element without a filter.
    Prefix,
}

/// Selects the objects that a rule applies to. All conditions must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleFilter {
    /// Keys with this prefix.
    pub prefix: Option<String>,
    /// Objects with all these tags.
    pub tags: Vec<(String, String)>,
    /// Objects larger than this many bytes.
    pub greater_than: Option<u64>,
    /// Objects smaller than this many bytes.
    pub less_than: Option<u64>,
}

/// When a current version expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expiration {
    /// This many days after it was written.
    Days(u32),
    /// At this time, Unix milliseconds.
    At(u64),
}

/// When a noncurrent version expires. Both conditions must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Noncurrent {
    /// The number of days since it became noncurrent. Only MinIO's rules can have 0, which ends at the next midnight.
    pub days: u32,
    /// The number of newer noncurrent versions that must exist.
    pub newer: u32,
}

impl RuleFilter {
    /// Whether the key matches the prefix, ignoring the other conditions.
    pub fn takes_key(&self, key: &str) -> bool {
        self.prefix.as_ref().is_none_or(|prefix| key.starts_with(prefix))
    }

    fn takes(&self, key: &str, summary: &Summary, tags: &[(String, String)]) -> bool {
        self.takes_key(key)
            && self.tags.iter().all(|tag| tags.contains(tag))
            && self.greater_than.is_none_or(|size| summary.size > size)
            && self.less_than.is_none_or(|size| summary.size < size)
    }
}

impl Lifecycle {
    fn enabled(&self) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(|rule| rule.enabled)
    }

    /// Adds `days` to `from_ms` and rounds up to the next start of a day.
    fn after(&self, from_ms: u64, days: u32) -> u64 {
        let day_ms = self.day_ms.max(1);
        from_ms.saturating_add(u64::from(days) * day_ms).div_ceil(day_ms) * day_ms
    }

    fn at(&self, from_ms: u64, expiration: Expiration) -> u64 {
        match expiration {
            Expiration::Days(days) => self.after(from_ms, days),
            Expiration::At(ms) => ms,
        }
    }

    /// Returns when a current version expires, in Unix milliseconds, and under which rule.
    pub fn current(&self, key: &str, summary: &Summary, tags: &[(String, String)]) -> Option<(u64, &Rule)> {
        let rules = self.enabled().filter(|rule| rule.filter.takes(key, summary, tags));
        rules
            .filter_map(|rule| Some((self.at(summary.modified_ms, rule.expiration?), rule)))
            .min_by_key(|(due_ms, _)| *due_ms)
    }

    /// For each matching rule, returns when a version that became noncurrent at `since_ms` expires, and how many newer
    /// noncurrent versions the rule retains.
    pub fn noncurrent<'a>(
        &'a self,
        key: &'a str,
        summary: &'a Summary,
        tags: &'a [(String, String)],
        since_ms: u64,
    ) -> impl Iterator<Item = (u64, u32)> + 'a {
        let rules = self.enabled().filter(move |rule| rule.filter.takes(key, summary, tags));
        rules.filter_map(move |rule| {
            let Noncurrent { days, newer } = rule.noncurrent?;
            Some((self.after(since_ms, days), newer))
        })
    }

    /// Returns when a delete marker expires if it is the only version of its key.
    pub fn marker(&self, key: &str, summary: &Summary) -> Option<u64> {
        let rules = self.enabled().filter(|rule| rule.filter.takes(key, summary, &[]));
        rules
            .filter_map(|rule| match rule.expired_markers {
                true => Some(summary.modified_ms),
                false => Some(self.at(summary.modified_ms, rule.expiration?)),
            })
            .min()
    }

    /// Returns when an incomplete multipart upload is aborted.
    pub fn upload(&self, key: &str, initiated_ms: u64) -> Option<u64> {
        let rules = self.enabled().filter(|rule| rule.filter.takes_key(key));
        rules.filter_map(|rule| Some(self.after(initiated_ms, rule.abort_uploads?))).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = crate::lock::DAY_MS;

    fn lifecycle(rules: Vec<Rule>) -> Lifecycle {
        Lifecycle { rules, day_ms: DAY, size_varies: false }
    }

    fn rule(id: &str, prefix: &str) -> Rule {
        let filter = RuleFilter { prefix: Some(prefix.to_owned()), ..RuleFilter::default() };
        Rule { id: id.to_owned(), enabled: true, filter, ..Rule::default() }
    }

    fn object(modified_ms: u64, size: u64) -> Summary {
        Summary { modified_ms, size, ..Summary::default() }
    }

    #[test]
    fn days_end_at_midnight() {
        let all = lifecycle(vec![Rule { expiration: Some(Expiration::Days(2)), ..rule("a", "") }]);
        assert_eq!(all.current("k", &object(1, 0), &[]).unwrap().0, 3 * DAY);
        assert_eq!(all.current("k", &object(DAY, 0), &[]).unwrap().0, 3 * DAY);
    }

    #[test]
    fn the_first_rule_that_is_due_counts() {
        let days = |id: &str, prefix: &str, days| Rule { expiration: Some(Expiration::Days(days)), ..rule(id, prefix) };
        let off = Rule { enabled: false, ..days("off", "", 1) };
        let all = lifecycle(vec![days("long", "", 9), days("logs", "logs/", 3), off]);
        assert_eq!(
            all.current("logs/a", &object(0, 0), &[]).map(|(at, rule)| (at, &rule.id[..])),
            Some((3 * DAY, "logs"))
        );
        assert_eq!(
            all.current("data/a", &object(0, 0), &[]).map(|(at, rule)| (at, &rule.id[..])),
            Some((9 * DAY, "long"))
        );
        let at = lifecycle(vec![Rule { expiration: Some(Expiration::At(5)), ..rule("at", "") }]);
        assert_eq!(at.current("k", &object(DAY, 0), &[]).unwrap().0, 5);
    }

    #[test]
    fn filters_are_met_in_all_they_ask() {
        let tag = |value: &str| ("t".to_owned(), value.to_owned());
        let filter =
            RuleFilter { prefix: Some("a".into()), tags: vec![tag("1")], greater_than: Some(5), less_than: Some(9) };
        let all = lifecycle(vec![Rule { filter, expiration: Some(Expiration::Days(1)), ..rule("a", "") }]);
        let due = |key: &str, size, value: &str| all.current(key, &object(0, size), &[tag(value)]).is_some();
        assert!(due("ab", 6, "1") && due("ab", 8, "1"));
        assert!(!due("b", 6, "1") && !due("ab", 5, "1") && !due("ab", 9, "1") && !due("ab", 6, "2"));
    }

    #[test]
    fn versions_markers_and_uploads_have_their_own_times() {
        let noncurrent = Some(Noncurrent { days: 1, newer: 2 });
        let all = lifecycle(vec![Rule { noncurrent, expired_markers: true, abort_uploads: Some(3), ..rule("a", "p") }]);
        assert_eq!(all.noncurrent("p", &object(0, 0), &[], 10).collect::<Vec<_>>(), [(2 * DAY, 2)]);
        assert_eq!(all.marker("p", &object(10, 0)), Some(10));
        assert_eq!(all.marker("q", &object(10, 0)), None);
        assert_eq!(all.upload("p", 10), Some(4 * DAY));
        assert_eq!(all.current("p", &object(0, 0), &[]), None);
        let by_count = lifecycle(vec![Rule { noncurrent: Some(Noncurrent { days: 0, newer: 2 }), ..rule("a", "") }]);
        // Replicas of older releases apply such a rule too, and must get the same time.
        assert_eq!(by_count.noncurrent("p", &object(0, 0), &[], 10).collect::<Vec<_>>(), [(DAY, 2)]);
    }
}
