//! Object and bucket tags: S3's validation rules, and the bucket tags that Holdfast interprets.

use std::collections::BTreeSet;

use holdfast_wire::bucket::{AckMode, Bucket, ReadMode};
use http::StatusCode;
use percent_encoding::percent_decode_str;
use s3s::dto::{Tag, TagSet};
use s3s::{S3Result, s3_error};

use crate::document_limits::{BUCKET_TAGS, IDENTITY_TAGS, OBJECT_TAGS, TAG_KEY_CHARS, TAG_VALUE_CHARS};
use crate::error::custom;

/// Maximum number of tags on an object, and the subject of S3's error message.
const ON_OBJECT: (usize, &str) = (OBJECT_TAGS, "Object tags");
/// Maximum number of tags on a bucket, and the subject of S3's error message.
const ON_BUCKET: (usize, &str) = (BUCKET_TAGS, "Bucket tag count");

/// An object's tags from `x-amz-tagging`, checked and sorted by key.
pub fn of_header(text: &str) -> S3Result<Vec<(String, String)>> {
    let mut tags = decode_header(text)?;
    check(&tags, ON_OBJECT)?;
    tags.sort();
    Ok(tags)
}

/// The pairs of `x-amz-tagging`: `name=value&…`, percent-encoded.
pub fn decode_header(text: &str) -> S3Result<Vec<(String, String)>> {
    let misencoded = || {
        s3_error!(
            InvalidArgument,
            "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters without tag \
             name duplicates."
        )
    };
    let decode = |text: &str| match percent_decode_str(&text.replace('+', " ")).decode_utf8() {
        Ok(text) => Ok(text.into_owned()),
        Err(_) => Err(misencoded()),
    };
    let (mut tags, mut names) = (Vec::new(), BTreeSet::new());
    for pair in text.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let (name, value) = (decode(name)?, decode(value)?);
        if name.is_empty() || !names.insert(name.clone()) {
            return Err(misencoded());
        }
        tags.push((name, value));
    }
    Ok(tags)
}

/// An object's tags from XML, sorted by key.
pub fn of_object(set: TagSet) -> S3Result<Vec<(String, String)>> {
    let mut tags = of_filter(set)?;
    tags.sort();
    Ok(tags)
}

/// The object tags that a lifecycle rule selects, in the order given: Terraform polls until it reads back that order.
pub fn of_filter(set: TagSet) -> S3Result<Vec<(String, String)>> {
    let tags = from_set(set)?;
    check(&tags, ON_OBJECT)?;
    Ok(tags)
}

fn from_set(set: TagSet) -> S3Result<Vec<(String, String)>> {
    let pair = |tag: Tag| Ok((tag.key.ok_or_else(|| s3_error!(MalformedXML))?, tag.value.unwrap_or_default()));
    set.into_iter().map(pair).collect()
}

/// A bucket's tags from XML.
pub fn of_bucket(set: TagSet) -> S3Result<Vec<(String, String)>> {
    let tags = from_set(set)?;
    check(&tags, ON_BUCKET)?;
    for (name, value) in &tags {
        let valid = match name.as_str() {
            AckMode::TAG => AckMode::parse(value).is_some(),
            ReadMode::TAG => ReadMode::parse(value).is_some(),
            Bucket::RENAMES_TAG => value.parse::<bool>().is_ok(),
            other if other.starts_with("holdfast.") => {
                return Err(s3_error!(
                    InvalidTag,
                    "Unknown reserved tag {name}: use holdfast.ack, holdfast.read or holdfast.renames"
                ));
            }
            _ => true,
        };
        if !valid {
            return Err(s3_error!(InvalidTag, "Invalid value for the reserved tag {name}"));
        }
    }
    Ok(tags)
}

/// Checks the tags of a user, role or policy, which follow the same rules.
pub fn check_of_identity(tags: &[(String, String)]) -> S3Result<()> {
    check(tags, (IDENTITY_TAGS, "The number of tags"))
}

