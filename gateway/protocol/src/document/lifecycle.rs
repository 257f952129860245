//! Pure conversions between S3's lifecycle XML and the rules that shards execute.

use std::collections::BTreeSet;

use holdfast_wire::lifecycle::{Expiration, FilterForm, Lifecycle, Noncurrent, Rule, RuleFilter};
use holdfast_wire::lock::DAY_MS;
use s3s::dto::{
    AbortIncompleteMultipartUpload, ExpirationStatus, LifecycleExpiration, LifecycleRule, LifecycleRuleAndOperator,
    LifecycleRuleFilter, NoncurrentVersionExpiration, Tag, Timestamp, TransitionDefaultMinimumObjectSize,
};
use s3s::{S3Error, S3Result, s3_error};
use time::OffsetDateTime;

use crate::document::tags;
use crate::document_limits::{RULE_ID_CHARS, RULE_PREFIX_BYTES, RULES};
use crate::error::not_implemented;
use crate::xml::malformed_because as malformed;

/// Maximum value of `NewerNoncurrentVersions`.
const NEWER_MAX: i32 = 100;

/// Whose rules for a valid configuration apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LifecycleDialect {
    Aws,
    /// A rule needs no filter or may have a prefix beside it, and may keep the newest versions whatever their age.
    Minio,
}

/// Validates a number of days, which must be at least 1.
fn days(days: i32, what: &str) -> S3Result<u32> {
    match u32::try_from(days) {
        Ok(days @ 1..) => Ok(days),
        _ => Err(s3_error!(InvalidArgument, "{what} action must be a positive integer")),
    }
}

fn size(bytes: Option<i64>) -> S3Result<Option<u64>> {
    let bytes = bytes.map(u64::try_from).transpose();
    bytes.map_err(|_| s3_error!(InvalidArgument, "The object size must not be negative"))
}

fn filter(rule: &mut LifecycleRule, dialect: LifecycleDialect) -> S3Result<(RuleFilter, FilterForm)> {
    let both = || s3_error!(InvalidRequest, "Filter and Prefix cannot both be used in a rule");
    match (rule.prefix.take(), rule.filter.take()) {
        (None, None) if dialect == LifecycleDialect::Minio => Ok((RuleFilter::default(), FilterForm::Filter)),
        (Some(prefix), Some(filter)) if dialect == LifecycleDialect::Minio => {
            let mut filter = of_filter(filter)?;
            match filter.prefix.take().filter(|own| !own.is_empty()) {
                Some(_) if !prefix.is_empty() => return Err(both()),
                own => filter.prefix = own.or(Some(prefix)),
            }
            let is_alone = filter.tags.is_empty() && filter.greater_than.or(filter.less_than).is_none();
            Ok((filter, if is_alone { FilterForm::Filter } else { FilterForm::And }))
        }
        (prefix @ Some(_), None) => Ok((RuleFilter { prefix, ..RuleFilter::default() }, FilterForm::Prefix)),
        (None, Some(filter)) => {
            let form = if filter.and.is_some() { FilterForm::And } else { FilterForm::Filter };
            Ok((of_filter(filter)?, form))
        }
        (None, None) => Err(malformed("a rule needs a Filter, which is empty for the whole bucket")),
        (Some(_), Some(_)) => Err(both()),
    }
}

fn of_filter(filter: LifecycleRuleFilter) -> S3Result<RuleFilter> {
    let count = [
        filter.prefix.is_some(),
        filter.tag.is_some(),
        filter.object_size_greater_than.is_some(),
        filter.object_size_less_than.is_some(),
        filter.and.is_some(),
    ];
    if count.into_iter().filter(|there| *there).count() > 1 {
        return Err(malformed("several conditions of a Filter must be inside And"));
    }
    let and = filter.and.unwrap_or_default();
    let tags = tags::of_filter(and.tags.unwrap_or_default().into_iter().chain(filter.tag).collect())?;
    let greater_than = size(filter.object_size_greater_than.or(and.object_size_greater_than))?;
    let less_than = size(filter.object_size_less_than.or(and.object_size_less_than))?;
    if let (Some(greater), Some(less)) = (greater_than, less_than)
        && greater >= less
    {
        return Err(s3_error!(InvalidRequest, "'ObjectSizeGreaterThan' must be less than 'ObjectSizeLessThan'"));
    }
    Ok(RuleFilter { prefix: filter.prefix.or(and.prefix), tags, greater_than, less_than })
}

