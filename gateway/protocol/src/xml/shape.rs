//! Checks the depth and the counts of a document in one pass, before a tree is built. Pure.
//!
//! The tree parser compares every attribute and namespace with every other, and allocates for every node. These limits
//! make its cost linear. This module must find markup exactly where that parser does in a well-formed document. It may
//! accept a malformed one, because the parser stops at the first error.

use roxmltree::Document;

use crate::document_limits::{REMOTE_ELEMENTS, XML_ATTRIBUTES, XML_DEPTH, XML_NAME_BYTES, XML_NAMESPACES};

/// The limit that a document exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the document can have at most {max} {what}")]
pub struct XmlLimitExceeded {
    pub max: usize,
    pub what: &'static str,
}

/// Checks a document that may have `elements` elements, comments, CDATA sections and processing instructions.
pub fn check(text: &str, elements: usize) -> Result<(), XmlLimitExceeded> {
    let (mut rest, mut count, mut depth) = (text, 0, 0_usize);
    let mut namespaces = Vec::new();
    while let Some((_, markup)) = rest.split_once('<') {
        if let Some(end_tag) = markup.strip_prefix('/') {
            (rest, depth) = (end_tag, depth.saturating_sub(1));
            continue;
        }
        count += 1;
        at_most(count, elements, "elements")?;
        rest = match after_non_element(markup) {
            Some(after) => after,
            None => {
                at_most(depth + 1, XML_DEPTH, "levels of nesting")?;
                let (after, is_open) = start_tag(markup, &mut namespaces)?;
                depth += usize::from(is_open);
                after
            }
        };
    }
    Ok(())
}

/// Parses the response of a remote store; `None` if it is malformed or exceeds a limit.
pub fn response(text: &str) -> Option<Document<'_>> {
    if let Err(error) = check(text, REMOTE_ELEMENTS) {
        tracing::warn!(%error, "the XML of a remote store exceeds a limit; treating it as malformed");
        return None;
    }
    Document::parse(text).ok()
}

fn at_most(count: usize, max: usize, what: &'static str) -> Result<(), XmlLimitExceeded> {
    if count <= max { Ok(()) } else { Err(XmlLimitExceeded { max, what }) }
}

/// The text after a comment, CDATA section, processing instruction or declaration; `None` if `markup` is none of these.
fn after_non_element(markup: &str) -> Option<&str> {
    if !markup.starts_with(['!', '?']) {
        return None;
    }
    if markup.starts_with("!DOCTYPE") {
        return Some(after_document_type(markup));
    }
    let (inner, end) = [("!--", "-->"), ("![CDATA[", "]]>"), ("?", "?>"), ("!", ">")]
        .into_iter()
        .find_map(|(start, end)| Some((markup.strip_prefix(start)?, end)))?;
    Some(inner.split_once(end).map_or("", |(_, after)| after))
}

/// Skips a document type up to its own declarations. Its quoted identifiers may contain what looks like markup.
fn after_document_type(mut rest: &str) -> &str {
    while let Some(at) = rest.find(['"', '\'', '[', '>']) {
        let (found, after) = (char::from(rest.as_bytes()[at]), &rest[at + 1..]);
        if matches!(found, '[' | '>') {
            return after;
        }
        rest = after.split_once(found).map_or("", |(_, after)| after);
    }
    ""
}

