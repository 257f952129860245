//! Helpers for the targets of bucket configurations.

use arbitrary::Unstructured;

use super::{Edit, one, word};
use crate::second::reading::texts;

/// Prefixes and suffixes as they are written in XML.
pub const AFFIXES: [&str; 7] = ["", "a", "a/", "a/b", "b", "&#98;", "<![CDATA[a/]]>"];
/// Keys that some of the [`AFFIXES`] select.
pub const KEYS: [&str; 5] = ["a", "a/b", "a/c", "b/a", "c"];

/// An element whose text is usually one of `usual`.
pub fn leaf(u: &mut Unstructured<'_>, name: &str, usual: &[&str]) -> arbitrary::Result<String> {
    let text = if u.int_in_range(0..=29)? == 29 { word(u, 12, "<&]")? } else { (*one(u, usual)?).to_owned() };
    Ok(within(name, &text))
}

/// The same, or nothing.
pub fn optional(u: &mut Unstructured<'_>, name: &str, usual: &[&str]) -> arbitrary::Result<String> {
    if u.arbitrary()? { leaf(u, name, usual) } else { Ok(String::new()) }
}

pub fn within(name: &str, content: &str) -> String {
    format!("<{name}>{content}</{name}>")
}

/// The bytes of a document, which are sometimes damaged, and whether they are intact.
pub fn sent(u: &mut Unstructured<'_>, document: &str) -> arbitrary::Result<(Vec<u8>, bool)> {
    let mut bytes = document.as_bytes().to_vec();
    if u.int_in_range(0..=3)? == 3 {
        Edit::of(u, bytes.len())?.apply(&mut bytes);
    }
    let is_intact = bytes == document.as_bytes();
    Ok((bytes, is_intact))
}

/// The text of the first element at `path`, as the reference parser reads it.
pub fn text(xml: &str, path: &[&str]) -> Option<String> {
    texts(xml.as_bytes(), path).expect("a well-formed document").into_iter().next()
}
