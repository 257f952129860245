//! Finds the element that makes a document malformed, or not the expected document. Pure.

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

/// The maximum number of elements to inspect. S3 documents have at most tens of thousands.
const ELEMENTS_MAX: usize = 100_000;
/// The maximum number of bytes of a name that an error repeats.
const NAME_MAX: usize = 64;
/// The maximum number of path elements that an error repeats. S3 documents are a third as deep.
const DEPTH_MAX: usize = 24;

/// The path of the offending element, such as `Delete/Object`: the innermost open element where the document stops
/// being well-formed, or else the innermost one that contains everything. `None` if the document is broken before its
/// first element.
pub fn element(document: &[u8]) -> Option<String> {
    let mut reader = Reader::from_reader(document);
    let mut open: Vec<String> = Vec::new();
    let mut around = EnclosingElement::default();
    for _ in 0..ELEMENTS_MAX {
        match reader.read_event() {
            Ok(Event::Start(start)) => {
                open.push(name(&start));
                around.enter(&open);
            }
            Ok(Event::Empty(start)) => {
                open.push(name(&start));
                around.enter(&open);
                open.pop();
            }
            Ok(Event::End(_)) => {
                open.pop();
            }
            Ok(Event::Eof) if open.is_empty() => return path(&around.path),
            Ok(Event::Eof) | Err(_) => break,
            Ok(_) => {}
        }
    }
    path(&open)
}

fn name(start: &BytesStart<'_>) -> String {
    start.name().as_ref().chars().take(NAME_MAX).collect()
}

fn path(elements: &[String]) -> Option<String> {
    (!elements.is_empty()).then(|| elements[..elements.len().min(DEPTH_MAX)].join("/"))
}

/// The innermost element that contains everything seen so far.
#[derive(Default)]
struct EnclosingElement {
    path: Vec<String>,
    /// Set once an element has more than one child; the path then stops growing.
    parted: bool,
}

impl EnclosingElement {
    /// Records the start of an element, which is the last one in `open`.
    fn enter(&mut self, open: &[String]) {
        let outside = open.len() - 1;
        if outside < self.path.len() {
            self.path.truncate(outside);
            self.parted = true;
        } else if let (false, Some(last)) = (self.parted, open.last()) {
            self.path.push(last.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_bounded() {
        let deep = format!("{}{}", "<A>".repeat(1000), "</A>".repeat(1000));
        assert_eq!(element(deep.as_bytes()), Some(["A"; DEPTH_MAX].join("/")));
        assert_eq!(element("<A>".repeat(1000).as_bytes()), Some(["A"; DEPTH_MAX].join("/")));
    }

    #[test]
    fn the_innermost_element_is_named() {
        for (document, expected) in [
            ("<Delete><Object><Key>a</Object></Delete>", Some("Delete/Object/Key")),
            ("<Delete><Object><Key>a</Key>", Some("Delete/Object")),
            ("<Tagging><TagSet><Tag a></Tag", Some("Tagging/TagSet/Tag")),
            ("<Delete><Object/></Delete>", Some("Delete/Object")),
            ("<Delete><Object><Key/></Object><Quiet/></Delete>", Some("Delete")),
            ("<A><B><C/><D><E/></D></B></A>", Some("A/B")),
            ("<A><B><C/></B><B><C/></B><B/></A>", Some("A")),
            ("<Versioning><Status>On</Status></Versioning>", Some("Versioning/Status")),
            ("<?xml version='1.0'?>\n<Nothing/>", Some("Nothing")),
            ("hello", None),
            ("", None),
        ] {
            assert_eq!(element(document.as_bytes()).as_deref(), expected, "{document}");
        }
    }
}
