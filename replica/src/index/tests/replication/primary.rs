//! A version counts as replicated, and a time as complete, only when that is true.

use holdfast_wire::configuration::Versioning;
use holdfast_wire::encryption::rewrap::{Rewrap, SealSwap};
use holdfast_wire::encryption::{Encryption, KmsChoice, KmsMaster, KmsSeal, Salt, SealedBy};
use holdfast_wire::feed::{Parking, Progress, ShardFeeds};
use holdfast_wire::id::VersionId;
use holdfast_wire::placement::HashRange;
use holdfast_wire::replication::{
    DeliveryState, Difference, IN_PROGRESS, KeyDifferences, ListRecords, READER, ReplicationBacklog, ReplicationLink,
    ReplicationProgress, SiteRole,
};
use holdfast_wire::request::{Refusal, Write, WriteOutcome};

use super::{BUCKET, Side};
use crate::index::command::{Command, FeedCommand};
use crate::index::tests::support::{SHARD, inline, key, pull_all, put_object};

impl Side {
    pub(super) fn state(&self, name: &str) -> DeliveryState {
        let object = self.index.object(BUCKET, &key(name)).unwrap().unwrap();
        self.index.reader().delivery(BUCKET, &key(name), &object).unwrap().unwrap().state
    }

    /// Confirms the whole backlog, or parks it with an error.
    pub(super) fn pass(&mut self, error: Option<&str>) {
        let page = self.index.reader().backlog(BUCKET, READER, 0, 1000).unwrap().unwrap();
        let park = page
            .changes
            .into_iter()
            .filter_map(|(change, _)| Some(Parking { key: change.key, id: change.id, error: error?.to_owned() }));
        let progress = Progress { to: page.upto, park: park.collect(), ..Progress::default() };
        self.apply(Command::Feed(BUCKET, FeedCommand::Advance { reader: READER.to_owned(), progress }));
    }

    fn feeds(&self) -> ShardFeeds {
        let (range, feeds) = self.index.feed_statuses(Some(BUCKET), self.now_ms).unwrap();
        ShardFeeds { group: SHARD, range, limit: u64::MAX, feeds }
    }

    /// `stored` is the time that the root group has.
    fn complete_until(&self, stored: Option<u64>) -> Option<u64> {
        let progress = ReplicationProgress { complete_ms: stored, ..ReplicationProgress::new(&self.home, 0) };
        let backlog = ReplicationBacklog::of(&self.home, [&self.feeds()]).unwrap();
        progress.complete_until(&ReplicationLink::of(&self.home).unwrap(), Some(&backlog), self.now_ms)
    }
}

fn source() -> Side {
    let mut side = Side::new(SiteRole::Source, Versioning::Off);
    side.relink(|link| link.complete = true);
    side
}

#[test]
fn what_precedes_a_round_is_pending_until_its_pass_has_ended() {
    let mut side = source();
    side.put("old", "x");
    assert_eq!(side.state("old"), DeliveryState::Pending);
    side.pass(None);
    assert_eq!(side.state("old"), DeliveryState::Completed);

    let list = ListRecords { bucket: BUCKET, round: 7, after: None, limit: 9 };
    assert_eq!(side.index.reader().records(&list).unwrap(), None);
    side.relink(|link| (link.round, link.complete) = (7, false));
    assert_eq!(side.index.reader().records(&list).unwrap().unwrap().records.len(), 1);
    side.put("new", "x");
    side.pass(None);
    assert_eq!((side.state("old"), side.state("new")), (DeliveryState::Pending, DeliveryState::Completed));
    assert_eq!((side.complete_until(None), side.complete_until(Some(5))), (None, Some(5)));
    side.relink(|link| link.complete = true);
    assert_eq!((side.state("old"), side.complete_until(None)), (DeliveryState::Completed, Some(side.now_ms)));
}

