//! Listing cases that the model does not cover: many rows, uploads and markers.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::request::{ListUploads, ListVersions};

use super::support::*;
use super::*;
use crate::index::engine::counting::CountingEngine;
use crate::index::engine::{Lsm, LsmOptions};

fn ready(engine: Arc<dyn Engine>) -> (Index, Log) {
    let (index, mut log) = (shard(engine), Log::default());
    log.apply(&index, 1, Command::InstallBucket(bucket(1)));
    (index, log)
}

#[test]
fn a_common_prefix_costs_the_same_whatever_it_holds() {
    let engine = Arc::new(CountingEngine::default());
    let (index, mut log) = ready(engine.clone());
    for directory in 0..4 {
        for file in 0..500 {
            log.apply(&index, 2, put(&format!("{directory}/{file}"), inline("")));
        }
    }
    log.apply(&index, 2, put("top", inline("")));
    engine.take_counts();
    let page = index.reader().list(&list("", Some("/"), 1000)).unwrap();
    assert_eq!(
        (page.prefixes, page.objects.len(), page.more),
        (vec!["0/".into(), "1/".into(), "2/".into(), "3/".into()], 1, false)
    );
    let rows_read = engine.take_counts().rows_read;
    assert!(rows_read < 50, "2001 keys in {rows_read} rows");
}

#[test]
fn markers_need_not_exist_and_other_buckets_do_not_show() {
    let (index, mut log) = ready(Arc::new(MemoryEngine::new()));
    log.apply(&index, 1, Command::InstallBucket(bucket(2)));
    let mut elsewhere = put_object("b", inline(""));
    elsewhere.bucket = BucketId(2);
    log.apply(&index, 2, Command::Write(holdfast_wire::request::Write::Put(elsewhere)));
    for name in ["a", "b/1", "b/2", "c"] {
        log.apply(&index, 2, put(name, inline("")));
    }
    let names = |after: ListFrom, prefix: &str, delimiter: Option<&str>| {
        let page = index.reader().list(&ListObjects { after, ..list(prefix, delimiter, 10) }).unwrap();
        let mut names: Vec<String> = page.objects.into_iter().map(|(name, _)| name).collect();
        names.extend(page.prefixes);
        names.sort();
        names
    };
    assert_eq!(names(ListFrom::Start, "", None), ["a", "b/1", "b/2", "c"]);
    assert_eq!(names(ListFrom::After("a!".into()), "", None), ["b/1", "b/2", "c"]);
    assert_eq!(names(ListFrom::After("b/1".into()), "b", None), ["b/2"]);
    assert_eq!(names(ListFrom::After("a".into()), "b", Some("/")), ["b/"]);
    assert_eq!(names(ListFrom::AfterPrefix("b/".into()), "", Some("/")), ["c"]);
    assert_eq!(names(ListFrom::After("z".into()), "", None), [""; 0]);
    assert_eq!(names(ListFrom::After("b".into()), "a", None), [""; 0]);
    let nothing = index.reader().list(&list("", None, 0)).unwrap();
    assert!(nothing.objects.is_empty() && !nothing.more);
}

#[test]
fn uploads_are_listed_by_key_then_time_then_id() {
    let (index, mut log) = ready(Arc::new(MemoryEngine::new()));
    for (at, name, id) in [(9, "a", 1), (3, "a", 2), (3, "a", 5), (3, "a/b", 3), (1, "b", 4), (2, "a/c", 6)] {
        log.apply(&index, at, create_upload(name, id));
    }
    let ids = |after: Option<(&str, Option<u128>)>, delimiter: Option<&str>, limit: u32| {
        let after = after.map(|(key, id)| (key.to_owned(), id.map(UploadId)));
        let delimiter = delimiter.map(str::to_owned);
        let page = index.reader().list_uploads(&ListUploads { after, delimiter, limit, ..list_uploads("") }).unwrap();
        (page.uploads.iter().map(|upload| upload.id.0).collect::<Vec<_>>(), page.prefixes, page.more)
    };
    assert_eq!(ids(None, None, 10), (vec![2, 5, 1, 3, 6, 4], vec![], false));
    assert_eq!(ids(None, None, 2), (vec![2, 5], vec![], true));
    assert_eq!(ids(Some(("a", Some(5))), None, 2), (vec![1, 3], vec![], true));
    assert_eq!(ids(Some(("a", None)), None, 2), (vec![3, 6], vec![], true));
    assert_eq!(ids(None, Some("/"), 10), (vec![2, 5, 1, 4], vec!["a/".to_owned()], false));
    assert_eq!(ids(Some(("a/", None)), Some("/"), 10), (vec![4], vec![], false));
    assert_eq!(ids(Some(("a", Some(99))), None, 2), (vec![2, 5], vec![], true), "a marker that has ended");
    assert_eq!(ids(Some(("b", Some(4))), None, 2), (vec![], vec![], false));
    let page = index.reader().list_uploads(&list_uploads("a/")).unwrap();
    assert_eq!(page.uploads.iter().map(|upload| upload.id.0).collect::<Vec<_>>(), [3, 6]);
}

/// The embedded engine caches seeks, and the memory engine does not.
#[test]
fn repeated_listings_follow_every_write() {
    let directory = tempfile::tempdir().unwrap();
    let embedded = Arc::new(Lsm::open(directory.path(), LsmOptions::default()).unwrap());
    let mut both = [ready(embedded), ready(Arc::new(MemoryEngine::new()))];
    let mut apply_and_compare = |command: Command| {
        let [cached, plain] = both.each_mut().map(|(index, log)| {
            log.apply(index, 2, command.clone());
            let reader = index.reader();
            [1000, 1000, 3].map(|limit| {
                let delimiter = Some("/".to_owned());
                let versions = ListVersions { delimiter: delimiter.clone(), limit, ..list_versions() };
                (
                    reader.list(&list("", Some("/"), limit)).unwrap(),
                    reader.list_versions(&versions).unwrap(),
                    reader.list_uploads(&ListUploads { delimiter, limit, ..list_uploads("") }).unwrap(),
                )
            })
        });
        assert_eq!(cached, plain);
    };
    let files = ["a", "c", "e", "g"].into_iter().flat_map(|folder| (0..10).map(move |file| format!("{folder}/{file}")));
    let names: Vec<String> = files.chain(["b", "bb", "c/", "d/0", "f", "f", "h"].map(String::from)).collect();
    let mut versioned = Bucket { revision: 2, ..bucket(1) };
    versioned.configuration.versioning = Versioning::Enabled;
    for settings in [bucket(1), versioned] {
        apply_and_compare(Command::InstallBucket(settings));
        for (id, name) in (1..).zip(&names) {
            apply_and_compare(put(name, inline(name)));
            apply_and_compare(create_upload(name, id));
        }
        for (id, name) in (1..).zip(&names) {
            if !name.starts_with('a') {
                apply_and_compare(delete(&[name.as_str()]));
                apply_and_compare(abort(name, id));
            }
        }
    }
}
