//! Converts lifecycle rules between the form of provision files and the stored form.

use std::collections::BTreeMap;

use holdfast_wire::lifecycle::{Expiration, FilterForm, Lifecycle, Noncurrent, Rule, RuleFilter};
use holdfast_wire::lock::DAY_MS;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::{AdminError, InvalidInput};
use crate::text::timestamp;

#[derive(Debug, thiserror::Error)]
#[error("lifecycle rule {id:?} is invalid: {reason}")]
struct InvalidRule {
    id: String,
    reason: String,
}

/// One lifecycle rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleEntry {
    /// Its name, unique in the bucket.
    pub id: String,
    /// Whether the rule is applied. The default is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Only keys with this prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Only objects with all these tags.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tags: Option<BTreeMap<String, String>>,
    /// Only objects larger than this many bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub larger_than: Option<u64>,
    /// Only objects smaller than this many bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smaller_than: Option<u64>,
    /// Current objects expire this many days after creation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expire_days: Option<u32>,
    /// Current objects expire at this time, which must be midnight UTC in RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::text::time")]
    pub expire_at: Option<String>,
    /// Remove delete markers that have no noncurrent versions left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired_markers: Option<bool>,
    /// Versions expire this many days after becoming noncurrent. With `noncurrent_keep`, 0 expires them by count alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub noncurrent_days: Option<u32>,
    /// The number of newest noncurrent versions to keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub noncurrent_keep: Option<u32>,
    /// Incomplete multipart uploads are aborted this many days after they were started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abort_uploads_days: Option<u32>,
}

/// Validates rules and converts them to the stored form. Returns `None` if there are none.
pub fn parse(entries: &[RuleEntry], day_ms: u64) -> Result<Option<Lifecycle>, AdminError> {
    let mut rules: Vec<Rule> = Vec::with_capacity(entries.len());
    for entry in entries {
        if entry.id.is_empty() || entry.id.chars().count() > 255 || rules.iter().any(|rule| rule.id == entry.id) {
            let expected = "1 to 255 characters, unique among the bucket's rules";
            let what = "a lifecycle rule's id".to_owned();
            return Err(InvalidInput::Value { what, value: entry.id.clone(), expected }.into());
        }
        rules.push(rule(entry)?);
    }
    Ok((!rules.is_empty()).then_some(Lifecycle { rules, day_ms, size_varies: false }))
}

fn rule(entry: &RuleEntry) -> Result<Rule, AdminError> {
    let invalid = |reason: &str| AdminError::invalid(InvalidRule { id: entry.id.clone(), reason: reason.to_owned() });
    let days = |days: Option<u32>, what: &str| match days {
        Some(0) => Err(invalid(&format!("{what} must be at least 1"))),
        days => Ok(days),
    };
    let expiration = match (days(entry.expire_days, "expire_days")?, &entry.expire_at) {
        (Some(_), Some(_)) => return Err(invalid("expire_days and expire_at cannot be combined")),
        (Some(days), None) => Some(Expiration::Days(days)),
        (None, Some(text)) => {
            let at = timestamp::parse(text, 0)?.filter(|ms| *ms % DAY_MS == 0 && text.contains('-'));
            Some(Expiration::At(
                at.ok_or_else(|| invalid(&format!("expire_at = {text:?}: expected midnight UTC, such as 2027-01-31")))?,
            ))
        }
        (None, None) => None,
    };
    // A forgotten `noncurrent_days` must not expire recent versions, so a rule by count alone has to say 0.
    let noncurrent = match (entry.noncurrent_days, entry.noncurrent_keep) {
        (None, None) => None,
        (None, Some(_)) => {
            return Err(invalid("noncurrent_keep requires noncurrent_days; 0 expires versions by count alone"));
        }
        (Some(0), None | Some(0)) => return Err(invalid("noncurrent_days or noncurrent_keep must be at least 1")),
        (Some(days), newer) => Some(Noncurrent { days, newer: newer.unwrap_or(0) }),
    };
    let abort_uploads = days(entry.abort_uploads_days, "abort_uploads_days")?;
    let expired_markers = entry.expired_markers.unwrap_or(false);
    if expiration.is_none() && !expired_markers && noncurrent.is_none() && abort_uploads.is_none() {
        return Err(invalid(
            "it has no action; set expire_days, expire_at, expired_markers, noncurrent_days or \
             abort_uploads_days",
        ));
    }
    if expired_markers && expiration.is_some() {
        return Err(invalid("expired_markers cannot be combined with expire_days or expire_at"));
    }
    let tags: Vec<(String, String)> = entry.tags.clone().unwrap_or_default().into_iter().collect();
    if !tags.is_empty() && (expired_markers || abort_uploads.is_some()) {
        return Err(invalid("tags cannot be combined with expired_markers or abort_uploads_days"));
    }
    if let (Some(larger), Some(smaller)) = (entry.larger_than, entry.smaller_than)
        && larger >= smaller
    {
        return Err(invalid("larger_than must be less than smaller_than"));
    }
    let (prefix, greater_than, less_than) = (entry.prefix.clone(), entry.larger_than, entry.smaller_than);
    let conditions = [prefix.is_some(), greater_than.is_some(), less_than.is_some()].into_iter().filter(|there| *there);
    let form = if conditions.count() + tags.len() > 1 { FilterForm::And } else { FilterForm::Filter };
    Ok(Rule {
        id: entry.id.clone(),
        enabled: entry.enabled.unwrap_or(true),
        filter: RuleFilter { prefix, tags, greater_than, less_than },
        form,
        expiration,
        expired_markers,
        noncurrent,
        abort_uploads,
    })
}

