//! The root group lets a bucket use only the targets that are open to it, and keeps those targets in place.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::feed::{FeedChange, FeedRefusal, FeedSettings, KEEP_MIN_MS, READERS_MAX};
use holdfast_wire::id::GroupId;
use holdfast_wire::placement::Placement;
use holdfast_wire::remote::{Remote, RemoteRefusal, RemoteSetting};
use holdfast_wire::replication::Era;
use holdfast_wire::request::RootRefusal;

use super::{LEDGER, THUMBS};
use crate::index::Index;
use crate::index::command::{Command, CommandOutcome, RootCommand};
use crate::index::engine::MemoryEngine;
use crate::index::tests::support::Log;

/// A root group with the bucket `photos`.
struct Root {
    index: Index,
    log: Log,
    now_ms: u64,
}

impl Root {
    fn new() -> Self {
        let index = Index::open(Arc::new(MemoryEngine::new()), GroupId::ROOT).unwrap();
        let mut root = Self { index, log: Log::default(), now_ms: 10 };
        root.create("photos", Vec::new()).unwrap();
        root.apply(RootCommand::ActivateBucket { bucket: root.bucket().id }).unwrap();
        root
    }

    fn apply(&mut self, command: RootCommand) -> Result<(), RootRefusal> {
        match self.log.apply(&self.index, self.now_ms, Command::Root(command)) {
            CommandOutcome::RootRefused(refusal) => Err(refusal),
            _ => Ok(()),
        }
    }

    fn create(&mut self, name: &str, documents: Vec<(Document, String)>) -> Result<(), RootRefusal> {
        let (name, owner, placement) = (name.parse().unwrap(), "me".to_owned(), Placement::WholeKey);
        self.apply(RootCommand::CreateBucket { name, owner, placement, tags: Vec::new(), lock: false, documents })
    }

    fn set_remote(&mut self, name: &str, remote: Option<Remote>) -> Result<(), RootRefusal> {
        self.apply(RootCommand::ChangeRemote { expect: self.index.remotes().version, name: name.to_owned(), remote })
    }

    fn change(&mut self, change: BucketChange) -> Result<(), RootRefusal> {
        self.apply(RootCommand::ChangeBucket { name: self.bucket().name.clone(), change })
    }

    fn notify(&mut self, targets: &[&str]) -> Result<(), RootRefusal> {
        let document = (!targets.is_empty()).then(|| format!("rules for {targets:?}"));
        let targets = targets.iter().map(|&name| name.to_owned()).collect();
        self.change(BucketChange::Feed(FeedChange::Notify { document, targets }))
    }

    fn bucket(&self) -> Arc<Bucket> {
        self.index.bucket_named(&"photos".parse().unwrap()).unwrap()
    }

    fn settings(&self) -> Option<String> {
        FeedSettings::of(&self.bucket()).map(|settings| settings.to_string())
    }
}

fn store() -> Remote {
    let (region, access_key, settings) = Default::default();
    Remote { endpoint: "http://other".to_owned(), region, access_key, sealed: vec![7], settings }
}

fn target(buckets: &str, strict: bool) -> Option<Remote> {
    let settings = [(RemoteSetting::Kind, "webhook"), (RemoteSetting::Buckets, buckets)];
    let settings = settings.into_iter().chain(strict.then_some((RemoteSetting::Strict, "true")));
    Some(Remote { settings: settings.map(|(setting, value)| (setting, value.to_owned())).collect(), ..store() })
}

