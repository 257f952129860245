//! Two sites with format 5 exchange only what has changed, report once, and switch without writing any bucket.

use std::collections::BTreeMap;

use holdfast_wire::format::{NEWEST, TENANT_FORMAT};
use holdfast_wire::id::{BucketId, BucketName};
use holdfast_wire::replication::{Era, PassCause, SiteAnnouncement, SiteId};
use holdfast_wire::site::{
    BucketTransfer, MembersReport, NAMED_HOLDS_MAX, OVERVIEW_BUCKETS, PAGE_BUCKETS, PageStart, PagedAdoption,
    RecoveryPoints, SiteQuery, SiteReading, StageMark, StagedPage, abridge,
};

use super::*;

impl Site {
    fn paged_pair() -> (Self, Self) {
        let (mut east, mut west) = Self::pair();
        for site in [&mut east, &mut west] {
            site.log.apply(&site.index, 10, Command::Finalize { format: 5 });
        }
        assert_eq!(east.transfer(&mut west, PageStart::All, |_, _| {}), Ok(1));
        (east, west)
    }

    fn read(&self, query: SiteQuery) -> SiteReading {
        self.index.read_site(&query).unwrap().unwrap()
    }

    /// Calls `between` after each staged page. Returns the number of buckets and removals that it has sent.
    fn transfer(
        &mut self,
        to: &mut Self,
        start: PageStart,
        mut between: impl FnMut(&mut Self, &Self),
    ) -> Result<usize, RootRefusal> {
        let mut reading = self.read(SiteQuery::Page(start.clone()));
        let base = match start {
            PageStart::Since { version, .. } if !reading.page.as_ref().unwrap().is_walking => Some(version),
            _ => None,
        };
        let mut mark = StageMark { transfer: self.log.index, pages: 0 };
        let mut sent = 0;
        let (mut snapshot, removed) = loop {
            let page = reading.page.clone().unwrap();
            let snapshot = reading.settings.snapshot(10).unwrap();
            sent += snapshot.buckets.len() + page.removed.len();
            let Some(cursor) = page.next else { break (snapshot, page.removed) };
            mark.pages += 1;
            let staged = StagedPage { from: snapshot.from, mark, buckets: snapshot.buckets, removed: page.removed };
            to.change(SiteChange::Stage(Box::new(staged)))?;
            between(self, to);
            reading = self.read(SiteQuery::Page(PageStart::Next(cursor)));
        };
        self.change(SiteChange::Meet { report: to.report(), offer: Some(snapshot.version) })?;

        let transfer = BucketTransfer { base, stage: Some(mark).filter(|mark| mark.pages > 0), removed };
        let buckets = snapshot.buckets.clone();
        let own = to.read(SiteQuery::affected_by(&transfer, &buckets));
        snapshot.buckets.extend(own.staged.unwrap());
        let adoption = SiteAdoption { buckets, ..own.settings.plan(&snapshot).adoption };
        let paged = PagedAdoption { adoption, transfer, behind: Default::default(), grants: false };
        to.change(SiteChange::AdoptPages(Box::new(paged)))?;

        let copy = to.settings();
        let confirmation = self.settings().confirmation(&snapshot, copy.cluster, copy.standbys());
        self.change(SiteChange::ConfirmPages { confirmation, was_awaited: true })?;
        Ok(sent)
    }

    fn send_changes(&mut self, to: &mut Self) -> usize {
        let version = self.link().adopted.min(to.link().adopted).unwrap();
        let sent = self.transfer(to, PageStart::Since { version, also: BTreeSet::new() }, |_, _| {}).unwrap();
        assert_eq!(self.read(SiteQuery::Link).digest, to.read(SiteQuery::Link).digest);
        sent
    }

    fn hand_over(&mut self, to: &mut Self) {
        self.change(SiteChange::BeginDemote).unwrap();
        assert_eq!((self.role(), self.send_changes(to)), (SiteRole::Demoting, 0));
        self.change(SiteChange::EndDemote { until_ms: self.link().until_ms }).unwrap();
        self.grant(to).unwrap();
        to.change(to.promotion(true)).unwrap();
        assert_eq!((self.role(), to.role()), (SiteRole::Standby, SiteRole::Primary));
    }

    fn era(&self, name: &str) -> Era {
        Era::of(&self.bucket(name))
    }

    fn has(&self, name: &str) -> bool {
        self.index.bucket_named(&name.parse().unwrap()).is_some()
    }
}

