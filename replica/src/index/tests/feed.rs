//! Change feeds: what [writes] record, how [readers] progress and lose changes, what a [split] does to both, and
//! the [root] group's checks.

mod extension;
mod readers;
mod root;
mod split;
mod writes;

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{BacklogPage, Change, FeedSettings, Parking, Progress, ReaderSettings};
use holdfast_wire::id::BucketId;
use holdfast_wire::placement::Placement;

use super::support::{Log, bucket, inline, pull_all, put, shard};
use crate::index::Index;
use crate::index::command::{Command, CommandOutcome, FeedCommand};
use crate::index::engine::MemoryEngine;
use crate::index::feed::{Cursor, Feed};

const BUCKET: BucketId = BucketId(1);
/// An ordinary reader.
const THUMBS: &str = "thumbs";
/// A strict reader.
const LEDGER: &str = "ledger";

/// A shard with one bucket. The time of each entry equals its index.
struct Shard {
    index: Index,
    log: Log,
    home: Bucket,
}

impl Shard {
    fn without_feed() -> Self {
        let home = Bucket { placement: Placement::WholeKey, ..bucket(1) };
        let mut shard = Self { index: shard(Arc::new(MemoryEngine::new())), log: Log::default(), home };
        shard.install(|_| {});
        shard
    }

    fn with_readers(names: &[&str]) -> Self {
        let mut shard = Self::without_feed();
        shard.set_readers(names);
        shard
    }

    /// Applies a command, and checks that the counters still match the rows.
    fn apply(&mut self, command: Command) -> CommandOutcome {
        let outcome = self.log.apply(&self.index, self.log.index + 1, command);
        assert_eq!(self.index.reader().unsound().unwrap(), Vec::<String>::new());
        outcome
    }

    fn install(&mut self, change: impl FnOnce(&mut Bucket)) -> CommandOutcome {
        change(&mut self.home);
        self.home.revision += 1;
        self.apply(Command::InstallBucket(self.home.clone()))
    }

    /// The feed is enabled even if `names` is empty.
    fn set_readers(&mut self, names: &[&str]) {
        let readers = names.iter().map(|&name| (name.to_owned(), ReaderSettings { strict: name == LEDGER })).collect();
        self.install(|home| FeedSettings { keep_ms: Some(1), readers, ..FeedSettings::default() }.store_in(home));
    }

    fn disable(&mut self) {
        self.install(|home| FeedSettings::default().store_in(home));
    }

    /// Writes an object and returns its change.
    fn put(&mut self, name: &str) -> Change {
        let before = self.log.index;
        self.apply(put(name, inline("body")));
        pull_all(&self.index, BUCKET, before).pop().expect("a put makes a change")
    }

    fn command(&mut self, command: FeedCommand) -> CommandOutcome {
        self.apply(Command::Feed(BUCKET, command))
    }

    fn report(&mut self, reader: &str, progress: Progress) -> CommandOutcome {
        self.command(FeedCommand::Advance { reader: reader.to_owned(), progress })
    }

    /// Moves a cursor past `to`, and parks some changes.
    fn advance(&mut self, reader: &str, to: &Change, park: &[&Change]) {
        let parking = |change: &&Change| Parking { key: change.key.clone(), id: change.id, error: "400".to_owned() };
        let progress = Progress { to: to.id.index, park: park.iter().map(parking).collect(), ..Progress::default() };
        assert_eq!(self.report(reader, progress), CommandOutcome::Done);
    }

    /// Removes as many changes as possible, whatever their age.
    fn trim(&mut self, overflow: bool) {
        self.command(FeedCommand::Trim { before_ms: u64::MAX, bytes: u64::MAX, overflow });
    }

    fn feed(&self) -> Feed {
        self.index.feed(BUCKET).expect("the bucket has a feed")
    }

    fn cursor(&self, reader: &str) -> Cursor {
        self.feed().readers.cursors[reader]
    }

    fn page(&self, reader: &str) -> BacklogPage {
        self.index.reader().backlog(BUCKET, reader, 0, 1000).unwrap().expect("the reader exists")
    }

    fn backlog(&self, reader: &str) -> Vec<Change> {
        self.page(reader).changes.into_iter().map(|(change, _)| change).collect()
    }

    fn parked(&self, reader: &str) -> Vec<Change> {
        let page = self.index.reader().parked(BUCKET, reader, None, 1000).unwrap().expect("the reader exists");
        page.changes.into_iter().map(|parked| parked.change).collect()
    }
}
