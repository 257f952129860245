//! Replication: what a [standby] applies, what a [primary] reports, how the root group changes [roles], and what that
//! means for [lifecycle] rules.

mod history;
mod lifecycle;
mod primary;
mod roles;
mod site;
mod standby;
mod term;
mod timeline;

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::condition::WriteCondition;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::feed::FeedSettings;
use holdfast_wire::id::{BucketId, ClusterId, VersionId};
use holdfast_wire::object::{NewBody, Object};
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{
    Era, ListRecords, ListedRecord, READER, ReplicaContent, ReplicaStep, ReplicaVersion, ReplicaWrite, ReplicationLink,
    SiteId, SiteRole,
};
use holdfast_wire::request::{DeleteKey, Refusal, Write, WriteOutcome};

use super::support::{Log, bucket, bytes_of, inline, key, put, shard};
use crate::index::Index;
use crate::index::command::{Command, CommandOutcome};
use crate::index::engine::MemoryEngine;

const BUCKET: BucketId = BucketId(1);
const EAST: SiteId = SiteId { cluster: ClusterId(1), bucket: BUCKET };

/// A shard with one paired bucket.
struct Side {
    index: Index,
    log: Log,
    home: Bucket,
    now_ms: u64,
}

impl Side {
    fn new(role: SiteRole, versioning: Versioning) -> Self {
        let index = shard(Arc::new(MemoryEngine::new()));
        let mut side = Self { index, log: Log::default(), home: bucket(1), now_ms: 1000 };
        let other = RemoteBucket { remote: "other".to_owned(), bucket: "photos".to_owned() };
        ReplicationLink { partner: Some(EAST), ..ReplicationLink::new(role, other, 0) }.store_in(&mut side.home);
        Era(0).store_in(&mut side.home);
        FeedSettings { readers: [(READER.to_owned(), Default::default())].into(), ..Default::default() }
            .store_in(&mut side.home);
        side.install(|home| home.configuration.versioning = versioning);
        side
    }

    fn pair(versioning: Versioning) -> (Self, Self) {
        (Self::new(SiteRole::Primary, versioning), Self::new(SiteRole::Standby, versioning))
    }

    /// Applies a command, and checks that the counters still match the rows.
    fn apply(&mut self, command: Command) -> CommandOutcome {
        let outcome = self.log.apply(&self.index, self.now_ms, command);
        assert_eq!(self.index.reader().unsound().unwrap(), Vec::<String>::new());
        outcome
    }

    fn write(&mut self, command: Command) -> Result<WriteOutcome, Refusal> {
        match self.apply(command) {
            CommandOutcome::Written(WriteOutcome::Refused(refusal)) => Err(refusal),
            CommandOutcome::Written(outcome) => Ok(outcome),
            other => panic!("{other}"),
        }
    }

    fn install(&mut self, change: impl FnOnce(&mut Bucket)) {
        change(&mut self.home);
        self.home.revision += 1;
        self.apply(Command::InstallBucket(self.home.clone()));
    }

    fn relink(&mut self, change: impl FnOnce(&mut ReplicationLink)) {
        let mut link = ReplicationLink::of(&self.home).unwrap();
        change(&mut link);
        self.install(|home| link.store_in(home));
    }

    fn put(&mut self, name: &str, text: &str) -> VersionId {
        match self.write(put(name, inline(text))) {
            Ok(WriteOutcome::Stored { version, .. }) => version.unwrap_or(VersionId::Null),
            other => panic!("{other:?}"),
        }
    }

    fn remove(&mut self, name: &str, version: VersionId) {
        let keys = vec![DeleteKey { key: key(name), version: Some(version), condition: WriteCondition::default() }];
        self.write(Command::Write(Write::Delete { bucket: BUCKET, keys, bypass_governance: true })).unwrap();
    }

    /// The steps that a sender derives from a change to this version, as of now.
    fn steps(&self, name: &str, version: VersionId) -> Vec<ReplicaWrite> {
        let mut view = self.index.reader().key_view(BUCKET, &key(name), &[version]).unwrap();
        let with_data = |object: Object| {
            let content = ReplicaContent::Body(NewBody::Inline(bytes_of(&self.index, &object).into()));
            ReplicaVersion { object, content, damaged: false }
        };
        let named = match view.named.remove(0).1 {
            None => Some(ReplicaStep::Absent(version)),
            Some(named) if Some(&named) == view.newest.as_ref() => None,
            Some(named) => Some(ReplicaStep::Older(with_data(named))),
        };
        let previous = view.previous.0.filter(|it| it.detail.noncurrent_ms.is_some()).map(with_data);
        let steps = [ReplicaStep::Newest(view.newest.map(with_data))].into_iter().chain(named);
        let steps = steps.chain(previous.map(ReplicaStep::Older));
        let (as_of, read_ms) = (view.as_of, self.now_ms);
        steps.map(|step| ReplicaWrite { bucket: BUCKET, key: key(name), from: EAST, as_of, read_ms, step }).collect()
    }

    fn receive(&mut self, steps: Vec<ReplicaWrite>) -> Result<(), Refusal> {
        steps.into_iter().try_for_each(|step| self.write(Command::Write(Write::Replicate(Box::new(step)))).map(drop))
    }

    fn current(&self, name: &str) -> Option<String> {
        self.index.object(BUCKET, &key(name)).unwrap().map(|object| bytes_of(&self.index, &object))
    }

    /// All records, read in pages of three.
    fn records(&self) -> Vec<ListedRecord> {
        let mut records: Vec<ListedRecord> = Vec::new();
        loop {
            let after = records.last().map(|last| (last.key.to_string(), last.summary.seq));
            let list = ListRecords { bucket: BUCKET, round: 0, after, limit: 3 };
            let page = self.index.reader().records(&list).unwrap().unwrap();
            records.extend(page.records);
            if !page.more {
                return records;
            }
        }
    }
}
