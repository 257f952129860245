//! Bulk deletes: each key is judged here, and only what the caller may delete goes to the other store. Pure.

use roxmltree::{Document, Node};

use crate::guard::error_xml::element;

/// Key and version of an object.
pub type Named = (String, Option<String>);

/// A request for several deletions, without those that are forbidden.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filtered {
    /// The document that is left; `None`: nothing is.
    pub document: Option<String>,
    /// What it asks for.
    pub asked: Vec<Named>,
    /// What the caller must not delete.
    pub refused: Vec<Named>,
}

fn child<'a>(node: &Node<'a, '_>, name: &str) -> Option<&'a str> {
    let child = node.children().find(|child| child.has_tag_name(name))?;
    Some(child.text().unwrap_or_default())
}

fn named(node: &Node<'_, '_>) -> Named {
    let version = child(node, "VersionId").filter(|version| !version.is_empty());
    (child(node, "Key").unwrap_or_default().to_owned(), version.map(str::to_owned))
}

/// Takes out of a document, as s3s reads it, what `forbids` holds for. `None`: it is none, or names no key.
pub fn judge(document: &str, forbids: impl Fn(&str, Option<&str>) -> bool) -> Option<Filtered> {
    let parsed = Document::parse(document).ok()?;
    let mut judged = Filtered { document: None, asked: Vec::new(), refused: Vec::new() };
    let (mut left, mut taken) = (String::with_capacity(document.len()), 0);
    for object in parsed.root_element().children().filter(|child| child.has_tag_name("Object")) {
        let (key, version) = named(&object);
        if key.is_empty() {
            return None;
        }
        if forbids(&key, version.as_deref()) {
            left.push_str(&document[taken..object.range().start]);
            taken = object.range().end;
            judged.refused.push((key, version));
        } else {
            judged.asked.push((key, version));
        }
    }
    left.push_str(&document[taken..]);
    judged.document = (!judged.asked.is_empty()).then_some(left);
    (judged.asked.len() + judged.refused.len() > 0).then_some(judged)
}

const END: &str = "</DeleteResult>";

/// The answer about what was asked for, with what was refused here.
pub fn merge(answer: Option<&str>, refused: &[Named]) -> String {
    let before = match answer.and_then(|answer| answer.trim_end().strip_suffix(END)) {
        Some(before) => before.to_owned(),
        // `<DeleteResult/>`: what says nothing of any key.
        None => "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<DeleteResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">"
            .to_owned(),
    };
    let mut merged = before;
    for (key, version) in refused {
        merged.push_str("<Error>");
        element(&mut merged, "Key", key);
        if let Some(version) = version {
            element(&mut merged, "VersionId", version);
        }
        element(&mut merged, "Code", "AccessDenied");
        element(&mut merged, "Message", "Access Denied");
        merged.push_str("</Error>");
    }
    merged.push_str(END);
    merged
}

/// What an answer says was not deleted. What cannot be read says nothing.
pub fn failed(answer: &str) -> Vec<Named> {
    let Ok(parsed) = Document::parse(answer) else { return Vec::new() };
    let errors = parsed.root_element().children().filter(|child| child.has_tag_name("Error"));
    errors.map(|error| named(&error)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_may_go_goes_on_and_the_answer_tells_of_all() {
        let document = "<Delete><Object><Key>a&amp;b</Key></Object><Object><Key>secret</Key><VersionId>v</VersionId></Object>\
                        <Object><Key>c</Key></Object><Quiet>true</Quiet></Delete>";
        let judged = judge(document, |key, version| key == "secret" && version == Some("v")).unwrap();
        assert_eq!(
            judged.document.as_deref(),
            Some(
                "<Delete><Object><Key>a&amp;b</Key></Object><Object><Key>c</Key></Object><Quiet>true</Quiet></Delete>"
            )
        );
        let secret = ("secret".to_owned(), Some("v".to_owned()));
        assert_eq!((judged.asked.len(), &*judged.refused), (2, &[secret.clone()][..]));
        let answer = "<DeleteResult><Deleted><Key>c</Key></Deleted></DeleteResult>\n";
        let merged = merge(Some(answer), &judged.refused);
        assert!(
            merged.starts_with("<DeleteResult><Deleted><Key>c</Key></Deleted><Error><Key>secret</Key>"),
            "{merged}"
        );
        assert_eq!(failed(&merged), std::slice::from_ref(&secret));
        for nothing in [None, Some("<DeleteResult/>")] {
            assert_eq!(failed(&merge(nothing, &judged.refused)), std::slice::from_ref(&secret));
        }
    }

    #[test]
    fn when_nothing_may_go_nobody_is_asked() {
        let judged = judge("<Delete><Object><Key>a</Key></Object></Delete>", |_, _| true).unwrap();
        assert_eq!((judged.document, judged.refused.len()), (None, 1));
        for bad in ["<Delete></Delete>", "<Delete><Object><Key></Key></Object></Delete>", ""] {
            assert_eq!(judge(bad, |_, _| false), None, "{bad}");
        }
    }
}
