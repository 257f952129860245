//! The documents of DeleteObjects in a remote bucket. Only the objects that the caller may delete are sent. Pure.

use holdfast_gateway_protocol::error_xml::element;
use holdfast_gateway_protocol::xml::writing::finished;
use holdfast_gateway_protocol::xml::{shape, stored};
use roxmltree::Node;
use s3s::S3Result;
use s3s::dto::{Delete, Error};

/// Key and version of an object.
pub type KeyVersion = (String, Option<String>);

fn child<'a>(node: &Node<'a, '_>, name: &str) -> Option<&'a str> {
    let child = node.children().find(|child| child.has_tag_name(name))?;
    Some(child.text().unwrap_or_default())
}

fn named(node: &Node<'_, '_>) -> KeyVersion {
    let version = child(node, "VersionId").filter(|version| !version.is_empty());
    (child(node, "Key").unwrap_or_default().to_owned(), version.map(str::to_owned))
}

/// The request document, written from the input that was authorized and not copied from the client's.
pub fn document(delete: &Delete) -> S3Result<String> {
    Ok(String::from_utf8_lossy(&finished(stored::write(delete)?.as_bytes())).into_owned())
}

const END: &str = "</DeleteResult>";

/// Adds the objects that authorization has refused to the remote's response.
pub fn merge(answer: Option<&str>, refused: &[Error]) -> String {
    let before = match answer.and_then(|answer| answer.trim_end().strip_suffix(END)) {
        Some(before) => before.to_owned(),
        // An empty `<DeleteResult/>` has no closing tag.
        None => "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<DeleteResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">"
            .to_owned(),
    };
    let mut merged = before;
    for Error { key, version_id, code, message } in refused {
        merged.push_str("<Error>");
        for (name, value) in [("Key", key), ("VersionId", version_id), ("Code", code), ("Message", message)] {
            value.iter().for_each(|value| element(&mut merged, name, value));
        }
        merged.push_str("</Error>");
    }
    merged.push_str(END);
    merged
}

/// Returns the objects that a response reports as not deleted.
pub fn failed(answer: &str) -> Vec<KeyVersion> {
    let Some(parsed) = shape::response(answer) else { return Vec::new() };
    let errors = parsed.root_element().children().filter(|child| child.has_tag_name("Error"));
    errors.map(|error| named(&error)).collect()
}

#[cfg(test)]
mod tests {
    use s3s::dto::ObjectIdentifier;

    use super::*;

    #[test]
    fn keys_reach_the_remote_store_unchanged() {
        let object = ObjectIdentifier { key: "a&b\r".to_owned(), ..Default::default() };
        let written = document(&Delete { objects: vec![object], quiet: Some(true) }).unwrap();
        let parsed = shape::response(&written).unwrap();
        let root = parsed.root_element();
        assert_eq!(named(&root.first_element_child().unwrap()), ("a&b\r".to_owned(), None));
        assert_eq!(child(&root, "Quiet"), Some("true"));
    }

    #[test]
    fn the_response_also_lists_the_objects_that_were_refused_here() {
        let refused =
            [Error { key: Some("secret".to_owned()), version_id: Some("v".to_owned()), ..Default::default() }];
        let secret = [("secret".to_owned(), Some("v".to_owned()))];
        let merged = merge(Some("<DeleteResult><Deleted><Key>c</Key></Deleted></DeleteResult>\n"), &refused);
        assert!(
            merged.starts_with("<DeleteResult><Deleted><Key>c</Key></Deleted><Error><Key>secret</Key>"),
            "{merged}"
        );
        assert_eq!(failed(&merged), secret);
        for nothing in [None, Some("<DeleteResult/>")] {
            assert_eq!(failed(&merge(nothing, &refused)), secret);
        }
    }
}