#[test]
fn a_bucket_may_only_use_targets_that_are_open_to_it() {
    let mut root = Root::new();
    root.set_remote(THUMBS, target("other,pho*", false)).unwrap();
    root.set_remote(LEDGER, target("photos-2", true)).unwrap();
    root.set_remote("store", Some(store())).unwrap();
    root.notify(&[THUMBS]).unwrap();
    let before = root.bucket();
    for name in [LEDGER, "store", "unknown"] {
        assert_eq!(root.notify(&[THUMBS, name]), Err(RootRefusal::Feed(FeedRefusal::NoSuchTarget(name.to_owned()))));
    }
    let many: Vec<String> = (0..=READERS_MAX).map(|number| format!("target-{number}")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    assert_eq!(root.notify(&many), Err(RootRefusal::Feed(FeedRefusal::TooManyTargets)));
    root.change(BucketChange::Document(Document::Feed, Some("strict=ledger".to_owned()))).unwrap();
    assert_eq!(root.bucket(), before);
    assert_eq!(root.settings().as_deref(), Some("reader=thumbs"));
}

#[test]
fn a_target_in_use_cannot_be_removed_narrowed_or_turned_into_a_store() {
    let mut root = Root::new();
    root.set_remote(THUMBS, target("*", false)).unwrap();
    root.notify(&[THUMBS]).unwrap();
    let in_use = Err(RootRefusal::Remote(RemoteRefusal::Notifies { bucket: "photos".to_owned() }));
    for remote in [None, target("other", false), Some(store())] {
        assert_eq!(root.set_remote(THUMBS, remote), in_use);
    }
    root.set_remote(THUMBS, target("photos", false)).unwrap();
    root.notify(&[]).unwrap();
    assert_eq!((root.settings(), root.bucket().document(Document::Notification)), (None, None));
    root.set_remote(THUMBS, None).unwrap();
}

#[test]
fn a_new_bucket_cannot_bring_its_own_feed() {
    let mut root = Root::new();
    let kinds = [Document::Feed, Document::Notification, Document::Cors];
    root.create("fresh", kinds.map(|kind| (kind, "text".to_owned())).to_vec()).unwrap();
    let bucket = root.index.bucket_named(&"fresh".parse().unwrap()).unwrap();
    assert_eq!(kinds.map(|kind| bucket.document(kind)), [None, None, Some("text")]);
    assert_eq!(FeedSettings::of(&bucket), None);
}

#[test]
fn a_target_cannot_hold_objects() {
    let mut root = Root::new();
    let at = |remote: &str| vec![(Document::Remote, format!("{remote}/theirs"))];
    root.set_remote(THUMBS, target("*", false)).unwrap();
    assert_eq!(root.create("away", at(THUMBS)), Err(RootRefusal::Remote(RemoteRefusal::NoSuch(THUMBS.to_owned()))));
    root.set_remote("store", Some(store())).unwrap();
    root.create("away", at("store")).unwrap();
    let in_use = RemoteRefusal::InUse { bucket: "away".to_owned() };
    assert_eq!(root.set_remote("store", target("*", false)), Err(RootRefusal::Remote(in_use)));
}

#[test]
fn buckets_get_a_new_revision_when_their_target_becomes_strict() {
    let mut root = Root::new();
    root.set_remote(LEDGER, target("*", false)).unwrap();
    root.notify(&[LEDGER]).unwrap();
    let revision = root.bucket().revision;
    root.set_remote(LEDGER, target("*", true)).unwrap();
    assert_eq!((root.settings().as_deref(), root.bucket().revision), (Some("strict=ledger"), revision + 1));
}

#[test]
fn a_feed_lasts_while_anybody_needs_it() {
    let mut root = Root::new();
    let mut change = |now_ms, change| {
        root.now_ms = now_ms;
        root.change(BucketChange::Feed(change)).unwrap();
        FeedSettings::of(&root.bucket()).map(|settings| (settings.keep_ms, settings.listen_until_ms))
    };
    let until_ms = 100 + KEEP_MIN_MS;
    assert_eq!(change(100, FeedChange::Keep(Some(7))), Some((Some(7), None)));
    assert_eq!(change(100, FeedChange::Listen), Some((Some(7), Some(until_ms))));
    assert_eq!(change(100, FeedChange::Keep(None)), Some((None, Some(until_ms))));
    assert_eq!(change(until_ms - 1, FeedChange::EndListening), Some((None, Some(until_ms))));
    assert_eq!(change(until_ms, FeedChange::EndListening), None);
}

#[test]
fn a_feed_is_extended_only_as_far_as_its_users_need() {
    let mut root = Root::new();
    let extended = |root: &mut Root| {
        let was_due = root.index.unmet_feed_needs(&root.bucket()).is_some();
        root.change(BucketChange::Feed(FeedChange::Extend)).unwrap();
        assert_eq!(root.index.unmet_feed_needs(&root.bucket()), None);
        (was_due, root.settings().unwrap())
    };
    root.set_remote(THUMBS, target("*", false)).unwrap();
    root.notify(&[THUMBS]).unwrap();
    assert_eq!(extended(&mut root), (false, "reader=thumbs".to_owned()));

    let mut minio = target("*", false).unwrap();
    minio.settings.insert(RemoteSetting::Format, "minio".to_owned());
    root.set_remote(THUMBS, Some(minio)).unwrap();
    assert_eq!(extended(&mut root), (true, "reader=thumbs metadata=on".to_owned()));
    root.set_remote(THUMBS, target("*", false)).unwrap();
    assert_eq!(extended(&mut root), (true, "reader=thumbs".to_owned()));

    let mut promoted = Bucket::clone(&root.bucket());
    Era(3).store_in(&mut promoted);
    let (name, bucket) = (promoted.name.clone(), promoted.id);
    promoted.revision += 1;
    root.log.apply(&root.index, root.now_ms, Command::InstallBucket(promoted));
    root.apply(RootCommand::BeginDeleteBucket { name }).unwrap();
    root.apply(RootCommand::RemoveBucket { bucket }).unwrap();
    root.now_ms = 25;
    root.create("photos", Vec::new()).unwrap();
    root.apply(RootCommand::ActivateBucket { bucket: root.bucket().id }).unwrap();
    root.notify(&[THUMBS]).unwrap();
    assert_eq!(extended(&mut root), (true, "reader=thumbs start=3/25".to_owned()));
    root.now_ms = 30;
    assert_eq!(extended(&mut root), (false, "reader=thumbs start=3/25".to_owned()));
}
