//! Converts S3's conditional headers to wire conditions. See RFC 9110 §13 and "Conditional requests" in the S3 API
//! reference.

use std::time::UNIX_EPOCH;

use holdfast_wire::condition::{ETags, ReadCondition, WriteCondition};
use holdfast_wire::object::Summary;
use http::{HeaderMap, header};
use s3s::dto::{ETag, ETagCondition, Timestamp};
use s3s::{S3Result, s3_error};
use time::OffsetDateTime;

/// Which comparison a header asks for. RFC 9110 §8.8.3.2.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Comparison {
    /// `If-Match`: a weak tag matches nothing.
    Strong,
    /// `If-None-Match`: weakness is ignored.
    Weak,
}

/// Parses `If-Match`, which uses strong comparison.
pub fn if_match(condition: Option<&ETagCondition>) -> Option<ETags> {
    condition.map(|condition| tags(condition, Comparison::Strong))
}

/// Parses `If-None-Match`, which uses weak comparison.
pub fn if_none_match(condition: Option<&ETagCondition>) -> Option<ETags> {
    condition.map(|condition| tags(condition, Comparison::Weak))
}

/// s3s reads a list of tags as one tag whose text has the separators inside: `"a", W/"b"` is `a", W/"b`.
fn tags(condition: &ETagCondition, comparison: Comparison) -> ETags {
    let tag = match condition {
        ETagCondition::Any => return ETags::Any,
        ETagCondition::ETag(tag) => tag,
    };
    let mut weak = matches!(tag, ETag::Weak(_));
    let mut tags = Vec::new();
    for (at, piece) in tag.value().split('"').enumerate() {
        // The pieces alternate between tags and separators.
        if at % 2 == 1 {
            weak = piece.trim_matches([' ', '\t', ',']) == "W/";
        } else if !weak || comparison == Comparison::Weak {
            tags.push(piece.to_owned());
        }
    }
    ETags::OneOf(tags)
}

/// Converts to Unix seconds. Times before 1970 become 0.
pub fn seconds(time: &Timestamp) -> u64 {
    u64::try_from(OffsetDateTime::from(time.clone()).unix_timestamp()).unwrap_or(0)
}

/// The `If-Range` header, which identifies the object that the client already has a part of. RFC 9110 §13.1.5.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IfRange {
    /// The object with this ETag.
    Tag(String),
    /// The object that was last modified at this time, in Unix seconds.
    Modified(u64),
    /// A weak ETag or an invalid value, which matches no object.
    Unknown,
}

impl IfRange {
    /// Parses the header, if present.
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        let text = headers.get(header::IF_RANGE)?.to_str().unwrap_or_default().trim();
        let quoted = text.strip_prefix('"').and_then(|text| text.strip_suffix('"'));
        let date = || httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok();
        Some(match quoted {
            Some(tag) => Self::Tag(tag.to_owned()),
            None => date().map_or(Self::Unknown, |since| Self::Modified(since.as_secs())),
        })
    }

    /// Whether `object` is the one that the client has a part of.
    pub fn is(&self, object: &Summary) -> bool {
        match self {
            Self::Tag(tag) => *tag == object.etag,
            Self::Modified(at) => *at == object.modified_ms / 1000,
            Self::Unknown => false,
        }
    }
}

/// Builds the condition for PutObject, CompleteMultipartUpload and CopyObject.
pub fn of_write(matches: Option<&ETagCondition>, none_match: Option<&ETagCondition>) -> WriteCondition {
    WriteCondition { if_match: if_match(matches), if_none_match: if_none_match(none_match), ..Default::default() }
}

/// Builds the condition for DeleteObject.
pub fn of_delete(
    matches: Option<&ETagCondition>,
    modified: Option<&Timestamp>,
    size: Option<i64>,
) -> S3Result<WriteCondition> {
    let size = size.map(u64::try_from).transpose();
    Ok(WriteCondition {
        if_match: if_match(matches),
        if_none_match: None,
        if_modified_at_s: modified.map(seconds),
        if_size: size.map_err(|_| s3_error!(InvalidArgument, "The object size must not be negative"))?,
    })
}

/// Builds the condition for GetObject, HeadObject and the source of a copy.
pub fn of_read(
    matches: Option<&ETagCondition>,
    none_match: Option<&ETagCondition>,
    modified_since: Option<&Timestamp>,
    unmodified_since: Option<&Timestamp>,
) -> ReadCondition {
    ReadCondition {
        if_match: if_match(matches),
        if_none_match: if_none_match(none_match),
        if_modified_since_s: modified_since.map(seconds),
        if_unmodified_since_s: unmodified_since.map(seconds),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> ETagCondition {
        text.parse().unwrap()
    }

    fn one_of(tags: &[&str]) -> Option<ETags> {
        Some(ETags::OneOf(tags.iter().map(|&tag| tag.to_owned()).collect()))
    }

    #[test]
    fn one_tag_many_tags_any_tag() {
        assert_eq!(if_match(None), None);
        assert_eq!(if_match(Some(&parse("*"))), Some(ETags::Any));
        assert_eq!(if_match(Some(&parse("\"a\""))), one_of(&["a"]));
        assert_eq!(if_match(Some(&parse("abc-2"))), one_of(&["abc-2"]));
        assert_eq!(if_match(Some(&parse("\"a\", \"b\",\"c\""))), one_of(&["a", "b", "c"]));
    }

    #[test]
    fn weak_tags_match_only_weakly() {
        assert_eq!(if_match(Some(&parse("W/\"a\", \"b\""))), one_of(&["b"]));
        assert_eq!(if_none_match(Some(&parse("W/\"a\", \"b\", W/\"c\""))), one_of(&["a", "b", "c"]));
        assert_eq!(if_match(Some(&parse("W/\"a\""))), one_of(&[]));
    }

    #[test]
    fn a_part_is_of_one_object_alone() {
        let object = Summary { etag: "abc".to_owned(), modified_ms: 784_111_777_999, ..Summary::default() };
        for (text, same) in [
            ("\"abc\"", true),
            ("\"abd\"", false),
            ("W/\"abc\"", false),
            ("Sun, 06 Nov 1994 08:49:37 GMT", true),
            ("Sunday, 06-Nov-94 08:49:37 GMT", true),
            ("Sun, 06 Nov 1994 08:49:38 GMT", false),
            ("yesterday", false),
        ] {
            let headers = [(header::IF_RANGE, text.parse().unwrap())].into_iter().collect();
            assert_eq!(IfRange::of(&headers).unwrap().is(&object), same, "{text}");
        }
        assert_eq!(IfRange::of(&HeaderMap::new()), None);
    }

    #[test]
    fn a_negative_size_is_refused() {
        assert!(of_delete(None, None, Some(-1)).is_err());
        assert_eq!(of_delete(None, None, Some(7)).unwrap().if_size, Some(7));
    }
}