/// Converts tags to their S3 representation.
pub fn to_set(tags: &[(String, String)]) -> TagSet {
    tags.iter().map(|(key, value)| Tag { key: Some(key.clone()), value: Some(value.clone()) }).collect()
}

/// The S3 user guide's rules, "Tag naming limits and requirements".
fn check(tags: &[(String, String)], (most, called): (usize, &str)) -> S3Result<()> {
    if tags.len() > most {
        let message = format!("{called} cannot be greater than {most}");
        return Err(custom("BadRequest", StatusCode::BAD_REQUEST, message));
    }
    let mut seen = BTreeSet::new();
    for (name, value) in tags {
        let sound = |c: char| c.is_alphanumeric() || c.is_whitespace() && !c.is_control() || "+-=._:/@".contains(c);
        for (element, text, max) in [("TagKey", name, TAG_KEY_CHARS), ("TagValue", value, TAG_VALUE_CHARS)] {
            if text.chars().count() > max {
                return Err(s3_error!(
                    InvalidTag,
                    "The {element} you have provided is invalid: it can have at most {max} characters"
                ));
            }
        }
        if name.is_empty() || !name.chars().all(sound) || name.starts_with("aws:") {
            return Err(s3_error!(InvalidTag, "The TagKey you have provided is invalid"));
        }
        if !value.chars().all(sound) {
            return Err(s3_error!(InvalidTag, "The TagValue you have provided is invalid"));
        }
        if !seen.insert(name) {
            return Err(s3_error!(InvalidTag, "Cannot provide multiple Tags with the same key"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use s3s::S3ErrorCode;

    use super::*;

    fn set(name: &str, value: &str) -> TagSet {
        to_set(&[(name.to_owned(), value.to_owned())])
    }

    #[test]
    fn the_header_is_a_query() {
        let pair = |a: &str, b: &str| (a.to_owned(), b.to_owned());
        assert_eq!(
            of_header("a=1&b%2Fc=x%20y&d&e=p+q").unwrap(),
            [pair("a", "1"), pair("b/c", "x y"), pair("d", ""), pair("e", "p q")]
        );
        assert_eq!(of_header("").unwrap(), []);
        for misencoded in ["a=1&a=2", "a=1&%61=2", "=", "=1", "a=%ff"] {
            assert_eq!(of_header(misencoded).unwrap_err().code(), &S3ErrorCode::InvalidArgument, "{misencoded}");
        }
        assert!(of_header(&(0..11).map(|i| format!("k{i}=v&")).collect::<String>()).is_err());
        assert!(of_header(&format!("{}=v", "k".repeat(129))).is_err());
        assert!(of_header(&format!("k={}", "v".repeat(257))).is_err());
    }

    #[test]
    fn too_many_are_called_what_they_are() {
        let many = |count: usize| to_set(&(0..count).map(|at| (format!("k{at}"), String::new())).collect::<Vec<_>>());
        let refused = |result: S3Result<Vec<(String, String)>>| {
            let error = result.unwrap_err();
            (error.code().as_str().to_owned(), error.message().unwrap_or_default().to_owned())
        };
        assert!(of_object(many(10)).is_ok() && of_bucket(many(50)).is_ok());
        let expected = |message: &str| ("BadRequest".to_owned(), message.to_owned());
        assert_eq!(refused(of_object(many(11))), expected("Object tags cannot be greater than 10"));
        assert_eq!(refused(of_bucket(many(51))), expected("Bucket tag count cannot be greater than 50"));
    }

    #[test]
    fn mode_tags_must_name_modes() {
        assert!(of_bucket(set("holdfast.ack", "leader")).is_ok());
        assert!(of_bucket(set("holdfast.read", "eventual")).is_ok());
        assert!(of_bucket(set("holdfast.renames", "false")).is_ok());
        for (name, value) in [
            ("holdfast.renames", "yes"),
            ("holdfast.ack", "eventual"),
            ("holdfast.read", ""),
            ("holdfast.mode", "x"),
            ("aws:x", "y"),
        ] {
            assert_eq!(of_bucket(set(name, value)).unwrap_err().code(), &S3ErrorCode::InvalidTag);
        }
    }
}