/// Converts a rule's date, which must be midnight UTC, to Unix milliseconds.
fn midnight(date: Timestamp) -> S3Result<u64> {
    let seconds = OffsetDateTime::from(date).unix_timestamp();
    let ms = u64::try_from(seconds).ok().map(|seconds| seconds * 1000).filter(|ms| ms % DAY_MS == 0);
    ms.ok_or_else(|| s3_error!(InvalidArgument, "'Date' must be at midnight GMT"))
}

/// Returns when current versions expire, and whether expired object delete markers are removed.
fn of_expiration(expiration: Option<LifecycleExpiration>) -> S3Result<(Option<Expiration>, bool)> {
    let Some(expiration) = expiration else { return Ok((None, false)) };
    match (expiration.days, expiration.date, expiration.expired_object_delete_marker) {
        (Some(count), None, None) => Ok((Some(Expiration::Days(days(count, "'Days' for Expiration")?)), false)),
        (None, Some(date), None) => Ok((Some(Expiration::At(midnight(date)?)), false)),
        (None, None, Some(markers)) => Ok((None, markers)),
        _ => Err(malformed("Expiration needs exactly one of Days, Date and ExpiredObjectDeleteMarker")),
    }
}

fn of_noncurrent(
    expiration: Option<NoncurrentVersionExpiration>,
    dialect: LifecycleDialect,
) -> S3Result<Option<Noncurrent>> {
    let Some(expiration) = expiration else { return Ok(None) };
    let is_minio = dialect == LifecycleDialect::Minio;
    let newer = match expiration.newer_noncurrent_versions {
        None => 0,
        Some(0) if is_minio => 0,
        Some(newer @ 1..=NEWER_MAX) => newer.unsigned_abs(),
        Some(_) => {
            let message = "'NewerNoncurrentVersions' must be between 1 and 100";
            return Err(S3Error::with_message(s3s::S3ErrorCode::InvalidArgument, message));
        }
    };
    let days = match expiration.noncurrent_days {
        Some(count) => days(count, "'NoncurrentDays' for NoncurrentVersionExpiration")?,
        None if is_minio && newer > 0 => 0,
        None => return Err(malformed("NoncurrentVersionExpiration needs NoncurrentDays")),
    };
    Ok(Some(Noncurrent { days, newer }))
}

fn of_rule(mut rule: LifecycleRule, number: usize, dialect: LifecycleDialect) -> S3Result<Rule> {
    // Report invalid input before unsupported features.
    for date in rule.transitions.iter().flatten().filter_map(|transition| transition.date.clone()) {
        midnight(date)?;
    }
    if rule.transitions.as_ref().is_some_and(|all| !all.is_empty())
        || rule.noncurrent_version_transitions.as_ref().is_some_and(|all| !all.is_empty())
    {
        return Err(not_implemented("Transition to another storage class"));
    }
    let enabled = match rule.status.as_str() {
        ExpirationStatus::ENABLED => true,
        ExpirationStatus::DISABLED => false,
        _ => return Err(malformed("the Status of a rule must be Enabled or Disabled")),
    };
    let (filter, form) = filter(&mut rule, dialect)?;
    if filter.prefix.as_ref().is_some_and(|prefix| prefix.len() > RULE_PREFIX_BYTES) {
        return Err(s3_error!(InvalidRequest, "A prefix can have at most {RULE_PREFIX_BYTES} bytes"));
    }
    let (expiration, expired_markers) = of_expiration(rule.expiration.take())?;
    let noncurrent = of_noncurrent(rule.noncurrent_version_expiration.take(), dialect)?;
    let abort = rule.abort_incomplete_multipart_upload.take();
    let abort_uploads = match abort {
        None => None,
        Some(abort) => {
            let count = abort.days_after_initiation;
            let count = count.ok_or_else(|| malformed("AbortIncompleteMultipartUpload needs DaysAfterInitiation"))?;
            Some(days(count, "'DaysAfterInitiation' for AbortIncompleteMultipartUpload")?)
        }
    };
    if expiration.is_none() && !expired_markers && noncurrent.is_none() && abort_uploads.is_none() {
        return Err(s3_error!(InvalidRequest, "At least one action needs to be specified in a rule"));
    }
    // Multipart uploads have no tags, and no size until they complete. Delete markers have no tags.
    let tags = !filter.tags.is_empty();
    let size = filter.greater_than.is_some() || filter.less_than.is_some();
    if tags && expired_markers {
        return Err(s3_error!(InvalidRequest, "ExpiredObjectDeleteMarker cannot be specified with Tags"));
    }
    if tags && abort_uploads.is_some() {
        return Err(s3_error!(InvalidRequest, "AbortIncompleteMultipartUpload cannot be specified with Tags"));
    }
    if size && abort_uploads.is_some() {
        return Err(s3_error!(InvalidRequest, "AbortIncompleteMultipartUpload cannot be specified with Object Size"));
    }
    let id = rule.id.filter(|id| !id.is_empty()).unwrap_or_else(|| format!("rule-{number}"));
    if id.chars().count() > RULE_ID_CHARS {
        return Err(s3_error!(InvalidArgument, "ID length should not exceed allowed limit of {RULE_ID_CHARS}"));
    }
    Ok(Rule { id, enabled, filter, form, expiration, expired_markers, noncurrent, abort_uploads })
}

