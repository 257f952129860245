//! Deleted objects: retention, listing, undelete and purging.

use std::time::Duration;

use holdfast_wire::configuration::Versioning;
use holdfast_wire::deleted::{DeletedObject, DeletionCause, ListDeleted, PurgedKeys, PurgedQuery, RetainedUsage};
use holdfast_wire::id::Seq;
use holdfast_wire::request::{Refusal, WriteOutcome};
use holdfast_wire::usage::Quota;

use super::support::*;
use super::*;

fn begun() -> (Index, Log) {
    let (index, mut log) = (shard(Arc::new(MemoryEngine::new())), Log::default());
    log.apply(&index, 1, Command::InstallBucket(bucket(1)));
    (index, log)
}

fn gone(index: &Index, prefix: &str) -> Vec<DeletedObject> {
    let list = |after, limit| ListDeleted { bucket: BucketId(1), prefix: prefix.to_owned(), after, limit };
    let all = index.reader().deleted(&list(None, 1000)).unwrap();
    assert!(!all.more);
    // A paginated listing returns the same objects.
    let (mut after, mut paged) = (None, Vec::new());
    loop {
        let page = index.reader().deleted(&list(after, 1)).unwrap();
        after = page.deleted.last().map(|last| (last.key.clone(), last.seq));
        paged.extend(page.deleted);
        if !page.more {
            break;
        }
    }
    assert_eq!(paged, all.deleted);
    all.deleted
}

fn text(index: &Index, name: &str) -> Option<String> {
    index.object(BucketId(1), &key(name)).unwrap().map(|object| bytes_of(index, &object))
}

fn refused(refusal: Refusal) -> CommandOutcome {
    CommandOutcome::Written(WriteOutcome::Refused(refusal))
}

fn sound(index: &Index) {
    assert_eq!(index.reader().unsound().unwrap(), Vec::<String>::new());
}

#[test]
fn what_was_deleted_or_overwritten_comes_back_with_its_bytes() {
    let (index, mut log) = begun();
    log.apply(&index, 2, put("a", inline("first")));
    log.apply(&index, 3, put("a", blob(7, 100)));
    log.apply(&index, 4, put("b", inline("b")));
    log.apply(&index, 5, delete(&["a", "b", "c"]));
    let shown: Vec<_> = gone(&index, "").into_iter().map(|gone| (gone.key, gone.since_ms, gone.why)).collect();
    let row = |key: &str, at, why| (key.to_owned(), at, why);
    let all = [
        row("a", 5, DeletionCause::Deleted),
        row("a", 3, DeletionCause::Overwritten),
        row("b", 5, DeletionCause::Deleted),
    ];
    assert_eq!(shown, all);
    assert_eq!(gone(&index, "b").len(), 1);
    assert_eq!(index.kept(), RetainedUsage { objects: 3, bytes: 106 });
    assert_eq!(index.usage(BucketId(1)), Usage::default(), "what is gone counts for nothing");
    assert_eq!(index.references(BlobId(7)).unwrap(), 1, "its bytes are kept");
    sound(&index);

    let back = log.apply(&index, 9, undelete("a", None, false));
    let seq = Seq { group: SHARD, index: log.index };
    assert!(
        matches!(&back, CommandOutcome::Written(WriteOutcome::Stored { seq: at, modified_ms: 9, .. }) if *at == seq)
    );
    assert_eq!(text(&index, "a").unwrap(), format!("<{}>", BlobId(7)));
    assert_eq!(index.usage(BucketId(1)), Usage { objects: 1, bytes: 100, ..Usage::default() });
    assert_eq!(log.apply(&index, 10, undelete("a", None, false)), refused(Refusal::InTheWay));
    let older = gone(&index, "a")[0].seq;
    log.apply(&index, 11, undelete("a", Some(older), true));
    assert_eq!(text(&index, "a").unwrap(), "first");
    assert_eq!(gone(&index, "a")[0].why, DeletionCause::Overwritten, "what it replaced can come back in turn");
    log.apply(&index, 12, undelete("a", None, true));
    assert_eq!(text(&index, "a").unwrap(), format!("<{}>", BlobId(7)));
    assert_eq!(log.apply(&index, 13, undelete("c", None, true)), refused(Refusal::NotKept));
    sound(&index);
}

#[test]
fn what_was_kept_for_long_enough_is_let_go_of() {
    let (index, mut log) = begun();
    log.apply(&index, 2, put("a", blob(7, 100)));
    log.apply(&index, 3, put("b", inline("b")));
    log.apply(&index, 4, delete(&["a"]));
    log.apply(&index, 6, delete(&["b"]));
    assert!(log.effects.released.is_empty());
    assert!(
        index.reader().forget_batch(4, 1).unwrap().is_none() && index.reader().forget_batch(5, 1).unwrap().is_some()
    );
    log.apply(&index, 20, Command::Forget { before_ms: 5 });
    assert_eq!(log.effects.released, [BlobId(7)]);
    assert_eq!(index.reader().trash(None, 21, 10).unwrap(), [(20, BlobId(7))], "readers get their grace from now on");
    assert_eq!(log.apply(&index, 21, undelete("a", None, false)), refused(Refusal::NotKept));
    assert_eq!(gone(&index, "").len(), 1);
    sound(&index);
    log.apply(&index, 22, Command::Forget { before_ms: 22 });
    assert_eq!(index.kept(), RetainedUsage::default());
    assert_eq!(index.reader().rows().range(KeySpace::Bodies, &[], &[]).count(), 0);
    sound(&index);
}