#[test]
fn lost_and_parked_changes_hold_the_time_back() {
    let mut side = source();
    side.put("large", "x");
    side.now_ms = 2000;
    side.pass(Some(IN_PROGRESS));
    side.put("refused", "x");
    side.now_ms = 3000;
    side.pass(Some("403"));
    assert_eq!((side.state("large"), side.state("refused")), (DeliveryState::Pending, DeliveryState::Failed));
    assert_eq!(side.complete_until(None), Some(1000));

    let mut side = source();
    side.put("lost", "x");
    side.now_ms = 2000;
    side.apply(Command::Feed(BUCKET, FeedCommand::Trim { before_ms: u64::MAX, bytes: u64::MAX, overflow: true }));
    assert_eq!((side.state("lost"), side.complete_until(Some(900))), (DeliveryState::Pending, Some(900)));
}

#[test]
fn a_difference_is_as_old_as_its_version_and_only_replication_sees_it() {
    let mut side = source();
    let start = side.log.index;
    side.put("k", "x");
    let differences = vec![Difference { version: VersionId::Null, modified_ms: 40, damaged: false }];
    side.write(Command::Write(Write::Differs(KeyDifferences { bucket: BUCKET, key: key("old"), differences })))
        .unwrap();
    assert_eq!(pull_all(&side.index, BUCKET, start).len(), 1);
    assert!(ReplicationBacklog::of(&side.home, [&side.feeds()]).unwrap().differing);
    assert_eq!(side.complete_until(None), Some(40));
    side.pass(None);
    assert!(!ReplicationBacklog::of(&side.home, [&side.feeds()]).unwrap().differing);
    assert_eq!(side.complete_until(None), Some(side.now_ms));
}

#[test]
fn a_backlog_is_unknown_unless_every_shard_reports_the_round() {
    let mut side = source();
    let half = |first, last| ShardFeeds { range: HashRange { first, last }, ..side.feeds() };
    let (low, high, before) = (half(0, 99), half(100, u64::MAX), side.feeds());
    assert!(ReplicationBacklog::of(&side.home, [&high, &low]).is_some());
    assert_eq!([&low, &high].map(|one| ReplicationBacklog::of(&side.home, [one])), [None, None]);
    side.relink(|link| link.round = 7);
    assert_eq!(ReplicationBacklog::of(&side.home, [&before]), None);
}

#[test]
fn a_rewrap_is_replicated_only_if_it_changes_the_key_id() {
    let seal = |id: &str, nonce| {
        let choice = KmsChoice { key_id: Some(id.to_owned()), ..KmsChoice::default() };
        let by = SealedBy::Kms(Box::new(KmsSeal { choice, master: KmsMaster::Ring(id.to_owned()) }));
        Encryption { by, wrapped: vec![nonce], salt: Salt(1) }
    };
    let rewrap = |side: &mut Side, to| {
        let from = side.index.reader().seals(BUCKET, &[]).unwrap().records.remove(0);
        let write = Write::Rewrap(Rewrap { bucket: BUCKET, swaps: vec![SealSwap { from, to }] });
        let Ok(WriteOutcome::Deleted { mut keys, .. }) = side.write(Command::Write(write)) else { panic!("refused") };
        keys.remove(0).err()
    };
    let is_differing = |side: &Side| ReplicationBacklog::of(&side.home, [&side.feeds()]).unwrap().differing;
    let (mut side, mut put) = (source(), put_object("k", inline("a chunk and its tag of 16 bytes")));
    put.attributes.seal = Some(seal("a", 1));
    side.write(Command::Write(Write::Put(put))).unwrap();
    assert_eq!((rewrap(&mut side, seal("a", 2)), is_differing(&side)), (None, false));
    assert_eq!((rewrap(&mut side, seal("b", 3)), is_differing(&side)), (None, true));
    side.relink(|link| link.role = SiteRole::Standby);
    assert_eq!(rewrap(&mut side, seal("b", 4)), None);
    assert_eq!(rewrap(&mut side, seal("c", 5)), Some(Refusal::Standby));
}