/// Validates a configuration and converts it to the form that shards execute.
pub fn of_rules(rules: Vec<LifecycleRule>, day_ms: u64, size_varies: bool) -> S3Result<Lifecycle> {
    of_rules_in(LifecycleDialect::Aws, rules, day_ms, size_varies)
}

/// Like [`of_rules`], in either dialect.
pub fn of_rules_in(
    dialect: LifecycleDialect,
    rules: Vec<LifecycleRule>,
    day_ms: u64,
    size_varies: bool,
) -> S3Result<Lifecycle> {
    if rules.len() > RULES {
        return Err(crate::xml::too_many(RULES, "rules"));
    }
    if rules.is_empty() {
        return Err(malformed("the configuration needs at least one Rule"));
    }
    let rules = rules
        .into_iter()
        .zip(1..)
        .map(|(rule, number)| of_rule(rule, number, dialect))
        .collect::<S3Result<Vec<_>>>()?;
    let mut ids = BTreeSet::new();
    if !rules.iter().all(|rule| ids.insert(rule.id.as_str())) {
        return Err(s3_error!(InvalidArgument, "Rule ID must be unique. Found same ID for more than one rule"));
    }
    Ok(Lifecycle { rules, day_ms, size_varies })
}

fn tag((key, value): &(String, String)) -> Tag {
    Tag { key: Some(key.clone()), value: Some(value.clone()) }
}

fn shown_filter(filter: &RuleFilter, form: FilterForm) -> LifecycleRuleFilter {
    let int = |bytes: u64| i64::try_from(bytes).ok();
    let (greater, less) = (filter.greater_than.and_then(int), filter.less_than.and_then(int));
    let prefix = filter.prefix.clone();
    if form == FilterForm::And {
        let tags = (!filter.tags.is_empty()).then(|| filter.tags.iter().map(tag).collect());
        let and =
            LifecycleRuleAndOperator { prefix, tags, object_size_greater_than: greater, object_size_less_than: less };
        return LifecycleRuleFilter { and: Some(and), ..Default::default() };
    }
    LifecycleRuleFilter {
        and: None,
        prefix,
        tag: filter.tags.first().map(tag),
        object_size_greater_than: greater,
        object_size_less_than: less,
    }
}

/// Converts a rule to its S3 representation.
pub fn shown(rule: &Rule) -> LifecycleRule {
    let count = |days: u32| i32::try_from(days).ok();
    let expiration = match rule.expiration {
        Some(Expiration::Days(days)) => Some(LifecycleExpiration { days: count(days), ..Default::default() }),
        Some(Expiration::At(ms)) => {
            let seconds = i64::try_from(ms / 1000).unwrap_or(i64::MAX);
            let date = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
            Some(LifecycleExpiration { date: Some(Timestamp::from(date)), ..Default::default() })
        }
        None => rule
            .expired_markers
            .then(|| LifecycleExpiration { expired_object_delete_marker: Some(true), ..Default::default() }),
    };
    let status = if rule.enabled { ExpirationStatus::ENABLED } else { ExpirationStatus::DISABLED };
    LifecycleRule {
        abort_incomplete_multipart_upload: rule
            .abort_uploads
            .map(|days| AbortIncompleteMultipartUpload { days_after_initiation: count(days) }),
        expiration,
        filter: (rule.form != FilterForm::Prefix).then(|| shown_filter(&rule.filter, rule.form)),
        id: Some(rule.id.clone()),
        noncurrent_version_expiration: rule.noncurrent.map(|noncurrent| NoncurrentVersionExpiration {
            newer_noncurrent_versions: Some(noncurrent.newer).filter(|newer| *newer > 0).and_then(count),
            noncurrent_days: Some(noncurrent.days).filter(|days| *days > 0).and_then(count),
        }),
        noncurrent_version_transitions: None,
        prefix: rule.filter.prefix.clone().filter(|_| rule.form == FilterForm::Prefix),
        status: ExpirationStatus::from_static(status),
        transitions: None,
    }
}

