//! The root groups of two sites never let both write, unless an operator forces it.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document, Versioning};
use holdfast_wire::feed::{FeedChange, FeedSettings};
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{ClusterId, GroupId};
use holdfast_wire::placement::Placement;
use holdfast_wire::remote::{Remote, RemoteBucket, RemoteRefusal, RemoteSetting};
use holdfast_wire::replication::{
    Era, PassCause, ProgressSelection, READER, ReplicationChange as Change, ReplicationLink, ReplicationProgress,
    ReplicationRefusal as Refusal, SharedSettings, SiteAnnouncement, SiteReport, SiteRole,
};
use holdfast_wire::request::{RootRefusal, StateConflict};

use crate::index::Index;
use crate::index::command::{Command, CommandOutcome, RootCommand};
use crate::index::engine::MemoryEngine;
use crate::index::tests::support::Log;

/// A root group with the remote `other` and the bucket `photos`.
struct Root {
    index: Index,
    log: Log,
}

fn other(bucket: &str) -> RemoteBucket {
    RemoteBucket { remote: "other".to_owned(), bucket: bucket.to_owned() }
}

fn refused(refusal: Refusal) -> Result<(), RootRefusal> {
    Err(RootRefusal::Replication(refusal))
}

impl Root {
    fn new(cluster: u128, role: Option<SiteRole>) -> Self {
        let index = Index::open(Arc::new(MemoryEngine::new()), GroupId::ROOT).unwrap();
        let mut root = Self { index, log: Log::default() };
        root.apply(RootCommand::Genesis { cluster: ClusterId(cluster), layout: Layout::default(), replicas: 1 })
            .unwrap();
        root.offer(Some("pho*")).unwrap();
        let link = role.map(|role| (Document::Link, ReplicationLink::new(role, other("photos"), 0).to_string()));
        let (name, owner, documents) = ("photos".parse().unwrap(), "me".to_owned(), link.into_iter().collect());
        let placement = Placement::WholeKey;
        root.apply(RootCommand::CreateBucket { name, owner, placement, tags: vec![], lock: false, documents }).unwrap();
        root.apply(RootCommand::ActivateBucket { bucket: root.bucket().id }).unwrap();
        root
    }

    /// A primary whose first pass has ended, and its standby.
    fn pair() -> (Self, Self) {
        let (mut east, mut west) = (Self::new(1, None), Self::new(2, Some(SiteRole::Standby)));
        east.start("photos", Some(west.report())).unwrap();
        east.announce(&mut west).unwrap();
        east.end_pass().unwrap();
        (east, west)
    }

    fn apply(&mut self, command: RootCommand) -> Result<(), RootRefusal> {
        match self.log.apply(&self.index, 10, Command::Root(command)) {
            CommandOutcome::RootRefused(refusal) => Err(refusal),
            _ => Ok(()),
        }
    }

    fn offer(&mut self, buckets: Option<&str>) -> Result<(), RootRefusal> {
        let remote = buckets.map(|buckets| Remote {
            endpoint: "https://other.example".to_owned(),
            region: "us-east-1".to_owned(),
            access_key: "key".to_owned(),
            sealed: vec![1],
            settings: [(RemoteSetting::Buckets, buckets.to_owned())].into(),
        });
        self.apply(RootCommand::ChangeRemote { expect: self.index.remotes().version, name: "other".to_owned(), remote })
    }

    fn change(&mut self, change: Change) -> Result<(), RootRefusal> {
        self.apply(RootCommand::ChangeReplication { bucket: self.bucket().id, change })
    }

    fn configure(&mut self, change: BucketChange) -> Result<(), RootRefusal> {
        self.apply(RootCommand::ChangeBucket { name: self.bucket().name.clone(), change })
    }

    fn start(&mut self, bucket: &str, standby: Option<SiteReport>) -> Result<(), RootRefusal> {
        self.change(Change::Start { to: other(bucket), document: "rules".to_owned(), standby, resume: false })
    }