#[test]
fn only_changes_travel_and_a_deletion_is_one() {
    let (mut east, mut west) = Site::paged_pair();
    east.create("docs").unwrap();
    east.create("logs").unwrap();
    assert_eq!(east.send_changes(&mut west), 2);
    east.configure("docs", policy("deny")).unwrap();
    assert_eq!(east.send_changes(&mut west), 1);
    assert_eq!(west.bucket("docs").document(Document::Policy), Some("deny"));

    east.delete("logs").unwrap();
    assert_eq!(east.send_changes(&mut west), 1);
    west.end_deletion("logs", true);
    assert!(west.has("photos") && west.has("docs"));
}

#[test]
fn pages_take_effect_together_and_include_what_has_changed_meanwhile() {
    let (mut east, mut west) = Site::paged_pair();
    (0..PAGE_BUCKETS + 5).for_each(|number| east.create(&format!("bucket-{number:03}")).unwrap());
    let change_the_first_page = |east: &mut Site, west: &Site| {
        assert!(!west.has("bucket-000"));
        east.configure("bucket-000", policy("deny")).unwrap();
        east.delete("bucket-001").unwrap();
    };
    east.transfer(&mut west, PageStart::All, change_the_first_page).unwrap();

    assert_eq!(west.bucket("bucket-000").document(Document::Policy), Some("deny"));
    assert!(!west.has("bucket-001"));
    assert_eq!(east.read(SiteQuery::Link).digest, west.read(SiteQuery::Link).digest);
}

#[test]
fn members_that_need_attention_are_read_in_pages_with_their_progress() {
    let (mut east, _) = Site::paged_pair();
    (0..OVERVIEW_BUCKETS).for_each(|number| east.create(&format!("bucket-{number:04}")).unwrap());
    let page = |first| east.read(SiteQuery::Overview { first, also: BTreeSet::new(), after_index: 0, samples: 0 });

    let full = page(BucketId(0));
    assert_eq!([full.settings.buckets.len(), full.replications.len()], [OVERVIEW_BUCKETS; 2]);
    let last = page(full.next.unwrap());
    assert_eq!(last.next, None);
    assert_eq!(Vec::from_iter(last.settings.buckets.iter().map(|bucket| bucket.name.as_str())), ["bucket-1023"]);

    let among = ProgressSelection::Among(vec![east.bucket("bucket-1023").id]);
    assert_eq!(east.index.replications(among).unwrap(), last.replications);
}

#[test]
fn an_abridged_list_holds_all_members_and_each_needs_its_own_release() {
    let (mut east, mut west) = Site::paged_pair();
    (0..NAMED_HOLDS_MAX + 5).for_each(|number| east.create(&format!("bucket-{number:04}")).unwrap());
    east.send_changes(&mut west);
    west.create("own-notes").unwrap();
    let at = |names: Vec<BucketName>, time_ms: u64| BTreeMap::from_iter(names.into_iter().map(|name| (name, time_ms)));

    let mut snapshot = east.snapshot();
    let all = at(snapshot.buckets.drain(..).map(|bucket| bucket.name).collect(), 30);
    let transfer = BucketTransfer { base: Some(snapshot.version), ..BucketTransfer::default() };
    let adoption = west.read(SiteQuery::affected_by(&transfer, &[])).settings.plan(&snapshot).adoption;
    let paged = PagedAdoption { adoption, transfer, behind: abridge(&all), grants: true };
    west.change(SiteChange::AdoptPages(Box::new(paged))).unwrap();
    assert_eq!(west.index.site().unwrap().held, all);

    let read = west.read(SiteQuery::Link).settings.link.unwrap();
    let polled = west.index.site_for_gateways().unwrap();
    assert_eq!([read.held.len(), polled.held.len(), west.report().held.len()], [NAMED_HOLDS_MAX + 1; 3]);
    assert!(!polled.held.contains_key(&west.bucket("photos").name));
    assert!(polled.may_be_held(&west.bucket("photos")) && !polled.may_be_held(&west.bucket("own-notes")));

    let holds = |query: SiteQuery| west.read(query).settings.link.unwrap().held;
    let [first, photos, own] = ["bucket-0000", "photos", "own-notes"].map(|name| west.bucket(name).name.clone());
    assert_eq!(holds(SiteQuery::Hold(photos.clone())), at(vec![photos.clone()], 30));
    assert!(holds(SiteQuery::Hold(own)).is_empty());
    let wrapped = holds(SiteQuery::HoldsFrom(2 * all.len() as u64 - 1));
    assert_eq!(wrapped.len(), NAMED_HOLDS_MAX + 1);
    assert!(wrapped.contains_key(&photos) && wrapped.contains_key(&first));

    for is_photos_held in [true, false] {
        let complete_ms = at(west.report().held.into_keys().collect(), 31);
        west.change(SiteChange::Release { from: ClusterId(1), complete_ms }).unwrap();
        let polled = west.index.site_for_gateways().unwrap();
        assert_eq!(polled.may_be_held(&west.bucket("photos")), is_photos_held);
        assert!(!polled.may_be_held(&west.bucket("bucket-0000")));
    }
}