/// Parses `x-amz-transition-default-minimum-object-size`. It is stored because clients poll until they read back the
/// value that they set.
pub fn size_varies(requested: Option<&TransitionDefaultMinimumObjectSize>) -> S3Result<bool> {
    match requested.map(TransitionDefaultMinimumObjectSize::as_str) {
        None | Some(TransitionDefaultMinimumObjectSize::ALL_STORAGE_CLASSES_128K) => Ok(false),
        Some(TransitionDefaultMinimumObjectSize::VARIES_BY_STORAGE_CLASS) => Ok(true),
        Some(_) => Err(s3_error!(InvalidArgument, "Invalid value for x-amz-transition-default-minimum-object-size")),
    }
}

/// The inverse of [`size_varies`].
pub fn smallest(varies: bool) -> TransitionDefaultMinimumObjectSize {
    TransitionDefaultMinimumObjectSize::from_static(match varies {
        false => TransitionDefaultMinimumObjectSize::ALL_STORAGE_CLASSES_128K,
        true => TransitionDefaultMinimumObjectSize::VARIES_BY_STORAGE_CLASS,
    })
}

#[cfg(test)]
mod tests {
    use s3s::dto::Transition;

    use super::*;

    fn rule(id: &str) -> LifecycleRule {
        LifecycleRule {
            expiration: Some(LifecycleExpiration { days: Some(3), ..Default::default() }),
            filter: Some(LifecycleRuleFilter { prefix: Some("a/".to_owned()), ..Default::default() }),
            id: Some(id.to_owned()),
            status: ExpirationStatus::from_static(ExpirationStatus::ENABLED),
            abort_incomplete_multipart_upload: None,
            noncurrent_version_expiration: None,
            noncurrent_version_transitions: None,
            prefix: None,
            transitions: None,
        }
    }

    fn code(rules: Vec<LifecycleRule>) -> String {
        of_rules(rules, DAY_MS, false).err().map(|error| error.code().as_str().to_owned()).unwrap_or_default()
    }

    #[test]
    fn rules_come_back_as_they_went() {
        let named = |prefix: &str| LifecycleRuleFilter { prefix: Some(prefix.to_owned()), ..Default::default() };
        let and = LifecycleRuleAndOperator {
            prefix: Some("p".to_owned()),
            tags: Some(["t", "a", "z"].map(|key| tag(&(key.to_owned(), "v".to_owned()))).into()),
            object_size_greater_than: Some(1),
            object_size_less_than: Some(9),
        };
        let all = vec![
            rule("one"),
            LifecycleRule { filter: Some(LifecycleRuleFilter { and: Some(and), ..Default::default() }), ..rule("two") },
            LifecycleRule {
                filter: None,
                prefix: Some(String::new()),
                expiration: None,
                abort_incomplete_multipart_upload: Some(AbortIncompleteMultipartUpload {
                    days_after_initiation: Some(2),
                }),
                noncurrent_version_expiration: Some(NoncurrentVersionExpiration {
                    newer_noncurrent_versions: Some(4),
                    noncurrent_days: Some(5),
                }),
                ..rule("three")
            },
            LifecycleRule { filter: Some(LifecycleRuleFilter::default()), ..rule("all") },
            LifecycleRule { filter: Some(named("")), ..rule("all by name") },
            LifecycleRule {
                filter: Some(LifecycleRuleFilter {
                    and: Some(LifecycleRuleAndOperator { prefix: Some(String::new()), ..Default::default() }),
                    ..Default::default()
                }),
                ..rule("one of many")
            },
        ];
        let lifecycle = of_rules(all.clone(), DAY_MS, false).unwrap();
        assert_eq!(lifecycle.rules.iter().map(shown).collect::<Vec<_>>(), all);
    }

