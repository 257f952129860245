//! Writes that are tied to the object whose tags authorized them.

use holdfast_wire::format::PIN_FORMAT;
use holdfast_wire::id::RequestId;
use holdfast_wire::request::{Amend, Amendment, ObjectPin, Refusal, RenameObject, Write};

use super::support::*;
use super::writes::{is_stored, ready, refused};
use super::*;
use crate::index::command::PinnedWrite;

fn tag(value: &str) -> Write {
    let change = Amendment::Tags(vec![("team".to_owned(), value.to_owned())]);
    Write::Amend(Amend { bucket: BucketId(1), key: key("a"), version: None, change })
}

fn rename() -> Write {
    let (condition, from_condition) = Default::default();
    Write::Rename(RenameObject { bucket: BucketId(1), key: key("b"), from_key: key("a"), condition, from_condition })
}

/// Ties `write` to the object `a` as it is now.
fn pinned(index: &Index, write: Write) -> Command {
    let object = index.object(BucketId(1), &key("a")).unwrap();
    let (seq, tags) = object.map(|object| (object.summary.seq, object.detail.tags)).unzip();
    let pin = ObjectPin { key: key("a"), version: None, seq, tags: tags.unwrap_or_default() };
    Command::PinnedWrite(Box::new(PinnedWrite { write, actor: None, pin }))
}

#[test]
fn a_pinned_write_is_refused_once_the_object_was_created_replaced_or_tagged() {
    for write in [tag("mine"), rename()] {
        let (index, mut log) = ready();
        for change in [put("a", inline("1")), put("a", inline("1")), Command::Write(tag("secret"))] {
            let late = pinned(&index, write.clone());
            log.apply(&index, 2, change);
            let before = index.object(BucketId(1), &key("a")).unwrap();
            assert_eq!(log.apply(&index, 2, late), refused(Refusal::SourceChanged));
            assert_eq!(index.object(BucketId(1), &key("a")).unwrap(), before);
        }
        assert!(is_stored(&log.apply(&index, 3, pinned(&index, write.clone()))));
        log.apply(&index, 4, put("a", inline("1")));
        let late = pinned(&index, write);
        log.apply(&index, 4, delete(&["a"]));
        assert_eq!(log.apply(&index, 4, late), refused(Refusal::NoSuchKey));
    }
}

#[test]
fn a_pinned_write_counts_as_a_write_in_the_log() {
    let request = Some(RequestId(7));
    let bytes = Envelope { request, now_ms: 1, command: pinned(&ready().0, rename()) }.encode();
    assert_eq!((bytes[0], Envelope::peek(&bytes)), (PIN_FORMAT, Some((request, true))));
}
