//! Helpers for the targets of bucket configurations.

use arbitrary::Unstructured;
use holdfast_wire::configuration::Document;
use holdfast_wire::feed::{Change, ChangeId, ChangeKind};
use holdfast_wire::replication::Era;

use super::{Edit, one, word};
use crate::second::reading::texts;
use crate::stand::FuzzGateway;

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

/// Puts a configuration, and returns what was stored. A refusal must have a code, and must store nothing.
pub fn put(stand: &FuzzGateway, target: &str, kind: Document, body: &[u8]) -> Option<String> {
    let answer = stand.ask([super::signed("PUT", target, body.to_vec())]);
    let stored = stand.on_node(async |node| node.bucket().await).document(kind).map(str::to_owned);
    let is_refused = matches!(answer.status, 400 | 501) && !answer.code().is_empty() && stored.is_none();
    assert!(answer.status == 200 || is_refused, "{}: {}", answer.text(), String::from_utf8_lossy(body));
    stored
}

/// The change that a PutObject makes.
pub fn written(key: &str) -> Change {
    Change {
        id: ChangeId::default(),
        kind: ChangeKind::Put,
        era: Era::default(),
        time_ms: 0,
        key: key.parse().expect("a valid key"),
        version: None,
        size: 0,
        etag: String::new(),
        actor: None,
        extension: None,
    }
}
