//! From any well-formed document to one of elements and text alone, without losing or joining anything. Pure.

use std::borrow::Cow;

use roxmltree::{Document, Node, NodeType, ParsingOptions};

use super::schema::SchemaElement;

/// Elements and texts of one document: those of the longest list of parts, with a checksum each, are a third of it.
const NODES_MAX: u32 = 500_000;
/// Of the one attribute that documents of S3 have, `xsi:type`.
const INSTANCE: &str = "http://www.w3.org/2001/XMLSchema-instance";

/// Why a document is not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum XmlReadError {
    /// It is not well-formed.
    Malformed,
    /// It has an element that nothing here reads; its path below the root.
    Unknown(String),
}

/// The same document for a reader that knows elements, text and the predefined entities, and no more.
pub fn plain(text: &str, known: &'static [SchemaElement]) -> Result<String, XmlReadError> {
    let text = &*lines(text);
    // Without entities of its own a document type says nothing about the text.
    let options =
        ParsingOptions { allow_dtd: !text.contains("<!ENTITY"), nodes_limit: NODES_MAX, ..ParsingOptions::default() };
    let document = Document::parse_with_options(text, options).map_err(|_| XmlReadError::Malformed)?;
    let root = document.root_element();
    let mut writer = NormalizedXmlWriter { xml: String::with_capacity(text.len()), known, open: Vec::new() };
    let mut node = root;
    // Step by step rather than function by function: documents may be deeper than stacks.
    loop {
        writer.enter(&node)?;
        let mut next = node.first_child();
        while next.is_none() {
            writer.leave(&node);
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

/// Every end of a line as a line feed, before anything is parsed (XML 1.0 §2.11): what is a carriage return then stood there as a reference. The
/// parser would do it by itself, but not where a reference follows.
fn lines(text: &str) -> Cow<'_, str> {
    match text.contains('\r') {
        true => Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n")),
        false => Cow::Borrowed(text),
    }
}

/// The document that comes to be.
struct NormalizedXmlWriter<'a> {
    xml: String,
    /// What may stand in the root.
    known: &'static [SchemaElement],
    /// What may stand in each element that is open, and its name.
    open: Vec<(&'static [SchemaElement], &'a str)>,
}

impl<'a> NormalizedXmlWriter<'a> {
    fn enter(&mut self, node: &Node<'a, '_>) -> Result<(), XmlReadError> {
        match node.node_type() {
            NodeType::Element => {
                let name = node.tag_name().name();
                let within = match self.open.last() {
                    None => self.known,
                    Some((these, _)) => SchemaElement::within(these, name)
                        .ok_or_else(|| XmlReadError::Unknown(path(&self.open, name)))?,
                };
                self.open.push((within, name));
                start(&mut self.xml, node);
            }
            NodeType::Text => escape(&mut self.xml, node.text().unwrap_or_default()),
            NodeType::Root | NodeType::PI | NodeType::Comment => {}
        }
        Ok(())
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
    for character in text.chars() {
        match character {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '"' => xml.push_str("&quot;"),
            // Raw, it would be the end of a line.
            '\r' => xml.push_str("&#13;"),
            other => xml.push(other),
        }
    }
}