/// The inverse of [`parse`].
pub fn entry(rule: &Rule) -> RuleEntry {
    let RuleFilter { prefix, tags, greater_than, less_than } = &rule.filter;
    RuleEntry {
        id: rule.id.clone(),
        enabled: Some(rule.enabled),
        prefix: prefix.clone().filter(|prefix| !prefix.is_empty()),
        tags: (!tags.is_empty()).then(|| tags.iter().cloned().collect()),
        larger_than: *greater_than,
        smaller_than: *less_than,
        expire_days: match rule.expiration {
            Some(Expiration::Days(days)) => Some(days),
            _ => None,
        },
        expire_at: match rule.expiration {
            Some(Expiration::At(ms)) => Some(timestamp::format(ms)),
            _ => None,
        },
        expired_markers: rule.expired_markers.then_some(true),
        noncurrent_days: rule.noncurrent.map(|noncurrent| noncurrent.days),
        noncurrent_keep: rule.noncurrent.map(|noncurrent| noncurrent.newer).filter(|newer| *newer > 0),
        abort_uploads_days: rule.abort_uploads,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_validated_and_round_trip() {
        let entries = [
            RuleEntry {
                id: "logs".into(),
                prefix: Some("logs/".into()),
                expire_days: Some(30),
                noncurrent_days: Some(1),
                noncurrent_keep: Some(3),
                ..RuleEntry::default()
            },
            RuleEntry { id: "uploads".into(), abort_uploads_days: Some(7), ..RuleEntry::default() },
            RuleEntry { id: "once".into(), expire_at: Some("2027-01-01T00:00:00Z".into()), ..RuleEntry::default() },
        ];
        let rules = parse(&entries, DAY_MS).unwrap().unwrap();
        let shown: Vec<RuleEntry> = rules.rules.iter().map(entry).collect();
        assert_eq!(parse(&shown, DAY_MS).unwrap().unwrap(), rules);
        assert_eq!(shown[2].expire_at.as_deref(), Some("2027-01-01T00:00:00Z"));
        let with = |change: fn(&mut RuleEntry)| {
            let mut one = entries[0].clone();
            change(&mut one);
            parse(&[one], DAY_MS)
        };
        assert!(with(|rule| rule.expire_days = Some(0)).is_err());
        assert!(with(|rule| rule.expire_at = Some("2027-01-01T00:00:00Z".into())).is_err());
        assert!(with(|rule| rule.id = String::new()).is_err());
        assert!(
            with(|rule| (rule.expire_days, rule.noncurrent_days, rule.noncurrent_keep) = (None, None, None)).is_err()
        );
        assert!(with(|rule| rule.noncurrent_days = None).is_err());
        assert!(parse(&[entries[1].clone(), entries[1].clone()], DAY_MS).is_err());
        assert_eq!(parse(&[], DAY_MS).unwrap(), None);
    }

    #[test]
    fn a_rule_by_count_alone_round_trips() {
        let with = |noncurrent_keep| {
            let entry = RuleEntry { id: "few".into(), noncurrent_days: Some(0), noncurrent_keep, ..Default::default() };
            parse(&[entry], DAY_MS)
        };
        let stored = with(Some(3)).unwrap().unwrap();
        assert_eq!(stored.rules[0].noncurrent, Some(Noncurrent { days: 0, newer: 3 }));
        assert_eq!(parse(&[entry(&stored.rules[0])], DAY_MS).unwrap().unwrap(), stored);
        assert!(with(None).is_err() && with(Some(0)).is_err());
    }
}