    fn announce(&mut self, to: &mut Self) -> Result<(), RootRefusal> {
        let (report, bucket) = (self.report(), self.bucket());
        let heard = to.change(Change::Hear(Box::new(SiteAnnouncement {
            from: report.id,
            name: bucket.name.to_string(),
            to: to.report().id,
            era: report.era,
            revision: bucket.revision,
            settings: SharedSettings::of(&bucket),
            complete_ms: self.progress().complete_ms,
        })));
        self.change(Change::Meet(to.report())).and(heard)
    }

    fn ended_pass(&self) -> Change {
        let mut next = self.progress();
        (next.revision, next.last_pass, next.complete_ms) = (next.revision + 1, next.pass.take(), Some(10));
        next.last_pass.as_mut().unwrap().ended_ms = Some(10);
        Change::Save(Box::new(next))
    }

    fn end_pass(&mut self) -> Result<(), RootRefusal> {
        self.change(self.ended_pass())
    }

    fn demote(&mut self) -> Result<(), RootRefusal> {
        self.change(Change::BeginDemote)?;
        self.change(Change::EndDemote { until_ms: self.link().until_ms })
    }

    fn bucket(&self) -> Arc<Bucket> {
        self.index.buckets().remove(0)
    }

    fn link(&self) -> ReplicationLink {
        ReplicationLink::of(&self.bucket()).unwrap()
    }

    fn report(&self) -> SiteReport {
        SiteReport::of(self.index.cluster().unwrap(), &self.bucket(), "a key".to_owned()).unwrap()
    }

    fn progress(&self) -> ReplicationProgress {
        self.index.replications(ProgressSelection::All).unwrap().remove(0)
    }

    fn has_reader(&self) -> bool {
        FeedSettings::of(&self.bucket()).is_some_and(|feed| feed.readers.contains_key(READER))
    }
}

#[test]
fn a_source_uses_only_what_the_operator_offers_and_keeps_it_in_place() {
    let mut root = Root::new(1, None);
    assert_eq!(root.start("secrets", None), refused(Refusal::NoDestination("secrets".to_owned())));
    root.configure(BucketChange::Document(Document::Link, Some("source other=other/secrets".to_owned()))).unwrap();
    assert_eq!(SiteRole::of(&root.bucket()), None);

    root.start("photos", None).unwrap();
    root.configure(BucketChange::Feed(FeedChange::Notify { document: None, targets: [].into() })).unwrap();
    assert!(root.has_reader());
    let in_use = Err(RootRefusal::Remote(RemoteRefusal::Replicates { bucket: "photos".to_owned() }));
    assert_eq!((root.offer(None), root.offer(Some("photos=copies"))), (in_use.clone(), in_use));
    root.change(Change::Stop { force: false }).unwrap();
    assert_eq!(root.bucket().configuration.relations, Default::default());
    assert_eq!((root.bucket().configuration.documents.len(), root.offer(None)), (0, Ok(())));
}

#[test]
fn a_gap_invalidates_the_pass_that_was_running() {
    let mut root = Root::new(1, None);
    root.start("photos", None).unwrap();
    let outdated = root.ended_pass();
    root.change(Change::RequestPass { cause: PassCause::Gap, bytes_ppm: 0 }).unwrap();
    assert_eq!((root.change(outdated), root.link().complete), (Err(RootRefusal::Changed), false));

    let progress = root.progress();
    let early = ReplicationProgress { revision: progress.revision + 1, complete_ms: Some(10), ..progress };
    root.change(Change::Save(Box::new(early))).unwrap();
    assert_eq!(root.progress().complete_ms, None);
    root.end_pass().unwrap();
    root.start("photos", None).unwrap();
    assert_eq!((root.link().complete, root.progress().complete_ms), (true, Some(10)), "the same rules again");
}