#[test]
fn a_purge_takes_no_more_objects_than_its_batch_allows() {
    let (index, mut log) = begun();
    for now_ms in 2..=12 {
        log.apply(&index, now_ms, put("a", inline("a")));
    }
    assert_eq!(index.kept().objects, 10);

    let before_ms = index.reader().forget_batch(20, 3).unwrap().unwrap();
    log.apply(&index, 20, Command::Forget { before_ms });
    assert_eq!(index.kept().objects, 7);
    sound(&index);
}

#[test]
fn a_bucket_that_is_removed_takes_nothing_with_it_that_could_not_be_let_go_of() {
    let (index, mut log) = begun();
    log.apply(&index, 2, put("a", blob(7, 100)));
    log.apply(&index, 3, delete(&["a"]));
    let mut frozen = bucket(1);
    (frozen.revision, frozen.state) = (2, holdfast_wire::bucket::BucketState::Deleting);
    log.apply(&index, 4, Command::InstallBucket(frozen));
    assert_eq!(log.apply(&index, 5, undelete("a", None, false)), refused(Refusal::BucketFrozen));
    let removed = log.apply(&index, 6, Command::RemoveBucket { bucket: BucketId(1) });
    assert_eq!(removed, CommandOutcome::BucketInstalled { empty: true }, "what is gone does not stand in the way");
    assert_eq!(log.apply(&index, 7, undelete("a", None, false)), refused(Refusal::NoSuchBucket));
    sound(&index);
    log.apply(&index, 8, Command::Forget { before_ms: 8 });
    assert_eq!(log.effects.released, [BlobId(7)]);
    sound(&index);
}

#[test]
fn what_comes_back_must_fit_into_the_quota() {
    let (index, mut log) = begun();
    log.apply(&index, 2, put("a", inline("12345")));
    log.apply(&index, 3, delete(&["a"]));
    let mut bounded = bucket(1);
    bounded.revision = 2;
    bounded.configuration.quota = Some(Quota { bytes: Some(4), objects: None });
    log.apply(&index, 4, Command::InstallBucket(bounded));
    let outcome = log.apply(&index, 5, undelete("a", None, false));
    assert!(
        matches!(outcome, CommandOutcome::Written(WriteOutcome::Refused(Refusal::ShareUsedUp { .. }))),
        "{outcome}"
    );
    assert_eq!(gone(&index, "").len(), 1, "it stays kept");
    sound(&index);
}

#[test]
fn versions_are_their_own_keepers() {
    let (index, mut log) = begun();
    log.apply(&index, 2, put("old", inline("old")));
    log.apply(&index, 2, delete(&["old"]));
    let mut versioned = bucket(1);
    versioned.revision = 2;
    versioned.configuration.versioning = Versioning::Enabled;
    log.apply(&index, 3, Command::InstallBucket(versioned.clone()));
    log.apply(&index, 4, put("a", inline("1")));
    log.apply(&index, 5, put("a", inline("2")));
    log.apply(&index, 6, delete(&["a"]));
    assert_eq!(gone(&index, "").len(), 1, "only what had no versions");
    log.apply(&index, 7, undelete("old", None, false));
    let object = index.object(BucketId(1), &key("old")).unwrap().unwrap();
    assert!(object.summary.versioned, "it comes back as the bucket has it now");
    // A suspended bucket has one `null` version, which an overwrite replaces.
    versioned.revision = 3;
    versioned.configuration.versioning = Versioning::Suspended;
    log.apply(&index, 8, Command::InstallBucket(versioned));
    log.apply(&index, 9, put("a", inline("null")));
    log.apply(&index, 10, delete(&["a"]));
    assert_eq!(gone(&index, "").iter().map(|gone| gone.why).collect::<Vec<_>>(), [DeletionCause::Deleted]);
    log.apply(&index, 11, undelete("a", None, false));
    assert_eq!(text(&index, "a").unwrap(), "null");
    sound(&index);

    // A version that was noncurrent when it was deleted is restored as the newest.
    let mut versioned = bucket(1);
    (versioned.revision, versioned.configuration.versioning) = (4, Versioning::Enabled);
    log.apply(&index, 12, Command::InstallBucket(versioned.clone()));
    log.apply(&index, 13, put("a", inline("newer")));
    (versioned.revision, versioned.configuration.versioning) = (5, Versioning::Suspended);
    log.apply(&index, 14, Command::InstallBucket(versioned));
    log.apply(&index, 15, put("a", inline("newest")));
    log.apply(&index, 16, undelete("a", None, true));
    let object = index.object(BucketId(1), &key("a")).unwrap().unwrap();
    assert_eq!((bytes_of(&index, &object), object.detail.noncurrent_ms), ("null".to_owned(), None));
    sound(&index);
}

