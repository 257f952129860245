//! Decides whether an object has to be copied, without comparing clocks. Every copy carries the source's ETag and a
//! hash of its attributes in its metadata. Pure.

use holdfast_gateway_store::{IMPORT_MARKS, ObjectHead, STORAGE_CLASSES, ServerEncryption, request_headers};
use holdfast_wire::object::Attributes;
use xxhash_rust::xxh3::xxh3_64;

const ORIGIN: &str = IMPORT_MARKS[0];
const STATE: &str = IMPORT_MARKS[1];

/// How an existing local object relates to the source's.
#[derive(Debug, PartialEq, Eq)]
pub enum Relation {
    Same,
    /// It is an unmodified copy of an earlier state.
    Outdated,
    /// A client has written it or changed its tags.
    Foreign,
}

/// The attributes that a copy takes over. A storage class that S3 does not define becomes `STANDARD`.
fn carried(head: &ObjectHead) -> Attributes {
    let mut attributes = head.attributes();
    attributes.metadata.retain(|(name, _)| !IMPORT_MARKS.contains(&name.as_str()));
    attributes.storage_class.take_if(|class| !STORAGE_CLASSES.contains(&class.as_str()));
    attributes
}

/// Hashes the tags separately, because they are all that a client can change without replacing the object.
fn state(head: &ObjectHead) -> [String; 2] {
    let mut attributes = carried(head);
    let tags = std::mem::take(&mut attributes.tags);
    let encrypted = (head.encryption != ServerEncryption::None).then(|| ("encrypted".to_owned(), String::new()));
    let hash = |pairs: Vec<(String, String)>| {
        let text: String = pairs.iter().flat_map(|(name, value)| [name, "\n", value, "\n"]).collect();
        format!("{:016x}", xxh3_64(text.as_bytes()))
    };
    [hash(request_headers(&attributes).into_iter().chain(encrypted).collect()), hash(tags)]
}

/// The attributes of a copy, including its marks.
pub fn marked(source: &ObjectHead) -> Attributes {
    let mut attributes = carried(source);
    let marks = [(ORIGIN, source.object.summary.etag.clone()), (STATE, state(source).join("-"))];
    attributes.metadata.extend(marks.map(|(name, value)| (name.to_owned(), value)));
    attributes
}

fn mark<'a>(head: &'a ObjectHead, name: &str) -> Option<&'a str> {
    head.object.detail.metadata.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

pub fn is_copy(local: &ObjectHead) -> bool {
    mark(local, ORIGIN).is_some()
}

/// `keeps_encryption` says whether the copy of an encrypted object has to be encrypted.
pub fn relation(source: &ObjectHead, local: &ObjectHead, keeps_encryption: bool) -> Relation {
    let (wanted, found) = (state(source), state(local));
    let same_data = mark(local, ORIGIN).unwrap_or(&local.object.summary.etag) == source.object.summary.etag;
    // An object without marks, or one from an earlier release, is compared directly. If only its tags differ, a client
    // may have changed them.
    let unmarked = (found[0].as_str(), if same_data { wanted[1].as_str() } else { found[1].as_str() });
    let (attributes, tags) = mark(local, STATE).and_then(|state| state.split_once('-')).unwrap_or(unmarked);
    let is_exposed = keeps_encryption
        && match source.encryption {
            ServerEncryption::None => false,
            ServerEncryption::Kms => local.encryption != ServerEncryption::Kms,
            ServerEncryption::Managed | ServerEncryption::Customer => local.encryption == ServerEncryption::None,
        };
    if same_data && attributes == wanted[0] && found[1] == wanted[1] && !is_exposed {
        Relation::Same
    } else if is_copy(local) && tags == found[1] {
        Relation::Outdated
    } else {
        Relation::Foreign
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Change = fn(&mut ObjectHead);

    #[test]
    fn any_change_in_the_source_is_copied_unless_a_client_has_changed_the_copy() {
        let mut source = ObjectHead::default();
        source.object.summary.storage_class = Some("NEARLINE".to_owned());
        let mut copy = ObjectHead::default();
        copy.object.detail.metadata = marked(&source).metadata;
        assert_eq!((relation(&source, &copy, true), marked(&source).storage_class), (Relation::Same, None));
        let retag: Change = |head| head.object.detail.tags.push(("class".to_owned(), "secret".to_owned()));
        let changes: [Change; 5] = [
            retag,
            |head| head.object.summary.etag.push('0'),
            |head| head.object.detail.headers.content_type = Some("a/b".to_owned()),
            |head| head.object.detail.metadata.push(("a".to_owned(), "b".to_owned())),
            |head| head.encryption = ServerEncryption::Managed,
        ];
        for change in changes {
            let mut changed = source.clone();
            change(&mut changed);
            assert_eq!(relation(&changed, &copy, true), Relation::Outdated);
            assert_eq!(relation(&changed, &ObjectHead::default(), true), Relation::Foreign);
        }
        retag(&mut copy);
        assert_eq!(relation(&source, &copy, true), Relation::Foreign);
    }

    #[test]
    fn a_plain_copy_of_an_encrypted_object_is_replaced_unless_that_is_allowed() {
        let source = ObjectHead { encryption: ServerEncryption::Managed, ..ObjectHead::default() };
        let mut copy = ObjectHead::default();
        copy.object.detail.metadata = marked(&source).metadata;
        assert_eq!([false, true].map(|keeps| relation(&source, &copy, keeps)), [Relation::Same, Relation::Outdated]);
    }

    #[test]
    fn an_sse_s3_copy_of_an_sse_kms_object_is_replaced_unless_its_key_is_mapped() {
        let source = ObjectHead { encryption: ServerEncryption::Kms, ..ObjectHead::default() };
        let mut copy = ObjectHead { encryption: ServerEncryption::Managed, ..ObjectHead::default() };
        copy.object.detail.metadata = marked(&source).metadata;
        assert_eq!(relation(&source, &copy, true), Relation::Outdated);
        let map: holdfast_gateway_store::KmsKeyMap = "*=AES256".parse().unwrap();
        assert_eq!(relation(&map.apply(&source), &copy, true), Relation::Same);
    }

    #[test]
    fn a_copy_by_an_earlier_release_keeps_the_tags_of_a_client() {
        let (source, mut copy) = (ObjectHead::default(), ObjectHead::default());
        copy.object.detail.metadata.push((ORIGIN.to_owned(), String::new()));
        assert_eq!(relation(&source, &copy, true), Relation::Same);
        copy.object.detail.tags.push(("class".to_owned(), "secret".to_owned()));
        assert_eq!(relation(&source, &copy, true), Relation::Foreign);
    }
}