#[test]
fn gateways_get_every_hold_until_the_site_is_paged() {
    let (mut east, mut west) = Site::pair();
    (0..NAMED_HOLDS_MAX + 5).for_each(|number| east.create(&format!("bucket-{number:04}")).unwrap());
    east.send(&mut west).unwrap();
    east.identities(vec![user("bob")]).unwrap();

    let mut snapshot = east.snapshot();
    snapshot.behind = snapshot.buckets.iter().map(|bucket| (bucket.name.clone(), 30)).collect();
    west.adopt(&snapshot, false).unwrap();
    let polled = west.index.site_for_gateways().unwrap();
    assert_eq!(polled.held, snapshot.behind);

    let photos = west.bucket("photos");
    snapshot.behind.remove(&photos.name);
    assert!(polled.may_be_held(&photos) && !polled.with_holds(snapshot.behind).may_be_held(&photos));
}

#[test]
fn a_second_sender_neither_replaces_nor_clears_the_stage_of_the_first() {
    let (mut east, mut west) = Site::paged_pair();
    let page = |transfer, pages| {
        let mark = StageMark { transfer, pages };
        SiteChange::Stage(Box::new(StagedPage { from: ClusterId(1), mark, buckets: Vec::new(), removed: Vec::new() }))
    };
    west.change(page(1, 1)).unwrap();
    assert_eq!(west.change(page(2, 1)), refused(SiteRefusal::Outdated));
    east.send_changes(&mut west);
    west.change(page(1, 2)).unwrap();

    west.log.apply(&west.index, 20_000, Command::Root(RootCommand::ChangeSite(page(2, 1))));
    west.change(page(2, 2)).unwrap();
}

#[test]
fn a_standby_refuses_changes_to_a_version_that_it_lacks() {
    let (mut east, mut west) = Site::paged_pair();
    east.create("docs").unwrap();
    let version = east.link().version();
    east.create("logs").unwrap();
    let sent = east.transfer(&mut west, PageStart::Since { version, also: BTreeSet::new() }, |_, _| {});
    assert_eq!(sent.map(drop), refused(SiteRefusal::UnknownBase));
}

#[test]
fn a_planned_switch_writes_no_bucket_and_sends_none() {
    let (mut east, mut west) = Site::paged_pair();
    let stored = |sites: [&Site; 2]| sites.map(|site| site.index.stored_buckets());
    let before = stored([&east, &west]);

    east.hand_over(&mut west);
    assert_eq!(west.send_changes(&mut east), 0);
    assert_eq!([east.era("photos"), west.era("photos")], [Era(1); 2]);
    assert!(west.bucket_link("photos").complete);
    assert_eq!(west.index.replications(ProgressSelection::Due(10)).unwrap(), []);
    west.hand_over(&mut east);
    assert_eq!(east.send_changes(&mut west), 0);
    assert_eq!([east.era("photos"), west.era("photos")], [Era(2); 2]);
    assert_eq!(stored([&east, &west]), before);

    east.create("docs").unwrap();
    assert_eq!(east.send_changes(&mut west), 1);
    east.hand_over(&mut west);
    west.send_changes(&mut east);
    assert_eq!([&east, &west].map(|site| [site.era("photos"), site.era("docs")]), [[Era(3), Era(1)]; 2]);
}