/// Checks a start tag. Returns the text after it, and whether the element has content.
fn start_tag<'a>(markup: &'a str, namespaces: &mut Vec<&'a str>) -> Result<(&'a str, bool), XmlLimitExceeded> {
    let name = markup.bytes().take_while(|byte| !byte.is_ascii_whitespace() && !matches!(byte, b'/' | b'>')).count();
    at_most(name, XML_NAME_BYTES, "bytes in the name of an element")?;
    let (mut rest, mut attributes) = (&markup[name..], 0);
    while let Some(at) = rest.find(['"', '\'', '>']) {
        let (before, found, after) = (&rest[..at], char::from(rest.as_bytes()[at]), &rest[at + 1..]);
        if found == '>' {
            return Ok((after, !before.ends_with('/')));
        }
        let Some((_, after)) = after.split_once(found) else { break };
        let attribute = rest[..rest.len() - after.len()].trim_ascii_start();
        attributes += 1;
        at_most(attributes, XML_ATTRIBUTES, "attributes in one element")?;
        at_most(attribute.len(), XML_NAME_BYTES, "bytes in one attribute")?;
        if before.contains("xmlns") && !namespaces.contains(&attribute) {
            namespaces.push(attribute);
            at_most(namespaces.len(), XML_NAMESPACES, "different namespace declarations")?;
        }
        rest = after;
    }
    Ok(("", false))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use roxmltree::ParsingOptions;

    use super::*;

    fn repeated(count: usize, piece: impl Fn(usize) -> String) -> String {
        (0..count).map(piece).collect()
    }

    #[test]
    fn each_limit_is_exact_and_named() {
        type Case = (usize, &'static str, fn(usize) -> String);
        let cases: [Case; 7] = [
            (XML_DEPTH, "levels", |count| "<a>".repeat(count) + &*"</a>".repeat(count)),
            (XML_ATTRIBUTES, "attributes", |count| format!("<a{}/>", repeated(count, |n| format!(" a{n}='>'")))),
            (XML_NAMESPACES, "namespace", |count| {
                format!("<a>{}</a>", repeated(count, |n| format!("<b xmlns='{n}'/><b xmlns='{n}'/>")))
            }),
            (XML_NAME_BYTES, "name", |count| format!("<{}/>", "a".repeat(count))),
            (XML_NAME_BYTES, "one attribute", |count| format!("<a b=\"{}\"/>", "c".repeat(count - 4))),
            (100, "elements", |count| format!("<a>{}</a>", "<b/>".repeat(count - 1))),
            (100, "elements", |count| format!("<a>{}</a>", "<!--<b><b>-->".repeat(count - 1))),
        ];
        for (max, named, document) in cases {
            assert!(Document::parse(&document(max)).is_ok(), "{named}");
            assert_eq!(check(&document(max), 100), Ok(()), "{named}");
            let error = check(&document(max + 1), 100).unwrap_err();
            assert!(error.max == max && error.what.contains(named), "{named}: {error}");
        }
    }

    #[test]
    fn a_response_has_the_same_limits() {
        assert!(response("<a b='c'/>").is_some());
        assert!(response(&format!("<a{}/>", repeated(XML_ATTRIBUTES + 1, |n| format!(" a{n}=''")))).is_none());
    }

    proptest! {
        /// Nothing that precedes an element hides it from the check, or is mistaken for it.
        #[test]
        fn markup_is_found_where_the_parser_finds_it(
            before in proptest::sample::select(vec![
                "", "<?xml version='1.0' encoding='?>'?>", "<!DOCTYPE a SYSTEM '><!--'>", "<!DOCTYPE a PUBLIC \"'\" '[<?'>",
                "<!DOCTYPE a [<!ELEMENT a <!-- '>]>", "<!DOCTYPE a [<!-- ' --><?a \"?>]>",
            ]),
            pieces in proptest::collection::vec(proptest::sample::select(vec![
                "'", "\"", ">", "<!--><c ' -->", "<![CDATA[<!-- <c \"]]>", "<?a <![CDATA[ ?>", "<b c='\">'/>", "<b c='/'></b >",
            ]), 0..6),
        ) {
            for (depth, is_accepted) in [(XML_DEPTH - 1, true), (XML_DEPTH, false)] {
                let text = format!("{before}<a>{}{}{}</a>", pieces.concat(), "<b>".repeat(depth), "</b>".repeat(depth));
                let options = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
                prop_assert!(Document::parse_with_options(&text, options).is_ok(), "{}", text);
                prop_assert_eq!(check(&text, 100).is_ok(), is_accepted, "{}", text);
            }
        }
    }
}