#[test]
fn a_standby_takes_its_settings_only_from_its_primary() {
    let (mut east, mut west) = Root::pair();
    let enable = || BucketChange::Versioning(Versioning::Enabled);
    assert_eq!(west.configure(enable()), Err(RootRefusal::BucketState(StateConflict::NotPrimary)));
    assert_eq!(west.change(Change::Stop { force: false }), refused(Refusal::Role(SiteRole::Standby)));
    assert_eq!(
        west.apply(RootCommand::BeginDeleteBucket { name: west.bucket().name.clone() }),
        refused(Refusal::Paired)
    );
    east.configure(enable()).unwrap();
    east.announce(&mut west).unwrap();
    assert_eq!((west.bucket().versioning(), west.progress().complete_ms), (Versioning::Enabled, Some(10)));
    assert_eq!((east.has_reader(), west.has_reader(), east.link().key.as_str()), (true, false, "a key"));

    let mut stranger = Root::new(3, None);
    assert_eq!(stranger.start("photos", Some(west.report())), refused(Refusal::OtherPartner));
    stranger.start("photos", Some(SiteReport { partner: None, ..west.report() })).unwrap();
    assert_eq!(stranger.announce(&mut west), refused(Refusal::OtherPartner));

    west.change(Change::Stop { force: true }).unwrap();
    assert_eq!(Era::of(&west.bucket()), Era(1), "its writes must sort after the primary's");
}

#[test]
fn a_new_standby_is_a_gap_and_ends_a_demotion() {
    let (mut east, _) = Root::pair();
    east.change(Change::BeginDemote).unwrap();
    east.announce(&mut Root::new(3, Some(SiteRole::Standby))).unwrap();
    assert_eq!((east.link().complete, east.progress().complete_ms), (false, None));
    assert_eq!(east.change(Change::EndDemote { until_ms: east.link().until_ms }), refused(Refusal::DemotionOver));
}

#[test]
fn a_cancelled_demotion_cannot_end_a_later_one() {
    let (mut east, _) = Root::pair();
    east.change(Change::BeginDemote).unwrap();
    let until_ms = east.link().until_ms;
    east.change(Change::CancelDemote { until_ms }).unwrap();
    east.change(Change::BeginDemote).unwrap();
    assert_eq!(east.change(Change::EndDemote { until_ms }), refused(Refusal::DemotionOver));
}

#[test]
fn of_two_concurrent_promotions_at_most_one_succeeds() {
    let mut succeeded = [0, 0];
    // Each site reads its era, has the next one granted, and promotes itself. The bits say whose turn it is.
    for turns in (0..64u8).filter(|turns| turns.count_ones() == 3) {
        let mut sites: [Root; 2] = Root::pair().into();
        sites[0].demote().unwrap();
        let (mut step, mut eras, mut granted) = ([0, 0], [(Era(0), Era(0)); 2], [false, false]);
        for own in (0..6).map(|bit| usize::from(turns >> bit & 1)) {
            let ((from, to), report) = (eras[own], sites[own].report());
            match step[own] {
                0 => eras[own] = (report.era, report.era.next(sites[own].link().odd).unwrap()),
                1 => granted[own] = sites[1 - own].change(Change::Grant { to: report.id, era: to }).is_ok(),
                _ if granted[own] => drop(sites[own].change(Change::Promote { from, to, granted: true })),
                _ => {}
            }
            step[own] += 1;
        }
        let writes = sites.each_ref().map(|site| site.link().role.takes_writes());
        assert_ne!(writes, [true, true], "{turns:06b}");
        succeeded = [0, 1].map(|site| succeeded[site] + usize::from(writes[site]));
    }
    assert!(succeeded[0] > 0 && succeeded[1] > 0, "{succeeded:?}");
}

#[test]
fn after_a_forced_promotion_the_old_primary_is_fenced_by_either_call() {
    for west_calls in [true, false] {
        let (mut east, mut west) = Root::pair();
        assert_eq!(
            east.change(Change::Grant { to: west.report().id, era: Era(1) }),
            refused(Refusal::Role(SiteRole::Primary))
        );
        west.change(Change::Promote { from: Era(0), to: Era(1), granted: false }).unwrap();
        match west_calls {
            true => west.announce(&mut east).unwrap(),
            false => assert_eq!(east.announce(&mut west), refused(Refusal::EraOver(Era(0)))),
        }
        assert_eq!((east.link().role, west.link().role), (SiteRole::Fenced, SiteRole::Primary));
        assert_eq!(west.demote(), refused(Refusal::DemotionOver), "its pass has not ended");
        west.change(Change::CancelDemote { until_ms: west.link().until_ms }).unwrap();
        east.change(Change::Rejoin(west.report())).unwrap();
        assert_eq!((east.link().role, east.link().odd, east.has_reader()), (SiteRole::Standby, false, false));
    }
}
