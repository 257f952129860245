//! Normalizes any well-formed document to elements and text only, without losing or merging anything. Pure.

use std::borrow::Cow;

use roxmltree::{Document, Node, NodeType, ParsingOptions};

use super::schema::SchemaElement;
use crate::minio_extension::{self, Place};

/// The namespace of `xsi:type`, the only attribute in S3 documents.
const INSTANCE: &str = "http://www.w3.org/2001/XMLSchema-instance";

/// The reason why a document is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum XmlReadError {
    /// It is not well-formed.
    Malformed,
    /// It has an unsupported element, whose path below the root is given.
    Unknown(String),
}

/// Rewrites the document for a parser that supports only elements, text and the predefined entities. It must have
/// passed [`shape::check`](super::shape::check).
pub fn plain(text: &str, known: &'static [SchemaElement]) -> Result<String, XmlReadError> {
    let text = &*lines(text);
    // A document type without its own entities does not affect the text.
    let options = ParsingOptions { allow_dtd: !text.contains("<!ENTITY"), ..ParsingOptions::default() };
    let document = Document::parse_with_options(text, options).map_err(|_| XmlReadError::Malformed)?;
    let root = document.root_element();
    let mut writer = NormalizedXmlWriter { xml: String::with_capacity(text.len()), known, open: Vec::new() };
    let mut node = root;
    // Iterative rather than recursive, because deep documents could overflow the stack.
    loop {
        let mut is_kept = writer.enter(&node)?;
        let mut next = node.first_child().filter(|_| is_kept);
        while next.is_none() {
            if std::mem::replace(&mut is_kept, true) {
                writer.leave(&node);
            }
            next = node.next_sibling().filter(|_| node != root);
            match (next, node.parent().filter(|_| node != root)) {
                (None, Some(parent)) => node = parent,
                (None, None) => return Ok(writer.xml),
                (Some(_), _) => {}
            }
        }
        node = next.unwrap_or(root);
    }
}

/// Normalizes line endings to line feeds before parsing (XML 1.0 §2.11), so that any remaining carriage return came
/// from a character reference. The parser does this too, except where a reference follows.
fn lines(text: &str) -> Cow<'_, str> {
    match text.contains('\r') {
        true => Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n")),
        false => Cow::Borrowed(text),
    }
}

/// Builds the normalized document.
struct NormalizedXmlWriter<'a> {
    xml: String,
    /// The elements that are allowed in the root.
    known: &'static [SchemaElement],
    /// The allowed children and the name of each open element.
    open: Vec<(&'static [SchemaElement], &'a str)>,
}

impl<'a> NormalizedXmlWriter<'a> {
    /// Returns `false` for an element of MinIO that has no effect, which is left out with its content.
    fn enter(&mut self, node: &Node<'a, '_>) -> Result<bool, XmlReadError> {
        match node.node_type() {
            NodeType::Element => {
                let name = node.tag_name().name();
                let within = match self.open.last() {
                    None => self.known,
                    Some((these, _)) => match SchemaElement::within(these, name) {
                        Some(within) => within,
                        None => {
                            let path = path(&self.open, name);
                            let text: String =
                                node.descendants().filter(Node::is_text).filter_map(|it| it.text()).collect();
                            let is_idle = minio_extension::check(Place::Element, &path, &text) == Ok(true);
                            return if is_idle { Ok(false) } else { Err(XmlReadError::Unknown(path)) };
                        }
                    },
                };
                self.open.push((within, name));
                start(&mut self.xml, node);
            }
            NodeType::Text => escape(&mut self.xml, node.text().unwrap_or_default()),
            NodeType::Root | NodeType::PI | NodeType::Comment => {}
        }
        Ok(true)
    }

    fn leave(&mut self, node: &Node<'a, '_>) {
        if node.is_element() {
            self.open.pop();
            self.xml.extend(["</", node.tag_name().name(), ">"]);
        }
    }
}

fn path(open: &[(&[SchemaElement], &str)], last: &str) -> String {
    let names = open.iter().skip(1).map(|(_, name)| *name).chain([last]);
    names.collect::<Vec<_>>().join("/")
}

fn start(xml: &mut String, node: &Node<'_, '_>) {
    xml.extend(["<", node.tag_name().name()]);
    if let Some(kind) = node.attribute((INSTANCE, "type")) {
        xml.push_str(" xsi:type=\"");
        escape(xml, kind);
        xml.push('"');
    }
    xml.push('>');
}

fn escape(xml: &mut String, text: &str) {
    if !text.bytes().any(|byte| matches!(byte, b'&' | b'<' | b'>' | b'"' | b'\r')) {
        return xml.push_str(text);
    }
    for character in text.chars() {
        match character {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '"' => xml.push_str("&quot;"),
            // An unescaped carriage return would be read as a line ending.
            '\r' => xml.push_str("&#13;"),
            other => xml.push(other),
        }
    }
}