#[test]
fn an_era_that_a_member_hears_first_counts_once() {
    let (mut east, mut west) = Site::paged_pair();
    east.hand_over(&mut west);
    let id = |site: &Site| SiteId { cluster: site.settings().cluster, bucket: site.bucket("photos").id };
    let announcement = SiteAnnouncement {
        from: id(&west),
        to: id(&east),
        name: "photos".to_owned(),
        era: Era(1),
        revision: 1,
        settings: holdfast_wire::replication::SharedSettings::of(&west.bucket("photos")),
        complete_ms: None,
    };
    east.replicate("photos", ReplicationChange::Hear(Box::new(announcement))).unwrap();
    west.send_changes(&mut east);
    assert_eq!(east.era("photos"), Era(1));
}

#[test]
fn a_forced_promotion_after_planned_ones_needs_a_pass_in_a_later_era() {
    let (mut east, mut west) = Site::paged_pair();
    east.hand_over(&mut west);
    west.send_changes(&mut east);

    east.change(east.promotion(false)).unwrap();
    assert_eq!((east.role(), east.era("photos")), (SiteRole::Primary, Era(2)));
    assert_eq!(east.change(SiteChange::BeginDemote), refused(SiteRefusal::Incomplete("photos".to_owned())));
    west.change(SiteChange::Meet { report: east.report(), offer: None }).unwrap();
    assert_eq!(west.role(), SiteRole::Fenced);
}

#[test]
fn a_report_covers_the_members_of_its_version_and_a_forgotten_one_fences_the_primary() {
    let (mut east, mut west) = Site::paged_pair();
    let recovery = Some(RecoveryPoints::of(500, Vec::new()));
    let report = MembersReport { version: east.link().version(), read_ms: 500, time_ms: 500, recovery };
    east.change(SiteChange::Vouch { report: report.clone(), index: east.log.index }).unwrap();
    west.change(SiteChange::HearReport { from: ClusterId(1), report }).unwrap();
    east.create("docs").unwrap();
    east.send_changes(&mut west);
    let progress = west.index.replications(ProgressSelection::All).unwrap();
    assert_eq!(Vec::from_iter(progress.iter().map(|it| it.complete_ms)), [Some(500), None]);

    for (heard_ms, role) in [(500, SiteRole::Primary), (501, SiteRole::Fenced)] {
        east.change(SiteChange::Recall { era: Era(0), heard_ms }).unwrap();
        assert_eq!(east.role(), role);
    }
}

#[test]
fn a_stranger_at_the_address_of_the_standby_does_not_erase_what_that_has_confirmed() {
    let (mut east, west) = Site::paged_pair();
    let older = west.read(SiteQuery::Link).progress.state(5);
    let confirm = |time_ms| SiteChange::ConfirmReport { standby: ClusterId(2), era: Era(0), time_ms };
    east.change(confirm(Some(500))).unwrap();

    let stranger = SitePeer { cluster: ClusterId(3), role: SiteRole::Fenced, ..west.report() };
    east.change(SiteChange::Meet { report: stranger, offer: None }).unwrap();
    assert!(east.read(SiteQuery::Link).progress.is_forgotten_by(older));

    east.replicate("photos", ReplicationChange::RequestPass { cause: PassCause::Gap, bytes_ppm: 0 }).unwrap();
    east.change(confirm(None)).unwrap();
    assert!(!east.read(SiteQuery::Link).progress.is_forgotten_by(older));
    assert_eq!(east.index.replications(ProgressSelection::All).unwrap()[0].complete_ms, None);
}

/// Replicas store and hash the outcome, so even its text must be that of release 0.3.0.
#[test]
fn a_demotion_is_refused_until_the_standby_has_the_tenants() {
    const REASON: &str = "the standby lacks the records that need a later data format, such as \
        \"holdfast,tenant-of,ann\"; upgrade that site and run `holdfast cluster finalize` there";

    for format in TENANT_FORMAT..=NEWEST {
        let (mut east, mut west) = Site::pair();
        east.log.apply(&east.index, 10, Command::Finalize { format });
        let assignment = east.index.identities().assign_tenant("ann", Some("shop")).unwrap();
        east.identities(vec![assignment]).unwrap();

        assert_eq!(east.change(SiteChange::BeginDemote), refused(SiteRefusal::TooEarly(REASON.to_owned())));
        assert_eq!(east.role(), SiteRole::Primary);

        west.log.apply(&west.index, 10, Command::Finalize { format: TENANT_FORMAT });
        east.transfer(&mut west, PageStart::All, |_, _| {}).unwrap();
        assert_eq!(east.change(SiteChange::BeginDemote), Ok(()));
    }
}