    #[test]
    fn minio_needs_neither_a_filter_nor_an_age() {
        let keep = NoncurrentVersionExpiration { newer_noncurrent_versions: Some(3), noncurrent_days: None };
        let by_count = LifecycleRule { noncurrent_version_expiration: Some(keep), ..rule("a") };
        let unfiltered = LifecycleRule { filter: None, ..rule("a") };
        let of = |dialect, rule: &LifecycleRule| of_rules_in(dialect, vec![rule.clone()], DAY_MS, false);
        for (rule, missing) in [(&by_count, "needs NoncurrentDays"), (&unfiltered, "needs a Filter")] {
            assert!(of(LifecycleDialect::Aws, rule).unwrap_err().message().unwrap().contains(missing));
        }
        let read = |rule: &LifecycleRule| of(LifecycleDialect::Minio, rule).map(|all| all.rules[0].clone());
        assert_eq!(read(&by_count).unwrap().noncurrent, Some(Noncurrent { days: 0, newer: 3 }));
        assert_eq!(shown(&read(&by_count).unwrap()), by_count);
        assert_eq!(read(&unfiltered).unwrap().filter, RuleFilter::default());
        let beside = LifecycleRule { prefix: Some("b/".to_owned()), ..rule("a") };
        assert!(read(&beside).is_err());
        let beside_empty = LifecycleRule { filter: Some(LifecycleRuleFilter::default()), ..beside };
        assert_eq!(read(&beside_empty).unwrap().filter.prefix.as_deref(), Some("b/"));
    }

    #[test]
    fn what_cannot_be_meant_is_refused() {
        let expiration = |days, expired_object_delete_marker| {
            Some(LifecycleExpiration { days, expired_object_delete_marker, ..Default::default() })
        };
        assert_eq!(code(vec![]), "MalformedXML");
        assert_eq!(code(vec![rule("a"), rule("a")]), "InvalidArgument");
        assert_eq!(code(vec![rule(&"i".repeat(256))]), "InvalidArgument");
        assert_eq!(code(vec![LifecycleRule { expiration: expiration(Some(0), None), ..rule("a") }]), "InvalidArgument");
        assert_eq!(
            code(vec![LifecycleRule { expiration: expiration(Some(1), Some(true)), ..rule("a") }]),
            "MalformedXML"
        );
        assert_eq!(code(vec![LifecycleRule { expiration: None, ..rule("a") }]), "InvalidRequest");
        assert_eq!(code(vec![LifecycleRule { filter: None, ..rule("a") }]), "MalformedXML");
        let transitions = Some(vec![Transition { days: Some(1), ..Default::default() }]);
        assert_eq!(code(vec![LifecycleRule { transitions, ..rule("a") }]), "NotImplemented");
        let date = Some(OffsetDateTime::from_unix_timestamp(1).unwrap().into());
        let transitions = Some(vec![Transition { date, ..Default::default() }]);
        assert_eq!(code(vec![LifecycleRule { transitions, ..rule("a") }]), "InvalidArgument");
        let status = ExpirationStatus::from_static("enabled");
        assert_eq!(code(vec![LifecycleRule { status, ..rule("a") }]), "MalformedXML");
        let abort = Some(AbortIncompleteMultipartUpload { days_after_initiation: Some(2) });
        let tagged = LifecycleRuleFilter { tag: Some(tag(&("t".into(), "v".into()))), ..Default::default() };
        let large = LifecycleRuleFilter { object_size_greater_than: Some(1), ..Default::default() };
        let small = LifecycleRuleFilter { object_size_less_than: Some(9), ..Default::default() };
        for (filter, what) in [(tagged, "Tags"), (large, "Object Size"), (small, "Object Size")] {
            let both =
                LifecycleRule { filter: Some(filter), abort_incomplete_multipart_upload: abort.clone(), ..rule("a") };
            let error = of_rules(vec![both], DAY_MS, false).unwrap_err();
            assert_eq!(error.code(), &s3s::S3ErrorCode::InvalidRequest);
            let expected = format!("AbortIncompleteMultipartUpload cannot be specified with {what}");
            assert_eq!(error.message(), Some(expected.as_str()));
        }
        let named = LifecycleRule { id: None, ..rule("") };
        assert_eq!(of_rules(vec![named], DAY_MS, false).unwrap().rules[0].id, "rule-1");
    }
}