#[test]
fn a_renamed_object_is_not_gone_and_what_it_replaced_is() {
    let (index, mut log) = begun();
    log.apply(&index, 2, put("a", inline("a")));
    log.apply(&index, 3, put("b", inline("b")));
    let rename = holdfast_wire::request::RenameObject {
        bucket: BucketId(1),
        key: key("b"),
        from_key: key("a"),
        condition: Default::default(),
        from_condition: Default::default(),
    };
    log.apply(&index, 4, Command::Write(holdfast_wire::request::Write::Rename(rename)));
    let shown: Vec<_> = gone(&index, "").into_iter().map(|gone| (gone.key, gone.why)).collect();
    assert_eq!(shown, [("b".to_owned(), DeletionCause::Overwritten)]);
    sound(&index);
}

const WINDOW: Duration = Duration::from_secs(1);

fn purged(index: &Index, prefix: &str, now_ms: u64) -> Vec<PurgedKeys> {
    index.purged_keys(SHARD, &PurgedQuery { bucket: BucketId(1), prefix: prefix.to_owned() }, now_ms).unwrap()
}

#[test]
fn a_purge_is_noted_for_two_windows_and_survives_a_restart() {
    let (index, mut log) = begun();
    index.set_undelete_window(WINDOW);
    for name in ["overdue", "early", "busy", "replaced"] {
        log.apply(&index, 2, put(name, inline("1")));
    }
    log.apply(&index, 3, delete(&["overdue"]));
    log.apply(&index, 900, delete(&["early"]));
    for (now_ms, name) in [(900, "replaced"), (900, "busy"), (1100, "busy")] {
        log.apply(&index, now_ms, put(name, inline("2")));
    }
    log.apply(&index, 1200, Command::Forget { before_ms: 1000 });
    assert_eq!(index.take_purge_count(), 4);

    let index = Index::open(index.0.engine.clone(), SHARD).unwrap();
    index.set_undelete_window(WINDOW);
    let noted: Vec<_> = purged(&index, "", 1300).into_iter().map(|keys| (keys.first, keys.covered)).collect();
    assert_eq!(noted, [("early".to_owned(), false), ("replaced".to_owned(), true), ("overdue".to_owned(), false)]);
    assert!(purged(&index, "", 1300).iter().all(|keys| keys.expired == (keys.first == "overdue")));
    assert_eq!(purged(&index, "e", 2899).len(), 1);
    assert_eq!(purged(&index, "", 2900), []);

    log.apply(&index, 5000, forget());
    assert_eq!(purged(&index, "", 1300), [], "the next purge removes the row");
}

#[test]
fn an_overwritten_object_that_has_expired_is_noted() {
    let (index, mut log) = begun();
    index.set_undelete_window(WINDOW);
    log.apply(&index, 2, put("a", inline("good")));
    log.apply(&index, 3, put("a", inline("bad")));
    log.apply(&index, 1200, forget());

    assert!(matches!(purged(&index, "", 1300)[..], [PurgedKeys { covered: true, expired: true, .. }]));
}

#[test]
fn many_purged_keys_become_ranges_that_cover_them_and_spare_other_directories() {
    let (index, mut log) = begun();
    index.set_undelete_window(WINDOW);
    let names: Vec<_> = (0..300).map(|number| format!("{}/{number:0900}", ["a", "c"][number % 2])).collect();
    for batch in names.chunks(100) {
        for name in batch {
            log.apply(&index, 2, put(name, inline("1")));
            log.apply(&index, 2, delete(&[name]));
        }
        log.apply(&index, 2, forget());
    }

    let ranges = purged(&index, "", 3);
    assert!(ranges.len() < 100 && names.iter().all(|name| ranges.iter().any(|keys| keys.contains(name))));
    assert_eq!(ranges.iter().map(|keys| keys.count).sum::<u64>(), 300);
    assert_eq!(purged(&index, "b/", 3), []);
}

#[test]
fn the_oldest_objects_of_all_shards_make_room_first() {
    let shards = [[10, 40], [20, 30]].map(|times| {
        let (index, mut log) = begun();
        for now_ms in times {
            log.apply(&index, now_ms, put("a", inline("12345")));
            log.apply(&index, now_ms, delete(&["a"]));
        }
        index.reader()
    });
    let cutoff = |bytes| crowding(&shards, bytes, 10).unwrap().map(|cutoff| cutoff.before_ms);
    assert_eq!([0, 5, 6, 15, 99].map(cutoff), [None, Some(11), Some(21), Some(31), Some(41)]);
}

#[test]
fn the_write_of_a_client_is_not_taken_for_an_undelete() {
    let (index, mut log) = begun();
    let is_restored = || index.reader().undelete_source(BucketId(1), &key("a"), None).unwrap().is_restored;
    for now_ms in 2..5 {
        log.apply(&index, now_ms, put("a", inline("1")));
    }
    assert!(!is_restored());

    log.apply(&index, 5, undelete("a", None, true));
    assert!(is_restored());
    log.apply(&index, 6, put("a", inline("2")));
    assert!(!is_restored());
}
